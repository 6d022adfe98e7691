//! Tests of the fingerprint over a network that drops, duplicates and reorders, and against a man
//! in the middle who wants two boards to show the same digits.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;
use roundel_base::rng::seeded;

const SECOND: Duration = Duration::from_secs(1);
const KID: Kid = Kid([7; 8]);

fn board(number: u8, incarnation: u64) -> Fingerprint {
    Fingerprint::new(
        Id::from_bytes([number; 32]),
        seeded([number; 32], incarnation),
    )
}

fn group(numbers: impl IntoIterator<Item = u8>) -> Group {
    Group {
        members: numbers
            .into_iter()
            .map(|n| Id::from_bytes([n; 32]))
            .collect(),
        kid: KID,
    }
}

fn digits(board: &Fingerprint) -> Option<Digits> {
    match board.progress() {
        Progress::Complete(digits) => Some(digits),
        _ => None,
    }
}

/// Boards with the same view of the ring, and the messages in flight between them.
struct Net {
    now: Time,
    boards: Vec<Fingerprint>,
    incarnations: u64,
    group: Group,
    queue: Vec<(usize, usize, Note)>,
    sent: usize,
    /// For each board and round, the boards whose commitments it has received. A restart clears
    /// this.
    received: Vec<BTreeMap<u32, BTreeSet<usize>>>,
}

impl Net {
    fn new(count: u8) -> Net {
        let group = group(0..count);
        let mut net = Net {
            now: Time::ZERO,
            boards: (0..count).map(|n| board(n, 1)).collect(),
            incarnations: 1,
            group: group.clone(),
            queue: Vec::new(),
            sent: 0,
            received: vec![BTreeMap::new(); usize::from(count)],
        };
        for index in 0..net.boards.len() {
            net.boards[index].handle_group(net.now, Some(group.clone()));
        }
        net
    }

    /// Queues a board's output, and asserts that it reveals no nonce before it has received all
    /// commitments.
    fn collect(&mut self, from: usize) {
        while let Some((to, note)) = self.boards[from].poll_transmit() {
            let to = self.group.members.iter().position(|id| *id == to).unwrap();
            if note.mark.is_some() {
                let senders = self.received[from]
                    .get(&note.round)
                    .map_or(0, BTreeSet::len);
                assert_eq!(senders, self.boards.len() - 1, "revealed too early");
            }
            self.sent += 1;
            self.queue.push((from, to, note));
        }
    }

    fn deliver(&mut self, at: usize) {
        let (from, to, note) = self.queue.remove(at);
        let senders = self.received[to].entry(note.round).or_default();
        senders.insert(from);
        let id = self.group.members[from];
        self.boards[to].handle_note(self.now, &id, &note);
        self.collect(to);
    }

    fn advance_time(&mut self, time: Duration) {
        self.now = self.now + time;
        for index in 0..self.boards.len() {
            self.boards[index].handle_timeout(self.now);
            self.collect(index);
        }
    }

    /// Restarts a board. Messages to or from its previous incarnation are dropped, as they would
    /// fail verification.
    fn restart(&mut self, index: usize) {
        self.incarnations += 1;
        self.boards[index] = board(index as u8, self.incarnations);
        self.boards[index].handle_group(self.now, Some(self.group.clone()));
        self.received[index].clear();
        self.queue
            .retain(|(from, to, _)| *from != index && *to != index);
    }

    /// Runs without message loss until no timer is pending.
    fn settle(&mut self) {
        loop {
            while !self.queue.is_empty() {
                self.deliver(0);
            }
            let due = self
                .boards
                .iter()
                .filter_map(Fingerprint::poll_timeout)
                .min();
            let Some(due) = due else { return };
            assert!(self.now < Time::ZERO + SECOND * 100_000, "it never ends");
            self.advance_time(due.since(self.now));
        }
    }

    /// Returns the digits that all boards show.
    fn agreed_digits(&self) -> Digits {
        let all: Vec<_> = self.boards.iter().map(digits).collect();
        assert!(
            all.iter().all(|it| it.is_some() && *it == all[0]),
            "{all:?}"
        );
        all[0].unwrap()
    }
}

#[test]
fn every_board_shows_the_same_digits_and_falls_silent() {
    for count in [2, 3, 30] {
        let mut net = Net::new(count);
        net.settle();
        net.agreed_digits();
        assert!(
            net.now < Time::ZERO + SECOND * 2,
            "nothing was asked for twice"
        );
        let pairs = usize::from(count) * usize::from(count - 1);
        assert!(net.sent <= 4 * pairs, "{} of {pairs}", net.sent);
        for board in &mut net.boards {
            assert!(board.poll_complete().is_some());
            assert_eq!(board.poll_complete(), None);
            assert_eq!((board.poll_timeout(), board.refused()), (None, 0));
        }
    }
}

