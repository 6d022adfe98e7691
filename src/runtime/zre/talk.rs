//! Handles events from peers: requests are answered, @Once is informed, and the rest goes to the
//! message log.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::Instant;

use roundel_base::limit;
use roundel_proto::zre::Event;
use roundel_proto::zre::once::Action;
use roundel_service::relay::Log;
use roundel_wire::zre::Uuid;

use super::{BOARD_HEADER, NetworkKind, Task};
use crate::origin::Origin;
use crate::rate::RateLimiter;

/// Bytes charged for a whispered call besides its text: its task.
const CALL_OVERHEAD_BYTES: usize = 16 * 1_024;
/// Capacity of the queue of lines for the message log.
const LINES_WAITING_MAX: usize = 256;
/// The number of lines that one address may log in a burst, before its rate applies.
const LINES_BURST: u32 = 50;
const TOO_MANY_CALLS: &str = "too many whispered requests are in progress; try again in a moment";
const TOO_MANY_REPLIES: &str =
    "too many unread replies are queued for this address; read them, or request less data";

/// Writes peers' messages to the message log. Lines beyond an address's rate are dropped.
pub(super) struct PeerLog {
    rate: RateLimiter,
    lines: mpsc::Sender<String>,
}

impl PeerLog {
    pub(super) fn start(log: Log) -> Self {
        let (lines, mut waiting) = mpsc::channel(LINES_WAITING_MAX);
        tokio::spawn(async move {
            while let Some(line) = waiting.recv().await {
                log.note(line).await;
            }
        });
        let interval = Duration::from_secs(1) / limit::LOG_MESSAGES_PER_SECOND_MAX;
        let rate = RateLimiter::new(LINES_BURST, interval);
        PeerLog { rate, lines }
    }

    fn log(&mut self, source: Option<IpAddr>, line: impl FnOnce() -> String) {
        if self.rate.admit(Instant::now(), source).is_ok() {
            let line = line();
            tracing::debug!(?line, "message from a ZRE peer");
            let _ = self.lines.try_send(line);
        }
    }
}

impl Task {
    pub(super) fn handle_event(&mut self, kind: NetworkKind, event: Event, origin: Option<Origin>) {
        let actions = match (kind, event) {
            (NetworkKind::Wide, Event::Enter(id)) => self.enter_wide(id).unwrap_or_default(),
            (NetworkKind::Wide, Event::Exit(id, _)) => {
                self.once.handle_exit(&id);
                Vec::new()
            }
            (NetworkKind::Lan, Event::Enter(id)) => {
                let network = self.network(kind);
                let name = network.and_then(|it| Some(it.peer(&id)?.hello.name.clone()));
                self.once.handle_local(true, &id, &name.unwrap_or_default())
            }
            (NetworkKind::Lan, Event::Exit(id, name)) => self.once.handle_local(false, &id, &name),
            (_, Event::Whisper(id, content)) => match (&content[..], origin) {
                ([request], Some(origin)) if is_request(request) => {
                    self.serve_request(kind, id, request.clone(), origin);
                    Vec::new()
                }
                ([frame], _) if kind == NetworkKind::Wide => {
                    let local = self.local_peers();
                    self.once.handle_whisper(&id, frame, &local)
                }
                _ => {
                    self.log_message(kind, &id, None, &content);
                    Vec::new()
                }
            },
            (_, Event::Shout(id, group, content)) => {
                self.log_message(kind, &id, Some(&group), &content);
                self.carry_to_sites(kind, &id, &group, &content);
                self.once.handle_shout(&id, &group, &content)
            }
        };
        for action in actions {
            self.execute_action(action);
        }
    }

    /// Joins the groups whose shouts are carried to sites.
    pub(super) fn join_carried_groups(&mut self) {
        let groups = self
            .service
            .site_links()
            .map(|sites| sites.carried_groups());
        let (now, groups) = (self.now(), groups.unwrap_or_default());
        if let Some(network) = self.network(NetworkKind::Lan) {
            groups
                .iter()
                .for_each(|group| network.join_group(now, group));
        }
    }

    /// Passes a shout on to the sites. That of a board may have come from a site, so it stays here.
    fn carry_to_sites(&mut self, kind: NetworkKind, from: &Uuid, group: &str, content: &[Bytes]) {
        let peer = self.network(kind).and_then(|network| network.peer(from));
        let is_board = peer.is_none_or(|it| it.hello.headers.iter().any(|it| it.0 == BOARD_HEADER));
        if let (NetworkKind::Lan, false, [content]) = (kind, is_board, content)
            && let Some(sites) = self.service.site_links()
        {
            sites.carry_shout(group, content);
        }
    }

