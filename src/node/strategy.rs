//! Strategies that the owner writes in JavaScript, as methods of the program.
//!
//! `structure({me, boards})` answers the boards of the table of neighbours, by their ids. It is
//! asked when the ring has changed. `suspect({node, silent_ms, mean_ms, unanswered})` answers
//! whether a board that did not answer a probe is suspect.
//!
//! The machines ask without waiting: [`Advisors`] carry the question to the service, and what it
//! has not answered in time is decided as without a script. A table is a hint, and a suspicion one
//! vote, so that a wrong script loses no board and no key.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::mpsc;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_base::table::Table;
use roundel_base::time::Time;
use roundel_proto::detector::strategy::Strategy;
use roundel_proto::detector::swim::Swim;
use roundel_proto::ring::Pointers;
use roundel_proto::ring::structure::{Chord, Row, Structure};
use roundel_service::{Backend, Service};

/// The method that answers the table of neighbours.
const STRUCTURE: &str = "structure";
/// The method that judges a silent board.
const SUSPECT: &str = "suspect";
/// A silent board is judged without the script after this.
const VERDICT_TIME: Duration = Duration::from_millis(150);
/// Newer gaps count this much in the mean.
const SHARE: f64 = 0.1;

/// What machines ask scripts.
#[derive(Debug)]
enum Question {
    Structure(Id, Vec<Id>),
    Suspect(Id, Value),
}

/// What scripts have said.
#[derive(Debug, Default)]
struct Said {
    /// The neighbours, for a ring of these boards.
    table: Option<(Vec<Id>, Vec<Id>)>,
    /// Whether a board is suspect.
    verdicts: BTreeMap<Id, bool>,
}

/// Where machines leave questions, and find answers.
#[derive(Clone, Debug)]
pub(super) struct Advisors {
    questions: mpsc::UnboundedSender<Question>,
    said: Arc<Mutex<Said>>,
}

/// The questions, until there is a service to ask.
#[derive(Debug)]
pub(super) struct Inbox(mpsc::UnboundedReceiver<Question>, Arc<Mutex<Said>>);

/// Both ends.
pub(super) fn advisors() -> (Advisors, Inbox) {
    let (questions, inbox) = mpsc::unbounded_channel();
    let said = Arc::default();
    let advisors = Advisors {
        questions,
        said: Arc::clone(&said),
    };
    (advisors, Inbox(inbox, said))
}

impl Inbox {
    /// Has scripts answer, for as long as the machines ask.
    pub(super) async fn serve<B: Backend>(mut self, service: Service<B>) {
        while let Some(question) = self.0.recv().await {
            match question {
                Question::Structure(me, boards) => {
                    let asked = json!({"me": me, "boards": boards});
                    let table = service.advise(STRUCTURE, &asked).await;
                    let table = table.and_then(|table| neighbours(&table, &boards));
                    lock(&self.1).table = table.map(|table| (boards, table));
                }
                Question::Suspect(board, asked) => {
                    let verdict = service.advise(SUSPECT, &asked).await;
                    if let Some(Value::Bool(is_suspect)) = verdict {
                        lock(&self.1).verdicts.insert(board, is_suspect);
                    }
                }
            }
        }
    }
}

/// Reads an answer; none: it names a board that is not in the ring, or is no list.
fn neighbours(table: &Value, boards: &[Id]) -> Option<Vec<Id>> {
    let ids = table.as_array()?.iter();
    let ids = ids.map(|id| id.as_str()?.parse().ok().filter(|id| boards.contains(id)));
    ids.take(limit::ROSTER_MAX).collect()
}

/// The routing strategy `script`.
pub(super) struct Scripted(pub(super) Advisors);

impl Structure for Scripted {
    fn name(&self) -> &'static str {
        "script"
    }

    fn rows(&self, me: &Id, ring: &Pointers) -> Vec<Row> {
        let boards: Vec<Id> = (1..=ring.others()).map(|k| ring.clockwise(k)).collect();
        let said = lock(&self.0.said);
        match &said.table {
            Some((of, table)) if *of == boards => {
                let rows = table.iter().enumerate().map(|(place, node)| Row {
                    index: place as u32 + 1,
                    start: *node,
                    node: *node,
                });
                rows.collect()
            }
            _ => {
                // Nobody listens once the node ends.
                let _ = self.0.questions.send(Question::Structure(*me, boards));
                Chord.rows(me, ring)
            }
        }
    }
}

/// What is known of one board.
#[derive(Clone, Copy, Debug)]
struct Heard {
    last: Time,
    mean_ms: f64,
    unanswered: u32,
}

/// The detector `script`.
pub(super) struct Judged {
    advisors: Advisors,
    heard: Table<Id, Heard>,
    /// Who is being judged, and until when.
    open: VecDeque<(Time, Id)>,
}

