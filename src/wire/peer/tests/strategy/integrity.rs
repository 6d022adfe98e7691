//! Strategies for the messages about integrity.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::{id, text};
use crate::peer::integrity::{IntegrityMessage, Report, Weight};
use roundel_base::integrity::{Action, Checkpoint, DamagedFile, DataState, Finding};
use roundel_base::member::{ClusterId, IncarnationId};
use roundel_base::pair::{PairState, PairStatus};
use roundel_base::version::Stamp;

pub(super) fn message() -> impl Strategy<Value = IntegrityMessage> {
    let action = prop_oneof![Just(Action::Scrub), text(20).prop_map(Action::Restore)];
    let finding = prop_oneof![
        text(20).prop_map(Finding::DiskFailed),
        any::<u64>().prop_map(Finding::Restored)
    ];
    let stamp = || any::<u64>().prop_map(Stamp);
    let file = (text(20), vec(any::<std::ops::Range<u64>>(), 0..3));
    let files = vec(
        file.prop_map(|(name, lost)| DamagedFile { name, lost }),
        0..3,
    );
    let synced = option::of(vec((id(), stamp()), 0..3));
    let report = (
        any::<u64>(),
        vec(finding, 0..3),
        option::of(stamp()),
        synced,
        files,
    );
    let report = report.prop_map(|(request, findings, horizon, synced, files)| Report {
        request,
        state: DataState {
            findings,
            ..DataState::default()
        },
        horizon,
        synced,
        files,
        ..Report::default()
    });
    let status = (any::<(u64, Option<u64>, bool)>(), option::of(id()));
    let status = status.prop_map(|((round, synced_ms, has_mandate), absent)| PairStatus {
        round,
        has_mandate,
        absent,
        state: PairState::Waiting { synced_ms },
        ..PairStatus::default()
    });
    let checkpoint = || {
        any::<([u8; 16], u64)>().prop_map(|(id, number)| Checkpoint {
            ring: ClusterId(id),
            life: IncarnationId(id),
            number,
        })
    };
    prop_oneof![
        checkpoint().prop_map(IntegrityMessage::Reached),
        checkpoint().prop_map(IntegrityMessage::Seen),
        Just(IntegrityMessage::CarryOn),
        weight().prop_map(|it| IntegrityMessage::Weight(Box::new(it))),
        (any::<[u8; 16]>(), any::<u64>(), status).prop_map(|(life, number, status)| {
            IntegrityMessage::Pair(IncarnationId(life), number, Box::new(status))
        }),
        (any::<u64>(), action)
            .prop_map(|(request, action)| IntegrityMessage::Ask { request, action }),
        report.prop_map(|report| IntegrityMessage::Report(Box::new(report))),
    ]
}

fn weight() -> impl Strategy<Value = Weight> {
    let parts = (
        any::<([u8; 16], bool, u64, bool)>(),
        option::of((id(), any::<bool>())),
    );
    parts.prop_map(|((ring, may_stay, bytes, is_reply), creator)| Weight {
        ring: ClusterId(ring),
        may_stay,
        creator,
        bytes,
        is_reply,
    })
}
