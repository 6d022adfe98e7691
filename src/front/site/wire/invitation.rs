//! Invitations, and the addresses at which a site is reached.
//!
//! An invitation is `roundel-site-1:` and the Base64url of its fields in postcard, followed by the
//! first four bytes of their SHA-256. That checksum tells a mistyped invitation from a used one.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::site::{ADDRESSES_MAX, BOARDS_MAX, SiteName, TEXT_BYTES_MAX};

/// The text before the version of an invitation.
const SCHEME: &str = "roundel-site-";
const CHECKSUM_BYTES: usize = 4;
/// Bytes of the text of an invitation, including any white space that a mail program has added.
const INVITATION_BYTES_MAX: usize = 8 * 1_024;

/// A host name or IP address, and a TCP port. Its text form is `HOST:PORT` or `[IPV6]:PORT`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// The port; never 0.
    pub port: u16,
}

/// The text is not an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "an address is a host name or an IP address with an optional port; write it like \
     home.example.net:38480, without http://"
)]
pub struct AddressError;

impl Address {
    /// Parses the text form. Without a port, the address has `default_port`.
    ///
    /// # Errors
    /// [`AddressError`].
    pub fn parse(text: &str, default_port: u16) -> Result<Self, AddressError> {
        let (host, port) = match text.rsplit_once(':') {
            _ if text.ends_with(']') || text.parse::<IpAddr>().is_ok() => (text, default_port),
            Some((host, port)) => (host, port.parse().map_err(|_| AddressError)?),
            None => (text, default_port),
        };
        let bare = host
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'));
        let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        let is_name = (1..=TEXT_BYTES_MAX).contains(&host.len()) && host.bytes().all(is_name_byte);
        let host = bare.unwrap_or(host).to_owned();
        match port != 0 && (is_name || host.parse::<Ipv6Addr>().is_ok()) {
            true => Ok(Address { host, port }),
            false => Err(AddressError),
        }
    }
}

impl TryFrom<String> for Address {
    type Error = AddressError;

    fn try_from(text: String) -> Result<Self, AddressError> {
        Address::parse(&text, 0)
    }
}

impl From<Address> for String {
    fn from(address: Address) -> String {
        address.to_string()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// Everything that a ring needs to pair with the one that invited it. It has no `Debug`, which
/// keeps the secret out of logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// The secret, which is valid once.
    pub secret: [u8; 16],
    /// The name that the inviting ring suggests for itself.
    pub name: SiteName,
    /// The boards of the inviting ring.
    pub boards: Vec<Id>,
    /// The addresses of that ring, or of its server.
    pub addresses: Vec<Address>,
    /// The ticket under which the server knows the ring, if the addresses are a server's.
    pub ticket: Option<Id>,
}

/// The reason why a text is not an invitation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvitationError {
    /// The text is incomplete or was changed.
    #[error(
        "the invitation is mistyped or incomplete; copy all of it again, from \"{SCHEME}1:\" to \
         its end"
    )]
    Mistyped,
    /// The invitation has another version.
    #[error("a newer release made this invitation; update this ring")]
    Version,
}

impl Invitation {
    /// Returns the text form.
    pub fn to_text(&self) -> String {
        let mut bytes = postcard::to_vec(self).expect("postcard can encode an invitation");
        let checksum = Id::of(&bytes);
        bytes.extend_from_slice(&checksum.as_bytes()[..CHECKSUM_BYTES]);
        format!("{SCHEME}1:{}", URL_SAFE_NO_PAD.encode(bytes))
    }

    /// Parses the text form. Line breaks, quotation marks and whatever else a mail or chat program
    /// may have put into or around it are ignored.
    ///
    /// # Errors
    /// Any [`InvitationError`].
    pub fn parse(text: &str) -> Result<Self, InvitationError> {
        let is_kept =
            |character: &char| character.is_ascii_alphanumeric() || "-_:".contains(*character);
        let text: String = (text.chars().take(INVITATION_BYTES_MAX).filter(is_kept)).collect();
        let versioned = text
            .split_once(SCHEME)
            .and_then(|(_, rest)| rest.split_once(':'));
        match versioned {
            Some(("1", encoded)) => Invitation::decode(encoded).ok_or(InvitationError::Mistyped),
            Some((version, _)) if version.parse::<u8>().is_ok() => Err(InvitationError::Version),
            _ => Err(InvitationError::Mistyped),
        }
    }

    fn decode(encoded: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(encoded).ok()?;
        let (fields, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
        let invitation: Invitation = postcard::from_bytes(fields).ok()?;
        let is_valid = Id::of(fields).as_bytes().starts_with(checksum)
            && (1..=BOARDS_MAX).contains(&invitation.boards.len())
            && (1..=ADDRESSES_MAX).contains(&invitation.addresses.len());
        is_valid.then_some(invitation)
    }
}
