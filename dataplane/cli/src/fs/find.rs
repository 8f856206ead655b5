//! `forebay fs find`.

use crate::{
    args::FilterArgs,
    cluster::{Target, join, shown},
    duration_arg,
    failure::Failure,
    output,
};
use bytes::Bytes;
use forebay_types::{Attr, FileKind, Name};
use globset::{Glob, GlobMatcher};
use jiff::Timestamp;
use std::{ffi::OsStr, io::Write, os::unix::ffi::OsStrExt};

struct Filter {
    name: Option<GlobMatcher>,
    kind: Option<FileKind>,
    sizes: std::ops::RangeInclusive<u64>,
    not_before_ns: i64,
}

impl Filter {
    fn new(args: &FilterArgs, now: Timestamp) -> Result<Filter, Failure> {
        let name = args
            .name
            .as_deref()
            .map(|glob| {
                Glob::new(glob)
                    .map_err(|e| Failure::usage(format!("invalid glob '{glob}': {}", e.kind())))
            })
            .transpose()?
            .map(|glob| glob.compile_matcher());
        let not_before_ns = match &args.newer_than {
            None => i64::MIN,
            Some(text) => {
                let age = duration_arg::parse(text)?;
                i64::try_from(now.as_nanosecond() - age.as_nanos() as i128).unwrap_or(i64::MIN)
            }
        };
        Ok(Filter {
            name,
            kind: args.kind.as_deref().map(|kind| match kind {
                "d" => FileKind::Directory,
                _ => FileKind::File,
            }),
            sizes: args.min_size.map_or(0, |s| s.0)..=args.max_size.map_or(u64::MAX, |s| s.0),
            not_before_ns,
        })
    }

    fn accepts(&self, name: &[u8], attr: &Attr) -> bool {
        self.kind.is_none_or(|wanted| wanted == attr.kind)
            && self.sizes.contains(&attr.size)
            && attr.mtime_ns >= self.not_before_ns
            && self
                .name
                .as_ref()
                .is_none_or(|glob| glob.is_match(OsStr::from_bytes(name)))
    }
}

/// Prints matching paths as they are found, including the starting point.
pub(crate) async fn run(target: &Target, args: &FilterArgs, json: bool) -> Result<(), Failure> {
    let filter = Filter::new(args, Timestamp::now())?;
    let start = target.resolve().await?;
    let mut out = std::io::stdout().lock();
    let mut print = |path: &Bytes, name: &[u8], attr: &Attr| -> Result<(), Failure> {
        if !filter.accepts(name, attr) {
            return Ok(());
        }
        if json {
            let kind = output::kind(attr.kind);
            let line = serde_json::json!({
                "path": shown(path), "kind": kind, "size": attr.size, "mtime_ns": attr.mtime_ns,
            });
            writeln!(out, "{line}")?;
        } else {
            writeln!(out, "{}", shown(path))?;
        }
        Ok(())
    };
    let name = start.name.as_ref().map_or(&b""[..], Name::as_bytes);
    print(&target.path, name, &start.attr)?;
    let mut waiting = if start.attr.kind == FileKind::Directory {
        vec![(target.path.clone(), start.attr.ino)]
    } else {
        Vec::new()
    };
    let namespace = target.namespace();
    while let Some((dir, ino)) = waiting.pop() {
        let mut entries = namespace.entries(ino);
        while let Some(batch) = entries.next().await? {
            for (name, child) in batch {
                let path = join(&dir, name.as_bytes());
                print(&path, name.as_bytes(), &child)?;
                if child.kind == FileKind::Directory {
                    waiting.push((path, child.ino));
                }
            }
        }
    }
    Ok(())
}
