//! Tests of responders on one link that claim the same names.

use super::*;

const LINK: u32 = 2;

/// Responders that receive all multicast, their own included.
#[derive(Default)]
struct Lan {
    now: Time,
    boards: Vec<(IpAddr, Responder)>,
    /// Each board receives only its own packets.
    is_split: bool,
    packets: usize,
}

impl Lan {
    fn start(&mut self, host: u8, port: u16, seed: u64) {
        let (name, path) = ("kitchen".into(), "/");
        let rng = seeded([host; 32], seed);
        let mut responder = Responder::with_rng(Settings { name, port, path }, rng);
        let address = IpAddr::from([10, 0, 0, host]);
        responder.handle_links(self.now, vec![(LINK, vec![address])]);
        self.boards.push((address, responder));
    }

    /// Runs until no board has anything to do.
    fn settle(&mut self) {
        for _ in 0..1_000 {
            while self.deliver() {}
            let timeouts = self.boards.iter().filter_map(|(_, it)| it.poll_timeout());
            let Some(due) = timeouts.min() else {
                return;
            };
            self.now = due;
            for (_, board) in &mut self.boards {
                board.handle_timeout(due);
            }
        }
        panic!("the boards never agree");
    }

    fn deliver(&mut self) -> bool {
        let mut boards = self.boards.iter_mut();
        let Some((from, packet)) = boards.find_map(|(at, it)| Some((*at, it.poll_transmit()?)))
        else {
            return false;
        };
        self.packets += 1;
        for (at, board) in &mut self.boards {
            if !self.is_split || *at == from {
                board.handle_datagram(self.now, LINK, (from, PORT).into(), &packet.bytes);
            }
        }
        true
    }

    /// The host and service label of each board.
    fn names(&self) -> Vec<String> {
        let of = |it: &Responder| format!("{}, {}", it.host(), it.names.service()[0]);
        self.boards.iter().map(|(_, it)| of(it)).collect()
    }
}

/// A response that gives the responder's host name to another address.
fn claim_of(responder: &Responder, address: &str) -> Vec<u8> {
    let records = addresses(&responder.names.host(), &[address.parse().unwrap()]);
    response(records, Vec::new()).emit()
}

/// Runs until the next probe is sent, and returns when that was.
fn next_probe(responder: &mut Responder) -> Time {
    let due = responder.poll_timeout().unwrap();
    responder.handle_timeout(due);
    let (_, probe) = sent(responder).pop().unwrap();
    assert!(!probe.is_response && probe.questions.iter().all(|it| !it.unicast));
    due
}

#[test]
fn a_board_that_starts_later_leaves_both_names_to_the_first() {
    for (seed, hosts) in (0..40).zip([[1, 2, 3], [3, 2, 1]].into_iter().cycle()) {
        let mut lan = Lan::default();
        for host in hosts {
            lan.start(host, 38_400, seed);
            lan.settle();
        }
        let expected = [
            "kitchen, kitchen",
            "kitchen-2, kitchen (2)",
            "kitchen-3, kitchen (3)",
        ];
        assert_eq!(lan.names(), expected, "seed {seed}");
    }
}

#[test]
fn of_simultaneous_probes_the_later_address_wins() {
    for seed in 0..100 {
        let mut lan = Lan::default();
        // The loser of the host name has the later SRV record.
        lan.start(1, 38_401, seed);
        lan.start(200, 38_400, seed);
        lan.settle();
        let expected = ["kitchen-2, kitchen (2)", "kitchen, kitchen"];
        assert_eq!(lan.names(), expected, "seed {seed}");
    }
}

#[test]
fn boards_that_are_switched_on_together_get_distinct_names() {
    for seed in 0..20 {
        let mut lan = Lan::default();
        (1..=6).for_each(|host| lan.start(host, 38_400, seed));
        lan.settle();
        let labels = lan.names().join(", ");
        let labels = std::collections::BTreeSet::from_iter(labels.split(", "));
        assert_eq!(
            labels.len(),
            11,
            "only `kitchen` is there twice, seed {seed}"
        );
    }
}

#[test]
fn two_boards_on_one_machine_share_the_host_name_but_not_the_service_name() {
    let mut lan = Lan::default();
    for port in [38_400, 38_401] {
        lan.start(1, port, 0);
        lan.settle();
    }
    assert_eq!(lan.names(), ["kitchen, kitchen", "kitchen, kitchen (2)"]);
}

