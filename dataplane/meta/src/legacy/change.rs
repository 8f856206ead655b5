//! Legacy commands.

use super::mount::Spec;
use crate::{
    command::{Command, Problem, Proposal, UfsEntry},
    table::{
        schema,
        warmup::{WarmupEnd, WarmupSpec},
    },
};
use bytes::Bytes;
use forebay_types::{Access, Ino, MountId, Name, Op, RequestId, SetAttr};
use serde::{Deserialize, Serialize};

/// A legacy command, with the fields of its successor in [`Command`] or [`Op`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Change {
    InitCluster(String),
    OpenSession(String),
    ExpireSessions(i64),
    Mount(Spec, bool),
    Unmount(MountId),
    UpsertEntries(Ino, Vec<UfsEntry>),
    RemoveEntries(Ino, Vec<Name>),
    FinishSync(Ino, i64),
    RecordProblems(MountId, Bytes, Vec<Problem>),
    SetPin(Ino, bool),
    Reap(i64, u32),
    Create(Ino, Name, Access),
    Mkdir(Ino, Name, Access),
    Rename(Ino, Name, Ino, Name, bool),
    Remove(Ino, Name),
    RemoveDir(Ino, Name),
    SetAttr(Ino, SetAttr),
    StartWarmup(String, String, WarmupSpec),
    EndWarmup(String, String, WarmupEnd),
    RemoveWarmup(String, bool),
}

/// An entry of a legacy journal in today's encoding; `None` if it is no such entry, which is also true of
/// every result of this function.
pub fn translate(entry: &[u8]) -> Option<Vec<u8>> {
    let changes: Vec<(i64, Option<RequestId>, Change)> = postcard::from_bytes_exact(entry).ok()?;
    let proposals = changes
        .into_iter()
        .map(|(now_ns, request, change)| Proposal {
            now_ns,
            request,
            command: Command::Legacy(Box::new(change)),
        });
    Some(schema::encode(&proposals.collect::<Vec<_>>()))
}

impl Change {
    /// Today's command with the same effect, except that `Mount` now replaces another store.
    pub fn successor(&self) -> Command {
        match self.clone() {
            Change::InitCluster(cluster) => Command::InitCluster { cluster },
            Change::OpenSession(client) => Command::OpenSession { client },
            Change::ExpireSessions(unused_since_ns) => Command::ExpireSessions { unused_since_ns },
            Change::Mount(spec, configured) => Command::Mount {
                spec: spec.current(),
                configured,
            },
            Change::Unmount(mount) => Command::Unmount { mount },
            Change::UpsertEntries(parent, entries) => Command::UpsertEntries { parent, entries },
            Change::RemoveEntries(parent, names) => Command::RemoveEntries { parent, names },
            Change::FinishSync(dir, started_ns) => Command::FinishSync {
                dir,
                started_ns,
                entries: Vec::new(),
            },
            Change::RecordProblems(mount, prefix, problems) => Command::RecordProblems {
                mount,
                prefix,
                problems,
            },
            Change::SetPin(ino, pinned) => Command::SetPin { ino, pinned },
            Change::Reap(before_ns, limit) => Command::Reap { before_ns, limit },
            Change::Create(parent, name, access) => Command::Op(Op::Create {
                parent,
                name,
                access,
            }),
            Change::Mkdir(parent, name, access) => Command::Op(Op::Mkdir {
                parent,
                name,
                access,
            }),
            Change::Rename(parent, name, new_parent, new_name, no_replace) => {
                Command::Op(Op::Rename {
                    parent,
                    name,
                    new_parent,
                    new_name,
                    no_replace,
                })
            }
            Change::Remove(parent, name) => Command::Op(Op::Remove { parent, name }),
            Change::RemoveDir(parent, name) => Command::Op(Op::RemoveDir { parent, name }),
            Change::SetAttr(ino, set) => Command::Op(Op::SetAttr { ino, set }),
            Change::StartWarmup(name, run, spec) => Command::StartWarmup { name, run, spec },
            Change::EndWarmup(name, run, end) => Command::EndWarmup { name, run, end },
            Change::RemoveWarmup(name, pins_released) => Command::RemoveWarmup {
                name,
                pins_released,
            },
        }
    }
}
