//! Lock sessions with their locks and claims (decision 46), and what a request would do to them. All rows are kept
//! in memory.

use super::schema;
use crate::error::{Error, Result};
use forebay_kv::{Batch, Read};
use forebay_types::{
    Code, Conflict, Ino, Level, Lock, LockKind, LockSessionId, LockSet, MountId, Name,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A change of the lock table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockCommand {
    /// Opens the session if that is needed. A conflict is refused with `Busy`.
    Change {
        session: LockSessionId,
        /// The node that sent it, by its certificate.
        node: Option<String>,
        change: LockChange,
    },
    /// Removes a session with all its rows.
    Close { session: LockSessionId },
    /// Ends a silent session. Its exclusive locks and claims stay until they are released.
    Expire { incarnation: u64 },
    /// Removes what an expired session has left in these directories.
    Release { incarnation: u64, dirs: Vec<Ino> },
}

/// What a client asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockChange {
    /// From feature level 5 on, the claim of [`Name::PROBE`] is that of all free names of the directory.
    Claim(Ino, Name),
    Unclaim(Ino, Name),
    Set(Lock),
}

/// What a [`LockChange`] would do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockPlan {
    /// The table already is as requested.
    Unchanged,
    /// The session gets these rows.
    Changed(LockRows),
    Conflict(Conflict),
    Refused(Code, String),
}

/// The rows of a session. Directories have the numbers that clients know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockRows {
    pub locks: LockSet,
    pub claims: BTreeSet<(Ino, Name)>,
}

impl LockRows {
    pub fn count(&self) -> usize {
        self.locks.0.len() + self.claims.len()
    }

    /// The directories of the locked files and claimed names.
    pub fn dirs(&self) -> BTreeSet<Ino> {
        let locked = self.locks.0.iter().map(|lock| lock.file.dir);
        let claimed = self.claims.iter().map(|(dir, _)| *dir);
        locked.chain(claimed).collect()
    }

    /// The rows that `other` lacks.
    fn beyond<'a>(&'a self, other: &'a LockRows) -> impl Iterator<Item = Row> + 'a {
        let locks = self.locks.0.difference(&other.locks.0).cloned();
        let claims = self.claims.difference(&other.claims).cloned();
        let claims = claims.map(|(dir, name)| Row::Claim(dir, name));
        locks.map(Row::Lock).chain(claims)
    }
}

/// A lock or claim, which is stored as the end of its key.
#[derive(Serialize, Deserialize)]
enum Row {
    Claim(Ino, Name),
    Lock(Lock),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HolderState {
    Live(LockSessionId),
    /// Its client may open the session again, which is then another holder.
    Expired {
        /// Nanoseconds since the Unix epoch.
        since_ns: i64,
    },
}

/// One incarnation of a lock session. It outlasts its last row, so that its client can tell an expiry from the end
/// of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockHolder {
    pub state: HolderState,
    pub node: Option<String>,
    pub rows: LockRows,
}

/// The holders by incarnation, which is the index of the journal entry that opened the session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockTable(BTreeMap<u64, Arc<LockHolder>>);

impl LockTable {
    /// Most locks and claims of a session, …
    pub const MAX_SESSION_ROWS: usize = 4_096;
    /// … of the sessions of a node, where each session counts as one more, …
    pub const MAX_NODE_ROWS: usize = 16_384;
    /// … and of all sessions.
    pub const MAX_ROWS: usize = 65_536;

    pub(crate) fn load(reader: &dyn Read) -> Result<LockTable> {
        let mut holders = BTreeMap::new();
        let range = schema::locks();
        for pair in reader.scan(range.start.as_slice()..range.end.as_slice()) {
            let (key, value) = pair?;
            let (incarnation, row) = schema::lock_of(&key)?;
            if row.is_empty() {
                let (state, node) = schema::decode(&value, "lock session")?;
                let rows = LockRows::default();
                holders.insert(incarnation, Arc::new(LockHolder { state, node, rows }));
                continue;
            }
            let holder = holders.get_mut(&incarnation);
            let holder = holder.ok_or_else(|| Error::Damaged("a lock has no session".into()))?;
            let rows = &mut Arc::make_mut(holder).rows;
            match schema::decode(row, "lock")? {
                Row::Claim(dir, name) => rows.claims.insert((dir, name)),
                Row::Lock(lock) => rows.locks.0.insert(lock),
            };
        }
        Ok(LockTable(holders))
    }

