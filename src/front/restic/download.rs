//! Sends one file of a backup, or a range of it (RFC 9110 §14).

use roundel_service::file::media_type::content_type;
use roundel_service::stream::StreamAnswer;
use roundel_wire::conditional::{Selection, Validators, format_date};
use roundel_wire::form;

use crate::day::Day;
use crate::error::Error;
use crate::listing::content_id;
use crate::reader::{Ahead, Reader};
use crate::response::Response;

/// A request for a file.
pub(crate) struct Download<'a> {
    pub(crate) path: &'a str,
    pub(crate) range: Option<&'a str>,
    pub(crate) if_range: Option<&'a str>,
    /// The browser saves the file, and does not show it.
    pub(crate) is_attachment: bool,
    pub(crate) is_head: bool,
}

/// Returns the Content-Disposition that saves a response under this name.
fn attachment(name: &str) -> String {
    format!("attachment; filename*=UTF-8''{}", form::encode(name))
}

impl Download<'_> {
    pub(crate) async fn send(
        &self,
        reader: &mut Reader,
        day: &Day,
        response: &mut Response,
    ) -> Result<(), Error> {
        let entry = reader.file(day, self.path).await?;
        let mut pieces = reader.open(day, self.path, &entry).await?;
        let (node, size) = (entry.node(), pieces.size());
        let (etag, time_ms) = (content_id(node).to_string(), node.time_ms.max(0) as u64);
        let current = Validators {
            etag: &etag,
            time_ms,
        };
        let mut answer = StreamAnswer::new(200, content_type(&node.name, None), "")
            .with("etag", format!("\"{etag}\""))
            .with("last-modified", format_date(node.time_ms))
            .with("accept-ranges", "bytes");
        let range = match Selection::of(self.range, self.if_range, current, size) {
            Selection::Whole => 0..size,
            Selection::Part(range) => {
                let place = format!("bytes {}-{}/{size}", range.start, range.end - 1);
                answer.status = 206;
                answer.headers.set("content-range", place);
                range
            }
            Selection::Unsatisfiable => return Err(Error::Range(size)),
        };
        let length = (range.end - range.start).to_string();
        answer.headers.set("content-length", length);
        if self.is_attachment {
            (answer.headers).set("content-disposition", attachment(&node.name));
        }
        answer.may_pause = true;

        // The first piece is read before the head is sent, so that its failure has a reason.
        let mut answer = Some(answer);
        let wanted = if self.is_head { 0..0 } else { range };
        let ends = pieces.lengths.iter().scan(0, |end, length| {
            *end += u64::from(*length);
            Some(*end)
        });
        let ends = Vec::from_iter(ends);
        let first = ends.partition_point(|end| *end <= wanted.start);
        let last = ends.partition_point(|end| *end < wanted.end);
        for at in (first..=last).filter(|_| !wanted.is_empty()) {
            let content = pieces.read(at, Ahead::Until(last)).await?;
            let start = ends[at] - content.len() as u64;
            let part = wanted.start.saturating_sub(start)..wanted.end.min(ends[at]) - start;
            answer.take().into_iter().for_each(|it| response.begin(it));
            (response.write(content.slice(part.start as usize..part.end as usize))).await;
        }
        answer.into_iter().for_each(|it| response.begin(it));
        Ok(())
    }
}
