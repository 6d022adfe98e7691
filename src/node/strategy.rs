//! Routing and failure detection strategies that the owner writes in JavaScript, as methods of the
//! program.
//!
//! `structure({me, boards})` returns the ids of the boards in the neighbour table. It is called
//! when the ring has changed. `suspect({node, silent_ms, mean_ms, unanswered})` returns whether a
//! board that missed a probe is suspect.
//!
//! The state machines never wait for a script. [`Advisors`] passes each query to the service, and
//! the default strategy decides if no result arrives in time. A table is only a hint and a
//! suspicion only one vote, so a faulty script cannot lose a board or a key.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::mpsc;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_proto::detector::strategy::Strategy;
use roundel_proto::detector::swim::Swim;
use roundel_proto::ring::Pointers;
use roundel_proto::ring::structure::{Chord, Row, Structure};
use roundel_service::Service;

/// The method that returns the neighbour table.
const STRUCTURE: &str = "structure";
/// The method that decides whether an unresponsive board is suspect.
const SUSPECT: &str = "suspect";
/// After this time an unresponsive board is judged without the script.
const VERDICT_TIMEOUT: Duration = Duration::from_millis(150);
/// The weight of a new interval in the moving average.
const MEAN_WEIGHT: f64 = 0.1;

/// A query from a state machine to a script.
#[derive(Debug)]
enum Query {
    Structure(Id, Vec<Id>),
    Suspect(Id, Value),
}

/// The latest results of the scripts.
#[derive(Debug, Default)]
struct ScriptResults {
    /// The boards of a ring, and the neighbours computed for it.
    table: Option<(Vec<Id>, Vec<Id>)>,
    /// Whether each board is suspect.
    verdicts: BTreeMap<Id, bool>,
}

/// The handle through which state machines queue queries and read results.
#[derive(Clone, Debug)]
pub(super) struct Advisors {
    queries: mpsc::UnboundedSender<Query>,
    results: Arc<Mutex<ScriptResults>>,
}

/// The receiving end of the queries. It buffers them until the service exists.
#[derive(Debug)]
pub(super) struct Inbox(mpsc::UnboundedReceiver<Query>, Arc<Mutex<ScriptResults>>);

/// Creates both ends of the query channel.
pub(super) fn advisors() -> (Advisors, Inbox) {
    let (queries, inbox) = mpsc::unbounded_channel();
    let results = Arc::default();
    let advisors = Advisors {
        queries,
        results: Arc::clone(&results),
    };
    (advisors, Inbox(inbox, results))
}

impl Inbox {
    /// Runs the scripts for incoming queries, until all senders are dropped.
    pub(super) async fn serve(mut self, service: Service) {
        while let Some(query) = self.0.recv().await {
            match query {
                Query::Structure(me, boards) => {
                    let params = json!({"me": me, "boards": boards});
                    let table = service.scripts().advise(STRUCTURE, &params).await;
                    let table = table.and_then(|table| neighbours(&table, &boards));
                    lock(&self.1).table = table.map(|table| (boards, table));
                }
                Query::Suspect(board, params) => {
                    let verdict = service.scripts().advise(SUSPECT, &params).await;
                    if let Some(Value::Bool(is_suspect)) = verdict {
                        lock(&self.1).verdicts.insert(board, is_suspect);
                    }
                }
            }
        }
    }
}

/// Parses a neighbour table. Returns `None` if it is not a list, or names a board outside the ring.
fn neighbours(table: &Value, boards: &[Id]) -> Option<Vec<Id>> {
    let ids = table.as_array()?.iter();
    let ids = ids.map(|id| id.as_str()?.parse().ok().filter(|id| boards.contains(id)));
    ids.take(limit::ROSTER_MAX).collect()
}

/// The routing strategy `script`.
pub(super) struct ScriptStructure(pub(super) Advisors);

impl Structure for ScriptStructure {
    fn name(&self) -> &'static str {
        "script"
    }

    fn rows(&self, me: &Id, ring: &Pointers) -> Vec<Row> {
        let boards: Vec<Id> = (1..=ring.others()).map(|k| ring.clockwise(k)).collect();
        let results = lock(&self.0.results);
        match &results.table {
            Some((of, table)) if *of == boards => {
                let rows = table.iter().enumerate().map(|(index, node)| Row {
                    index: index as u32 + 1,
                    start: *node,
                    node: *node,
                });
                rows.collect()
            }
            _ => {
                // The receiver is dropped when the node stops.
                let _ = self.0.queries.send(Query::Structure(*me, boards));
                Chord.rows(me, ring)
            }
        }
    }
}

/// The probe history of one board.
#[derive(Clone, Copy, Debug)]
struct ProbeHistory {
    last: Time,
    mean_ms: f64,
    unanswered: u32,
}

/// The failure detector `script`.
pub(super) struct ScriptDetector {
    advisors: Advisors,
    history: BTreeMap<Id, ProbeHistory>,
    /// The boards that await a verdict, each with its deadline.
    pending: VecDeque<(Time, Id)>,
}

