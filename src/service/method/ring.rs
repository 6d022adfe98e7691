//! The ring methods: the ring messages, and `remove_node` (Round's name for removing an offline
//! board from the roster).
//!
//! `proto/ring` and `proto/roster` define their effect on the ring.

use serde::Serialize;

use crate::Failure;
use roundel_base::call::{Call, LeaveMode, Reply, Target};
use roundel_base::id::Id;
use roundel_base::item::Key;

use super::argument::Args;
use super::shape::{FingerRow, Node, json, nodes, unexpected_reply};
use super::{Method, Outcome, Param, Run, Scope, Takes};

const TARGET: &[Param] = &[
    Param::optional("key", "a key whose primary to find"),
    Param::optional(
        "id",
        "a position on the ring, 64 hex digits, instead of key",
    ),
];
const LOOKUP: &str = "{id, name, address, alive, hops, path, point?, copies?}";

/// The ring methods.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "join_ring",
        aliases: &["join-ring"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::required("sponsoring_node", "a member's ip:port")]),
        result: "{id, predecessor, successors}",
        doc: "Joins the ring of the board at that address.",
        run: Run::Board {
            call: |args| {
                Ok(Call::Join {
                    sponsor: args.address("sponsoring_node")?,
                })
            },
            result: |_, _, reply| join_result(&reply),
        },
    },
    Method {
        name: "leave_ring",
        aliases: &["leave-ring"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::optional("mode", "\"orderly\" or \"immediate\"")]),
        result: "{transferred, to}",
        doc: "Leaves the ring, by default after handing over all data.",
        run: Run::Board {
            call: leave_call,
            result: |_, _, reply| leave_result(&reply),
        },
    },
    Method {
        name: "stabilize_ring",
        aliases: &["stabilize-ring"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[]),
        result: "{successor, successors, changed}",
        doc: "Runs one round of stabilisation now.",
        run: Run::Board {
            call: |_| Ok(Call::Stabilize),
            result: |_, _, reply| stabilize_result(&reply),
        },
    },
    Method {
        name: "init_ring_fingers",
        aliases: &["init-ring-fingers"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[]),
        result: "{count}",
        doc: "Recomputes the whole finger table.",
        run: Run::Board {
            call: |_| Ok(Call::InitFingers),
            result: |_, _, reply| match reply {
                Reply::FingersInitialized { count } => json(&Count { count }),
                _ => Err(unexpected_reply()),
            },
        },
    },
    Method {
        name: "fix_ring_fingers",
        aliases: &["fix-ring-fingers"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[]),
        result: "{index, finger: {index, start, id, address}}",
        doc: "Recomputes the next entry of the finger table.",
        run: Run::Board {
            call: |_| Ok(Call::FixFingers),
            result: |_, _, reply| match reply {
                Reply::FingerFixed(finger) => json(&FingerFixed {
                    index: finger.index,
                    finger: FingerRow::from(&finger),
                }),
                _ => Err(unexpected_reply()),
            },
        },
    },
    Method {
        name: "ring_notify",
        aliases: &["ring-notify"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::required("node", "a board's ip:port")]),
        result: "{accepted, predecessor}",
        doc: "Notifies this board that the board at that address may be its predecessor.",
        run: Run::Board {
            call: |args| {
                Ok(Call::Notify {
                    node: args.address("node")?,
                })
            },
            result: |_, _, reply| match &reply {
                Reply::Notified {
                    accepted,
                    predecessor,
                } => json(&Notified {
                    accepted: *accepted,
                    predecessor: predecessor.into(),
                }),
                _ => Err(unexpected_reply()),
            },
        },
    },
    Method {
        name: "get_ring_fingers",
        aliases: &["get-ring-fingers"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[]),
        result: "{predecessor, successors, fingers: [{index, start, id, address}]}",
        doc: "Shows predecessor, successors and finger table.",
        run: Run::Board {
            call: |_| Ok(Call::Fingers),
            result: |_, _, reply| fingers_result(&reply),
        },
    },
    Method {
        name: "find_ring_successor",
        aliases: &["find-ring-successor"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(TARGET),
        result: LOOKUP,
        doc: "Finds the successor of a ring position or the primary of a key; without either, this \
             board's own successor.",
        run: Run::Board {
            call: |args| target(args).map(Call::FindSuccessor),
            result: |_, args, reply| lookup_result(args, &reply),
        },
    },
    Method {
        name: "find_ring_predecessor",
        aliases: &["find-ring-predecessor"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(TARGET),
        result: LOOKUP,
        doc: "Finds the predecessor of a ring position or a key; without either, this board's own \
             predecessor.",
        run: Run::Board {
            call: |args| target(args).map(Call::FindPredecessor),
            result: |_, args, reply| lookup_result(args, &reply),
        },
    },
    Method {
        name: "remove_node",
        aliases: &["remove-node"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::required("node", "a board's id, 64 hex digits")]),
        result: "{forgotten}",
        doc: "Permanently removes an offline board from the ring.",
        run: Run::Board {
            call: |args| {
                Ok(Call::Forget {
                    id: args.id_required("node")?,
                })
            },
            result: |_, args, reply| match reply {
                Reply::Done => json(&Removed {
                    forgotten: args.id_required("node")?,
                }),
                _ => Err(unexpected_reply()),
            },
        },
    },
];

