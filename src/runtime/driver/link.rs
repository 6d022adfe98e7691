//! The driver's streams to other boards: opens and closes them, and seals and queues their frames.

use tokio::net::TcpStream;

use super::Driver;
use crate::discovery::scope;
use crate::door::FrameConnection;
use crate::reception::Slot;
use crate::stream::{self, StreamEvent};
use roundel_base::time::Now;
use roundel_proto::board::{LinkCommand, LinkEvent, LinkId, Route, Transmit};
use roundel_wire::peer::block::is_block_write;

/// A smaller block is sent like any other frame.
const HELD_BYTES_MIN: usize = 64 * 1_024;

impl Driver {
    pub(super) fn accept(&mut self, connection: FrameConnection) {
        self.next_incoming += 1;
        let id = LinkId(LinkId::INCOMING | self.next_incoming);
        self.run_stream(id, connection.stream);
        self.unauthenticated.insert(id, connection.slot);
        let remote = connection.from;
        self.board
            .handle_link(self.clock.now(), id, LinkEvent::Accepted { remote });
    }

    pub(super) fn on_stream_event(&mut self, now: Now, id: LinkId, event: StreamEvent) {
        let event = match event {
            StreamEvent::Opened(socket) => {
                if !self.writers.contains_key(&id) {
                    return;
                }
                self.run_stream(id, socket);
                self.unauthenticated.insert(id, Slot::exempt());
                LinkEvent::Opened
            }
            StreamEvent::Frame(frame) => LinkEvent::Frame(frame),
            StreamEvent::Closed => {
                self.writers.remove(&id);
                self.unauthenticated.remove(&id);
                LinkEvent::Closed
            }
        };
        self.board.handle_link(now, id, event);
        if self.unauthenticated.contains_key(&id) && self.board.is_proved(id) {
            self.unauthenticated.remove(&id);
            if let Some(writer) = self.writers.get(&id) {
                writer.trust();
            }
        }
    }

    pub(super) fn transmit(&mut self, transmit: Transmit) {
        let frame = &transmit.bytes;
        match transmit.to {
            Route::Link(id) if frame.len() >= HELD_BYTES_MIN && is_block_write(frame) => {
                let writer = self.writers.get_mut(&id);
                if writer.is_some_and(|it| !it.hold_block(transmit.bytes)) {
                    self.drop_stream(id);
                }
                self.block_written.notify_one();
            }
            Route::Link(id) => {
                let sealed = self
                    .board
                    .seal_owned(transmit.to, transmit.bytes)
                    .zip(self.writers.get(&id));
                if sealed.is_some_and(|(bytes, writer)| !writer.send(bytes)) {
                    self.drop_stream(id);
                }
            }
            Route::Datagram(to, _) => {
                if let Some(bytes) = self.board.seal(&transmit) {
                    self.udp.send(&bytes, to);
                }
            }
        }
    }

    /// Gives each stream that has written its last block the next one.
    pub(super) fn send_blocks(&mut self) {
        let mut failed = Vec::new();
        for (id, writer) in &mut self.writers {
            if !writer.send_block(|bytes| self.board.seal_owned(Route::Link(*id), bytes)) {
                failed.push(*id);
            }
        }
        failed.into_iter().for_each(|id| self.drop_stream(id));
    }

    pub(super) fn run_link_command(&mut self, command: LinkCommand) {
        match command {
            LinkCommand::Open(id, mut to) => {
                if scope::is_missing(to) {
                    // Boards announce no scope, so assume the link of this board's own address.
                    to = scope::complete(to, scope::of_own(self.board.endpoint().ip()));
                }
                self.writers
                    .insert(id, stream::open(id, to, self.stream_events.clone()));
            }
            LinkCommand::Close(id) => {
                self.writers.remove(&id);
                self.unauthenticated.remove(&id);
            }
        }
    }

    fn run_stream(&mut self, id: LinkId, socket: TcpStream) {
        let (events, written) = (self.stream_events.clone(), self.block_written.clone());
        self.writers
            .insert(id, stream::run_with_signal(id, socket, events, written));
    }

    /// Closes a stream that has ended, or whose peer reads too slowly.
    fn drop_stream(&mut self, id: LinkId) {
        self.writers.remove(&id);
        self.board
            .handle_link(self.clock.now(), id, LinkEvent::Closed);
    }
}
