//! The stored rows and snapshots: their format, their size, and the checks of their content.

use std::collections::BTreeMap;
use std::sync::Arc;

use roundel_base::id::Id;
use roundel_base::site::SiteName;

use super::key::{name, seat};
use super::liar::fetch;
use crate::machine::proof::{check, root};
use crate::machine::record::{Ballot, EVIDENCE, Record};
use crate::machine::row::Snapshot;
use crate::machine::state::{Account, Receipt, State, insert};
use crate::machine::verifier::{Chain, Verifier};
use crate::machine::{Ledger, Motion, Outcome, ProofError, RECORD, Rows, Write};
use crate::wire::{
    AMENDMENTS_MAX, Action, Amendment, Block, Certificate, Certified, Change, Charter, ENTRIES_MAX,
    ENTRY_BYTES_MAX, Entry, Evidence, Header, Kind, Octets, Proposal, ROUND_MAX, SEAT_KEYS_MAX,
    SEATS_MAX, SNAPSHOT_BYTES_MAX, Seat, Signed, SignedChange, Subject, VALUE_BYTES_MAX, Vote,
    encode,
};

/// The bytes that the host adds to the name of each row.
const PREFIX_BYTES: usize = 66;
/// A height whose encoding has the most bytes.
const HIGH: u64 = 1 << 63;

/// Returns a verifier for which any signature but an empty one is valid.
fn verifier(ledger: &Ledger) -> Verifier {
    Verifier {
        council: ledger.chain.charters.first.hash(),
        verify: |_, _, signature| !signature.is_empty(),
    }
}

fn transfer(ledger: &Ledger) -> Option<Ledger> {
    Snapshot::decode(&ledger.snapshot(&fetch(0)))?.verify(&verifier(ledger), None, None)
}

fn octets(bytes: usize) -> Octets {
    vec![7; bytes][..].into()
}

fn certificate(seats: usize, round: u32, signature_bytes: usize) -> Certificate {
    let vote = |seat| Vote {
        seat,
        signature: octets(signature_bytes),
    };
    let votes = (0..seats as u8).map(vote).collect();
    Certificate { round, votes }
}

fn put(key: String, value: Octets) -> Action {
    let (value, expect) = (Some((true, value)), None);
    Action::Write { key, value, expect }
}

/// Returns a ledger with a row of each kind, and an open motion.
fn small() -> Ledger {
    let mut ledger = Ledger::founded(Charter {
        previous: Id::ZERO,
        seats: vec![seat(0, &[0])],
    });
    let actions = [
        put("a".into(), b"1"[..].into()),
        Action::Move(Subject::Admit(seat(1, &[0, 1]))),
        put("b".into(), b"2"[..].into()),
        Action::Move(Subject::Dismiss(name(1))),
    ];
    for action in actions {
        let change = Change {
            site: name(0),
            serial: ledger.height(),
            ticket: 300,
            action,
        };
        let (header, signature) = (ledger.execute(&change).unwrap().0, octets(1));
        let change = SignedChange { change, signature };
        let block = Block { header, change };
        let certificate = certificate(ledger.charter().seats.len(), 1, 1);
        ledger = ledger.next(&Certified { block, certificate }).unwrap().0;
    }
    ledger
}

/// Returns a record and evidence in which every part is present, and consists of this block.
fn private_rows(commit: &Certified, sites: &[SiteName]) -> Rows {
    let (block, Certificate { round, votes }) = (&commit.block, &commit.certificate);
    let proposal = Proposal {
        round: *round,
        block: block.clone(),
        prevotes: Some(commit.certificate.clone()),
        signature: block.change.signature.clone(),
    };
    let mut statement = proposal.statement();
    let signed = [0; 2].map(|_| (statement, proposal.signature.clone()));
    statement.kind = Kind::Vote;
    let votes = votes.iter().map(|it| Signed {
        statement,
        seat: it.seat,
        signature: it.signature.clone(),
    });
    let mut record = Record::load(&Rows::new(), Id::ZERO);
    (record.name, record.fork) = (Some(sites[0].clone()), Some(commit.clone()));
    record.ballot = Ballot {
        height: block.header.height,
        round: *round,
        opening: votes.clone().collect(),
        proposal: Some(proposal),
        votes: votes.take(2).collect(),
        lock: Some(commit.clone()),
        change: Some(block.change.clone()),
    };
    let evidence = sites.iter().map(|site| {
        let (site, signed) = (site.clone(), signed.clone());
        (site.clone(), (statement.height, Evidence { site, signed }))
    });
    let evidence = encode(&evidence.collect::<BTreeMap<_, _>>());
    let rows = [(RECORD, encode(&record)), (EVIDENCE, evidence)];
    rows.map(|(name, value)| (name.to_owned(), Some(value)))
        .into()
}

