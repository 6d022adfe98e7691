//! What the last release, 0.2.0, needs in a hello, and how its own is recognised. A release that no
//! longer works beside it can drop all of this but [`lists_protocol`], which reads stored contacts.
//!
//! That release has a number for each group of messages. It lists those up to 7 in the hello, and
//! those from 4 on in its version string, as in `0.2.0+3fa9c1d+p4.5.6.7.8.9.10`.

use roundel_base::member::Contact;

/// The highest protocol of the last release.
const PROTOCOL: u8 = 10;

/// Returns the numbers without which it would not encrypt a link, or would send fewer messages. It
/// takes a board that lists 3 for one that is not raised.
pub(crate) fn versions(is_raised: bool) -> &'static [u8] {
    match is_raised {
        false => &[3, 5, 6],
        true => &[5, 6],
    }
}

/// Returns the version string for this board's contact.
pub(crate) fn version_string(release: &str) -> String {
    format!("{release}{}4.5.6.7.8.9.10", Contact::PROTOCOLS_MARK)
}

/// Returns whether the board ran a release before the last one when it made this contact.
pub(crate) fn predates_last_release(contact: &Contact) -> bool {
    !lists_protocol(contact, PROTOCOL)
}

/// Returns whether the board cannot parse the messages that this release has added.
pub(crate) fn is_last_release(contact: &Contact) -> bool {
    contact.version.starts_with("0.2.") || predates_last_release(contact)
}

/// Returns whether a contact's version string lists a protocol.
pub(super) fn lists_protocol(contact: &Contact, protocol: u8) -> bool {
    let parts = contact.version.rsplit_once(Contact::PROTOCOLS_MARK);
    parts.is_some_and(|(_, list)| list.split('.').any(|it| it.parse() == Ok(protocol)))
}
