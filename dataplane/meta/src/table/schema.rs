//! The encoding of keys: a tag of one byte for the table, then big-endian numbers and raw bytes, so that keys
//! sort like their values.

use crate::error::{Error, Result};
use bytes::Bytes;
use forebay_types::{Ino, MountId, Name, ScratchContent, SessionId, WorkerId};
use serde::{Serialize, de::DeserializeOwned};
use std::ops::Range;

const FORMAT_STAMP: u8 = 0x00;
const CLUSTER: u8 = 0x01;
const COUNTERS: u8 = 0x02;
const ERA: u8 = 0x03;
const INODE: u8 = 0x10;
const EDGE: u8 = 0x11;
const MOUNT: u8 = 0x12;
const PIN: u8 = 0x13;
const ORPHAN: u8 = 0x14;
const PROBLEM: u8 = 0x15;
const PROBLEM_TOTALS: u8 = 0x16;
const PROBLEM_BEYOND: u8 = 0x17;
const SESSION: u8 = 0x18;
const OUTCOME: u8 = 0x19;
const USAGE: u8 = 0x1a;
const WARMUP: u8 = 0x1b;
const FILE_SYSTEM: u8 = 0x1c;
const KEPT: u8 = 0x1d;
const CHANGED: u8 = 0x1e;
const POLICY: u8 = 0x1f;
const NODE_POLICY: u8 = 0x20;
const CONTENT: u8 = 0x21;
const GARBAGE: u8 = 0x22;
const RENAME: u8 = 0x23;
const COPY: u8 = 0x24;
const FOLLOWING: u8 = 0x25;
const LOCK: u8 = 0x26;
const RELOCATION: u8 = 0x27;
const DAILY: u8 = 0x28;
const DELETION: u8 = 0x29;
const POSITION: u8 = 0x2a;
const FREEZE: u8 = 0x2b;
const FILE_LIST: u8 = 0x2c;
const OUTBOX: u8 = 0x2d;
const SHARE: u8 = 0x2e;
const WORKER: u8 = 0x2f;

/// Bytes of a tag and a 64-bit number.
const TAGGED: usize = 9;

pub(crate) fn format_stamp() -> Vec<u8> {
    vec![FORMAT_STAMP]
}

pub(crate) fn cluster() -> Vec<u8> {
    vec![CLUSTER]
}

pub(crate) fn counters() -> Vec<u8> {
    vec![COUNTERS]
}

pub(crate) fn era() -> Vec<u8> {
    vec![ERA]
}

pub(crate) fn inode(ino: Ino) -> Vec<u8> {
    tagged(INODE, ino.0, 0)
}

/// The inodes from `first` to `last`, both included.
pub(crate) fn inodes(first: Ino, last: Ino) -> Range<Vec<u8>> {
    inode(first)..after(inode(last))
}

pub(crate) fn inode_of(key: &[u8]) -> Result<Ino> {
    Ok(Ino(number(key, 1)?))
}

pub(crate) fn edge(dir: Ino, name: &[u8]) -> Vec<u8> {
    let mut key = tagged(EDGE, dir.0, name.len() + 1);
    key.extend_from_slice(name);
    key
}

/// The edges of a directory with names beyond `beyond`.
pub(crate) fn edges(dir: Ino, beyond: Option<&Name>) -> Range<Vec<u8>> {
    let start = match beyond {
        None => edge(dir, b""),
        Some(name) => after(edge(dir, name.as_bytes())),
    };
    start..successor(edge(dir, b""))
}

/// The edges of a directory with names from `first` to `last`, both included.
pub(crate) fn edges_between(dir: Ino, first: &Name, last: &Name) -> Range<Vec<u8>> {
    edge(dir, first.as_bytes())..after(edge(dir, last.as_bytes()))
}

/// The name's bytes in the key of an edge.
pub(crate) fn edge_name(key: &[u8]) -> &[u8] {
    key.get(TAGGED..).unwrap_or_default()
}

