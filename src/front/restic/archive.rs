//! Sends a folder of a backup as a ZIP archive.
//!
//! A file that cannot be read is left out, and a last file names it. If its content has begun, that
//! is padded to its length, so that a reader of the stream finds the files after it.

use std::collections::HashSet;
use std::fmt::Write;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use roundel_service::file::zip::{self, Folder, Recipient, Writer};

use crate::day::{Day, Entry};
use crate::error::{Error, check_memory};
use crate::reader::{Ahead, Reader};
use crate::response::Response;
use crate::search::folded;
use crate::session::Session;
use crate::walk::Walk;
use crate::wire::tree::{Content, Node, Tree};

/// The most files and folders in one archive.
const ENTRIES_MAX: usize = 8_000_000;
/// The memory that must be free for the next entries of the central directory, and their number.
const DIRECTORY_STEP: (u64, usize) = (1 << 20, 1_024);
/// The memory that each entry of a folder takes while its names are chosen.
const NAME_BYTES: u64 = 64;
/// The longest path. Its escaped form must fit into a field of 16 bits.
const PATH_BYTES_MAX: usize = 20_000;
/// The name of the file that lists what is left out. It sorts first.
const REPORT_NAME: &str = "!FILES THAT ARE MISSING.txt";
const REPORT_BYTES_MAX: usize = 4 << 20;
/// Content is copied into the archive in slices of this length.
const SLICE_BYTES: usize = 384 * 1_024;
static PADDING: [u8; 64 * 1_024] = [0; 64 * 1_024];

/// One archive while it is written.
pub(crate) struct Archive<'a> {
    pub(crate) session: &'a Session,
    pub(crate) reader: &'a mut Reader,
    pub(crate) response: &'a mut Response,
    pub(crate) day: &'a Day,
    /// Empty, or with its slash.
    pub(crate) path: &'a str,
    pub(crate) recipient: &'a Recipient,
}

/// The list of what is left out.
#[derive(Default)]
struct Report {
    lines: String,
    count: usize,
}