#[derive(Serialize)]
struct Count {
    count: usize,
}

#[derive(Serialize)]
struct FingerFixed {
    index: u32,
    finger: FingerRow,
}

#[derive(Serialize)]
struct Notified<'a> {
    accepted: bool,
    predecessor: Node<'a>,
}

#[derive(Serialize)]
struct Removed {
    forgotten: Id,
}

fn leave_call(args: &Args<'_>) -> Result<Call, Failure> {
    match args.text_of("mode")?.as_deref() {
        None | Some("orderly") => Ok(Call::Leave(LeaveMode::Orderly)),
        Some("immediate") => Ok(Call::Leave(LeaveMode::Immediate)),
        Some(_) => Err(Failure::params(
            "parameter 'mode' must be \"orderly\" or \"immediate\"; leave it out for \"orderly\"",
        )),
    }
}

fn target(args: &Args<'_>) -> Result<Option<Target>, Failure> {
    match (args.id("id")?, args.key("key")?) {
        (None, None) => Ok(None),
        (Some(id), None) => Ok(Some(Target::Id(id))),
        (None, Some(key)) => Ok(Some(Target::Key(key))),
        (Some(_), Some(_)) => Err(Failure::params(
            "a lookup takes 'id' or 'key', not both; leave one out",
        )),
    }
}

fn lookup_result(args: &Args<'_>, reply: &Reply) -> Outcome {
    #[derive(Serialize)]
    struct Lookup<'a> {
        #[serde(flatten)]
        node: Node<'a>,
        hops: usize,
        path: &'a [Id],
        #[serde(skip_serializing_if = "Option::is_none")]
        point: Option<Id>,
        #[serde(skip_serializing_if = "Option::is_none")]
        copies: Option<Vec<Node<'a>>>,
    }
    let Reply::Lookup {
        node,
        path,
        hops,
        copies,
    } = reply
    else {
        return Err(unexpected_reply());
    };
    let key = args.key("key")?;
    json(&Lookup {
        node: node.into(),
        hops: *hops,
        path,
        point: key.as_ref().map(Key::point),
        copies: key.is_some().then(|| nodes(copies)),
    })
}

fn join_result(reply: &Reply) -> Outcome {
    #[derive(Serialize)]
    struct Joined<'a> {
        id: Id,
        predecessor: Node<'a>,
        successors: Vec<Node<'a>>,
    }
    match reply {
        Reply::Joined {
            id,
            predecessor,
            successors,
        } => json(&Joined {
            id: *id,
            predecessor: predecessor.into(),
            successors: nodes(successors),
        }),
        _ => Err(unexpected_reply()),
    }
}

fn leave_result(reply: &Reply) -> Outcome {
    #[derive(Serialize)]
    struct Left<'a> {
        transferred: u64,
        to: &'a [Id],
    }
    match reply {
        Reply::Left { transferred, to } => json(&Left {
            transferred: *transferred,
            to,
        }),
        _ => Err(unexpected_reply()),
    }
}

fn stabilize_result(reply: &Reply) -> Outcome {
    #[derive(Serialize)]
    struct Stabilized<'a> {
        successor: Option<Node<'a>>,
        successors: Vec<Node<'a>>,
        changed: bool,
    }
    match reply {
        Reply::Stabilized {
            successors,
            changed,
        } => json(&Stabilized {
            successor: successors.first().map(Node::from),
            successors: nodes(successors),
            changed: *changed,
        }),
        _ => Err(unexpected_reply()),
    }
}

fn fingers_result(reply: &Reply) -> Outcome {
    #[derive(Serialize)]
    struct Fingers<'a> {
        predecessor: Node<'a>,
        successors: Vec<Node<'a>>,
        fingers: Vec<FingerRow>,
    }
    match reply {
        Reply::Fingers {
            predecessor,
            successors,
            fingers,
        } => json(&Fingers {
            predecessor: predecessor.into(),
            successors: nodes(successors),
            fingers: fingers.iter().map(FingerRow::from).collect(),
        }),
        _ => Err(unexpected_reply()),
    }
}
