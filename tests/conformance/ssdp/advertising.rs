//! Sending alive, update and byebye messages: their timing, repetition and fields (UDA 2.0 §1.2).

use roundel::wire::ssdp::ConfigId;

use super::*;

#[test]
fn first_set_comes_within_100_ms_and_three_times() {
    let mut first_delays = BTreeSet::new();
    for seed in 0..50 {
        let mut harness = Harness::new(seed);
        let start = harness.now;
        harness.run(5 * SECOND);
        let alives = harness.alives();
        let times: Vec<_> = alives.iter().map(|(time, _)| *time).collect();
        let moments: BTreeSet<_> = times.iter().copied().collect();
        let moments: Vec<_> = moments.into_iter().collect();
        assert_eq!((alives.len(), moments.len()), (3 * 6, 3));
        assert!(moments[0].since(start) <= 100 * MS);
        for pair in moments.windows(2) {
            let gap = pair[1].since(pair[0]);
            assert!((200 * MS..=500 * MS).contains(&gap), "{gap:?}");
        }
        for set in alives.chunks(6) {
            let usns: BTreeSet<_> = set.iter().map(|(_, alive)| alive.usn.to_string()).collect();
            assert_eq!(usns, advertised_usns());
        }
        first_delays.insert(moments[0].since(start));
    }
    assert!(first_delays.len() > 40, "the delay is random");
}

#[test]
fn sets_are_refreshed_before_half_of_max_age() {
    let mut harness = Harness::new(1);
    harness.run(Duration::from_secs(24 * 3_600));
    let times: BTreeSet<_> = harness.alives().iter().map(|(time, _)| *time).collect();
    let times: Vec<_> = times.into_iter().collect();
    let half = Duration::from_secs(900);
    assert!(times.windows(2).all(|pair| pair[1].since(pair[0]) < half));
    assert!(times.len() < 3 * 24 * 8, "and not much more often");
}

#[test]
fn advertisement_has_every_field() {
    let mut harness = Harness::new(1);
    harness.run(SECOND);
    let (_, transmit, _) = harness
        .sent
        .iter()
        .find(|(_, _, message)| matches!(message, Message::Alive(_)))
        .unwrap();
    assert_eq!(transmit.to, "239.255.255.250:1900".parse().unwrap());
    let text = String::from_utf8(transmit.bytes.clone()).unwrap();
    let config = description().config_id.get();
    for line in [
        "NOTIFY * HTTP/1.1",
        "Host: 239.255.255.250:1900",
        "Cache-Control: max-age=1800",
        "Location: http://192.0.2.1:38400/description.xml",
        "NT: upnp:rootdevice",
        "NTS: ssdp:alive",
        "Server: Linux/6 UPnP/1.1 roundel/0",
        "BOOTID.UPNP.ORG: 10",
        &format!("CONFIGID.UPNP.ORG: {config}"),
        "CLUSTER.ROUNDEL.ORG: lab",
        &format!("NODE.ROUNDEL.ORG: {}", id("we")),
        "BOOT.ROUNDEL.ORG: 7",
    ] {
        assert!(text.contains(&format!("{line}\r\n")), "{line} in {text}");
    }
    assert!(text.ends_with("\r\n\r\n"));
    assert!(!text.contains("SEARCHPORT"));
    assert!(config <= ConfigId::MAX);
}

#[test]
fn search_port_is_announced_when_1900_was_taken() {
    let mut harness = Harness::idle(1);
    let mut other = link("192.0.2.1");
    other.search_port = Some(50_000);
    harness
        .ssdp
        .handle_links(harness.now, Links::from([(LINK, other)]), None);
    harness.run(SECOND);
    assert!(
        harness
            .alives()
            .iter()
            .all(|(_, alive)| alive.search_port == Some(50_000))
    );
}

#[test]
fn ipv6_host_and_location_show_no_zone() {
    let mut harness = Harness::idle(1);
    let group = Group::V6Link;
    let key = LinkKey { index: 2, group };
    harness.set_links(&[(key, "fe80::1")], None);
    harness.run(SECOND);
    let (_, alive) = harness.alives()[0];
    assert_eq!(alive.host.to_string(), "[ff02::c]:1900");
    assert_eq!(
        alive.location.to_string(),
        "http://[fe80::1]:38400/description.xml"
    );
    let SocketAddr::V6(to) = harness.sent[0].1.to else {
        panic!("IPv6 goes to IPv6");
    };
    assert_eq!(to.scope_id(), 2);
}

