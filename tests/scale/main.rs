//! Large rings in mode `partial`, in one process: Zave's invariant under churn, and the lookup
//! statistics of 10,000 boards (300 with debug assertions, which are slow). The failure detector is
//! an oracle: a request to a dead board fails at once.

mod churn;
mod large;
mod survey;
mod world;
