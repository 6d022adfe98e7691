//! The invariants of a copy and of a restore, checked at each write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::ring::{Change, Store};
use crate::source::Source;
use roundel_base::item::{Key, Value};
use roundel_base::member::ClusterId;
use roundel_base::object::{BucketName, Object, ObjectName, Partial, Stored, key, metadata_bytes};
use roundel_base::site::Share;
use roundel_base::strong::is_strong;
use roundel_base::time::Time;
use roundel_site::machine::copy::{Plan, Rules};

/// The oracle's record of a pass.
pub struct Pass {
    pub number: u64,
    /// The plan as the owner made it, before any mutant.
    pub plan: Plan,
    pub began: Time,
    /// The pass has reported a hold.
    pub is_held: bool,
    /// Another pass ran at the same time.
    pub has_rival: bool,
    /// The cost that it may still remove without a hold.
    pub removable: u64,
    /// The entity tags that it has written to the old bucket.
    pub kept: BTreeSet<String>,
    pub writes: usize,
}

/// The history of the writes to one ring.
#[derive(Default)]
pub struct Oracle {
    /// The latest binding under which a pass has sent a request, and the source's id then.
    pub bound: Option<(u64, ClusterId)>,
    /// The acceptance under which the copy was last complete.
    pub acceptance: u64,
    /// When each object of the copy or the old bucket was written.
    written: BTreeMap<Key, Time>,
}

/// The state of a world right after a write.
pub struct Scene<'a> {
    pub store: &'a Store,
    pub source: &'a Source,
    pub now: Time,
}

impl Oracle {
    /// Checks a write of a pass.
    pub fn check(&mut self, scene: &Scene, pass: &mut Pass, change: &Change) {
        pass.writes += 1;
        let Change { key, after, .. } = change;
        let bucket = match pass.plan.target.clone() {
            Share::Bucket(bucket) => bucket,
            Share::Keys(prefix) => return check_restored_key(scene, &prefix, change),
            part => panic!("{part} is only a part of a ring"),
        };
        let rules = pass.plan.rules.clone();
        if [
            key::copy_state(&bucket),
            Key::own(&format!("rs{bucket}/past")).unwrap(),
            Key::own(&format!("rs{bucket}/hold")).unwrap(),
        ]
        .contains(key)
            && rules.is_some()
        {
            return;
        }
        if let Some((rules, (binding, ring))) = rules.as_ref().zip(self.bound) {
            let is_bound = rules.binding != binding || rules.ring == ring;
            assert!(is_bound, "another ring changed the copy: {key:?}");
        }
        match (key::object_name(key), &rules) {
            (Some(name), _) if *name.bucket() == bucket => {
                self.check_object(scene, pass, &name, change);
            }
            (Some(name), Some(rules)) if *name.bucket() == rules.old => {
                self.check_old_object(scene, rules, change);
                let object = after.as_ref().and_then(Object::from_value);
                pass.kept.extend(object.map(|it| it.etag()));
            }
            _ if key::is_block(key) && after.is_some() => return,
            _ => assert!(
                *key == key::partial(&bucket),
                "a write outside the copy: {key:?}"
            ),
        }
        self.written.insert(key.clone(), scene.now);
        if let Some(rules) = rules.filter(|it| it.max_bytes < u64::MAX && after.is_some()) {
            let bytes = stored_bytes(scene.store, &bucket, &rules.old);
            assert!(bytes <= rules.max_bytes, "{bytes} bytes exceed the limit");
        }
    }

    fn check_object(&mut self, scene: &Scene, pass: &mut Pass, name: &ObjectName, change: &Change) {
        let decode = |value: &Option<Value>| value.as_ref().and_then(Object::from_value);
        let (before, after) = (decode(&change.before), decode(&change.after));
        if let Some(object) = &after {
            check_visible(scene.store, scene.source, name.key(), object);
        }
        if let Some(before) = before.filter(|it| after.as_ref().is_none_or(|a| a.md5 != it.md5)) {
            self.check_departure(scene, pass, name, &before);
            if after.is_none() {
                self.check_removal(pass, name, &before);
            }
        }
    }

    /// Checks a version that has left the copy.
    fn check_departure(&self, scene: &Scene, pass: &Pass, name: &ObjectName, object: &Object) {
        assert!(pass.plan.rules.is_some(), "a restore replaced {name}");
        let current = scene.source.current.get(name.key());
        let is_wanted = current.is_some_and(|it| it.etag == object.etag() && it.at < pass.began);
        assert!(!is_wanted, "the source still has {name}");
        let is_kept = pass.kept.contains(&object.etag());
        assert!(is_kept, "{name} left the copy before it was kept");
    }

