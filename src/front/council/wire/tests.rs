//! Round trips and limits of the council's messages.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::*;

fn id() -> impl Strategy<Value = Id> {
    any::<[u8; Id::BYTES]>().prop_map(Id::from_bytes)
}

fn name() -> impl Strategy<Value = SiteName> {
    "[a-z0-9]{1,16}".prop_map(|it| SiteName::new(&it).unwrap())
}

fn octets(bytes_min: usize, bytes_max: usize) -> impl Strategy<Value = Octets> {
    vec(any::<u8>(), bytes_min..=bytes_max).prop_map(|it| Octets(it.into()))
}

fn signature() -> impl Strategy<Value = Octets> {
    octets(0, 72)
}

fn keys() -> impl Strategy<Value = Vec<Octets>> {
    vec(octets(1, 91), 1..=SEAT_KEYS_MAX)
}

prop_compose! {
    fn seat()(name in name(), keys in keys()) -> Seat {
        Seat { name, keys }
    }
}

fn action() -> BoxedStrategy<Action> {
    let value = option::of((any::<bool>(), octets(0, VALUE_BYTES_MAX)));
    let write = (".{1,40}", value, any::<Option<u64>>());
    let action = prop_oneof![
        Just(Action::Nothing),
        write.prop_map(|(key, value, expect)| Action::Write { key, value, expect }),
        seat().prop_map(|it| Action::Move(Subject::Admit(it))),
        name().prop_map(|it| Action::Move(Subject::Dismiss(it))),
        any::<u64>().prop_map(Action::Agree),
        keys().prop_map(Action::SetKeys),
        Just(Action::Leave),
    ];
    action.boxed()
}

prop_compose! {
    fn change()(
        site in name(), (serial, ticket) in any::<(u64, u64)>(), action in action(),
        signature in signature(),
    ) -> SignedChange {
        SignedChange { change: Change { site, serial, ticket, action }, signature }
    }
}

prop_compose! {
    fn header()(
        height in any::<u64>(), charter in id(), next_charter in id(), change in id(), root in id(),
    ) -> Header {
        Header { height, charter, next_charter, change, root }
    }
}

prop_compose! {
    fn certificate()(
        round in 0..ROUND_MAX, votes in vec((any::<u8>(), signature()), 0..=SEATS_MAX),
    ) -> Certificate {
        let votes = votes.into_iter().map(|(seat, signature)| Vote { seat, signature });
        Certificate { round, votes: votes.collect() }
    }
}

prop_compose! {
    fn certified()(
        header in header(), change in change(), certificate in certificate(),
    ) -> Box<Certified> {
        let header = Header { change: change.change.hash(), ..header };
        Box::new(Certified { block: Block { header, change }, certificate })
    }
}

prop_compose! {
    fn proposal()(
        it in certified(), is_repeated in any::<bool>(), signature in signature(),
    ) -> Box<Proposal> {
        let (round, prevotes) = (it.certificate.round + 1, is_repeated.then_some(it.certificate));
        Box::new(Proposal { round, block: it.block, prevotes, signature })
    }
}

prop_compose! {
    fn votes()(
        height in any::<u64>(), round in 0..=ROUND_MAX,
        votes in vec((any::<(bool, u8)>(), id(), signature()), 1..=4 * SEATS_MAX),
    ) -> Vec<Signed> {
        let votes = votes.into_iter().map(|((is_first, seat), hash, signature)| {
            let kind = if is_first { Kind::PreVote } else { Kind::Vote };
            Signed { statement: Statement { kind, height, round, hash }, seat, signature }
        });
        votes.collect()
    }
}

prop_compose! {
    fn evidence()(site in name(), it in proposal(), signature in signature()) -> Box<Evidence> {
        let other = Statement { hash: Id::ZERO, ..it.statement() };
        Box::new(Evidence { site, signed: [(it.statement(), it.signature), (other, signature)] })
    }
}

prop_compose! {
    fn hello()(
        key in octets(1, 91), signature in signature(), keys in keys(),
        wants_reply in any::<bool>(),
    ) -> Hello {
        Hello { key, signature, keys, wants_reply }
    }
}

prop_compose! {
    fn status()(
        head in option::of((any::<u64>(), id())), links in vec(name(), 0..=SEATS_MAX),
        (is_member, wants_reply) in any::<(bool, bool)>(),
    ) -> Status {
        Status { head, is_member, links, wants_reply }
    }
}

prop_compose! {
    fn fetch()((since, amendments, offset) in any::<(u64, u32, u32)>()) -> Fetch {
        Fetch { since, amendments, offset }
    }
}

fn message() -> impl Strategy<Value = Message> {
    prop_oneof![
        hello().prop_map(Message::Hello),
        status().prop_map(Message::Status),
        (any::<u64>(), change()).prop_map(|(height, it)| Message::Change(height, it)),
        proposal().prop_map(Message::Propose),
        votes().prop_map(Message::Votes),
        certified().prop_map(Message::Lock),
        certified().prop_map(Message::Commit),
        evidence().prop_map(Message::Evidence),
        fetch().prop_map(Message::Fetch),
        (any::<u32>(), octets(0, 300)).prop_map(|(offset, it)| Message::Part(offset, it.0)),
    ]
}

prop_compose! {
    fn entry()(
        key in ".{1,40}", by in name(), (version, is_json) in any::<(u64, bool)>(),
        value in octets(0, 100),
    ) -> Entry {
        Entry { key, by, version, is_json, value }
    }
}

prop_compose! {
    fn charters()(
        previous in id(), founder in seat(), later in vec((seat(), header(), certificate()), 0..3),
    ) -> Charters {
        let later = later.into_iter();
        let later = later.map(|(seat, block, certificate)| Amendment { seat, block, certificate });
        Charters { first: Charter { previous, seats: vec![founder] }, amendments: later.collect() }
    }
}