/// Other releases read these rows and sign this root, so a change needs a migration.
#[test]
fn rows_and_root_keep_their_format() {
    let ledger = small();
    let commit = ledger.commit.as_ref().unwrap();
    let mut rows = ledger.changed_rows(None);
    assert_eq!(rows["ea"].as_deref(), Some(&b"\x02d0\x01\x01\x011"[..]));
    rows.extend(private_rows(commit, &[name(0)]));
    let lines = rows.iter().map(|(name, value)| {
        let value = value.as_ref().unwrap();
        format!("{name} {} {}", value.len(), Id::of(value).short())
    });
    let root = commit.block.header.root.to_string();
    let expected = [
        "a000 144 26d950a5",
        "ea 7 d86e0ddc",
        "eb 7 fe14707d",
        "f 40 fc6fb741",
        "h 187 d6bb0ba6",
        "r 664 40d2a7e4",
        "x 86 eff66441",
        "fe61f1cdbaff9ff1231f4e04a6b8e5b0546015037baebfdf83848b22d60f3df6",
    ];
    assert_eq!(lines.chain([root]).collect::<Vec<_>>(), expected);
    let chain = Chain::from_rows(verifier(&ledger).council, None, &rows, None).unwrap();
    assert_eq!(Ledger::from_rows(chain.into(), &rows, None), Some(ledger));
}

#[test]
fn only_the_last_transaction_has_the_new_record_the_head_and_the_latest_amendment() {
    let write = Write {
        previous_record: "old".into(),
        record: "new".into(),
        rows: small().changed_rows(None),
    };
    let mut all = write.transactions(1);
    let last = all.pop().unwrap();
    assert!(last.keys().eq(["a000", "h", RECORD]));
    assert_eq!(last[RECORD], Some(write.record.clone()));
    assert_eq!(all.len(), 3);
    assert!((all.iter()).all(|it| it[RECORD].as_ref() == Some(&write.previous_record)));
    assert_eq!(write.transactions(1_024).len(), 1);
}

#[test]
fn proof_with_a_changed_part_is_refused_with_its_cause() {
    let ledger = small();
    let (proof, verifier) = (ledger.prove("a").unwrap(), verifier(&ledger));
    assert_eq!(check(&proof, &verifier).as_ref(), Ok(ledger.charter()));
    let mut changed = [0; 7].map(|_| proof.clone());
    changed[0].path = vec![proof.path[0]; 33];
    changed[1].charters.first.previous = verifier.council;
    changed[2].charters.amendments[0].seat = seat(1, &[2]);
    changed[3].charters.amendments[0].certificate.votes[0].signature = octets(0);
    changed[4].certificate.votes[1].seat = 0;
    changed[5].charters.amendments.clear();
    changed[6].entry.by = name(1);
    let errors = [
        ProofError::Malformed,
        ProofError::OtherCouncil(changed[1].charters.first.hash()),
        ProofError::Amendment(1),
        ProofError::Amendment(1),
        ProofError::Certificate,
        ProofError::Certificate,
        ProofError::Entry,
    ];
    assert_eq!(changed.map(|it| check(&it, &verifier)), errors.map(Err));
}

fn replace_entry(state: &mut State, key: String, value_bytes: usize) {
    let (old, value) = (state.entries["a"].entry.clone(), octets(value_bytes));
    insert(&mut state.entries, Entry { key, value, ..old });
}

#[test]
fn signed_snapshot_of_an_impossible_state_is_refused() {
    assert_eq!(transfer(&small()), Some(small()));
    let changes: [fn(&mut State); 4] = [
        |it| replace_entry(it, String::new(), 1),
        |it| replace_entry(it, "a".into(), VALUE_BYTES_MAX + 1),
        |it| it.members.amendments = u32::MAX,
        |it| _ = it.members.accounts.insert(name(2), Account::default()),
    ];
    for change in changes {
        let mut ledger = small();
        change(&mut ledger.state);
        ledger.commit.as_mut().unwrap().block.header.root = root(&ledger.state.leaves());
        assert_eq!(transfer(&ledger), None);
    }
}

