use super::*;
use forebay_kv::MemKv;
use forebay_meta::{Command, Entry, Proposal, UfsEntry, UfsKind};
use forebay_types::{Fingerprint, MountSpec, SyncPolicy};
use std::{sync::Arc, time::Duration};

/// The mounts `/a`, `/b` and `/c`, each with `files` files and no directory.
fn flat_mounts(files: usize) -> Meta {
    let meta = Meta::open(Arc::new(MemKv::new()), 1 << 20).unwrap();
    let mut index = 0;
    let mut apply = |command| {
        index += 1;
        let proposals = vec![Proposal {
            now_ns: 1,
            request: None,
            command,
        }];
        meta.apply(&[Entry { index, proposals }]).unwrap();
    };
    let file = |n| UfsEntry {
        name: Name::new(format!("{n:04}")).unwrap(),
        kind: UfsKind::File {
            fingerprint: Fingerprint {
                size: 1,
                mtime_ns: 0,
                etag: String::new(),
            },
            mtime_ns: 0,
            access: None,
        },
    };
    for name in ["a", "b", "c"] {
        let spec = MountSpec {
            path: format!("/{name}"),
            uri: format!("s3://bucket/{name}"),
            options: [].into(),
            sync: SyncPolicy::Never,
            credentials: None,
        };
        apply(Command::Mount {
            spec,
            configured: true,
        });
        let parent = meta
            .subdirectory(Ino::ROOT, &Name::new(name).unwrap())
            .unwrap()
            .unwrap();
        apply(Command::UpsertEntries {
            parent,
            entries: (0..files).map(file).collect(),
        });
    }
    meta
}

fn below(paths: &[&'static str]) -> SearchRequest {
    SearchRequest {
        paths: paths.iter().map(|path| (*path).into()).collect(),
        ..SearchRequest::default()
    }
}

/// Follows the cursor to the end.
fn answers(meta: &Meta, mut request: SearchRequest, time: Duration) -> Vec<SearchResponse> {
    let mut answers = Vec::new();
    while answers.is_empty() || !request.cursor.is_empty() {
        assert!(answers.len() < 10_000, "it does not advance");
        let answer = search(meta, &request, Instant::now() + time).unwrap();
        request.cursor = answer.cursor.clone();
        answers.push(answer);
    }
    answers
}

#[test]
fn the_deadline_also_holds_between_short_mounts() {
    let answers = answers(&flat_mounts(5), below(&["/a", "/b", "/c"]), Duration::ZERO);
    assert_eq!(
        answers.iter().map(|it| it.scanned).collect::<Vec<_>>(),
        [5, 5, 5]
    );
}

#[test]
fn every_name_is_found_once_wherever_the_answers_end() {
    let meta = flat_mounts(600);
    let all = |dir| (0..600).map(move |n| format!("/{dir}/{n:04}"));
    let expected: Vec<_> = all("a")
        .chain(["/b/0007".to_owned()])
        .chain(all("c"))
        .collect();
    for limit in [1, 256, 600, 601, 1_000] {
        for time in [Duration::ZERO, Duration::from_hours(1)] {
            let request = SearchRequest {
                limit,
                ..below(&["/c", "/b/0007", "/a", "/a/0001", "/bb"])
            };
            let answers = answers(&meta, request, time);
            assert!(answers.iter().all(|it| it.found.len() <= limit as usize));
            assert_eq!(answers.iter().map(|it| it.missing).sum::<u64>(), 1);
            let found = answers
                .into_iter()
                .flat_map(|it| it.found)
                .map(|it| it.path);
            assert_eq!(found.collect::<Vec<_>>(), expected, "{limit}, {time:?}");
        }
    }
}