#[test]
fn hashes_match_the_documented_formulas() {
    // Computed by Python's hashlib from the formulas.
    let (a, b) = (Id::from_bytes([1; 32]), Id::from_bytes([2; 32]));
    let set = set_digest(&[a, b]);
    let hex = hex::encode;
    assert_eq!(
        hex(&set),
        "7d6b3e38259b5ab55390d93c9ccc16d66c6ec82495a8207d6b05fb0438c29a31"
    );
    let context = HashContext {
        set: &set,
        kid: &Kid([0, 1, 2, 3, 4, 5, 6, 7]),
        round: 3,
    };
    assert_eq!(
        hex(&context.commitment(&a, &[0x11; 16])),
        "96e933f9c77fdb7a513034528f58b755e9c3d5837fc7dee39b305bb48ba7bd61"
    );
    let marks = BTreeMap::from([(a, [0x11; 16]), (b, [0x22; 16])]);
    let agreed_digits = Digits::of(&context.outcome(&marks));
    assert_eq!(
        (agreed_digits.to_string(), agreed_digits.plain()),
        ("467 499".into(), "467499".into())
    );
}

#[test]
fn restart_or_key_change_yields_new_digits() {
    let mut net = Net::new(3);
    net.settle();
    let mut seen = vec![net.agreed_digits()];
    net.restart(1);
    net.settle();
    seen.push(net.agreed_digits());
    for changed in [
        Group {
            kid: Kid([8; 8]),
            ..net.group.clone()
        },
        net.group.clone(),
    ] {
        for board in &mut net.boards {
            board.handle_group(net.now, Some(changed.clone()));
            assert_eq!(board.progress(), Progress::Waiting(vec![]));
        }
        net.received.iter_mut().for_each(BTreeMap::clear);
        net.settle();
        seen.push(net.agreed_digits());
    }
    let distinct: BTreeSet<_> = seen.iter().collect();
    assert_eq!(distinct.len(), seen.len(), "{seen:?}");
    net.boards[0].handle_group(net.now, Some(group([0])));
    assert_eq!(net.boards[0].progress(), Progress::Idle);
    net.boards[1].handle_group(net.now, None);
    assert_eq!(net.boards[1].progress(), Progress::Idle);
}

#[test]
fn offline_member_is_polled_once_a_second() {
    let mut net = Net::new(3);
    // Nothing reaches board 2.
    let mut requests = 0;
    for _ in 0..600 {
        net.advance_time(SECOND / 10);
        while let Some(at) = net
            .queue
            .iter()
            .position(|(from, to, _)| *from != 2 && *to != 2)
        {
            net.deliver(at);
        }
        requests += net.queue.iter().filter(|(from, ..)| *from == 0).count();
        net.queue.clear();
    }
    let absent = Id::from_bytes([2; 32]);
    assert_eq!(net.boards[0].progress(), Progress::Waiting(vec![absent]));
    assert!((58..=61).contains(&requests), "{requests} in a minute");
    net.settle();
    net.agreed_digits();
}

#[test]
fn restarted_board_shows_nothing_until_all_agree() {
    let mut net = Net::new(2);
    net.settle();
    let before = net.agreed_digits();
    net.restart(1);
    // The restarted board receives from the other, which completed the round with its previous
    // incarnation. Its own messages are lost.
    for _ in 0..100 {
        net.advance_time(SECOND / 10);
        let note = net.boards[0].note(false);
        net.queue.retain(|(from, ..)| *from == 0);
        net.queue.push((0, 1, note));
        net.deliver(net.queue.len() - 1);
        assert_eq!(digits(&net.boards[1]), None);
    }
    assert_eq!(digits(&net.boards[0]), Some(before));
    net.settle();
    assert_ne!(net.agreed_digits(), before);
}

#[test]
fn messages_from_another_ring_are_ignored() {
    let mut net = Net::new(2);
    net.settle();
    let agreed_digits = net.agreed_digits();
    let mut good = net.boards[1].note(true);
    good.commitment = [9; 32];
    let other_set = Note {
        set: [1; 32],
        ..good.clone()
    };
    let other_key = Note {
        kid: [1; 8],
        ..good.clone()
    };
    let too_high = Note {
        round: limit::FINGERPRINT_ROUND_MAX + 1,
        ..good.clone()
    };
    let (peer, me) = (net.group.members[1], net.group.members[0]);
    for (from, note) in [
        (peer, &other_set),
        (peer, &other_key),
        (peer, &too_high),
        (me, &good),
        (Id::from_bytes([9; 32]), &good),
    ] {
        net.boards[0].handle_note(net.now, &from, note);
        assert_eq!(net.boards[0].poll_transmit(), None);
    }
    assert_eq!(net.agreed_digits(), agreed_digits);
    assert_eq!(net.boards[0].refused(), 1);
}

