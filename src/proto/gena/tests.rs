//! Tests of the publisher without sockets or a real clock.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use roundel_base::rng::seeded;
use roundel_wire::gena::Fields;
use roundel_wire::xml::Element;

const MS: Duration = Duration::from_millis(1);
const RING: Topic = 0;
const BUCKET: Topic = 1;
const SUBSCRIBER: &str = "192.0.2.7:40000";

/// A publisher with a virtual clock and the events that it has sent.
struct Harness {
    publisher: Publisher,
    now: Time,
    sent: Vec<Notify>,
    values: Vec<Vec<String>>,
}

impl Harness {
    fn new() -> Self {
        let topics = [vec!["State", "Successor"], vec!["ItemCount"]];
        Harness {
            publisher: Publisher::new(topics, seeded([3; 32], 0)),
            now: Time(5_000_000),
            sent: Vec::new(),
            values: vec![vec!["active".into(), "a".into()], vec!["0".into()]],
        }
    }

    fn request(&mut self, topic: Topic, request: Request) -> Result<Granted, Refused> {
        self.request_from(SUBSCRIBER, topic, request)
    }

    fn request_from(
        &mut self,
        from: &str,
        topic: Topic,
        request: Request,
    ) -> Result<Granted, Refused> {
        let from = from.parse().unwrap();
        let incoming = SubscribeRequest {
            topic,
            from,
            request,
        };
        let granted = self.publisher.handle_request(self.now, incoming);
        self.drain();
        granted
    }

    fn subscribe(&mut self, topic: Topic, callback: &str) -> Result<Granted, Refused> {
        let request = Request::subscribe(Fields {
            nt: Some("upnp:event"),
            callback: Some(callback),
            timeout: Some("Second-300"),
            sid: None,
        });
        self.request(topic, request.unwrap())
    }

    fn subscribed(&mut self, topic: Topic) -> Sid {
        self.subscribe(topic, "<http://192.0.2.7:80/n>")
            .unwrap()
            .sid
    }

    fn renew(&mut self, topic: Topic, sid: &Sid) -> Result<Granted, Refused> {
        let (sid, timeout) = (sid.clone(), Timeout::read("Second-300"));
        self.request(topic, Request::Renew { sid, timeout })
    }

    fn cancel(&mut self, topic: Topic, sid: &Sid) -> Result<Granted, Refused> {
        self.request(topic, Request::Cancel { sid: sid.clone() })
    }

    fn set(&mut self, topic: Topic, variable: usize, value: &str) {
        self.values[topic][variable] = value.to_owned();
        self.sample();
    }

    fn sample(&mut self) {
        self.publisher.handle_values(self.now, self.values.clone());
        self.drain();
    }

    fn drain(&mut self) {
        while let Some(notify) = self.publisher.poll_transmit() {
            self.sent.push(notify);
        }
        self.publisher.check_invariants();
    }

    /// Advances the clock by `time`, stopping at every deadline.
    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(at) = self.publisher.poll_timeout().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.publisher.handle_timeout(self.now);
            self.drain();
        }
        self.now = end;
    }

    /// Acknowledges and returns the events sent since the last call.
    fn acknowledge(&mut self) -> Vec<(u32, BTreeMap<String, String>)> {
        self.deliver(Outcome::Taken)
    }

    fn deliver(&mut self, outcome: Outcome) -> Vec<(u32, BTreeMap<String, String>)> {
        let mut events = Vec::new();
        while let Some(notify) = (!self.sent.is_empty()).then(|| self.sent.remove(0)) {
            let root = Element::parse(&notify.body).unwrap();
            let properties = root.children.iter().map(|property| {
                let variable = &property.children[0];
                (variable.name.clone(), variable.text.clone())
            });
            events.push((notify.seq, properties.collect()));
            self.publisher
                .handle_delivered(&notify.sid, notify.seq, outcome);
            self.drain();
        }
        events
    }
}

fn values<const N: usize>(pairs: [(&str, &str); N]) -> BTreeMap<String, String> {
    let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    pairs.into()
}

