//! PROPFIND, and the index of a folder in HTML. A large folder is sent page by page. If a page
//! fails, the connection is closed, so that no list looks complete.

use bytes::Bytes;

use roundel_base::access::Scope;
use roundel_base::object::{BucketName, ObjectName};
use roundel_proto::object::folder::Resource;
use roundel_proto::object::{ObjectError, Objects};
use roundel_service::file::{ServiceRing, Transfer};
use roundel_service::stream::{AnswerBody, BodyError, PieceFuture, Pieces};

use super::call::{DavCall, Outcome, refused, xml};
use super::property::{COMPUTED, Query};
use crate::wire::header::{Place, is_segment};
use crate::wire::request::{self, Find};
use crate::wire::response::{MULTISTATUS_END, MULTISTATUS_START};

/// The entries in one piece of the response.
const PAGE_ENTRIES: usize = 200;
/// The bytes of a piece with several entries. One entry can take 50 kB.
const PAGE_BYTES_MAX: usize = 256 * 1_024;

/// The members of a folder that are still to be sent.
struct Listing {
    objects: Objects<ServiceRing>,
    /// `None` for an index.
    query: Option<Query>,
    /// The folder's URL as it is stored, and as the client has spelled it.
    hrefs: [String; 2],
    bucket: BucketName,
    folder: String,
    /// `None` before the first page, and after the last.
    after: Option<String>,
    /// The entries to ask for next, from 1 to [`PAGE_ENTRIES`].
    entries: usize,
    /// The text that was not sent yet.
    text: String,
    /// Bounds the number of large listings.
    slot: Option<Transfer>,
}

impl Listing {
    async fn read_page(&mut self) -> Result<(), ObjectError> {
        loop {
            let (folder, after) = ((&self.bucket, self.folder.as_str()), self.after.clone());
            let page = self.objects.members(folder, after, self.entries).await?;
            let Some(text) = self.encode(page.entries) else {
                self.entries = self.entries.div_ceil(4);
                continue;
            };
            self.entries = PAGE_ENTRIES.min(self.entries * 2);
            self.text += &respelled(text, &self.hrefs);
            self.after = page.next;
            self.text
                .extend((self.after.is_none() && self.query.is_some()).then_some(MULTISTATUS_END));
            return Ok(());
        }
    }

    /// Returns the responses for a page, or `None` if the page must have fewer entries.
    fn encode(&self, entries: Vec<(String, Resource)>) -> Option<String> {
        let start = self.folder.len() + usize::from(!self.folder.is_empty());
        let mut text = String::new();
        for (key, resource) in entries
            .into_iter()
            .filter(|(key, _)| is_segment(&key[start..]))
        {
            let bucket = self.bucket.to_string();
            match (&self.query, Place { bucket, key }) {
                (Some(query), place) => query.push(&mut text, &place, &resource, false),
                (None, place) => text += &link(&place, resource.is_folder()),
            }
            if text.len() > PAGE_BYTES_MAX && self.entries > 1 {
                return None;
            }
        }
        Some(text)
    }
}

/// Clients expect the URLs in a response to begin with that of their request.
fn respelled(text: String, [stored, asked]: &[String; 2]) -> String {
    if stored == asked {
        text
    } else {
        text.replace(stored, asked)
    }
}

fn link(place: &Place, is_folder: bool) -> String {
    let name = place
        .key
        .rsplit('/')
        .find(|segment| !segment.is_empty())
        .unwrap_or(&place.bucket);
    let name = name
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;");
    format!(
        "<li><a href=\"{}\">{name}{}</a>\n",
        place.href(is_folder),
        if is_folder { "/" } else { "" }
    )
}

impl Pieces for Listing {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async move {
            while self.text.is_empty() && self.after.is_some() {
                self.read_page().await.map_err(|_| BodyError::Broken)?;
            }
            let text = std::mem::take(&mut self.text);
            Ok((!text.is_empty()).then(|| Bytes::from(text)))
        })
    }
}