    /// Replaces or removes a holder, and adds the difference to `batch`.
    pub(crate) fn put(&mut self, batch: &mut Batch, incarnation: u64, new: Option<LockHolder>) {
        let old = self.0.remove(&incarnation);
        let none = LockRows::default();
        let before = old.as_ref().map_or(&none, |holder| &holder.rows);
        let after = new.as_ref().map_or(&none, |holder| &holder.rows);
        for row in before.beyond(after) {
            batch.delete(schema::lock(incarnation, &schema::encode(&row)));
        }
        for row in after.beyond(before) {
            batch.put(schema::lock(incarnation, &schema::encode(&row)), Vec::new());
        }
        let key = schema::lock(incarnation, b"");
        match new {
            Some(holder) => {
                batch.put(key, schema::encode(&(holder.state, &holder.node)));
                self.0.insert(incarnation, Arc::new(holder));
            }
            None => batch.delete(key),
        }
    }

    pub fn holders(&self) -> impl Iterator<Item = (u64, &LockHolder)> {
        self.0.iter().map(|(number, holder)| (*number, &**holder))
    }

    pub(crate) fn get(&self, incarnation: u64) -> Option<&LockHolder> {
        self.0.get(&incarnation).map(Arc::as_ref)
    }

    /// The live incarnation of a session.
    pub fn session(&self, session: LockSessionId) -> Option<(u64, &LockHolder)> {
        self.holders()
            .find(|(_, holder)| holder.state == HolderState::Live(session))
    }

    pub(crate) fn claimant(&self, dir: Ino, name: &Name) -> Option<(u64, &LockHolder)> {
        let mut holders = self.holders().peekable();
        holders.peek()?;
        let claim = (dir, name.clone());
        holders.find(|(_, holder)| holder.rows.claims.contains(&claim))
    }

    /// A lock that prevents `wanted`. `is_in_mount`: whether another directory may be in the mount of `wanted`.
    /// Clients state the serials, and must not reach the locks of other mounts with them.
    pub(crate) fn conflict(
        &self,
        session: LockSessionId,
        wanted: &Lock,
        is_in_mount: impl Fn(Ino) -> Result<bool>,
    ) -> Result<Option<Conflict>> {
        for (_, holder) in self.holders() {
            let is_local = holder.state == HolderState::Live(session);
            for held in holder.rows.locks.conflicts(wanted, is_local) {
                if held.file.dir == wanted.file.dir || is_in_mount(held.file.dir)? {
                    return Ok(Some(held.as_conflict(is_local)));
                }
            }
        }
        Ok(None)
    }

    /// Decides a request. The leader does that before it proposes, and apply again.
    pub(crate) fn plan(
        &self,
        tree: &impl Tree,
        (session, node): (LockSessionId, Option<&str>),
        change: &LockChange,
    ) -> Result<LockPlan> {
        let own = self.session(session);
        let none = LockRows::default();
        let before = own.map_or(&none, |(_, holder)| &holder.rows);
        let refusal = match change {
            LockChange::Claim(dir, name) => self.refuse_claim(tree, session, *dir, name)?,
            LockChange::Set(lock) if lock.kind != LockKind::Unlock => {
                let is_in_mount = |dir| tree.may_share_mount(dir, lock.file.dir);
                let conflict = self.conflict(session, lock, is_in_mount)?;
                conflict.map(LockPlan::Conflict)
            }
            LockChange::Set(_) | LockChange::Unclaim(..) => None,
        };
        if let Some(refusal) = refusal {
            return Ok(refusal);
        }
        let mut rows = before.clone();
        match change {
            LockChange::Claim(dir, name) => drop(rows.claims.insert((*dir, name.clone()))),
            LockChange::Unclaim(dir, name) => drop(rows.claims.remove(&(*dir, name.clone()))),
            LockChange::Set(lock) => rows.locks.set(lock),
        }
        if rows == *before {
            return Ok(LockPlan::Unchanged);
        }
        let added = rows.count().saturating_sub(before.count()) + usize::from(own.is_none());
        let refusal = self.refuse_growth(node, rows.count(), added);
        Ok(refusal.unwrap_or(LockPlan::Changed(rows)))
    }

    fn refuse_claim(
        &self,
        tree: &impl Tree,
        session: LockSessionId,
        dir: Ino,
        name: &Name,
    ) -> Result<Option<LockPlan>> {
        if tree.has(dir, name)? {
            return Ok(Some(LockPlan::Refused(Code::AlreadyExists, exists(name))));
        }
        let refusal = self.refuse_name(tree, Some(session), dir, name)?;
        Ok(refusal.map(|(code, reason)| LockPlan::Refused(code, reason)))
    }