/// An honest board whose only peer is a man in the middle.
struct Victim {
    board: Fingerprint,
    group: Group,
    other: Id,
    now: Time,
}

impl Victim {
    fn new(number: u8, other: u8, seed: u64) -> Victim {
        let mut members = [number, other];
        members.sort_unstable();
        let group = group(members);
        let mut board = board(number, seed);
        board.handle_group(Time::ZERO, Some(group.clone()));
        let mut victim = Victim {
            board,
            group,
            other: Id::from_bytes([other; 32]),
            now: Time::ZERO,
        };
        victim.advance_time(SETTLE_TIME);
        victim
    }

    fn advance_time(&mut self, time: Duration) {
        self.now = self.now + time;
        self.board.handle_timeout(self.now);
    }

    /// Delivers a message from the peer, and returns the board's last resulting message.
    fn send(&mut self, round: u32, commitment: [u8; 32], mark: Option<Nonce>) -> Option<Note> {
        let note = Note {
            set: set_digest(&self.group.members),
            kid: KID.0,
            round,
            commitment,
            mark,
            outcome: mark.and_then(|mark| Some(self.outcome(round, self.revealed()?, mark))),
            want: true,
        };
        self.board.handle_note(self.now, &self.other, &note);
        std::iter::from_fn(|| self.board.poll_transmit())
            .last()
            .map(|(_, note)| note)
    }

    /// Returns the board's own nonce, once it is revealed.
    fn revealed(&self) -> Option<Nonce> {
        self.board
            .round
            .as_ref()?
            .nonces
            .get(&self.board.me)
            .copied()
    }

    fn commitment(&self, round: u32, mark: &Nonce) -> [u8; 32] {
        let set = set_digest(&self.group.members);
        let context = HashContext {
            set: &set,
            kid: &KID,
            round,
        };
        context.commitment(&self.other, mark)
    }

    /// Returns the digits that the board would show.
    fn would_show(&self, round: u32, own: Nonce, mark: Nonce) -> Digits {
        Digits::of(&self.outcome(round, own, mark))
    }

    fn outcome(&self, round: u32, own: Nonce, mark: Nonce) -> [u8; 32] {
        let set = set_digest(&self.group.members);
        let context = HashContext {
            set: &set,
            kid: &KID,
            round,
        };
        context.outcome(&BTreeMap::from([(self.board.me, own), (self.other, mark)]))
    }

    /// Runs a whole round in which the peer uses this nonce.
    fn complete(&mut self, mark: Nonce) -> Digits {
        let commitment = self.commitment(0, &mark);
        assert!(self.send(0, commitment, None).unwrap().mark.is_some());
        self.send(0, commitment, Some(mark));
        digits(&self.board).unwrap()
    }
}

#[test]
fn nonce_chosen_after_the_reveal_is_refused() {
    let (mut a, mut b) = (Victim::new(1, 2, 1), Victim::new(3, 4, 1));
    let agreed_digits = a.complete([1; 16]);
    let committed = [2; 16];
    let commitment = b.commitment(0, &committed);
    let own = b.send(0, commitment, None).unwrap().mark.unwrap();
    // Knowing B's nonce, the attacker quickly finds one that makes both boards show the same
    // digits.
    let marks = (0u128..).map(u128::to_be_bytes);
    let brute_forced = marks
        .into_iter()
        .find(|mark| b.would_show(0, own, *mark) == agreed_digits)
        .unwrap();
    b.send(0, commitment, Some(brute_forced));
    assert_eq!(digits(&b.board), None, "it opens no commitment");
    b.send(0, commitment, Some(committed));
    let honest = digits(&b.board).unwrap();
    assert_eq!(honest, b.would_show(0, own, committed));
    assert_ne!(honest, agreed_digits);
    // A second commitment starts a new round, in which B uses a new nonce.
    let fresh = b.commitment(0, &brute_forced);
    let answer = b.send(0, fresh, Some(brute_forced)).unwrap();
    assert_eq!((answer.round, answer.mark), (1, None));
    assert_eq!(digits(&b.board), None);
    let own_now = b
        .send(1, b.commitment(1, &brute_forced), None)
        .unwrap()
        .mark
        .unwrap();
    b.send(1, b.commitment(1, &brute_forced), Some(brute_forced));
    assert_ne!(own_now, own);
    assert_ne!(digits(&b.board), Some(agreed_digits));
    assert_eq!(b.board.refused(), 2);
}

