//! @Once: ZRE networks that are joined by bridges, which meet at a server.
//!
//! This machine has no peers of its own. It is told what the two networks of a board hear: the
//! *wide* one, where bridges and servers are, and the *local* one. It says whom to tell what.
//!
//! A server tells each bridge where the others are. A bridge tells other bridges who is on its
//! local network, tells that network who is on theirs, and carries what is said in some groups.
//!
//! A bridge takes lists of hosts from its configured servers only. A list expires, so the bridge
//! asks for it again periodically.
//!
//! Distress: everything here is plain text and proves nothing, as in the program at-once. It is for
//! a LAN or a VPN. Nothing that is said here is taken for an order.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use roundel_base::endpoint::SocketAddr;
use roundel_base::limit;
use roundel_base::table::Table;
use roundel_base::time::Time;
use roundel_wire::zre::Uuid;
use roundel_wire::zre::once::Message;

/// Clients of the reference ask nothing before they were challenged. They are after this.
const CHALLENGE_TIME: Duration = Duration::from_secs(1);
/// A listed host is invited for this long after the last list that named it.
pub const LISTED_TIME: Duration = Duration::from_secs(90);
/// A bridge asks its servers for their lists this often.
const REFRESH_PERIOD: Duration = Duration::from_secs(30);
/// The mechanism that everybody has.
const MECHANISM: &str = "SIMPLE";
/// Bridges tell their local network of remote peers in this group.
pub const EVERYONE: &str = "everyone";

/// Whom to tell what.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A peer of the wide network.
    Answer(Uuid, Bytes),
    /// A group of the local network.
    Shout(String, Bytes),
    /// A peer of the local network, by its id as text.
    Whisper(String, Bytes),
    /// Send beacons to this host until it says HELLO, for [`LISTED_TIME`] at most.
    Invite(String),
}

#[derive(Debug)]
struct Guest {
    endpoint: SocketAddr,
    since: Time,
    /// It has asked something, or was challenged.
    has_spoken: bool,
    /// It is one of this bridge's configured servers.
    is_server: bool,
    /// The token that this server gave, with which its list is requested.
    token: Option<String>,
    refresh_at: Time,
}

/// The roles of this board.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    /// It tells bridges of each other.
    pub server: bool,
    /// It joins its local network to others.
    pub bridge: bool,
}

/// The machine.
#[derive(Debug)]
pub struct Once {
    roles: Roles,
    /// Groups whose shouts are carried.
    carry: Vec<String>,
    /// The name under which this board's tokens and secrets go. They protect nothing.
    name: String,
    guests: Table<Uuid, Guest>,
    /// From the server that this bridge has joined.
    secret: String,
}

impl Once {
    /// For the board whose peer on the wide network is `me`.
    pub fn new(roles: Roles, carry: Vec<String>, me: Uuid) -> Self {
        Once {
            roles,
            carry,
            name: me.to_string(),
            guests: Table::new(),
            secret: String::new(),
        }
    }

    /// A peer of the wide network is there. A bridge asks it who is on its own one.
    pub fn handle_enter(&mut self, now: Time, id: Uuid, endpoint: SocketAddr) -> Vec<Action> {
        let guest = Guest {
            endpoint,
            since: now,
            has_spoken: !self.roles.server,
            is_server: false,
            token: None,
            refresh_at: now + REFRESH_PERIOD,
        };
        self.guests.insert(id, guest);
        let secret = self.secret.clone();
        let ask = self.roles.bridge.then_some(Message::GetPeers { secret });
        ask.map(|ask| Action::Answer(id, ask.emit()))
            .into_iter()
            .collect()
    }

    /// Marks a peer that has entered as one of this bridge's configured servers.
    pub fn handle_server(&mut self, id: &Uuid) {
        if let Some(guest) = self.guests.get_mut(id) {
            guest.is_server = self.roles.bridge;
        }
    }

    /// It has gone.
    pub fn handle_exit(&mut self, id: &Uuid) {
        self.guests.remove(id);
    }

