//! A seeded campaign of random faults, checked against a model of the acknowledged writes.

use std::collections::BTreeMap;

use roundel_base::call::{Call, CallError, Consistency, Reply, WriteOutcome};
use roundel_base::item::Key;
use roundel_base::rng::{Rng, RngExt, seeded};

use super::safety::{MILLISECOND, formed, placement_of};
use crate::driver::World;
use crate::{SECOND, all};

/// The values that a key may have: the last acknowledged write, and later writes with an unknown
/// outcome.
#[derive(Clone, Debug, Default)]
struct Model {
    acknowledged: Option<String>,
    possible: Vec<Option<String>>,
}

impl Model {
    fn allows(&self, found: &Option<String>) -> bool {
        *found == self.acknowledged || self.possible.contains(found)
    }
}

struct Campaign {
    world: World,
    rng: Rng,
    models: BTreeMap<String, Model>,
    trace: Vec<String>,
    writes: usize,
}

impl Campaign {
    fn log(&mut self, text: String) {
        let at = self.world.now.0 / 1_000;
        self.trace.push(format!("{at} ms: {text}"));
    }

    fn running(&self) -> Vec<usize> {
        (0..5).filter(|i| self.world.is_running(*i)).collect()
    }

    fn fault(&mut self) {
        let board = self.rng.random_range(0..5usize);
        match self.rng.random_range(0..10u32) {
            0..=2 if self.world.is_running(board) && self.running().len() > 3 => {
                self.world.kill(board);
                self.log(format!("kill {board}"));
            }
            3..=5 if !self.world.is_running(board) => {
                self.world.start(board);
                self.log(format!("start {board}"));
            }
            6 => {
                let mask = self.rng.random_range(1..31u32);
                let side = |wanted| move |i: &usize| (mask >> i & 1 == 1) == wanted;
                let left: Vec<usize> = (0..5).filter(side(true)).collect();
                let right: Vec<usize> = (0..5).filter(side(false)).collect();
                self.world.heal();
                self.world.partition(&[&left, &right]);
                self.log(format!("partition {left:?} {right:?}"));
            }
            7 | 8 => {
                self.world.heal();
                self.log("heal".into());
            }
            _ => {}
        }
    }

    fn operation(&mut self) -> Result<(), String> {
        let running = self.running();
        let at = running[self.rng.random_range(0..running.len())];
        let key = format!("k{}", self.rng.random_range(0..6u32));
        let kind = self.rng.random_range(0..10u32);
        if kind >= 5 {
            return self.check(at, &key);
        }
        self.writes += 1;
        let value = (kind > 0).then(|| format!("w{}", self.writes));
        let result = match &value {
            Some(value) => self.world.put(at, &key, value).map(|_| true),
            None => self.world.remove(at, &key),
        };
        self.log(format!("write {key} = {value:?} at {at}: {result:?}"));
        let model = self.models.entry(key).or_default();
        match result {
            Ok(_) => {
                *model = Model {
                    acknowledged: value,
                    possible: Vec::new(),
                }
            }
            Err(
                CallError::Unavailable {
                    outcome: Some(WriteOutcome::Unknown),
                    ..
                }
                | CallError::NotServed {
                    outcome: Some(WriteOutcome::Unknown),
                    ..
                },
            ) => model.possible.push(value),
            Err(CallError::Unavailable { .. } | CallError::NotServed { .. }) => {}
            Err(error) => return Err(format!("a write fails with {error:?}")),
        }
        Ok(())
    }

    fn check(&mut self, at: usize, key: &str) -> Result<(), String> {
        let call = Call::Get {
            key: Key::new(key).unwrap(),
            consistency: Consistency::Quorum,
        };
        let found = match self.world.request(at, call) {
            // One side of a partition may return a stale value, marked as degraded.
            Ok(Reply::Value { coverage, .. }) if coverage.degraded => return Ok(()),
            Ok(Reply::Value { value, .. }) => Some(
                String::from_utf8_lossy(value.bytes())
                    .trim_matches('"')
                    .to_owned(),
            ),
            Ok(other) => return Err(format!("a get is answered by {other:?}")),
            Err(CallError::NotFound) => None,
            Err(CallError::Unavailable { .. } | CallError::NotServed { .. }) => return Ok(()),
            Err(error) => return Err(format!("a get fails with {error:?}")),
        };
        let model = self.models.entry(key.to_owned()).or_default();
        if model.allows(&found) {
            return Ok(());
        }
        let expected = model.clone();
        self.log(format!("get {key} at {at}: {found:?}"));
        Err(format!("{key} at {at} is {found:?}, expected {expected:?}"))
    }

    fn end(&mut self) -> Result<(), String> {
        self.world.heal();
        self.log("heal for good".into());
        for board in 0..5 {
            if !self.world.is_running(board) {
                self.world.start(board);
            }
        }
        let start = self.world.now;
        while !self.world.is_converged(&all(5)) {
            if self.world.now.since(start) > SECOND * 60 {
                return Err("no settled ring 60 s after healing".into());
            }
            self.world.run_for(MILLISECOND * 100);
        }
        self.world
            .run_for(SECOND * 60 - self.world.now.since(start).min(SECOND * 60));
        for key in self.models.keys().cloned().collect::<Vec<_>>() {
            let name = Key::new(&key).unwrap();
            let (replicas, others) = placement_of(&mut self.world, &key);
            let stored = |at: &usize| self.world.nodes[*at].storage.items.get(&name).cloned();
            let versions: Vec<_> = replicas
                .iter()
                .map(|at| stored(at).map(|r| r.version))
                .collect();
            let stray = others.iter().any(|at| stored(at).is_some());
            if versions.iter().any(|v| *v != versions[0]) {
                return Err(format!(
                    "copies of {key} on {replicas:?} differ: {versions:?}"
                ));
            }
            if stray {
                return Err(format!("{key} is still on a board that is no copy"));
            }
            for at in 0..5 {
                self.check(at, &key)?;
            }
        }
        Ok(())
    }
}

fn campaign(seed: u64) -> Result<(), String> {
    let mut campaign = Campaign {
        world: formed(5),
        rng: seeded([91; 32], seed),
        models: BTreeMap::new(),
        trace: Vec::new(),
        writes: 0,
    };
    let until = campaign.world.now + SECOND * 60;
    let mut result = Ok(());
    while campaign.world.now < until && result.is_ok() {
        if campaign.rng.random_range(0..25u32) == 0 {
            campaign.fault();
        }
        result = campaign.operation();
        let pause = campaign.rng.random_range(0..120u64);
        campaign.world.run_for(MILLISECOND * pause as u32);
    }
    let result = result.and_then(|()| campaign.end());
    result.map_err(|error| {
        let tail = campaign.trace.len().saturating_sub(24);
        format!(
            "seed {seed}: {error}\n  {}\n",
            campaign.trace[tail..].join("\n  ")
        )
    })
}

#[test]
fn random_faults_lose_no_acknowledged_put() {
    let failures: Vec<String> = (0..30).filter_map(|seed| campaign(seed).err()).collect();
    assert!(
        failures.is_empty(),
        "{} of 30 seeds fail\n{}",
        failures.len(),
        failures.join("\n")
    );
}
