//! The stored login: a token, and the ids and addresses of the boards that may receive it.
//!
//! A command uses the login only if it is given no credentials. The token travels only over TLS to
//! a stored id, and only such a board can change the list.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::args::ClientArgs;
use super::credential::Credential;
use super::roster;
use super::rpc::Client;
use crate::failure::{Failure, Kind};
use roundel_base::id::Id;
use roundel_runtime::client::Tls;
use roundel_runtime::datadir::write_atomically;
use roundel_runtime::tls::Pin;
use roundel_service::method::state::Cluster;

/// The next board is tried if the earlier ones have not answered within this time.
const STAGGER: Duration = Duration::from_millis(300);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// A command for another ring waits this long if the login's ring is out of reach.
const REFRESH_TIME_MAX: Duration = Duration::from_millis(1_500);
const TRIED_MAX: usize = 8;
pub(crate) const LOG_IN_AGAIN: &str = "run `roundel login` again, or `roundel logout`";

/// A board of the ring.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Board {
    pub(crate) id: Id,
    pub(crate) address: SocketAddr,
}

/// The contents of the file.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Login {
    /// The board that answered last comes first.
    pub(crate) boards: Vec<Board>,
    /// The ring's cluster name, once a board has reported it.
    pub(crate) cluster: Option<String>,
    pub(crate) token: Option<String>,
    /// The token's name, if it was created for this login.
    pub(crate) name: Option<String>,
}

impl Login {
    /// Relative paths are ignored, as the XDG Base Directory Specification requires.
    pub(crate) fn path() -> Option<PathBuf> {
        let folder = |name| {
            std::env::var_os(name)
                .map(PathBuf::from)
                .filter(|it| it.is_absolute())
        };
        let home = super::sudo::home().or_else(|| folder("HOME"));
        let config = folder("XDG_CONFIG_HOME").or(home.map(|it| it.join(".config")));
        Some(config?.join("roundel/login.json"))
    }

    /// Returns the login, if there is one and the arguments have no credentials.
    pub(crate) fn load(args: &ClientArgs) -> Result<Option<Login>, Failure> {
        let has_token = args.token.as_ref().is_some_and(|it| !it.is_empty());
        let applies = args.key_file.is_none() && !has_token && args.tls == Tls::Off;
        let Some(path) = Login::path().filter(|it| applies && it.exists()) else {
            return Ok(None);
        };
        let parse = |it: Vec<u8>| {
            Ok(serde_json::from_slice(roundel_base::text::without_mark(
                &it,
            ))?)
        };
        std::fs::read(&path).and_then(parse).map_err(|error| {
            Failure::usage(
                format!("cannot read {}: {error}", path.display()),
                LOG_IN_AGAIN,
            )
        })
    }

    /// Writes the file with the mode 0600, and returns its path.
    pub(crate) fn save(&self) -> std::io::Result<PathBuf> {
        let path = Login::path().ok_or(ErrorKind::NotFound)?;
        let folder = path.parent().ok_or(ErrorKind::NotFound)?;
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(folder)?;
        replace_file(&path, &serde_json::to_vec_pretty(self)?).map(|()| path)
    }

    pub(crate) fn client(&self, board: Board) -> Result<Client, Failure> {
        let args = ClientArgs {
            token: self.token.clone(),
            ..ClientArgs::default()
        };
        let client = Client::new(board.address).with_tls(Tls::Pinned(Pin(board.id)));
        Ok(client.with_credential(Credential::of(&args)?))
    }

    pub(crate) fn knows(&self, id: Id) -> bool {
        self.boards.iter().any(|board| board.id == id)
    }

