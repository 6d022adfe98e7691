//! Opens a restic repository with its password, so that the owner takes files from the web page.
//! A part of an encrypted off-site copy opens in the same way, as `BUCKET/.encrypted`.
//!
//! This front end never writes. Each request runs on a thread of its own at low priority, and a
//! board on which no backup is open holds nothing. `docs/developing/http.md` lists the requests.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`wire`] | the format of a repository |
//! | `route`, `request`, `response`, `error` | HTTP |
//! | `unlock`, `session` | the password; the backups that are open |
//! | `store`, `repository`, `table` | the files in the ring; snapshots and the index |
//! | `pack`, `blob` | blocks, blobs and trees |
//! | `copy` | an encrypted copy |
//! | `backup`, `day`, `reader`, `walk` | the days, folders and files of either kind |
//! | `listing`, `search` | days, folders, versions and names |
//! | `download`, `archive` | a file; a folder as a ZIP archive |

mod archive;
mod backup;
mod blob;
mod copy;
mod day;
mod download;
mod error;
mod listing;
mod pack;
mod reader;
mod repository;
mod request;
mod response;
mod route;
mod search;
mod session;
mod store;
mod table;
mod unlock;
mod walk;
pub mod wire;

use std::sync::{Arc, Mutex};

use tokio::sync::Semaphore;

use roundel_script::BoxFuture;
use roundel_service::Service;
use roundel_service::front::{FrontEnd, Resources, StreamRoute};

/// The start of every path.
const ROOT: &str = "/backups/";
/// Files and archives that are sent at the same time. Each holds about 10 MB.
const DOWNLOADS_MAX: usize = 6;
/// The same for all other reads, so that a paused download does not stop the page.
const LISTINGS_MAX: usize = 3;

/// The open backups of one board, and the limits on their requests.
pub struct ResticFrontEnd {
    sessions: session::Sessions,
    attempts: Mutex<unlock::Attempts>,
    /// One password is tried at a time, since that takes up to 128 MiB.
    openings: Arc<Semaphore>,
    downloads: Arc<Semaphore>,
    listings: Arc<Semaphore>,
}

impl Default for ResticFrontEnd {
    fn default() -> Self {
        ResticFrontEnd {
            sessions: session::Sessions::default(),
            attempts: Mutex::new(unlock::Attempts::new()),
            openings: Arc::new(Semaphore::new(1)),
            downloads: Arc::new(Semaphore::new(DOWNLOADS_MAX)),
            listings: Arc::new(Semaphore::new(LISTINGS_MAX)),
        }
    }
}

impl FrontEnd for ResticFrontEnd {
    fn stream_routes(&self) -> &'static [StreamRoute] {
        const BACKUPS: StreamRoute = StreamRoute::new(
            |_, target| target.starts_with(ROOT),
            |service, request| Box::pin(route::handle(service, request)),
        );
        &[BACKUPS]
    }

    fn start(&self, service: Service, _: &Resources<'_>) -> Option<BoxFuture<'static, ()>> {
        Some(Box::pin(async move {
            let state: &ResticFrontEnd = service.front_ends().get();
            state.sessions.keep(&service).await;
        }))
    }
}