/// The name in the key of an edge. A copy: sharing the key would cost another allocation.
pub(crate) fn name_of_edge(key: &[u8]) -> Result<Name> {
    let name = Bytes::copy_from_slice(edge_name(key));
    Name::new(name).map_err(|error| Error::Damaged(format!("key of an edge: {error}")))
}

/// When a client has changed a name of an under store: an index of the journal.
pub(crate) fn changed(dir: Ino, name: &[u8]) -> Vec<u8> {
    let mut key = tagged(CHANGED, dir.0, name.len());
    key.extend_from_slice(name);
    key
}

pub(crate) fn all_changed() -> Range<Vec<u8>> {
    table(CHANGED)
}

pub(crate) fn mount(mount: MountId) -> Vec<u8> {
    let mut key = vec![MOUNT];
    key.extend_from_slice(&mount.0.to_be_bytes());
    key
}

pub(crate) fn mounts() -> Range<Vec<u8>> {
    table(MOUNT)
}

pub(crate) fn mount_of(key: &[u8]) -> Result<MountId> {
    let id = key
        .get(1..5)
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(short)?;
    Ok(MountId(u32::from_be_bytes(id)))
}

/// Which file system holds the data of a mount.
pub(crate) fn file_system(mount: MountId) -> Vec<u8> {
    let mut key = vec![FILE_SYSTEM];
    key.extend_from_slice(&mount.0.to_be_bytes());
    key
}

pub(crate) fn freeze(mount: MountId) -> Vec<u8> {
    [&[FREEZE][..], &mount.0.to_be_bytes()].concat()
}

pub(crate) fn freezes() -> Range<Vec<u8>> {
    table(FREEZE)
}

/// The signing key and the limits of tenants.
pub(crate) fn policy() -> Vec<u8> {
    vec![POLICY]
}

pub(crate) fn node_policy(node: &str) -> Vec<u8> {
    [&[NODE_POLICY], node.as_bytes()].concat()
}

pub(crate) fn node_policies() -> Range<Vec<u8>> {
    table(NODE_POLICY)
}

pub(crate) fn share(path: &str) -> Vec<u8> {
    [&[SHARE], path.as_bytes()].concat()
}

pub(crate) fn shares() -> Range<Vec<u8>> {
    table(SHARE)
}

pub(crate) fn worker(id: WorkerId) -> Vec<u8> {
    tagged(WORKER, id.0, 0)
}

pub(crate) fn workers() -> Range<Vec<u8>> {
    table(WORKER)
}

pub(crate) fn warmup(name: &str) -> Vec<u8> {
    [&[WARMUP], name.as_bytes()].concat()
}

pub(crate) fn following(name: &str) -> Vec<u8> {
    [&[FOLLOWING], name.as_bytes()].concat()
}

pub(crate) fn position(name: &str) -> Vec<u8> {
    [&[POSITION], name.as_bytes()].concat()
}

pub(crate) fn warmups() -> Range<Vec<u8>> {
    table(WARMUP)
}

pub(crate) fn warmup_of(key: &[u8]) -> Result<String> {
    let name = String::from_utf8(key.get(1..).unwrap_or_default().to_vec());
    name.map_err(|error| Error::Damaged(format!("key of a warm-up: {error}")))
}

/// The run of a warm-up that has a list of files, and the path of that.
pub(crate) fn file_list(name: &str) -> Vec<u8> {
    [&[FILE_LIST], name.as_bytes()].concat()
}

/// The contents on the workers from `first` on.
pub(crate) fn contents_from(first: WorkerId) -> Range<Vec<u8>> {
    tagged(CONTENT, first.0, 0)..vec![CONTENT + 1]
}

/// A content of a scratch mount that a file has.
pub(crate) fn content(content: ScratchContent) -> Vec<u8> {
    content_key(CONTENT, content)
}

/// A content that a file had, until its worker has deleted it.
pub(crate) fn garbage(content: ScratchContent) -> Vec<u8> {
    content_key(GARBAGE, content)
}

