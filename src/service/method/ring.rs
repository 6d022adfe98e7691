//! The ring methods: the ring messages, and `remove_node` (Round's name for removing an offline
//! board from the roster).
//!
//! `proto/ring` and `proto/roster` define their effect on the ring.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::call;
use roundel_base::call::{Call, LeaveMode, NodeRef, Reply, Target};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::Key;

use super::result::texts;
use super::{Calls, Outcome, unexpected_reply};
use crate::context::CallContext;
use crate::{Failure, methods, params};

methods! {
    /// Joins the ring of the board at that address.
    join_ring: Admin, Board, Changes, Plain;
    /// Leaves the ring, by default after handing over all data.
    leave_ring: Admin, Board, Changes, Plain;
    /// Runs one round of stabilisation now.
    stabilize_ring: Admin, Board, Changes, Plain;
    /// Recomputes the whole finger table.
    init_ring_fingers: Admin, Board, Changes, Plain;
    /// Recomputes the next entry of the finger table.
    fix_ring_fingers: Admin, Board, Changes, Plain;
    /// Notifies this board that the board at that address may be its predecessor.
    ring_notify: Admin, Board, Changes, Plain;
    /// Shows predecessor, successors and finger table.
    get_ring_fingers: Read, Board, Reads, Plain;
    /// Finds the successor of a ring position or the primary of a key; without either, this board's
    /// own successor.
    find_ring_successor: Read, Board, Reads, Plain;
    /// Finds the predecessor of a ring position or a key; without either, this board's own
    /// predecessor.
    find_ring_predecessor: Read, Board, Reads, Plain;
    /// Permanently removes an offline board from the ring.
    remove_node: Admin, Board, Changes, Plain;
}

params! {
    struct Join {
        /// a member's ip:port
        sponsoring_node: SocketAddr,
    }

    struct Leave {
        /// "orderly" or "immediate"
        mode: Option<String>,
    }

    struct Notify {
        /// a board's ip:port
        node: SocketAddr,
    }

    struct Position {
        /// a key whose primary to find
        key: Option<Key>,
        /// a position on the ring, 64 hex digits, instead of key
        id: Option<Id>,
    }

    pub(super) struct OfNode {
        /// a board's id, 64 hex digits
        node: Id,
    }
}

/// A board, as it appears in lookups.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Node {
    pub id: String,
    pub name: Option<String>,
    pub address: Option<String>,
    pub alive: bool,
}

/// One row of the finger table.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Finger {
    pub index: u32,
    pub start: String,
    pub id: String,
    pub address: Option<String>,
}

/// The result of `join_ring`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Joined {
    pub id: String,
    pub predecessor: Node,
    pub successors: Vec<Node>,
}

/// The result of `leave_ring`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Left {
    /// The number of items that were handed over.
    pub transferred: u64,
    /// The boards that have received them.
    pub to: Vec<String>,
}

/// The result of `stabilize_ring`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Stabilized {
    pub successor: Option<Node>,
    pub successors: Vec<Node>,
    pub changed: bool,
}

/// The result of `init_ring_fingers`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FingerCount {
    pub count: usize,
}

/// The result of `fix_ring_fingers`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FingerFixed {
    pub index: u32,
    pub finger: Finger,
}

/// The result of `ring_notify`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Notified {
    pub accepted: bool,
    pub predecessor: Node,
}

/// The result of `get_ring_fingers`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Fingers {
    pub predecessor: Node,
    pub successors: Vec<Node>,
    pub fingers: Vec<Finger>,
}

/// The board that a lookup has found, and the way there.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Lookup {
    #[serde(flatten)]
    pub node: Node,
    pub hops: usize,
    pub path: Vec<String>,
    /// For a key: its position.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<String>,
    /// For a key: its replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<Vec<Node>>,
}

/// The result of `remove_node`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Forgotten {
    pub forgotten: String,
}

impl From<&NodeRef> for Node {
    fn from(node: &NodeRef) -> Self {
        Node {
            id: node.id.to_string(),
            name: node.name.as_ref().map(ToString::to_string),
            address: node.endpoint.map(|it| it.to_string()),
            alive: node.alive,
        }
    }
}

impl From<&call::Finger> for Finger {
    fn from(finger: &call::Finger) -> Self {
        Finger {
            index: finger.index,
            start: finger.start.to_string(),
            id: finger.node.id.to_string(),
            address: finger.node.endpoint.map(|it| it.to_string()),
        }
    }
}

