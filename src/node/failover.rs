//! Connects the failover to the card's script `ring-address`, which is root and holds the ring's
//! address. Its files are beside the `--address-file`.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use tokio::sync::watch;
use tokio::task::AbortHandle;

use roundel_base::owner::Credential;
use roundel_proto::ssdp::link::Prefix;
use roundel_runtime::certificate::Issuer;
use roundel_runtime::driver::Handle;
use roundel_runtime::interface;
use roundel_security::identity::Identity;
use roundel_service::Service;
use roundel_service::certificate::Authority;
use roundel_service::failover::{OFF, System, run};

const FIFO: &str = "ring-address.fifo";

/// The system of a running board.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) address_file: Option<PathBuf>,
    pub(super) has_mdns: bool,
    pub(super) credential: watch::Receiver<Option<Credential>>,
    pub(super) issuer: Issuer,
}

impl Host {
    /// Starts the upkeep. It holds the service, so it must be stopped before the store can close.
    pub(super) fn start(&self, service: Service, handle: &Handle) -> AbortHandle {
        tokio::spawn(run(service, Box::new(self.clone()), handle.front())).abort_handle()
    }

    /// Stops the upkeep, and frees the address for another board.
    pub(super) fn stop(&self, upkeep: &AbortHandle) {
        upkeep.abort();
        self.direct(OFF);
    }

    fn fifo(&self) -> Option<PathBuf> {
        Some(self.address_file.as_ref()?.with_file_name(FIFO)).filter(|it| it.exists())
    }
}

impl System for Host {
    fn has_mdns(&self) -> bool {
        self.has_mdns
    }

    fn direct(&self, line: &str) -> bool {
        let Some(path) = self.fifo() else {
            return false;
        };
        let fifo = File::options()
            .write(true)
            .custom_flags(nix::libc::O_NONBLOCK)
            .open(path);
        // A line that is lost is repeated, and the script drops the address without any.
        let _ = fifo.and_then(|mut it| it.write_all(format!("{line}\n").as_bytes()));
        true
    }

    fn offer(&self) -> Option<String> {
        let text = fs::read_to_string(self.fifo()?.with_file_name("ring-offer"));
        Some(text.unwrap_or_default().trim().to_owned())
    }

    fn networks(&self) -> Vec<Prefix> {
        let interfaces = interface::list().unwrap_or_default().into_iter();
        let connected = interfaces.filter(|it| it.running && !it.loopback);
        let mut networks = Vec::from_iter(connected.flat_map(|it| it.addresses));
        if networks.iter().filter(|it| it.address.is_ipv4()).count() > 1 {
            let routes = roundel_runtime::default_routes();
            let rank = |it: &Prefix| routes.iter().position(|route| route.2 == it.address);
            networks.sort_by_key(|it| rank(it).unwrap_or(usize::MAX));
        }
        networks
    }

    fn holds(&self, address: std::net::Ipv4Addr) -> Option<bool> {
        match std::net::UdpSocket::bind((address, 0)) {
            Ok(_) => Some(true),
            Err(error) => (error.kind() == std::io::ErrorKind::AddrNotAvailable).then_some(false),
        }
    }

    fn generate_key(&self) -> Option<Vec<u8>> {
        Identity::generate().ok()
    }

    fn share_authority(&self) -> Option<Authority> {
        self.issuer.share_authority()
    }

    fn old_certificate(&self) -> Option<Vec<u8>> {
        self.issuer.old()
    }

    fn certificate_for(&self, host: &str, ring: &Authority) -> Option<Vec<u8>> {
        Some(self.issuer.present(host, Some(ring)).der)
    }

    fn credential(&self) -> Option<Credential> {
        self.credential.borrow().clone()
    }
}
