//! A request to one device: connects, answers its challenges, and decodes its response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{CONTENT_ENCODING, CONTENT_TYPE, SET_COOKIE, WWW_AUTHENTICATE};

use roundel_service::program::Device;
use roundel_wire::device::challenge::Challenge;
use roundel_wire::device::content;
use roundel_wire::device::request::Request;
use roundel_wire::device::url::Url;

use super::login::{Login, Nonce, Proof};
use super::web::{self, Response};
use super::{DeviceError, Shared, resolve, trust};

/// A Digest nonce is reused for this long. That saves a round trip, and some devices have room
/// for only a few nonces.
const NONCE_TIME_MAX: Duration = Duration::from_secs(300);
/// Maximum number of challenges answered per request: the first, and one more if its nonce was
/// stale.
const CHALLENGES_MAX: usize = 2;

/// Sends requests with the credentials of one device.
pub(super) struct Client<'a> {
    pub(super) shared: &'a Arc<Shared>,
    pub(super) device: &'a Device,
    pub(super) connect_time_max: Duration,
}

/// A response as a script sees it.
pub(super) struct Reply {
    pub(super) status: u16,
    /// By lower-case name. Repeated headers are joined by commas; of `Set-Cookie`, whose values
    /// have commas of their own, this has the last.
    pub(super) headers: BTreeMap<String, String>,
    /// The value of each `Set-Cookie`.
    pub(super) cookies: Vec<String>,
    pub(super) body: String,
}

impl Client<'_> {
    /// Sends a request to the host of `url`. The caller applies the timeout.
    pub(super) async fn send(&self, url: &Url, request: &Request) -> Result<Reply, DeviceError> {
        let Some(login) = Login::of(self.device) else {
            return Reply::decode(&self.exchange(url, request, None).await?, None);
        };
        let (nonces, key) = (
            &self.shared.nonces,
            (self.device.name.clone(), url.authority()),
        );
        let cached = nonces.get(&key).map(|nonce| login.digest(&nonce, request));
        let mut proof = cached.transpose()?;
        let mut response = self.exchange(url, request, proof.as_ref()).await?;
        for answered in 0..CHALLENGES_MAX {
            proof = Some(match challenge(&response) {
                Some(Challenge::Basic) if answered == 0 => {
                    nonces.remove(&key);
                    login.basic()
                }
                Some(Challenge::Digest(digest)) if answered == 0 || digest.is_stale => {
                    let nonce = Arc::new(Nonce::new(digest));
                    nonces.insert(key.clone(), nonce.clone(), NONCE_TIME_MAX);
                    login.digest(&nonce, request)?
                }
                _ => break,
            });
            response = self.exchange(url, request, proof.as_ref()).await?;
        }
        // Not every device answers an old nonce with a new challenge.
        if matches!(response.status, 400 | 401 | 403) {
            nonces.remove(&key);
        }
        Reply::decode(&response, proof.as_ref())
    }

    async fn exchange(
        &self,
        url: &Url,
        request: &Request,
        proof: Option<&Proof>,
    ) -> Result<Response, DeviceError> {
        let stream = resolve::connect(self.shared, url, self.connect_time_max).await;
        let stream = stream.map_err(|error| {
            DeviceError::Unreachable(format!("cannot reach {}: {error}", url.authority()))
        })?;
        let bytes = request.emit(&url.authority(), proof.map(|it| it.header.as_str()));
        if !url.secure {
            return web::exchange(stream, request.method(), &bytes).await;
        }
        let pin = self.device.certificate.as_deref();
        let stream = trust::handshake(stream, url.host_name(), pin).await?;
        web::exchange(stream, request.method(), &bytes).await
    }
}

fn challenge(response: &Response) -> Option<Challenge> {
    let is_challenge = response.status == 401;
    is_challenge.then(|| Challenge::strongest(&response.header(&WWW_AUTHENTICATE)))?
}

impl Reply {
    fn decode(response: &Response, proof: Option<&Proof>) -> Result<Reply, DeviceError> {
        let redact = |text: String| proof.map_or(text.clone(), |proof| proof.redact(&text));
        let body = content::decompress(&response.body, &response.header(&CONTENT_ENCODING));
        let body = body.map_err(|error| {
            let status = response.status;
            DeviceError::Unusable(format!("the response has status {status}, but {error}"))
        })?;
        let cookies: Vec<_> = response.values(&SET_COOKIE).map(redact).collect();
        let headers = response.headers.keys().map(|name| {
            let value = match cookies.last() {
                Some(last) if name == SET_COOKIE => last.clone(),
                _ => redact(response.header(name)),
            };
            (name.as_str().to_owned(), value)
        });
        Ok(Reply {
            status: response.status,
            headers: headers.collect(),
            body: redact(content::text(&body, &response.header(&CONTENT_TYPE))),
            cookies,
        })
    }
}
