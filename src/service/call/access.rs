//! Authorisation: the caller's scope, the rules of a private ring, and methods with secrets.

use roundel_base::access::{Access, Caller, Refusal, Scope, granted, may};

use crate::Service;
use crate::method::Domain;
use crate::program::Callee;

/// The reason why a caller may not make a call. Nothing was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    /// The caller's scope is too small.
    #[error("{0}{hint}", hint = replaced_key_hint(.0))]
    Scope(#[from] Refusal),
    /// The ring is private, and the caller has shown no credentials.
    #[error("this ring is private; use --key FILE, or send a token or log in over https://")]
    NeedsCredentials,
    /// The ring is private, and the call came in clear text.
    #[error("this ring is private and answers only over TLS; use https://")]
    NeedsTls,
    /// The method of this name takes or returns a secret, and other hosts could read it.
    #[error(
        "{0} carries a secret that others could read on an unencrypted connection; run it on the \
         board itself, or use https://"
    )]
    Secret(&'static str),
    /// The caller asked to skip triggers, and is no administrator.
    #[error(
        "only an administrator may write without firing triggers; log in as the owner, or use \
         --key FILE"
    )]
    SkipsTriggers,
    /// The call is outside the key prefix and the bucket of the caller's token.
    #[error(
        "this token works only for its own key prefix or bucket, without scripts, dest, cond or \
         dry; see its limits under Access on the web page, or use another token"
    )]
    Limited,
    /// An unauthenticated client wants files, or something else that is never the LAN's.
    #[error("{}", Refusal::Stranger)]
    NeedsOwner,
    /// The same in a ring that has no owner yet.
    #[error(
        "files need an owner, and this ring has none yet; set a password on its web page and use \
         `roundel login`. On a board, use `sudo`, or `sudo roundel login` once"
    )]
    NoOwner,
    /// An unauthenticated client reads keys that are not published.
    #[error(
        "only the keys below 'public/' and other published prefixes can be read without \
         permission; use `roundel login` (on a board, `sudo roundel login`) or a token. The \
         owner publishes keys with `roundel share keys:PREFIX --public`, or under Access on the \
         web page"
    )]
    Unpublished,
}

fn replaced_key_hint(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::Scope {
            granted: Scope::Write,
            ..
        } => ". A replaced key and its tokens can only read and write, so log in again",
        _ => "",
    }
}

impl Service {
    /// Checks that a caller may make a call that needs the given scope, on any key or file.
    pub fn authorize(&self, caller: Caller, needed: Scope) -> Result<(), Denial> {
        match caller {
            Caller::Limited(..) => Err(Denial::Limited),
            _ => self.check_scope(caller, needed),
        }
    }

    /// Like [`Service::authorize`], where the reach of a limited token is checked separately.
    pub fn check_scope(&self, caller: Caller, needed: Scope) -> Result<(), Denial> {
        Ok(may(caller, needed, self.keys().access)?)
    }

    /// Like [`Service::check_scope`], for files that are not public. They need the scope `write`,
    /// and are never the LAN's unless the ring is open.
    pub(crate) fn check_files(&self, caller: Caller) -> Result<(), Denial> {
        match (caller, self.keys().access) {
            (Caller::Stranger { .. }, Access::Provisional) => Err(Denial::NoOwner),
            _ => self.check_scope(caller, Scope::Write),
        }
    }

    /// Returns whether a caller may use all files.
    pub(crate) fn may_use_files(&self, caller: Caller) -> bool {
        self.reach(caller).is_none() && self.check_files(caller).is_ok()
    }

    /// Checks that a caller may call a method. Those for keys and files check the reach later.
    pub(super) fn authorize_callee(&self, caller: Caller, callee: &Callee) -> Result<(), Denial> {
        match callee.built_in().map(|it| it.domain) {
            Some(Domain::Files) if callee.scope() == Scope::Write => self.check_files(caller),
            Some(Domain::Board | Domain::Files) => self.check_scope(caller, callee.scope()),
            Some(Domain::Ring) | None => self.authorize(caller, callee.scope()),
        }
    }

    /// Returns the highest scope that a caller has on this board.
    pub fn granted_scope(&self, caller: Caller) -> Scope {
        granted(caller, self.keys().access)
    }

    /// Checks that the ring is public, or that the caller is authenticated and other hosts cannot
    /// read the call.
    pub fn check_privacy(&self, caller: Caller, is_confidential: bool) -> Result<(), Denial> {
        match (self.is_private(), caller) {
            (true, Caller::Stranger { .. }) => Err(Denial::NeedsCredentials),
            (true, _) if !is_confidential => Err(Denial::NeedsTls),
            _ => Ok(()),
        }
    }

    /// Returns whether a result may be sent: the ring may have become private while the call ran.
    /// The call that made it private is exempt, because its result holds no value.
    pub fn may_see_result(
        &self,
        caller: Caller,
        is_confidential: bool,
        sets_privacy: impl FnOnce() -> bool,
    ) -> bool {
        self.check_privacy(caller, is_confidential).is_ok()
            || (caller == Caller::Member && sets_privacy())
    }
}

/// Checks that a method neither takes nor returns a secret, for a call that other hosts can read.
pub(crate) fn check_secret(callee: &Callee) -> Result<(), Denial> {
    callee
        .secret()
        .map_or(Ok(()), |name| Err(Denial::Secret(name)))
}
