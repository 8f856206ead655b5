//! Decides what the tickets of a node permit.

use super::Authorizer;
use crate::disk::adds_name;
use forebay_meta::{Meta, StoredPolicy};
use forebay_namespace::{
    error::{Error, Result},
    paths::join,
    tree::unknown,
};
use forebay_proto::{
    convert::code_of,
    operation::operation_from_wire,
    v1::{self, call::What},
};
use forebay_service::audit::Entry;
use forebay_types::{Code, Ino, Name, NodePolicy, Op, SessionId, SetAttr, Ticket};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// Sessions and watches that a node may open per second. It needs one of each.
const OPENINGS: u64 = 10;

/// Files beyond the limit for operations that should not fail: the under store has a file before it is
/// published, and a repeated operation may have taken effect.
const FILE_SLACK: u64 = 10_000;

/// What a request does with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Reads its attributes, which a node also needs of the directories above a volume.
    Traverse,
    Read,
    /// Creates a directory, which may be the directory of a new volume or one above it.
    Provision,
    Write,
}

/// Whether one of the tickets permits that.
pub(crate) fn permits(tickets: &[Ticket], need: Need, path: &[u8]) -> bool {
    tickets.iter().any(|ticket| match need {
        // A FUSE host that misses a directory asks whether it is a symbolic link.
        Need::Traverse => {
            ticket.covers(path)
                || ticket.is_below(path)
                || path
                    .strip_suffix(Name::LINK_SUFFIX)
                    .is_some_and(|link| ticket.is_below(link))
        }
        Need::Read => ticket.covers(path),
        Need::Provision => ticket.writable && (ticket.covers(path) || ticket.is_below(path)),
        Need::Write => ticket.writable && ticket.covers(path),
    })
}

/// The name under which the sessions of a node are recorded.
pub(crate) fn session_client(node: &str) -> String {
    format!("node/{node}")
}

/// A node, and the policy at one moment.
pub(crate) struct NodeAccess<'a> {
    pub(super) authorizer: &'a Authorizer,
    pub(crate) name: &'a str,
    pub(super) meta: Arc<Meta>,
    pub(super) policy: Arc<StoredPolicy>,
    pub(super) own: Arc<NodePolicy>,
}