pub(crate) fn garbage_on(worker: WorkerId) -> Range<Vec<u8>> {
    let start = tagged(GARBAGE, worker.0, 0);
    start.clone()..successor(start)
}

pub(crate) fn content_of(key: &[u8]) -> Result<ScratchContent> {
    Ok(ScratchContent {
        worker: WorkerId(number(key, 1)?),
        mount: MountId(number(key, TAGGED)? as u32),
        id: number(key, TAGGED + 8)?,
    })
}

fn content_key(tag: u8, content: ScratchContent) -> Vec<u8> {
    let mut key = tagged(tag, content.worker.0, 16);
    key.extend_from_slice(&u64::from(content.mount.0).to_be_bytes());
    key.extend_from_slice(&content.id.to_be_bytes());
    key
}

/// The background rename of a directory.
pub(crate) fn rename(dir: Ino) -> Vec<u8> {
    tagged(RENAME, dir.0, 0)
}

pub(crate) fn renames() -> Range<Vec<u8>> {
    table(RENAME)
}

/// An object that such a rename has copied, by its key below the directory.
pub(crate) fn copy(dir: Ino, key: &[u8]) -> Vec<u8> {
    let mut row = tagged(COPY, dir.0, key.len() + 1);
    row.extend_from_slice(key);
    row
}

/// The copies of a rename with keys beyond `beyond`.
pub(crate) fn copies(dir: Ino, beyond: Option<&[u8]>) -> Range<Vec<u8>> {
    let start = beyond.map_or_else(|| copy(dir, b""), |key| after(copy(dir, key)));
    start..successor(copy(dir, b""))
}

/// An object that is moved between the stores of a mount.
pub(crate) fn relocation(mount: MountId, key: &[u8]) -> Vec<u8> {
    let mut row = tagged(RELOCATION, mount.0.into(), key.len() + 1);
    row.extend_from_slice(key);
    row
}

/// Those of a mount with keys after `beyond`.
pub(crate) fn relocations(mount: MountId, beyond: &[u8]) -> Range<Vec<u8>> {
    after(relocation(mount, beyond))..successor(relocation(mount, b""))
}

/// A request to delete an object that may still be under way.
pub(crate) fn deletion(mount: MountId, key: &[u8]) -> Vec<u8> {
    let mut row = tagged(DELETION, mount.0.into(), key.len());
    row.extend_from_slice(key);
    row
}

pub(crate) fn deletions() -> Range<Vec<u8>> {
    table(DELETION)
}

pub(crate) fn into_deletion(row: Vec<u8>) -> Result<(MountId, Bytes)> {
    Ok((MountId(number(&row, 1)? as u32), into_store_key(row)))
}

/// A key in which an under store differs from the tree.
pub(crate) fn outbox(mount: MountId, key: &[u8]) -> Vec<u8> {
    let mut row = tagged(OUTBOX, mount.0.into(), key.len());
    row.extend_from_slice(key);
    row
}

pub(crate) fn outbox_below(mount: MountId, prefix: &[u8]) -> Range<Vec<u8>> {
    outbox(mount, prefix)..successor(outbox(mount, prefix))
}

/// The usage of the mount at a path on a day.
pub(crate) fn daily(day: u32, path: &[u8]) -> Vec<u8> {
    let mut key = tagged(DAILY, day.into(), path.len());
    key.extend_from_slice(path);
    key
}

/// Those of a day whose paths start with `prefix`.
pub(crate) fn daily_below(day: u32, prefix: &[u8]) -> Range<Vec<u8>> {
    daily(day, prefix)..successor(daily(day, prefix))
}

/// A lock session if `row` is empty, else one of its locks or claims.
pub(crate) fn lock(incarnation: u64, row: &[u8]) -> Vec<u8> {
    let mut key = tagged(LOCK, incarnation, row.len());
    key.extend_from_slice(row);
    key
}

pub(crate) fn locks() -> Range<Vec<u8>> {
    table(LOCK)
}

