//! Homes on an emulated internet: each lab is the LAN of one home, behind a NAT router.
//!
//! The internet is a bridge in a namespace of its own, with the addresses 198.51.100.0/24
//! (RFC 5737). Nothing leads from it to the host's network. All homes use the same private
//! addresses, as real homes do.

use std::net::{Ipv4Addr, SocketAddrV4};

use serde_json::Value;

use super::{Board, Lab, netns};

/// The rules of a router. It refuses new connections to ports that it does not forward, and
/// silently drops the packets of connections that it does not know.
const RULES: &str = r#"
table ip router {
    counter received {}
    chain forwards { type nat hook prerouting priority dstnat; }
    chain sources { type nat hook postrouting priority srcnat; oifname "wan" masquerade; }
    chain input { type filter hook input priority filter; ct state invalid drop; }
    chain forward {
        type filter hook forward priority filter;
        ct state invalid drop
        iifname "wan" ct status & dnat == 0 ct state new drop
        iifname "wan" counter name received
    }
}
"#;

/// The network between the routers.
pub struct Internet(Lab);

impl Internet {
    /// Builds an internet without routers. The parameters are those of [`Lab::new`].
    pub fn new(built: &str, test: &str) -> Self {
        Internet(Lab::unplugged(built, test, 0))
    }

    /// Makes the last host of `lab` the router of all others, at the address 198.51.100.`number`.
    pub fn connect<'a>(&self, lab: &'a Lab, number: u8) -> Router<'a> {
        let (host, others) = lab.boards.split_last().expect("the lab has a host");
        let lines = format!(
            "link add r{number} type veth peer name wan netns {}\n\
             link set r{number} master br0\nlink set r{number} up\n",
            host.namespace
        );
        netns::ip(Some(&self.0.hub), &lines);
        host.ip("route del default\n");
        for other in others {
            other.ip(&format!("route replace default via {}\n", host.address));
        }
        let mut router = Router {
            host,
            index: others.len(),
            number,
        };
        router.nft(RULES.to_owned());
        host.agent.run(|| {
            // With loose tracking, the router would adopt connections that began before a restart.
            let settings = [
                ("ipv4/ip_forward", "1"),
                ("netfilter/nf_conntrack_tcp_loose", "0"),
            ];
            for (name, value) in settings {
                let written = std::fs::write(format!("/proc/sys/net/{name}"), value);
                written.expect("root may configure its own namespace");
            }
        });
        router.restart_as(number);
        router
    }
}

/// The NAT router of one home.
pub struct Router<'a> {
    host: &'a Board,
    index: usize,
    /// The last byte of the public address.
    number: u8,
}

impl Router<'_> {
    /// Returns the index of the router's host in its lab.
    pub fn index(&self) -> usize {
        self.index
    }

    /// Returns the router's address on the internet.
    pub fn address(&self) -> Ipv4Addr {
        Ipv4Addr::new(198, 51, 100, self.number)
    }

    /// Forwards a TCP port to the same port of a host in the home.
    pub fn forward(&self, to: SocketAddrV4) {
        let rule = format!("iifname \"wan\" tcp dport {} dnat to {to}", to.port());
        self.nft(format!("add rule ip router forwards {rule}\n"));
    }

    /// Removes all port forwards. Established connections continue.
    pub fn remove_forwards(&self) {
        self.nft("flush chain ip router forwards\n".to_owned());
    }

    /// Drops the state of all connections, without notifying their ends. Rules and counters stay.
    pub fn restart(&mut self) {
        self.restart_as(self.number);
    }

    /// Like [`Router::restart`], and changes the address to 198.51.100.`number`.
    pub fn restart_as(&mut self, number: u8) {
        self.number = number;
        self.host.ip("link set wan down\naddr flush dev wan\n");
        let flush = || netns::run_with_input("conntrack", &["--flush"], "");
        self.host.agent.run(flush);
        let address = self.address();
        let lines = format!("addr add {address}/24 dev wan\nlink set wan up\n");
        self.host.ip(&lines);
    }

    /// Returns the bytes of all IP packets that have passed from the internet to the home.
    pub fn received_bytes(&self) -> u64 {
        let arguments = ["--json", "list", "counter", "ip", "router", "received"];
        let text = self.host.output("nft", &arguments);
        let listing: Value = serde_json::from_str(&text).unwrap_or_default();
        let bytes = listing["nftables"][1]["counter"]["bytes"].as_u64();
        bytes.unwrap_or_else(|| panic!("nft lists no counter: {text}"))
    }

    /// Loads rules of nftables.
    pub fn nft(&self, text: String) {
        let load = move || netns::run_with_input("nft", &["-f", "-"], &text);
        self.host.agent.run(load);
    }
}
