//! Followers of ordinary keys.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::call::{Call, CallId, FollowRequest, Followed, PageRequest, Reply};
use roundel_base::item::Item;

use crate::driver::World;
use crate::expiry::{put_call, put_for};
use crate::{SECOND, formed};

const FOLLOW_FRAME: u8 = 0x0d;

pub fn follow_call(prefix: &str, since: Option<u64>) -> Call {
    Call::Follow(FollowRequest {
        prefix: prefix.to_owned(),
        is_exact: false,
        since,
        wait: SECOND * 30,
    })
}

/// A client that keeps a copy of the keys below a prefix, as the service does.
#[derive(Default)]
pub struct Follower {
    pub board: usize,
    pub prefix: String,
    pub values: BTreeMap<String, String>,
    /// How often it has read all keys.
    pub listings: usize,
    since: Option<u64>,
    /// The running call, and the incarnation of its board.
    call: Option<(CallId, u64)>,
    /// The keys so far and the next request, during a listing.
    listing: Option<(Vec<Item>, PageRequest)>,
}

impl Follower {
    pub fn new(board: usize, prefix: &str) -> Self {
        let prefix = prefix.to_owned();
        Follower {
            board,
            prefix,
            ..Follower::default()
        }
    }

    /// Handles a reply, and makes the next call. A follower whose board dies moves to the next.
    pub fn poll(&mut self, world: &mut World) {
        let incarnation = world.nodes[self.board].incarnation;
        if !world.is_running(self.board) || self.call.is_some_and(|it| it.1 != incarnation) {
            (self.board, self.call) = ((self.board + 1) % world.nodes.len(), None);
            return;
        }
        if let Some((id, _)) = self.call {
            match world.reply(id) {
                Some(Ok(reply)) => self.handle(reply),
                Some(Err(_)) => {}
                None => return,
            }
        }
        let call = match &self.listing {
            Some((_, page)) => Call::ScanItems(page.clone()),
            None => follow_call(&self.prefix, self.since),
        };
        self.call = Some((world.call(self.board, call), incarnation));
    }

    fn handle(&mut self, reply: Reply) {
        match (reply, self.listing.take()) {
            (Reply::Followed(Followed { since, changes }), _) => {
                self.since = Some(since);
                let page = PageRequest {
                    prefix: self.prefix.clone(),
                    after: None,
                    limit: 1_000,
                    ..PageRequest::default()
                };
                self.listing = changes.is_none().then_some((Vec::new(), page));
                self.apply(changes.unwrap_or_default());
            }
            (Reply::Page { items, next, .. }, Some((mut all, mut page))) => {
                all.extend(items);
                page.after = next;
                if page.after.is_some() {
                    self.listing = Some((all, page));
                } else {
                    self.values.clear();
                    self.listings += 1;
                    self.apply(all);
                }
            }
            other => panic!("{other:?}"),
        }
    }

    fn apply(&mut self, items: Vec<Item>) {
        for Item { key, record } in items {
            assert!(key.as_str().starts_with(&self.prefix), "{key}");
            let text = record
                .value
                .map(|it| String::from_utf8_lossy(it.bytes()).into());
            match text {
                Some(text) => self.values.insert(key.into(), text),
                None => self.values.remove(key.as_str()),
            };
        }
    }

    fn shown(&self) -> String {
        Vec::from_iter(
            self.values
                .iter()
                .map(|(key, value)| format!("{key}={value}")),
        )
        .join(" ")
    }
}

pub fn run_with(world: &mut World, followers: &mut [Follower], time: Duration) {
    let until = world.now + time;
    while world.now < until {
        followers.iter_mut().for_each(|it| it.poll(world));
        world.run_for(Duration::from_millis(20));
    }
}

fn put(world: &mut World, at: usize, name: &str, value: u64) {
    world.request(at, put_call(name, value, None)).unwrap();
}

#[test]
fn follower_gets_the_current_values_and_then_each_kind_of_change() {
    for size in [1, 2, 3, 5, 6] {
        let (mut world, last) = (formed(size), size - 1);
        let mut followers = Vec::from_iter((0..size).map(|it| Follower::new(it, "s/")));
        let mut expect = |world: &mut World, seconds: u32, expected: &str| {
            run_with(world, &mut followers, SECOND * seconds);
            for follower in &followers {
                assert_eq!(
                    (follower.shown().as_str(), follower.listings),
                    (expected, 1)
                );
            }
        };
        put(&mut world, 0, "s/a", 1);
        expect(&mut world, 2, "s/a=1");
        put(&mut world, last, "other", 1);
        put(&mut world, last, "s/a", 2);
        crate::merged::count(&mut world, last, "s/n", 4).unwrap();
        put_for(&mut world, last, "s/t", 100).unwrap();
        expect(&mut world, 1, "s/a=2 s/n=4 s/t=1");
        world.remove(last, "s/a").unwrap();
        expect(&mut world, 1, "s/n=4 s/t=1");
        expect(&mut world, 100, "s/n=4");
    }
}

