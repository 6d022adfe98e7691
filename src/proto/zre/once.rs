//! @Once: ZRE networks connected by bridges, which find each other through a server.
//!
//! This machine has no peers of its own. It receives the events of a board's two networks, the
//! *wide* one of bridges and servers and the *local* one, and returns the messages to send.
//!
//! A server tells each bridge the addresses of the others. A bridge reports its local peers to
//! other bridges, announces theirs on its local network, and forwards the messages of selected
//! groups.
//!
//! A bridge accepts lists of hosts from its configured servers only. A list expires, so the bridge
//! requests it again periodically.
//!
//! As in the program at-once, everything is plain text and unauthenticated, so it is meant for a
//! LAN or a VPN. No message is treated as a command.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use roundel_base::endpoint::SocketAddr;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_wire::zre::Uuid;
use roundel_wire::zre::once::Message;

/// Clients of the reference implementation send nothing until challenged. A silent peer is
/// challenged after this time.
const CHALLENGE_TIME: Duration = Duration::from_secs(1);
/// A listed host is invited for this long after the last list that named it.
pub const LISTED_TIME: Duration = Duration::from_secs(90);
/// The interval at which a bridge requests its servers' lists.
const REFRESH_PERIOD: Duration = Duration::from_secs(30);
/// The authentication mechanism that every implementation supports.
const MECHANISM: &str = "SIMPLE";
/// The group in which bridges announce remote peers to their local network.
pub const EVERYONE: &str = "everyone";

/// A message for the driver to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Whisper to a peer of the wide network.
    Answer(Uuid, Bytes),
    /// Shout to a group of the local network.
    Shout(String, Bytes),
    /// Whisper to a peer of the local network, given its id as text.
    Whisper(String, Bytes),
    /// Send beacons to this host until it sends a HELLO, for [`LISTED_TIME`] at most.
    Invite(String),
}

#[derive(Debug)]
struct WidePeer {
    endpoint: SocketAddr,
    since: Time,
    /// The peer needs no challenge: it has sent a request or was already challenged.
    skip_challenge: bool,
    /// The peer is one of this bridge's configured servers.
    is_server: bool,
    /// The token that this server issued, with which its list is requested.
    token: Option<String>,
    refresh_at: Time,
}

/// The @Once roles of this board.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    /// The board tells bridges each other's addresses.
    pub server: bool,
    /// The board connects its local network to others.
    pub bridge: bool,
}

/// The state of a board's server and bridge roles.
#[derive(Debug)]
pub struct Once {
    roles: Roles,
    /// The groups whose shouts are forwarded.
    groups: Vec<String>,
    /// The string that this board issues as its secret when it is a server. It protects nothing.
    name: String,
    peers: BTreeMap<Uuid, WidePeer>,
    /// The secret from the server that this bridge has joined.
    secret: String,
}

impl Once {
    /// Creates the state for a board whose peer on the wide network is `me`.
    pub fn new(roles: Roles, groups: Vec<String>, me: Uuid) -> Self {
        Once {
            roles,
            groups,
            name: me.to_string(),
            peers: BTreeMap::new(),
            secret: String::new(),
        }
    }

    /// Handles a peer entering the wide network. A bridge requests that peer's local peers.
    pub fn handle_enter(&mut self, now: Time, id: Uuid, endpoint: SocketAddr) -> Vec<Action> {
        let peer = WidePeer {
            endpoint,
            since: now,
            skip_challenge: !self.roles.server,
            is_server: false,
            token: None,
            refresh_at: now + REFRESH_PERIOD,
        };
        self.peers.insert(id, peer);
        let secret = self.secret.clone();
        let request = self.roles.bridge.then_some(Message::GetPeers { secret });
        request
            .map(|request| Action::Answer(id, request.emit()))
            .into_iter()
            .collect()
    }

