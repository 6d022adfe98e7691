//! The mutants of etcd's API. Each changes a board's replies or writes as that bug would.

use roundel_base::call::{Call, StrongCall};
use roundel_base::limit;
use roundel_base::strong::etcd::{
    EtcdCall, EtcdError, EtcdReply, EtcdResult, EventPage, KeyValue, Op, OpResult, Txn,
};
use roundel_base::strong::request::Revision;

use super::ledger::Ledger;
use super::model::key_values;
use crate::mutant::Mutant;
use crate::world::World;

/// Applies the world's mutant to the reply to a call.
pub fn mutate(world: &mut World, call: &EtcdCall, reply: &mut EtcdReply) {
    let ledger = world.ledger.as_ref().expect("the world has etcd's clients");
    match (world.mutant, &mut reply.result) {
        (Mutant::CreateRevisionReset, Ok(EtcdResult::Txn(results))) => {
            key_values(results).for_each(|item| item.create_revision = item.mod_revision);
        }
        (Mutant::VersionsBeforeRaise, Ok(EtcdResult::Txn(results))) => {
            key_values(results).for_each(|item| item.version += uncounted_puts(ledger, item));
        }
        (Mutant::PagesOfTwoRevisions, Ok(EtcdResult::Txn(results))) => {
            read_later_pages_anew(ledger, reply.revision, results);
        }
        (Mutant::RevisionSplit, Ok(EtcdResult::Events(page))) => split_revision(page),
        (Mutant::TxnHalfApplied, Err(EtcdError::LeaseNotFound | EtcdError::KeyNotFound)) => {
            apply_first_step(world, call);
        }
        _ => {}
    }
}

/// The puts that directly preceded the one that counts as a key's creation. There are some only if
/// that one came before the raise.
fn uncounted_puts(ledger: &Ledger, item: &KeyValue) -> u64 {
    let events = ledger.events().rev().filter(|it| it.key == item.key);
    let earlier = events.skip_while(|it| it.revision > item.create_revision);
    earlier.take_while(|it| it.prev.is_some()).count() as u64
}

/// Takes the keys beyond the first frame of a reply from the latest revision.
fn read_later_pages_anew(ledger: &Ledger, revision: Revision, results: &mut [OpResult]) {
    let (then, now) = (&ledger.at(revision).items, &ledger.latest().items);
    let mut bytes = 0;
    for item in key_values(results) {
        let was_current = then.get(&item.key) == Some(item);
        if bytes > limit::MESSAGE_BYTES_MAX
            && let Some(later) = now.get(&item.key).filter(|_| was_current)
        {
            *item = later.clone();
        }
        bytes += item.value.bytes().len();
    }
}

/// Ends a page within a revision. The next query starts with the revision after it.
fn split_revision(page: &mut EventPage) {
    let mut pairs = page.events.windows(2);
    if let Some(last) = pairs.position(|pair| pair[0].revision == pair[1].revision) {
        page.events.truncate(last + 1);
        page.next = Revision(page.events[last].revision.0 + 1);
    }
}

/// Writes the first step of a transaction that has failed.
fn apply_first_step(world: &mut World, call: &EtcdCall) {
    if let EtcdCall::Txn(txn) = call
        && let ([], [first @ Op::Put(_), _, ..]) = (&txn.compare[..], &txn.success[..])
        && let Some(node) = world.up().first()
    {
        let half = EtcdCall::Txn(Txn::of(first.clone()));
        world.call(*node, Call::Strong(StrongCall::Etcd(half)), None);
    }
}