#[test]
fn nonce_is_not_revealed_before_all_commitments() {
    let mut a = Victim::new(1, 2, 1);
    let sent: Vec<_> = std::iter::from_fn(|| a.board.poll_transmit()).collect();
    assert_eq!(sent.len(), 1);
    for _ in 0..100 {
        a.advance_time(SECOND);
        while let Some((_, note)) = a.board.poll_transmit() {
            assert_eq!(note.mark, None);
        }
    }
}

#[test]
fn two_views_agree_by_chance_only() {
    // The attacker knows A's digits before it commits to B, but gains nothing. Only the last two
    // digits are compared, so that matches are frequent enough to count.
    let short = |digits: Digits| digits.plain()[4..].to_owned();
    let mut equal = 0;
    for seed in 0..5_000 {
        let (mut a, mut b) = (Victim::new(1, 2, seed), Victim::new(3, 4, seed));
        let agreed_digits = a.complete([1; 16]);
        let mut mark = [0; 16];
        mark[..6].copy_from_slice(agreed_digits.plain().as_bytes());
        equal += usize::from(short(b.complete(mark)) == short(agreed_digits));
    }
    assert!((20..=90).contains(&equal), "{equal} of 5000, 50 expected");
}

/// Counts the nonces that the board reveals to a peer that keeps forcing new rounds.
fn count_attempts(within: Duration, force: impl Fn(&mut Victim, u32) -> Option<Note>) -> usize {
    let mut a = Victim::new(1, 2, 1);
    let mut seen = BTreeSet::new();
    let mut round = 0;
    while a.now < Time::ZERO + within {
        if let Some(note) = force(&mut a, round) {
            round = note.round;
            seen.extend(note.mark);
        }
        a.advance_time(SECOND / 2);
    }
    seen.len()
}

#[test]
fn forcing_new_rounds_is_rate_limited() {
    // Force rounds with contradicting commitments.
    let contradict = |a: &mut Victim, round| {
        let mark = a.now.0.to_be_bytes().repeat(2).try_into().unwrap();
        a.send(round, a.commitment(round, &mark), None)
    };
    // Force rounds with ever higher round numbers.
    let climb = |a: &mut Victim, round: u32| {
        let mark = [3; 16];
        a.send(round + 1, a.commitment(round + 1, &mark), None)
    };
    // Force rounds by changing the members.
    let change = |a: &mut Victim, round: u32| {
        let mark = [3; 16];
        let note = a.send(0, a.commitment(0, &mark), None);
        a.board.handle_group(a.now, Some(group([1, 2, 5])));
        a.board.handle_group(a.now, Some(a.group.clone()));
        a.advance_time(SETTLE_TIME);
        note.map(|note| Note { round, ..note })
    };
    let window = limit::PAIRING_TIME;
    let day = SECOND * 24 * 3_600;
    for (within, most) in [(window, 33), (day, 176)] {
        let counts = [
            count_attempts(within, contradict),
            count_attempts(within, climb),
            count_attempts(within, change),
        ];
        for count in counts {
            assert!((most / 2..=most).contains(&count), "{counts:?} of {most}");
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Deliver(usize),
    Lose(usize),
    Repeat(usize),
    Pass(u64),
    Restart(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => any::<usize>().prop_map(Step::Deliver),
        3 => any::<usize>().prop_map(Step::Lose),
        3 => any::<usize>().prop_map(Step::Repeat),
        4 => (1u64..1_500).prop_map(Step::Pass),
        1 => any::<usize>().prop_map(Step::Restart),
    ]
}

proptest! {
    #[test]
    fn digits_converge_under_any_network_faults(
        count in 2u8..6,
        steps in proptest::collection::vec(step(), 0..200),
    ) {
        let mut net = Net::new(count);
        for step in steps {
            let waiting = net.queue.len();
            match step {
                Step::Pass(ms) => net.advance_time(Duration::from_millis(ms)),
                Step::Restart(index) => net.restart(index % usize::from(count)),
                _ if waiting == 0 => {}
                Step::Deliver(at) => net.deliver(at % waiting),
                Step::Lose(at) => drop(net.queue.remove(at % waiting)),
                Step::Repeat(at) => {
                    let again = net.queue[at % waiting].clone();
                    net.queue.push(again);
                }
            }
        }
        net.settle();
        net.agreed_digits();
    }
}
