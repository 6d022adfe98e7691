//! Strategies for the messages about integrity.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::{id, roster_state, text, version};
use crate::peer::integrity::{IntegrityMessage, Report, Side, Weight};
use roundel_base::integrity::{Action, Checkpoint, DamagedFile, DataState, Finding};
use roundel_base::member::{ClusterId, IncarnationId};
use roundel_base::pair::{PairState, PairStatus};
use roundel_base::program::CredentialState;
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
        side().prop_map(|it| IntegrityMessage::Side(Box::new(it))),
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

fn side() -> impl Strategy<Value = Side> {
    let credential = (text(8), version(), option::of(text(8)));
    let credential = credential.prop_map(|(slot, version, name)| CredentialState {
        slot,
        version,
        name,
    });
    let parts = (
        id(),
        vec(id(), 0..3),
        roster_state(),
        any::<([bool; 4], u64)>(),
        vec(credential, 0..3),
    );
    parts.prop_map(
        |(board, others, roster, (flags, uptime_ms), credentials)| Side {
            board,
            others,
            entries: roster.entries,
            accepts: flags[0],
            was_outranked: flags[1],
            is_mandated: flags[3],
            uptime_ms,
            has_owner: flags[2],
            credentials,
            horizon: flags[0].then_some(Stamp(uptime_ms)),
        },
    )
}
