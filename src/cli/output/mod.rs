//! Terminal output: results ([`out`]), the picture of the ring ([`picture`]), the progress line
//! ([`progress`]) and the terminal's settings ([`terminal`]).

pub mod out;
pub mod picture;
pub mod progress;
pub mod terminal;
