//! Feeds a parser with mutations of valid inputs, in an ordinary test whose name starts with `fuzz_`.
//!
//! By default a test tries the same 2,000 inputs. With `FUZZ_SECONDS` (`make fuzz`) it tries new ones for that
//! long. Coverage does not guide it, which would take a nightly compiler and a second build of everything.

use fastrand::Rng;
use std::{
    env,
    panic::{AssertUnwindSafe, catch_unwind},
    time::{Duration, Instant},
};

const SAMPLE: u64 = 2_000;

/// Extreme numbers as text and as varints, and the syntax of paths, URLs, XML and UTF-8.
const TOKENS: [&[u8]; 16] = [
    b"\0",
    b"-1",
    b"18446744073709551615",
    b"9999",
    b"\xff\xff\xff\xff\x0f",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\x7f",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
    b"/",
    b"../",
    b"%",
    b"%ff",
    b"&#x0;",
    b"<![CDATA[",
    b"\"",
    b"\xc3\xa9",
    b"\xed\xa0\x80",
];

/// Calls `parse` with the inputs of `corpus` and with mutations of them. If it panics, so does this, with the input.
pub fn fuzz(corpus: &[impl AsRef<[u8]>], mut parse: impl FnMut(&[u8])) {
    let seconds = env::var("FUZZ_SECONDS")
        .ok()
        .map(|text| text.parse().expect("FUZZ_SECONDS is a number"));
    let end = seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let mut random = end.map_or(Rng::with_seed(0), |_| Rng::new());
    let corpus: Vec<&[u8]> = corpus.iter().map(AsRef::as_ref).collect();
    for input in &corpus {
        parse(input);
    }
    let mut count = 0;
    while end.map_or(count < SAMPLE, |end| Instant::now() < end) {
        let mut input = corpus[random.usize(..corpus.len())].to_vec();
        for _ in 0..1 << random.u32(..3) {
            mutate(&mut input, &corpus, &mut random);
        }
        let outcome = catch_unwind(AssertUnwindSafe(|| parse(&input)));
        assert!(outcome.is_ok(), "input: b\"{}\"", input.escape_ascii());
        count += 1;
    }
    println!("{count} inputs");
}

fn mutate(input: &mut Vec<u8>, corpus: &[&[u8]], random: &mut Rng) {
    let at = random.usize(..=input.len());
    let token = TOKENS[random.usize(..TOKENS.len())];
    let byte = input.get(at).copied().unwrap_or_default();
    // Most mutations keep the length, because binary formats record it.
    let (removed, inserted) = match random.u8(..8) {
        0 => (1, vec![byte ^ (1 << random.u8(..8))]),
        1 => (1, vec![random.u8(..)]),
        2 => (1, vec![random.u8(..16)]),
        3 => (token.len(), token.to_vec()),
        4 => (random.usize(..2), token.to_vec()),
        5 => (1 << random.u32(..10), Vec::new()),
        6 => (0, vec![byte; 1 << random.u32(..11)]),
        _ => {
            let other = corpus[random.usize(..corpus.len())];
            let start = random.usize(..=other.len());
            (0, other[start..random.usize(start..=other.len())].to_vec())
        }
    };
    input.splice(at..input.len().min(at + removed), inserted);
}
