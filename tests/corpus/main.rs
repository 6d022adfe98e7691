//! Replays the corpora of the fuzz targets: inputs that once exposed a bug, and seeds for every
//! kind of message. Each target of `tests/fuzz/target.rs` has a directory here.

use std::fs;
use std::panic::catch_unwind;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use roundel::base::rng::{Rng, RngExt, seeded};

mod expansion;
#[path = "../fuzz/target.rs"]
mod target;

/// Held by each test, because the heap of the whole process is measured.
static MEASURING: Mutex<()> = Mutex::new(());

/// Returns the files of a target's corpus, in order.
fn corpus(name: &str) -> Vec<PathBuf> {
    let corpora = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/corpus");
    let directory = corpora.join(name);
    let entries =
        fs::read_dir(&directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    let mut inputs: Vec<_> = entries.map(|entry| entry.expect("a file").path()).collect();
    inputs.sort();
    assert!(!inputs.is_empty(), "{name} has no corpus");
    inputs
}

/// Changes one byte, or replaces a few bytes with a part of `other`.
fn mutate(input: &mut Vec<u8>, other: &[u8], rng: &mut Rng) {
    let (at, from) = (
        rng.random_range(0..=input.len()),
        rng.random_range(0..other.len()),
    );
    match (rng.random_range(0..4), input.get_mut(at)) {
        (0, Some(byte)) => *byte = rng.random(),
        (1, Some(byte)) => *byte ^= 1 << rng.random_range(0..8),
        _ => {
            let removed = at..input.len().min(at + rng.random_range(0..4));
            let inserted = other[from..].iter().take(rng.random_range(0..24));
            input.splice(removed, inserted.copied());
        }
    }
}

#[test]
fn every_target_has_a_corpus_and_passes_it() {
    let _turn = MEASURING.lock();
    for (name, _) in target::TARGETS {
        for input in corpus(name) {
            println!("{}", input.display());
            target::run(name, &fs::read(&input).expect("it can be read"));
        }
    }
}

#[test]
fn decoders_of_etcd_s3_and_deltas_survive_mutations_of_their_corpus() {
    let _turn = MEASURING.lock();
    let is_long = std::env::var_os("ROUNDEL_LONG").is_some();
    let rounds = if is_long { 1_000_000 } else { 10_000 };
    let targets = target::TARGETS.iter();
    let prefixes = ["etcd_", "http2", "s3_", "conditional", "decube_", "merged_"];
    for (name, _) in targets.filter(|(name, _)| prefixes.iter().any(|it| name.starts_with(it))) {
        let seeds: Vec<_> = corpus(name)
            .iter()
            .map(|it| fs::read(it).unwrap())
            .collect();
        let mut rng = seeded([1; 32], 0);
        for _ in 0..rounds {
            let mut input = seeds[rng.random_range(0..seeds.len())].clone();
            for _ in 0..rng.random_range(1..4) {
                mutate(
                    &mut input,
                    &seeds[rng.random_range(0..seeds.len())],
                    &mut rng,
                );
            }
            let result = catch_unwind(|| target::run(name, &input));
            assert!(result.is_ok(), "{name} fails on {}", input.escape_ascii());
        }
    }
}