    /// Marks a peer that has entered as one of this bridge's configured servers.
    pub fn handle_server(&mut self, id: &Uuid) {
        if let Some(peer) = self.peers.get_mut(id) {
            peer.is_server = self.roles.bridge;
        }
    }

    /// Handles a peer leaving the wide network.
    pub fn handle_exit(&mut self, id: &Uuid) {
        self.peers.remove(id);
    }

    /// Handles a whisper from a peer of the wide network. `local` lists the id and name of each
    /// local peer.
    pub fn handle_whisper(
        &mut self,
        from: &Uuid,
        frame: &[u8],
        local: &[(String, String)],
    ) -> Vec<Action> {
        let Ok(message) = Message::read(frame) else {
            return Vec::new();
        };
        let Some(sender) = self.peers.get_mut(from) else {
            return Vec::new();
        };
        // Bridges and servers send these two unprompted, so they do not count as requests.
        sender.skip_challenge |= !matches!(
            message,
            Message::GetPeers { .. } | Message::Challenge { .. }
        );
        let answer = |message: Message| vec![Action::Answer(*from, message.emit())];
        match message {
            Message::Ask if self.roles.server => {
                let others = self.others(from).map(|it| format!("tcp://{it}"));
                answer(Message::Endpoints(others.collect()))
            }
            Message::Authenticate { .. } if self.roles.server => answer(Message::Ok {
                token: from.to_string(),
                secret: self.name.clone(),
            }),
            Message::GetEndpoints { token } if self.roles.server => {
                answer(Message::ListEndpoints {
                    token,
                    hosts: self.other_hosts(from),
                })
            }
            Message::Challenge { .. } if sender.is_server => answer(Message::Authenticate {
                mechanism: MECHANISM.to_owned(),
                data: String::new(),
            }),
            Message::Ok { token, secret } if sender.is_server => {
                self.secret = secret;
                sender.token = Some(token.clone());
                answer(Message::GetEndpoints { token })
            }
            Message::ListEndpoints { hosts, .. } if sender.is_server => {
                hosts.into_iter().map(Action::Invite).collect()
            }
            Message::GetPeers { secret } if self.roles.bridge => answer(Message::ListPeers {
                secret,
                peers: local.to_vec(),
            }),
            Message::ListPeers { peers, secret } if self.roles.bridge => {
                let actions = |(peer, name)| announce_remote(true, &secret, peer, name);
                peers.into_iter().map(actions).collect()
            }
            Message::RemotePeer {
                is_there,
                secret,
                peer,
                name,
            } if self.roles.bridge => vec![announce_remote(is_there, &secret, peer, name)],
            Message::Remote {
                is_shout,
                to,
                content,
                ..
            } if self.roles.bridge => self.deliver_remote(is_shout, to, content.into()),
            _ => Vec::new(),
        }
    }

    /// Delivers a shout or a whisper that another bridge has forwarded.
    fn deliver_remote(&self, is_shout: bool, to: String, content: Bytes) -> Vec<Action> {
        match is_shout {
            true if self.groups.contains(&to) => vec![Action::Shout(to, content)],
            true => Vec::new(),
            false => vec![Action::Whisper(to, content)],
        }
    }

    /// Reports to the other bridges that a local peer has entered or left.
    pub fn handle_local(&self, is_there: bool, peer: &Uuid, name: &str) -> Vec<Action> {
        self.send_to_bridges(&Message::RemotePeer {
            is_there,
            secret: self.secret.clone(),
            peer: peer.to_string(),
            name: name.to_owned(),
        })
    }

    /// Forwards a local peer's shout to the other bridges, if its group is forwarded.
    pub fn handle_shout(&self, from: &Uuid, group: &str, content: &[Bytes]) -> Vec<Action> {
        let [content] = content else {
            return Vec::new();
        };
        if !self.groups.iter().any(|it| it == group) || content.len() > usize::from(u8::MAX) {
            return Vec::new();
        }
        self.send_to_bridges(&Message::Remote {
            is_shout: true,
            secret: self.secret.clone(),
            from: from.to_string(),
            to: group.to_owned(),
            content: String::from_utf8_lossy(content).into_owned(),
        })
    }

