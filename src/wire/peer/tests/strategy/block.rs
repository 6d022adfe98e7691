//! Strategies for the messages of rings with many blocks.

use proptest::collection::vec;
use proptest::prelude::*;

use super::{bytes, placement_digest, sync_request};
use crate::peer::block::{BlockMessage, Blocks, Comparing, FreeingStep};
use roundel_base::cell::Cell;
use roundel_base::range::KeyRange;

pub(super) fn message() -> impl Strategy<Value = BlockMessage> {
    let blocks = prop::sample::select(&[Blocks::Compared, Blocks::Ignored, Blocks::Requested][..]);
    let request = (sync_request(), blocks, vec(any::<[u8; 8]>(), 0..3));
    let request = request.prop_map(|(body, blocks, ranges)| Comparing {
        body,
        blocks,
        ranges,
    });
    let cells = vec(any::<u16>().prop_map(Cell), 0..3);
    let ranges = vec(any::<u16>().prop_map(KeyRange), 0..3);
    let part = any::<u8>;
    let step = prop_oneof![
        (placement_digest(), part())
            .prop_map(|(roster, parts)| FreeingStep::Begin { roster, parts }),
        part().prop_map(FreeingStep::Collect),
        (part(), bytes(20)).prop_map(|(part, bits)| FreeingStep::InUse(part, bits)),
        (part(), bytes(20)).prop_map(|(part, bits)| FreeingStep::Free(part, bits)),
    ];
    prop_oneof![
        (any::<u64>(), request)
            .prop_map(|(operation, request)| BlockMessage::Compare { operation, request }),
        (any::<u64>(), cells, ranges).prop_map(|(operation, cells, ranges)| BlockMessage::Differ {
            operation,
            cells,
            ranges
        }),
        (any::<u64>(), step).prop_map(|(cycle, step)| BlockMessage::Freeing(cycle, step)),
    ]
}
