//! Answers the requests below `/backups/`, which only the logged-in owner may make.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use roundel_base::sync::lock;
use roundel_base::time::WallTime;
use roundel_proto::schedule::zone;
use roundel_service::file::zip::Recipient;
use roundel_service::http::guard::{check_head, check_json};
use roundel_service::owner::OwnerSession;
use roundel_service::principal::{Refusal, refuse};
use roundel_service::stream::{StreamAnswer, StreamRequest};
use roundel_service::{Service, race};

use crate::archive::Archive;
use crate::backup::Backup;
use crate::copy::EncryptedCopy;
use crate::day::Day;
use crate::download::Download;
use crate::error::Error;
use crate::reader::Reader;
use crate::repository::Repository;
use crate::request::{Query, read_password};
use crate::response::{Response, respond};
use crate::session::Session;
use crate::store::Store;
use crate::unlock::unlock;
use crate::wire::cipher::Key;
use crate::{ROOT, ResticFrontEnd, listing, search};

/// A request waits this long for one of the others to end.
const WAIT_TIME_MAX: Duration = Duration::from_secs(30);

/// The kinds of read requests for an open backup.
enum Read {
    Days,
    Folder,
    Search,
    Versions,
    File {
        range: Option<String>,
        if_range: Option<String>,
        is_head: bool,
    },
    Archive(Recipient),
}

/// What a password has unlocked. A repository loads its index only once there is room for it.
enum Unlocked {
    Restic(Store, Key),
    Copy(Arc<EncryptedCopy>),
}

/// A request of the owner.
struct Call<'a> {
    service: &'a Service,
    state: &'a ResticFrontEnd,
    owner: OwnerSession,
    query: Query,
}

pub(crate) async fn handle(
    service: &Service,
    mut request: StreamRequest,
) -> Result<StreamAnswer, Refusal> {
    let fields = check_head(service, &request.head)?;
    let owner = service.owner_session(&request.head)?;
    let name = request.path_and_query().0[ROOT.len()..].to_owned();
    let methods = match name.as_str() {
        "open" | "close" => "POST",
        "file" => "GET, HEAD",
        "state" | "days" | "folder" | "search" | "versions" | "zip" => "GET",
        _ => return refuse(404, "there is no such path; open Backups on the web page"),
    };
    if !methods.split(", ").any(|it| it == request.head.method) {
        return Ok(service.not_allowed(methods).into());
    } else if methods == "POST" {
        check_json(fields)?;
    }
    (service.admit(&request, true).await).or_else(|it| refuse(it.status(), it.to_string()))?;
    request.account.release_permit();
    let answer = match answer(service, owner, &name, &mut request).await {
        Ok(answer) => answer,
        Err(error) => {
            let answer =
                StreamAnswer::from(service.refuse_with(error.status(), &error.to_string()));
            match error {
                Error::Range(size) => answer.with("content-range", format!("bytes */{size}")),
                _ => answer,
            }
        }
    };
    // A file from a backup must neither run with the board's origin, nor stay in a cache.
    Ok(answer
        .with("content-security-policy", "sandbox")
        .with("x-content-type-options", "nosniff")
        .with("cross-origin-resource-policy", "same-origin")
        .with("cache-control", "no-store"))
}

async fn answer(
    service: &Service,
    owner: OwnerSession,
    name: &str,
    request: &mut StreamRequest,
) -> Result<StreamAnswer, Error> {
    let call = Call {
        service,
        state: service.front_ends().get(),
        owner,
        query: Query::parse(request.path_and_query().1)?,
    };
    let read = match name {
        "open" => return call.open(request).await,
        "close" => return call.close(),
        "state" => return Ok(call.describe()),
        "days" => Read::Days,
        "folder" => Read::Folder,
        "search" => Read::Search,
        "versions" => Read::Versions,
        "zip" => {
            let (system, zone) = (call.query.system.as_deref(), call.query.zone.as_deref());
            Read::Archive(Recipient::of(service, request, system, zone)?)
        }
        _ => Read::File {
            range: request.header("range").map(Into::into),
            if_range: request.header("if-range").map(Into::into),
            is_head: request.head.method == "HEAD",
        },
    };
    call.read(read).await
}

