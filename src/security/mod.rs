//! L1: cryptographic primitives, wrapped so that the state machines use typed values rather than a
//! particular library.

pub mod cipher;
pub mod hkdf;
pub mod hmac;
pub mod identity;
pub mod key;
pub mod password;
pub mod rnd1;
pub mod seal;
pub mod sigv4;
pub mod spake2;
pub mod token;
pub mod window;
