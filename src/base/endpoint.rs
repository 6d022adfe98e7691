//! Network addresses of boards, and the names of boards and clusters.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use std::net::{IpAddr, SocketAddr};

use super::limit;

/// Returns the same host with another port. An IPv6 address keeps its scope, without which a
/// link-local one cannot be reached.
pub fn with_port(mut address: SocketAddr, port: u16) -> SocketAddr {
    address.set_port(port);
    address
}

/// A board's or a cluster's name: 1 to 63 bytes, ASCII letters, digits, `-`, `_` and `.`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Name(String);

impl Name {
    /// Returns the name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The reason why a text is not a valid name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// Empty, or longer than 63 bytes.
    #[error("a name must have 1 to {max} characters; got {0}", max = limit::NAME_BYTES_MAX)]
    Length(usize),
    /// A character that SSDP headers, file names or terminals could mistake.
    #[error("a name may contain only the letters a to z, digits, '-', '_' and '.'; got {0:?}")]
    Character(char),
}

impl FromStr for Name {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        if text.is_empty() || text.len() > limit::NAME_BYTES_MAX {
            return Err(NameError::Length(text.len()));
        }
        match text
            .chars()
            .find(|c| !c.is_ascii_alphanumeric() && !"-_.".contains(*c))
        {
            Some(c) => Err(NameError::Character(c)),
            None => Ok(Name(text.to_owned())),
        }
    }
}

impl TryFrom<String> for Name {
    type Error = NameError;
    fn try_from(text: String) -> Result<Self, NameError> {
        text.parse()
    }
}

impl From<Name> for String {
    fn from(name: Name) -> String {
        name.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_port_keeps_the_scope_of_a_link_local_address() {
        let remote = "[fe80::1%2]:40328".parse().unwrap();
        assert_eq!(with_port(remote, 38_400).to_string(), "[fe80::1%2]:38400");
    }
}