    /// Checks that a pass removes at most half of the copy, unless the owner has accepted it.
    fn check_removal(&self, pass: &mut Pass, name: &ObjectName, object: &Object) {
        assert!(!pass.is_held, "a held pass removed {name}");
        let is_accepted = pass.plan.rules.as_ref().unwrap().acceptance != self.acceptance;
        // `loss` has the rules for the packs of restic.
        if is_accepted || pass.has_rival || name.key().starts_with("data/ab/") {
            return;
        }
        let left = pass.removable.checked_sub(cost(name.key(), object));
        pass.removable = left.expect("a pass removes at most half of the copy");
    }

    fn check_old_object(&self, scene: &Scene, rules: &Rules, change: &Change) {
        let key = &change.key;
        match (&change.before, &change.after) {
            (Some(_), Some(_)) => panic!("an old object was replaced: {key:?}"),
            (Some(_), None) => {
                let age = scene.now.since(self.written[key]);
                let keep = Duration::from_secs(u64::from(rules.keep_days) * 86_400);
                assert!(age >= keep, "an old object went after {age:?}: {key:?}");
            }
            _ => {}
        }
    }
}

/// Checks that an object once was the source's, and has all its blocks.
pub fn check_visible(store: &Store, source: &Source, key: &str, object: &Object) {
    let (etag, mut versions) = (object.etag(), source.history.get(key).into_iter().flatten());
    let written = versions.find(|it| it.etag == etag && it.metadata == object.metadata);
    let written = written.unwrap_or_else(|| panic!("the source never had this {key}"));
    assert!(
        store.has_content(object, &written.bytes),
        "{key} is damaged"
    );
}

/// Checks the content of the objects of a copy and of its old bucket.
pub fn check_all(store: &Store, source: &Source, bucket: &BucketName, old: &BucketName) {
    for (key, object) in store.objects(bucket) {
        check_visible(store, source, &key, &object);
    }
    for (key, object) in store.objects(old) {
        let (_, name) = key.split_once('/').unwrap();
        // A long key was cut, and ends in a hash.
        let start = name.rsplit_once('~').map_or(name, |it| it.0);
        let keys = source.history.range(start.to_owned()..);
        let keys = keys.take_while(|(key, _)| key.starts_with(start));
        let mut versions = keys.flat_map(|(_, versions)| versions);
        let written = versions.find(|it| it.etag == object.etag());
        let is_whole = written.is_some_and(|it| store.has_content(&object, &it.bytes));
        assert!(is_whole, "the old object {key} is damaged");
    }
}

fn check_restored_key(scene: &Scene, prefix: &str, Change { key, after, .. }: &Change) {
    let is_within = !key.is_own() && !is_strong(key) && key.as_str().starts_with(prefix);
    assert!(is_within, "a restore wrote outside its prefix: {key:?}");
    let written = scene.source.current.get(key.as_str()).map(|it| &it.bytes);
    assert!(
        written == after.as_ref().map(Value::bytes),
        "{key:?} is damaged"
    );
}

/// Returns half of the cost of a bucket's objects, and that of the two largest: they may rotate.
pub fn half_of(store: &Store, bucket: &BucketName) -> u64 {
    let objects = store.objects(bucket);
    let mut costs = Vec::from_iter(objects.iter().map(|(key, it)| cost(key, it)));
    costs.sort_unstable();
    costs.iter().sum::<u64>() / 2 + costs.iter().rev().take(2).sum::<u64>()
}

/// Returns the size by which an object counts towards a hold.
fn cost(key: &str, object: &Object) -> u64 {
    object.size() + (key.len() + metadata_bytes(&object.metadata)) as u64 + 128
}

/// Returns the bytes of the content in both buckets and of the unfinished object. An object counts
/// once while it moves.
fn stored_bytes(store: &Store, bucket: &BucketName, old: &BucketName) -> u64 {
    let partial = store
        .value(&key::partial(bucket))
        .and_then(Partial::from_value);
    let objects = store.objects(bucket).into_values();
    let objects = objects.chain(store.objects(old).into_values());
    let identify = |object: Object| match object.content.parts().first() {
        Some(part) => (part.extent.0, object.size()),
        None => (object.md5, object.size()),
    };
    let distinct: BTreeMap<_, _> = objects
        .chain(partial.map(|it| it.object))
        .map(identify)
        .collect();
    distinct.values().sum()
}
