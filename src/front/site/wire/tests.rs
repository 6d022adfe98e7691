//! Tests of the messages between sites, and of invitations.

use proptest::prelude::*;

use roundel_base::site::SiteName;

use super::*;

fn invitation() -> Invitation {
    Invitation {
        secret: [7; 16],
        name: SiteName::new("home").unwrap(),
        boards: vec![Id::of(b"a"), Id::of(b"b")],
        addresses: vec![Address::parse("home.example.net", 38_480).unwrap()],
        ticket: None,
    }
}

fn description() -> Description {
    Description {
        size: 6 << 20,
        etag: "e".into(),
        time_ms: 1,
        metadata: vec![("content-type".into(), "text/plain".into())],
        checksum: None,
        parts: vec![5 << 20, 1 << 20],
    }
}

#[test]
fn invitation_survives_mail_programs() {
    let text = invitation().to_text();
    let (head, tail) = text.split_at(60);
    for saved in [
        text.clone(),
        format!("\u{feff}{text}\r\n"),
        format!("> {head}\r\n> {tail}\r\n"),
        format!("Here it is: “{head}\u{200b}{tail}”."),
    ] {
        assert!(Invitation::parse(&saved) == Ok(invitation()), "{saved}");
    }
}

#[test]
fn every_typo_in_an_invitation_is_noticed() {
    let text = invitation().to_text();
    for at in "roundel-site-1:".len()..text.len() {
        let other = if &text[at..=at] == "A" { "B" } else { "A" };
        for changed in [
            format!("{}{other}{}", &text[..at], &text[at + 1..]),
            text[..at].to_owned(),
        ] {
            let refused = Invitation::parse(&changed).err();
            assert_eq!(refused, Some(InvitationError::Mistyped), "{changed}");
        }
    }
    let newer = Invitation::parse(&text.replacen("-1:", "-2:", 1)).err();
    assert_eq!(newer, Some(InvitationError::Version));
}

#[test]
fn addresses_get_the_default_port() {
    for (text, shown) in [
        ("a.example", "a.example:38480"),
        ("192.0.2.1:7", "192.0.2.1:7"),
        ("2001:db8::1", "[2001:db8::1]:38480"),
        ("[2001:db8::1]", "[2001:db8::1]:38480"),
        ("[2001:db8::1]:7", "[2001:db8::1]:7"),
    ] {
        assert_eq!(Address::parse(text, 38_480).unwrap().to_string(), shown);
    }
    for text in [
        "", ":7", "a:0", "a:70000", "http://a", "a b", "[a]:7", "a\n",
    ] {
        assert_eq!(Address::parse(text, 38_480), Err(AddressError), "{text}");
    }
}

#[test]
fn description_cannot_add_header_fields_or_parts() {
    let decodes = |change: fn(&mut Description)| {
        let mut description = description();
        change(&mut description);
        let (description, bytes) = (Some(description), Bytes::from_static(b"content"));
        let chunk = Chunk { description, bytes };
        Chunk::decode(chunk.encode()) == Some(chunk)
    };
    assert!(decodes(|_| {}));
    assert!(!decodes(|it| it.metadata[0].0 = "set-cookie".into()));
    assert!(!decodes(|it| it.metadata[0].0 = "x-amz-meta-a\r\nb".into()));
    assert!(!decodes(|it| it.metadata[0].1 = "a\r\nset-cookie: b".into()));
    assert!(!decodes(|it| it.time_ms = u64::MAX));
    assert!(!decodes(|it| it.parts.reverse()));
    assert!(!decodes(|it| it.parts = vec![u64::MAX, (6 << 20) + 1]));
}

#[test]
fn large_frame_is_refused_by_its_header() {
    for (kind, bytes_max) in [(HELLO, HELLO_BYTES_MAX), (PIECE, PAYLOAD_BYTES_MAX)] {
        let header = [&[1, kind][..], &(bytes_max as u32 + 1).to_be_bytes()].concat();
        let taken = Message::take(&mut BytesMut::from(&header[..]));
        assert_eq!(taken, Err(MessageError::Payload(kind)));
    }
}

