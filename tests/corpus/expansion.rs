//! Large, repetitive inputs, which show whether a parser's memory grows faster than its input. A
//! fuzzer seldom finds them, because they reach no new code.

use std::fs;
use std::hint::black_box;
use std::panic::catch_unwind;

use roundel::base::rng::{Rng, RngExt, seeded};
use roundel::wire::mdns::Message;
use roundel_test_support::wait::is_long;

use crate::target::memory::SCRIPTED;
use crate::{MEASURING, corpus, target};

/// Two such stretches still fit an XML document.
const STRETCH_BYTES: usize = 30_000;

/// Repeats a few bytes many times. In a binary format, their count may replace the byte before.
fn stretch(input: &mut Vec<u8>, at: usize, rng: &mut Rng) {
    let length = (input.len() - at).min(rng.random_range(1..=24));
    let is_binary = input.contains(&0);
    let part = match rng.random_range(0..3) {
        0 if is_binary => vec![rng.random_range(0..2)],
        _ => input[at..at + length].to_vec(),
    };
    let count = STRETCH_BYTES / part.len();
    input.splice(at..at, part.repeat(count));
    if is_binary && at > 0 && rng.random() {
        input.splice(at - 1..at, postcard::to_vec(&count).unwrap());
    }
}

/// Returns an mDNS query that repeats a name of `labels` labels by pointers.
fn compressed_query(labels: usize, questions: u16) -> Vec<u8> {
    let header = [0, 0, questions, 0, 0, 0].map(u16::to_be_bytes).concat();
    let first = [&b"\x01a".repeat(labels)[..], b"\0\0\x01\0\x01"].concat();
    let others = b"\xc0\x0c\0\x01\0\x01".repeat(usize::from(questions) - 1);
    [header, first, others].concat()
}

#[test]
fn target_that_exceeds_its_memory_fails() {
    let _turn = MEASURING.lock();
    let take = |bytes: usize| {
        let run = || drop(black_box(vec![0_u8; bytes]));
        catch_unwind(|| target::memory::check("form", 100_000, run)).is_ok()
    };
    assert!(take(100_000 * target::memory::BYTES_PER_INPUT_BYTE_MAX));
    assert!(!take(110_000 * target::memory::BYTES_PER_INPUT_BYTE_MAX));
}

#[test]
fn references_to_a_long_name_take_bounded_memory() {
    let _turn = MEASURING.lock();
    for (bytes, count) in [
        (32_000, 8_000),
        (2_000, 450),
        (2_000, 80),
        (1, 16_000),
        (1, 7_000),
    ] {
        for namespace in ["n", "\""].map(|it| it.repeat(bytes)) {
            for [root, child] in [["propfind", "prop"], ["lockinfo", "owner"]] {
                let document = format!(
                    "\n<d:{root} xmlns:d='DAV:' xmlns='{namespace}'><d:{child}>{}</d:{child}>\
                     </d:{root}>",
                    "<a/>".repeat(count)
                );
                for name in ["xml", "soap", "description", "dav", "device"] {
                    target::run(name, document.as_bytes());
                }
            }
        }
    }
    target::run("mdns", &compressed_query(126, 1_450));
    target::run("mdns", &compressed_query(126, 64));
    let ordinary = Message::parse(&compressed_query(4, 1_450)).unwrap();
    assert_eq!(ordinary.questions.len(), 1_450);
}

#[test]
fn stretched_inputs_take_bounded_memory() {
    let _turn = MEASURING.lock();
    let mut failed = Vec::new();
    for (name, _) in target::TARGETS
        .iter()
        .filter(|it| !SCRIPTED.contains(&it.0))
    {
        let seeds = corpus(name).into_iter().map(|it| fs::read(it).unwrap());
        let seeds = Vec::from_iter(seeds.filter(|it| !it.is_empty()));
        let mut rng = seeded([2; 32], 0);
        for round in 0..if is_long() { 5_000 } else { 200 } {
            let mut input = seeds[round % seeds.len()].clone();
            let mut end = input.len();
            for _ in 0..rng.random_range(1..=2) {
                end = rng.random_range(0..end.max(1));
                stretch(&mut input, end, &mut rng);
            }
            if catch_unwind(|| target::run(name, &input)).is_err() {
                failed.push(format!("{name} in round {round}"));
            }
        }
    }
    assert!(failed.is_empty(), "{failed:?}");
}
