//! The `roundel` executable: passes its arguments to [`roundel::cli`] and exits with the resulting
//! code.
//!
//! A board also starts this executable to run scripts. It then acts only as a worker.

use std::process::ExitCode;

use roundel_runtime::allocator::{self, Allocator};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

// SAFETY: the C library calls each function in this section once, before `main`.
#[unsafe(link_section = ".init_array")]
#[used]
static CONSTRUCTOR: extern "C" fn() = allocator::configure;

fn main() -> ExitCode {
    roundel::runtime::worker::inside::serve_if_asked();
    // A panic means a broken invariant, so abort the process even in builds that unwind.
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        previous_hook(info);
        std::process::abort();
    }));
    roundel::cli::main(std::env::args_os())
}
