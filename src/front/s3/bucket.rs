//! The operations on buckets, DeleteObjects, and the settings that have fixed values.

use std::pin::Pin;

use futures_util::future::join_all;

use roundel_base::object::{BucketName, ObjectName};
use roundel_service::stream::StreamAnswer;

use super::call::{Outcome, S3Call};
use super::error::failed;
use super::response::{self, REGION, add_user};
use super::version::Deleted;
use crate::wire::document::{self, Deletion};
use crate::wire::xml::Writer;
use crate::wire::{Code, Error, ListQuery, Setting, WriteCondition, date};

/// The objects of a DeleteObjects request that are deleted at the same time, and share commits.
const CONCURRENT_DELETIONS_MAX: usize = 16;

type DeletionFuture<'a> = Pin<Box<dyn Future<Output = Result<Deleted, Error>> + Send + 'a>>;

impl S3Call {
    /// Lists the buckets that the client may read.
    pub(super) async fn list_buckets(&self, prefix: &str, after: &str, limit: usize) -> Outcome {
        let mut buckets = self.objects().buckets().await.map_err(failed)?;
        buckets.retain(|(name, _)| {
            let text = name.as_str();
            text.starts_with(prefix) && text > after && self.check_read(name).is_ok()
        });
        let mut xml = Writer::new("ListAllMyBucketsResult");
        add_user(&mut xml, "Owner", "");
        xml.open("Buckets", "");
        for (name, bucket) in buckets.iter().take(limit) {
            xml.open("Bucket", "");
            xml.text("Name", name.as_str());
            xml.text("CreationDate", &date::extended(bucket.time_ms));
            xml.close();
        }
        xml.close();
        if buckets.len() > limit {
            let (last, _) = &buckets[limit - 1];
            xml.text("ContinuationToken", &ListQuery::token(last.as_str()));
        }
        if !prefix.is_empty() {
            xml.text_if_legal("Prefix", prefix);
        }
        Ok(response::document(xml))
    }

    /// Creates a bucket. It is no error if the bucket exists, since it has the same owner.
    pub(super) async fn create_bucket(&self, bucket: &BucketName, document: &[u8]) -> Outcome {
        document::check_bucket_configuration(document)?;
        let objects = self.objects();
        let created = objects.create_bucket(bucket, self.time_ms).await;
        created.map_err(failed)?;
        Ok(StreamAnswer::empty(200).with("location", format!("/{bucket}")))
    }

    /// Refuses to publish a file that its client wants to be private.
    pub(super) fn check_acl(&self, bucket: &BucketName) -> Result<(), Error> {
        // These send the ACL with every file, without being told to.
        let agent = self.request.header("user-agent").unwrap_or_default();
        let is_chosen = self.head.field("x-amz-acl") == Some("private")
            && !["rclone/", "s3fs/"]
                .iter()
                .any(|prefix| agent.starts_with(prefix));
        match is_chosen && self.service.is_bucket_marked(bucket) {
            true => Err(stays_public(bucket)),
            false => Ok(()),
        }
    }

    pub(super) async fn delete_bucket(&self, bucket: &BucketName) -> Outcome {
        self.service.remove_bucket(bucket).await.map_err(failed)?;
        Ok(StreamAnswer::empty(204))
    }

    pub(super) async fn bucket_setting(&self, bucket: &BucketName, setting: Setting) -> Outcome {
        self.objects().bucket(bucket).await.map_err(failed)?;
        match setting {
            Setting::Tagging => {
                let message = "buckets have no tags; do not ask for them";
                Err(Error::new(Code::NoSuchTagSet, message))
            }
            Setting::Versioning => self.get_versioning(bucket).await,
            _ => self.fixed_answer(bucket, setting),
        }
    }

    pub(super) async fn object_setting(&self, name: &ObjectName, setting: Setting) -> Outcome {
        self.read_version(name).await?;
        self.fixed_answer(name.bucket(), setting)
    }