impl ScriptDetector {
    pub(super) fn new(advisors: Advisors) -> Self {
        ScriptDetector {
            advisors,
            history: BTreeMap::new(),
            pending: VecDeque::new(),
        }
    }
}

impl Strategy for ScriptDetector {
    fn name(&self) -> &'static str {
        "script"
    }

    fn fresh(&self) -> Box<dyn Strategy> {
        Box::new(ScriptDetector::new(self.advisors.clone()))
    }

    fn heard(&mut self, now: Time, board: &Id) {
        let has_room = self.history.len() < limit::ROSTER_MAX;
        match self.history.get_mut(board) {
            Some(heard) => {
                let gap = now.since(heard.last).as_secs_f64() * 1e3;
                heard.mean_ms += MEAN_WEIGHT * (gap - heard.mean_ms);
                (heard.last, heard.unanswered) = (now, 0);
            }
            None if has_room => {
                let heard = ProbeHistory {
                    last: now,
                    mean_ms: 0.0,
                    unanswered: 0,
                };
                self.history.insert(*board, heard);
            }
            None => {}
        }
    }

    fn unanswered(&mut self, now: Time, board: &Id) {
        let heard = self.history.get_mut(board).map(|heard| {
            heard.unanswered += 1;
            *heard
        });
        let params = json!({
            "node": board,
            "silent_ms": heard.map(|it| now.since(it.last).as_millis() as u64),
            "mean_ms": heard.map(|it| it.mean_ms.round()),
            "unanswered": heard.map_or(1, |it| it.unanswered),
        });
        lock(&self.advisors.results).verdicts.remove(board);
        let _ = self.advisors.queries.send(Query::Suspect(*board, params));
        if !self
            .pending
            .iter()
            .any(|(_, pending_board)| pending_board == board)
        {
            self.pending.push_back((now + VERDICT_TIMEOUT, *board));
        }
    }

    fn forget(&mut self, board: &Id) {
        self.history.remove(board);
        self.pending
            .retain(|(_, pending_board)| pending_board != board);
    }

    fn poll_suspect(&mut self, now: Time) -> Option<Id> {
        while let Some((_, board)) = self.pending.front().copied().filter(|(due, _)| *due <= now) {
            self.pending.pop_front();
            let verdict = lock(&self.advisors.results).verdicts.remove(&board);
            // Without a verdict, a missed probe makes the board suspect, as in `swim`.
            if verdict.unwrap_or(true) {
                return Some(board);
            }
        }
        None
    }

    fn patience(&self) -> Duration {
        Swim::default().patience()
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.pending.front().map(|(until, _)| *until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn boards() -> Vec<Id> {
        (0u8..3).map(|board| Id::of(&[board])).collect()
    }

    #[test]
    fn unresponsive_board_is_suspect_unless_the_script_disagrees() {
        let (advisors, mut inbox) = advisors();
        let (mut detector, board) = (ScriptDetector::new(advisors), Id::of(b"board"));
        detector.heard(Time(0), &board);
        detector.heard(Time(1_000_000), &board);
        for (verdict, expected) in [
            (None, Some(board)),
            (Some(true), Some(board)),
            (Some(false), None),
        ] {
            detector.unanswered(Time(3_000_000), &board);
            let Ok(Query::Suspect(_, params)) = inbox.0.try_recv() else {
                panic!("the script is asked");
            };
            assert_eq!(
                (&params["silent_ms"], &params["mean_ms"]),
                (&json!(2_000), &json!(100.0))
            );
            if let Some(verdict) = verdict {
                lock(&inbox.1).verdicts.insert(board, verdict);
            }
            assert_eq!(
                detector.poll_suspect(Time(3_000_001)),
                None,
                "it is given time"
            );
            let due = detector.poll_timeout().unwrap();
            assert_eq!(detector.poll_suspect(due), expected, "{verdict:?}");
            assert_eq!(detector.poll_timeout(), None);
        }
    }

    #[test]
    fn table_applies_only_to_the_ring_it_was_computed_for() {
        let (advisors, mut inbox) = advisors();
        let (ids, scripted) = (boards(), ScriptStructure(advisors));
        let ring = Pointers::new(ids[0], ids.clone());
        assert_eq!(
            scripted.rows(&ids[0], &ring).len(),
            256,
            "Chord's until it has answered"
        );
        let Ok(Query::Structure(_, params)) = inbox.0.try_recv() else {
            panic!("the script is asked");
        };
        let answer = json!([params[1]]);
        let table = neighbours(&answer, &params).unwrap();
        lock(&inbox.1).table = Some((params.clone(), table));
        let rows = scripted.rows(&ids[0], &ring);
        assert_eq!(
            rows.iter().map(|row| row.node).collect::<Vec<_>>(),
            [params[1]]
        );
        let smaller = Pointers::new(ids[0], ids[..2].iter().copied());
        assert_eq!(scripted.rows(&ids[0], &smaller).len(), 256);
        assert_eq!(neighbours(&json!([Id::of(b"a stranger")]), &params), None);
    }
}
