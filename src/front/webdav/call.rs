//! The state of one request: its client's rights, the place that it names, and its body.

use roundel_base::access::{Caller, Scope};
use roundel_base::limit;
use roundel_base::object::{BucketName, ObjectName};
use roundel_proto::object::folder::{Resource, parent_of};
use roundel_proto::object::{ObjectError, Objects};
use roundel_service::Service;
use roundel_service::file::path::{Resolver, unless_offline};
use roundel_service::file::{Fallback, FileError, ServiceRing};
use roundel_service::http::file::Rejection;
use roundel_service::stream::{StreamAnswer, StreamRequest};

use crate::wire::Malformed;
use crate::wire::header::Place;

pub(super) type Outcome = Result<StreamAnswer, Rejection>;

pub(super) const MISSING: &str = "this file or folder does not exist; list its folder again";
const TOP: &str = "the top of the drive has only buckets; connect to the address of one, such as \
    /dav/files/, where any name works";

pub(super) fn refused<T>(status: u16, reason: &str) -> Result<T, Rejection> {
    Err(Rejection::Refused(status, reason.to_owned()))
}

pub(super) fn text(status: u16, text: &str) -> StreamAnswer {
    StreamAnswer::new(status, "text/plain; charset=utf-8", format!("{text}\n"))
        .with("x-content-type-options", "nosniff")
}

pub(super) fn xml(status: u16, document: String) -> StreamAnswer {
    StreamAnswer::new(status, "application/xml; charset=utf-8", document)
}

impl From<Malformed> for Rejection {
    fn from(error: Malformed) -> Self {
        Rejection::bad(error.0)
    }
}

/// A request of a client that has logged in.
pub(super) struct DavCall {
    pub(super) service: Service,
    pub(super) request: StreamRequest,
    pub(super) place: Place,
    /// `None` if the client's address has the rights.
    pub(super) access_key: Option<String>,
    pub(super) objects: Objects<ServiceRing>,
}

impl DavCall {
    /// Parses the path, and waits for a work permit.
    pub(super) async fn admit(
        service: &Service,
        request: StreamRequest,
        access_key: Option<String>,
    ) -> Result<Self, Rejection> {
        let caller = service.identify_by_address(&request.head).caller;
        let is_known = access_key.is_some() || !matches!(caller, Caller::Stranger { .. });
        service.admit(&request, is_known).await?;
        let fallback = match access_key.as_ref().and_then(|it| service.restore_key(it)) {
            Some(_) => Fallback::Degraded(std::sync::Arc::default()),
            None if matches!(request.head.method.as_str(), "GET" | "HEAD" | "PROPFIND") => {
                Fallback::Found
            }
            None => Fallback::Nothing,
        };
        let author = match &access_key {
            Some(key) => service.key_author(key),
            None => service.file_author(caller, None),
        };
        Ok(DavCall {
            place: Place::parse(&request.head.target)?.1.unwrap_or_default(),
            objects: service
                .objects_with(fallback)
                .with_local_claims()
                .by(author),
            service: service.clone(),
            request,
            access_key,
        })
    }

    /// Checks the client's rights, which do not depend on whether the bucket exists.
    pub(super) fn check(&self, bucket: &BucketName, needed: Scope) -> Result<(), Rejection> {
        let (service, request) = (&self.service, &self.request);
        let checked = match &self.access_key {
            _ if needed == Scope::Read && service.is_public_for(request, bucket) => Ok(()),
            Some(key) => service.check_key(request, key, needed, Some(bucket)),
            None => service
                .check_address(request)
                .map_err(|error| error.to_string()),
        };
        checked.map_err(|reason| Rejection::Refused(403, reason))?;
        match needed {
            Scope::Read => Ok(()),
            _ => Ok(service.check_writer(request.head.from.ip(), bucket)?),
        }
    }

    /// Returns the bucket of a place, after checking the client's rights.
    pub(super) fn bucket(&self, place: &Place, needed: Scope) -> Result<BucketName, Rejection> {
        let bucket = BucketName::new(&place.bucket).map_err(|error| match needed {
            Scope::Read => Rejection::Refused(404, MISSING.to_owned()),
            _ => Rejection::Refused(403, format!("{TOP}. For a new bucket, {error}")),
        })?;
        self.check(&bucket, needed).map(|()| bucket)
    }

    /// Like [`DavCall::bucket`], for a place that must lie within a bucket.
    pub(super) fn name(&self, place: &Place, needed: Scope) -> Result<ObjectName, Rejection> {
        if place.key.is_empty() {
            return refused(403, TOP);
        }
        Ok(ObjectName::new(self.bucket(place, needed)?, &place.key)?)
    }

    /// Returns a place with each of its existing parts spelled as it is stored.
    pub(super) async fn stored_spelling(&self, place: Place) -> Result<Place, ObjectError> {
        let Some(Ok(name)) = (!place.key.is_ascii()).then(|| self.name(&place, Scope::Read)) else {
            return Ok(place);
        };
        let mut resolver = Resolver::new(&self.objects, name.bucket());
        let key = unless_offline(resolver.spelling(name.key()).await, place.key)?;
        Ok(Place { key, ..place })
    }

    /// Finds a file or a folder, which must exist.
    pub(super) async fn existing(&self, name: &ObjectName) -> Result<Resource, Rejection> {
        let found = match self.objects.resource(name).await {
            // Without a listing, a file that can be read can still be described.
            Err(ObjectError::ListIncomplete) if self.request.head.method == "PROPFIND" => {
                let file = self
                    .objects
                    .get(name)
                    .await
                    .or(Err(ObjectError::ListIncomplete))?;
                Some(Resource::File(file))
            }
            found => found?,
        };
        found.map_or_else(|| refused(404, MISSING), Ok)
    }

    /// Checks that the folder around a new name exists.
    pub(super) async fn check_parent(&self, name: &ObjectName) -> Result<(), Rejection> {
        let exists = match parent_of(name.key()) {
            "" => match self.objects.check_bucket(name.bucket()).await {
                Err(ObjectError::NoSuchBucket) => Ok(false),
                checked => checked.map(|()| true),
            },
            parent => self
                .objects
                .folder(name.bucket(), parent)
                .await
                .map(|folder| folder.is_some()),
        };
        match unless_offline(exists, true)? {
            true => Ok(()),
            false => refused(
                409,
                "the folder for this name does not exist; create it first",
            ),
        }
    }

    /// Reads a body that is a document.
    pub(super) async fn document(&mut self) -> Result<Vec<u8>, Rejection> {
        let mut body = Vec::new();
        let mut length = self.request.length.unwrap_or(0);
        while length <= limit::XML_BYTES_MAX as u64 {
            let charged = self.service.charge_body(&self.request, length as usize);
            charged.map_err(FileError::from)?;
            let Some(piece) = self.request.next_piece().await.map_err(FileError::from)? else {
                // The permit was released while the body arrived.
                self.service.admit(&self.request, false).await?;
                return Ok(body);
            };
            body.extend(piece);
            length = length.max(body.len() as u64);
        }
        refused(
            400,
            "an XML document may have at most 64 KiB; send a shorter one",
        )
    }
}