    /// A peer of the wide network whispers. `local` are the peers of the local one, id and name.
    pub fn handle_whisper(
        &mut self,
        from: &Uuid,
        frame: &[u8],
        local: &[(String, String)],
    ) -> Vec<Action> {
        let Ok(message) = Message::read(frame) else {
            return Vec::new();
        };
        let Some(guest) = self.guests.get_mut(from) else {
            return Vec::new();
        };
        // What bridges and servers send unasked is no request to this server.
        guest.has_spoken |= !matches!(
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
                let hosts = self.other_hosts(from);
                answer(Message::ListEndpoints { token, hosts })
            }
            Message::Challenge { .. } if guest.is_server => answer(Message::Authenticate {
                mechanism: MECHANISM.to_owned(),
                data: String::new(),
            }),
            Message::Ok { token, secret } if guest.is_server => {
                self.secret = secret;
                guest.token = Some(token.clone());
                answer(Message::GetEndpoints { token })
            }
            Message::ListEndpoints { hosts, .. } if guest.is_server => {
                hosts.into_iter().map(Action::Invite).collect()
            }
            Message::GetPeers { secret } if self.roles.bridge => answer(Message::ListPeers {
                secret,
                peers: local.to_vec(),
            }),
            Message::ListPeers { peers, secret } if self.roles.bridge => {
                let told = |(peer, name)| remote(true, &secret, peer, name);
                peers.into_iter().map(told).collect()
            }
            Message::RemotePeer {
                is_there,
                secret,
                peer,
                name,
            } if self.roles.bridge => vec![remote(is_there, &secret, peer, name)],
            Message::Remote {
                is_shout,
                to,
                content,
                ..
            } if self.roles.bridge => match is_shout {
                true if self.carry.contains(&to) => vec![Action::Shout(to, content.into())],
                true => Vec::new(),
                false => vec![Action::Whisper(to, content.into())],
            },
            _ => Vec::new(),
        }
    }

    /// A peer of the local network came or went: other bridges are told.
    pub fn handle_local(&self, is_there: bool, peer: &Uuid, name: &str) -> Vec<Action> {
        self.tell_bridges(&Message::RemotePeer {
            is_there,
            secret: self.secret.clone(),
            peer: peer.to_string(),
            name: name.to_owned(),
        })
    }

    /// A peer of the local network shouts.
    pub fn handle_shout(&self, from: &Uuid, group: &str, content: &[Bytes]) -> Vec<Action> {
        let [content] = content else {
            return Vec::new();
        };
        if !self.carry.iter().any(|it| it == group) || content.len() > usize::from(u8::MAX) {
            return Vec::new();
        }
        self.tell_bridges(&Message::Remote {
            is_shout: true,
            secret: self.secret.clone(),
            from: from.to_string(),
            to: group.to_owned(),
            content: String::from_utf8_lossy(content).into_owned(),
        })
    }

    /// Challenges those that wait for it, and asks servers for their lists again.
    pub fn handle_timeout(&mut self, now: Time) -> Vec<Action> {
        let challenge = Message::Challenge {
            mechanisms: vec![MECHANISM.to_owned()],
            data: String::new(),
        };
        let mut told = Vec::new();
        for (id, guest) in self.guests.iter_mut() {
            if !guest.has_spoken && now.since(guest.since) >= CHALLENGE_TIME {
                guest.has_spoken = true;
                told.push(Action::Answer(*id, challenge.emit()));
            }
            if let Some(token) = guest.token.as_ref().filter(|_| guest.refresh_at <= now) {
                let token = token.clone();
                guest.refresh_at = now + REFRESH_PERIOD;
                told.push(Action::Answer(*id, Message::GetEndpoints { token }.emit()));
            }
        }
        told
    }

    /// When [`Once::handle_timeout`] is due next.
    pub fn poll_timeout(&self) -> Option<Time> {
        let waiting = self.guests.values().filter(|guest| !guest.has_spoken);
        let challenges = waiting.map(|guest| guest.since + CHALLENGE_TIME);
        let servers = self.guests.values().filter(|guest| guest.token.is_some());
        challenges.chain(servers.map(|it| it.refresh_at)).min()
    }

    /// Each host once, and no more than a list may hold: a bridge refuses a longer one.
    fn other_hosts(&self, but: &Uuid) -> Vec<String> {
        let hosts: BTreeSet<_> = self.others(but).map(|it| it.ip()).collect();
        let hosts = hosts.iter().take(limit::ZRE_LIST_MAX);
        hosts.map(ToString::to_string).collect()
    }

    fn others(&self, but: &Uuid) -> impl Iterator<Item = SocketAddr> {
        let others = self.guests.iter().filter(move |(id, _)| *id != but);
        others.map(|(_, guest)| guest.endpoint)
    }

    fn tell_bridges(&self, message: &Message) -> Vec<Action> {
        let bridges = self.guests.keys().filter(|_| self.roles.bridge);
        bridges
            .map(|id| Action::Answer(*id, message.emit()))
            .collect()
    }
}

