//! The second root device, which one board announces for the whole ring.

use roundel::proto::ssdp::SharedDevice;

use super::*;

const SHARED_PATH: &str = "/shared.xml";
const SEARCH: &str = "MX: 1\r\nST: urn:example-com:device:Shared:1\r\n";

fn set(harness: &mut Harness, device: &SharedDevice) {
    harness.sent.clear();
    harness.ssdp.handle_shared_device(harness.now, device);
    harness.drain();
    harness.run(5 * SECOND);
}

/// A machine that has announced the shared device.
fn announcing() -> Harness {
    let mut description = Description::of_board(&id("ring"), &"ring".parse().unwrap());
    description.device.device_type = "urn:example-com:device:Shared:1".parse().unwrap();
    description.device.devices.clear();
    let mut harness = Harness::settled(1);
    let device = SharedDevice::Announced {
        description: Box::new(description),
        path: SHARED_PATH,
    };
    set(&mut harness, &device);
    harness
}

/// Returns the messages about the shared device: `+` for each alive, and `-` for each byebye.
fn notifications(harness: &Harness) -> String {
    let udn = id("ring").udn(false);
    let sign = |(_, _, message): &(Time, Transmit, Message)| match message {
        Message::Alive(alive) if alive.usn.uuid() == udn => Some('+'),
        Message::ByeBye(byebye) if byebye.usn.uuid() == udn => Some('-'),
        _ => None,
    };
    harness.sent.iter().filter_map(sign).collect()
}

#[test]
fn shared_device_is_announced_after_a_byebye_and_is_not_taken_for_a_board() {
    let mut harness = announcing();
    assert_eq!(notifications(&harness), "---+++++++++");
    for (_, alive) in harness.alives() {
        assert_eq!(alive.location.path(), SHARED_PATH);
        assert_eq!(alive.vendor, Vendor::default());
    }
    let mut neighbour = Harness::idle(2);
    neighbour.set_links(&[(LINK, "192.0.2.2")], None);
    for (_, transmit, _) in &harness.sent {
        neighbour.receive(Via::Multicast, "192.0.2.1:1900", &transmit.bytes);
    }
    assert_eq!(neighbour.hints, []);
    assert_eq!(harness.answers(Via::Multicast, SEARCH).len(), 1);
    let roots = harness.answers(Via::Multicast, "MX: 1\r\nST: upnp:rootdevice\r\n");
    assert_eq!(roots.len(), 2);
}

#[test]
fn shared_device_ends_with_a_byebye_unless_it_is_handed_over() {
    for (end, expected) in [
        (SharedDevice::Withdrawn, "------"),
        (SharedDevice::HandedOver, ""),
    ] {
        let mut harness = announcing();
        set(&mut harness, &end);
        assert_eq!(notifications(&harness), expected);
        assert_eq!(harness.answers(Via::Multicast, SEARCH), []);
    }
    let mut harness = announcing();
    harness.sent.clear();
    harness.ssdp.handle_stop();
    harness.drain();
    assert_eq!(notifications(&harness), "------");
}

#[test]
fn shared_device_follows_a_change_of_address() {
    let mut harness = announcing();
    harness.sent.clear();
    harness.set_links(&[(LINK, "192.0.2.7")], Some(11));
    harness.run(5 * SECOND);
    assert_eq!(notifications(&harness), "---+++++++++");
    for (_, alive) in harness.alives() {
        assert_eq!(alive.location.address().to_string(), "192.0.2.7:38400");
        assert_eq!(alive.counters.boot_id, Some(BootId::new(11)));
    }
}

#[test]
fn both_devices_share_one_rate_limit() {
    let mut harness = announcing();
    harness.sent.clear();
    for _ in 0..100 {
        harness.search(Via::Unicast, "192.0.2.9:5000", "ST: upnp:rootdevice\r\n");
    }
    let answers = u32::try_from(harness.sent.len()).unwrap();
    assert_eq!(answers, limit::SSDP_ANSWERS_PER_SOURCE_MAX);
}
