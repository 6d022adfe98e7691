//! Uploads one file with `PUT /files`, and compares the MD5 that the board computed.

use std::io;
use std::sync::Arc;

use hyper::Method;
use hyper::header::{CONTENT_LENGTH, ETAG, EXPECT, HeaderValue};
use md5::{Digest, Md5};
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

use super::meter::Gauge;
use super::session::{Attempts, STALL_TIMEOUT, Session, read_short, request};
use super::source::Source;
use crate::client::rpc::RequestBody;
use crate::failure::{Failure, Kind};
use roundel_base::mtime;
use roundel_base::object::ObjectName;

/// A larger body waits for `100 Continue`. A board does not drain it after a refusal, and closing
/// the connection could discard the reason.
const UNANNOUNCED_BYTES_MAX: u64 = 512 * 1_024;

/// Uploads the data, and returns its size.
pub(super) async fn send(
    session: &mut Session,
    mut source: Source,
    name: &ObjectName,
    gauge: &mut Gauge,
) -> Result<u64, Failure> {
    let mut attempts = Attempts::default();
    while let Err(failure) = put(session, &mut source, name, gauge).await {
        if !source.rewind() {
            return Err(failure);
        }
        gauge.move_to(0);
        session.prepare_retry(&mut attempts, failure).await?;
    }
    Ok(source.position())
}

async fn put(
    session: &mut Session,
    source: &mut Source,
    name: &ObjectName,
    gauge: &mut Gauge,
) -> Result<(), Failure> {
    let (sender, pieces) = mpsc::channel(1);
    let mut request = request(Method::PUT, name).map(|_| RequestBody::Pieces(pieces));
    if let Some(length) = source.length() {
        request.headers_mut().insert(CONTENT_LENGTH, length.into());
    }
    if let Some(Ok(date)) = source.modified.map(|it| mtime::format(it).try_into()) {
        request.headers_mut().insert(mtime::FIELD, date);
    }
    let accepted = Arc::new(Notify::new());
    if source.length().is_none_or(|it| it > UNANNOUNCED_BYTES_MAX) {
        let expectation = HeaderValue::from_static("100-continue");
        request.headers_mut().insert(EXPECT, expectation);
        let accepted = accepted.clone();
        hyper::ext::on_informational(&mut request, move |_| accepted.notify_one());
    } else {
        accepted.notify_one();
    }
    let mut md5 = Md5::new();
    // Ends only if the source fails or the board stalls. Otherwise the response comes first.
    let feed = async {
        timeout(STALL_TIMEOUT, accepted.notified()).await.ok()?;
        let mut has_more = true;
        while has_more {
            let piece = match source.next().await {
                Ok(piece) => piece,
                Err(error) => return Some(error),
            };
            if let Some(piece) = &piece {
                md5.update(piece);
                gauge.advance(piece.len());
            }
            has_more = piece.is_some();
            let sent = timeout(STALL_TIMEOUT, sender.send(piece)).await.ok()?;
            has_more &= sent.is_ok();
        }
        sleep(STALL_TIMEOUT).await;
        None
    };
    let response = tokio::select! {
        response = session.send(request) => response?,
        error = feed => return Err(error.map_or_else(|| session.stalled(), unreadable)),
    };
    let etag = response.headers().get(ETAG).and_then(|it| it.to_str().ok());
    let is_intact = etag.map(|it| it.trim_matches('"')) == Some(&hex::encode(md5.finalize()));
    read_short(response).await;
    match is_intact {
        true => Ok(()),
        false => Err(Failure::new(
            Kind::Unavailable,
            "the stored file has another MD5 than the data that was sent",
            "copy it again; if this recurs, check the network and the board's memory",
        )),
    }
}

pub(super) fn unreadable(error: io::Error) -> Failure {
    let kind = match error.kind() {
        io::ErrorKind::NotFound => Kind::NotFound,
        _ => Kind::Failed,
    };
    let next = "check the file and its permissions, then run the command again";
    Failure::new(kind, format!("cannot read the file: {error}"), next)
}