proptest! {
    #[test]
    fn messages_round_trip(number: u32, offset: u64, text in "[a-zä/]{1,40}", bytes: Vec<u8>) {
        let (id, bytes) = (Id::of(&bytes), Bytes::from(bytes));
        let share = Share::Keys(text.clone());
        let origin = Origin::Copy(share.clone());
        let hello = Hello {
            versions: vec![VERSION],
            ring: ClusterId([3; 16]),
            boards: vec![id],
            shares: vec![share.clone()],
            carry: vec![text.clone()],
            rate_kib: number.max(8),
            serves: true,
            ticket_key: Some(id),
            copies: vec![(share, CopyStatus { bytes: offset, ..CopyStatus::default() })],
            council: Some(Id::of(&bytes)),
            requested: offset,
            encryption: Encryption {
                readable_shares: vec![Share::Settings, Share::StrongKeys],
                ..Encryption::default()
            },
        };
        let (key, after) = (text.clone(), Some(text.clone()));
        let requests = [
            Request::Call { scope: Scope::Write, text: bytes.clone() },
            Request::Compare { origin: origin.clone(), after, until: None, digest: id },
            Request::Read { origin, key, etag: None, offset, length: 9 },
        ];
        let messages = [
            Message::Greeting(Greeting::Join { secret: [1; 16], boards: vec![id] }),
            Message::Greeting(Greeting::Link(id)),
            Message::Verdict(Verdict::Expired),
            Message::Hello(Box::new(hello)),
            Message::Ping,
            Message::Pong,
            Message::Piece { number, is_last: true, bytes: bytes.clone() },
            Message::Failed(number, Refusal::Unavailable(text.clone())),
            Message::Called(id),
            Message::Council(bytes.clone()),
            Message::Shout(text, bytes),
            Message::Unsupported(0x3b),
            Message::Unknown(0x3b),
        ];
        for message in messages.into_iter().chain(requests.map(|it| Message::Request(number, it))) {
            let mut buffer = BytesMut::from(&message.encode()[..]);
            prop_assert_eq!(Message::take(&mut buffer), Ok(Some(message)));
            prop_assert!(buffer.is_empty());
        }
    }
}

#[test]
fn largest_hello_of_a_whole_ring_fits_into_a_frame() {
    let share = |number: usize| Share::parse(&format!("b{number:062}")).unwrap();
    let status = CopyStatus {
        running: true,
        objects: u64::MAX,
        bytes: u64::MAX,
        old_bytes: u64::MAX,
        lacking: u64::MAX,
        lacking_bytes: u64::MAX,
        whole_at: Some(u64::MAX),
        problem: Some(CopyProblem::Object("ä".repeat(REASON_BYTES_MAX / 2))),
    };
    let shares = (1..PARTS_MAX + site::SHARES_MAX).map(share);
    let shares = Vec::from_iter([Share::Settings].into_iter().chain(shares));
    let mut hello = Hello {
        versions: vec![VERSION],
        ring: ClusterId([1; 16]),
        boards: vec![Id::ZERO; site::BOARDS_MAX],
        copies: shares
            .iter()
            .map(|it| (it.clone(), status.clone()))
            .collect(),
        shares,
        carry: vec!["g".repeat(site::TEXT_BYTES_MAX); site::SHARES_MAX],
        rate_kib: 256,
        serves: false,
        ticket_key: None,
        council: None,
        requested: 0,
        encryption: Default::default(),
    };
    hello.shorten_reasons();
    let message = Message::Hello(Box::new(hello));
    let mut buffer = BytesMut::from(&message.encode()[..]);
    assert!(Message::take(&mut buffer) == Ok(Some(message)));
}