    /// Challenges silent peers, and requests the servers' lists again.
    pub fn handle_timeout(&mut self, now: Time) -> Vec<Action> {
        let challenge = Message::Challenge {
            mechanisms: vec![MECHANISM.to_owned()],
            data: String::new(),
        };
        let mut actions = Vec::new();
        for (id, peer) in self.peers.iter_mut() {
            if !peer.skip_challenge && now.since(peer.since) >= CHALLENGE_TIME {
                peer.skip_challenge = true;
                actions.push(Action::Answer(*id, challenge.emit()));
            }
            if let Some(token) = peer.token.as_ref().filter(|_| peer.refresh_at <= now) {
                let token = token.clone();
                peer.refresh_at = now + REFRESH_PERIOD;
                actions.push(Action::Answer(*id, Message::GetEndpoints { token }.emit()));
            }
        }
        actions
    }

    /// Returns when [`Once::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        let waiting = self.peers.values().filter(|peer| !peer.skip_challenge);
        let challenges = waiting.map(|peer| peer.since + CHALLENGE_TIME);
        let servers = self.peers.values().filter(|peer| peer.token.is_some());
        challenges.chain(servers.map(|it| it.refresh_at)).min()
    }

    /// Returns the hosts of the other peers without duplicates, capped at the list limit because a
    /// bridge refuses a longer list.
    fn other_hosts(&self, except: &Uuid) -> Vec<String> {
        let hosts: BTreeSet<_> = self.others(except).map(|it| it.ip()).collect();
        let hosts = hosts.iter().take(limit::ZRE_LIST_MAX);
        hosts.map(ToString::to_string).collect()
    }

    fn others(&self, except: &Uuid) -> impl Iterator<Item = SocketAddr> {
        let others = self.peers.iter().filter(move |(id, _)| *id != except);
        others.map(|(_, peer)| peer.endpoint)
    }

    fn send_to_bridges(&self, message: &Message) -> Vec<Action> {
        let bridges = self.peers.keys().filter(|_| self.roles.bridge);
        bridges
            .map(|id| Action::Answer(*id, message.emit()))
            .collect()
    }
}

