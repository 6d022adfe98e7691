//! The UPnP media server, through which televisions and players browse the public buckets.
//!
//! It is a root device of its own, and exists while a bucket is public. Every board serves it below
//! `/media/`, and one board announces it (`presence`). Players fetch the content from `/files`.
//!
//! | Module | Purpose |
//! |---|---|
//! | `description` | the device description, and the table of services and actions |
//! | `action` | SOAP control |
//! | `didl` | object ids, and the DIDL-Lite documents that describe objects |
//! | `folder` | folder listings: paging and the cache |
//! | `presence` | whether the server exists, and which board announces it |
//!
//! Source: UPnP MediaServer:1, ContentDirectory:1 and ConnectionManager:1.

mod action;
mod description;
mod didl;
mod folder;
mod presence;

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use tokio::sync::watch;

use roundel_base::rng::{Rng, seeded};
use roundel_base::sync::lock;
use roundel_runtime::gena;
use roundel_script::BoxFuture;
use roundel_service::exchange::{Answer, Fields, Request, Transport};
use roundel_service::front::{Audience, FrontEnd, Resources, Route};
use roundel_service::http::guard::check_xml;
use roundel_service::http::path::path;
use roundel_service::principal::{Refusal, refuse};
use roundel_service::upnp::control::XML;
use roundel_service::{Publisher, Service};
use roundel_wire::description::Description;

use description::{DEVICE_CLASS, SERVICES};

/// The start of every path of the media server.
const MEDIA: &str = "/media/";

/// The state of the media server on one board.
#[derive(Default)]
pub struct MediaFrontEnd {
    /// The device description; `None` while no bucket is public.
    description: Mutex<Option<Description>>,
    update_id: UpdateId,
    cache: Mutex<folder::Cache>,
    publisher: OnceLock<Publisher>,
}

impl FrontEnd for MediaFrontEnd {
    fn start(&self, service: Service, resources: &Resources<'_>) -> Option<BoxFuture<'static, ()>> {
        let (changes, mut raised) = (resources.changes.clone(), resources.raised.clone());
        let (update_id, rng) = (self.update_id.clone(), seeded(resources.seed, 3));
        let announce = resources.announce.clone();
        Some(Box::pin(async move {
            // A ring without files never wakes the task.
            if raised.wait_for(|is_raised| *is_raised).await.is_ok() {
                let (updated, updates) = watch::channel(());
                let publisher = start_publisher(update_id, updates, rng);
                let server = MediaServer::of(&service);
                server
                    .run_media_server(changes, publisher, updated, &*announce)
                    .await;
            }
        }))
    }

    fn routes(&self) -> &'static [Route] {
        &[Route {
            matches: |_, path| path.starts_with(MEDIA),
            handle: |service, request, fields, _| {
                Box::pin(async { MediaServer::of(service).handle_media(request, fields).await })
            },
            // The server shows only public buckets.
            audience: Audience::Lan,
            serves_port_80: false,
        }]
    }
}

/// The media server of one board.
pub struct MediaServer<'a> {
    service: &'a Service,
    state: &'a MediaFrontEnd,
}

impl<'a> MediaServer<'a> {
    /// Returns the part of a service that has the [`MediaFrontEnd`].
    pub fn of(service: &'a Service) -> Self {
        let state = service.front_ends().get();
        MediaServer { service, state }
    }
}

/// The state variable SystemUpdateID, which changes when the content may have changed.
#[derive(Clone, Debug, Default)]
pub struct UpdateId(Arc<AtomicU32>);

impl UpdateId {
    /// Returns the values of the variables that [`topics`] names, in the same order.
    pub fn evented_values(&self) -> Vec<Vec<String>> {
        let connections = vec![didl::source_protocols(), String::new(), "0".to_owned()];
        vec![vec![self.get().to_string()], connections]
    }

    fn get(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    /// Keeps 31 bits, for control points that parse a signed number.
    fn set(&self, value: u32) {
        self.0.store(value & (u32::MAX >> 1), Ordering::Relaxed);
    }
}

/// Starts the publisher of the server's events. `changes` signals that `update_id` has changed.
pub fn start_publisher(update_id: UpdateId, changes: watch::Receiver<()>, rng: Rng) -> Publisher {
    gena::start_public(topics(), move || update_id.evented_values(), changes, rng)
}

/// Returns the names of the evented variables of each service.
pub fn topics() -> Vec<Vec<&'static str>> {
    let names = |service: &description::MediaService| {
        let evented = service.variables.iter().filter(|variable| variable.evented);
        evented.map(|variable| variable.name).collect()
    };
    SERVICES.iter().map(names).collect()
}

impl MediaServer<'_> {
    /// Handles a request below [`MEDIA`].
    ///
    /// # Errors
    /// 404 while no bucket is public, or if the request is neither SOAP nor GENA.
    pub(crate) async fn handle_media(
        &self,
        request: &Request,
        fields: &Fields,
    ) -> Result<Answer, Refusal> {
        if request.method == "POST" {
            check_xml(fields)?;
        }
        let path = &path(&request.target)[MEDIA.len()..];
        let description = lock(&self.state.description).clone();
        let (Some(description), Some(publisher)) = (description, self.state.publisher.get()) else {
            let reason = "there is no media server while no bucket is public; run `roundel share \
                          ring:BUCKET --public`";
            return refuse(404, reason);
        };
        let (name, part) = path.split_once('/').unwrap_or(("", path));
        let service = SERVICES
            .iter()
            .enumerate()
            .find(|(_, service)| service.path == name);
        let method = request.method.as_str();
        match (service, part) {
            (_, "description.xml") if !matches!(method, "GET" | "HEAD") => {
                Ok(self.service.not_allowed("GET, HEAD"))
            }
            (None, "description.xml") if name.is_empty() => {
                Ok(self.media_document(description.emit_dlna(DEVICE_CLASS)))
            }
            (Some((_, service)), "description.xml") => {
                Ok(self.media_document(service.scpd(description.config_id).emit()))
            }
            (Some(_), "control" | "event") if request.transport == Transport::Udp => refuse(
                400,
                "actions and events require TCP, because the source of a datagram can be forged",
            ),
            (Some((_, service)), "control") if method == "POST" => {
                self.handle_media_control(service, request, fields).await
            }
            (Some(_), "control") => Ok(self.service.not_allowed("POST")),
            (Some((topic, _)), "event") if matches!(method, "SUBSCRIBE" | "UNSUBSCRIBE") => {
                Ok(self
                    .service
                    .subscribe(publisher, (topic, Default::default()), request, fields)
                    .await)
            }
            (Some(_), "event") => Ok(self.service.not_allowed("SUBSCRIBE, UNSUBSCRIBE")),
            _ => refuse(
                404,
                "the media server has no such path; see /media/description.xml",
            ),
        }
    }

    fn media_document(&self, document: Vec<u8>) -> Answer {
        Answer::new(200, XML, document).with("Server", &self.service.env().server)
    }
}
