//! The log of a running board, as people filter and read it: a layer is a module of roundel.

use roundel_test_support::namespace::alone;

use crate::peer::{Peer, give_key};
use crate::process::start_logging;

/// What a stranger's frame makes the machines log.
const SAID: &str = "a frame came before the hello was complete";

#[test]
fn a_filter_by_layer_lets_its_lines_through_and_no_others() {
    let as_json = "[log]\nformat = \"json\"\n";
    for (settings, source) in [
        ("", " DEBUG roundel::proto::board::"),
        (as_json, r#""target":"roundel::proto::board::"#),
    ] {
        alone(|| {
            let data = tempfile::tempdir().expect("a directory");
            give_key(data.path());
            let file = data.path().join("settings.toml");
            std::fs::write(&file, settings).expect("there is room");
            let more = ["--config", file.to_str().expect("a plain path")];
            let daemon = start_logging(data.path(), &more, "roundel::proto=trace");
            let mut peer = Peer::connect(daemon.at);
            peer.send(&roundel::wire::peer::Message::HelloAck {
                signature: vec![],
                mac: None,
            });
            peer.wait_closed();
            daemon.logs(SAID);
            let log = daemon.log();
            let lines: Vec<_> = log.lines().collect();
            let all = lines.iter().all(|line| line.contains(source));
            assert!(all, "{log}");
        });
    }
}
