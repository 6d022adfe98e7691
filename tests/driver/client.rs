//! Client operations on a [`World`]: send a call and wait for the reply, or wait for the ring to
//! converge.

use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{
    Call, CallError, CallId, Consistency, NodeState, Overview, PageRequest, Reply,
};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Value};

use super::lan::World;

/// Default time to wait for a reply.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);

impl World {
    pub fn call(&mut self, index: usize, call: Call) -> CallId {
        self.next_call += 1;
        let id = CallId(self.next_call);
        self.with_board(index, |board, now| board.handle_call(now, id, call));
        id
    }

    /// Takes the reply to a call, if it has arrived.
    pub fn reply(&mut self, id: CallId) -> Option<Result<Reply, CallError>> {
        self.replies.remove(&id)
    }

    /// Sends a call and waits at most `time_max` for the reply.
    pub fn request_within(
        &mut self,
        index: usize,
        call: Call,
        time_max: Duration,
    ) -> Result<Reply, CallError> {
        let id = self.call(index, call);
        let until = self.now + time_max;
        while !self.replies.contains_key(&id) && self.now < until {
            self.run_for(Duration::from_millis(1));
        }
        self.reply(id).expect("a call is answered in time")
    }

    pub fn request(&mut self, index: usize, call: Call) -> Result<Reply, CallError> {
        self.request_within(index, call, REQUEST_TIMEOUT)
    }

    pub fn put(&mut self, index: usize, key: &str, value: &str) -> Result<Reply, CallError> {
        let put = Call::Put {
            key: Key::new(key).expect("a key"),
            value: Value::Json(Bytes::from(format!("{value:?}"))),
            consistency: Consistency::Quorum,
            ttl_s: None,
        };
        self.request(index, put)
    }

    /// Puts `{prefix}0` to `{prefix}{count - 1}`, with the values `v0`, `v1` and so on.
    pub fn fill(&mut self, index: usize, prefix: &str, count: usize) {
        for number in 0..count {
            let put = self.put(index, &format!("{prefix}{number}"), &format!("v{number}"));
            put.expect("the ring takes a put");
        }
    }

    pub fn get(&mut self, index: usize, key: &str) -> Result<String, CallError> {
        let get = Call::Get {
            key: Key::new(key).expect("a key"),
            consistency: Consistency::Quorum,
        };
        match self.request(index, get)? {
            Reply::Value { value, .. } => {
                Ok(String::from_utf8(value.bytes().to_vec()).expect("it was put as text"))
            }
            other => panic!("a get is answered by a value, not {other:?}"),
        }
    }

    pub fn remove(&mut self, index: usize, key: &str) -> Result<bool, CallError> {
        let remove = Call::Remove {
            key: Key::new(key).expect("a key"),
            consistency: Consistency::Quorum,
        };
        match self.request(index, remove)? {
            Reply::Written { existed, .. } => Ok(existed),
            other => panic!("a remove is answered by written, not {other:?}"),
        }
    }

    pub fn overview(&mut self, index: usize) -> Overview {
        match self.request(index, Call::Overview) {
            Ok(Reply::Overview(overview)) => *overview,
            other => panic!("an overview is always given, not {other:?}"),
        }
    }

    /// Reads a counter of a board; 0 if it was never incremented.
    pub fn counter(&mut self, index: usize, name: &str) -> u64 {
        let counters = self.overview(index).counters;
        let found = counters.iter().find(|(known, _)| *known == name);
        found.map_or(0, |(_, count)| *count)
    }

    pub fn scan_keys(&mut self, index: usize) -> Vec<String> {
        let items = self.scan(index, 7);
        items.iter().map(|item| item.key.to_string()).collect()
    }

    /// Scans the whole ring in pages of `limit` items.
    pub fn scan(&mut self, index: usize, limit: usize) -> Vec<Item> {
        let mut all = Vec::new();
        let mut after = None;
        loop {
            let page = PageRequest {
                prefix: String::new(),
                after,
                limit,
                ..PageRequest::default()
            };
            let Ok(Reply::Page { items, next, .. }) = self.request(index, Call::ScanItems(page))
            else {
                panic!("a scan is answered by a page")
            };
            all.extend(items);
            match next {
                Some(key) => after = Some(key),
                None => return all,
            }
        }
    }

    /// Whether each of `boards` is active and settled, and sees exactly `boards` as alive.
    pub fn is_converged(&mut self, boards: &[usize]) -> bool {
        let mut ids: Vec<Id> = boards.iter().map(|index| self.nodes[*index].id).collect();
        ids.sort();
        boards.iter().all(|index| {
            let overview = self.overview(*index);
            let alive = overview.members.iter().filter(|member| member.alive);
            let seen: Vec<Id> = alive.map(|member| member.id).collect();
            seen == ids && overview.settled && overview.state == NodeState::Active
        })
    }

    /// Lets board `at` meet one that a removal by hand has separated from it, and accept it.
    pub fn accept_separated(&mut self, at: usize, other: usize) {
        self.announce(other);
        self.run_for(Duration::from_secs(5));
        let id = self.nodes[other].id;
        self.request(at, Call::Accept { id }).unwrap();
    }

    /// Runs until `boards` have converged, and returns how long that took.
    pub fn converge(&mut self, boards: &[usize], time_max: Duration) -> Duration {
        let start = self.now;
        while !self.is_converged(boards) {
            assert!(
                self.now.since(start) < time_max,
                "not one ring within {time_max:?}"
            );
            self.run_for(Duration::from_millis(10));
        }
        self.now.since(start)
    }
}
