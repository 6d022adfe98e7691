//! One HTTP exchange with a device: its URL, the way there, the answer.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::BODY_BYTES_MAX;

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum WebError {
    /// Whoever listed the device.
    #[error("{0}")]
    Url(String),
    /// The script.
    #[error("the request cannot be written: {0}")]
    Request(String),
    /// Nobody is there.
    #[error("{0} cannot be reached: {1}")]
    Connect(String, #[source] io::Error),
    /// It broke off, or speaks no HTTP.
    #[error("the exchange broke off: {0}")]
    Broken(#[from] hyper::Error),
    /// More than is taken.
    #[error("it answered more than 64 KiB")]
    TooLarge,
}

/// Where a device listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Url {
    pub(super) secure: bool,
    pub(super) host: String,
    pub(super) port: u16,
    /// Begins with a slash, and may end with a query.
    pub(super) path: String,
}

impl Url {
    /// Reads `http://HOST[:PORT][/PATH][?QUERY]`, or https.
    pub(super) fn parse(text: &str) -> Result<Self, WebError> {
        // The text is not quoted: it may hold a secret.
        let wrong = || WebError::Url("its 'url' is no URL like http://192.168.1.20/".into());
        let uri: Uri = text.parse().map_err(|_| wrong())?;
        let secure = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(wrong()),
        };
        let host = uri
            .host()
            .filter(|host| !host.is_empty())
            .ok_or_else(wrong)?;
        Ok(Url {
            secure,
            host: host.to_owned(),
            port: uri.port_u16().unwrap_or(if secure { 443 } else { 80 }),
            path: match uri.query() {
                Some(query) => format!("{}?{query}", uri.path()),
                None => uri.path().to_owned(),
            },
        })
    }

    /// The same place, with another path: absolute, or below the directory of this one.
    pub(super) fn with_path(&self, path: &str) -> Url {
        let path = match path.strip_prefix('/') {
            Some(_) => path.to_owned(),
            None => {
                let (own, _) = split_query(&self.path);
                let directory = own.rfind('/').map_or("/", |at| &own[..=at]);
                format!("{directory}{path}")
            }
        };
        Url {
            path,
            ..self.clone()
        }
    }

    fn authority(&self) -> String {
        let usual = if self.secure { 443 } else { 80 };
        match self.port == usual {
            true => self.host.clone(),
            false => format!("{}:{}", self.host, self.port),
        }
    }
}

/// A request.
pub(super) struct Asked<'a> {
    pub(super) method: &'a str,
    /// Below the device's URL.
    pub(super) path: &'a str,
    pub(super) query: &'a [(String, String)],
    pub(super) headers: &'a BTreeMap<String, String>,
    pub(super) body: &'a str,
}

/// An answer.
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Bytes,
}

/// Text in a query, or in a path, where a slash may stand.
fn escaped(text: &str, plain: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte.is_ascii_alphanumeric() || plain.as_bytes().contains(&byte) {
            true => out.push(char::from(byte)),
            false => out.push_str(&format!("%{byte:02X}")),
        }
    }
    out
}

fn split_query(text: &str) -> (&str, Option<&str>) {
    let parts = text.split_once('?');
    parts.map_or((text, None), |(path, query)| (path, Some(query)))
}

/// A server could take the path to lead upward, once it has decoded it.
fn climbs(path: &str) -> bool {
    let path = path.to_ascii_lowercase().replace("%2e", ".");
    let path = path.replace("%2f", "/").replace("%5c", "/");
    path.split(['/', '\\', ';'])
        .any(|part| matches!(part, "." | ".."))
}

/// The target of a request: always below what is listed, so that a host can be shared.
fn target(url: &Url, asked: &Asked<'_>) -> Result<String, WebError> {
    let (path, own_query) = split_query(asked.path);
    let (listed, listed_query) = split_query(&url.path);
    if climbs(path) {
        return Err(WebError::Request("a path has no '..'".into()));
    }
    let mut target = listed.to_owned();
    if !path.is_empty() {
        target.truncate(listed.trim_end_matches('/').len());
        target.push('/');
        target.push_str(&escaped(
            path.trim_start_matches('/'),
            "/-._~!$&'()*+,;=:@%",
        ));
    }
    let pairs = asked.query.iter();
    let pairs = pairs.map(|(name, value)| {
        let (name, value) = (escaped(name, "-._~"), escaped(value, "-._~"));
        format!("{name}={value}")
    });
    let own_query = own_query.map(|query| escaped(query, "/-._~!$&'()*+,;=:@%?"));
    let listed_query = listed_query.map(str::to_owned).into_iter();
    let query: Vec<_> = listed_query.chain(own_query).chain(pairs).collect();
    if !query.is_empty() {
        target.push('?');
        target.push_str(&query.join("&"));
    }
    Ok(target)
}

