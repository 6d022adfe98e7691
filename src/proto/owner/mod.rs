//! Authentication of the owner on the web page. The owner claims the board once with a code, then
//! logs in with a password, and is identified by a session while the browser is open.
//!
//! An unclaimed board generates a code for its console. Whoever enters it chooses the password and
//! becomes the owner. A board that runs from an SD card has a second code on the card's first
//! partition. That code is always valid, so whoever holds the card owns the board. Such a board
//! needs no code at all while it is unclaimed and its ring trusts the LAN.
//!
//! The password opens sessions. A session expires when unused, and all end when the password
//! changes or the process exits. Attempts are rate-limited (`attempt`) before anything else is
//! checked. An owner who has forgotten the password generates a new code on the board itself and
//! claims it again. Another board of the ring may have a newer password
//! ([`Owner::is_superseded_by`]).
//!
//! ```text
//!            claim (code)               log in (password)
//! unclaimed ─────────────▶ claimed ◀──────────────────────▶ session
//!      ╰──── adopt ───────▶   │  claim (new code), change, adopt: all sessions end
//! ```
//!
//! The caller hashes passwords outside its event loop; this machine only decides whether an attempt
//! is allowed, and receives the result. Session tokens are stored as hashes, so looking one up
//! reveals nothing about the others.
//!
//! The hash of the password is a file on each board, and is sent between boards sealed. As an item,
//! clients could read it.

mod attempt;
mod code;

pub use code::{CODE_BYTES, Code};

use std::collections::BTreeMap;

use roundel_base::endpoint::IpAddr;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::owner::Credential;
use roundel_base::time::Time;

use attempt::Attempts;

/// The length of a session token, which is random.
pub const TOKEN_BYTES: usize = 32;

/// The token that a browser presents to identify its session.
pub type Token = [u8; TOKEN_BYTES];

/// The owner's credential, claim codes and sessions on one board.
#[derive(Debug, Default)]
pub struct Owner {
    credential: Option<Credential>,
    code: Option<Code>,
    /// When the console code expires; `None` if it is valid until used.
    code_until: Option<Time>,
    /// The code on the SD card, which is always valid.
    card_code: Option<Code>,
    sessions: BTreeMap<Id, Session>,
    attempts: Attempts,
}

#[derive(Clone, Copy, Debug)]
struct Session {
    started_at: Time,
    last_used: Time,
}

impl Session {
    fn is_expired(&self, now: Time) -> bool {
        now.since(self.last_used) >= limit::OWNER_SESSION_IDLE_MAX
            || now.since(self.started_at) >= limit::OWNER_SESSION_TIME_MAX
    }
}

impl Owner {
    /// Creates the state from the persisted credential. Without one, a claim code is derived from
    /// `random`.
    pub fn new(credential: Option<Credential>, random: [u8; CODE_BYTES]) -> Self {
        Owner {
            code: credential.is_none().then(|| Code::new(random)),
            credential,
            ..Owner::default()
        }
    }

    /// Adds the code that is stored on the SD card.
    #[must_use]
    pub fn with_card(self, card_code: Option<Code>) -> Self {
        Owner { card_code, ..self }
    }

    /// Returns whether the SD card has a code.
    pub fn has_card(&self) -> bool {
        self.card_code.is_some()
    }

    /// Returns whether the board has an owner.
    pub fn is_claimed(&self) -> bool {
        self.credential.is_some()
    }

    /// Returns the credential to persist and to replicate to the other boards.
    pub fn credential(&self) -> Option<&Credential> {
        self.credential.as_ref()
    }

    /// Returns the code that claims the board, generating one from `random` if none is valid. Show
    /// it only on the board itself.
    pub fn code(&mut self, now: Time, random: [u8; CODE_BYTES]) -> String {
        let is_valid = self.code_until.is_none_or(|until| now < until);
        if !is_valid || self.code.is_none() {
            self.code = Some(Code::new(random));
            self.code_until = Some(now + limit::OWNER_CODE_TIME_MAX);
        }
        self.code.as_ref().map(Code::text).unwrap_or_default()
    }

    /// Counts an attempt at a password or code against the rate limits.
    ///
    /// # Errors
    /// [`Refused::TooMany`].
    pub fn attempt(&mut self, now: Time, source: IpAddr) -> Result<(), Refused> {
        let taken = self.attempts.take(now, source);
        taken.map_err(|wait| Refused::TooMany {
            seconds: wait.as_millis().div_ceil(1_000) as u64,
        })
    }

