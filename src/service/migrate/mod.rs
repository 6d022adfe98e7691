//! What earlier releases have stored in another form.

pub(crate) mod problem;
