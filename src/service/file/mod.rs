//! What every front end for files shares.

mod access;

pub(crate) use access::object_url;
