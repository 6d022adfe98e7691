//! The methods that erase a board. `service/erasure` implements them.

use super::ServiceMethod;
use super::{Method, Param, Run, Scope, Takes};

/// The methods for erasing.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "get_erasure",
        aliases: &[],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[]),
        result: "{node, name, url, powers_off, plan: {leaves, discards, refusal, warnings}, \
                 progress: {state, fault?}}",
        doc: "Shows what erasing this board would do, and how far it has come.",
        run: Run::Service(ServiceMethod::GetErasure),
    },
    Method {
        name: "retire_board",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[]),
        result: "{accepted}",
        doc: "Starts an orderly leave, and returns at once. get_erasure has its progress.",
        run: Run::Service(ServiceMethod::RetireBoard),
    },
    Method {
        name: "erase_board",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[
            Param::required("node", "this board's id, as a confirmation"),
            Param::optional("discard", "true: also if it may have the only replica"),
        ]),
        result: "{accepted}",
        doc: "Makes this board leave its ring, and then overwrites its data, keys and identity.",
        run: Run::Service(ServiceMethod::EraseBoard),
    },
];
