//! Commands that change no register. They must have the same outcome on all masters, and take effect once.

use super::{PUBLISHED, SCRATCH_MOUNT, name};
use forebay_meta::{Command, Meta, ObjectCopy, RenameStep, UfsEntry, UfsKind};
use forebay_types::{
    Access, Details, Fingerprint, Ino, Op, ScratchContent, SetAttr, WorkerId, XattrChange,
};

/// Beyond the keys of registers.
const SPARE: u64 = 100;

const ACCESS: Access = Access {
    mode: 0o755,
    uid: 0,
    gid: 0,
};

/// A command that fits what a node knows; it may well be refused.
pub(super) fn command(choice: u8, meta: &Meta, scratch: Ino) -> Command {
    let found = meta.lookup(scratch, &name(PUBLISHED)).ok().flatten();
    let ino = found.map_or(scratch, |file| file.ino);
    let kind = choice % 8;
    let value = u64::from(choice / 8);
    let one = name(SPARE + value % 2);
    let other = name(SPARE + 1 - value % 2);
    match kind {
        0 => Command::Op(Op::SetXattr {
            ino,
            change: XattrChange {
                name: "user.other".into(),
                value: Some(vec![choice]),
                must_exist: Some(value % 2 == 0),
            },
        }),
        1 => Command::SetDetails {
            ino,
            details: Details {
                atime_ns: Some(choice.into()),
                ..Details::default()
            },
        },
        2 => Command::ForgetContents {
            contents: meta
                .garbage(WorkerId(1), 2)
                .unwrap_or_default()
                .into_iter()
                .chain([unknown(value)])
                .collect(),
        },
        3 => Command::Op(Op::Link {
            ino,
            parent: scratch,
            name: one,
        }),
        4 if value % 3 == 0 => Command::Op(Op::Remove {
            parent: scratch,
            name: one,
        }),
        4 => Command::Op(Op::Exchange {
            parent: scratch,
            name: one,
            other_parent: scratch,
            other_name: other,
        }),
        5 => write_through(meta, value),
        _ => rename(meta, value),
    }
}

/// A change of two files in the root, as clients of a mount with an under store make it, or a listing that started before.
fn write_through(meta: &Meta, value: u64) -> Command {
    let kind = value / 2 % 8;
    let parent = Ino::ROOT;
    let one = name(SPARE + 2 + value % 2);
    let other = name(SPARE + 3 - value % 2);
    let found = meta.lookup(parent, &one).ok().flatten();
    let ino = found.map_or(Ino(0), |file| file.ino);
    let index = meta.applied().saturating_sub(value);
    let content = Fingerprint {
        size: value,
        ..Fingerprint::default()
    };
    let as_of = |command| Command::AsOf {
        index,
        command: Box::new(command),
    };
    match kind {
        0 => Command::Made {
            op: Op::Rename {
                parent,
                name: one,
                new_parent: parent,
                new_name: other,
                no_replace: false,
            },
            moved: Some((ino, content)),
        },
        1 => Command::Made {
            op: Op::Remove { parent, name: one },
            moved: None,
        },
        2 => as_of(Command::RemoveEntries {
            parent,
            names: vec![one, other],
        }),
        3 => as_of(Command::UpsertEntries {
            parent,
            entries: vec![UfsEntry {
                name: one,
                kind: UfsKind::File {
                    fingerprint: content,
                    mtime_ns: 0,
                    access: None,
                },
            }],
        }),
        4 => Command::ForgetChanges { index },
        5 => Command::Op(Op::SetAttr {
            ino,
            set: SetAttr {
                mode: Some(value as u16),
                ..SetAttr::default()
            },
        }),
        _ => Command::Op(Op::Publish {
            parent,
            name: one,
            access: ACCESS,
            content,
            mtime_ns: 0,
            details: Details::default(),
            replaces: None,
            key: None,
        }),
    }
}

fn unknown(id: u64) -> ScratchContent {
    let worker = WorkerId(2);
    let mount = SCRATCH_MOUNT;
    ScratchContent { worker, mount, id }
}

/// The next step of renaming a directory of the root back and forth.
fn rename(meta: &Meta, value: u64) -> Command {
    if let Some((dir, rename)) = meta.renames().pop() {
        let copy = ObjectCopy {
            key: "file".into(),
            original: Fingerprint::default(),
            copy: unknown(value).fingerprint(0),
        };
        let step = match (rename.is_switched, value % 3) {
            (false, 0) => RenameStep::Copied(vec![copy]),
            (false, _) => RenameStep::Switch,
            (true, 0) => RenameStep::Deleted(vec![copy.key]),
            (true, 1) => RenameStep::Rekey(vec![dir]),
            (true, _) => RenameStep::End,
        };
        return Command::AdvanceRename { dir, step };
    }
    let exists = |key: &u64| {
        meta.lookup(Ino::ROOT, &name(*key))
            .is_ok_and(|found| found.is_some())
    };
    match [SPARE, SPARE + 1].into_iter().find(exists) {
        Some(key) => Command::BeginRename {
            from: (Ino::ROOT, name(key)),
            to: (Ino::ROOT, name(key ^ 1)),
            is_switched: false,
        },
        None => Command::Op(Op::Mkdir {
            parent: Ino::ROOT,
            name: name(SPARE),
            access: ACCESS,
        }),
    }
}
