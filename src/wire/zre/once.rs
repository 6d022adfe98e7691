//! The messages of @Once: single-frame ZRE whispers between bridges and their server.
//!
//! The layout is `AA A2`, id, 01, fields. The protocol has two forms, which share the version
//! number but assign the ids differently. The first form has two messages: a request without
//! fields, and its reply. All other messages belong to the second form.
//!
//! Source: the grammar in @Once's design notes (first form), and the program at-once (second
//! form).

use bytes::Bytes;

use super::ZreError;
use super::field::{FieldReader, FieldWriter};

/// The first two bytes of an @Once whisper.
pub const SIGNATURE: [u8; 2] = [0xaa, 0xa2];
const VERSION: u8 = 1;

/// A message of @Once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// First form: requests the other clients that are connected to the server.
    Ask,
    /// First form: the reply, with `tcp://host:port` of each other client.
    Endpoints(Vec<String>),
    /// The server asks a client to authenticate.
    Challenge {
        /// The mechanisms on offer: `SIMPLE`.
        mechanisms: Vec<String>,
        /// Mechanism-specific data.
        data: String,
    },
    /// The client's response to a challenge.
    Authenticate {
        /// One of the offered mechanisms.
        mechanism: String,
        /// Mechanism-specific data.
        data: String,
    },
    /// The server accepts the client.
    Ok {
        /// The token for further requests to the server.
        token: String,
        /// The secret for messages to other bridges.
        secret: String,
    },
    /// The server refuses the client.
    Nope {
        /// A numeric error code.
        code: u32,
        /// A human-readable reason.
        reason: String,
    },
    /// Second form: requests the other clients that are connected to the server.
    GetEndpoints {
        /// From [`Message::Ok`].
        token: String,
    },
    /// The reply to [`Message::GetEndpoints`].
    ListEndpoints {
        /// The token of the request.
        token: String,
        /// The host of each other client, without a port.
        hosts: Vec<String>,
    },
    /// Between bridges: requests the peers on the other bridge's network.
    GetPeers {
        /// From [`Message::Ok`].
        secret: String,
    },
    /// The reply to [`Message::GetPeers`].
    ListPeers {
        /// The secret of the request.
        secret: String,
        /// The id and name of each peer.
        peers: Vec<(String, String)>,
    },
    /// A whisper (to a peer) or a shout (to a group) for the other network.
    Remote {
        /// True for a shout, false for a whisper.
        is_shout: bool,
        /// From [`Message::Ok`].
        secret: String,
        /// The sending peer.
        from: String,
        /// The receiving peer or group.
        to: String,
        /// At most 255 bytes.
        content: String,
    },
    /// A peer on another network has entered (id 11) or left (id 12).
    RemotePeer {
        /// True if the peer has entered, false if it has left.
        is_there: bool,
        /// From [`Message::Ok`].
        secret: String,
        /// The peer's id.
        peer: String,
        /// The peer's name.
        name: String,
    },
    /// Stops the server of the reference implementation. A board ignores it.
    Stop,
}

impl Message {
    /// Parses a whisper that is addressed to a server or a bridge.
    ///
    /// # Errors
    /// [`ZreError`].
    pub fn read(frame: &[u8]) -> Result<Message, ZreError> {
        let rest = frame.strip_prefix(&SIGNATURE).ok_or(ZreError::Unknown)?;
        let [id, VERSION, rest @ ..] = rest else {
            return Err(ZreError::Unknown);
        };
        let mut fields = FieldReader::new(rest);
        Ok(match id {
            1 if fields.is_empty() => Message::Ask,
            1 => Message::Challenge {
                mechanisms: fields.list(FieldReader::long_string)?,
                data: fields.short_string()?,
            },
            2 => Message::Authenticate {
                mechanism: fields.short_string()?,
                data: fields.short_string()?,
            },
            3 => Message::Ok {
                token: fields.short_string()?,
                secret: fields.short_string()?,
            },
            4 => Message::Nope {
                code: fields.u32()?,
                reason: fields.short_string()?,
            },
            5 => Message::GetEndpoints {
                token: fields.short_string()?,
            },
            6 => Message::ListEndpoints {
                token: fields.short_string()?,
                hosts: fields.list(FieldReader::long_string)?,
            },
            7 => Message::GetPeers {
                secret: fields.short_string()?,
            },
            8 => Message::ListPeers {
                secret: fields.short_string()?,
                peers: fields.list(|fields| Ok((fields.short_string()?, fields.long_string()?)))?,
            },
            9 | 10 => Message::Remote {
                is_shout: *id == 10,
                secret: fields.short_string()?,
                from: fields.short_string()?,
                to: fields.short_string()?,
                content: fields.short_string()?,
            },
            11 | 12 => Message::RemotePeer {
                is_there: *id == 11,
                secret: fields.short_string()?,
                peer: fields.short_string()?,
                name: fields.short_string()?,
            },
            13 => Message::Stop,
            _ => return Err(ZreError::Unknown),
        })
    }

