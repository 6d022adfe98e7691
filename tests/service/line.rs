//! The connections between sites. Starts the same tasks as `front/site/net`, with channels in place
//! of TCP and TLS. The port of an address names a ring, whose router picks a running board.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roundel_base::id::Id;
use roundel_base::time::Time;
use roundel_script::BoxFuture;
use roundel_security::identity::Identity;
use roundel_service::Service;
use roundel_site::Sites;
use roundel_site::machine::link::Event;
use roundel_site::wire::{Greeting, Verdict};
use roundel_site::{Destination, Dialer, Protocol, SiteLink};
use serde_json::{Value, json};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::client::insist;
use crate::executor::{now, sleep, spawn, timeout};
use crate::world::{self, Board, SECOND};

/// The port of ring 0.
const FIRST_PORT: u16 = 50_000;
const LATENCY: Duration = Duration::from_millis(20);

thread_local! {
    /// The protocol of new links.
    pub static PROTOCOL: Cell<Protocol> = const { Cell::new(Protocol::Current) };
}

/// A frame, and the time of its arrival.
type Segment = (Time, Bytes);
type Connection = (UnboundedSender<Segment>, UnboundedReceiver<Segment>);

/// Pairs two rings, which then know each other as `site0`, `site1` and so on.
pub async fn pair(inviting: usize, invited: usize) {
    let invitation = invite(inviting, invited).await;
    insist(invited, "add_site", json!({"invitation": invitation})).await;
}

pub async fn invite(inviting: usize, invited: usize) -> Value {
    let params = json!({"name": format!("site{invited}"), "as": format!("site{inviting}"),
        "reach": format!("router.test:{}", FIRST_PORT + inviting as u16)});
    insist(inviting, "invite_site", params).await["invitation"].take()
}

impl Dialer for Board {
    fn port(&self) -> u16 {
        FIRST_PORT + self.ring as u16
    }

    fn identity(&self) -> Option<Identity> {
        self.with_ring(|it| Identity::from_pkcs8(&it.nodes[self.index].pkcs8).ok())
    }

    fn greet(&self, to: Destination, greeting: Greeting) -> BoxFuture<'_, Result<Verdict, String>> {
        Box::pin(async move { Ok(greet(*self, &to, greeting).await.ok_or("no answer")?.1) })
    }
}

async fn greet(from: Board, to: &Destination, greeting: Greeting) -> Option<(Board, Verdict)> {
    let peer = world::any_board((to.addresses[0].port - FIRST_PORT).into()).await;
    let verdict =
        peer.spawn(async move |it| Sites::of(&it).greet_site(from.id(), greeting).await.0);
    Some((peer, verdict.await.ok()?))
}

/// Starts a board's tasks as its program gains sites and a council.
pub async fn supervise(board: Board, service: Service) {
    Sites::of(&service).reach_sites_with(Arc::new(board));
    let _council = spawn(roundel_council::upkeep(service.clone()));
    let (mut program, mut tasks) = (service.env().program.clone(), BTreeMap::new());
    while program.changed().await.is_ok() {
        for (pairing, _) in Sites::of(&service).dialled_sites() {
            let task = dial(board, service.clone(), pairing);
            tasks.entry(pairing).or_insert_with(|| spawn(task));
        }
        if let (true, it) = (Sites::of(&service).has_sites(), service.clone()) {
            let task = async move { Sites::of(&it).monitor_sites().await };
            tasks.entry(Id::ZERO).or_insert_with(|| spawn(task));
        }
    }
}

async fn dial(board: Board, service: Service, pairing: Id) {
    loop {
        if let Some(to) = Sites::of(&service).turn_to_dial(pairing).await
            && let Some((peer, Verdict::Accepted)) =
                greet(board, &to, Greeting::Link(pairing)).await
        {
            world::log(format!("{board:?} links with {peer:?}"));
            let (there, back) = (unbounded_channel(), unbounded_channel());
            drop(peer.spawn(async move |it| run(&it, board, pairing, (back.0, there.1)).await));
            run(&service, peer, pairing, (there.0, back.1)).await;
        }
        sleep(SECOND).await;
    }
}

async fn run(service: &Service, peer: Board, pairing: Id, connection: Connection) {
    let from = (peer.id(), [192, 0, 2, 1].into());
    let sites = Sites::of(service);
    let Ok(link) = sites.open_site_link(pairing, from, PROTOCOL.get()).await else {
        return;
    };
    let (writer, mut reader) = connection;
    let receive = async {
        while let Some((at, bytes)) = reader.recv().await {
            sleep(at.since(now())).await;
            link.update(|it| it.handle_bytes(now(), &bytes)).unwrap();
        }
    };
    tokio::select! {
        biased;
        () = receive => {}
        () = drive(service, &link, writer) => {}
        () = sites.maintain_site_link(&link) => {}
        () = sites.copy_from_site(&link) => {}
    }
    Sites::of(service).close_site_link(&link);
}

/// Carries out the outputs and timeouts of a link until it ends.
async fn drive(service: &Service, link: &Arc<SiteLink>, writer: UnboundedSender<Segment>) {
    let (mut updates, mut tasks) = (link.updates(), Vec::new());
    while !link.is_closed() && link.with_machine(|it| it.handle_timeout(now())).is_ok() {
        while let Some(frame) = link.with_machine(|it| it.poll_transmit(now())) {
            let _ = writer.send((now() + LATENCY, frame));
        }
        while let Some(event) = link.poll_event() {
            let (service, link) = (service.clone(), link.clone());
            match event {
                Event::Request(number, request) => tasks.push(spawn(async move {
                    Sites::of(&service).answer_site(link, number, request).await;
                })),
                Event::Council(frame) => {
                    world::with(|it| it.on_council_frame.clone())(&frame);
                    Sites::of(&service).receive_council_frame(&link, frame);
                }
                _ => {}
            }
        }
        let (due, paced) = link.with_machine(|it| (it.poll_timeout(), it.transmit_time()));
        let due = paced.map_or(due, |at| at.min(due));
        timeout(due.since(now()), updates.changed()).await;
    }
}
