//! The forms of earlier releases: all that they have stored, and the hello of the last one.

pub(crate) mod appended;
pub(crate) mod hello;
pub(crate) mod roster;
pub(crate) mod zone;

use roundel_base::member::Contact;

/// Returns whether the release that made this stored contact kept to the mandate in a ring of two.
pub(crate) fn knew_mandates(contact: &Contact) -> bool {
    hello::lists_protocol(contact, 8)
}

/// Returns whether these bytes are the mark that releases up to 0.2.0 store after some definitions.
pub(crate) fn is_definition_trailer(rest: &[u8]) -> bool {
    rest == [5]
}