pub(crate) fn lock_of(key: &[u8]) -> Result<(u64, &[u8])> {
    Ok((number(key, 1)?, key.get(TAGGED..).unwrap_or_default()))
}

pub(crate) fn pin(ino: Ino) -> Vec<u8> {
    tagged(PIN, ino.0, 0)
}

/// Until when an orphan is kept for clients that know its number.
pub(crate) fn kept(ino: Ino) -> Vec<u8> {
    tagged(KEPT, ino.0, 0)
}

pub(crate) fn all_kept() -> Range<Vec<u8>> {
    table(KEPT)
}

/// Ordered by the time when the inode became an orphan.
pub(crate) fn orphan(since_ns: i64, ino: Ino) -> Vec<u8> {
    let mut key = tagged(ORPHAN, ordered(since_ns), 8);
    key.extend_from_slice(&ino.0.to_be_bytes());
    key
}

/// Orphans since `from_ns` or later, but before `before_ns`.
pub(crate) fn orphans(from_ns: i64, before_ns: i64) -> Range<Vec<u8>> {
    tagged(ORPHAN, ordered(from_ns), 0)..tagged(ORPHAN, ordered(before_ns), 0)
}

pub(crate) fn orphan_of(key: &[u8]) -> Result<(i64, Ino)> {
    Ok((unordered(number(key, 1)?), Ino(number(key, TAGGED)?)))
}

pub(crate) fn problem(dir: Ino, key: &[u8]) -> Vec<u8> {
    let mut row = tagged(PROBLEM, dir.0, key.len());
    row.extend_from_slice(key);
    row
}

/// The problems of one directory.
pub(crate) fn problems_in(dir: Ino) -> Range<Vec<u8>> {
    problem(dir, b"")..successor(problem(dir, b""))
}

pub(crate) fn problems() -> Range<Vec<u8>> {
    table(PROBLEM)
}

/// The under store's key in the key of a problem or a relocation, without a copy.
pub(crate) fn into_store_key(key: Vec<u8>) -> Bytes {
    let length = key.len();
    Bytes::from(key).slice(TAGGED.min(length)..)
}

pub(crate) fn problem_totals(mount: MountId) -> Vec<u8> {
    let mut key = vec![PROBLEM_TOTALS];
    key.extend_from_slice(&mount.0.to_be_bytes());
    key
}

pub(crate) fn all_problem_totals() -> Range<Vec<u8>> {
    table(PROBLEM_TOTALS)
}

pub(crate) fn usage(mount: MountId) -> Vec<u8> {
    let mut key = vec![USAGE];
    key.extend_from_slice(&mount.0.to_be_bytes());
    key
}

pub(crate) fn usages() -> Range<Vec<u8>> {
    table(USAGE)
}

pub(crate) fn problems_beyond(dir: Ino) -> Vec<u8> {
    tagged(PROBLEM_BEYOND, dir.0, 0)
}

pub(crate) fn session(session: SessionId) -> Vec<u8> {
    tagged(SESSION, session.0, 0)
}

pub(crate) fn sessions() -> Range<Vec<u8>> {
    table(SESSION)
}

pub(crate) fn session_of(key: &[u8]) -> Result<SessionId> {
    Ok(SessionId(number(key, 1)?))
}

pub(crate) fn outcome(session: SessionId, sequence: u64) -> Vec<u8> {
    let mut key = tagged(OUTCOME, session.0, 8);
    key.extend_from_slice(&sequence.to_be_bytes());
    key
}

/// The outcomes of a session.
pub(crate) fn outcomes(session: SessionId) -> Range<Vec<u8>> {
    let start = tagged(OUTCOME, session.0, 0);
    start.clone()..successor(start)
}

pub(crate) fn sequence_of(key: &[u8]) -> Result<u64> {
    number(key, TAGGED)
}

pub(crate) fn encode<T: Serialize>(row: &T) -> Vec<u8> {
    // Enough for most rows.
    let mut encoded = Vec::with_capacity(96);
    postcard::to_extend(row, &mut encoded).expect("rows hold nothing that postcard cannot write");
    encoded
}