    /// Why a name that the tree lacks is not free for the session `own`. `Renaming`: the caller must ask again, because another
    /// session has claimed the whole directory for a moment.
    pub(crate) fn refuse_name(
        &self,
        tree: &impl Tree,
        own: Option<LockSessionId>,
        dir: Ino,
        name: &Name,
    ) -> Result<Option<(Code, String)>> {
        let is_current = tree.level() >= Level::OUTBOX;
        let twin = link_twin(name).filter(|_| is_current);
        if twin
            .as_ref()
            .map_or(Ok(false), |twin| tree.has(dir, twin))?
        {
            return Ok(Some((Code::AlreadyExists, exists(name))));
        }
        let is_whole = |name: &Name| is_current && name.as_bytes() == Name::PROBE.as_bytes();
        let others = self
            .holders()
            .filter(|(_, it)| Some(it.state) != own.map(HolderState::Live));
        let claims = others.flat_map(|(_, holder)| &holder.rows.claims);
        let mut claims = claims
            .filter(|(of, _)| *of == dir)
            .map(|(_, claimed)| claimed);
        Ok(claims.find_map(|claimed| {
            if is_whole(claimed) || is_whole(name) {
                let reason = "another node is creating files in the directory";
                return Some((Code::Renaming, reason.to_owned()));
            }
            let is_taken = claimed == name || Some(claimed) == twin.as_ref();
            is_taken.then(|| (Code::AlreadyExists, exists(name)))
        }))
    }

    fn refuse_growth(&self, node: Option<&str>, own: usize, added: usize) -> Option<LockPlan> {
        if added == 0 {
            return None;
        }
        let mut of_node = added;
        let mut all = added;
        for (_, holder) in self.holders() {
            let rows = 1 + holder.rows.count();
            all += rows;
            if node.is_some() && holder.node.as_deref() == node {
                of_node += rows;
            }
        }
        let limits = [
            (own, LockTable::MAX_SESSION_ROWS, "a lock session"),
            (of_node, LockTable::MAX_NODE_ROWS, "a node"),
            (all, LockTable::MAX_ROWS, "the cluster"),
        ];
        let (_, limit, who) = limits.into_iter().find(|(rows, limit, _)| rows > limit)?;
        let reason =
            format!("{who} can have at most {limit} locks and claimed names: release some first");
        Some(LockPlan::Refused(Code::QuotaExceeded, reason))
    }
}

/// The other name of the tree that programs see as the same one, because a symbolic link has a suffix there.
fn link_twin(name: &Name) -> Option<Name> {
    let own = name.as_bytes();
    let twin = own
        .strip_suffix(Name::LINK_SUFFIX)
        .map_or_else(|| [own, Name::LINK_SUFFIX].concat(), Vec::from);
    Name::new(twin).ok()
}

fn exists(name: &Name) -> String {
    format!("'{name}' already exists")
}

/// What a decision reads of the tree, by the numbers that clients know.
pub(crate) trait Tree {
    fn level(&self) -> Level;

    fn has(&self, dir: Ino, name: &Name) -> Result<bool>;

    /// `None` for a directory that was deleted.
    fn mount_of(&self, dir: Ino) -> Result<Option<MountId>>;

    fn may_share_mount(&self, one: Ino, other: Ino) -> Result<bool> {
        let mounts = self.mount_of(one)?.zip(self.mount_of(other)?);
        Ok(mounts.is_none_or(|(one, other)| one == other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_reaches_its_limit_before_the_cluster_does() {
        let name = Name::new("a").unwrap();
        let claims = (1..LockTable::MAX_NODE_ROWS as u64).map(|dir| (Ino(dir), name.clone()));
        let rows = LockRows {
            claims: claims.collect(),
            ..LockRows::default()
        };
        let mut table = LockTable::default();
        for (number, newcomer) in [(1, None), (2, None), (3, None), (4, Some("the cluster"))] {
            let holder = LockHolder {
                state: HolderState::Live(LockSessionId(number)),
                node: Some(number.to_string()),
                rows: rows.clone(),
            };
            table.0.insert(number, Arc::new(holder));
            for (node, expected) in [("1", Some("a node")), ("new", newcomer)] {
                match (table.refuse_growth(Some(node), 1, 1), expected) {
                    (None, None) => {}
                    (Some(LockPlan::Refused(_, why)), Some(who)) if why.starts_with(who) => {}
                    other => panic!("{number} {node}: {other:?}"),
                }
            }
        }
    }
}
