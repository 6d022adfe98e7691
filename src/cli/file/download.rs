//! Downloads one file with `GET /files`. After a failure it continues from the same byte, on
//! another board if there is one. The result is compared with the stored ETag.

use std::io::{self, Write};

use http_body_util::BodyExt;
use hyper::Method;
use hyper::header::{HeaderValue, RANGE};
use tokio::time::timeout;

use super::etag::EtagCheck;
use super::meter::Gauge;
use super::session::{Attempts, STALL_TIMEOUT, Session, Stat};
use crate::failure::{Failure, Kind};
use roundel_base::object::ObjectName;

/// A download in progress.
struct Download<'a> {
    writer: &'a mut (dyn Write + Send),
    gauge: &'a mut Gauge,
    /// The whole file, as the first response with data described it.
    stored: Option<Stat>,
    received: u64,
    check: Option<EtagCheck>,
}

/// Writes a file's content to `writer`, and returns its description.
pub(super) async fn download(
    session: &mut Session,
    name: &ObjectName,
    writer: &mut (dyn Write + Send),
    gauge: &mut Gauge,
) -> Result<Stat, Failure> {
    let mut download = Download {
        writer,
        gauge,
        stored: None,
        received: 0,
        check: None,
    };
    let (mut attempts, mut failed_at) = (Attempts::default(), 0);
    while let Err(failure) = download.resume(session, name).await {
        if std::mem::replace(&mut failed_at, download.received) < download.received {
            attempts = Attempts::default();
        }
        session.prepare_retry(&mut attempts, failure).await?;
    }
    download.writer.flush().map_err(unwritable)?;
    let is_intact = download.check.is_none_or(EtagCheck::matches);
    match download.stored {
        Some(stored) if is_intact && stored.size == download.received => Ok(stored),
        _ => Err(Failure::new(
            Kind::Failed,
            "the data that arrived does not match the file's MD5",
            "copy it again; if this recurs, check the network and run `roundel status`",
        )),
    }
}

impl Download<'_> {
    async fn resume(&mut self, session: &mut Session, name: &ObjectName) -> Result<(), Failure> {
        let mut request = session.reading(Method::GET, name);
        if self.received > 0 {
            let range = HeaderValue::try_from(format!("bytes={}-", self.received));
            let range = range.expect("a number is printable");
            request.headers_mut().insert(RANGE, range);
        }
        let response = timeout(STALL_TIMEOUT, session.send(request)).await;
        let response = response.map_err(|_| session.stalled())??;
        let whole = Stat::of(&response).map(|rest| Stat {
            size: rest.size.saturating_add(self.received),
            ..rest
        });
        let content = |it: &Stat| (it.size, it.etag.clone());
        if self.received == 0 {
            self.check = whole.as_ref().and_then(EtagCheck::new);
        } else if whole.as_ref().map(content) != self.stored.as_ref().map(content) {
            let what = "the file was replaced during the download";
            return Err(Failure::new(Kind::Failed, what, "copy it again"));
        }
        self.stored = whole;
        let mut body = response.into_body();
        loop {
            let frame = match timeout(STALL_TIMEOUT, body.frame()).await {
                Ok(Some(frame)) => frame.map_err(|error| session.cut_off(error))?,
                Ok(None) => return Ok(()),
                Err(_) => return Err(session.stalled()),
            };
            let piece = frame.into_data().unwrap_or_default();
            self.writer.write_all(&piece).map_err(unwritable)?;
            self.check.iter_mut().for_each(|it| it.update(&piece));
            self.received += piece.len() as u64;
            self.gauge.advance(piece.len());
        }
    }
}

/// Converts an error from writing a local file.
pub(crate) fn unwritable(error: io::Error) -> Failure {
    let what = format!("cannot write the local file: {error}");
    match error.kind() {
        io::ErrorKind::BrokenPipe => error.into(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            Failure::new(Kind::Failed, what, "free some disk space").transient()
        }
        _ => {
            let next = "check the target folder and its permissions, or choose another";
            Failure::new(Kind::Failed, what, next)
        }
    }
}