/// Announces a remote peer's arrival or departure on the local network.
fn announce_remote(is_there: bool, secret: &str, peer: String, name: String) -> Action {
    let message = Message::RemotePeer {
        is_there,
        secret: secret.to_owned(),
        peer,
        name,
    };
    Action::Shout(EVERYONE.to_owned(), message.emit())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVER: Roles = Roles {
        server: true,
        bridge: false,
    };
    const BRIDGE: Roles = Roles {
        server: false,
        bridge: true,
    };

    fn with_two(roles: Roles) -> (Once, [Uuid; 2]) {
        let ids = [Uuid([1; 16]), Uuid([2; 16])];
        let mut once = Once::new(roles, vec!["chat".into()], Uuid([9; 16]));
        for (id, endpoint) in ids.iter().zip(["10.0.0.1:4001", "10.0.0.2:4002"]) {
            let requests = once.handle_enter(Time::ZERO, *id, endpoint.parse().unwrap());
            assert_eq!(requests.len(), usize::from(roles.bridge));
        }
        (once, ids)
    }

    #[test]
    fn server_lists_all_other_peers_in_both_forms() {
        let (mut once, [a, b]) = with_two(SERVER);
        let reply = once.handle_whisper(&a, &Message::Ask.emit(), &[]);
        let others = Message::Endpoints(vec!["tcp://10.0.0.2:4002".into()]);
        assert_eq!(reply, [Action::Answer(a, others.emit())]);
        let token = "t".to_owned();
        let request = Message::GetEndpoints {
            token: token.clone(),
        };
        let hosts = vec!["10.0.0.1".into()];
        let list = Message::ListEndpoints { token, hosts }.emit();
        assert_eq!(
            once.handle_whisper(&b, &request.emit(), &[]),
            [Action::Answer(b, list)]
        );
    }

    #[test]
    fn silent_peer_is_challenged_once() {
        let (mut once, [a, b]) = with_two(SERVER);
        once.handle_whisper(&a, &Message::Ask.emit(), &[]);
        let secret = String::new();
        once.handle_whisper(&b, &Message::GetPeers { secret }.emit(), &[]);
        assert!(once.handle_timeout(Time::ZERO).is_empty());
        let later = once.poll_timeout().expect("the other one waits");
        let actions = once.handle_timeout(later);
        assert!(matches!(&actions[..], [Action::Answer(to, _)] if *to == b));
        assert!(once.handle_timeout(later).is_empty() && once.poll_timeout().is_none());
    }

    #[test]
    fn bridge_answers_the_challenge_and_looks_for_the_others() {
        let (mut once, [a, _]) = with_two(BRIDGE);
        once.handle_server(&a);
        let challenge = Message::Challenge {
            mechanisms: vec!["SIMPLE".into()],
            data: String::new(),
        };
        let [Action::Answer(_, reply)] = &once.handle_whisper(&a, &challenge.emit(), &[])[..]
        else {
            panic!("one answer");
        };
        assert!(matches!(
            Message::read(reply),
            Ok(Message::Authenticate { .. })
        ));
        let hosts = vec!["10.0.0.7".to_owned()];
        let token = String::new();
        let list = Message::ListEndpoints { token, hosts }.emit();
        let invited = Action::Invite("10.0.0.7".into());
        assert_eq!(once.handle_whisper(&a, &list, &[]), [invited]);
    }

    #[test]
    fn lists_are_taken_from_configured_servers_only_and_are_requested_again() {
        let (mut once, [server, other]) = with_two(BRIDGE);
        once.handle_server(&server);
        let [token, secret] = ["t", "s"].map(str::to_owned);
        let request = Message::GetEndpoints {
            token: token.clone(),
        };
        let list = Message::ListEndpoints {
            token: token.clone(),
            hosts: vec!["10.0.0.7".into()],
        };
        for message in [list, Message::Ok { token, secret }] {
            assert!(once.handle_whisper(&other, &message.emit(), &[]).is_empty());
            assert_eq!(once.handle_whisper(&server, &message.emit(), &[]).len(), 1);
        }
        let due = once.poll_timeout().expect("the list is requested again");
        assert!(due.since(Time::ZERO) * 2 < LISTED_TIME);
        let requests = once.handle_timeout(due);
        assert_eq!(requests, [Action::Answer(server, request.emit())]);
    }

    #[test]
    fn bridges_forward_only_their_groups() {
        let (mut once, [a, _]) = with_two(BRIDGE);
        let content = [Bytes::from_static(b"hello")];
        let carried = once.handle_shout(&Uuid([5; 16]), "chat", &content);
        assert_eq!(carried.len(), 2);
        assert!(
            once.handle_shout(&Uuid([5; 16]), "secret", &content)
                .is_empty()
        );
        let Action::Answer(_, message) = &carried[0] else {
            panic!("other bridges are told");
        };
        let delivered = once.handle_whisper(&a, message, &[]);
        let shout = Action::Shout("chat".into(), content[0].clone());
        assert_eq!(delivered, [shout]);
    }

    #[test]
    fn remote_peers_are_announced_locally() {
        let (mut once, [a, _]) = with_two(BRIDGE);
        let actions = once.handle_local(true, &Uuid([5; 16]), "lamp");
        let Action::Answer(_, message) = &actions[0] else {
            panic!("other bridges are told");
        };
        let delivered = once.handle_whisper(&a, message, &[]);
        assert!(matches!(&delivered[..], [Action::Shout(group, _)] if group == EVERYONE));
    }
}