/// The local network is told of a peer of another one.
fn remote(is_there: bool, secret: &str, peer: String, name: String) -> Action {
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
            let asked = once.handle_enter(Time::ZERO, *id, endpoint.parse().unwrap());
            assert_eq!(asked.len(), usize::from(roles.bridge));
        }
        (once, ids)
    }

    #[test]
    fn server_tells_of_everybody_but_the_asker_in_both_forms() {
        let (mut once, [a, b]) = with_two(SERVER);
        let said = once.handle_whisper(&a, &Message::Ask.emit(), &[]);
        let others = Message::Endpoints(vec!["tcp://10.0.0.2:4002".into()]);
        assert_eq!(said, [Action::Answer(a, others.emit())]);
        let token = "t".to_owned();
        let ask = Message::GetEndpoints {
            token: token.clone(),
        };
        let hosts = vec!["10.0.0.1".into()];
        let list = Message::ListEndpoints { token, hosts }.emit();
        assert_eq!(
            once.handle_whisper(&b, &ask.emit(), &[]),
            [Action::Answer(b, list)]
        );
    }

    #[test]
    fn whoever_asks_nothing_is_challenged_once() {
        let (mut once, [a, b]) = with_two(SERVER);
        once.handle_whisper(&a, &Message::Ask.emit(), &[]);
        let secret = String::new();
        once.handle_whisper(&b, &Message::GetPeers { secret }.emit(), &[]);
        assert!(once.handle_timeout(Time::ZERO).is_empty());
        let later = once.poll_timeout().expect("the other one waits");
        let told = once.handle_timeout(later);
        assert!(matches!(&told[..], [Action::Answer(to, _)] if *to == b));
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
        let [Action::Answer(_, said)] = &once.handle_whisper(&a, &challenge.emit(), &[])[..] else {
            panic!("one answer");
        };
        assert!(matches!(
            Message::read(said),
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
        let ask = Message::GetEndpoints {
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
        let asked = once.handle_timeout(due);
        assert_eq!(asked, [Action::Answer(server, ask.emit())]);
    }

    #[test]
    fn bridges_carry_their_groups_and_no_others() {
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
        let heard = once.handle_whisper(&a, message, &[]);
        let shout = Action::Shout("chat".into(), content[0].clone());
        assert_eq!(heard, [shout]);
    }

    #[test]
    fn local_network_hears_of_remote_peers() {
        let (mut once, [a, _]) = with_two(BRIDGE);
        let told = once.handle_local(true, &Uuid([5; 16]), "lamp");
        let Action::Answer(_, message) = &told[0] else {
            panic!("other bridges are told");
        };
        let heard = once.handle_whisper(&a, message, &[]);
        assert!(matches!(&heard[..], [Action::Shout(group, _)] if group == EVERYONE));
    }
}
