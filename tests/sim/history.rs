//! What clients of strong keys did and saw, and whether one order explains it (Wing and Gong 1993,
//! with Lowe's memo). Histories that were made up to be refused are in `planted`.
//!
//! An operation takes effect at one moment between its call and its answer. One without an answer
//! may take effect at any moment after its call, or never.
//!
//! Keys that transactions touch together are one object. A key that none touches is one by itself.

use std::collections::HashMap;

use roundel_base::time::Time;

/// Keys of the largest object.
pub const KEYS_MAX: usize = 3;

/// A value, told from all others.
pub type Mark = u32;

/// The values under the keys of an object.
type Held = [Option<Mark>; KEYS_MAX];

/// A step on one key of the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Put(usize, Mark),
    Get(usize),
    Remove(usize),
}

/// What a client did: steps that take effect at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Act {
    /// Values that have to stand under these keys for `then`; none: nothing does.
    pub conditions: Vec<(usize, Option<Mark>)>,
    pub then: Vec<Part>,
    pub otherwise: Vec<Part>,
}

impl From<Part> for Act {
    fn from(part: Part) -> Self {
        Act {
            then: vec![part],
            ..Act::default()
        }
    }
}

/// What became of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Put,
    Found(Option<Mark>),
    /// Whether a value was there.
    Removed(bool),
}

/// What a client was told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Saw {
    /// The first condition that did not hold.
    pub unmet: Option<usize>,
    pub fates: Vec<Fate>,
}

/// An operation.
#[derive(Clone, Debug)]
pub struct Deed {
    pub called: Time,
    pub answered: Time,
    pub act: Act,
    /// None: nobody knows whether it was done.
    pub saw: Option<Saw>,
}

impl Part {
    fn run(self, held: &mut Held) -> Fate {
        match self {
            Part::Put(key, mark) => {
                held[key] = Some(mark);
                Fate::Put
            }
            Part::Get(key) => Fate::Found(held[key]),
            Part::Remove(key) => Fate::Removed(held[key].take().is_some()),
        }
    }
}

impl Deed {
    /// The values after it; none: it cannot have been so.
    fn follows(&self, mut held: Held) -> Option<Held> {
        let is_unmet = |(key, mark): &(usize, Option<Mark>)| held[*key] != *mark;
        let unmet = self.act.conditions.iter().position(is_unmet);
        let parts = match unmet {
            None => &self.act.then,
            Some(_) => &self.act.otherwise,
        };
        let fates = parts.iter().map(|part| part.run(&mut held));
        let is_so = match &self.saw {
            None => fates.count() == parts.len(),
            Some(saw) => saw.unmet == unmet && fates.eq(saw.fates.iter().copied()),
        };
        is_so.then_some(held)
    }
}

/// Steps of a search after which it is given up: no history of ours needs that many.
const STEPS_MAX: usize = 20_000_000;

/// Some order of all deeds explains what was seen of one object.
///
/// # Errors
/// The last deeds that no order explains.
pub fn explain(deeds: &[Deed]) -> Result<(), String> {
    let mut deeds: Vec<Deed> = deeds.to_vec();
    deeds.sort_by_key(|deed| (deed.called, deed.answered));
    let words = deeds.len().div_ceil(64);
    let mut sure = vec![0; words];
    for (index, deed) in deeds.iter().enumerate() {
        sure[index / 64] |= u64::from(deed.saw.is_some()) << (index % 64);
    }
    let mut search = Search {
        deeds: &deeds,
        done: vec![0; words],
        sure,
        seen: HashMap::new(),
        best: 0,
        steps: 0,
    };
    if search.run(0, Held::default(), None) {
        return Ok(());
    }
    let is_over = search.steps < STEPS_MAX;
    let open = deeds.iter().filter(|deed| deed.saw.is_none()).count();
    let around = search.best.saturating_sub(6)..(search.best + 4).min(deeds.len());
    let lines = deeds[around].iter().map(|deed| {
        let seconds = |at: Time| at.0 as f64 / 1e6;
        let (from, to) = (seconds(deed.called), seconds(deed.answered));
        format!("\n  {from:.3} to {to:.3} {:?}: {:?}", deed.act, deed.saw)
    });
    let lines: String = lines.collect();
    assert!(
        is_over,
        "the search is too long: {} of {} deeds, {open} of them never answered, up to{lines}",
        search.best,
        deeds.len(),
    );
    Err(format!("no order explains{lines}"))
}

/// A bit for each deed.
type Set = Vec<u64>;

struct Search<'a> {
    deeds: &'a [Deed],
    done: Set,
    /// The deeds that were answered.
    sure: Set,
    /// By the answered deeds that are done, and the values: all that was done on each way there.
    seen: HashMap<(Set, Held, Option<Held>), Vec<Set>>,
    best: usize,
    steps: usize,
}

impl Search<'_> {
    fn is_done(&self, index: usize) -> bool {
        self.done[index / 64] >> (index % 64) & 1 == 1
    }

    /// Nothing has led here that used only some of the same unanswered deeds. Those need not come
    /// to be, so whoever has more of them left can do all that can be done from here.
    fn is_new(&mut self, held: Held, before: Option<Held>) -> bool {
        let sure = self.done.iter().zip(&self.sure).map(|(a, b)| a & b);
        let ways = self.seen.entry((sure.collect(), held, before)).or_default();
        let is_within = |way: &Set| way.iter().zip(&self.done).all(|(a, b)| a & !b == 0);
        let is_new = !ways.iter().any(is_within);
        if is_new {
            ways.push(self.done.clone());
        }
        is_new
    }

    /// All from `first` on can follow, in some order, where these values stand. `before`: what
    /// stood before the last one, if nobody answered that.
    fn run(&mut self, mut first: usize, held: Held, before: Option<Held>) -> bool {
        while first < self.deeds.len() && self.is_done(first) {
            first += 1;
        }
        self.steps += 1;
        if self.steps >= STEPS_MAX || !self.is_new(held, before) {
            return false;
        }
        let rest = first..self.deeds.len();
        let mut open: Vec<usize> = rest.filter(|index| !self.is_done(*index)).collect();
        // Few of those that nobody answered have come to be.
        open.sort_by_key(|index| self.deeds[*index].saw.is_none());
        let sure = open.iter().map(|index| &self.deeds[*index]);
        let sure = sure.filter(|deed| deed.saw.is_some());
        let next = open.iter().find(|index| self.deeds[**index].saw.is_some());
        self.best = self.best.max(next.copied().unwrap_or(self.deeds.len()));
        // Whoever was called after this has to wait.
        let Some(horizon) = sure.map(|deed| deed.answered).min() else {
            return true;
        };
        for index in open {
            let deed = &self.deeds[index];
            if deed.called > horizon {
                continue;
            }
            // One that nobody saw, and that changes nothing, need not have come to be.
            let after = deed.follows(held);
            let Some(after) = after.filter(|after| deed.saw.is_some() || *after != held) else {
                continue;
            };
            // What may come later, or need not have come to be, is tried without this.
            let without = before.and_then(|before| Some((before, deed.follows(before)?)));
            let is_sure = deed.saw.is_some();
            let only_reads = |before, then| is_sure && then == before && after == held;
            if without.is_some_and(|(before, then)| then == after || only_reads(before, then)) {
                continue;
            }
            self.done[index / 64] |= 1 << (index % 64);
            let before = deed.saw.is_none().then_some(held);
            if self.run(first, after, before) {
                return true;
            }
            self.done[index / 64] &= !(1 << (index % 64));
        }
        false
    }
}