impl Archive<'_> {
    /// Sends the archive, which the browser saves as `name` with `.zip`.
    pub(crate) async fn send(&mut self, name: &str) -> Result<(), Error> {
        let root = self.reader.folder(self.day, self.path).await?;
        let names = self.names(&root, Vec::new())?;
        let report_path = names.path_of(root.nodes.len(), REPORT_NAME.as_bytes(), false);
        self.response.begin(Recipient::answer(name));
        let writer = &mut Writer::new(&self.recipient.zone);
        let report = self.send_contents(writer, root, names).await?;
        if report.count > 0 {
            let text = report.text();
            let entry = zip::Entry {
                path: report_path,
                size: text.len() as u64,
                time_ms: self.day.snapshot.time_ms,
                mode: 0o100_644,
            };
            put(self.response, writer.whole(entry, text.as_bytes())).await?;
        }
        while let Some(piece) = writer.finish().transpose() {
            put(self.response, piece).await?;
        }
        Ok(())
    }

    /// Chooses the names in a folder. The report's name comes last, so it replaces no file.
    fn names(&self, tree: &Tree, path: Vec<u8>) -> Result<Folder, Error> {
        check_memory(NAME_BYTES * tree.nodes.len() as u64)?;
        let report = path.is_empty().then_some(REPORT_NAME.as_bytes());
        let names = tree.nodes.iter().map(Node::exact_name).chain(report);
        Ok(Folder::new(self.recipient.system, path, names))
    }

    async fn send_contents(
        &mut self,
        writer: &mut Writer,
        root: Arc<Tree>,
        names: Folder,
    ) -> Result<Report, Error> {
        let mut walk = Walk::new(self.day, self.path, root);
        let (mut report, mut folders) = (Report::default(), FolderNames::default());
        let (mut levels, mut count) = (vec![names], 0);
        while let Some(entry) = walk.next() {
            count += 1;
            if count > ENTRIES_MAX {
                return Err(Error::TooLarge("this folder"));
            } else if count.is_multiple_of(DIRECTORY_STEP.1) {
                check_memory(DIRECTORY_STEP.0)?;
            }
            levels.truncate(walk.depth());
            let (path, node) = (walk.path().to_owned(), entry.node());
            let member = self.member(&levels[walk.depth() - 1], &entry);
            let result = match &node.content {
                _ if path.len() > PATH_BYTES_MAX => Err(Error::TooLarge("this name")),
                Content::Folder(id) => match walk.enter(self.reader, id).await {
                    Ok(tree) => {
                        levels.push(self.names(&tree, member.path.clone())?);
                        Ok(put(self.response, writer.whole(member, &[])).await?)
                    }
                    Err(error) => Err(error),
                },
                // Unpacked on a system that ignores case, the folder's files would follow the link.
                Content::Link(_) if folders.has(&entry) => Err(Error::LinkNamedLikeFolder),
                Content::Link(target) => {
                    Ok(put(self.response, writer.whole(member, target)).await?)
                }
                _ => self.send_file(writer, member, &path, &entry).await?,
            };
            if let Err(error) = result {
                self.leave_out(&path, error, &mut report).await?;
            }
        }
        Ok(report)
    }

    /// The inner error concerns only this file. After the outer one the archive cannot continue.
    async fn send_file(
        &mut self,
        writer: &mut Writer,
        mut member: zip::Entry,
        path: &str,
        entry: &Entry,
    ) -> Result<Result<(), Error>, Error> {
        let whole_path = format!("{}{path}", self.path);
        let mut pieces = match self.reader.open(self.day, &whole_path, entry).await {
            Ok(pieces) => pieces,
            Err(error) => return Ok(Err(error)),
        };
        member.size = pieces.size();
        // The header waits for the first piece, so that most damage leaves no trace.
        let (mut left, mut unsent) = (member.size, Some(member));
        for at in 0..pieces.lengths.len() {
            let content = match pieces.read(at, Ahead::Folder).await {
                Ok(content) => content,
                Err(error) if unsent.is_some() => return Ok(Err(error)),
                Err(error) => return pad(self.response, writer, left).await.map(|()| Err(error)),
            };
            if let Some(member) = unsent.take() {
                put(self.response, writer.begin(member)).await?;
            }
            left -= content.len() as u64;
            for slice in content.chunks(SLICE_BYTES) {
                put(self.response, writer.content(slice)).await?;
            }
        }
        if let Some(member) = unsent {
            put(self.response, writer.begin(member)).await?;
        }
        put(self.response, writer.end()).await.map(Ok)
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

    /// Describes an entry of the folder that has these `names`. A file's size is not known yet.
    fn member(&self, names: &Folder, entry: &Entry) -> zip::Entry {
        let node = entry.node();
        let is_folder = matches!(node.content, Content::Folder(_));
        // Its user can always read it, whatever another system has recorded.
        let (size, mode) = match &node.content {
            Content::Folder(_) => (0, 0o040_700),
            Content::Link(target) => (target.len() as u64, 0o120_777),
            _ => (0, 0o100_400),
        };
        zip::Entry {
            path: names.path_of(entry.at, node.exact_name(), is_folder),
            size,
            time_ms: match node.time_ms {
                // The folders of an encrypted copy have no date.
                0 if is_folder => self.day.snapshot.time_ms,
                time_ms => time_ms,
            },
            mode: mode | u32::from(node.permissions),
        }
    }
}

impl Report {
    fn text(&self) -> String {
        let Report { lines, count } = self;
        let more = match lines.len() < REPORT_BYTES_MAX {
            true => "",
            false => "This list is cut short.\r\n",
        };
        format!(
            "\u{feff}These files and folders ({count}) could not be read from the backup, and are \
             NOT in this archive.\r\nIf your program has unpacked one of them, that copy is \
             damaged. Everything else is complete.\r\n\r\n{lines}{more}"
        )
    }
}

/// Sends what the writer has returned. It fails only for a name that its format cannot hold.
async fn put(response: &mut Response, bytes: io::Result<Bytes>) -> Result<(), Error> {
    let bytes = bytes.map_err(|_| Error::TooLarge("a name in this folder"))?;
    response.write(bytes).await;
    Ok(())
}

/// Ends a file whose last `left` bytes cannot be read.
async fn pad(response: &mut Response, writer: &mut Writer, mut left: u64) -> Result<(), Error> {
    while left > 0 {
        let padding = &PADDING[..left.min(PADDING.len() as u64) as usize];
        left -= padding.len() as u64;
        put(response, writer.content(padding)).await?;
    }
    put(response, writer.end_damaged()).await
}

/// The names of the folders in the last tree that had a link, as the least exact system sees them.
#[derive(Default)]
struct FolderNames(Option<(Arc<Tree>, HashSet<String>)>);

impl FolderNames {
    /// Returns whether a folder beside this entry has its name.
    fn has(&mut self, entry: &Entry) -> bool {
        let blurred = |node: &Node| {
            let name = folded(&String::from_utf8_lossy(node.exact_name()).to_uppercase());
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