#[test]
fn initial_event_has_every_variable_and_follows_the_response() {
    let mut harness = Harness::new();
    harness.subscribed(RING);
    harness.sample();
    assert!(harness.sent.is_empty(), "the answer comes first");
    harness.run(limit::GENA_FIRST_DELAY);
    let all = values([("State", "active"), ("Successor", "a")]);
    assert_eq!(harness.acknowledge(), [(0, all)]);
    harness.run(Duration::from_secs(60));
    assert!(harness.sent.is_empty(), "nothing changed");
}

#[test]
fn first_event_waits_for_values() {
    let mut harness = Harness::new();
    harness.subscribed(BUCKET);
    harness.run(Duration::from_secs(1));
    assert!(harness.sent.is_empty());
    harness.sample();
    assert_eq!(harness.acknowledge(), [(0, values([("ItemCount", "0")]))]);
}

#[test]
fn change_is_sent_alone_and_only_for_its_service() {
    let mut harness = Harness::new();
    let ring = harness.subscribed(RING);
    harness.subscribed(BUCKET);
    harness.sample();
    harness.run(100 * MS);
    assert_eq!(harness.acknowledge().len(), 2);
    harness.run(200 * MS);
    harness.set(RING, 1, "b");
    assert!(harness.sent.iter().all(|notify| notify.sid == ring));
    assert_eq!(harness.acknowledge(), [(1, values([("Successor", "b")]))]);
}

#[test]
fn variable_is_sent_at_most_every_200_ms() {
    let mut harness = Harness::new();
    harness.subscribed(BUCKET);
    harness.sample();
    harness.run(Duration::from_secs(1));
    harness.acknowledge();
    let mut events = Vec::new();
    for change in 1..=100 {
        harness.set(BUCKET, 0, &change.to_string());
        events.extend(harness.acknowledge());
        harness.run(10 * MS);
        events.extend(harness.acknowledge());
    }
    harness.run(Duration::from_secs(1));
    events.extend(harness.acknowledge());
    assert!(
        (5..=7).contains(&events.len()),
        "{} in one second",
        events.len()
    );
    let numbers: Vec<_> = events.iter().map(|(seq, _)| *seq).collect();
    assert_eq!(numbers, (1..=events.len() as u32).collect::<Vec<_>>());
    assert_eq!(
        events.last().unwrap().1["ItemCount"],
        "100",
        "the last is told"
    );
}

#[test]
fn change_reverted_before_sending_is_not_sent() {
    let mut harness = Harness::new();
    harness.subscribed(BUCKET);
    harness.sample();
    harness.run(Duration::from_secs(1));
    harness.acknowledge();
    harness.set(BUCKET, 0, "1");
    harness.acknowledge();
    harness.set(BUCKET, 0, "2");
    harness.set(BUCKET, 0, "1");
    harness.run(Duration::from_secs(1));
    assert!(harness.sent.is_empty());
}

#[test]
fn subscription_expires_unless_renewed() {
    let mut harness = Harness::new();
    let sid = harness.subscribed(RING);
    harness.run(299 * 1_000 * MS);
    assert_eq!(harness.renew(RING, &sid).unwrap().seconds, 300);
    harness.run(299 * 1_000 * MS);
    assert!(!harness.publisher.is_idle());
    harness.run(2_000 * MS);
    assert!(harness.publisher.is_idle());
    assert_eq!(
        harness.publisher.poll_timeout(),
        None,
        "no timer without subscribers"
    );
    assert_eq!(harness.renew(RING, &sid), Err(Refused::Unknown));
}

#[test]
fn cancelled_subscription_gets_no_more_events() {
    let mut harness = Harness::new();
    let sid = harness.subscribed(RING);
    harness.sample();
    assert_eq!(harness.cancel(BUCKET, &sid), Err(Refused::Unknown));
    assert_eq!(harness.renew(BUCKET, &sid), Err(Refused::Unknown));
    assert_eq!(harness.cancel(RING, &sid).unwrap().seconds, 0);
    assert_eq!(harness.cancel(RING, &sid), Err(Refused::Unknown));
    harness.run(Duration::from_secs(1));
    assert!(harness.sent.is_empty());
}

