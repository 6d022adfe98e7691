//! Sends a folder of a backup as a ZIP archive.
//!
//! An archive ends with a directory of all its names, which would not fit into a board's memory.
//! The folder is therefore traversed twice: first for the content, then for the zip's central
//! directory. In between, 16 bytes are kept of each entry.
//!
//! A file that cannot be read is left out of the directory, and a last file names it. If its
//! content has begun, that is padded to its length, so that the files after it stay in place.

use std::collections::HashSet;
use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;

use roundel_base::time::WallTime;
use roundel_proto::schedule::zone;
use roundel_service::file::zip::{self, Member};
use roundel_service::stream::StreamAnswer;

use crate::day::{Day, Entry};
use crate::download::attachment;
use crate::error::{Error, check_memory};
use crate::reader::{Ahead, Reader};
use crate::response::Response;
use crate::search::folded;
use crate::session::Session;
use crate::walk::Walk;
use crate::wire::tree::{Content, Node, Tree};

/// The most files and folders in one archive.
const ENTRIES_MAX: usize = 8_000_000;
/// The longest path. Its escaped form must fit into a field of 16 bits.
const PATH_BYTES_MAX: usize = 20_000;
/// The name of the file that lists what is left out. It sorts first.
const REPORT_NAME: &str = "!FILES THAT ARE MISSING.txt";
const REPORT_BYTES_MAX: usize = 4 << 20;
static PADDING: [u8; 64 * 1_024] = [0; 64 * 1_024];

/// One archive while it is written.
pub(crate) struct Archive<'a> {
    pub(crate) session: &'a Session,
    pub(crate) reader: &'a mut Reader,
    pub(crate) response: &'a mut Response,
    pub(crate) day: &'a Day,
    /// Empty, or with its slash.
    pub(crate) path: &'a str,
    /// The time zone in which Windows will show the dates.
    pub(crate) zone: &'a str,
}

/// The result of writing an entry, which the central directory needs later.
#[derive(Clone, Copy)]
enum Written {
    Nothing,
    /// A damaged file that was padded to this size. The central directory omits it.
    Padded(u64),
    Whole {
        size: u64,
        crc: u32,
    },
}

/// The list of what is left out.
#[derive(Default)]
struct Report {
    lines: String,
    count: usize,
}