    /// Encodes the message as a frame.
    pub fn emit(&self) -> Bytes {
        let mut out = FieldWriter::new(SIGNATURE, self.id(), VERSION);
        match self {
            Message::Ask | Message::Stop => {}
            Message::Endpoints(endpoints) => out.list(endpoints, |out, it| out.long_string(it)),
            Message::Challenge { mechanisms, data } => {
                out.list(mechanisms, |out, it| out.long_string(it));
                out.short_string(data);
            }
            Message::Authenticate {
                mechanism: a,
                data: b,
            }
            | Message::Ok {
                token: a,
                secret: b,
            } => {
                out.short_string(a);
                out.short_string(b);
            }
            Message::Nope { code, reason } => {
                out.u32(*code);
                out.short_string(reason);
            }
            Message::GetEndpoints { token: it } | Message::GetPeers { secret: it } => {
                out.short_string(it)
            }
            Message::ListEndpoints { token, hosts } => {
                out.short_string(token);
                out.list(hosts, |out, host| out.long_string(host));
            }
            Message::ListPeers { secret, peers } => {
                out.short_string(secret);
                out.list(peers, |out, (peer, name)| {
                    out.short_string(peer);
                    out.long_string(name);
                });
            }
            Message::Remote {
                secret,
                from,
                to,
                content,
                ..
            } => [secret, from, to, content]
                .map(|it| out.short_string(it))
                .into_iter()
                .collect(),
            Message::RemotePeer {
                secret, peer, name, ..
            } => [secret, peer, name]
                .map(|it| out.short_string(it))
                .into_iter()
                .collect(),
        }
        out.finish()
    }

    fn id(&self) -> u8 {
        match self {
            Message::Ask | Message::Challenge { .. } => 1,
            Message::Endpoints(_) | Message::Authenticate { .. } => 2,
            Message::Ok { .. } => 3,
            Message::Nope { .. } => 4,
            Message::GetEndpoints { .. } => 5,
            Message::ListEndpoints { .. } => 6,
            Message::GetPeers { .. } => 7,
            Message::ListPeers { .. } => 8,
            Message::Remote { is_shout, .. } => 9 + u8::from(*is_shout),
            Message::RemotePeer { is_there, .. } => 12 - u8::from(*is_there),
            Message::Stop => 13,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_form_matches_its_grammar() {
        assert_eq!(&Message::Ask.emit()[..], b"\xaa\xa2\x01\x01");
        let answer = Message::Endpoints(vec!["tcp://a:1".into()]);
        assert_eq!(
            &answer.emit()[..],
            b"\xaa\xa2\x02\x01\0\0\0\x01\0\0\0\x09tcp://a:1"
        );
    }

    #[test]
    fn messages_round_trip() {
        let text = |it: &str| it.to_owned();
        let remote = |is_shout| Message::Remote {
            is_shout,
            secret: text("s"),
            from: text("a"),
            to: text("b"),
            content: text("hello"),
        };
        let peer = |is_there| Message::RemotePeer {
            is_there,
            secret: text("s"),
            peer: text("a"),
            name: text("alpha"),
        };
        for message in [
            Message::Ask,
            Message::Challenge {
                mechanisms: vec![text("SIMPLE")],
                data: text(""),
            },
            Message::Authenticate {
                mechanism: text("SIMPLE"),
                data: text("x"),
            },
            Message::Ok {
                token: text("t"),
                secret: text("s"),
            },
            Message::Nope {
                code: 7,
                reason: text("no"),
            },
            Message::GetEndpoints { token: text("t") },
            Message::ListEndpoints {
                token: text("t"),
                hosts: vec![text("10.0.0.1"), text("b")],
            },
            Message::GetPeers { secret: text("s") },
            Message::ListPeers {
                secret: text("s"),
                peers: vec![(text("a"), text("alpha"))],
            },
            remote(true),
            remote(false),
            peer(true),
            peer(false),
            Message::Stop,
        ] {
            assert_eq!(Message::read(&message.emit()), Ok(message));
        }
    }

    #[test]
    fn invalid_whispers_are_refused() {
        for frame in [
            &b"hello"[..],
            b"\xaa\xa2",
            b"\xaa\xa2\x01\x02",
            b"\xaa\xa2\x0e\x01",
        ] {
            assert_eq!(Message::read(frame), Err(ZreError::Unknown));
        }
        let short = b"\xaa\xa2\x05\x01\x09abc";
        assert_eq!(Message::read(short), Err(ZreError::Malformed));
    }
}
