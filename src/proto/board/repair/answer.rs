//! Answers the steps of another board's comparison (`compare`).

use super::digest::{compare_cells, compare_roots, compared_part, differing_ranges};
use super::*;
use roundel_wire::peer::block::{BlockMessage, Blocks, Comparing};
use roundel_wire::peer::{SyncRequest, SyncResponse};

/// The board that asks, its operation number, and whether it has sent a [`BlockMessage`].
type Asker = (Id, u64, bool);

impl Repair {
    /// Handles a step that covers all items and names no key ranges.
    pub(in crate::board) fn handle_sync_request(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        body: SyncRequest,
    ) {
        let (blocks, ranges) = (Blocks::Compared, Vec::new());
        self.handle_comparing(
            cx,
            (from, operation, false),
            Comparing {
                body,
                blocks,
                ranges,
            },
        );
    }

    /// Loads the tree to answer a step.
    pub(in crate::board) fn handle_comparing(
        &mut self,
        cx: &mut Context,
        (from, operation, names_ranges): Asker,
        request: Comparing,
    ) {
        let request = Box::new(request);
        let purpose = LoadPurpose::SyncAnswer {
            from,
            operation,
            request,
            names_ranges,
        };
        cx.load(Load::Tree, purpose);
    }

    pub(in crate::board) fn answer_sync(
        &mut self,
        cx: &mut Context,
        (from, operation, names_ranges): Asker,
        request: &Comparing,
        result: Result<Loaded, StoreError>,
    ) {
        let (SyncRequest::Root { agreement, .. } | SyncRequest::Cells { agreement, .. }) =
            &request.body;
        let joined = cx.phase == Phase::Joined;
        let view = cx.view().filter(|view| joined && view.is_settled());
        let shared = view.map(|view| self.shared_with(cx, &view, &from));
        let agreed = shared.filter(|shared| shared.agreement == *agreement);
        let failed = |reason: &str| SyncResponse::Failed(reason.to_owned());
        let body = match (agreed, result, &request.body) {
            (None, ..) => SyncResponse::OtherView,
            _ if cx.files.is_freeing => failed("unused blocks are being freed"),
            (Some(shared), Ok(Loaded::Tree { tree, .. }), SyncRequest::Root { root, .. }) => {
                if request.blocks == Blocks::Requested {
                    self.repair(cx, from, &Difference::all_blocks());
                }
                compare_roots(&compared_part(tree, request.blocks), &shared.cells, root)
            }
            (
                Some(shared),
                Ok(Loaded::Tree { tree, .. }),
                SyncRequest::Cells { repair, blocks, .. },
            ) => {
                let tree = compared_part(tree, request.blocks);
                let cells = compare_cells(&tree, &shared.cells, blocks);
                let ranges = differing_ranges(&tree, &request.ranges);
                if *repair && !cells.is_empty() {
                    let difference = Difference {
                        cells: cells.iter().copied().collect(),
                        ranges: ranges.iter().copied().collect(),
                        has_all_blocks: false,
                    };
                    self.repair(cx, from, &difference);
                }
                if names_ranges {
                    let message = BlockMessage::Differ {
                        operation,
                        cells,
                        ranges,
                    };
                    return cx.send(&from, &Message::Block(message));
                }
                SyncResponse::Differ(cells)
            }
            (_, Ok(_), _) => failed("unexpected reply from the store: expected a hash tree"),
            (_, Err(error), _) => failed(&error.to_string()),
        };
        cx.send(&from, &Message::SyncResponse { operation, body });
    }
}
