//! The TLS certificate that an owner has imported for all boards.
//!
//! It is a definition of the program. A board presents it to clients that ask for one of its names,
//! and accepts those names as hosts. All other clients get the board's self-signed certificate.

mod chain;

use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::watch;

use roundel_base::limit;
use roundel_base::program::{CERTIFICATE, Definition, Kind, Namespace, Program, Slot};
use roundel_base::sync::lock;
use roundel_base::time::WallTime;
use roundel_base::version::Version;
use roundel_wire::jsonrpc::Code;

use crate::context::CallContext;
use crate::method::{Args, Outcome};
use crate::program::device::fingerprint;
use crate::program::to_json;
use crate::{Backend, Failure, Service};

pub use chain::{Chain, ChainError};

/// The limit on the text of a chain and its key, which leaves room for escaping it as JSON.
pub const PEM_BYTES_MAX: usize = limit::DEFINITION_BYTES_MAX * 4 / 5;
/// `status` warns this long before the certificate expires.
const WARNING_MS: u64 = 14 * 86_400_000;

/// The stored form. The type has no `Debug`, which keeps the key out of logs.
#[derive(Serialize, Deserialize)]
struct Stored {
    certificate_pem: String,
}

/// The imported certificate of the current program.
#[derive(Debug)]
pub struct Imported {
    program: watch::Receiver<Arc<Program>>,
    parsed: Mutex<Option<(Version, Option<Arc<Chain>>)>>,
}

impl Imported {
    pub(crate) fn new(program: watch::Receiver<Arc<Program>>) -> Self {
        Imported {
            program,
            parsed: Mutex::default(),
        }
    }

    /// Returns the certificate, if there is one and it is for this host.
    pub fn for_host(&self, host: &str) -> Option<Arc<Chain>> {
        self.current().filter(|it| it.covers(host))
    }

    fn current(&self) -> Option<Arc<Chain>> {
        let program = self.program.borrow().clone();
        let mut parsed = lock(&self.parsed);
        let Some((definition, version)) = program.get(Namespace::Setting, CERTIFICATE) else {
            *parsed = None;
            return None;
        };
        if parsed.as_ref().is_none_or(|it| it.0 != version) {
            let stored = serde_json::from_str::<Stored>(&definition.text).ok();
            let chain = stored.and_then(|it| Chain::parse(&it.certificate_pem).ok());
            *parsed = Some((version, chain.map(Arc::new)));
        }
        parsed.as_ref()?.1.clone()
    }
}

impl<B: Backend> Service<B> {
    /// Returns the imported certificate, for the TLS server.
    #[doc(hidden)]
    pub fn imported_certificate(&self) -> &Arc<Imported> {
        &self.shared.certificate
    }

    /// Implements `set_certificate`.
    pub(crate) async fn set_certificate(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        self.check_confirmed()?;
        let certificate_pem = args.text_of("pem")?.unwrap_or_default().into_owned();
        if certificate_pem.len() > PEM_BYTES_MAX {
            return Err(Failure::params(format!(
                "the chain and its key exceed {} KiB; give only your certificate, its issuers and \
                 its key",
                PEM_BYTES_MAX / 1_024
            )));
        }
        let chain = Chain::parse(&certificate_pem);
        let chain = chain.map_err(|error| Failure::params(error.to_string()))?;
        if self.remaining_ms(&chain) == Some(0) {
            return Err(Failure::params(format!(
                "a certificate of the chain expired on {}; renew it",
                date(&chain)
            )));
        }
        let definition = Definition {
            kind: Kind::Token,
            author: self.author(context)?,
            text: to_json(&Stored { certificate_pem })?.get().to_owned(),
            duty: None,
        };
        self.define(vec![(slot(), Some(definition))], context)
            .await?;
        describe(&chain)
    }

    /// Implements `get_certificate`.
    pub(crate) fn get_certificate(&self) -> Outcome {
        describe(&*self.shared.certificate.current().ok_or_else(not_found)?)
    }

    /// Implements `remove_certificate`.
    pub(crate) async fn remove_certificate(&self, context: &CallContext) -> Outcome {
        let program = self.env().program.borrow().clone();
        (program.get(Namespace::Setting, CERTIFICATE)).ok_or_else(not_found)?;
        self.define(vec![(slot(), None)], context).await?;
        to_json(&json!({"removed": true}))
    }

    /// Returns the problem of a certificate that expires soon or has expired, with its key.
    pub(crate) fn certificate_problem(&self) -> Option<(String, String)> {
        let chain = self.shared.certificate.current()?;
        let verb = match self.remaining_ms(&chain)? {
            0 => "expired",
            1..=WARNING_MS => "expires",
            _ => return None,
        };
        let text = format!(
            "The imported certificate {verb} on {}. Programs that check it cannot connect after \
             that. Renew it, and run `roundel certificate import` again.",
            date(&chain)
        );
        Some(("certificate".to_owned(), text))
    }

    /// Returns the time until a chain expires, or `None` if the board does not know the time.
    fn remaining_ms(&self, chain: &Chain) -> Option<u64> {
        let remaining = chain.expires_ms().saturating_sub(self.now().wall.0);
        (self.env().entrance.is_clock_set)().then_some(remaining)
    }
}

fn slot() -> Slot {
    Slot {
        shelf: Namespace::Setting,
        name: CERTIFICATE.to_owned(),
    }
}

fn date(chain: &Chain) -> String {
    format!("{:.10}", WallTime(chain.expires_ms()).to_string())
}

fn describe(chain: &Chain) -> Outcome {
    let own = chain.certified().cert.first().map(|it| fingerprint(it));
    to_json(&json!({"names": chain.names(), "expires_ms": chain.expires_ms(), "fingerprint": own}))
}

fn not_found() -> Failure {
    let reason = "no certificate is imported; import one with `roundel certificate import`";
    Failure::new(Code::NotFound, reason)
}
