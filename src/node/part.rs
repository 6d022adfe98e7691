//! The optional parts of a board that its configuration switches on: ZRE and the message log.

use std::path::Path;
use std::time::Duration;

use super::{NodeInfo, RunError, system};
use roundel_config::Config;
use roundel_proto::zre::Settings as Peer;
use roundel_proto::zre::once::Roles;
use roundel_runtime::driver::Handle;
use roundel_runtime::task::Running;
use roundel_runtime::{relay, zre};
use roundel_service::{BoardHandle, Environment, Service};
use roundel_wire::zre::Uuid;

/// The ZRE group that all boards join.
const GROUP: &str = "boards";
/// The ZRE header that identifies an @Once bridge.
const BRIDGE_HEADER: &str = "X-Bridge-Peer";

/// The optional parts that are running.
#[derive(Default)]
pub(super) struct Parts {
    zre: Option<Running>,
    relay: Option<Running>,
}

/// The channels of the configured parts, created before the parts start.
pub(super) struct Channels {
    pub(super) zre: Option<zre::Channels>,
    pub(super) relay: Option<relay::Channels>,
}

impl Channels {
    pub(super) fn new(config: &Config) -> Self {
        Channels {
            zre: config.zre.is_wanted().then(zre::Channels::default),
            relay: config.relay.on.then(relay::Channels::default),
        }
    }

    /// Connects the service's environment to the configured parts.
    pub(super) fn connect(&self, env: &mut Environment) {
        if let Some(channels) = &self.zre {
            env.peers = channels.peers.clone();
        }
        if let Some(channels) = &self.relay {
            env.log = channels.log.clone();
        }
    }
}

/// Everything of the running node that an optional part may use when it starts.
pub(super) struct Dependencies<'a> {
    pub(super) config: &'a Config,
    pub(super) info: &'a NodeInfo,
    pub(super) service: &'a Service,
    pub(super) handle: &'a Handle,
    /// The data directory.
    pub(super) directory: &'a Path,
}

impl Parts {
    /// Starts the configured parts.
    pub(super) fn start(node: Dependencies<'_>, channels: Channels) -> Result<Parts, RunError> {
        let relay = channels.relay.map(|channels| {
            let settings = relay::Settings {
                me: node.info.id,
                boot: node.info.counters.boot,
                directory: node.directory.to_owned(),
                daemons: node.config.relay.peers.clone(),
                entrance: node.service.env().entrance.clone(),
            };
            let started = relay::start(
                BoardHandle::new(node.handle.clone()),
                node.handle.changes(),
                settings,
                channels,
            );
            started.map_err(system("cannot open the message log's port"))
        });
        let zre = channels.zre.map(|channels| {
            let settings = zre_settings(node.config, node.info)?;
            let started = zre::start(node.service.clone(), settings, channels);
            started.map_err(system("cannot open a ZRE beacon port"))
        });
        Ok(Parts {
            zre: zre.transpose()?,
            relay: relay.transpose()?,
        })
    }

    /// Stops the parts gracefully, and waits at most `time_max` for each.
    pub(super) async fn stop(self, time_max: Duration) {
        if let Some(zre) = self.zre {
            let _ = tokio::time::timeout(time_max, zre.stop()).await;
        }
        if let Some(relay) = self.relay {
            let _ = tokio::time::timeout(time_max, relay.stop()).await;
        }
    }
}

fn zre_settings(config: &Config, info: &NodeInfo) -> Result<zre::Settings, RunError> {
    let zre = &config.zre;
    let mut groups = vec![GROUP.to_owned()];
    groups.extend(zre.carry.iter().filter(|it| *it != GROUP).cloned());
    let peer = |headers: &[(&str, String)], beacons| {
        let headers = headers.iter();
        Ok::<_, RunError>(Peer {
            me: Uuid(super::random()?),
            name: info.name.to_string(),
            headers: headers
                .map(|(name, value)| ((*name).to_owned(), value.clone()))
                .collect(),
            groups: groups.clone(),
            port: info.endpoint.port(),
            beacons,
        })
    };
    let board = (zre::BOARD_HEADER, info.id.to_string());
    let bridge = (BRIDGE_HEADER, "true".to_owned());
    let roles = Roles {
        server: zre.server,
        bridge: !zre.join.is_empty(),
    };
    let wide = match roles.bridge {
        true => peer(&[board.clone(), bridge], false),
        false => peer(std::slice::from_ref(&board), false),
    };
    let lan = peer(&[board], zre.beacon);
    Ok(zre::Settings {
        interfaces: config.interfaces.clone(),
        lan: zre
            .on
            .then_some(lan)
            .transpose()?
            .map(|peer| (peer, zre.port)),
        wide: zre.is_wide().then_some(wide).transpose()?,
        roles,
        join: zre.join.clone(),
        carry: zre.carry.clone(),
    })
}