    pub(super) async fn delete_objects(&self, bucket: &BucketName, document: &[u8]) -> Outcome {
        let request = document::deletions(document)?;
        self.objects().check_bucket(bucket).await.map_err(failed)?;
        let mut xml = Writer::new("DeleteResult");
        // Once the ring is unavailable, every further batch would wait for its timeout.
        let mut outage: Option<Error> = None;
        for batch in request.objects.chunks(CONCURRENT_DELETIONS_MAX) {
            let results = match &outage {
                Some(error) => vec![Err(error.clone()); batch.len()],
                None => join_all(batch.iter().map(|it| self.delete_one(bucket, it))).await,
            };
            for (deletion, result) in batch.iter().zip(results) {
                if result.is_ok() && request.is_quiet {
                    continue;
                }
                xml.open(if result.is_ok() { "Deleted" } else { "Error" }, "");
                xml.text("Key", &deletion.key);
                if let Some(version) = &deletion.version {
                    xml.text("VersionId", version);
                }
                if let Ok(Deleted { marker: Some(id) }) = &result {
                    xml.text("DeleteMarker", "true");
                    xml.text("DeleteMarkerVersionId", id);
                }
                if let Err(error) = result {
                    xml.text("Code", error.code.as_str());
                    xml.text("Message", &error.message);
                    outage = outage.or((error.code == Code::ServiceUnavailable).then_some(error));
                }
                xml.close();
            }
        }
        Ok(response::document(xml))
    }

    fn delete_one<'a>(
        &'a self,
        bucket: &'a BucketName,
        deletion: &'a Deletion,
    ) -> DeletionFuture<'a> {
        Box::pin(async move {
            let name = ObjectName::new(bucket.clone(), &deletion.key)?;
            let etag = deletion.etag.as_deref();
            let condition = etag.map_or(WriteCondition::None, WriteCondition::matching);
            self.remove(&name, deletion.version.as_deref(), condition)
                .await
        })
    }

    fn fixed_answer(&self, bucket: &BucketName, setting: Setting) -> Outcome {
        let xml = match setting {
            Setting::Region => {
                return Ok(StreamAnswer::empty(200).with("x-amz-bucket-region", REGION));
            }
            Setting::PrivateAcl if self.service.is_bucket_marked(bucket) => {
                return Err(stays_public(bucket));
            }
            Setting::Missing(code) => {
                return Err(Error::new(
                    code,
                    "buckets of a ring have no such configuration",
                ));
            }
            Setting::Empty(element) => Writer::new(element),
            Setting::PrivateAcl => return Ok(StreamAnswer::empty(200)),
            Setting::Location => {
                let mut xml = Writer::new("LocationConstraint");
                xml.content(REGION);
                xml
            }
            Setting::Versioning => Writer::new("VersioningConfiguration"),
            Setting::Acl => acl(self.service.is_bucket_public(bucket)),
            Setting::Tagging => {
                let mut xml = Writer::new("Tagging");
                xml.open("TagSet", "");
                xml
            }
        };
        Ok(response::document(xml))
    }
}

fn stays_public(bucket: &BucketName) -> Error {
    let message = format!(
        "the whole bucket is public, which an ACL cannot change; leave out the client's setting \
         ACL or --acl, or use `roundel share ring:{bucket} --private`"
    );
    Error::new(Code::NotImplemented, message)
}

fn acl(is_public: bool) -> Writer {
    const USER: &str =
        r#" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser""#;
    const GROUP: &str =
        r#" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="Group""#;
    let mut xml = Writer::new("AccessControlPolicy");
    add_user(&mut xml, "Owner", "");
    xml.open("AccessControlList", "");
    xml.open("Grant", "");
    add_user(&mut xml, "Grantee", USER);
    xml.text("Permission", "FULL_CONTROL");
    xml.close();
    if is_public {
        xml.open("Grant", "");
        xml.open("Grantee", GROUP);
        xml.text("URI", "http://acs.amazonaws.com/groups/global/AllUsers");
        xml.close();
        xml.text("Permission", "READ");
    }
    xml
}
