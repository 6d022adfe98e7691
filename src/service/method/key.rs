//! The methods for the cluster key: its id and state, the admission of boards, and rotation. None
//! of them returns the key itself. A one-time code is exchanged only over a confidential connection
//! ([`SECRET`]).

use std::borrow::Cow;

use serde::Serialize;

use crate::{Environment, Failure};
use roundel_base::call::{Call, Reply};
use roundel_base::endpoint::Name;
use roundel_base::id::Id;
use roundel_base::keys::{CodeView, Digits, JoinRequestView, KeyName, KeyView};

use super::ServiceMethod;
use super::argument::Args;
use super::shape::{FingerprintRow, json, unexpected_reply};
use super::{Method, Outcome, Param, Run, Scope, Takes};

const RESULT: &str = "{access, kid, epoch, previous?, next?, window_s, members, \
                      fingerprint, fingerprint_note?, \
                      asking: [{id, name, addr, port, ago_s, stops?}], refused?: […], \
                      code?: {left_s, attempts}, revoked: […], waiting: […], \
                      defined_before?: […], tls_pin, private}";

/// Methods that take or return a secret.
pub(super) const SECRET: [&str; 2] = ["make_join_code", "enter_join_code"];
/// Methods that replace the cluster key.
pub(super) const REPLACING: [&str; 3] = ["revoke_node", "rotate_key", "confirm_cluster"];

/// The methods for the cluster key.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "get_key_state",
        aliases: &["get-key-state"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[]),
        result: RESULT,
        doc: "Shows the id of this board's cluster key, and the boards requesting to join.",
        run: Run::Board {
            call: |_| Ok(Call::KeyState),
            result: key_state_result,
        },
    },
    Method {
        name: "accept_node",
        aliases: &["accept-node"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::required("node", "a board's id, 64 hex digits")]),
        result: RESULT,
        doc: "Admits a board that does not have the cluster key, and sends it the key encrypted.",
        run: Run::Board {
            call: |args| {
                Ok(Call::Accept {
                    id: args.id_required("node")?,
                })
            },
            result: key_state_result,
        },
    },
    Method {
        name: "refuse_node",
        aliases: &["refuse-node"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::required("node", "a board's id, 64 hex digits")]),
        result: RESULT,
        doc: "Refuses a board's request to join. Until this board restarts, it lists the other as \
              `refused`, and accept_node can still admit it.",
        run: Run::Board {
            call: |args| {
                Ok(Call::Refuse {
                    id: args.id_required("node")?,
                })
            },
            result: key_state_result,
        },
    },
    Method {
        name: "ask_to_join",
        aliases: &["ask-to-join"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[]),
        result: RESULT,
        doc: "Makes a board that is alone or revoked discard its cluster key and request to join \
             the rings it discovers. It keeps its data; the accepting ring keeps its owner, \
             cluster key and removals.",
        run: Run::Board {
            call: |_| Ok(Call::AskIn),
            result: key_state_result,
        },
    },
    Method {
        name: "keep_apart",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::optional(
            "undo",
            "true reports all other rings again",
        )]),
        result: "{names: […]}",
        doc: "Stops reporting the other rings of this name that are on the LAN now.",
        run: Run::Service(ServiceMethod::KeepApart),
    },
    Method {
        name: "make_join_code",
        aliases: &["make-join-code"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[]),
        result: "{code, left_s, attempts}",
        doc: "Creates a join code that admits one board, valid for ten minutes and five attempts. \
             It replaces the previous code. Only over TLS or on the board itself.",
        run: Run::Board {
            call: |_| Ok(Call::MakeCode),
            result: join_code_result,
        },
    },
    Method {
        name: "enter_join_code",
        aliases: &["enter-join-code"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::required("code", "eight digits")]),
        result: RESULT,
        doc: "Joins the ring that created the code. This board must be alone and have no cluster \
             key set by its owner. Returns once it has joined, or after 30 s. Only over TLS or on \
             the board itself.",
        run: Run::Board {
            call: |args| {
                Ok(Call::EnterCode {
                    code: args.join_code("code")?,
                })
            },
            result: key_state_result,
        },
    },
    Method {
        name: "confirm_cluster",
        aliases: &["confirm-cluster"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::optional(
            "fingerprint",
            "the six digits that you compared; the call fails if they have changed",
        )]),
        result: RESULT,
        doc: "Ends pairing and gives the online members a new cluster key. From then on, \
             unauthenticated clients read only what is published, and all other boards need \
             approval.",
        run: Run::Board {
            call: |args| {
                let seen = args.text_of("fingerprint")?;
                let read = |text: Cow<'_, str>| {
                    Digits::parse(&text).ok_or_else(|| {
                        let reason =
                            "fingerprint must be six digits, as `get_key_state` shows them";
                        Failure::params(reason)
                    })
                };
                Ok(Call::Confirm {
                    seen: seen.map(read).transpose()?,
                })
            },
            result: key_state_result,
        },
    },
    Method {
        name: "rotate_key",
        aliases: &["rotate-key"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::optional(
            "now",
            "true ends the earlier keys and their tokens at once",
        )]),
        result: RESULT,
        doc: "Replaces the cluster key once every online board has the new one. Offline boards \
             receive it when they return.",
        run: Run::Board {
            call: |args| {
                Ok(match super::flag(args, "now")? {
                    true => Call::RotateNow,
                    false => Call::Rotate { without: None },
                })
            },
            result: rotation_result,
        },
    },
    Method {
        name: "set_private",
        aliases: &["set-private"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::required("on", "true or false")]),
        result: RESULT,
        doc: "Makes the whole ring private or public. A private ring serves only authenticated \
              clients, over TLS or loopback. `waiting` lists the boards that did not acknowledge.",
        run: Run::Board {
            call: |args| match args.raw("on").map(|value| value.text()) {
                Some("true") => Ok(Call::SetPrivate(true)),
                Some("false") => Ok(Call::SetPrivate(false)),
                _ => Err(Failure::params("parameter 'on' must be true or false")),
            },
            result: key_state_result,
        },
    },
    Method {
        name: "revoke_node",
        aliases: &["revoke-node"],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::required("node", "a board's id, 64 hex digits")]),
        result: RESULT,
        doc: "Removes a board, bars it from rejoining, and replaces the cluster key.",
        run: Run::Board {
            call: |args| {
                Ok(Call::Rotate {
                    without: Some(args.id_required("node")?),
                })
            },
            result: rotation_result,
        },
    },
    Method {
        name: "get_former_nodes",
        aliases: &[],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[]),
        result: "{nodes: [{id, name, state, addr, port, has_left, erasure}]}",
        doc: "Lists the boards that were `removed` or `revoked`. `erasure` is the last state that \
              a board has reported of its own: running, blocked, partial or done.",
        run: Run::Service(ServiceMethod::GetFormerNodes),
    },
    Method {
        name: "start_new_ring",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[]),
        result: RESULT,
        doc: "Makes a revoked board a ring of its own, with its data, a new id and a new key.",
        run: Run::Board {
            call: |_| Ok(Call::StartNewRing),
            result: key_state_result,
        },
    },
];

