//! The ring's settings as types. Only this module knows how they are stored in the program.
//!
//! Released boards know a fixed list of kinds, so newer settings are stored as tokens or webhooks,
//! which those boards keep secret and replicate. No name reaches the slot of another type.

pub mod separate;

use serde::Serialize;
use serde::de::DeserializeOwned;

use roundel_base::call::{Call, CallError};
use roundel_base::program::{self, Author, Authority, Definition, Kind, Namespace, Program, Slot};
use roundel_base::reading;
use roundel_base::version::Version;

use crate::context::CallContext;
use crate::{Failure, Service};

/// The stored kind of a setting, and the prefix of its slots. A setting that a ring has only once
/// has the empty name.
pub(crate) struct Table(Kind, &'static str);

impl Table {
    pub(crate) const TOKENS: Table = Table(Kind::Token, program::TOKENS);
    pub(crate) const CERTIFICATE: Table = Table(Kind::Token, program::CERTIFICATE);
    pub(crate) const AUTHORITIES: Table = Table(Kind::Token, "token//authority/");
    pub(crate) const SHARE_SALT: Table = Table(Kind::Token, program::SHARE_SALT);
    pub(crate) const NO_FAILOVER: Table = Table(Kind::Token, roundel_base::pair::NO_FAILOVER);
    pub(crate) const ADDRESS: Table = Table(Kind::Token, "token//address");
    pub(crate) const HOLDER: Table = Table(Kind::Token, roundel_base::pair::HOLDER);
    pub(crate) const LEASE: Table = Table(Kind::Token, "token//lease");
    pub(crate) const RING_CERTIFICATE: Table = Table(Kind::Token, "token//ring-certificate");
    pub(crate) const LOCAL_CERTIFICATE: Table = Table(Kind::Token, "token//local-certificate");
    const PROXY_TRUST: Table = Table(Kind::Token, "token//proxy-trust");
    const SEPARATE_RINGS: Table = Table(Kind::Token, "token//separate-rings");
    pub(crate) const EXPOSED: Table = Table(Kind::Token, "token//exposed");
    pub(crate) const EXPOSED_VALUES: Table = Table(Kind::Token, "token//exposed-values");
    pub(crate) const BACKUPS: Table = Table(Kind::Token, "token//backup/");
    pub(crate) const BACKUP_DECISIONS: Table = Table(Kind::Token, "token//backup-decision/");
    pub(crate) const PUBLISHED: Table = Table(Kind::Token, program::PUBLISHED);
    pub(crate) const WITHHELD: Table = Table(Kind::Token, "token//withheld");
    pub(crate) const ERASURES: Table = Table(Kind::Token, "token//erasures");
    const KEY_HISTORIES: Table = Table(Kind::Token, reading::RULES);
    pub(crate) const KEY_PURGES: Table = Table(Kind::Token, reading::PURGES);
    pub(crate) const HOOKS: Table = Table(Kind::Hook, program::HOOKS);
    pub(crate) const LINKS: Table = Table(Kind::Hook, program::LINKS);
    pub(crate) const TARGETS: Table = Table(Kind::Hook, "notify/");
    pub(crate) const EXPECTATIONS: Table = Table(Kind::Hook, "expect/");
    pub(crate) const LABELS: Table = Table(Kind::Label, "label/");
    pub(crate) const S3_KEYS: Table = Table(Kind::S3Key, program::S3_KEYS);
    pub(crate) const PUBLIC_BUCKETS: Table = Table(Kind::PublicBucket, program::PUBLIC_BUCKETS);

    fn slot(&self, name: &str) -> Option<Slot> {
        let shelf = Namespace::Setting;
        (!name.contains('/')).then(|| Slot {
            shelf,
            name: [self.1, name].concat(),
        })
    }
}

/// A value that is stored as JSON in the program.
pub(crate) trait Setting: Serialize + DeserializeOwned + Sync {
    const TABLE: Table;

    /// Returns the version of a setting without parsing it, if it exists.
    fn version(program: &Program, name: &str) -> Option<Version> {
        Some(
            program
                .get(Namespace::Setting, &Self::TABLE.slot(name)?.name)?
                .1,
        )
    }

    /// Returns the id of the cluster key under which a setting was stored, if it exists.
    fn author_key(program: &Program, name: &str) -> Option<[u8; 8]> {
        let (definition, _) = program.get(Namespace::Setting, &Self::TABLE.slot(name)?.name)?;
        Some(definition.author.key)
    }

    /// Parses a definition, if its slot is one of this setting.
    fn read(slot: &Slot, definition: &Definition) -> Option<Self> {
        let Table(kind, prefix) = Self::TABLE;
        let is_own = definition.kind == kind && !slot.name.strip_prefix(prefix)?.contains('/');
        serde_json::from_str(is_own.then_some(&definition.text)?).ok()
    }

    fn get(program: &Program, name: &str) -> Option<Self> {
        let (definition, _) = program.get(Namespace::Setting, &Self::TABLE.slot(name)?.name)?;
        serde_json::from_str(&definition.text).ok()
    }
}

/// The clients of a reverse proxy have the rights of its address.
#[derive(Serialize, serde::Deserialize)]
pub(crate) struct ProxyTrust {}

impl Setting for ProxyTrust {
    const TABLE: Table = Table::PROXY_TRUST;
}

/// Unauthenticated clients may read the keys that begin with this.
#[derive(Serialize, serde::Deserialize)]
pub(crate) struct PublishedPrefix {
    pub(crate) prefix: String,
}

impl Setting for PublishedPrefix {
    const TABLE: Table = Table::PUBLISHED;
}

impl Setting for reading::Rule {
    const TABLE: Table = Table::KEY_HISTORIES;
}

fn definition_of<T: Setting>(value: &T, author: Author) -> Result<Definition, CallError> {
    Ok(Definition {
        kind: T::TABLE.0,
        author,
        text: serde_json::to_string(value).map_err(|it| CallError::Internal(it.to_string()))?,
        duty: None,
    })
}

/// The new definition of a slot, or its removal.
pub(crate) type Change = (Slot, Option<Definition>);

/// The settings of a service's ring.
pub(crate) struct Settings<'a>(pub(crate) &'a Service);

