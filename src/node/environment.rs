//! Builds the environment that the node passes to the service.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::value::RawValue;
use tokio::sync::watch;

use super::{DiscoverySlot, NodeInfo, subject, usage};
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
use roundel_service::http::caller::AccessPolicy;
use roundel_service::{Environment, Publisher, relay, zre};

/// The running parts of the node that the service reads from or calls.
pub(super) struct Sources {
    pub(super) discovery: DiscoverySlot,
    pub(super) publisher: Publisher,
    pub(super) owner: Arc<Keeper>,
    pub(super) installer: Arc<Images>,
    pub(super) program: watch::Receiver<Arc<Program>>,
    pub(super) access_policy: AccessPolicy,
    /// The file system that holds the store, if it is known.
    pub(super) store_mount: Option<Mount>,
}

/// Builds the environment of a board that is starting.
pub(super) fn build(config: &Config, info: &NodeInfo, sources: Sources) -> Environment {
    let description = Bytes::from(info.description.emit());
    Environment {
        id: info.id,
        name: info.name.clone(),
        version: super::VERSION.to_owned(),
        endpoint: info.endpoint,
        cluster_name: config.cluster.clone(),
        boot: info.counters.boot,
        config: RawValue::from_string(config.to_json().to_string())
            .expect("a configuration is written as JSON"),
        problems: config.problems.as_slice().into(),
        medium: sources.store_mount,
        hosts: subject::hosts(config, &info.name),
        description_xml: Arc::new(move |_| description.clone()),
        config_id: info.description.config_id,
        server: discovery::software(),
        publisher: sources.publisher,
        owner: sources.owner,
        installer: sources.installer,
        peers: zre::off(),
        log: relay::Log::OFF,
        discovered: Arc::new(move || {
            let discovery = read_lock(&sources.discovery);
            let known = discovery.as_ref().map(|d| d.heard()).unwrap_or_default();
            let online = known.into_iter().filter(|h| !h.farewell);
            online.map(|h| (h.cluster, h.node, h.endpoint)).collect()
        }),
        memory_bytes: Arc::new(usage::resident_bytes),
        written_bytes: Arc::new(usage::written_bytes),
        program: sources.program,
        engine: match config.scripts {
            true => Arc::new(Workers::default()),
            false => Arc::new(Off(
                "scripts are disabled on this board: its configuration has `scripts = \
                 false`"
                    .into(),
            )),
        },
        devices: Arc::new(Devices::new(config.interfaces.clone())),
        journal: Arc::default(),
        entrance: sources.access_policy,
        has_vector_clock: config.vector_clock,
        reply_delay_mean_ms: config.reply_delay_mean.as_millis() as u64,
        seed: info.seed,
    }
}
