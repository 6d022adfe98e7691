//! The method table: the only definition of the methods, their parameters and their results.
//!
//! JSON-RPC, the GET form, ring messages at `/chord` and the reference page all derive from it. A
//! method is two pure functions around one [`Call`], or one function if the service can answer by
//! itself. Nothing in this module blocks.
//!
//! Source: the thirteen messages of Chord over ZeroMQ and Round's native methods.

mod argument;
mod backup;
mod bucket;
mod check;
mod council;
mod credential;
mod erasure;
mod failover;
mod file;
mod history;
mod key;
mod label;
mod machine;
mod merge;
mod message;
mod notify;
mod openrpc;
mod peer;
mod program;
mod ring;
pub(crate) mod shape;
mod site;
mod state;
mod strong;
mod update;
mod watch;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::pin::Pin;

use serde_json::value::RawValue;

pub use argument::{Args, flag, parse_message, seconds};
pub(crate) use argument::{PARSED_PARAMS_MAX, trim_params};
pub(crate) use bucket::page_result;
pub use bucket::{check_value_size, value as put_value};
pub use council::CouncilMethod;
pub use file::{FileMethod, HistoryMethod};
pub(crate) use label::{Label, labels};
pub(crate) use merge::{ADD_COUNT, count, mutate, replacement};
pub use notify::NotifyMethod;
pub use program::ProgramMethod;
pub use roundel_base::access::Scope;
pub use shape::unexpected_reply;
pub(crate) use shape::{json as encode_result, standing, type_name};
pub use site::SiteMethod;
pub use state::awaits_admission;
pub(crate) use state::node_events;
pub(crate) use state::{View, events, is_waiting_to_join, render_view};
pub(crate) use watch::watches_one_key;

use roundel_base::call::{Call, Reply};
use roundel_wire::jsonrpc::{Code, nearest};

use super::{Environment, Failure};

/// The result of a method: one JSON value, or a failure.
pub type Outcome = Result<Box<RawValue>, Failure>;

/// A parameter of a method.
#[derive(Clone, Copy, Debug)]
pub struct Param {
    /// The parameter's name in requests.
    pub name: &'static str,
    /// A description of its type, for users.
    pub kind: &'static str,
    /// Whether the parameter is required.
    pub required: bool,
}

impl Param {
    /// Defines a required parameter.
    pub const fn required(name: &'static str, kind: &'static str) -> Self {
        Param {
            name,
            kind,
            required: true,
        }
    }

    /// Defines a parameter that may be omitted or null.
    pub const fn optional(name: &'static str, kind: &'static str) -> Self {
        Param {
            name,
            kind,
            required: false,
        }
    }
}

