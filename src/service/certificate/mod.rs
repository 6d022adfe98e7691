//! TLS certificates: how they are issued, and the one that an owner has imported for all boards.
//!
//! The imported certificate is a definition. A board presents it to clients that ask for one of its
//! names, and accepts those names as hosts.

mod chain;
mod issue;

use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use roundel_base::limit;
use roundel_base::program::Program;
use roundel_base::sync::lock;
use roundel_base::time::WallTime;
use roundel_base::version::Version;

use crate::Service;
use crate::health::Report;
use crate::setting::{Setting, Table};
use roundel_base::health::Access;

pub use chain::{Chain, ChainError};
pub use issue::{Authority, HOME_DOMAINS, IssueError, Subject, is_local, issue};

/// The limit on the text of a chain and its key, which leaves room for escaping it as JSON.
pub const PEM_BYTES_MAX: usize = limit::DEFINITION_BYTES_MAX * 4 / 5;
/// `status` warns in the last sixth of a certificate's lifetime, and for at most this long.
const WARNING_MS: u64 = 14 * 86_400_000;

/// The stored form. The type has no `Debug`, which keeps the key out of logs.
#[derive(Serialize, Deserialize)]
pub(crate) struct Stored {
    pub(crate) certificate_pem: String,
}

impl Setting for Stored {
    const TABLE: Table = Table::CERTIFICATE;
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

    pub(crate) fn current(&self) -> Option<Arc<Chain>> {
        let program = self.program.borrow().clone();
        let mut parsed = lock(&self.parsed);
        let Some(version) = Stored::version(&program, "") else {
            *parsed = None;
            return None;
        };
        if parsed.as_ref().is_none_or(|it| it.0 != version) {
            let stored = Stored::get(&program, "");
            let chain = stored.and_then(|it| Chain::parse(&it.certificate_pem).ok());
            *parsed = Some((version, chain.map(Arc::new)));
        }
        parsed.as_ref()?.1.clone()
    }

    /// Adds the problem of a certificate that expires soon or has expired.
    pub(crate) fn add_problem(&self, service: &Service, report: &mut Report) {
        let Some(chain) = self.current() else { return };
        let lifetime_ms = chain.lifetime_s.saturating_mul(1_000);
        match remaining_ms(service, &chain) {
            None => report.undecided.push("certificate".to_owned()),
            Some(left_ms) if left_ms <= WARNING_MS.min(lifetime_ms / 6) => {
                report.add(Access::Certificate {
                    date: date(&chain),
                    has_expired: left_ms == 0,
                })
            }
            Some(_) => {}
        }
    }
}

/// Returns the time until a chain expires, or `None` if the board does not know the time.
pub(crate) fn remaining_ms(service: &Service, chain: &Chain) -> Option<u64> {
    let remaining = chain.expires_ms().saturating_sub(service.now().wall.0);
    (service.env().entrance.is_clock_set)().then_some(remaining)
}

/// Returns the day on which a chain expires.
pub(crate) fn date(chain: &Chain) -> String {
    format!("{:.10}", WallTime(chain.expires_ms()).to_string())
}
