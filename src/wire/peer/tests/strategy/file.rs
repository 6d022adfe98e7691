//! Strategies for the messages about files.

use proptest::collection::vec;
use proptest::prelude::*;

use super::{bytes, id, placement_digest};
use crate::peer::file::{FileMessage, Wait};
use roundel_base::object::StoreUsage;

pub(super) fn message() -> impl Strategy<Value = FileMessage> {
    let wait = any::<(u32, u16)>().prop_map(|(generation, hours)| Wait { generation, hours });
    let usage =
        any::<(u64, u64)>().prop_map(|(bytes, room_bytes)| StoreUsage { bytes, room_bytes });
    let cycle = any::<u64>;
    prop_oneof![
        Just(FileMessage::Probe),
        any::<bool>().prop_map(FileMessage::Ready),
        Just(FileMessage::Raised),
        Just(FileMessage::ProbeHistory),
        any::<bool>().prop_map(FileMessage::ReadyForHistory),
        Just(FileMessage::RaisedForHistory),
        Just(FileMessage::ProbeReadings),
        any::<bool>().prop_map(FileMessage::ReadyForReadings),
        Just(FileMessage::RaisedForReadings),
        vec((id(), wait), 0..4).prop_map(FileMessage::Awaited),
        (cycle(), placement_digest())
            .prop_map(|(cycle, roster)| FileMessage::Begin { cycle, roster }),
        cycle().prop_map(FileMessage::Scanned),
        cycle().prop_map(FileMessage::Collect),
        (cycle(), bytes(64)).prop_map(|(cycle, filter)| FileMessage::InUse { cycle, filter }),
        (cycle(), bytes(64)).prop_map(|(cycle, filter)| FileMessage::Free { cycle, filter }),
        cycle().prop_map(FileMessage::Abort),
        Just(FileMessage::AskUsage),
        usage.prop_map(FileMessage::Usage),
    ]
}