    /// Checks whether this code may set this password. Without a code, checks whether anybody may
    /// claim the board, which holds while it is unclaimed and has a code on its SD card.
    ///
    /// # Errors
    /// [`Refused::Length`], [`Refused::WrongCode`].
    pub fn check_claim(
        &self,
        now: Time,
        code: Option<&str>,
        password: &str,
    ) -> Result<(), Refused> {
        check_length(password)?;
        let is_valid = self.code_until.is_none_or(|until| now < until);
        let console_code = self.code.as_ref().filter(|_| is_valid);
        let is_allowed = match code {
            Some(code) => console_code
                .into_iter()
                .chain(&self.card_code)
                .any(|it| it.is(code)),
            None => self.card_code.is_some() && self.credential.is_none(),
        };
        is_allowed.then_some(()).ok_or(Refused::WrongCode)
    }

    /// Returns the hash against which to check a password.
    ///
    /// # Errors
    /// [`Refused::Unclaimed`].
    pub fn hash(&self) -> Result<&str, Refused> {
        let credential = self.credential.as_ref().ok_or(Refused::Unclaimed)?;
        Ok(&credential.phc)
    }

    /// Builds the credential for a new password hash. It takes effect once persisted
    /// ([`Owner::handle_persisted`]).
    pub fn next(&self, phc: String) -> Credential {
        let version = self.credential.as_ref().map_or(0, |it| it.version) + 1;
        Credential { version, phc }
    }

    /// Applies a new credential after it was persisted. This consumes the console code and ends all
    /// sessions.
    pub fn handle_persisted(&mut self, credential: Credential) {
        self.credential = Some(credential);
        self.code = None;
        self.code_until = None;
        self.sessions.clear();
    }

    /// Clears the password, the console code and all sessions.
    pub fn reset(&mut self) {
        self.credential = None;
        self.code = None;
        self.code_until = None;
        self.sessions.clear();
    }

    /// Returns whether the ring's credential replaces ours: it is newer, or it is ours with the
    /// lower version that it got when the board joined another ring.
    pub fn is_superseded_by(&self, theirs: &Credential) -> bool {
        let Some(ours) = &self.credential else {
            return true;
        };
        let is_demoted = theirs.phc == ours.phc && theirs.version < ours.version;
        theirs > ours || is_demoted
    }

    /// Starts a session for the authenticated owner, and resets the rate limit of the source
    /// address.
    pub fn begin(&mut self, now: Time, source: IpAddr, token: &Token) {
        self.attempts.record_login(source);
        self.expire(now);
        if self.sessions.len() >= limit::OWNER_SESSIONS_MAX {
            let oldest = self.sessions.iter().min_by_key(|(_, it)| it.last_used);
            if let Some(oldest) = oldest.map(|(id, _)| *id) {
                self.sessions.remove(&oldest);
            }
        }
        let session = Session {
            started_at: now,
            last_used: now,
        };
        self.sessions.insert(Id::of(token), session);
    }

    /// Returns whether the token belongs to an active session, and extends that session.
    pub fn is_in_session(&mut self, now: Time, token: &Token) -> bool {
        self.expire(now);
        match self.sessions.get_mut(&Id::of(token)) {
            Some(session) => {
                session.last_used = now;
                true
            }
            None => false,
        }
    }

    /// Ends a session.
    pub fn log_out(&mut self, token: &Token) {
        self.sessions.remove(&Id::of(token));
    }

    /// Returns the number of sessions.
    pub fn sessions(&self) -> usize {
        self.sessions.len()
    }

    fn expire(&mut self, now: Time) {
        self.sessions.retain(|_, session| !session.is_expired(now));
    }
}

/// Checks the length of a password.
///
/// # Errors
/// [`Refused::Length`].
pub fn check_length(password: &str) -> Result<(), Refused> {
    let got = password.len();
    match (limit::PASSWORD_BYTES_MIN..=limit::PASSWORD_BYTES_MAX).contains(&got) {
        true => Ok(()),
        false => Err(Refused::Length { got }),
    }
}

