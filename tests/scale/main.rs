//! Large rings in mode `partial`, in one process: Zave's invariant under churn, and the lookup
//! statistics of thousands of boards. The failure detector is an oracle: a request to a dead board
//! fails at once.

mod churn;
mod large;
mod survey;
mod world;