impl DavCall {
    pub(super) async fn find(&mut self) -> Outcome {
        let bucket = match self.place.bucket.as_str() {
            "" => None,
            _ => Some(self.bucket(&self.place, Scope::Read)?),
        };
        let mut query = Query {
            find: request::find(&self.document().await?)?,
            locks: Vec::new(),
            usage: None,
            folder_ms: 0,
        };
        let resource = match &bucket {
            Some(bucket) if !self.place.key.is_empty() => {
                self.existing(&ObjectName::new(bucket.clone(), &self.place.key)?)
                    .await?
            }
            _ => Resource::Folder(None),
        };
        if let Resource::File(object) = &resource {
            self.objects.check_complete(object).await?;
        }
        self.condition(Some(&resource))?;
        let has_members = match self.request.header("depth") {
            _ if !resource.is_folder() => false,
            Some("0") => false,
            Some("1") | None => true,
            Some(_) => {
                return refused(403, "a folder is listed one level at a time; send Depth: 1");
            }
        };
        if resource.is_folder() && Query::lists(&query.find, &COMPUTED[8..]) {
            query.usage = self.objects.recent_usage().await.ok();
        }
        let Some(bucket) = bucket else {
            return self.find_buckets(query, has_members).await;
        };
        if resource.is_folder() {
            query.folder_ms = self.objects.bucket(&bucket).await?.time_ms;
        }
        if query.find == Find::All || Query::lists(&query.find, &["lockdiscovery"]) {
            query.locks = self.known_locks(&bucket).await.unwrap_or_default();
            query
                .locks
                .extend(self.local_locks(&self.place.bucket, &self.place.key, false));
        }
        let mut text = MULTISTATUS_START.to_owned();
        query.push(&mut text, &self.place, &resource, true);
        let text = respelled(text, &self.hrefs());
        match has_members {
            true => self.list(bucket, Some(query), text).await,
            false => Ok(xml(207, text + MULTISTATUS_END)),
        }
    }

    fn hrefs(&self) -> [String; 2] {
        let asked = Place::parse(&self.request.head.target)
            .ok()
            .and_then(|(_, place)| place);
        [
            self.place.href(false),
            asked.unwrap_or_default().href(false),
        ]
    }

    /// Answers GET for a folder, which programs such as lftp and wget take for its listing.
    pub(super) async fn index(&self) -> Outcome {
        let mut text = "<!doctype html>\n<title>Network drive</title>\n<ul>\n".to_owned();
        let mut answer = if self.place.bucket.is_empty() {
            for (name, _) in self.objects.buckets().await? {
                let place = Place {
                    bucket: name.to_string(),
                    key: String::new(),
                };
                text.extend(
                    self.check(&name, Scope::Read)
                        .is_ok()
                        .then(|| link(&place, true)),
                );
            }
            xml(207, text)
        } else {
            let bucket = self.bucket(&self.place, Scope::Read)?;
            self.objects.check_bucket(&bucket).await?;
            self.list(bucket, None, text).await?
        };
        answer.status = 200;
        // Clients such as lftp take a name without this redirect for that of a file.
        let (request_path, _) = self.request.path_and_query();
        if !request_path.ends_with('/') {
            answer = xml(301, String::new()).with("location", self.place.href(true));
        }
        Ok(answer
            .with("content-type", "text/html; charset=utf-8")
            .with("content-security-policy", "default-src 'none'")
            .with("cache-control", "private, no-cache"))
    }

    /// Sends `text`, and then the members of the folder.
    async fn list(&self, bucket: BucketName, query: Option<Query>, text: String) -> Outcome {
        self.service
            .check_lister(self.request.head.from.ip(), &bucket)?;
        let mut listing = Listing {
            objects: self.objects.clone(),
            folder: self.place.key.clone(),
            after: None,
            entries: PAGE_ENTRIES,
            slot: None,
            hrefs: self.hrefs(),
            query,
            bucket,
            text,
        };
        listing.read_page().await?;
        if listing.after.is_none() {
            return Ok(xml(207, listing.text));
        }
        listing.slot = Some(self.service.take_transfer(&self.request).await?);
        let mut answer = xml(207, String::new());
        answer.body = AnswerBody::Pieces(Box::new(listing));
        Ok(answer)
    }

    /// Lists the top, which has the buckets that the client may read.
    async fn find_buckets(&self, mut query: Query, has_members: bool) -> Outcome {
        let (mut text, folder) = (MULTISTATUS_START.to_owned(), Resource::Folder(None));
        query.folder_ms = self.service.write_time_ms().await;
        query.push(&mut text, &self.place, &folder, true);
        let all = if has_members {
            self.objects.buckets().await?
        } else {
            Vec::new()
        };
        for (name, bucket) in all
            .into_iter()
            .filter(|(name, _)| self.check(name, Scope::Read).is_ok())
        {
            query.folder_ms = bucket.time_ms;
            let (bucket, key) = (name.to_string(), String::new());
            query.push(&mut text, &Place { bucket, key }, &folder, false);
        }
        Ok(xml(207, text + MULTISTATUS_END))
    }
}
