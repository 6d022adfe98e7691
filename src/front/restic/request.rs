//! Parses the requests below `/backups/`.

use serde::Deserialize;
use zeroize::Zeroizing;

use roundel_base::object::BucketName;
use roundel_base::text::without_mark;
use roundel_service::stream::StreamRequest;
use roundel_wire::form;

use crate::error::Error;
use crate::store::Place;
use crate::wire::Hash;

/// The longest body, which holds a password.
const BODY_BYTES_MAX: usize = 4_096;
const SEARCH_BYTES_MAX: usize = 200;

/// The parameters of a request. Each path uses some of them.
pub(crate) struct Query {
    /// `backup=BUCKET` or `backup=BUCKET/FOLDER`.
    pub(crate) place: Place,
    day: Option<Hash>,
    pub(crate) path: Option<String>,
    pub(crate) text: String,
    pub(crate) zone: Option<String>,
    pub(crate) system: Option<String>,
    pub(crate) is_download: bool,
    pub(crate) is_forced: bool,
}

impl Query {
    pub(crate) fn parse(query: &str) -> Result<Self, Error> {
        let parameters = form::parameters(query);
        let parameters = parameters.map_err(|_| Error::Invalid("percent-encode its query"))?;
        let find = |name: &str| parameters.iter().find(|it| it.0 == name).map(|it| &it.1);
        let backup = find("backup").map_or("", |it| it.trim_end_matches('/'));
        let (bucket, prefix) = match backup.split_once('/') {
            Some((bucket, folder)) => (bucket, format!("{folder}/")),
            None => (backup, String::new()),
        };
        let bucket = BucketName::new(bucket).map_err(|_| Error::Invalid("give backup=BUCKET"))?;
        let text = find("text").cloned().unwrap_or_default();
        if text.len() > SEARCH_BYTES_MAX {
            return Err(Error::Invalid("search for a shorter part of the name"));
        }
        Ok(Query {
            place: Place { bucket, prefix },
            day: find("day").and_then(|it| Hash::parse(it)),
            path: find("path").cloned(),
            text,
            zone: find("zone").cloned(),
            system: find("system").cloned(),
            is_download: find("download").is_some(),
            is_forced: find("force").is_some(),
        })
    }

    pub(crate) fn day(&self) -> Result<Hash, Error> {
        (self.day).ok_or(Error::Invalid("give day= with an id from /backups/days"))
    }

    /// Returns the path as that of a folder: empty, or with a slash at its end.
    pub(crate) fn folder(&self) -> Option<String> {
        Some(match self.path.as_ref()?.trim_end_matches('/') {
            "" => String::new(),
            path => format!("{path}/"),
        })
    }

    pub(crate) fn file(&self) -> Result<&str, Error> {
        (self.path.as_deref()).ok_or(Error::Invalid("give path= with the file's path"))
    }
}

/// Reads the body `{"password": …}`. No error quotes it.
pub(crate) async fn read_password(request: &mut StreamRequest) -> Result<Zeroizing<String>, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Body {
        password: String,
    }
    let invalid = || Error::Invalid(r#"send {"password": …} as JSON of at most 4,096 bytes"#);
    // With its full capacity it never moves, which would leave a copy behind.
    let mut body = Zeroizing::new(Vec::with_capacity(BODY_BYTES_MAX));
    while let Some(piece) = request.next_piece().await.map_err(|_| invalid())? {
        if body.len() + piece.len() > BODY_BYTES_MAX {
            return Err(invalid());
        }
        body.extend_from_slice(&piece);
    }
    let Body { password } = serde_json::from_slice(without_mark(&body)).map_err(|_| invalid())?;
    Ok(Zeroizing::new(password))
}
