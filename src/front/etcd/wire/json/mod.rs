//! The JSON form of the messages, as etcd's gateway reads and writes it.
//!
//! Both directions translate between JSON and protobuf, guided by a message's schema. So the
//! gateway shares its decoder and its limits with gRPC.
//!
//! | Type | Written as | Also read as |
//! |---|---|---|
//! | field name | etcd's own: `range_end`, `ID` | lowerCamelCase: `rangeEnd` |
//! | 64-bit number | a string | a number |
//! | enumeration | its name | its number |
//! | bytes | Base64 | the URL alphabet; without padding; with line breaks |
//! | default value | omitted | `null` |
//!
//! Unknown fields are ignored.

mod read;
mod write;

pub use read::frames_from_json;
