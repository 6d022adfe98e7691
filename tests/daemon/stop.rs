//! Stopping and restarting: after a signal, after SIGKILL, and after damage to the SD card.

use std::path::Path;

use nix::sys::signal::Signal;
use roundel::base::store::{Batch, Change, META_ROSTER};
use roundel::runtime::store::{Options, Store, StoreReply};
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;
use serde_json::json;
use tokio::sync::mpsc;

use crate::process::{DEADLINE, assert_healthy, id_of, start_board};

#[test]
fn graceful_stop_exits_with_zero_and_restarts() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        for signal in [Signal::SIGTERM, Signal::SIGINT] {
            let mut daemon = start_board(data.path(), &[]);
            assert_healthy(&mut daemon);
            daemon.signal(signal);
            let status = daemon.wait_exit(DEADLINE);
            assert_eq!(status.code(), Some(0), "{signal}: {}", daemon.log());
            assert!(!daemon.log().contains(" ERROR "), "{}", daemon.log());
        }
    });
}

#[test]
fn acknowledged_writes_survive_sigkill() {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut id = None;
        for round in 0..3 {
            let mut daemon = start_board(data.path(), &[]);
            assert_eq!(*id.get_or_insert(id_of(&daemon)), id_of(&daemon));
            for before in 0..round {
                let read = daemon.call("get", json!({"key": format!("k{before}")}));
                assert_eq!(read.expect("it is there")["value"], before);
            }
            let params = json!({"key": format!("k{round}"), "value": round});
            daemon.call("put", params).expect("a put");
            assert_healthy(&mut daemon);
            daemon.signal(Signal::SIGKILL);
            assert_eq!(daemon.wait_exit(DEADLINE).code(), None);
        }
    });
}

/// Overwrites the roster in a store that no board has open.
fn overwrite_roster(store: &Path, bytes: &'static [u8]) {
    let (replies, mut replied) = mpsc::unbounded_channel();
    let store = Store::open(store, Options::default(), replies);
    let batch = Batch {
        changes: vec![Change::Meta {
            name: META_ROSTER,
            value: Some(bytes.into()),
        }],
        high_water: None,
        patient: false,
    };
    store.commit(roundel::base::store::StoreId(1), batch);
    until("the roster is overwritten", DEADLINE, || {
        match replied.try_recv() {
            Ok(StoreReply::Stored(_, result)) => Ok(result.expect("the store takes it")),
            _ => Err("no answer yet".into()),
        }
    });
    store.close();
}

#[test]
fn unreadable_roster_is_not_treated_as_missing() {
    isolated(|| {
        for (bytes, reason) in [
            (&b"\x01\xff"[..], "damaged"),
            (b"\xc8\x01", "has format version 200"),
        ] {
            let data = tempfile::tempdir().expect("a directory");
            let mut daemon = start_board(data.path(), &[]);
            assert_healthy(&mut daemon);
            daemon.signal(Signal::SIGKILL);
            daemon.wait_exit(DEADLINE);
            overwrite_roster(&data.path().join("store"), bytes);
            let daemon = start_board(data.path(), &[]);
            assert_eq!(daemon.client().get("/healthz").unwrap().status, 503);
            let error = daemon.call("get", json!({"key": "well"})).unwrap_err();
            assert_eq!(error["code"], -32003, "{error}");
            assert!(error.to_string().contains(reason), "{error}");
        }
    });
}