#[test]
fn next_subscriber_gets_no_stale_values() {
    let mut harness = Harness::new();
    let sid = harness.subscribed(BUCKET);
    harness.sample();
    harness.cancel(BUCKET, &sid).unwrap();
    assert!(!harness.publisher.has(&sid));
    harness.publisher.handle_timeout(harness.now);
    harness.subscribed(BUCKET);
    harness.run(Duration::from_secs(1));
    assert!(harness.sent.is_empty(), "no value is known");
    harness.set(BUCKET, 0, "7");
    assert_eq!(harness.acknowledge(), [(0, values([("ItemCount", "7")]))]);
}

#[test]
fn events_go_only_to_the_subscribing_host() {
    let mut harness = Harness::new();
    for callback in [
        "<http://192.0.2.8:80/n>",
        "<http://127.0.0.1:80/n>",
        "<http://[2001:db8::1]/n>",
    ] {
        let refused = harness.subscribe(RING, callback);
        assert_eq!(refused, Err(Refused::Stranger), "{callback}");
    }
    assert!(harness.publisher.is_idle());
    // A subscriber with several addresses may list them all.
    let several = "<http://192.0.2.8:80/n><http://192.0.2.7:80/n>";
    assert!(harness.subscribe(RING, several).is_ok());
}

#[test]
fn callback_keeps_the_zone_and_unmaps_ipv4() {
    let mut harness = Harness::new();
    for (from, callback, expected) in [
        ("[fe80::7%3]:9", "<http://[fe80::7]:80/n>", "[fe80::7%3]:80"),
        (
            "[::ffff:192.0.2.7]:9",
            "<http://192.0.2.7:81/n>",
            "192.0.2.7:81",
        ),
    ] {
        let request = Request::subscribe(Fields {
            nt: Some("upnp:event"),
            callback: Some(callback),
            ..Fields::default()
        });
        let incoming = SubscribeRequest {
            topic: BUCKET,
            from: from.parse().unwrap(),
            request: request.unwrap(),
        };
        let sid = harness
            .publisher
            .handle_request(harness.now, incoming)
            .unwrap()
            .sid;
        harness.sample();
        harness.run(100 * MS);
        let notify = harness.sent.pop().unwrap();
        assert_eq!(notify.to.to, expected.parse().unwrap());
        harness.cancel(BUCKET, &sid).unwrap();
    }
}

#[test]
fn subscriptions_are_limited_to_48_and_cancelling_frees_one() {
    let mut harness = Harness::new();
    let mut of_host = |host: usize| {
        let callback = format!("<http://192.0.2.{host}:80/n>");
        let request = Request::subscribe(Fields {
            nt: Some("upnp:event"),
            callback: Some(&callback),
            timeout: Some("Second-300"),
            sid: None,
        });
        harness.request_from(&format!("192.0.2.{host}:40000"), RING, request.unwrap())
    };
    let sids: Vec<_> = (0..48).map(|n| of_host(1 + n % 4).unwrap().sid).collect();
    assert_eq!(of_host(5), Err(Refused::Full));
    harness.cancel(RING, &sids[9]).unwrap();
    assert!(harness.subscribe(RING, "<http://192.0.2.7:80/n>").is_ok());
    harness.publisher.check_invariants();
}

#[test]
fn host_at_its_limit_loses_its_oldest_subscription() {
    let mut harness = Harness::new();
    let subscribe = |harness: &mut Harness| {
        harness.run(MS);
        harness.subscribed(RING)
    };
    let mut sids: Vec<_> = (0..12).map(|_| subscribe(&mut harness)).collect();
    // A renewal shows that the control point still runs, and a refused request ends nothing.
    harness.renew(RING, &sids[0]).unwrap();
    let refused = harness.subscribe(RING, "<http://192.0.2.8:80/n>");
    assert_eq!(refused, Err(Refused::Stranger));
    sids.push(subscribe(&mut harness));
    let ended = sids.iter().filter(|sid| !harness.publisher.has(sid));
    assert_eq!(Vec::from_iter(ended), [&sids[1]]);
}