#[derive(Serialize)]
struct KeyRow<'a> {
    kid: &'a str,
    epoch: u32,
}

#[derive(Serialize)]
struct CodeRow {
    left_s: u64,
    attempts: u8,
}

/// The result of `make_join_code`, the only one here that contains a secret.
#[derive(Serialize)]
struct JoinCodeRow {
    code: String,
    #[serde(flatten)]
    view: CodeRow,
}

#[derive(Serialize)]
struct AskingRow<'a> {
    id: Id,
    name: &'a Name,
    addr: String,
    port: u16,
    ago_s: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    stops: Option<&'a [String]>,
}

#[derive(Serialize)]
struct StateRow<'a> {
    access: &'static str,
    kid: &'a str,
    epoch: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous: Option<KeyRow<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<KeyRow<'a>>,
    window_s: u64,
    members: usize,
    #[serde(flatten)]
    fingerprint: FingerprintRow,
    asking: Vec<AskingRow<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    refused: Vec<AskingRow<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<CodeRow>,
    revoked: &'a [Id],
    waiting: &'a [Id],
    /// Definitions made under an earlier cluster key. They outlive that key and its holders'
    /// access.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    defined_before: Vec<String>,
    /// SHA-256 of the public key of the board's certificate: its id.
    tls_pin: &'a Id,
    private: bool,
}

fn key_row(key: &KeyName) -> KeyRow<'_> {
    KeyRow {
        kid: &key.kid,
        epoch: key.epoch,
    }
}

fn asking_row(request: &JoinRequestView) -> AskingRow<'_> {
    AskingRow {
        id: request.id,
        name: &request.name,
        addr: request.endpoint.ip().to_string(),
        port: request.endpoint.port(),
        ago_s: request.ago.as_secs(),
        stops: request.stops.as_deref(),
    }
}

fn code_row(view: &CodeView) -> CodeRow {
    CodeRow {
        left_s: view.left.as_secs(),
        attempts: view.attempts,
    }
}

fn join_code_result(_: &Environment, _: &Args<'_>, reply: Reply) -> Outcome {
    let Reply::Code { code, view } = reply else {
        return Err(unexpected_reply());
    };
    json(&JoinCodeRow {
        code: code.text(),
        view: code_row(&view),
    })
}

fn key_state_result(env: &Environment, _: &Args<'_>, reply: Reply) -> Outcome {
    encode_state(env, reply, false)
}

/// As [`key_state_result`], plus the definitions that a thief of an earlier key may have left.
fn rotation_result(env: &Environment, _: &Args<'_>, reply: Reply) -> Outcome {
    encode_state(env, reply, true)
}

/// Returns the names of the definitions that were made under a cluster key other than `newest`.
fn defined_before(env: &Environment, newest: &KeyName) -> Vec<String> {
    let program = env.program.borrow();
    let all = program.definitions();
    let older = all.filter(|(_, it, _)| hex::encode(it.author.key) != newest.kid);
    let names = older.map(|(slot, ..)| slot.name.clone());
    names.filter(|it| !it.starts_with("token//")).collect()
}

fn encode_state(env: &Environment, reply: Reply, is_rotation: bool) -> Outcome {
    let Reply::Keys(view) = reply else {
        return Err(unexpected_reply());
    };
    let KeyView {
        access,
        is_private,
        current,
        previous,
        next,
        window,
        members,
        fingerprint,
        asking,
        refused,
        code,
        revoked,
        waiting,
    } = &*view;
    json(&StateRow {
        access: access.as_str(),
        kid: &current.kid,
        epoch: current.epoch,
        previous: previous.as_ref().map(key_row),
        next: next.as_ref().map(key_row),
        window_s: window.as_secs(),
        members: *members,
        fingerprint: FingerprintRow::new(fingerprint),
        asking: asking.iter().map(asking_row).collect(),
        refused: refused.iter().map(asking_row).collect(),
        code: code.as_ref().map(code_row),
        revoked,
        waiting,
        defined_before: match is_rotation {
            true => defined_before(env, next.as_ref().unwrap_or(current)),
            false => Vec::new(),
        },
        tls_pin: &env.id,
        private: *is_private,
    })
}