    /// Returns the ring's board that has an address now, and saves that: the ring's address moves.
    pub(crate) async fn identify(&self, address: SocketAddr) -> Option<Board> {
        let is_local = address.ip().to_canonical().is_loopback();
        if is_local && nix::unistd::geteuid().is_root() {
            // Root has rights of its own.
            return None;
        }
        let mut probe = Client::new(address).with_tls(Tls::Unpinned);
        let reply = timeout(ANSWER_TIME_MAX, probe.call("get_node_state", &json!({}))).await;
        let Ok(Err(super::rpc::RpcError::OtherBoard { found: id, .. })) = reply else {
            return None;
        };
        let (board, mut login) = (Board { id, address }, self.clone());
        if !login.knows(id) {
            if is_local {
                // Commands for a local ring, such as the demo, must not wait for the login's ring.
                return None;
            }
            // It may have joined since the list was saved. Only a stored board can confirm that.
            let refreshed = timeout(REFRESH_TIME_MAX, self.refresh(&self.boards)).await;
            (_, login) = refreshed.ok()?.ok().filter(|(_, login)| login.knows(id))?;
        }
        if login.boards.iter().find(|it| it.address == address) != Some(&board) {
            login.boards.retain(|it| *it != board);
            login.boards.insert(0, board);
            // This command works without the file.
            let _ = login.save();
        }
        Some(board)
    }

    /// Connects to the first of `boards` that answers, and saves the ring's current boards.
    pub(crate) async fn connect(&self, boards: &[Board]) -> Result<Client, Failure> {
        self.refresh(boards).await.map(|(client, _)| client)
    }

    /// Like [`Login::connect`], and also returns the updated login.
    async fn refresh(&self, boards: &[Board]) -> Result<(Client, Login), Failure> {
        let mut attempts = JoinSet::new();
        for (index, &board) in boards.iter().take(TRIED_MAX).enumerate() {
            let mut client = self.client(board)?;
            attempts.spawn(async move {
                sleep(STAGGER * index as u32).await;
                let state = client.cluster();
                Some((timeout(ANSWER_TIME_MAX, state).await.ok()?, board, client))
            });
        }
        let what = "no board of the ring that you logged in to answers";
        let next = "check that you are on its network, or choose a board with --node HOST:PORT";
        let mut failure = Failure::new(Kind::Unavailable, what, next);
        while let Some(attempt) = attempts.join_next().await {
            match attempt.ok().flatten() {
                // A board that has left knows no others.
                Some((Ok(state), board, client)) if !state.nodes.is_empty() => {
                    let login = Login {
                        boards: self.updated(board, &state),
                        cluster: Some(state.name),
                        ..self.clone()
                    };
                    if login.boards != self.boards || login.cluster != self.cluster {
                        // The old list still works, so a read-only file is no error.
                        let _ = login.save();
                    }
                    return Ok((client, login));
                }
                Some((Err(error @ super::rpc::RpcError::Answer(_)), ..)) => {
                    failure = Failure::from(error).with_next(LOG_IN_AGAIN);
                }
                _ => {}
            }
        }
        Err(failure)
    }

    /// Returns the boards of a ring. An address that has worked stays beside the announced one,
    /// because it may be the only one that works from elsewhere.
    fn updated(&self, first: Board, state: &Cluster) -> Vec<Board> {
        let announced = Vec::from_iter(state.nodes.iter().filter_map(|it| {
            Some(Board {
                id: it.node.hash.parse().ok()?,
                address: roster::endpoint(&it.node)?,
            })
        }));
        let is_member = |board: &&Board| announced.iter().any(|it| it.id == board.id);
        let mut boards = vec![first];
        for board in announced.iter().chain(self.boards.iter().filter(is_member)) {
            let count = boards.iter().filter(|it| it.id == board.id).count();
            if count < 2 && !boards.contains(board) {
                boards.push(*board);
            }
        }
        // A board that has left rejoins when it starts, perhaps while the others are off. The token
        // is no secret from it, because it has had the cluster key that made the token.
        let former = self
            .boards
            .iter()
            .filter(|board| !is_member(board) && **board != first);
        let room = TRIED_MAX.saturating_sub(boards.len());
        boards.extend(former.filter(|_| self.token.is_some()).take(room));
        boards
    }
}

/// Replaces a file that several commands may save at once.
pub(super) fn replace_file(path: &Path, content: &[u8]) -> std::io::Result<()> {
    let own = path.with_extension(std::process::id().to_string());
    write_atomically(&own, content)?;
    std::fs::rename(own, path)
}
