//! The exported names of [`roundel_runtime`], and its functions in their generic form.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use roundel_service::exchange::Post;
use roundel_service::{Backend, BoardHandle};

use super::wrapper::Service;

pub use roundel_runtime::{
    alarm, allocator, certificate, client, counters, datadir, device, discovery, driver,
    executable, identity, interface, keyring, mdns, memorydir, opening, owner, privilege, probe,
    program, reception, store, stream, tls, udp, update, worker,
};

/// The listener.
pub mod door {
    use super::*;
    pub use roundel_runtime::door::*;

    /// See [`roundel_runtime::door::serve`].
    pub async fn serve<B: Backend>(
        listener: TcpListener,
        service: Service<B>,
        frames: mpsc::Sender<FrameConnection>,
        posts: Option<mpsc::Sender<Post>>,
        options: reception::Options,
        shutdown: watch::Receiver<bool>,
    ) {
        roundel_runtime::door::serve(listener, service.core, frames, posts, options, shutdown)
            .await;
    }
}

/// UPnP eventing.
pub mod gena {
    pub use roundel_media::start_publisher as start_media;
    pub use roundel_runtime::gena::start;
}

/// HTTP in datagrams.
pub mod http {
    use super::*;
    pub use roundel_runtime::http::*;

    /// See [`roundel_runtime::http::handle_datagram`].
    pub async fn handle_datagram<B: Backend>(
        service: &Service<B>,
        datagram: &Bytes,
        from: SocketAddr,
        local: SocketAddr,
    ) -> Outgoing {
        roundel_runtime::http::handle_datagram(&service.core, datagram, from, local).await
    }

    /// See [`roundel_runtime::http::read_datagram`].
    pub fn read_datagram<B: Backend>(
        service: &Service<B>,
        datagram: &Bytes,
        ends: (SocketAddr, SocketAddr),
        admitted: bool,
    ) -> Result<DatagramRequest, Outgoing> {
        roundel_runtime::http::read_datagram(&service.core, datagram, ends, admitted)
    }

    /// See [`roundel_runtime::http::read_question`].
    pub fn read_question<B: Backend>(
        service: &Service<B>,
        datagram: &Bytes,
        ends: (SocketAddr, SocketAddr),
    ) -> Option<(DatagramRequest, Duration)> {
        roundel_runtime::http::read_question(&service.core, datagram, ends)
    }

    /// See [`roundel_runtime::http::answer_datagram`].
    pub async fn answer_datagram<B: Backend>(
        service: &Service<B>,
        parsed: DatagramRequest,
    ) -> Outgoing {
        roundel_runtime::http::answer_datagram(&service.core, parsed).await
    }
}

/// Requests by multicast.
pub mod httpmu {
    use super::*;
    pub use roundel_runtime::httpmu::*;

    /// A handle to the multicast task, which serves requests until the handle is dropped.
    #[derive(Clone, Debug)]
    pub struct Httpmu(roundel_runtime::httpmu::Httpmu);

    impl Httpmu {
        /// Starts serving multicast requests with `service`. `port` is the board's own port.
        pub fn start<B: Backend>(service: Service<B>, udp: Arc<udp::Udp>, port: u16) -> Httpmu {
            Httpmu(roundel_runtime::httpmu::Httpmu::start(
                service.core,
                udp,
                port,
            ))
        }

        /// Updates the board's addresses.
        pub fn set_addresses(&self, addresses: Vec<interface::InterfaceAddress>) {
            self.0.set_addresses(addresses);
        }
    }
}

/// The message log.
pub mod relay {
    use super::*;
    pub use roundel_runtime::relay::*;

    /// See [`roundel_runtime::relay::start`].
    pub fn start<B: Backend>(
        board: B,
        changes: watch::Receiver<()>,
        settings: Settings,
        channels: Channels,
    ) -> io::Result<Running> {
        roundel_runtime::relay::start(BoardHandle::new(board), changes, settings, channels)
    }
}

/// The connections to other sites.
pub mod site {
    use super::*;
    pub use roundel_site::net::Settings;

    /// Starts the links to sites, and the council. Aborting the task closes the port and all links.
    pub fn start<B: Backend>(service: Service<B>, settings: Settings) -> JoinHandle<()> {
        let council = roundel_council::upkeep(service.core.clone());
        let links = roundel_site::net::supervisor(service.core, settings);
        tokio::spawn(async {
            tokio::join!(council, links);
        })
    }
}

/// The ZRE peer.
pub mod zre {
    use super::*;
    pub use roundel_runtime::zre::*;

    /// See [`roundel_runtime::zre::start`].
    pub fn start<B: Backend>(
        service: Service<B>,
        settings: Settings,
        channels: Channels,
    ) -> io::Result<Running> {
        roundel_runtime::zre::start(service.core, settings, channels)
    }
}
