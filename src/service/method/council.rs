//! The methods for the council and its keys. `front/council` implements them.

use super::{Method, Param, Run, Scope, Takes};

/// A method that `front/council` implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CouncilMethod {
    /// Puts a value.
    PutEntry,
    /// Removes a key.
    RemoveEntry,
    /// Reads a key.
    GetEntry,
    /// Lists keys.
    ListEntries,
    /// Waits for changes.
    WatchEntries,
    /// Returns the proof of a key.
    GetProof,
    /// Describes the council.
    GetCouncil,
    /// Founds a council.
    FoundCouncil,
    /// Asks to join a council.
    JoinCouncil,
    /// Leaves the council.
    LeaveCouncil,
    /// Opens a motion or agrees to one, or resumes voting.
    MoveCouncil,
}

const KEY: Param = Param::required("key", "text");
const PREFIX: Param = Param::optional("prefix", "text");
const AFTER: Param = Param::optional("after", "`next` from the previous response");
const EXPECT: Param = Param::optional(
    "expect",
    "the expected current version, or null if the key must not exist",
);
const CONSISTENCY: Param = Param::optional(
    "consistency",
    "\"all\" for the latest state; requires the scope write",
);

const fn method(
    (name, op): (&'static str, CouncilMethod),
    scope: Scope,
    params: &'static [Param],
    result: &'static str,
    doc: &'static str,
) -> Method {
    Method {
        name,
        aliases: &[],
        reads: matches!(scope, Scope::Read),
        scope,
        takes: Takes::Params(params),
        result,
        doc,
        run: Run::Council(op),
    }
}

/// The methods for the council.
pub(super) const METHODS: &[Method] = &[
    method(
        ("put_entry", CouncilMethod::PutEntry),
        Scope::Write,
        &[
            KEY,
            Param::optional("value", "any JSON"),
            Param::optional("value_base64", "bytes in base64, instead of value"),
            EXPECT,
        ],
        "{key, version, signers, sites}",
        "Puts a value in the council, under a key that is free or belongs to this site.",
    ),
    method(
        ("remove_entry", CouncilMethod::RemoveEntry),
        Scope::Write,
        &[KEY, EXPECT],
        "{key, removed, version, signers, sites}",
        "Removes a key of this site from the council.",
    ),
    method(
        ("get_entry", CouncilMethod::GetEntry),
        Scope::Read,
        &[KEY, CONSISTENCY],
        "{key, value | value_base64, by, version, height}",
        "Reads a key of the council.",
    ),
    method(
        ("list_entries", CouncilMethod::ListEntries),
        Scope::Read,
        &[
            PREFIX,
            Param::optional("limit", "1 to 1,000"),
            AFTER,
            CONSISTENCY,
        ],
        "{items: [{key, value | value_base64, by, version}], next, height}",
        "Lists the keys of the council.",
    ),
    method(
        ("watch_entries", CouncilMethod::WatchEntries),
        Scope::Read,
        &[
            PREFIX,
            Param::optional("since", "`since` from the previous response"),
            Param::optional("wait_s", "0 to 60 seconds, 30 by default"),
            AFTER,
        ],
        "{items: [{key, value | value_base64 | removed, by, version}], since, whole, next, height}",
        "Waits until a key of the council changes.",
    ),
    method(
        ("get_proof", CouncilMethod::GetProof),
        Scope::Read,
        &[KEY],
        "{entry, path, block, certificate, charters}",
        "Returns a proof of a key's value that anybody can verify.",
    ),
    method(
        ("get_council", CouncilMethod::GetCouncil),
        Scope::Read,
        &[],
        "{id, name, board, height, needed, sites: [{name, boards, linked, heard_ago_s, entries, \
         lied?}], motions, applicants, problem}",
        "Describes the council. Without one, the result is {id: null}.",
    ),
    method(
        ("found_council", CouncilMethod::FoundCouncil),
        Scope::Admin,
        &[Param::optional("as", "this site's name in the council")],
        "{id, name}",
        "Founds a council with this ring as its only member.",
    ),
    method(
        ("join_council", CouncilMethod::JoinCouncil),
        Scope::Admin,
        &[
            Param::required("site", "a paired site that is a member"),
            Param::required("id", "the council's id"),
        ],
        "{id}",
        "Asks to join a council.",
    ),
    method(
        ("leave_council", CouncilMethod::LeaveCouncil),
        Scope::Admin,
        &[Param::optional("force", "true to leave without a decision")],
        "{id}",
        "Leaves the council. The keys of this site are removed.",
    ),
    method(
        ("move_council", CouncilMethod::MoveCouncil),
        Scope::Admin,
        &[
            Param::optional("admit", "a paired site that has asked to join"),
            Param::optional("as", "its name in the council"),
            Param::optional("dismiss", "a member's name"),
            Param::optional("agree", "the number of a motion"),
            Param::optional("resume", "true to vote again after a lost record or a fork"),
        ],
        "{motion, passed, agreed, needed} or {resumed}",
        "Opens a motion that changes the members, or agrees to one.",
    ),
];
