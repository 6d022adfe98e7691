//! Sites: pairing with other rings, their rights, calls across links, and copies.
//!
//! Sites and copies are definitions of the program, so every board knows them. One board of a ring
//! has the link to a site. It makes the copies, and the other boards forward calls to it.
//! `runtime/site` owns the connections, and runs the tasks of each link.
//!
//! | Module | Purpose |
//! |---|---|
//! | `definition` | sites and copies as the program stores them |
//! | `method`, `pairing`, `copy` | the JSON-RPC methods; `pairing` also answers greetings |
//! | `link` | a link as its tasks share it |
//! | `session` | opens and closes links, keeps their hellos current, and passes shouts on |
//! | `request` | calls at a site, and the requests of a site |
//! | `copier` | runs the passes of a link's copies when they are due |
//! | `state` | the links and the status of copies on this board |
//! | `view` | what this board knows of all links of its ring; which board dials |
//! | `report` | the result of `get_sites`, and the problems for `status` |
//! | `council` | the keys on which several sites agree |

mod copier;
mod copy;
mod council;
mod definition;
mod link;
mod method;
mod pairing;
mod report;
mod request;
mod session;
mod state;
mod view;

pub use definition::Site;
pub use link::SiteLink;
pub(crate) use state::SiteState;
pub use state::{Destination, Dialer};
