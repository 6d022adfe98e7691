//! The methods for the cluster key: its id and state, the admission of boards, and rotation. None
//! of them returns the key itself. A one-time code is exchanged only over a confidential
//! connection.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::call::{Call, Reply};
use roundel_base::code::JoinCode;
use roundel_base::keys::{Digits, JoinRequestView, KeyName};

use super::result::texts;
use super::ring::OfNode;
use super::{Calls, Outcome, Required, unexpected_reply};
use crate::context::CallContext;
use crate::{Failure, methods, params};

methods! {
    /// Shows the id of this board's cluster key, and the boards requesting to join.
    get_key_state: Read, Board, Reads, Plain;
    /// Admits a board that does not have the cluster key, and sends it the key encrypted.
    accept_node: Admin, Board, Changes, Plain;
    /// Refuses a board's request to join. Until this board restarts, it lists the other as
    /// `refused`, and accept_node can still admit it.
    refuse_node: Admin, Board, Changes, Plain;
    /// Makes a board that is alone or revoked discard its cluster key and request to join the rings
    /// it discovers. It keeps its data; the accepting ring keeps its owner, cluster key and
    /// removals.
    ask_to_join: Admin, Board, Changes, Plain;
    /// Creates a join code that admits one board, valid for ten minutes and five attempts. It
    /// replaces the previous code. Only over TLS or on the board itself.
    make_join_code: Admin, Board, Changes, Secret;
    /// Joins the ring that created the code. This board must be alone and have no cluster key set
    /// by its owner. Returns once it has joined, or after 30 s. Only over TLS or on the board
    /// itself.
    enter_join_code: Admin, Board, Changes, Secret;
    /// Ends pairing and gives the online members a new cluster key. From then on, unauthenticated
    /// clients read only what is published, and all other boards need approval.
    confirm_cluster: Admin, Board, ReplacesKey, Plain;
    /// Replaces the cluster key once every online board has the new one. Offline boards receive it
    /// when they return.
    rotate_key: Admin, Board, ReplacesKey, Plain;
    /// Makes the whole ring private or public. A private ring serves only authenticated clients,
    /// over TLS or loopback. `waiting` lists the boards that did not acknowledge.
    set_private: Admin, Board, Changes, Plain;
    /// Removes a board, bars it from rejoining, and replaces the cluster key.
    revoke_node: Admin, Board, ReplacesKey, Plain;
    /// Makes a revoked board a ring of its own, with its data, a new id and a new key.
    start_new_ring: Admin, Board, Changes, Plain;
}

params! {
    struct Code {
        /// eight digits
        code: JoinCode,
    }

    struct Confirm {
        /// the six digits that you compared; the call fails if they have changed
        fingerprint: Option<String>,
    }

    struct Rotate {
        /// true ends the earlier keys and their tokens at once
        now: bool,
    }

    pub(crate) struct Switch {
        /// true or false
        on: Required<bool>,
    }
}

/// The state of the cluster key, and of the boards that request to join.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyState {
    pub access: String,
    pub kid: String,
    pub epoch: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<KeyId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<KeyId>,
    pub window_s: u64,
    pub members: usize,
    /// Six digits like `123 456`, which all boards of a paired ring display.
    pub fingerprint: Option<String>,
    /// The reason why there is no fingerprint although one is needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fingerprint_note: Option<String>,
    pub asking: Vec<JoinRequest>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<JoinRequest>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<CodeState>,
    pub revoked: Vec<String>,
    pub waiting: Vec<String>,
    /// After a rotation: the definitions that were made under an earlier cluster key. They outlive
    /// that key and its holders' access.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub defined_before: Vec<String>,
    /// SHA-256 of the public key of the board's certificate: its id.
    pub tls_pin: String,
    pub private: bool,
}

/// A cluster key, by its id.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyId {
    pub kid: String,
    pub epoch: u32,
}

/// A board that requests to join.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct JoinRequest {
    pub id: String,
    pub name: String,
    pub addr: String,
    pub port: u16,
    pub ago_s: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stops: Option<Vec<String>>,
}

/// The time and the attempts that a join code has left.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CodeState {
    pub left_s: u64,
    pub attempts: u8,
}

/// The result of `make_join_code`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct IssuedCode {
    pub code: String,
    pub left_s: u64,
    pub attempts: u8,
}

async fn get_key_state(calls: Calls<'_>, (): (), context: &CallContext) -> Outcome<KeyState> {
    key_state(calls, Call::KeyState, context).await
}