#[test]
fn when_two_networks_are_joined_one_board_keeps_the_names() {
    for seed in 0..40 {
        let mut lan = Lan {
            is_split: true,
            ..Lan::default()
        };
        (1..=2).for_each(|host| lan.start(host, 38_400, seed));
        lan.settle();
        assert_eq!(lan.packets, 10, "a board's own packets provoke nothing");
        lan.is_split = false;
        let question = query("kitchen.local", Kind::V4).emit();
        for (_, board) in &mut lan.boards {
            board.handle_datagram(lan.now, LINK, phone(), &question);
        }
        lan.settle();
        assert_eq!(lan.names(), ["kitchen-2, kitchen (2)", "kitchen, kitchen"]);
    }
}

#[test]
fn a_conflicting_record_costs_the_name_only_if_it_is_defended() {
    for (is_defended, host) in [(false, "calm-heron"), (true, "calm-heron-2")] {
        let (mut responder, now) = settled();
        let claim = claim_of(&responder, "192.0.2.9");
        responder.handle_datagram(now, LINK, phone(), &claim);
        // A record that arrives before the first probe may be stale.
        responder.handle_datagram(now, LINK, phone(), &claim);
        let now = next_probe(&mut responder);
        if is_defended {
            responder.handle_datagram(now, LINK, phone(), &claim);
        }
        let (now, _) = settle(&mut responder, now);
        for name in ["calm-heron", "calm-heron-2"] {
            let found = answers(
                &mut responder,
                now,
                &query(&format!("{name}.local"), Kind::V4),
            );
            assert_eq!(found.len(), usize::from(name == host));
        }
    }
}

#[test]
fn the_host_name_is_answered_while_the_service_name_is_contested() {
    let (mut responder, now) = settled();
    let mut theirs = responder.names.service_records().pop().unwrap();
    theirs.data = Data::Text("path=/printer".into());
    let claim = response(vec![theirs], Vec::new()).emit();
    responder.handle_datagram(now, LINK, phone(), &claim);
    let now = next_probe(&mut responder);
    let question = query("calm-heron.local", Kind::V4);
    assert_eq!(answers(&mut responder, now, &question).len(), 1);
    responder.handle_datagram(now, LINK, phone(), &claim);
    settle(&mut responder, now);
    assert_eq!(responder.host(), "calm-heron");
    assert_eq!(responder.names.service()[0], "calm-heron (2)");
}

#[test]
fn goodbyes_unicast_other_ports_and_own_addresses_are_no_conflict() {
    let mut responder = responder();
    let wifi = "192.0.2.8".parse().unwrap();
    responder.handle_links(Time::ZERO, vec![(LINK, ours()), (3, vec![wifi])]);
    let now = next_probe(&mut responder);
    let claim = claim_of(&responder, "192.0.2.9");
    let mut goodbye = Message::parse(&claim).unwrap();
    goodbye.answers[0].ttl = 0;
    responder.handle_datagram(now, LINK, phone(), &goodbye.emit());
    responder.handle_unicast(now, LINK, phone(), &claim);
    responder.handle_datagram(now, LINK, (phone().ip(), 40_000).into(), &claim);
    responder.handle_datagram(now, LINK, phone(), &claim_of(&responder, "192.0.2.8"));
    responder.handle_datagram(now, LINK, (wifi, PORT).into(), &claim);
    assert_eq!(responder.host(), "calm-heron");
    responder.handle_datagram(now, LINK, phone(), &claim);
    assert_eq!(responder.host(), "calm-heron-2");
}

#[test]
fn after_fifteen_conflicts_each_attempt_waits_five_seconds() {
    let mut responder = responder();
    responder.handle_links(Time::ZERO, vec![(LINK, ours())]);
    let mut now = next_probe(&mut responder);
    for conflicts in 1..=99 {
        responder.handle_datagram(now, LINK, phone(), &claim_of(&responder, "192.0.2.9"));
        let before = std::mem::replace(&mut now, next_probe(&mut responder));
        assert_eq!(now.since(before) >= 5 * SECOND, conflicts >= 15);
    }
    assert_eq!(responder.host(), "calm-heron", "the numbers begin again");
}

#[test]
fn a_shared_record_that_another_board_withdraws_is_sent_again() {
    let (mut responder, now) = settled();
    let ours = responder.names.service_records().swap_remove(1);
    let goodbye = Record {
        ttl: 0,
        ..ours.clone()
    };
    responder.handle_datagram(
        now,
        LINK,
        phone(),
        &response(vec![goodbye], Vec::new()).emit(),
    );
    assert_eq!(sent(&mut responder).pop().unwrap().1.answers, [ours]);
}