    fn enter_wide(&mut self, id: Uuid) -> Option<Vec<Action>> {
        let now = self.now();
        let network = self.network(NetworkKind::Wide)?;
        // Use the address of the peer's HELLO, because that of its beacon can be spoofed.
        let endpoint = SocketAddr::new(network.source(&id)?, network.peer(&id)?.endpoint.port());
        let actions = self.once.handle_enter(now, id, endpoint);
        if self.invited.is_server(endpoint.ip()) {
            self.once.handle_server(&id);
        }
        Some(actions)
    }

    pub(super) fn execute_action(&mut self, action: Action) {
        match action {
            Action::Answer(to, content) => {
                self.whisper(NetworkKind::Wide, &to, content);
            }
            Action::Shout(group, content) => {
                self.shout(NetworkKind::Lan, &group, &content);
            }
            Action::Whisper(to, content) => {
                let network = self.network(NetworkKind::Lan);
                let to = network.and_then(|network| {
                    let mut peers = network.peers().into_iter();
                    peers
                        .find(|view| view.id.to_string() == to)
                        .map(|view| view.id)
                });
                if let Some(to) = to {
                    self.whisper(NetworkKind::Lan, &to, content);
                }
            }
            Action::Invite(host) => self.invited.add(Instant::now(), host),
        }
    }

    fn local_peers(&mut self) -> Vec<(String, String)> {
        let lan = self.network(NetworkKind::Lan);
        let peers = lan.map(|network| network.peers()).unwrap_or_default();
        let entries = peers
            .iter()
            .map(|it| (it.id.to_string(), it.hello.name.clone()));
        entries.collect()
    }

    /// Logs a message that is not a request.
    fn log_message(
        &mut self,
        kind: NetworkKind,
        from: &Uuid,
        group: Option<&str>,
        content: &[Bytes],
    ) {
        let Some((network, _)) = self.networks.get(&kind) else {
            return;
        };
        let name = network.peer(from).map_or("", |peer| &peer.hello.name);
        self.peer_log.log(network.source(from), || match group {
            Some(group) => format!("{name} in {group}: {}", excerpt(content)),
            None => format!("{name} to this board: {}", excerpt(content)),
        });
    }

    /// Passes a request to the service and whispers the reply. The service limits concurrent calls,
    /// and a waiting call holds only its own address's memory.
    fn serve_request(&mut self, kind: NetworkKind, peer: Uuid, body: Bytes, origin: Origin) {
        let Some(queue) = self.links.get(&(kind, peer)).map(|it| it.consumer.clone()) else {
            return;
        };
        let call = self.calls.consumer(origin.from.ip());
        let Some(charge) = call.charge(CALL_OVERHEAD_BYTES + body.len()) else {
            let refused = self.service.refuse_with(503, TOO_MANY_CALLS);
            self.whisper(kind, &peer, refused.body);
            return;
        };
        let (service, answers) = (self.service.clone(), self.answers.clone());
        tokio::spawn(async move {
            let request = origin.request(body);
            let refusal = |reason| service.refuse_with(503, reason).body;
            let run = async {
                let answer = service.handle(&request).await;
                if !answer.delay.is_zero() {
                    service.sleep(answer.delay).await;
                }
                answer.body
            };
            let body = tokio::select! {
                body = run => body,
                () = call.evicted() => refusal(TOO_MANY_CALLS),
            };
            drop(charge);
            if body.is_empty() {
                return;
            }
            let charged = queue.hold(body);
            if let Some(body) = charged.or_else(|| queue.hold(refusal(TOO_MANY_REPLIES))) {
                let _ = answers.send((kind, peer, body));
            }
        });
    }
}

/// Formats the frames of a message as text, truncated to the length of a log line.
fn excerpt(content: &[Bytes]) -> String {
    let spaced = content.iter().flat_map(|frame| b" ".iter().chain(frame));
    let mut bytes = spaced.skip(1).copied();
    let shown: Vec<u8> = bytes.by_ref().take(limit::LOG_LINE_BYTES_MAX).collect();
    let more = if bytes.next().is_some() { "…" } else { "" };
    format!("{}{more}", String::from_utf8_lossy(&shown))
}

/// Returns whether the content looks like a JSON request. The service validates it.
fn is_request(content: &[u8]) -> bool {
    let content = content.trim_ascii();
    let names = |name: &[u8]| content.windows(name.len()).any(|part| part == name);
    content.starts_with(b"{") && (names(b"\"do\"") || names(b"\"jsonrpc\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_distinguished_from_other_messages() {
        assert!(is_request(br#" {"do":"get"}"#) && is_request(br#"{"jsonrpc":"2.0"}"#));
        assert!(!is_request(b"hello") && !is_request(b"{}") && !is_request(b"do"));
    }
}