pub use roundel_base::owner::Refused;

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const SOURCE: [u8; 4] = [192, 0, 2, 1];

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    fn claimed() -> Owner {
        let mut owner = Owner::new(None, [0; CODE_BYTES]);
        owner.handle_persisted(owner.next("hash".into()));
        owner
    }

    #[test]
    fn board_is_claimed_once_with_its_code() {
        let mut owner = Owner::new(None, [0; CODE_BYTES]);
        assert_eq!(owner.code(at(0), [1; CODE_BYTES]), "0000-0000");
        assert_eq!(owner.hash(), Err(Refused::Unclaimed));
        let wrong = owner.check_claim(at(1), Some("0000-0001"), "password");
        assert_eq!(wrong, Err(Refused::WrongCode));
        let short = owner.check_claim(at(1), Some("0000-0000"), "short");
        assert_eq!(short, Err(Refused::Length { got: 5 }));
        assert_eq!(
            owner.check_claim(at(1), Some("0000-0000"), "password"),
            Ok(())
        );
        owner.handle_persisted(owner.next("hash".into()));
        assert_eq!((owner.is_claimed(), owner.hash()), (true, Ok("hash")));
        let again = owner.check_claim(at(1), Some("0000-0000"), "password");
        assert_eq!(again, Err(Refused::WrongCode), "the code is used up");
    }

    #[test]
    fn forgotten_password_is_reset_with_an_expiring_code() {
        let mut owner = claimed();
        owner.begin(at(0), SOURCE.into(), &[1; TOKEN_BYTES]);
        let code = owner.code(at(100), [3; CODE_BYTES]);
        assert_eq!(owner.code(at(699), [4; CODE_BYTES]), code, "while it holds");
        assert_eq!(owner.check_claim(at(699), Some(&code), "password"), Ok(()));
        let late = owner.check_claim(at(700), Some(&code), "password");
        assert_eq!(late, Err(Refused::WrongCode));
        assert_ne!(owner.code(at(700), [4; CODE_BYTES]), code);
        owner.handle_persisted(owner.next("other".into()));
        assert_eq!(owner.credential().map(|it| it.version), Some(2));
        assert!(!owner.is_in_session(at(701), &[1; TOKEN_BYTES]));
    }

    #[test]
    fn sd_card_code_always_claims_the_board() {
        let card_code = || Code::read("0000-0007");
        let fresh = || Owner::new(None, [0; CODE_BYTES]);
        let none = fresh().check_claim(at(0), None, "password");
        assert_eq!(none, Err(Refused::WrongCode), "it has no card");
        let mut owner = fresh().with_card(card_code());
        assert_eq!(owner.check_claim(at(0), None, "password"), Ok(()));
        owner.handle_persisted(owner.next("a stranger's".into()));
        let none = owner.check_claim(at(1), None, "password");
        assert_eq!(none, Err(Refused::WrongCode), "somebody came first");
        for day in 0..3 {
            let now = at(day * 86_400);
            let taken_back = owner.check_claim(now, Some("0000-0007"), "password");
            assert_eq!(taken_back, Ok(()));
            let wrong = owner.check_claim(now, Some("0000-0008"), "password");
            assert_eq!(wrong, Err(Refused::WrongCode));
            owner.handle_persisted(owner.next("mine".into()));
        }
    }

    #[test]
    fn sessions_end_when_unused_when_old_and_when_logged_out() {
        let mut owner = claimed();
        let token = [7; TOKEN_BYTES];
        owner.begin(at(0), SOURCE.into(), &token);
        assert!(!owner.is_in_session(at(1), &[8; TOKEN_BYTES]));
        assert!(owner.is_in_session(at(1_799), &token), "asking prolongs it");
        assert!(owner.is_in_session(at(3_598), &token));
        assert!(!owner.is_in_session(at(3_598 + 1_800), &token), "unused");
        owner.begin(at(10_000), SOURCE.into(), &token);
        let hours = 12 * 3_600;
        for later in (0..hours).step_by(1_000) {
            assert!(owner.is_in_session(at(10_000 + later), &token));
        }
        assert!(!owner.is_in_session(at(10_000 + hours), &token), "old");
        owner.begin(at(60_000), SOURCE.into(), &token);
        owner.log_out(&token);
        assert!(!owner.is_in_session(at(60_000), &token));
    }

    #[test]
    fn sessions_are_bounded_and_evicted_by_last_use() {
        let mut owner = claimed();
        let token = |number: u64| *Id::of(&number.to_be_bytes()).as_bytes();
        for number in 0..1_000 {
            owner.begin(at(number), SOURCE.into(), &token(number));
            assert!(owner.is_in_session(at(number), &token(0)) || number == 0);
            assert!(owner.sessions() <= limit::OWNER_SESSIONS_MAX);
        }
        assert!(owner.is_in_session(at(1_000), &token(999)));
        assert!(!owner.is_in_session(at(1_000), &token(500)));
    }

    #[test]
    fn newer_credential_wins_deterministically() {
        let owner = claimed();
        let other = |version, phc: &str| Credential {
            version,
            phc: phc.into(),
        };
        let replaces = |version, phc| owner.is_superseded_by(&other(version, phc));
        assert!(replaces(2, "a") && replaces(1, "hasi"));
        assert!(!replaces(1, "hash") && !replaces(1, "a") && !replaces(0, "a"));
        assert!(replaces(0, "hash"), "ours, which counts for less");
        assert!(Owner::new(None, [0; CODE_BYTES]).is_superseded_by(&other(0, "")));
    }

    #[test]
    fn login_resets_the_rate_limit() {
        let mut owner = claimed();
        let source = SOURCE.into();
        while owner.attempt(at(0), source).is_ok() {}
        let refused = owner.attempt(at(0), source);
        assert_eq!(refused, Err(Refused::TooMany { seconds: 20 }));
        owner.begin(at(0), source, &[1; TOKEN_BYTES]);
        assert_eq!(owner.attempt(at(0), source), Ok(()));
    }
}