#[test]
fn stop_sends_byebye_for_the_full_set_and_nothing_after() {
    let mut harness = Harness::settled(1);
    harness.ssdp.handle_stop();
    harness.drain();
    let usns: BTreeSet<_> = harness
        .sent
        .iter()
        .map(|(_, _, message)| match message {
            Message::ByeBye(message) => message.usn.to_string(),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(usns, advertised_usns());
    harness.sent.clear();
    harness.search(Via::Unicast, "192.0.2.9:5000", "ST: ssdp:all\r\n");
    harness.run(Duration::from_secs(3_600));
    assert_eq!(harness.sent, []);
}

#[test]
fn new_interface_is_an_update_on_the_others_and_then_an_alive() {
    let mut harness = Harness::settled(1);
    let links = [(LINK, "192.0.2.1"), (OTHER_LINK, "198.51.100.1")];
    let wanted: Links = links.iter().map(|(key, text)| (*key, link(text))).collect();
    assert!(harness.ssdp.needs_boot_id(&wanted));
    harness.set_links(&links, Some(11));
    let updates: Vec<_> = harness
        .sent
        .iter()
        .filter_map(|(_, transmit, message)| match message {
            Message::Update(update) => Some((transmit.key, update)),
            _ => None,
        })
        .collect();
    assert_eq!(updates.len(), 6);
    for (key, update) in updates {
        assert_eq!(key, LINK);
        assert_eq!(update.counters.boot_id, Some(BootId::new(10)));
        assert_eq!(update.next_boot_id, BootId::new(11));
    }
    harness.run(5 * SECOND);
    let alives = harness.alives();
    assert_eq!(alives.len(), 3 * 6, "on the new link only");
    for (_, alive) in alives {
        assert_eq!(alive.counters.boot_id, Some(BootId::new(11)));
        assert!(alive.location.to_string().contains("198.51.100.1"));
    }
}

#[test]
fn address_change_sends_byebye_then_alive_with_the_next_boot_id() {
    let mut harness = Harness::settled(1);
    harness.set_links(&[(LINK, "192.0.2.77")], Some(11));
    let byebyes = harness.sent.iter().filter(|(_, _, message)| {
        matches!(message, Message::ByeBye(message)
            if message.counters.boot_id == Some(BootId::new(10)))
    });
    assert_eq!(byebyes.count(), 6);
    harness.run(5 * SECOND);
    assert!(harness.alives().iter().all(|(_, alive)| {
        alive.counters.boot_id == Some(BootId::new(11))
            && alive.location.to_string().contains("192.0.2.77")
    }));
}

#[test]
fn first_interface_needs_no_new_boot_id() {
    let harness = Harness::idle(1);
    let links = Links::from([(LINK, link("192.0.2.1"))]);
    assert!(!harness.ssdp.needs_boot_id(&links));
    let harness = Harness::settled(1);
    assert!(!harness.ssdp.needs_boot_id(&links), "nothing changed");
    assert!(
        !harness.ssdp.needs_boot_id(&Links::new()),
        "an interface that goes"
    );
}

#[test]
fn idle_machine_does_not_wake_more_than_every_few_seconds() {
    let mut harness = Harness::settled(1);
    let mut wakes = 0;
    let end = harness.now + Duration::from_secs(600);
    while let Some(due) = harness.ssdp.poll_timeout().filter(|due| *due <= end) {
        harness.ssdp.handle_timeout(due);
        wakes += 1;
    }
    assert!(wakes < 600 / 5, "{wakes} in ten minutes");
}

#[test]
fn many_new_boards_postpone_only_the_repeats_and_only_for_seconds() {
    // Returns the times of the three sets and of the three searches.
    let times_among = |boards: u8| {
        let mut harness = Harness::new(1);
        harness.run(100 * MS);
        for number in 0..boards {
            let from = format!("192.0.2.{}:38400", number + 2);
            let message = Message::Alive(alive(&from, &from)).emit();
            harness.receive(Via::Multicast, &from, &message);
        }
        harness.run(8 * SECOND);
        [false, true].map(|is_search| {
            let sent = harness.sent.iter();
            let sent = sent.filter(|(.., it)| matches!(it, Message::Search(_)) == is_search);
            Vec::from_iter(BTreeSet::from_iter(sent.map(|(time, ..)| *time)))
        })
    };
    let alone = times_among(0);
    for (boards, delay) in [(12, Duration::ZERO), (32, SECOND), (200, 3 * SECOND)] {
        for (times, alone) in times_among(boards).iter().zip(&alone) {
            assert_eq!(*times, [alone[0], alone[1] + delay, alone[2] + delay]);
        }
    }
}
