//! Filtering the log of a running board: each layer appears as a module of `roundel`.

use roundel_test_support::namespace::isolated;

use crate::peer::{Peer, install_key};
use crate::process::start_logging;

/// The line that `proto` logs for a frame that arrives before the hello.
const EXPECTED_LINE: &str = "a frame arrived before the handshake was complete";

#[test]
fn filter_by_layer_passes_only_that_layer() {
    let as_json = "[log]\nformat = \"json\"\n";
    for (settings, source) in [
        ("", " DEBUG roundel::proto::board::"),
        (as_json, r#""target":"roundel::proto::board::"#),
    ] {
        isolated(|| {
            let data = tempfile::tempdir().expect("a directory");
            install_key(data.path());
            let file = data.path().join("settings.toml");
            std::fs::write(&file, settings).expect("there is room");
            let more = ["--config", file.to_str().expect("a plain path")];
            let daemon = start_logging(data.path(), &more, "roundel::proto=trace");
            let mut peer = Peer::connect(daemon.address);
            peer.send(&roundel::wire::peer::Message::HelloAck {
                signature: vec![],
                mac: None,
            });
            peer.wait_closed();
            daemon.wait_for_log(EXPECTED_LINE);
            let log = daemon.log();
            let lines: Vec<_> = log.lines().collect();
            let all = lines.iter().all(|line| line.contains(source));
            assert!(all, "{log}");
        });
    }
}
