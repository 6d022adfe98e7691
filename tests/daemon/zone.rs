//! Time zones: of timers, and of `Date` in scripts.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::json;

use crate::backup::roundel;
use crate::keyed::{job, keyed, reason};

/// The local hours at 12:00 UTC on 26 March, 27 March and 1 July 2026.
const HOURS: &str = "['03-26', '03-27', '07-01'].map((day) => \
                     new Date(`2026-${day}T12:00:00Z`).getHours())";

#[test]
fn date_follows_ring_zone_once_set() {
    keyed(|board| {
        let system = job(board, HOURS).unwrap();
        let code = format!("function hours() {{ return {HOURS} }}");
        board
            .call("set_method", json!({"name": "hours", "code": code}))
            .unwrap();
        for (zone, hours) in [
            ("Europe/Berlin", [13, 13, 14]),
            ("Asia/Jerusalem", [14, 15, 15]),
            ("America/Nuuk", [10, 10, 11]),
            ("Europe/Dublin", [12, 12, 13]),
        ] {
            assert_eq!(roundel(board, &["script", "zone", zone]).0, 0);
            assert_eq!(board.call("hours", json!({})).unwrap(), json!(hours));
            assert_eq!(job(board, HOURS).unwrap(), json!(hours), "{zone}");
        }
        board.call("set_program", json!({"replace": true})).unwrap();
        assert_eq!(roundel(board, &["script", "zone"]).1, "Europe/Dublin\n");
        let timer = board
            .call("set_timer", json!({"name": "t", "at": "07:30"}))
            .unwrap();
        assert!(timer["warning"].as_str().unwrap().contains("runs in UTC"));
        let (_, printed) = roundel(board, &["script", "zone", "UTC+1"]);
        assert!(printed.contains("1 h behind UTC"), "{printed}");
        assert_eq!(roundel(board, &["script", "zone", "--remove"]).0, 0);
        assert_eq!(job(board, HOURS).unwrap(), system);
    });
}

#[test]
fn timer_accepts_and_lists_zone_name_and_weekdays() {
    keyed(|board| {
        let timer = json!({"name": "bins", "at": "07:30", "zone": "Asia/Tokyo", "loop": true,
            "weekdays": ["Thursday"]});
        board.call("set_timer", timer).unwrap();
        let program = board.call("get_program", json!({})).unwrap();
        let next_ms = program["timers"][0]["duty"]["next_ms"].as_u64().unwrap();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        // 1970 began on a Thursday, and Tokyo is nine hours ahead.
        let minute = (now.as_millis() as u64 + next_ms) / 60_000 + 9 * 60;
        assert_eq!(minute % (7 * 1_440), 7 * 60 + 30);
        let (_, list) = roundel(board, &["script", "list"]);
        assert!(list.contains("every thu at 07:30 Asia/Tokyo"), "{list}");
        assert!(list.contains("NEXT") && list.contains("  in "), "{list}");
        assert_eq!(roundel(board, &["script", "pause", "bins"]).0, 0);

        let at = |zone| {
            board.call(
                "set_timer",
                json!({"name": "t", "at": "07:30", "zone": zone}),
            )
        };
        assert_eq!(
            at("IST-2IDT,M3.4.4/26,M10.5.0").unwrap(),
            json!({"name": "t"})
        );
        let warning = at("UTC+1").unwrap()["warning"].to_string();
        assert!(warning.contains("behind UTC"), "{warning}");
        assert!(reason(&at("Berlin").unwrap_err()).contains("did you mean"));
    });
}
