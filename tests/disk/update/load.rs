//! A client that keeps writing through all boards in turn, and remembers what they acknowledge.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use roundel_test_support::client::Client;
use roundel_test_support::wait::until;

use super::ring::{DEADLINE, Format, Ring};

/// The pause between two writes, which limits how many must be read back.
const WRITE_INTERVAL: Duration = Duration::from_millis(25);
/// After this time a write counts as not acknowledged.
const WRITE_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Key,
    StrongKey,
    /// A file that is stored inside its record.
    SmallFile,
    /// A file whose block is stored outside the database.
    LargeFile,
}

/// A write, whose name and content follow from its number.
#[derive(Clone, Copy, Debug)]
struct Write {
    number: usize,
    kind: Kind,
    board: usize,
}

impl Write {
    fn path(self) -> String {
        let folder = match self.kind {
            Kind::Key => "kv",
            Kind::StrongKey => "kv/strong",
            Kind::SmallFile | Kind::LargeFile => "files",
        };
        format!("/{folder}/load/{}", self.number)
    }

    fn content(self) -> String {
        let count = if self.kind == Kind::LargeFile {
            8_000
        } else {
            1
        };
        format!("write {:06}\n", self.number).repeat(count)
    }

    /// Returns whether the board has acknowledged the write.
    fn send(self, client: Client) -> bool {
        let line = format!("PUT {}", self.path());
        let host = format!("Host: {}", client.address());
        let response = client.request(&line, &[&host], self.content().as_bytes());
        response.is_ok_and(|it| (200..300).contains(&it.status))
    }

    /// Reads the write back. A board may be unavailable for a while, but must never deny it.
    fn assert_readable(self, ring: &Ring, at: usize) {
        let what = format!("{self:?} through {}", ring.name(at));
        let response = until(&what, DEADLINE, || {
            let response = ring.client(at).get(&self.path()).unwrap();
            match response.status {
                503 => Err(response.body),
                _ => Ok(response),
            }
        });
        assert_eq!(response.status, 200, "{what}: {}", response.body);
        assert!(response.body == self.content(), "{what} has other content");
    }
}

/// The running client. It stops when it is dropped.
pub struct Load {
    kinds: &'static [Kind],
    acknowledged: Arc<Mutex<Vec<Write>>>,
    stop: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl Load {
    /// Starts to write everything that a ring of this format can store.
    pub fn start(ring: &Ring, format: Format) -> Self {
        let kinds: &[Kind] = match format {
            Format::Keys => &[Kind::Key, Kind::StrongKey],
            _ => &[Kind::Key, Kind::StrongKey, Kind::SmallFile, Kind::LargeFile],
        };
        let client = |at| Client::new(ring.address(at), WRITE_TIME_MAX);
        let clients = Vec::from_iter((0..ring.size()).map(client));
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let (stop, stopped) = mpsc::channel();
        let writes = Arc::clone(&acknowledged);
        let thread = thread::spawn(move || {
            let mut number = 0;
            while stopped.recv_timeout(WRITE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let write = Write {
                    number,
                    kind: kinds[number / clients.len() % kinds.len()],
                    board: number % clients.len(),
                };
                if write.send(clients[write.board]) {
                    writes.lock().unwrap().push(write);
                }
                number += 1;
            }
        });
        Load {
            kinds,
            acknowledged,
            stop,
            thread,
        }
    }

    /// Waits until each board has acknowledged a further write of each kind, and reads those
    /// writes through every board.
    pub fn assert_each_board_serves(&self, ring: &Ring) {
        let first = self.acknowledged.lock().unwrap().len();
        for board in 0..ring.size() {
            for &kind in self.kinds {
                let what = format!("{} acknowledges a {kind:?}", ring.name(board));
                let write = until(&what, DEADLINE, || {
                    let writes = self.acknowledged.lock().unwrap();
                    let mut writes = writes[first..].iter().copied();
                    let found = writes.find(|it| it.board == board && it.kind == kind);
                    found.ok_or_else(|| "it has not".to_owned())
                });
                (0..ring.size()).for_each(|at| write.assert_readable(ring, at));
            }
        }
    }

    /// Stops writing, and returns what was acknowledged.
    pub fn finish(self) -> Acknowledged {
        drop(self.stop);
        self.thread.join().unwrap();
        Acknowledged(self.acknowledged.lock().unwrap().clone())
    }
}

/// The writes that the ring must have.
pub struct Acknowledged(Vec<Write>);

impl Acknowledged {
    /// Reads every write through every board.
    pub fn assert_readable(&self, ring: &Ring) {
        for at in 0..ring.size() {
            self.0.iter().for_each(|it| it.assert_readable(ring, at));
        }
        let (count, boards) = (self.0.len(), ring.size());
        println!("{count} acknowledged writes were read through each of {boards} boards");
    }
}