fn largest_seat(site: usize) -> Seat {
    Seat {
        name: SiteName::new(&format!("{site:016}")).unwrap(),
        keys: vec![octets(91); SEAT_KEYS_MAX],
    }
}

/// Appends an amendment that all seats have signed, and returns whether it is accepted.
fn amend(chain: &mut Chain, seat: Seat) -> bool {
    let block = Header {
        height: chain.height().max(HIGH) + 1,
        charter: chain.current.hash(),
        next_charter: chain.current.amended(&seat).hash(),
        change: Id::ZERO,
        root: Id::ZERO,
    };
    let certificate = certificate(chain.current.seats.len(), ROUND_MAX, 72);
    let amendment = Amendment {
        seat,
        block,
        certificate,
    };
    chain.extend(amendment, None)
}

fn chain(amendments: usize) -> Chain {
    let mut chain = Chain::new(Charter {
        previous: Id::ZERO,
        seats: vec![largest_seat(0)],
    });
    assert!((1..=amendments).all(|count| amend(&mut chain, largest_seat(count % SEATS_MAX))));
    chain
}

#[test]
fn signed_amendment_to_no_seat_or_too_many_is_refused() {
    let (name, keys) = (largest_seat(0).name, Vec::new());
    assert!(!amend(&mut chain(0), Seat { name, keys }));
    assert!(!amend(&mut chain(SEATS_MAX - 1), largest_seat(SEATS_MAX)));
}

fn largest_state(charter: Charter) -> State {
    let mut state = State::founded(charter.clone());
    (state.height, state.members.amendments) = (2 * (HIGH - 1), AMENDMENTS_MAX as u32);
    let names: Vec<SiteName> = charter.seats.iter().map(|it| it.name.clone()).collect();
    for (site, seat) in names.iter().zip(charter.seats) {
        let account = state.members.accounts.get_mut(site).unwrap();
        (account.admitted, account.serial) = (HIGH, HIGH);
        account.last = Some(Receipt {
            serial: HIGH,
            ticket: HIGH,
            outcome: Outcome::Held(site.clone(), HIGH),
        });
        state.members.motions.push(Motion {
            number: HIGH,
            by: site.clone(),
            subject: Subject::Admit(seat),
            agreed: names.clone(),
        });
        // The lengths of both the key and the value take two bytes.
        let half = ENTRY_BYTES_MAX / ENTRIES_MAX / 2;
        for index in 0..ENTRIES_MAX {
            let entry = Entry {
                key: format!("{site}{index:0width$}", width = half - 16),
                by: site.clone(),
                version: HIGH,
                is_json: false,
                value: octets(half),
            };
            insert(&mut state.entries, entry);
        }
    }
    state
}

#[test]
fn largest_state_fits_a_snapshot_and_3_mib_of_rows() {
    let chain = Arc::new(chain(AMENDMENTS_MAX));
    let state = largest_state(chain.current.clone());
    let sites: Vec<SiteName> = state.members.accounts.keys().cloned().collect();
    let change = Change {
        site: sites[0].clone(),
        serial: HIGH,
        ticket: HIGH,
        action: put("k".repeat(1_024), octets(VALUE_BYTES_MAX)),
    };
    let header = Header {
        height: state.height,
        charter: state.charter.hash(),
        next_charter: state.charter.hash(),
        change: change.hash(),
        root: root(&state.leaves()),
    };
    let (signature, certificate) = (octets(72), certificate(SEATS_MAX, ROUND_MAX, 72));
    let change = SignedChange { change, signature };
    let block = Block { header, change };
    let commit = Certified { block, certificate };
    let mut rows = private_rows(&commit, &sites);
    let ledger = Ledger {
        chain,
        commit: Some(commit),
        state,
    };
    rows.extend(ledger.changed_rows(None));
    let sizes = (rows.iter()).map(|it| PREFIX_BYTES + it.0.len() + it.1.as_ref().unwrap().len());
    let (row_bytes, snapshot_bytes) = (sizes.sum::<usize>(), ledger.snapshot(&fetch(0)).len());
    assert!(row_bytes <= 3 << 20, "{row_bytes}");
    assert!(snapshot_bytes <= SNAPSHOT_BYTES_MAX, "{snapshot_bytes}");
    assert!(transfer(&ledger) == Some(ledger));
}
