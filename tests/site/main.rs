//! Sites in virtual time: the link machine, and seeded worlds in which one ring copies another.
//!
//! A world runs the real passes, responses and links. Each ring is a small model (`ring`), because
//! real boards are too slow for thousands of worlds.
//!
//! | Module | Purpose |
//! |---|---|
//! | `ring`, `source`, `line` | the parts of a world |
//! | `world` | runs passes step by step |
//! | `oracle` | checks each write of a pass |
//! | `seed` | draws a world and its faults from a seed; the mutants |
//! | `copy`, `link`, `fuzz` | tests of single cases, and of the fuzz targets |
//! | `council` | runs the fuzz targets of the council, whose worlds are unit tests |

#[path = "../fuzz/council.rs"]
mod council_target;
#[path = "../fuzz/site.rs"]
mod target;

mod copy;
mod council;
mod fuzz;
mod line;
mod link;
mod loss;
mod oracle;
mod ring;
mod seed;
mod source;
mod world;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
