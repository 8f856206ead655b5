//! The cells of the crash matrix, and what SEMANTICS.md allows after each.

use forebay_testkit::s3::Op;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Victim {
    Program,
    FuseHost,
    Worker,
    /// FUSE host, keeper and worker together. The node returns with its disk.
    Node,
    /// The leader of three masters.
    Leader,
    Store,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Through,
    Back,
    Scratch,
}

/// What a call waits for. That is stalled, so that the kill lands during the call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitsFor {
    FuseHost,
    Worker,
    /// The store with `through`, the other worker with `back`, the leader in scratch.
    Copy,
    /// The leader in scratch.
    Store(Op),
}

/// Names and contents. The name of a directory ends with a slash.
type Files = &'static [(&'static str, &'static str)];
pub(super) type Tree = BTreeMap<String, String>;

/// A content as the ledger has it: dots at its end are counted.
pub(super) fn short(content: &str) -> String {
    match content.split_once('.') {
        Some((start, dots)) if dots == ".".repeat(dots.len()) => {
            format!("{start}+{}", dots.len() + 1)
        }
        _ => content.to_owned(),
    }
}

pub(super) struct Moment {
    pub(super) name: &'static str,
    pub(super) prepare: &'static str,
    pub(super) call: &'static str,
    pub(super) waits_for: WaitsFor,
    /// What is acknowledged before the call.
    before: Files,
    /// `before` with what was written since, and is neither closed nor synced.
    written: Files,
    /// `written` with the effect of the call.
    after: Files,
}

impl Moment {
    /// Whether success of the call acknowledges a change. Otherwise `close` has to follow.
    pub(super) fn commits(&self) -> bool {
        matches!(self.waits_for, WaitsFor::Copy | WaitsFor::Store(_))
    }
}

const OLD: Files = &[("target", "old")];
const NEW: Files = &[("target", "new")];
const APPENDED: Files = &[("target", "old, more")];
const BOTH: Files = &[("source", "new"), ("target", "old")];
const APPEND: &str = "write('target', b'old'); fd = os.open('target', os.O_WRONLY | os.O_APPEND); os.write(fd, b', more')";

pub(super) const MOMENTS: [Moment; 12] = [
    Moment {
        name: "create",
        prepare: "pass",
        call: "fd = os.open('target', os.O_WRONLY | os.O_CREAT)",
        waits_for: WaitsFor::Worker,
        before: &[],
        written: &[],
        after: &[("target", "")],
    },
    Moment {
        name: "truncating-open",
        prepare: "write('target', b'old')",
        call: "fd = os.open('target', os.O_WRONLY | os.O_TRUNC)",
        waits_for: WaitsFor::Worker,
        before: OLD,
        written: OLD,
        after: &[("target", "")],
    },
    Moment {
        name: "write",
        prepare: APPEND,
        call: "os.write(fd, b', last')",
        waits_for: WaitsFor::FuseHost,
        before: OLD,
        written: APPENDED,
        after: &[("target", "old, more, last")],
    },
    Moment {
        name: "fsync",
        prepare: APPEND,
        call: "os.fsync(fd)",
        waits_for: WaitsFor::Copy,
        before: OLD,
        written: APPENDED,
        after: APPENDED,
    },
    Moment {
        name: "close-new",
        prepare: "fd = os.open('target', os.O_WRONLY | os.O_CREAT); os.write(fd, b'new')",
        call: "os.close(fd)",
        waits_for: WaitsFor::Copy,
        before: &[],
        written: NEW,
        after: NEW,
    },
    Moment {
        name: "close-overwritten",
        prepare: "write('target', b'old'); fd = os.open('target', os.O_WRONLY | os.O_TRUNC); os.write(fd, b'new')",
        call: "os.close(fd)",
        waits_for: WaitsFor::Copy,
        before: OLD,
        written: NEW,
        after: NEW,
    },
    Moment {
        name: "close-appended",
        prepare: APPEND,
        call: "os.close(fd)",
        waits_for: WaitsFor::Copy,
        before: OLD,
        written: APPENDED,
        after: APPENDED,
    },
    Moment {
        name: "fsync-patched",
        prepare: "fd = os.open('target', os.O_WRONLY | os.O_CREAT); os.write(fd, b'old' + b'.' * 99_999); os.fsync(fd); os.pwrite(fd, b'new', 0)",
        call: "os.fsync(fd)",
        waits_for: WaitsFor::Copy,
        before: &[("target", "old+99999")],
        written: &[("target", "new+99999")],
        after: &[("target", "new+99999")],
    },
    Moment {
        name: "close-staged",
        prepare: "fd = os.open('target', os.O_WRONLY | os.O_CREAT); os.write(fd, b'old' + b'.' * 9_999_999); os.pwrite(fd, b'new', 0)",
        call: "os.close(fd)",
        waits_for: WaitsFor::Copy,
        before: &[],
        written: &[("target", "new+9999999")],
        after: &[("target", "new+9999999")],
    },
    Moment {
        name: "rename",
        prepare: "write('target', b'old'); write('source', b'new')",
        call: "os.rename('source', 'target')",
        // The store has copied the object, and shows both names.
        waits_for: WaitsFor::Store(Op::Delete),
        before: BOTH,
        written: BOTH,
        after: NEW,
    },
    Moment {
        name: "unlink",
        prepare: "write('target', b'old')",
        call: "os.remove('target')",
        waits_for: WaitsFor::Store(Op::Delete),
        before: OLD,
        written: OLD,
        after: &[],
    },
    Moment {
        name: "mkdir",
        prepare: "pass",
        call: "os.mkdir('target')",
        waits_for: WaitsFor::Store(Op::Put),
        before: &[],
        written: &[],
        after: &[("target/", "")],
    },
];