async fn accept_node(calls: Calls<'_>, params: OfNode, context: &CallContext) -> Outcome<KeyState> {
    key_state(calls, Call::Accept { id: params.node }, context).await
}

async fn refuse_node(calls: Calls<'_>, params: OfNode, context: &CallContext) -> Outcome<KeyState> {
    key_state(calls, Call::Refuse { id: params.node }, context).await
}

async fn ask_to_join(calls: Calls<'_>, (): (), context: &CallContext) -> Outcome<KeyState> {
    key_state(calls, Call::AskIn, context).await
}

async fn make_join_code(calls: Calls<'_>, (): (), context: &CallContext) -> Outcome<IssuedCode> {
    let Reply::Code { code, view } = calls.call(Call::MakeCode, context).await? else {
        return Err(unexpected_reply());
    };
    Ok(IssuedCode {
        code: code.text(),
        left_s: view.left.as_secs(),
        attempts: view.attempts,
    })
}

async fn enter_join_code(
    calls: Calls<'_>,
    params: Code,
    context: &CallContext,
) -> Outcome<KeyState> {
    key_state(calls, Call::EnterCode { code: params.code }, context).await
}

async fn confirm_cluster(
    calls: Calls<'_>,
    params: Confirm,
    context: &CallContext,
) -> Outcome<KeyState> {
    let reason = "fingerprint must be six digits, as `get_key_state` shows them";
    let read = |text: String| Digits::parse(&text).ok_or_else(|| Failure::params(reason));
    let seen = params.fingerprint.map(read).transpose()?;
    key_state(calls, Call::Confirm { seen }, context).await
}

async fn rotate_key(calls: Calls<'_>, params: Rotate, context: &CallContext) -> Outcome<KeyState> {
    let call = match params.now {
        true => Call::RotateNow,
        false => Call::Rotate { without: None },
    };
    rotate(calls, call, context).await
}

async fn set_private(calls: Calls<'_>, params: Switch, context: &CallContext) -> Outcome<KeyState> {
    key_state(calls, Call::SetPrivate(params.on.0), context).await
}

async fn revoke_node(calls: Calls<'_>, params: OfNode, context: &CallContext) -> Outcome<KeyState> {
    let without = Some(params.node);
    rotate(calls, Call::Rotate { without }, context).await
}

async fn start_new_ring(calls: Calls<'_>, (): (), context: &CallContext) -> Outcome<KeyState> {
    key_state(calls, Call::StartNewRing, context).await
}

/// As [`key_state`], plus the definitions that a thief of an earlier key may have left.
async fn rotate(calls: Calls<'_>, call: Call, context: &CallContext) -> Outcome<KeyState> {
    let env = calls.env();
    let mut state = key_state(calls, call, context).await?;
    let newest = state.next.as_ref().map_or(&state.kid, |it| &it.kid);
    let program = env.program.borrow();
    let older = (program.definitions()).filter(|(_, it, _)| hex::encode(it.author.key) != *newest);
    let names = older.map(|(slot, ..)| slot.name.clone());
    state.defined_before = names.filter(|it| !it.starts_with("token//")).collect();
    Ok(state)
}

async fn key_state(calls: Calls<'_>, call: Call, context: &CallContext) -> Outcome<KeyState> {
    let Reply::Keys(view) = calls.call(call, context).await? else {
        return Err(unexpected_reply());
    };
    let key = |it: KeyName| KeyId {
        kid: it.kid,
        epoch: it.epoch,
    };
    Ok(KeyState {
        access: view.access.as_str().into(),
        kid: view.current.kid,
        epoch: view.current.epoch,
        previous: view.previous.map(key),
        next: view.next.map(key),
        window_s: view.window.as_secs(),
        members: view.members,
        fingerprint: view.fingerprint.digits().map(|it| it.to_string()),
        fingerprint_note: view.fingerprint.note(),
        asking: view.asking.into_iter().map(join_request).collect(),
        refused: view.refused.into_iter().map(join_request).collect(),
        code: view.code.map(|it| CodeState {
            left_s: it.left.as_secs(),
            attempts: it.attempts,
        }),
        revoked: texts(view.revoked),
        waiting: texts(view.waiting),
        defined_before: Vec::new(),
        tls_pin: calls.env().id.to_string(),
        private: view.is_private,
    })
}

fn join_request(request: JoinRequestView) -> JoinRequest {
    JoinRequest {
        id: request.id.to_string(),
        name: request.name.to_string(),
        addr: request.endpoint.ip().to_string(),
        port: request.endpoint.port(),
        ago_s: request.ago.as_secs(),
        stops: request.stops,
    }
}