impl Archive<'_> {
    /// Sends the archive, which the browser saves as `name`.
    pub(crate) async fn send(&mut self, name: &str) -> Result<(), Error> {
        let root = self.reader.folder(self.day, self.path).await?;
        let mut answer = StreamAnswer::new(200, "application/zip", "");
        answer.may_pause = true;
        (self.response).begin(answer.with("content-disposition", attachment(name)));
        let (written, report) = self.send_contents(root.clone()).await?;
        let report = match report.count {
            0 => None,
            _ => Some(self.send_report(report).await),
        };
        self.send_directory(root, &written, report).await
    }

    async fn send_contents(&mut self, root: Arc<Tree>) -> Result<(Vec<Written>, Report), Error> {
        let (mut walk, mut all, mut report) = (
            Walk::new(self.day, self.path, root),
            Vec::new(),
            Report::default(),
        );
        let mut folders = FolderNames::default();
        while let Some(entry) = walk.next() {
            if all.len() == ENTRIES_MAX {
                return Err(Error::TooLarge("this folder"));
            } else if all.len() == all.capacity() {
                check_memory(size_of_val(&all[..]) as u64)?;
            }
            let (path, mut written) = (walk.path().to_owned(), Written::Nothing);
            let result = match &entry.node().content {
                _ if path.len() > PATH_BYTES_MAX => Err(Error::TooLarge("this name")),
                Content::Folder(id) => match walk.enter(self.reader, id).await {
                    Ok(()) => Ok(self.send_small(&path, entry.node(), &[]).await),
                    Err(error) => Err(error),
                },
                // Unpacked on a system that ignores case, the folder's files would follow the link.
                Content::Link(_) if folders.has(&entry) => Err(Error::LinkNamedLikeFolder),
                Content::Link(target) => Ok(self.send_small(&path, entry.node(), target).await),
                _ => self.send_file(&path, &entry, &mut written).await,
            };
            match result {
                Ok(whole) => written = whole,
                Err(error) => self.leave_out(&path, error, &mut report).await?,
            }
            all.push(written);
        }
        Ok((all, report))
    }

    async fn send_small(&mut self, path: &str, node: &Node, content: &[u8]) -> Written {
        let mut member = self.member(path, node, content.len() as u64);
        self.send_member(&mut member, content).await;
        Written::Whole {
            size: member.size,
            crc: member.crc,
        }
    }

    async fn send_member(&mut self, member: &mut Member, content: &[u8]) {
        let header = member.header();
        member.crc = crc32fast::hash(content);
        let bytes = [&header, content, &member.descriptor()].concat();
        self.response.write(bytes.into()).await;
    }

    /// After an error, `written` says what the archive has of the file.
    async fn send_file(
        &mut self,
        path: &str,
        entry: &Entry,
        written: &mut Written,
    ) -> Result<Written, Error> {
        let whole_path = format!("{}{path}", self.path);
        let mut member = self.member(path, entry.node(), entry.node().size);
        let mut pieces = self.reader.open(self.day, &whole_path, entry).await?;
        let size = pieces.size();
        member.size = size;
        let (mut crc, mut left, mut result) = (crc32fast::Hasher::new(), size, Ok(()));
        let mut header = Some(member.header());
        for at in 0..pieces.lengths.len() {
            let content = match pieces.read(at, Ahead::Folder).await {
                Ok(content) => content,
                Err(error) => {
                    result = Err(error);
                    break;
                }
            };
            (self
                .response
                .write(header.take().unwrap_or_default().into()))
            .await;
            crc.update(&content);
            left -= content.len() as u64;
            self.response.write(content).await;
        }
        if header.is_some() {
            result.clone()?;
        }
        (self.response.write(header.unwrap_or_default().into())).await;
        while left > 0 {
            let padding = &PADDING[..left.min(PADDING.len() as u64) as usize];
            left -= padding.len() as u64;
            self.response.write(Bytes::from_static(padding)).await;
        }
        // The checksum omits the padding, so a program that ignores the directory notices too.
        member.crc = crc.finalize();
        self.response.write(member.descriptor().into()).await;
        *written = Written::Padded(size);
        let crc = member.crc;
        result.map(|()| Written::Whole { size, crc })
    }

    /// Notes an entry that cannot be delivered. Fails if that is no fault of the entry.
    async fn leave_out(&self, path: &str, error: Error, report: &mut Report) -> Result<(), Error> {
        if error == Error::NoMemory {
            return Err(error);
        } else if error.is_damage() && self.session.backup.has_expired(self.day.id).await {
            return Err(Error::NoSuchDay);
        }
        (self.session).note_failure(self.day.id, &format!("{}{path}", self.path), &error);
        report.count += 1;
        if report.lines.len() < REPORT_BYTES_MAX {
            let path = path.replace(char::is_control, "?");
            let _ = write!(report.lines, "{path}\r\n    {error}\r\n");
        }
        Ok(())
    }

    async fn send_report(&mut self, Report { lines, count }: Report) -> Member {
        let more = match lines.len() < REPORT_BYTES_MAX {
            true => "",
            false => "This list is cut short.\r\n",
        };
        let text = format!(
            "\u{feff}These files and folders ({count}) could not be read from the backup, and are \
             NOT in this archive.\r\nIf your program has unpacked one of them, that copy is \
             damaged. Everything else is complete.\r\n\r\n{lines}{more}"
        );
        let mut member = Member {
            name: REPORT_NAME.to_owned(),
            size: text.len() as u64,
            time_ms: self.day.snapshot.time_ms.max(0) as u64,
            offset: self.response.offset,
            ..Member::default()
        };
        self.send_member(&mut member, text.as_bytes()).await;
        member
    }

    async fn send_directory(
        &mut self,
        root: Arc<Tree>,
        all: &[Written],
        report: Option<Member>,
    ) -> Result<(), Error> {
        let (mut walk, start) = (Walk::new(self.day, self.path, root), self.response.offset);
        let (mut offset, mut count) = (0, 0);
        for written in all {
            let entry = walk.next().ok_or(Error::Damaged)?;
            let (Written::Padded(size) | Written::Whole { size, .. }) = *written else {
                continue;
            };
            let mut member = self.member(walk.path(), entry.node(), size);
            member.offset = offset;
            offset += (member.header().len() + member.descriptor().len()) as u64 + size;
            if let Written::Whole { crc, .. } = *written {
                (member.crc, count) = (crc, count + 1);
                self.response.write(member.directory_entry().into()).await;
            }
            if let Content::Folder(id) = &entry.node().content {
                walk.enter(self.reader, id).await?;
            }
        }
        if let Some(report) = report {
            count += 1;
            self.response.write(report.directory_entry().into()).await;
        }
        let trailer = zip::trailer(count, start, self.response.offset);
        self.response.write(trailer.into()).await;
        Ok(())
    }

    fn member(&self, path: &str, node: &Node, size: u64) -> Member {
        // Its user can always read it, whatever another system has recorded.
        let (slash, mode) = match node.content {
            Content::Folder(_) => ("/", 0o040_700),
            Content::Link(_) => ("", 0o120_777),
            _ => ("", 0o100_400),
        };
        let time_ms = node.time_ms.max(0) as u64;
        Member {
            name: zip::safe_name(path, size) + slash,
            size,
            time_ms,
            local_ms: zone::to_local(self.zone, WallTime(time_ms)).map(|it| it.0),
            mode: Some(mode | node.permissions),
            offset: self.response.offset,
            crc: 0,
        }
    }
}

/// The names of the folders in the last tree that had a link, as the least exact system sees them.
#[derive(Default)]
struct FolderNames(Option<(Arc<Tree>, HashSet<String>)>);

impl FolderNames {
    /// Returns whether a folder beside this entry has its name.
    fn has(&mut self, entry: &Entry) -> bool {
        let blurred = |node: &Node| {
            let name = folded(&zip::safe_name(&node.name, 0).to_uppercase());
            name.trim_end_matches(['.', ' ']).to_owned()
        };
        self.0.take_if(|known| !Arc::ptr_eq(&known.0, &entry.tree));
        let (_, names) = self.0.get_or_insert_with(|| {
            let nodes = entry.tree.nodes.iter();
            let folders = nodes.filter(|it| matches!(it.content, Content::Folder(_)));
            (entry.tree.clone(), folders.map(blurred).collect())
        });
        names.contains(&blurred(entry.node()))
    }
}