async fn join_ring(calls: Calls<'_>, params: Join, context: &CallContext) -> Outcome<Joined> {
    let sponsor = params.sponsoring_node;
    let Reply::Joined {
        id,
        predecessor,
        successors,
    } = calls.call(Call::Join { sponsor }, context).await?
    else {
        return Err(unexpected_reply());
    };
    Ok(Joined {
        id: id.to_string(),
        predecessor: Node::from(&predecessor),
        successors: nodes(&successors),
    })
}

async fn leave_ring(calls: Calls<'_>, params: Leave, context: &CallContext) -> Outcome<Left> {
    let reason =
        "parameter 'mode' must be \"orderly\" or \"immediate\"; leave it out for \"orderly\"";
    let mode = match params.mode.as_deref() {
        None | Some("orderly") => LeaveMode::Orderly,
        Some("immediate") => LeaveMode::Immediate,
        Some(_) => return Err(Failure::params(reason)),
    };
    let Reply::Left { transferred, to } = calls.call(Call::Leave(mode), context).await? else {
        return Err(unexpected_reply());
    };
    Ok(Left {
        transferred,
        to: texts(to),
    })
}

async fn stabilize_ring(calls: Calls<'_>, (): (), context: &CallContext) -> Outcome<Stabilized> {
    let Reply::Stabilized {
        successors,
        changed,
    } = calls.call(Call::Stabilize, context).await?
    else {
        return Err(unexpected_reply());
    };
    Ok(Stabilized {
        successor: successors.first().map(Node::from),
        successors: nodes(&successors),
        changed,
    })
}

async fn init_ring_fingers(
    calls: Calls<'_>,
    (): (),
    context: &CallContext,
) -> Outcome<FingerCount> {
    match calls.call(Call::InitFingers, context).await? {
        Reply::FingersInitialized { count } => Ok(FingerCount { count }),
        _ => Err(unexpected_reply()),
    }
}

async fn fix_ring_fingers(calls: Calls<'_>, (): (), context: &CallContext) -> Outcome<FingerFixed> {
    let Reply::FingerFixed(finger) = calls.call(Call::FixFingers, context).await? else {
        return Err(unexpected_reply());
    };
    Ok(FingerFixed {
        index: finger.index,
        finger: Finger::from(&finger),
    })
}

async fn ring_notify(calls: Calls<'_>, params: Notify, context: &CallContext) -> Outcome<Notified> {
    let call = Call::Notify { node: params.node };
    let Reply::Notified {
        accepted,
        predecessor,
    } = calls.call(call, context).await?
    else {
        return Err(unexpected_reply());
    };
    Ok(Notified {
        accepted,
        predecessor: Node::from(&predecessor),
    })
}

async fn get_ring_fingers(calls: Calls<'_>, (): (), context: &CallContext) -> Outcome<Fingers> {
    let Reply::Fingers {
        predecessor,
        successors,
        fingers,
    } = calls.call(Call::Fingers, context).await?
    else {
        return Err(unexpected_reply());
    };
    Ok(Fingers {
        predecessor: Node::from(&predecessor),
        successors: nodes(&successors),
        fingers: fingers.iter().map(Finger::from).collect(),
    })
}

async fn find_ring_successor(
    calls: Calls<'_>,
    params: Position,
    context: &CallContext,
) -> Outcome<Lookup> {
    look_up(calls, Call::FindSuccessor, params, context).await
}

async fn find_ring_predecessor(
    calls: Calls<'_>,
    params: Position,
    context: &CallContext,
) -> Outcome<Lookup> {
    look_up(calls, Call::FindPredecessor, params, context).await
}

async fn remove_node(
    calls: Calls<'_>,
    params: OfNode,
    context: &CallContext,
) -> Outcome<Forgotten> {
    let id = params.node;
    calls.call(Call::Forget { id }, context).await?;
    Ok(Forgotten {
        forgotten: id.to_string(),
    })
}

async fn look_up(
    calls: Calls<'_>,
    call: fn(Option<Target>) -> Call,
    params: Position,
    context: &CallContext,
) -> Outcome<Lookup> {
    if params.id.is_some() && params.key.is_some() {
        let reason = "a lookup takes 'id' or 'key', not both; leave one out";
        return Err(Failure::params(reason));
    }
    let point = params.key.as_ref().map(Key::point);
    let target = params.id.map(Target::Id).or(params.key.map(Target::Key));
    let Reply::Lookup {
        node,
        path,
        hops,
        copies,
    } = calls.call(call(target), context).await?
    else {
        return Err(unexpected_reply());
    };
    Ok(Lookup {
        node: Node::from(&node),
        hops,
        path: texts(path),
        point: point.map(|it| it.to_string()),
        copies: point.map(|_| nodes(&copies)),
    })
}

fn nodes(nodes: &[NodeRef]) -> Vec<Node> {
    nodes.iter().map(Node::from).collect()
}
