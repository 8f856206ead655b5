//! Workloads that somebody has recorded.

use super::workload::{Workload, request};
use anyhow::{Context, ensure};
use forebay_types::input;
use std::{collections::HashMap, fs, path::Path};

/// A trace is held in memory.
const MAX_BYTES: u64 = 1 << 30;

pub(super) fn read(path: &Path) -> anyhow::Result<Workload> {
    let read = || {
        ensure!(
            fs::metadata(path)?.len() <= MAX_BYTES,
            "it is larger than 1 GiB: use a part of it"
        );
        parse(&fs::read(path)?)
    };
    let workload = read().with_context(|| format!("cannot read the trace {}", path.display()))?;
    Ok(Workload {
        name: path.file_name().unwrap_or_default().display().to_string(),
        ..workload
    })
}

/// A key keeps the size with which it came first.
fn parse(file: &[u8]) -> anyhow::Result<Workload> {
    let text = input::decode(file);
    let text = String::from_utf8_lossy(&text);
    let mut known = HashMap::new();
    let mut requests = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let mut fields = line.split([',', ' ', '\t']).filter(|it| !it.is_empty());
        let Some(key) = fields.next() else { continue };
        let size = fields.next().map_or(Ok(1), str::parse::<u64>).ok();
        let size = size.filter(|size| *size <= 1 << 40);
        let size = size.with_context(|| {
            format!(
                "line {}: write KEY or KEY,BYTES, with at most 1 TiB",
                index + 1
            )
        })?;
        let new = request(1, known.len() as u64, size.max(1));
        requests.push(*known.entry(key).or_insert(new));
    }
    ensure!(!requests.is_empty(), "it is empty: write one key per line");
    Ok(Workload {
        name: String::new(),
        requests,
        skipped: 0,
        shares: &[0.1, 0.3],
    })
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn keys_may_have_sizes() {
        let workload = parse("\u{feff}a, 10\r\n\nb\na 99\n".as_bytes()).unwrap();
        assert_eq!((workload.requests.len(), workload.bytes()), (3, 11));
        let error = parse(b"a\nb,big").err().unwrap().to_string();
        assert!(error.starts_with("line 2: write KEY"), "{error}");
    }
}
