//! The council: rings in different homes that agree on keys, operated with the manual's commands.

mod agreement;
mod member;
mod membership;
mod outsider;
mod proof;
