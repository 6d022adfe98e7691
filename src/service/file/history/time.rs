//! The parameters with which methods and `/files` name a version or a time.

use roundel_base::access::Caller;
use roundel_base::object::BucketName;
use roundel_base::object::history::VersionId;
use roundel_base::version::Stamp;
use roundel_proto::object::history::Selector;
use roundel_proto::schedule::zone::moment;
use roundel_wire::jsonrpc::Json;

use super::Histories;
use crate::Failure;
use crate::call::Denial;
use crate::file::Fallback;
use crate::method::{Argument, Outcome, check_range};

/// The latest time that a timestamp can hold, in milliseconds since 1970.
const TIME_MS_MAX: u64 = (1 << 48) - 1;

/// A time in a parameter: milliseconds since 1970, or text as people type it.
#[derive(Clone)]
pub enum Moment {
    Ms(u64),
    Text(String),
}

impl Argument for Moment {
    const TYPES: &'static str = "string integer";

    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        if value.is_some_and(|it| it.is_string()) {
            return String::read(name, value).map(Moment::Text);
        }
        check_range(name, value, 0..=TIME_MS_MAX)?;
        u64::read(name, value).map(Moment::Ms)
    }
}

impl Histories<'_> {
    /// Checks that a caller may read a bucket's history, which is never public.
    pub(crate) fn check_reader(&self, caller: Caller, bucket: &BucketName) -> Result<(), Denial> {
        self.service.check_files(caller)?;
        self.service.check_bucket_reach(caller, bucket)
    }

    /// Reads a time as people type it, or in milliseconds since 1970.
    pub(crate) async fn parse_time(&self, text: &str) -> Result<u64, String> {
        if let Ok(time_ms @ 1_000_000_000_000..=TIME_MS_MAX) = text.parse() {
            return Ok(time_ms);
        }
        let parsed = moment::parse(text, &self.zone(), self.service.write_time_ms().await);
        parsed.map_err(|error| format!("{:?}: {error}", format!("{text:.64}")))
    }

    /// Returns the time in a parameter, in milliseconds since 1970.
    pub async fn time(&self, time: Option<Moment>) -> Outcome<Option<u64>> {
        Ok(match time {
            Some(Moment::Text(text)) => {
                Some(self.parse_time(&text).await.map_err(Failure::params)?)
            }
            Some(Moment::Ms(time_ms)) => Some(time_ms),
            None => None,
        })
    }

    /// Returns the state that `as_of` and `partial` name, after checking the caller and the time.
    pub(crate) async fn as_of(
        &self,
        bucket: &BucketName,
        (as_of, is_partial): (Option<Moment>, bool),
        caller: Caller,
    ) -> Outcome<Option<Stamp>> {
        let Some(time_ms) = self.time(as_of).await? else {
            return Ok(None);
        };
        self.check_reader(caller, bucket)?;
        let objects = self.service.objects_with(Fallback::for_read(true));
        Ok(Some(objects.moment(bucket, time_ms, is_partial).await?))
    }

    /// Returns the version that `version` or `as_of` names, after checking the caller.
    pub(crate) async fn selector(
        &self,
        bucket: &BucketName,
        as_of: (Option<Moment>, bool),
        version: Option<String>,
        caller: Caller,
    ) -> Outcome<Option<Selector>> {
        let as_of = self.as_of(bucket, as_of, caller).await?;
        match version {
            None => Ok(as_of.map(Selector::AsOf)),
            Some(_) if as_of.is_some() => Err(Failure::params("give either 'version' or 'as_of'")),
            Some(text) => {
                self.check_reader(caller, bucket)?;
                Ok(Some(parse_version(&text).map_err(Failure::params)?))
            }
        }
    }
}

/// Reads the id of a version.
pub(crate) fn parse_version(text: &str) -> Result<Selector, &'static str> {
    let reason = "a version is 32 hex digits; list the versions with `roundel ls --versions`";
    VersionId::parse(text).map(Selector::Id).ok_or(reason)
}
