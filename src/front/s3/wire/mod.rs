//! Amazon S3's REST API: requests as typed operations, their framing, and the XML documents.
//!
//! A request is parsed in steps, so that nothing but its credentials is interpreted before its
//! signature is verified: [`Head`], then [`Authorization`], then [`Operation`] and [`Payload`]. A
//! parameter or header field that would change the result and is not supported is refused with
//! [`Code::NotImplemented`], and never ignored.
//!
//! Source: the Amazon S3 API Reference, version 2006-03-01.

mod authorization;
pub mod checksum;
pub mod chunked;
pub mod document;
mod error;
mod field;
mod head;
mod list;
mod operation;
mod payload;
pub mod xml;

pub use authorization::{Authorization, is_signed};
pub use error::{Code, Error, quoted};
pub use field::{CopySource, WriteCondition, check_version};
pub use head::Head;
pub use list::{ListKind, ListQuery};
pub use operation::{BucketOperation, CompleteRequest, ObjectOperation, Operation, Setting};
pub use payload::{Framing, Payload};
pub use roundel_wire::date;