impl Settings<'_> {
    pub(crate) fn has<T: Setting>(&self, name: &str) -> bool {
        T::version(&self.0.env().program.borrow(), name).is_some()
    }

    pub(crate) fn list<T: Setting>(&self) -> Vec<T> {
        let program = self.0.env().program.borrow().clone();
        let own = program
            .definitions()
            .filter_map(|(slot, ..)| T::get(&program, slot.name.strip_prefix(T::TABLE.1)?));
        own.collect()
    }

    /// Adds or replaces a setting. The ring must be confirmed.
    pub(crate) async fn set<T: Setting>(
        &self,
        name: &str,
        value: &T,
        context: &CallContext,
    ) -> Result<(), Failure> {
        self.0.check_confirmed()?;
        let slot = T::TABLE.slot(name);
        let slot = slot.ok_or_else(|| Failure::params("a name has no '/'; choose another one"))?;
        let definition = definition_of(value, self.0.author(context)?)?;
        self.0.define(vec![(slot, Some(definition))], context).await
    }

    /// Sets or removes a setting that a ring has only once, in the board's own name. The caller has
    /// checked the rights.
    pub(crate) async fn replace<T: Setting>(&self, value: Option<T>) -> Result<(), CallError> {
        let change = match value {
            Some(value) => self.change("", &value),
            None => self.removal::<T>(""),
        };
        self.apply(Vec::from_iter(change)).await
    }

    /// Returns the change that stores a setting in the board's own name.
    pub(crate) fn change<T: Setting>(&self, name: &str, value: &T) -> Option<Change> {
        let keys = self.0.keys();
        let author = Author {
            by: Authority::Key,
            key: keys
                .keyring
                .as_ref()
                .map_or([0; 8], |it| it.current.kid().0),
            board: self.0.env().id,
        };
        Some((
            T::TABLE.slot(name)?,
            Some(definition_of(value, author).ok()?),
        ))
    }

    /// Returns the change that removes a setting, if it exists.
    pub(crate) fn removal<T: Setting>(&self, name: &str) -> Option<Change> {
        self.has::<T>(name).then_some((T::TABLE.slot(name)?, None))
    }

    /// Makes several changes at once. The caller has checked the rights.
    pub(crate) async fn apply(&self, changes: Vec<Change>) -> Result<(), CallError> {
        if !changes.is_empty() {
            self.0.board.call(Call::Define(changes)).await?;
        }
        Ok(())
    }

    /// Removes a setting, and returns whether it existed. A dry run changes nothing.
    pub(crate) async fn remove<T: Setting>(
        &self,
        name: &str,
        is_dry: bool,
    ) -> Result<bool, CallError> {
        let existed = self.has::<T>(name);
        if let Some(slot) = T::TABLE.slot(name).filter(|_| !is_dry) {
            self.0.secrets().define(vec![(slot, None)]).await?;
        }
        Ok(existed)
    }
}