prop_compose! {
    fn proof()(
        entry in entry(), block in header(), certificate in certificate(), charters in charters(),
        path in vec(id().prop_map(PathStep::Left).boxed().prop_union(
            id().prop_map(PathStep::Right).boxed()), 0..13),
    ) -> Proof {
        Proof { entry, path, block, certificate, charters }
    }
}

fn is_refused(message: Message) -> bool {
    Message::decode(&message.encode()) == Err(Malformed)
}

fn zeros(bytes: usize) -> Octets {
    Octets(vec![0; bytes].into())
}

proptest! {
    #[test]
    fn message_survives_a_round_trip_also_with_later_fields(message in message()) {
        let bytes = message.encode();
        prop_assert_eq!(Message::decode(&[&bytes[..], b"later"].concat()), Ok(message.clone()));
        prop_assert_eq!(Message::decode(&bytes), Ok(message));
        prop_assert_eq!(Message::decode(&bytes[..bytes.len() - 1]), Err(Malformed));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn proof_survives_a_round_trip_in_json_and_postcard(proof in proof()) {
        let text = serde_json::to_string(&proof).unwrap();
        prop_assert!(proof.is_valid());
        prop_assert_eq!(&serde_json::from_str::<Proof>(&text).unwrap(), &proof);
        prop_assert_eq!(decode(&encode(&proof)), Some(proof));
    }

    #[test]
    fn change_beyond_a_limit_is_refused(mut signed in change()) {
        let write = |key_bytes, value_bytes| Action::Write {
            key: "k".repeat(key_bytes),
            value: Some((false, zeros(value_bytes))),
            expect: None,
        };
        let cases = [
            (write(1_024, VALUE_BYTES_MAX), false),
            (write(0, 0), true),
            (write(1_025, 0), true),
            (write(1, VALUE_BYTES_MAX + 1), true),
            (Action::SetKeys(Vec::new()), true),
            (Action::SetKeys(vec![zeros(0)]), true),
            (Action::SetKeys(vec![zeros(92)]), true),
            (Action::SetKeys(vec![zeros(91); SEAT_KEYS_MAX + 1]), true),
        ];
        for (action, expected) in cases {
            signed.change.action = action;
            prop_assert_eq!(is_refused(Message::Change(0, signed.clone())), expected);
        }
    }

    #[test]
    fn block_with_another_change_or_too_many_votes_is_refused(it in certified()) {
        let mut changed = [it.clone(), it.clone(), it];
        changed[0].block.change.change.ticket ^= 1;
        changed[1].block.change.signature = zeros(73);
        changed[2].certificate.votes = vec![Vote { seat: 0, signature: zeros(1) }; SEATS_MAX + 1];
        prop_assert!(changed.map(Message::Commit).into_iter().all(is_refused));
    }

    #[test]
    fn proposal_with_prevotes_of_its_own_round_is_refused(mut it in proposal()) {
        it.prevotes = Some(Certificate { round: it.round, votes: Vec::new() });
        prop_assert!(is_refused(Message::Propose(it)));
    }

    #[test]
    fn round_beyond_the_last_is_refused(
        mut proposal in proposal(), mut votes in votes(), mut lock in certified(),
    ) {
        let round = ROUND_MAX + 1;
        (proposal.round, lock.certificate.round) = (round, round);
        votes.iter_mut().for_each(|it| it.statement.round = round);
        let messages = [Message::Propose(proposal), Message::Votes(votes), Message::Lock(lock)];
        prop_assert!(messages.into_iter().all(is_refused));
    }

    #[test]
    fn votes_must_be_few_and_of_one_round(votes in votes()) {
        let mut changed = [2, 2, 2, 0, 4 * SEATS_MAX + 1].map(|it| vec![votes[0].clone(); it]);
        changed[0][1].statement.height ^= 1;
        changed[1][1].statement.round ^= 1;
        changed[2][1].statement.kind = Kind::Propose(None);
        prop_assert!(changed.map(Message::Votes).into_iter().all(is_refused));
    }

    #[test]
    fn statements_that_an_honest_site_may_sign_are_no_evidence(it in evidence()) {
        let mut changed = [0; 5].map(|_| it.clone());
        changed[0].signed[1].0 = it.signed[0].0;
        changed[1].signed[1].0.round ^= 1;
        changed[2].signed[1].0.kind = Kind::Vote;
        changed[3].signed.iter_mut().for_each(|it| it.0.kind = Kind::Change);
        // These two differ, but have the same signed bytes.
        changed[4].signed[0].0.kind = Kind::Propose(None);
        changed[4].signed[1].0.kind = Kind::Propose(Some(u32::MAX));
        changed[4].signed[1].0.hash = it.signed[0].0.hash;
        prop_assert!(changed.map(Message::Evidence).into_iter().all(is_refused));
    }
}

#[test]
fn largest_part_fits_a_message() {
    assert!(!is_refused(Message::Part(u32::MAX, zeros(PART_BYTES).0)));
    assert!(is_refused(Message::Part(0, zeros(PART_BYTES + 1).0)));
}

#[test]
fn signed_bytes_are_those_of_the_manual() {
    let statement = Statement {
        kind: Kind::Vote,
        height: 0x0102,
        round: 4,
        hash: Id::from_bytes([5; 32]),
    };
    let numbers = [3, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 4];
    let expected = [&b"roundel council 1"[..], &[9; 32], &numbers, &[5; 32]].concat();
    assert_eq!(statement.to_bytes(Id::from_bytes([9; 32])), expected);
}
