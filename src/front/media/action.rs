//! SOAP control of the media server: runs an action and encodes its out arguments.
//!
//! Televisions send no credentials, so the caller does not matter: only public buckets are served.
//! A private bucket gets the same error as one that does not exist. Filters and sort orders are
//! ignored, and so is the absence of an argument that has a natural default.
//!
//! Source: ContentDirectory:1 §2.7.4 (Browse), ConnectionManager:1 §2.4.

use std::net::SocketAddr;
use std::sync::Arc;

use roundel_base::object::BucketName;
use roundel_base::sync::lock;
use roundel_proto::object::{ListRequest, ObjectError};
use roundel_service::exchange::{Answer, Fields, Request};
use roundel_service::principal::Refusal;
use roundel_service::quota::Overload;
use roundel_wire::soap::{self, Call};

use super::MediaServer;
use super::description::{MediaService, Operation};
use super::didl::{self, Document, Entry, Path};
use super::folder::{Folder, Window};

/// The out arguments of GetCurrentConnectionInfo for the one connection that always exists.
const CONNECTION_INFO: [&str; 7] = ["-1", "-1", "", "", "-1", "Output", "OK"];

/// Why an action failed.
#[derive(Debug, thiserror::Error)]
enum ActionError {
    #[error("this service has no such action; see its description")]
    Unknown,
    #[error("{0} must be a number from 0 to 4294967295")]
    Number(&'static str),
    #[error("BrowseFlag must be BrowseMetadata or BrowseDirectChildren")]
    Flag,
    #[error("no public folder or media file has this ObjectID; browse again from the root, 0")]
    NoSuchObject,
    #[error("there is no such connection; the only ConnectionID is 0")]
    NoSuchConnection,
    #[error(transparent)]
    Ring(ObjectError),
    #[error("{0}")]
    Overload(Overload),
    #[error(transparent)]
    Unwritable(#[from] soap::Unwritable),
}

impl ActionError {
    fn code(&self) -> u16 {
        match self {
            ActionError::Unknown => 401,
            ActionError::Number(_) | ActionError::Flag => 402,
            ActionError::NoSuchObject => 701,
            ActionError::NoSuchConnection => 706,
            ActionError::Ring(_) | ActionError::Overload(_) | ActionError::Unwritable(_) => 501,
        }
    }
}

impl From<ObjectError> for ActionError {
    fn from(error: ObjectError) -> Self {
        match error {
            ObjectError::NoSuchBucket | ObjectError::NoSuchKey => ActionError::NoSuchObject,
            error => ActionError::Ring(error),
        }
    }
}

impl MediaServer<'_> {
    /// Handles a control request.
    ///
    /// # Errors
    /// A [`Refusal`] if the request is not SOAP at all. SOAP faults are returned as responses.
    pub(super) async fn handle_media_control(
        &self,
        service: &MediaService,
        request: &Request,
        fields: &Fields,
    ) -> Result<Answer, Refusal> {
        let call = match Call::parse(fields.soap_action.as_deref(), &request.body) {
            Ok(call) => call,
            Err(error) => return self.service.refuse_envelope(error),
        };
        let result = self.run_media_action(service, &call, request.local).await;
        Ok(match result {
            Ok(text) => self.service.soap_answer(200, text),
            Err(error) => self
                .service
                .soap_answer(500, soap::fault(error.code(), &error.to_string())),
        })
    }

    async fn run_media_action(
        &self,
        service: &MediaService,
        call: &Call,
        local: SocketAddr,
    ) -> Result<String, ActionError> {
        let action = service.actions.iter().find(|it| it.name == call.action);
        let action = action.filter(|_| call.service == service.service_type());
        let action = action.ok_or(ActionError::Unknown)?;
        let values = match action.operation {
            Operation::Browse => self.browse(call, local).await?,
            Operation::UpdateId => vec![self.state.update_id.get().to_string()],
            Operation::ProtocolInfo => vec![didl::source_protocols(), String::new()],
            Operation::ConnectionInfo if argument(call, "ConnectionID") == "0" => {
                CONNECTION_INFO.map(str::to_owned).to_vec()
            }
            Operation::ConnectionInfo => return Err(ActionError::NoSuchConnection),
            Operation::Constant(value) => vec![value.to_owned()],
        };
        let names = action.outputs.iter().map(|(name, _)| *name);
        Ok(call.answer(&names.zip(values).collect::<Vec<_>>())?)
    }

    async fn browse(&self, call: &Call, local: SocketAddr) -> Result<Vec<String>, ActionError> {
        let window = Window::new(
            number(call, "StartingIndex")?,
            number(call, "RequestedCount")?,
        );
        let lists_children = match argument(call, "BrowseFlag") {
            "BrowseDirectChildren" => true,
            "BrowseMetadata" => false,
            _ => return Err(ActionError::Flag),
        };
        let path = Path::from_id(argument(call, "ObjectID")).ok_or(ActionError::NoSuchObject)?;
        self.check_public(&path)?;
        let update_id = self.state.update_id.get();
        let mut document = Document::new(local);
        let total = match (path.file_name(), lists_children) {
            (None, true) => {
                let (entries, total) = self.children(&path, window).await?;
                document.push_children(&path, &entries);
                total
            }
            (None, false) => {
                let (_, children) = self.children(&path, Window::new(0, 1)).await?;
                document.push_folder(&path, children);
                1
            }
            (Some(name), _) => {
                let object = self.service.objects().get(&name).await?;
                if !lists_children {
                    document.push_file(&path, object.size(), object.modified_ms());
                }
                usize::from(!lists_children)
            }
        };
        // The bucket may have become private while it was listed.
        self.check_public(&path)?;
        let counts = [document.len(), total].map(|count| count.to_string());
        let [returned, total] = counts;
        Ok(vec![
            document.finish(),
            returned,
            total,
            update_id.to_string(),
        ])
    }

    fn check_public(&self, path: &Path) -> Result<(), ActionError> {
        match path.split() {
            Some((bucket, _)) if !self.service.is_bucket_public(&bucket) => {
                Err(ActionError::NoSuchObject)
            }
            _ => Ok(()),
        }
    }

    /// Returns a page of a folder, and the number of all its entries.
    async fn children(
        &self,
        path: &Path,
        window: Window,
    ) -> Result<(Vec<Entry>, usize), ActionError> {
        let Some((bucket, prefix)) = path.split() else {
            self.begin_heavy_work().await?;
            let buckets = self.media_buckets().await?;
            let entries = buckets
                .iter()
                .map(|bucket| Entry::folder(format!("{bucket}/")));
            return Ok((window.of(entries).collect(), buckets.len()));
        };
        let folder = self.folder(path, &bucket, prefix).await?;
        if let Some(page) = folder.page(window) {
            return Ok((page, folder.total()));
        }
        self.begin_heavy_work().await?;
        let mut page = folder.uncached_page(window);
        let after = folder.last_name().map(|name| format!("{prefix}{name}"));
        self.scan_folder(&bucket, prefix, after, &mut |entry| page.push(entry))
            .await?;
        Ok((page.finish(), folder.total()))
    }

    async fn begin_heavy_work(&self) -> Result<(), ActionError> {
        let begun = self.service.begin_heavy_work().await;
        begun.map_err(ActionError::Overload)
    }

    /// Returns a folder from the cache, or lists it.
    async fn folder(
        &self,
        path: &Path,
        bucket: &BucketName,
        prefix: &str,
    ) -> Result<Arc<Folder>, ActionError> {
        let now = || (self.service.env().entrance.now)().time;
        if let Some(folder) = lock(&self.state.cache).get(path, now()) {
            return Ok(folder);
        }
        self.begin_heavy_work().await?;
        let update_id = self.state.update_id.get();
        let mut folder = Folder::default();
        let mut push = |entry| {
            folder.push(entry);
            true
        };
        self.scan_folder(bucket, prefix, None, &mut push).await?;
        if folder.total() == 0 {
            self.service.objects().check_bucket(bucket).await?;
        }
        let folder = Arc::new(folder);
        // A listing that began before an update must not be served as the result of that update.
        if update_id == self.state.update_id.get() {
            lock(&self.state.cache).insert(path.clone(), folder.clone(), now());
        }
        Ok(folder)
    }

    /// Passes the entries after the key `after` to `visit`, until it returns false.
    async fn scan_folder(
        &self,
        bucket: &BucketName,
        prefix: &str,
        after: Option<String>,
        visit: &mut (dyn FnMut(Entry) -> bool + Send),
    ) -> Result<(), ObjectError> {
        let mut request = ListRequest {
            prefix: prefix.to_owned(),
            delimiter: "/".to_owned(),
            after,
            limit: usize::MAX,
        };
        loop {
            let mut listing = self
                .service
                .objects()
                .list_with(bucket, &request, Entry::file)
                .await?;
            request.after = listing.next.take();
            let wants_more = Entry::of_listing(listing, prefix)
                .into_iter()
                .all(&mut *visit);
            if !wants_more || request.after.is_none() {
                return Ok(());
            }
        }
    }
}

/// Returns an in argument, or the empty text if it is missing.
fn argument<'a>(call: &'a Call, name: &str) -> &'a str {
    let found = call.arguments.iter().find(|(given, _)| given == name);
    found.map_or("", |(_, value)| value.trim())
}

/// Returns a numeric in argument, or 0 if it is missing.
fn number(call: &Call, name: &'static str) -> Result<u32, ActionError> {
    match argument(call, name) {
        "" => Ok(0),
        text => text.parse().map_err(|_| ActionError::Number(name)),
    }
}