impl Judged {
    pub(super) fn new(advisors: Advisors) -> Self {
        Judged {
            advisors,
            heard: Table::new(),
            open: VecDeque::new(),
        }
    }
}

impl Strategy for Judged {
    fn name(&self) -> &'static str {
        "script"
    }

    fn fresh(&self) -> Box<dyn Strategy> {
        Box::new(Judged::new(self.advisors.clone()))
    }

    fn heard(&mut self, now: Time, board: &Id) {
        let has_room = self.heard.len() < limit::ROSTER_MAX;
        match self.heard.get_mut(board) {
            Some(heard) => {
                let gap = now.since(heard.last).as_secs_f64() * 1e3;
                heard.mean_ms += SHARE * (gap - heard.mean_ms);
                (heard.last, heard.unanswered) = (now, 0);
            }
            None if has_room => {
                let heard = Heard {
                    last: now,
                    mean_ms: 0.0,
                    unanswered: 0,
                };
                self.heard.insert(*board, heard);
            }
            None => {}
        }
    }

    fn unanswered(&mut self, now: Time, board: &Id) {
        let heard = self.heard.get_mut(board).map(|heard| {
            heard.unanswered += 1;
            *heard
        });
        let asked = json!({
            "node": board,
            "silent_ms": heard.map(|it| now.since(it.last).as_millis() as u64),
            "mean_ms": heard.map(|it| it.mean_ms.round()),
            "unanswered": heard.map_or(1, |it| it.unanswered),
        });
        lock(&self.advisors.said).verdicts.remove(board);
        let _ = self
            .advisors
            .questions
            .send(Question::Suspect(*board, asked));
        if !self.open.iter().any(|(_, open)| open == board) {
            self.open.push_back((now + VERDICT_TIME, *board));
        }
    }

    fn forget(&mut self, board: &Id) {
        self.heard.remove(board);
        self.open.retain(|(_, open)| open != board);
    }

    fn poll_suspect(&mut self, now: Time) -> Option<Id> {
        while let Some((_, board)) = self.open.front().copied().filter(|(due, _)| *due <= now) {
            self.open.pop_front();
            let verdict = lock(&self.advisors.said).verdicts.remove(&board);
            // Without one an unanswered probe makes a suspect, as in `swim`.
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
        self.open.front().map(|(until, _)| *until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn boards() -> Vec<Id> {
        (0u8..3).map(|board| Id::of(&[board])).collect()
    }

    #[test]
    fn a_silent_board_is_suspect_unless_the_script_says_otherwise() {
        let (advisors, mut inbox) = advisors();
        let (mut judged, board) = (Judged::new(advisors), Id::of(b"board"));
        judged.heard(Time(0), &board);
        judged.heard(Time(1_000_000), &board);
        for (verdict, expected) in [
            (None, Some(board)),
            (Some(true), Some(board)),
            (Some(false), None),
        ] {
            judged.unanswered(Time(3_000_000), &board);
            let Ok(Question::Suspect(_, asked)) = inbox.0.try_recv() else {
                panic!("the script is asked");
            };
            assert_eq!(
                (&asked["silent_ms"], &asked["mean_ms"]),
                (&json!(2_000), &json!(100.0))
            );
            if let Some(verdict) = verdict {
                lock(&inbox.1).verdicts.insert(board, verdict);
            }
            assert_eq!(
                judged.poll_suspect(Time(3_000_001)),
                None,
                "it is given time"
            );
            let due = judged.poll_timeout().unwrap();
            assert_eq!(judged.poll_suspect(due), expected, "{verdict:?}");
            assert_eq!(judged.poll_timeout(), None);
        }
    }

    #[test]
    fn a_table_counts_for_the_ring_that_it_was_made_for() {
        let (advisors, mut inbox) = advisors();
        let (ids, scripted) = (boards(), Scripted(advisors));
        let ring = Pointers::new(ids[0], ids.clone());
        assert_eq!(
            scripted.rows(&ids[0], &ring).len(),
            256,
            "Chord's until it has answered"
        );
        let Ok(Question::Structure(_, asked)) = inbox.0.try_recv() else {
            panic!("the script is asked");
        };
        let answer = json!([asked[1]]);
        let table = neighbours(&answer, &asked).unwrap();
        lock(&inbox.1).table = Some((asked.clone(), table));
        let rows = scripted.rows(&ids[0], &ring);
        assert_eq!(
            rows.iter().map(|row| row.node).collect::<Vec<_>>(),
            [asked[1]]
        );
        let smaller = Pointers::new(ids[0], ids[..2].iter().copied());
        assert_eq!(scripted.rows(&ids[0], &smaller).len(), 256);
        assert_eq!(neighbours(&json!([Id::of(b"a stranger")]), &asked), None);
    }
}