/// The parameters that a method accepts.
#[derive(Clone, Copy, Debug)]
pub enum Takes {
    /// The listed parameters, by name or by position.
    Params(&'static [Param]),
    /// Any parameters.
    Anything,
}

/// The implementation of a method.
#[derive(Clone, Copy)]
pub enum Run {
    /// The method is a call on the board.
    Board {
        /// Builds the call from the arguments.
        call: fn(&Args<'_>) -> Result<Call, Failure>,
        /// Builds the result from the board's reply.
        result: fn(&Environment, &Args<'_>, Reply) -> Outcome,
    },
    /// The service computes the result itself.
    Here(fn(&Environment, &Args<'_>) -> Outcome),
    /// The method needs the whole service; `rpc/handler` starts it.
    Service(ServiceMethod),
    /// The method runs asynchronously outside the board, for example to write files.
    Later(fn(&Environment, &Args<'_>) -> Result<Later, Failure>),
    /// The method concerns scripts; `service/program` implements it.
    Program(ProgramMethod),
    /// The method concerns files; `service/file` implements it.
    File(FileMethod),
    /// The method concerns sites; `front/site` implements it.
    Site(SiteMethod),
    /// The method concerns the council; `front/council` implements it.
    Council(CouncilMethod),
    /// A method for notifications.
    Notify(NotifyMethod),
}

/// A method that needs the whole service.
#[derive(Clone, Copy, Debug)]
pub enum ServiceMethod {
    ConfirmSheet,
    DropOldCertificates,
    EraseBoard,
    GetAuthority,
    GetBackups,
    GetErasure,
    GetFailover,
    GetFormerNodes,
    GetNodeEvents,
    GetPublished,
    KeepApart,
    KeepCredential,
    RetireBackup,
    RetireBoard,
    SetFailover,
    SetProxyTrust,
    SetPublished,
}

pub(crate) fn not_served() -> Failure {
    Failure::new(
        Code::MethodNotFound,
        "this program was built without that feature; use a board that has it",
    )
}

/// The pending result of a method.
pub type Later = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// A JSON-RPC method.
#[derive(Clone, Copy)]
pub struct Method {
    /// The method's name.
    pub name: &'static str,
    /// Alternative names. A leading `_` is accepted on any name.
    pub aliases: &'static [&'static str],
    /// Whether the method is read-only, and may therefore be called by GET.
    pub reads: bool,
    /// The scope that a caller needs.
    pub scope: Scope,
    /// The accepted parameters.
    pub takes: Takes,
    /// A description of the result's shape, for users.
    pub result: &'static str,
    /// A one-sentence description.
    pub doc: &'static str,
    /// The implementation.
    pub run: Run,
}

impl Method {
    /// Returns whether the method takes or returns a secret. Such a method runs only over TLS or on
    /// the board itself, and is never forwarded.
    pub fn is_secret(&self) -> bool {
        key::SECRET.contains(&self.name)
            || matches!(
                self.run,
                Run::Program(
                    ProgramMethod::ExportProgram
                        | ProgramMethod::ExportKey
                        | ProgramMethod::CreateToken
                        | ProgramMethod::CreateHook
                        | ProgramMethod::MakeS3Key
                        | ProgramMethod::SetCertificate
                ) | Run::Site(
                    SiteMethod::InviteSite
                        | SiteMethod::AddSite
                        | SiteMethod::GetCopyKey
                        | SiteMethod::UnlockCopy
                ) | Run::Notify(NotifyMethod::Add)
            )
    }

    /// Returns whether the method may end the credentials of its own caller.
    pub(crate) fn replaces_key(&self) -> bool {
        key::REPLACING.contains(&self.name)
    }

    /// Returns whether the method itself changes anything. A job does not: it calls other methods.
    pub(crate) fn changes(&self) -> bool {
        let is_read_only = matches!(
            self.run,
            Run::Program(
                ProgramMethod::PostJob
                    | ProgramMethod::GetProgram
                    | ProgramMethod::ExportProgram
                    | ProgramMethod::Log
                    | ProgramMethod::GetDelays
                    | ProgramMethod::GetCredentials
                    | ProgramMethod::ListS3Keys
                    | ProgramMethod::GetCertificate
            ) | Run::File(
                FileMethod::ShareObject
                    | FileMethod::History(HistoryMethod::Get | HistoryMethod::ListVersions)
            ) | Run::Notify(NotifyMethod::List)
        );
        let is_listing = matches!(
            self.name,
            "get_boot_report" | "get_backups" | "get_authority"
        );
        self.scope > Scope::Read && !is_read_only && !is_listing
    }
}

/// The methods by name. The table refers to static data in the executable, since copies would take
/// memory on every idle board.
#[derive(Clone)]
pub struct Table {
    names: BTreeMap<&'static str, &'static Method>,
    methods: Vec<&'static Method>,
}

impl Table {
    /// Returns the table of roundel's built-in methods.
    pub fn standard() -> Self {
        let each = [
            ring::METHODS,
            bucket::METHODS,
            merge::METHODS,
            strong::METHODS,
            file::METHODS,
            history::METHODS,
            backup::METHODS,
            site::METHODS,
            council::METHODS,
            state::METHODS,
            key::METHODS,
            update::METHODS,
            machine::METHODS,
            erasure::METHODS,
            check::METHODS,
            failover::METHODS,
            notify::METHODS,
            peer::METHODS,
            message::METHODS,
            program::METHODS,
            credential::METHODS,
            openrpc::METHODS,
        ];
        Table::of(each.into_iter().flatten())
    }

    /// Returns a table of exactly these methods.
    ///
    /// # Panics
    /// When two of them share a name.
    pub fn of(methods: impl IntoIterator<Item = &'static Method>) -> Self {
        let mut table = Table {
            names: BTreeMap::new(),
            methods: Vec::new(),
        };
        for method in methods {
            table.methods.push(method);
            for name in [method.name].iter().chain(method.aliases) {
                let before = table.names.insert(name, method);
                assert!(before.is_none(), "two methods are named {name}");
            }
        }
        table
    }

    /// Returns the method with this name or alias.
    pub fn find(&self, name: &str) -> Option<&'static Method> {
        let found = self.names.get(name);
        found
            .or_else(|| self.names.get(name.strip_prefix('_')?))
            .copied()
    }

    /// Returns the method name that is closest to a misspelt one.
    pub fn nearest(&self, name: &str) -> Option<&str> {
        nearest(name, self.methods.iter().map(|method| method.name))
    }

    /// Returns every method, in the order of the reference page.
    pub fn methods(&self) -> &[&'static Method] {
        &self.methods
    }

    /// Returns the reference page's table, in Markdown.
    pub fn markdown(&self) -> String {
        let mut page = String::from(
            "| Method | Scope | Parameters | Result | What it does |\n|---|---|---|---|---|\n",
        );
        for method in &self.methods {
            let params = match method.takes {
                Takes::Anything => "anything".to_owned(),
                Takes::Params([]) => "–".to_owned(),
                Takes::Params(params) => params
                    .iter()
                    .map(|param| {
                        let optional = if param.required { "" } else { "?" };
                        format!("`{}`{optional}: {}", param.name, param.kind)
                    })
                    .collect::<Vec<_>>()
                    .join(", "),
            };
            let get = if method.reads { "" } else { " (not by GET)" };
            writeln!(
                page,
                "| `{}`{get} | {} | {params} | `{}` | {} |",
                method.name, method.scope, method.result, method.doc
            )
            .expect("writing to a String cannot fail");
        }
        page.replace("\"|\"", "\"\\|\"")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_chord_name_is_an_alias_and_a_leading_underscore_is_accepted() {
        let table = Table::standard();
        for name in [
            "join-ring",
            "leave-ring",
            "stabilize-ring",
            "init-ring-fingers",
            "fix-ring-fingers",
            "ring-notify",
            "get-ring-fingers",
            "find-ring-successor",
            "find-ring-predecessor",
            "put",
            "get",
            "remove",
            "list-items",
        ] {
            let method = table.find(name).unwrap();
            assert_eq!(method.name, name.replace('-', "_"));
            assert_eq!(
                table.find(&format!("_{}", method.name)).unwrap().name,
                method.name
            );
        }
        assert!(table.find("__put").is_none());
    }

    #[test]
    fn only_read_scope_methods_allow_get() {
        for method in Table::standard().methods() {
            assert_eq!(method.reads, method.scope == Scope::Read, "{}", method.name);
        }
    }

    #[test]
    fn the_reference_page_has_a_line_for_every_method() {
        let table = Table::standard();
        let page = table.markdown();
        assert_eq!(page.lines().count(), 2 + table.methods().len());
        assert!(page.contains("`put`"));
    }
}
