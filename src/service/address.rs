//! Addresses in requests: `ip:port`, optionally with a scheme, as in ring messages.
//!
//! Host names are never resolved: boards exchange only numeric addresses.

use roundel_base::endpoint::SocketAddr;

/// The transport of a request or a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// HTTP over TCP.
    Tcp,
    /// HTTPU: one HTTP message per datagram.
    Udp,
    /// A ZeroMQ message.
    Zmq,
}

/// An address, and the transport that its scheme selects, if it has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    /// The IP address and port.
    pub endpoint: SocketAddr,
    /// `httpu://` is UDP, `http://` is TCP, and `tcp://` is ZeroMQ.
    pub transport: Option<Transport>,
}

impl Address {
    /// Parses `ip:port`, `http://ip:port`, `httpu://ip:port` or `tcp://ip:port`. The path may only
    /// be `/` or `/chord`, so that a client cannot direct a reply at any other path.
    pub fn parse(text: &str) -> Option<Self> {
        let (transport, rest) = match text.split_once("://") {
            None => (None, text),
            Some(("http", rest)) => (Some(Transport::Tcp), rest),
            Some(("tcp", rest)) => (Some(Transport::Zmq), rest),
            Some(("httpu", rest)) => (Some(Transport::Udp), rest),
            Some(_) => return None,
        };
        let (endpoint, path) = rest.split_once('/').unwrap_or((rest, ""));
        let endpoint: SocketAddr = endpoint.parse().ok()?;
        (matches!(path, "" | "chord") && endpoint.port() != 0).then_some(Address {
            endpoint,
            transport,
        })
    }

    /// Returns the transport for a reply to this address, given the transport of the request.
    /// `tcp://` means ZeroMQ only if the request came over ZeroMQ.
    pub fn reply_by(&self, request_transport: Transport) -> Transport {
        match (request_transport, self.transport) {
            (Transport::Tcp | Transport::Udp, Some(Transport::Zmq)) => Transport::Tcp,
            (request_transport, named) => named.unwrap_or(request_transport),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scheme_selects_transport_and_invalid_addresses_are_rejected() {
        let read = |text| Address::parse(text).map(|a| (a.endpoint.to_string(), a.transport));
        let plain = "127.0.0.1:80".to_owned();
        assert_eq!(read("127.0.0.1:80"), Some((plain.clone(), None)));
        assert_eq!(
            read("http://127.0.0.1:80/chord"),
            Some((plain.clone(), Some(Transport::Tcp)))
        );
        assert_eq!(
            read("httpu://127.0.0.1:80/"),
            Some((plain, Some(Transport::Udp)))
        );
        let zmq = Address::parse("tcp://[::1]:5555").unwrap();
        assert_eq!(zmq.reply_by(Transport::Zmq), Transport::Zmq);
        assert_eq!(zmq.reply_by(Transport::Udp), Transport::Tcp);
        let bare = Address::parse("127.0.0.1:80").unwrap();
        assert_eq!(bare.reply_by(Transport::Udp), Transport::Udp);
        for text in [
            "",
            "host:80",
            "127.0.0.1",
            "127.0.0.1:0",
            "ftp://127.0.0.1:80",
            "http://127.0.0.1:80/rpc",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