#[test]
fn running_control_point_outlives_those_that_have_exited() {
    let mut harness = Harness::new();
    let mut running = Vec::new();
    for _ in 0..6 {
        let sids = [(); 4].map(|()| harness.subscribed(RING));
        if running.is_empty() {
            running.extend(sids.clone());
        }
        harness.sample();
        harness.run(300 * MS);
        for Notify { sid, seq, .. } in std::mem::take(&mut harness.sent) {
            let outcome = match running.contains(&sid) || sids.contains(&sid) {
                true => Outcome::Taken,
                false => Outcome::Failed,
            };
            harness.publisher.handle_delivered(&sid, seq, outcome);
        }
        assert!(running.iter().all(|sid| harness.publisher.has(sid)));
    }
}

#[test]
fn own_variable_is_in_the_initial_event_and_survives_a_full_queue() {
    let mut harness = Harness::new();
    let sid = harness.subscribed(BUCKET);
    harness.publisher.add_own_variable(&sid, "Own");
    harness.sample();
    harness.run(300 * MS);
    assert_eq!(harness.sent, []);
    harness.publisher.handle_own_value(&sid, "a".into());
    harness.run(MS);
    assert!(harness.publisher.wants_own_value(&sid));
    harness.publisher.handle_own_value(&sid, "b".into());
    for count in 1..=20 {
        harness.set(BUCKET, 0, &count.to_string());
        harness.run(300 * MS);
    }
    assert!(!harness.publisher.wants_own_value(&sid));
    let events = harness.acknowledge();
    assert_eq!(events[0], (0, values([("ItemCount", "0"), ("Own", "a")])));
    assert_eq!(events[1], (13, values([("ItemCount", "13"), ("Own", "b")])));
    harness.publisher.handle_own_value(&sid, "c".into());
    harness.drain();
    assert_eq!(harness.acknowledge(), [(21, values([("Own", "c")]))]);
}

#[test]
fn urls_are_tried_in_order_for_each_event() {
    let mut harness = Harness::new();
    harness
        .subscribe(BUCKET, "<http://192.0.2.7:81/a><http://192.0.2.7:82/b>")
        .unwrap();
    harness.sample();
    harness.run(300 * MS);
    let port = |harness: &Harness| {
        harness
            .sent
            .iter()
            .map(|n| n.to.to.port())
            .collect::<Vec<_>>()
    };
    assert_eq!(port(&harness), [81]);
    let first = harness.sent.remove(0);
    harness
        .publisher
        .handle_delivered(&first.sid, first.seq, Outcome::Failed);
    harness.drain();
    assert_eq!(port(&harness), [82]);
    assert_eq!(harness.sent[0].seq, 0, "it is the same event");
    assert_eq!(harness.acknowledge().len(), 1);
    harness.set(BUCKET, 0, "1");
    assert_eq!(port(&harness), [81], "the next begins with the first URL");
}

#[test]
fn failing_subscriber_is_dropped_after_three_events() {
    let mut harness = Harness::new();
    let sid = harness.subscribed(BUCKET);
    harness.sample();
    for change in 1..=3 {
        assert!(!harness.publisher.is_idle());
        harness.run(300 * MS);
        assert_eq!(harness.deliver(Outcome::Failed).len(), 1);
        harness.set(BUCKET, 0, &change.to_string());
    }
    assert!(harness.publisher.is_idle());
    assert_eq!(harness.renew(BUCKET, &sid), Err(Refused::Unknown));
}

#[test]
fn sequence_advances_although_an_event_was_lost() {
    let mut harness = Harness::new();
    harness.subscribed(BUCKET);
    harness.sample();
    harness.run(300 * MS);
    assert_eq!(harness.deliver(Outcome::Failed)[0].0, 0);
    harness.set(BUCKET, 0, "1");
    assert_eq!(harness.acknowledge()[0].0, 1);
}