impl NodeAccess<'_> {
    /// After a loss, clients wait as for masters that are down, instead of failing for a missing ticket or mount.
    pub(super) fn require_policy(&self) -> Result<()> {
        if self.meta.loss().is_some() && self.policy.access.nodes.is_empty() {
            let text =
                "the masters have lost their metadata, and wait for the operator to issue tickets";
            return Err(Error::new(Code::Unavailable, text));
        }
        Ok(())
    }

    /// The path by which access to an inode is decided.
    pub(crate) fn path(&self, ino: Ino) -> Result<Vec<u8>> {
        self.require_policy()?;
        self.meta.last_path(ino)?.ok_or_else(|| unknown(ino))
    }

    pub(crate) fn permits(&self, need: Need, path: &[u8]) -> bool {
        permits(&self.own.tickets, need, path)
    }

    pub(crate) fn has_ticket(&self, volume: &str) -> bool {
        self.own
            .tickets
            .iter()
            .any(|ticket| ticket.volume == volume)
    }

    /// The refusal of a request. It must not name the path, which the node may know only by its inode.
    pub(crate) fn refusal(&self) -> Error {
        if let Err(waiting) = self.require_policy() {
            return waiting;
        }
        let text = format!(
            "node {} has no ticket for this access: the operator issues one while a pod on the node uses the volume",
            self.name
        );
        self.authorizer.refuse(Code::PermissionDenied, text)
    }

    pub(super) fn check(&self, need: Need, path: &[u8]) -> Result<()> {
        if self.permits(need, path) {
            Ok(())
        } else {
            Err(self.refusal())
        }
    }

    /// Checks a request, and waits for its turn among those of its tenant.
    pub(crate) async fn admit(&self, need: Need, path: &[u8]) -> Result<()> {
        self.check(need, path)?;
        wait(self.turn(path)?).await;
        Ok(())
    }

    /// Waits until the node may open another session or watch.
    pub(crate) async fn admit_opening(&self) -> Result<()> {
        self.require_policy()?;
        let turn = self
            .authorizer
            .openings
            .reserve(self.name, OPENINGS, Instant::now());
        wait(turn.ok_or_else(|| self.too_many("node", self.name))?).await;
        Ok(())
    }

    /// Checks a call, and returns how long it must wait for its turn.
    pub(crate) fn admit_call(&self, call: &mut What) -> Result<Duration> {
        self.require_policy()?;
        let (need, path) = match call {
            What::Lookup(lookup) => {
                let parent = self.path(Ino(lookup.parent))?;
                lookup.whole = lookup.whole && self.permits(Need::Read, &parent);
                (Need::Traverse, join(parent, &lookup.name))
            }
            // It concerns no path.
            What::CatchUp(_) => return Ok(Duration::ZERO),
            What::GetAttr(asked) => (Need::Traverse, self.path(Ino(asked.ino))?),
            What::Resolve(asked) if asked.ino == 0 => (Need::Traverse, asked.path.to_vec()),
            What::Resolve(asked) => (Need::Read, self.path(Ino(asked.ino))?),
            What::Renames(asked) => (Need::Read, self.path(Ino(asked.ino))?),
            What::OpenFile(asked) if asked.write || asked.lease.is_some() => {
                (Need::Write, self.path(Ino(asked.ino))?)
            }
            What::OpenFile(asked) if asked.new_name.is_empty() => {
                (Need::Read, self.path(Ino(asked.ino))?)
            }
            What::OpenFile(asked) if asked.new_name == Name::PROBE => {
                (Need::Traverse, self.path(Ino(asked.ino))?)
            }
            What::OpenFile(asked) => (Need::Write, self.path(Ino(asked.ino))?),
            What::Operation(operation) => self.target(operation)?,
        };
        self.check(need, &path)?;
        self.check_file_limit(call, &path)?;
        self.turn(&path)
    }

    /// Begins the entry in the audit log of an operation that writes, renames or deletes a file.
    pub(crate) fn audit(&self, op: &Op, user: Option<u32>) -> Option<Entry> {
        let (action, parent, name, target) = match op {
            Op::Create { parent, name, .. }
            | Op::FormerPublish(parent, name, ..)
            | Op::Publish { parent, name, .. }
            | Op::Link { parent, name, .. } => ("write", parent, name, None),
            Op::Remove { parent, name } | Op::RemoveDir { parent, name } => {
                ("delete", parent, name, None)
            }
            Op::Rename {
                parent,
                name,
                new_parent,
                new_name,
                ..
            } => ("rename", parent, name, Some((new_parent, new_name))),
            Op::Exchange {
                parent,
                name,
                other_parent,
                other_name,
            } => ("exchange", parent, name, Some((other_parent, other_name))),
            Op::Mkdir { .. } | Op::SetAttr { .. } | Op::SetXattr { .. } => return None,
        };
        let path_of =
            |parent: &Ino, name: &Name| Some(join(self.path(*parent).ok()?, name.as_bytes()));
        let path = path_of(parent, name)?;
        let mut object = String::from_utf8_lossy(&path).into_owned();
        if let Some(target) = target.and_then(|(parent, name)| path_of(parent, name)) {
            object = format!("{object} to {}", String::from_utf8_lossy(&target));
        }
        // Volumes of one node may overlap, and a request does not say which it came through.
        let tickets = self.own.tickets.iter();
        let tickets: Vec<_> = tickets
            .filter(|it| it.writable && it.covers(&path))
            .collect();
        let volumes: Vec<&str> = tickets.iter().map(|it| it.volume.as_str()).collect();
        let user = user.map_or_default(|user| format!("user {user} of "));
        let who = format!(
            "{user}volume {} on node {}",
            volumes.join(" or "),
            self.name
        );
        let innermost = tickets.iter().max_by_key(|it| it.path.len())?;
        Some(
            self.authorizer
                .file_changes
                .begin(&innermost.path, who, action, object),
        )
    }

    /// Refuses a call that adds a name, if the tenant has too many.
    fn check_file_limit(&self, call: &What, path: &[u8]) -> Result<()> {
        use v1::operation::Op::{Create, Link, Mkdir, Publish};
        let slack = match call {
            _ if adds_name(call) => 0,
            What::Operation(operation) => match operation.op {
                Some(Create(_) | Link(_) | Mkdir(_) | Publish(_)) => FILE_SLACK,
                _ => return Ok(()),
            },
            _ => return Ok(()),
        };
        self.check_files(path, slack)
    }

    /// Fails if the tenant of a path has `slack` files beyond its limit.
    pub(crate) fn check_files(&self, path: &[u8], slack: u64) -> Result<()> {
        match self.meta.file_limit(path, slack) {
            Some(reason) => Err(self.authorizer.refuse(Code::QuotaExceeded, reason)),
            None => Ok(()),
        }
    }

    /// What an operation changes.
    fn target(&self, operation: &v1::Operation) -> Result<(Need, Vec<u8>)> {
        let (request, op) = operation_from_wire(operation.clone())
            .map_err(|status| Error::new(code_of(&status), status.message()))?;
        self.check_session(request.session)?;
        // What the CSI driver sets on the directories that it has just created.
        let for_everybody = SetAttr {
            mode: Some(0o777),
            ..SetAttr::default()
        };
        Ok(match op {
            Op::Mkdir { parent, name, .. } => {
                (Need::Provision, join(self.path(parent)?, name.as_bytes()))
            }
            Op::SetAttr { ino, set } if set == for_everybody && self.meta.is_shorter(ino, 0)? => {
                (Need::Provision, self.path(ino)?)
            }
            Op::SetAttr { ino, .. } | Op::SetXattr { ino, .. } => (Need::Write, self.path(ino)?),
            Op::Rename {
                parent, new_parent, ..
            }
            | Op::Exchange {
                parent,
                other_parent: new_parent,
                ..
            } => {
                self.check(Need::Write, &self.path(new_parent)?)?;
                (Need::Write, self.path(parent)?)
            }
            Op::Link { ino, parent, .. } => {
                self.check(Need::Write, &self.path(ino)?)?;
                (Need::Write, self.path(parent)?)
            }
            Op::Create { parent, .. }
            | Op::Remove { parent, .. }
            | Op::RemoveDir { parent, .. }
            | Op::FormerPublish(parent, ..)
            | Op::Publish { parent, .. } => (Need::Write, self.path(parent)?),
        })
    }

    /// With the session of another node, a caller could read the outcomes of that node's operations, or use
    /// their numbers so that they have no effect. The refusal makes a client open a new session.
    fn check_session(&self, session: SessionId) -> Result<()> {
        if self.meta.session_client(session)? == Some(session_client(self.name)) {
            return Ok(());
        }
        Err(self.authorizer.refuse(Code::Stale, session.expiry()))
    }

    fn turn(&self, path: &[u8]) -> Result<Duration> {
        let tenant = self.policy.tenant_at(path);
        let Some(rate) = self.policy.access.limits.of(tenant).requests else {
            return Ok(Duration::ZERO);
        };
        let turn = self
            .authorizer
            .requests
            .reserve(tenant, rate, Instant::now());
        turn.ok_or_else(|| self.too_many("namespace", tenant))
    }

    fn too_many(&self, kind: &str, name: &str) -> Error {
        let text = format!("too many requests of {kind} {name} are waiting");
        self.authorizer.refuse(Code::Busy, text)
    }
}

/// Even a timer of zero length takes a millisecond.
async fn wait(turn: Duration) {
    if !turn.is_zero() {
        sleep(turn).await;
    }
}
