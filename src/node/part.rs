//! The parts of a board that are off unless they are configured. One that is off is not even built.

use std::path::Path;
use std::time::Duration;

use super::{RunError, Who, system};
use roundel_config::Config;
use roundel_proto::zre::Settings as Peer;
use roundel_proto::zre::once::Roles;
use roundel_runtime::driver::Handle;
use roundel_runtime::{relay, zre};
use roundel_service::{Facts, Service};
use roundel_wire::zre::Uuid;

/// The group that boards are in.
const GROUP: &str = "boards";
/// The header by which others know a board.
const BOARD_HEADER: &str = "X-ROUNDEL";
/// The header of a bridge of @Once.
const BRIDGE_HEADER: &str = "X-Bridge-Peer";

/// What runs beside the board.
#[derive(Default)]
pub(super) struct Parts {
    zre: Option<zre::Running>,
    relay: Option<relay::Running>,
}

/// The ends of the parts that are configured, before these run.
pub(super) struct Ends {
    pub(super) zre: Option<zre::Ends>,
    pub(super) relay: Option<relay::Ends>,
}

impl Ends {
    pub(super) fn new(config: &Config) -> Self {
        Ends {
            zre: config.zre.is_wanted().then(zre::Ends::default),
            relay: config.relay.on.then(relay::Ends::default),
        }
    }

    /// Has the service know them.
    pub(super) fn tell(&self, facts: &mut Facts) {
        if let Some(ends) = &self.zre {
            facts.peers = ends.peers.clone();
        }
        if let Some(ends) = &self.relay {
            facts.log = ends.log.clone();
        }
    }
}

/// Everything of the running node that an optional part may use when it starts.
pub(super) struct Dependencies<'a> {
    pub(super) config: &'a Config,
    pub(super) who: &'a Who,
    pub(super) service: &'a Service<Handle>,
    pub(super) handle: &'a Handle,
    /// The data directory.
    pub(super) directory: &'a Path,
}

impl Parts {
    /// Starts what is configured.
    pub(super) fn start(node: Dependencies<'_>, ends: Ends) -> Result<Parts, RunError> {
        let relay = ends.relay.map(|ends| {
            let settings = relay::Settings {
                me: node.who.id,
                boot: node.who.counters.boot,
                directory: node.directory.to_owned(),
                daemons: node.config.relay.peers.clone(),
                entrance: node.service.facts().entrance.clone(),
            };
            let started = relay::start(node.handle.clone(), node.handle.changes(), settings, ends);
            started.map_err(system("the message log's port cannot be had"))
        });
        let zre = ends.zre.map(|ends| {
            let settings = zre_settings(node.config, node.who)?;
            let started = zre::start(node.service.clone(), settings, ends);
            started.map_err(system("a port of ZRE's beacons cannot be had"))
        });
        Ok(Parts {
            zre: zre.transpose()?,
            relay: relay.transpose()?,
        })
    }

    /// Has them say farewell.
    pub(super) async fn stop(self, time_max: Duration) {
        if let Some(zre) = self.zre {
            let _ = tokio::time::timeout(time_max, zre.stop()).await;
        }
        if let Some(relay) = self.relay {
            let _ = tokio::time::timeout(time_max, relay.stop()).await;
        }
    }
}

fn zre_settings(config: &Config, who: &Who) -> Result<zre::Settings, RunError> {
    let zre = &config.zre;
    let mut groups = vec![GROUP.to_owned()];
    groups.extend(zre.carry.iter().filter(|it| *it != GROUP).cloned());
    let peer = |headers: &[(&str, String)], beacons| {
        let headers = headers.iter();
        Ok::<_, RunError>(Peer {
            me: Uuid(super::random()?),
            name: who.name.to_string(),
            headers: headers
                .map(|(name, value)| ((*name).to_owned(), value.clone()))
                .collect(),
            groups: groups.clone(),
            port: who.endpoint.port(),
            beacons,
        })
    };
    let board = (BOARD_HEADER, who.id.to_string());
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