#[test]
fn subscriber_that_rejects_its_sid_is_dropped() {
    let mut harness = Harness::new();
    harness.subscribed(BUCKET);
    harness.sample();
    harness.run(300 * MS);
    harness.deliver(Outcome::Disowned);
    assert!(harness.publisher.is_idle());
}

#[test]
fn slow_subscriber_holds_few_events_and_sees_the_gap() {
    let mut harness = Harness::new();
    harness.subscribed(BUCKET);
    harness.sample();
    for change in 1..=30 {
        harness.run(200 * MS);
        harness.set(BUCKET, 0, &change.to_string());
    }
    assert_eq!(harness.sent.len(), 1, "one event at a time");
    let numbers: Vec<_> = harness
        .acknowledge()
        .into_iter()
        .map(|(seq, _)| seq)
        .collect();
    assert_eq!(numbers.len(), 1 + limit::GENA_QUEUE_MAX);
    assert!(numbers[1] > 1 && numbers.is_sorted());
}

#[test]
fn sequence_wraps_to_one() {
    let mut harness = Harness::new();
    let sid = harness.subscribed(BUCKET);
    harness.sample();
    harness.run(300 * MS);
    harness.acknowledge();
    harness.publisher.subscriptions.get_mut(&sid).unwrap().seq = u32::MAX;
    harness.set(BUCKET, 0, "1");
    harness.run(300 * MS);
    harness.set(BUCKET, 0, "2");
    let numbers: Vec<_> = harness
        .acknowledge()
        .into_iter()
        .map(|(seq, _)| seq)
        .collect();
    assert_eq!(numbers, [u32::MAX, 1]);
}

#[derive(Clone, Debug)]
enum Step {
    Subscribe(Topic),
    Renew(usize),
    Cancel(usize),
    Set(Topic, u8),
    Run(u16),
    Deliver(Outcome),
}

fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0usize..2).prop_map(Step::Subscribe),
        (0usize..40).prop_map(Step::Renew),
        (0usize..40).prop_map(Step::Cancel),
        (0usize..2, any::<u8>()).prop_map(|(topic, value)| Step::Set(topic, value)),
        (0u16..2_000).prop_map(Step::Run),
        prop_oneof![
            4 => Just(Outcome::Taken),
            2 => Just(Outcome::Failed),
            1 => Just(Outcome::Disowned),
        ]
        .prop_map(Step::Deliver),
    ]
}

proptest! {
    /// In any sequence of steps, each subscriber sees SEQ start at 0 and increase, the limits hold,
    /// and there is a deadline if and only if there is a subscriber.
    #[test]
    fn subscribers_see_rising_numbers(steps in prop::collection::vec(steps(), 1..80)) {
        let mut harness = Harness::new();
        let mut sids: Vec<(Topic, Sid)> = Vec::new();
        let mut last: BTreeMap<Sid, u32> = BTreeMap::new();
        for step in steps {
            match step {
                Step::Subscribe(topic) => {
                    if let Ok(granted) = harness.subscribe(topic, "<http://192.0.2.7/n>") {
                        sids.push((topic, granted.sid));
                    }
                }
                Step::Renew(at) => if let Some((topic, sid)) = sids.get(at).cloned() {
                    let _ = harness.renew(topic, &sid);
                },
                Step::Cancel(at) => if let Some((topic, sid)) = sids.get(at).cloned() {
                    let _ = harness.cancel(topic, &sid);
                },
                Step::Set(topic, value) => harness.set(topic, 0, &value.to_string()),
                Step::Run(ms) => harness.run(Duration::from_millis(ms.into())),
                Step::Deliver(outcome) => {
                    for notify in std::mem::take(&mut harness.sent) {
                        let before = last.insert(notify.sid.clone(), notify.seq);
                        match before {
                            None => prop_assert_eq!(notify.seq, 0),
                            Some(before) => prop_assert!(notify.seq > before),
                        }
                        harness.publisher.handle_delivered(&notify.sid, notify.seq, outcome);
                        harness.drain();
                    }
                }
            }
            let publisher = &harness.publisher;
            prop_assert_eq!(publisher.poll_timeout().is_none(), publisher.is_idle());
        }
    }
}
