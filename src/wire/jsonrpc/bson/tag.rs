//! The BSON type tags of the elements that JSON can represent.

/// A 64-bit IEEE 754 number.
pub const DOUBLE: u8 = 0x01;
/// Length-prefixed UTF-8.
pub const STRING: u8 = 0x02;
/// An embedded document.
pub const DOCUMENT: u8 = 0x03;
/// A document whose members are named "0", "1" and so on.
pub const ARRAY: u8 = 0x04;
/// Bytes with their length and a subtype.
pub const BINARY: u8 = 0x05;
/// One byte, 0 or 1.
pub const BOOLEAN: u8 = 0x08;
/// Null, which has no payload.
pub const NULL: u8 = 0x0a;
/// A signed 32-bit integer.
pub const INT32: u8 = 0x10;
/// A signed 64-bit integer.
pub const INT64: u8 = 0x12;

/// The generic subtype of binary data.
pub const GENERIC: u8 = 0;