/// Sends a request and waits for all of the answer. The caller bounds the time.
pub(super) async fn exchange(url: &Url, asked: &Asked<'_>) -> Result<Answer, WebError> {
    let wrong = |what: String| WebError::Request(what);
    if asked.body.len() > BODY_BYTES_MAX {
        return Err(wrong("its body has more than 64 KiB".into()));
    }
    let mut request = Request::builder()
        .method(asked.method)
        .uri(target(url, asked)?)
        .header(HOST, url.authority());
    for (name, value) in asked.headers {
        if !name.eq_ignore_ascii_case("host") && !name.eq_ignore_ascii_case("content-length") {
            request = request.header(name, value);
        }
    }
    let body = Full::new(Bytes::copy_from_slice(asked.body.as_bytes()));
    let request = request
        .body(body)
        .map_err(|error| wrong(error.to_string()))?;
    let unreachable = |error| WebError::Connect(url.authority(), error);
    let host = url.host.trim_start_matches('[').trim_end_matches(']');
    let stream = TcpStream::connect((host, url.port))
        .await
        .map_err(unreachable)?;
    if !url.secure {
        return send(stream, request).await;
    }
    let name = ServerName::try_from(host.to_owned())
        .map_err(|_| WebError::Url(format!("'{host}' is no name that a certificate can have")))?;
    let connector = TlsConnector::from(roots().map_err(unreachable)?);
    let stream = connector.connect(name, stream).await.map_err(unreachable)?;
    send(stream, request).await
}

/// What proves public servers.
fn roots() -> io::Result<Arc<ClientConfig>> {
    let roots = RootCertStore {
        roots: webpki_roots::TLS_SERVER_ROOTS.to_vec(),
    };
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(io::Error::other)?;
    let config = config.with_root_certificates(roots).with_no_client_auth();
    Ok(Arc::new(config))
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Full<Bytes>>,
) -> Result<Answer, WebError> {
    let builder = &mut http1::Builder::new();
    let builder = builder.title_case_headers(true);
    let (mut sender, connection) = builder.handshake(TokioIo::new(stream)).await?;
    // The task ends with the sender; its error is also the request's.
    tokio::spawn(connection);
    let mut response = sender.send_request(request).await?;
    let headers = response.headers().iter().filter_map(|(name, value)| {
        Some((name.as_str().to_owned(), value.to_str().ok()?.to_owned()))
    });
    let headers = headers.collect();
    let mut body = BytesMut::new();
    while let Some(frame) = response.body_mut().frame().await {
        if let Ok(data) = frame?.into_data() {
            if body.len() + data.len() > BODY_BYTES_MAX {
                return Err(WebError::TooLarge);
            }
            body.extend_from_slice(&data);
        }
    }
    Ok(Answer {
        status: response.status().as_u16(),
        headers,
        body: body.freeze(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targeted(url: &str, path: &str, query: &[(&str, &str)]) -> Result<String, WebError> {
        let query: Vec<_> = query
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let asked = Asked {
            method: "GET",
            path,
            query: &query,
            headers: &BTreeMap::new(),
            body: "",
        };
        target(&Url::parse(url).unwrap(), &asked)
    }

    #[test]
    fn a_request_stays_below_the_listed_url() {
        let lamp = "http://lamp.home/relay/0";
        assert_eq!(
            targeted(lamp, "", &[("turn", "on")]).unwrap(),
            "/relay/0?turn=on"
        );
        assert_eq!(targeted(lamp, "/status", &[]).unwrap(), "/relay/0/status");
        assert_eq!(targeted("http://lamp", "", &[]).unwrap(), "/");
        let odd = targeted("http://lamp", "a b\r\nX: 1", &[("q", "ü&")]).unwrap();
        assert_eq!(odd, "/a%20b%0D%0AX:%201?q=%C3%BC%26");
        for path in ["../1", "%2e%2E/1", ".%2e%2f1", "..\\1", "..;/1"] {
            assert!(targeted(lamp, path, &[]).is_err(), "{path}");
        }
    }

    #[test]
    fn a_listed_url_keeps_its_query_and_its_last_slash() {
        let phone = "http://push.home/message?token=a%2Bb";
        assert_eq!(targeted(phone, "", &[]).unwrap(), "/message?token=a%2Bb");
        let more = targeted(phone, "new?x=1", &[("y", "2")]).unwrap();
        assert_eq!(more, "/message/new?token=a%2Bb&x=1&y=2");
        assert_eq!(targeted("http://hub/hook/", "", &[]).unwrap(), "/hook/");
    }

    #[test]
    fn urls_of_devices_are_read() {
        let url = Url::parse("http://[fe80::1]:8080/desc/root.xml").unwrap();
        assert_eq!((url.host.as_str(), url.port), ("[fe80::1]", 8080));
        assert_eq!(url.with_path("control").path, "/desc/control");
        assert_eq!(url.with_path("/control").path, "/control");
        for wrong in ["lamp", "ftp://lamp/", "http://", ""] {
            assert!(Url::parse(wrong).is_err(), "{wrong}");
        }
    }
}
