//! Layer L4: all I/O. No other layer owns sockets, files, clocks, threads or processes.

pub mod alarm;
pub mod allocator;
pub mod background;
pub mod block_pool;
pub mod certificate;
pub mod client;
pub mod counters;
pub mod datadir;
mod dealer;
mod decube;
pub mod device;
pub mod discovery;
pub mod door;
pub mod driver;
#[doc(hidden)]
pub mod erasure;
pub mod executable;
#[doc(hidden)]
pub mod free_space;
mod gateway;
pub mod gena;
pub mod http;
pub mod httpmu;
pub mod identity;
pub mod interface;
pub mod keyring;
mod machine;
pub mod mdns;
#[cfg(any(target_env = "musl", test))]
mod memory_compare;
pub mod memorydir;
mod offload;
pub mod opening;
pub mod origin;
mod overwrite;
pub mod owner;
mod post;
pub mod privilege;
pub mod probe;
mod rate;
pub mod reception;
pub mod relay;
mod router;
mod share;
mod small_heap;
pub mod store;
pub mod stream;
mod thread_cache;
pub mod tls;
pub mod udp;
pub mod update;
pub mod worker;
mod zmtp;
pub mod zre;

// Released names, kept for programs that use them.
pub use self::executable as program;
#[doc(hidden)]
#[doc(hidden)]
pub use gateway::default_routes;