impl Call<'_> {
    fn session(&self) -> Option<Arc<Session>> {
        self.state.sessions.find(&self.owner, &self.query.place)
    }

    /// Does not count as use, because the page asks for it periodically.
    fn describe(&self) -> StreamAnswer {
        let state = self.session().map_or(
            json!({"open": false}),
            |it| json!({"open": true, "downloads": it.downloads(), "failures": it.failures()}),
        );
        StreamAnswer::new(200, "application/json", state.to_string())
    }

    fn close(&self) -> Result<StreamAnswer, Error> {
        match self.session() {
            Some(it) if it.downloads() > 0 && !self.query.is_forced => Err(Error::Downloading),
            session => {
                session.inspect(|it| self.state.sessions.close(it));
                Ok(self.describe())
            }
        }
    }

    async fn open(self, request: &mut StreamRequest) -> Result<StreamAnswer, Error> {
        let password = read_password(request).await?;
        let permit = self.wait_for(&self.state.openings).await?;
        lock(&self.state.attempts).check(self.service.now().time)?;
        let (service, owner, place) = (self.service.clone(), self.owner, self.query.place);
        let work = async move |response: &mut Response| {
            let (state, _permit) = (service.front_ends().get::<ResticFrontEnd>(), permit);
            let store = Store::new(&service, place.clone());
            let unlocked = match place.is_copy() {
                true => (EncryptedCopy::unlock(store, &password).await)
                    .map(Arc::new)
                    .map(Unlocked::Copy),
                false => (unlock(&store, &password).await).map(|it| Unlocked::Restic(store, it)),
            };
            drop(password);
            if matches!(unlocked, Err(Error::WrongPassword | Error::WrongSecret)) {
                lock(&state.attempts).count_failure(service.now().time);
            }
            let unlocked = unlocked?;
            if state.sessions.find(&owner, &place).is_none() {
                state.sessions.make_room()?;
                let backup = match unlocked {
                    Unlocked::Copy(copy) => Backup::Copy(copy),
                    Unlocked::Restic(store, key) => {
                        Backup::Restic(Arc::new(Repository::open(store, key).await?))
                    }
                };
                state.sessions.add(owner, place, backup);
            }
            response.begin(StreamAnswer::new(200, "application/json", ""));
            response.line(&json!({"open": true})).await;
            Ok(())
        };
        respond(work, std::future::pending(), || {}).await
    }

    async fn read(self, read: Read) -> Result<StreamAnswer, Error> {
        self.session().ok_or(Error::NotOpen)?.touch();
        let permit = match read {
            Read::File { .. } | Read::Archive(_) => self.wait_for(&self.state.downloads).await?,
            _ => self.wait_for(&self.state.listings).await?,
        };
        let (session, query) = (self.session().ok_or(Error::NotOpen)?, self.query);
        let (closed, used) = (session.closed(), session.clone());
        let work = async move |response: &mut Response| {
            let is_saved = query.is_download || matches!(read, Read::Archive(_));
            let _held = (permit, is_saved.then(|| session.begin_download()));
            let Err(mut error) = run(&session, &query, read, response).await else {
                return Ok(());
            };
            if let Ok(day) = query.day() {
                if error.is_damage() && session.backup.has_expired(day).await {
                    error = Error::NoSuchDay;
                }
                if (is_saved && !matches!(error, Error::Range(_))) || error.is_damage() {
                    session.note_failure(day, query.path.as_deref().unwrap_or_default(), &error);
                }
            }
            Err(error)
        };
        respond(work, closed, move || used.touch()).await
    }

    async fn wait_for(&self, permits: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, Error> {
        let timeout = self.service.sleep(WAIT_TIME_MAX);
        let permit = race(permits.clone().acquire_owned(), timeout).await;
        permit.and_then(Result::ok).ok_or(Error::Busy)
    }
}

async fn run(
    session: &Session,
    query: &Query,
    read: Read,
    response: &mut Response,
) -> Result<(), Error> {
    let backup = &session.backup;
    let reader = &mut Reader::new(backup);
    let day = async || backup.day(query.day()?).await;
    match read {
        Read::Days => listing::days(backup, response).await,
        Read::Folder => {
            listing::folder(reader, &day().await?, query.folder().as_deref(), response).await
        }
        Read::Search => search::search(reader, &day().await?, &query.text, response).await,
        Read::Versions => listing::versions(reader, query.file()?, response).await,
        Read::File {
            range,
            if_range,
            is_head,
        } => {
            let download = Download {
                path: query.file()?,
                range: range.as_deref(),
                if_range: if_range.as_deref(),
                is_attachment: query.is_download,
                is_head,
            };
            download.send(reader, &day().await?, response).await
        }
        Read::Archive(recipient) => {
            let (day, path) = (&day().await?, &query.folder().unwrap_or_default());
            let mut archive = Archive {
                session,
                reader,
                response,
                day,
                path,
                recipient: &recipient,
            };
            let name = archive_name(query, path, day, &recipient.zone);
            archive.send(&name).await
        }
    }
}

/// Returns a name such as `Photos 2026-12-22`.
fn archive_name(query: &Query, path: &str, day: &Day, zone: &str) -> String {
    let folder = path.split_terminator('/').next_back();
    let time = WallTime(day.snapshot.time_ms.max(0) as u64);
    let time = zone::to_local(zone, time).unwrap_or(time).to_string();
    format!(
        "{} {time:.10}",
        folder.unwrap_or(query.place.bucket.as_str())
    )
}