#[test]
fn follower_sees_an_expiry_while_no_quorum_can_remove_the_value() {
    for size in [2, 3] {
        let (mut world, mut followers) = (formed(size), [Follower::new(0, "s/")]);
        put(&mut world, 0, "s/a", 1);
        put_for(&mut world, 0, "s/t", 30).unwrap();
        run_with(&mut world, &mut followers, SECOND);
        (1..size).for_each(|board| world.kill(board));
        run_with(&mut world, &mut followers, SECOND * 25);
        assert_eq!(followers[0].shown(), "s/a=1 s/t=1");
        run_with(&mut world, &mut followers, SECOND * 10);
        let listings = followers[0].listings;
        assert_eq!(followers[0].shown(), "s/a=1");
        run_with(&mut world, &mut followers, SECOND * 30);
        assert_eq!(followers[0].listings, listings);
    }
}

#[test]
fn wide_prefix_includes_the_strong_keys() {
    let (mut world, mut followers) = (formed(3), [Follower::new(1, "")]);
    put(&mut world, 0, "strong/a", 1);
    run_with(&mut world, &mut followers, SECOND * 2);
    put(&mut world, 0, "strong/b", 2);
    put(&mut world, 0, "c", 3);
    world.remove(2, "strong/a").unwrap();
    run_with(&mut world, &mut followers, SECOND);
    assert_eq!(followers[0].shown(), "c=3 strong/b=2");
    assert_eq!(followers[0].listings, 1);
}

#[test]
fn follower_that_was_cut_off_ends_on_the_latest_values() {
    let (mut world, mut followers) = (formed(6), [Follower::new(0, "s/")]);
    world.fill(1, "s/", 12);
    run_with(&mut world, &mut followers, SECOND * 2);
    world.partition(&[&[0], &[1, 2, 3, 4, 5]]);
    run_with(&mut world, &mut followers, SECOND * 8);
    for number in 1..12 {
        world.remove(1, &format!("s/{number}")).unwrap();
    }
    put(&mut world, 1, "s/0", 7);
    world.heal();
    run_with(&mut world, &mut followers, SECOND * 30);
    assert_eq!(followers[0].shown(), "s/0=7");
}

#[test]
fn follower_that_falls_behind_reads_all_keys_again() {
    let (mut world, mut followers) = (formed(1), [Follower::new(0, "s/")]);
    run_with(&mut world, &mut followers, SECOND);
    for round in 0..10 {
        for number in 0..500 {
            world.call(0, put_call(&format!("s/{round}/{number}"), 1, None));
        }
        world.run_for(SECOND / 2);
    }
    run_with(&mut world, &mut followers, SECOND * 2);
    assert_eq!(
        (followers[0].values.len(), followers[0].listings),
        (5_000, 2)
    );
}

#[test]
fn more_prefixes_than_a_subscription_holds_are_all_followed() {
    let mut world = formed(5);
    let mut followers = Vec::from_iter((0..80).map(|it| Follower::new(0, &format!("s/{it}/"))));
    run_with(&mut world, &mut followers, SECOND * 2);
    (0..80).for_each(|it| put(&mut world, 1, &format!("s/{it}/a"), it));
    run_with(&mut world, &mut followers, SECOND * 2);
    for (number, follower) in followers.iter().enumerate() {
        assert_eq!(follower.shown(), format!("s/{number}/a={number}"));
    }
}

#[test]
fn ring_sends_nothing_for_followers_that_have_left() {
    let mut world = formed(3);
    world.fill(0, "s/", 3);
    assert_eq!(world.sent.get(&FOLLOW_FRAME), None);
    run_with(&mut world, &mut [Follower::new(0, "s/")], SECOND);
    world.run_for(SECOND * 100);
    let sent = world.sent[&FOLLOW_FRAME];
    world.fill(1, "s/", 3);
    world.run_for(SECOND * 60);
    assert_eq!(world.sent[&FOLLOW_FRAME], sent);
}
