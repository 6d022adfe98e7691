//! Programs that turn all their files over, beside a phone with its own key.

use super::*;

const PROGRAM: AuthorTag = AuthorTag(1);
const PHONE: AuthorTag = AuthorTag(2);

const PROGRAMS: [(&str, Use, u64); 7] = [
    ("dumps", dumps, 3),
    ("dumps", dumps, 8),
    ("dumps", dumps, 200),
    ("Duplicity", duplicity, 7),
    ("Duplicity", duplicity, 30),
    ("Litestream", litestream, 12),
    ("sync client", sync_client, 40),
];

/// The databases grow, and the computer is off for two weeks.
fn dumps(bucket: &mut Bucket, _: &mut Rng, day: u64, files: u64) {
    for it in (0..files + day / 30).filter(|_| !(40..54).contains(&day)) {
        bucket.put(&format!("job/{it}.sql"), (10 + day) << 20);
    }
}

/// Keeps one chain, which a full backup replaces every so many days.
fn duplicity(bucket: &mut Bucket, rng: &mut Rng, day: u64, days: u64) {
    let (chain, is_full) = (day / days, day.is_multiple_of(days));
    for it in 0..if is_full { 12 } else { 3 } {
        let size = if is_full {
            200 << 20
        } else {
            rng.random_range(1..9 << 20)
        };
        bucket.put(&format!("job/{}/{day}.{it}.gpg", chain + 1), size);
    }
    bucket.remove_all(&format!("job/{chain}/"));
}

/// Each snapshot replaces the last one and its log segments.
fn litestream(bucket: &mut Bucket, rng: &mut Rng, _: u64, segments: u64) {
    for _ in 0..4 {
        let old = bucket.below("job/");
        bucket.put(&format!("job/{}.snapshot.lz4", bucket.now_ms), 9 << 20);
        old.iter().for_each(|it| bucket.write(it, None));
        for _ in 0..rng.random_range(segments..2 * segments) {
            bucket.now_ms += 30_000;
            bucket.put(&format!("job/{}.wal.lz4", bucket.now_ms), 1 << 20);
        }
    }
}

/// Mirrors a folder that a program exports anew on most days.
fn sync_client(bucket: &mut Bucket, rng: &mut Rng, day: u64, files: u64) {
    for it in (0..files).filter(|_| day % 7 < 5) {
        match rng.random_range(0..10) {
            0 => bucket.write(&format!("job/{it}"), None),
            1 | 2 => {}
            _ => bucket.put(&format!("job/{it}"), rng.random_range(1 << 20..9 << 20)),
        }
    }
}

fn ninety_days((name, each_day, size): (&str, Use, u64), seed: u64) -> Bucket {
    let rng = &mut seeded([6; 32], seed);
    let mut bucket = Bucket {
        calls_normal: true,
        ..Bucket::default()
    };
    for day in 0..90 {
        (bucket.now_ms, bucket.author) = (START_MS + day * DAY_MS, PHONE);
        bucket.put(&format!("phone/{}.jpg", day / 10), 9_000);
        bucket.author = PROGRAM;
        each_day(&mut bucket, rng, day, size);
        bucket.pass(true);
    }
    let alarms = (bucket.bursts.len(), bucket.holds, &bucket.named[..]);
    assert_eq!(alarms, (1, 1, &[PROGRAM][..]), "{name} {size}, seed {seed}");
    bucket.now_ms += DAY_MS;
    bucket
}

#[test]
fn one_answer_keeps_a_program_quiet_but_not_another_key_or_a_larger_change() {
    let overwrite: fn(&mut Bucket) = |it| it.below("").iter().for_each(|key| it.put(key, 9 << 20));
    let seeds = std::env::var_os("ROUNDEL_LONG").map_or(2, |_| 50);
    for (program, seed) in (0..seeds).flat_map(|seed| PROGRAMS.map(|it| (it, seed))) {
        let good = ninety_days(program, seed);
        let more = 4 * good.normal[0].files_max();
        for (author, added, harm) in [
            (PHONE, 0, overwrite),
            (PROGRAM, more, overwrite),
            (PROGRAM, 0, |it| it.remove_all("")),
        ] {
            let mut bucket = Bucket {
                author,
                ..good.clone()
            };
            (0..added).for_each(|it| bucket.put(&format!("more/{it}"), 9 << 20));
            bucket.pass(false);
            let before = bucket.clone();
            harm(&mut bucket);
            bucket.pass(false);
            let case = format!(
                "{} {}, seed {seed}: {author:?} {added}",
                program.0, program.2
            );
            let restored = bucket.state_at(bucket.bursts.get(1).expect(&case).time_ms);
            assert_eq!(restored, before.state_at(before.now_ms), "{case}");
            assert_eq!(bucket.named, [author], "{case}");
            // A copy does not learn who has written a file.
            assert!(bucket.is_held || author == PHONE, "{case}");
        }
    }
}

#[test]
fn removal_warns_where_only_replacement_is_normal() {
    let good = ninety_days(PROGRAMS[1], 0);
    for method in [1, 2] {
        let attack = Attack {
            method,
            renaming: 0,
            pause_hours: 0,
            is_tidied: false,
        };
        assert_eq!(attack.fault(&good), None, "{attack:?}");
    }
}
