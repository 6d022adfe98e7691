//! The environment of a service that has no node around it.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use roundel::base::access::{Access, Scope};
use roundel::base::id::Id;
use roundel::runtime::driver::Clock;
use roundel::runtime::owner::Keeper;
use roundel::runtime::update::Images;
use roundel::service::Environment;
use roundel::service::http::caller::{AccessPolicy, Keys};
use serde_json::value::RawValue;
use tokio::sync::watch;

/// Returns that of an unclaimed board without scripts, images or UPnP events.
pub fn environment(id: Id, at: SocketAddr) -> Environment {
    Environment {
        id,
        name: "fake".parse().unwrap(),
        version: "0.1.0".into(),
        endpoint: at,
        cluster_name: "home".parse().unwrap(),
        boot: 4,
        config: RawValue::from_string(r#"{"cluster":"home"}"#.into()).unwrap(),
        problems: Arc::default(),
        medium: None,
        hosts: vec!["boards.example".into(), "kitchen.local".into()],
        description_xml: Arc::new(|local| Bytes::from(format!("<root>{local}</root>"))),
        config_id: Default::default(),
        server: "Linux/0 UPnP/1.1 roundel/0".into(),
        publisher: Arc::new(|_, _| Box::pin(std::future::pending())),
        // The board is unclaimed, and no password can be stored at this path.
        owner: Keeper::new(Path::new("/nowhere"), None).unwrap(),
        // The board was not booted from an image.
        installer: Images::new(Path::new("/nowhere"), None),
        peers: roundel::service::zre::off(),
        log: roundel::service::relay::Log::OFF,
        discovered: Arc::new(|| {
            let far = "192.0.2.9:38400".parse().unwrap();
            vec![("barn".parse().unwrap(), Id::of(b"far"), far)]
        }),
        memory_bytes: Arc::new(|| Some(9_000_000)),
        written_bytes: Arc::new(|| Some(70_000)),
        program: watch::Sender::new(Arc::default()).subscribe(),
        engine: Arc::new(roundel::script::Off("no engine in this test".into())),
        devices: Arc::new(roundel::service::program::device::Silent),
        journal: Arc::default(),
        entrance: AccessPolicy {
            keys: watch::Sender::new(Arc::new(Keys {
                is_private: false,
                generation: 0,
                access: Access::Provisional,
                keyring: None,
            }))
            .subscribe(),
            loopback: Scope::Admin,
            loopback_is_for_all: false,
            soap_writes: true,
            on_link: Arc::new(|_| true),
            now: {
                let clock = Clock::start();
                Arc::new(move || clock.now())
            },
            is_clock_set: Arc::new(|| true),
        },
        has_vector_clock: false,
        reply_delay_mean_ms: 0,
        seed: [1; 32],
    }
}