/// Two files that are acknowledged just before each call, so that with `back` the store does not have them yet.
pub(super) const WITNESSES: &str = "write('closed', cell); synced = open('synced', 'wb', 0); synced.write(cell); os.fsync(synced.fileno())";

/// What the ledger allows in the directory of one crash.
pub(super) struct Entry {
    pub(super) label: String,
    pub(super) dir: &'static str,
    pub(super) is_acknowledged: bool,
    allowed: Vec<Tree>,
    /// The earlier content that may appear as a conflict copy after a worker has restarted.
    earlier: Option<&'static str>,
}

impl Entry {
    pub(super) fn new(victim: Victim, mode: Mode, moment: &Moment, is_acknowledged: bool) -> Entry {
        let (before, written, after) = (moment.before, moment.written, moment.after);
        let allowed = match victim {
            _ if is_acknowledged => vec![after],
            // What it has written becomes the content.
            Victim::Program => vec![written, after],
            // A change in place may be there in part.
            Victim::Node if mode == Mode::Back && moment.prepare == APPEND => {
                vec![before, written, after]
            }
            Victim::Node if !moment.commits() => vec![before],
            // The call took effect or did not. If it failed, the file was closed later.
            _ => vec![before, written, after],
        };
        let witnesses = [("closed", moment.name), ("synced", moment.name)];
        let tree = |files: Files| -> Tree {
            let all = files.iter().copied().chain(witnesses);
            all.map(|(name, content)| (name.to_owned(), content.to_owned()))
                .collect()
        };
        let may_conflict = mode == Mode::Back && matches!(victim, Victim::Worker | Victim::Node);
        Entry {
            label: format!("victim {victim:?}, moment {}, mode {mode:?}", moment.name),
            dir: moment.name,
            is_acknowledged,
            allowed: allowed.into_iter().map(tree).collect(),
            earlier: (may_conflict && before == OLD && moment.waits_for == WaitsFor::Copy)
                .then_some("old"),
        }
    }

    pub(super) fn check(&self, place: &str, found: &Tree) -> Result<(), String> {
        let mut rest = found.clone();
        rest.retain(|name, content| {
            !(name.starts_with("target.conflict-") && self.earlier == Some(content.as_str()))
        });
        if self.allowed.contains(&rest) {
            return Ok(());
        }
        let (label, allowed) = (&self.label, &self.allowed);
        Err(format!(
            "{label}: the {place} has {found:?}, but the ledger allows only {allowed:?}"
        ))
    }
}

#[test]
fn the_ledger_rejects_lost_changes_and_lost_files() {
    for moment in &MOMENTS {
        let entry = |is_acknowledged| Entry::new(Victim::Node, Mode::Back, moment, is_acknowledged);
        let (acknowledged, unanswered) = (entry(true), entry(false));
        let mut found = unanswered.allowed[0].clone();
        assert_eq!(unanswered.check("bucket", &found), Ok(()));
        assert!(acknowledged.check("bucket", &found).is_err());
        found.remove("closed");
        assert!(unanswered.check("bucket", &found).is_err());
    }
}
