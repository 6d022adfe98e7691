//! The facts that the service is given, with the sources of those that change.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::value::RawValue;
use tokio::sync::watch;

use super::{Discovering, Who, subject, usage};
use roundel_base::mount::Mount;
use roundel_base::program::Program;
use roundel_base::sync::read_lock;
use roundel_config::Config;
use roundel_runtime::device::Devices;
use roundel_runtime::discovery;
use roundel_runtime::owner::Keeper;
use roundel_runtime::update::Images;
use roundel_runtime::worker::Workers;
use roundel_script::Off;
use roundel_service::http::caller::Entrance;
use roundel_service::{Facts, Publisher, relay, zre};

/// The running parts of the node that the service reads from or calls.
pub(super) struct Sources {
    pub(super) discovery: Discovering,
    pub(super) publisher: Publisher,
    pub(super) owner: Arc<Keeper>,
    pub(super) installer: Arc<Images>,
    pub(super) program: watch::Receiver<Arc<Program>>,
    pub(super) entrance: Entrance,
    /// The file system that holds the store, if it is known.
    pub(super) medium: Option<Mount>,
}

/// Gathers the facts of a board that starts.
pub(super) fn gather(config: &Config, who: &Who, sources: Sources) -> Facts {
    let description = Bytes::from(who.description.emit());
    Facts {
        id: who.id,
        name: who.name.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        endpoint: who.endpoint,
        cluster_name: config.cluster.clone(),
        boot: who.counters.boot,
        config: RawValue::from_string(config.to_json().to_string())
            .expect("a configuration is written as JSON"),
        problems: config.problems.as_slice().into(),
        medium: sources.medium,
        hosts: subject::hosts(config, &who.name),
        description_xml: Arc::new(move |_| description.clone()),
        config_id: who.description.config_id,
        server: discovery::software(),
        publisher: sources.publisher,
        owner: sources.owner,
        installer: sources.installer,
        peers: zre::off(),
        log: relay::Log::OFF,
        discovered: Arc::new(move || {
            let discovery = read_lock(&sources.discovery);
            let heard = discovery.as_ref().map(|d| d.heard()).unwrap_or_default();
            let present = heard.into_iter().filter(|h| !h.farewell);
            present.map(|h| (h.cluster, h.node, h.endpoint)).collect()
        }),
        memory_bytes: Arc::new(usage::resident_bytes),
        written_bytes: Arc::new(usage::written_bytes),
        program: sources.program,
        engine: match config.scripts {
            true => Arc::new(Workers::default()),
            false => Arc::new(Off(
                "this board runs no scripts: `scripts = false` stands in its configuration".into(),
            )),
        },
        devices: Arc::new(Devices::new(config.interfaces.clone())),
        journal: Arc::default(),
        entrance: sources.entrance,
        has_vector_clock: config.vector_clock,
        reply_delay_mean_ms: config.reply_delay_mean.as_millis() as u64,
        seed: who.seed,
    }
}