/// `what` names the row in errors.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8], what: &str) -> Result<T> {
    postcard::from_bytes(bytes).map_err(|error| Error::Damaged(format!("{what}: {error:?}")))
}

fn tagged(tag: u8, number: u64, more: usize) -> Vec<u8> {
    let mut key = Vec::with_capacity(TAGGED + more);
    key.push(tag);
    key.extend_from_slice(&number.to_be_bytes());
    key
}

fn table(tag: u8) -> Range<Vec<u8>> {
    vec![tag]..vec![tag + 1]
}

/// The smallest key after `key`.
fn after(mut key: Vec<u8>) -> Vec<u8> {
    key.push(0);
    key
}

/// The first key that does not begin with `prefix`.
fn successor(mut prefix: Vec<u8>) -> Vec<u8> {
    while prefix.pop_if(|last| *last == 0xff).is_some() {}
    *prefix.last_mut().expect("a tag is never 0xff") += 1;
    prefix
}

/// Maps signed numbers to unsigned ones in the same order.
fn ordered(time_ns: i64) -> u64 {
    time_ns as u64 ^ (1 << 63)
}

fn unordered(time: u64) -> i64 {
    (time ^ (1 << 63)) as i64
}

fn number(key: &[u8], at: usize) -> Result<u64> {
    let bytes = key
        .get(at..at + 8)
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(short)?;
    Ok(u64::from_be_bytes(bytes))
}

fn short() -> Error {
    Error::Damaged("a key is too short".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> Name {
        Name::new(text.to_owned()).unwrap()
    }

    #[test]
    fn keys_read_back_in_the_order_of_their_values() {
        assert_eq!(inode_of(&inode(Ino(77))).unwrap(), Ino(77));
        assert!(inode(Ino(255)) < inode(Ino(256)));
        assert_eq!(name_of_edge(&edge(Ino(3), b"file")).unwrap(), name("file"));
        assert!(name_of_edge(&edge(Ino(3), b"")).is_err());
        assert!(name_of_edge(&[EDGE]).is_err());
        assert_eq!(orphan_of(&orphan(-5, Ino(9))).unwrap(), (-5, Ino(9)));
        assert!(orphan(-5, Ino(9)) < orphan(0, Ino(1)));
        assert!(orphan(0, Ino(1)) < orphan(i64::MAX, Ino(0)));
        assert_eq!(mount_of(&mount(MountId(300))).unwrap(), MountId(300));
        assert_eq!(sequence_of(&outcome(SessionId(1), 300)).unwrap(), 300);
    }

    #[test]
    fn ranges_hold_their_own_rows_and_no_others() {
        let all = edges(Ino(255), None);
        assert!(all.contains(&edge(Ino(255), b"\x01")));
        assert!(all.contains(&edge(Ino(255), &[0xff; 255])));
        assert!(!all.contains(&edge(Ino(256), b"a")));
        assert!(!all.contains(&edge(Ino(254), b"a")));
        let beyond = edges(Ino(7), Some(&name("b")));
        assert!(!beyond.contains(&edge(Ino(7), b"b")));
        assert!(beyond.contains(&edge(Ino(7), b"b\x01")));
        let between = edges_between(Ino(7), &name("b"), &name("d"));
        assert!(between.contains(&edge(Ino(7), b"b")));
        assert!(between.contains(&edge(Ino(7), b"d")));
        assert!(!between.contains(&edge(Ino(7), b"da")));
        let last = edges(Ino(u64::MAX), None);
        assert!(last.contains(&edge(Ino(u64::MAX), b"x")));
        assert!(inodes(Ino(4), Ino(4)).contains(&inode(Ino(4))));
        assert!(!orphans(3, 5).contains(&orphan(5, Ino(0))));
        assert!(orphans(3, 5).contains(&orphan(3, Ino(0))));
    }
}
