//! The node ids of files in a writable mount (decision 45).
//!
//! The masters give a file a new inode for each content. The kernel has to keep one node for it, or its programs would have
//! different page caches, sizes and locks. So a node starts as an inode, and moves on to each inode that this mount publishes
//! for it. What another node publishes gets a new node id, so that readers keep their version.
//!
//! With `readers=snapshot`, a file shows its inode until a program [claims](Nodes::claim) it for writing, because the
//! kernel can read an inode in passthrough.

use crate::{
    inodes::{FIRST_MUTABLE, master_ino},
    slot_file::SlotFile,
};
use forebay_types::Ino;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    fs::File,
    hash::{BuildHasher as _, RandomState},
    io,
    os::unix::fs::FileExt as _,
    time::{Duration, Instant},
};

/// New files get random node ids from [`FIRST_MUTABLE`] on, and others their inode added to this.
const DERIVED: u64 = 3 << 62;
/// In place of an inode: the node leads nowhere any more.
const RETIRED: Ino = Ino(0);

/// How long a name leads to a claimed node.
const CLAIMED: Duration = Duration::from_secs(5);
/// How long an answer with a node id may be on its way to the kernel.
const IN_FLIGHT: Duration = Duration::from_secs(30);
/// Nodes that are remembered without asking the kernel whether it still has them.
const UNCHECKED: usize = 16_384;

/// Bytes of the [`Settings`], and of each row behind them: a node id and its inode.
const ROW: usize = 16;

/// What stays the same for the life of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    /// Names its lock session; never 0.
    pub(crate) session: u64,
    /// The kernel leaves all locks to this process, and they count on all nodes.
    pub(crate) has_cluster_locks: bool,
    /// Files show their inodes until they are claimed, so that readers keep their version.
    pub(crate) has_snapshots: bool,
}

impl Settings {
    /// Those that a predecessor has left in `file`.
    pub(crate) fn read(file: &File) -> Option<Settings> {
        let mut row = [0; ROW];
        file.read_exact_at(&mut row, 0).ok()?;
        let [session, flags] = words(&row);
        Some(Settings {
            session,
            has_cluster_locks: flags & 1 != 0,
            has_snapshots: flags & 2 != 0,
        })
    }

    pub(crate) fn create(
        file: &File,
        [has_cluster_locks, has_snapshots]: [bool; 2],
    ) -> io::Result<Settings> {
        let session = RandomState::new().hash_one(0) | 1;
        file.write_all_at(
            &row([
                session,
                u64::from(has_cluster_locks) | u64::from(has_snapshots) << 1,
            ]),
            0,
        )?;
        Ok(Settings {
            session,
            has_cluster_locks,
            has_snapshots,
        })
    }
}

fn row(words: [u64; 2]) -> Vec<u8> {
    words.map(u64::to_ne_bytes).concat()
}

fn words(row: &[u8]) -> [u64; 2] {
    let (words, _) = row.as_chunks();
    [words[0], words[1]].map(u64::from_ne_bytes)
}

/// The nodes whose inode cannot be told from their id.
pub(crate) struct Nodes(Mutex<Table>);

struct Table {
    inodes: HashMap<Ino, Moved>,
    /// The reverse.
    nodes: HashMap<Ino, Ino>,
    /// For a successor of this process.
    rows: Option<SlotFile>,
    next: u64,
    sweep_at: usize,
}

struct Moved {
    ino: Ino,
    row: Option<u64>,
    /// When the kernel got the node last.
    used: Instant,
    claimed: Option<Instant>,
}

impl Default for Nodes {
    fn default() -> Nodes {
        Nodes(Mutex::new(Table {
            inodes: HashMap::new(),
            nodes: HashMap::new(),
            rows: None,
            // Other numbers than those of other mounts: a program may write to several.
            next: FIRST_MUTABLE + (RandomState::new().hash_one(0) >> 3),
            sweep_at: UNCHECKED,
        }))
    }
}

impl Table {
    fn allocate(&mut self) -> Ino {
        self.next += 1;
        Ino(self.next)
    }

    fn ino(&self, node: Ino) -> Option<Ino> {
        let derived = (node.0 >= DERIVED).then(|| master_ino(node));
        let moved = self.inodes.get(&node).map(|moved| moved.ino);
        moved.or(derived).filter(|ino| *ino != RETIRED)
    }

    fn peek(&self, ino: Ino) -> Ino {
        let node = self.nodes.get(&ino).copied();
        node.unwrap_or(Ino(DERIVED + ino.0))
    }

    fn node(&mut self, ino: Ino) -> Ino {
        let node = self.peek(ino);
        match self.inodes.get_mut(&node) {
            Some(moved) if moved.ino == RETIRED => {
                let node = self.allocate();
                self.set(node, ino);
                return node;
            }
            Some(moved) => moved.used = Instant::now(),
            None => {}
        }
        node
    }

    fn set(&mut self, node: Ino, ino: Ino) -> &mut Moved {
        let before = self.remove(node);
        let (at, claimed) = before.map_or((None, None), |it| (it.row, it.claimed));
        let rows = self.rows.as_mut();
        let moved = Moved {
            ino,
            row: rows.map(|rows| rows.put(at, &row([node.0, ino.0]))),
            used: Instant::now(),
            claimed,
        };
        if ino != RETIRED {
            self.nodes.insert(ino, node);
        }
        self.inodes.entry(node).insert_entry(moved).into_mut()
    }

    fn remove(&mut self, node: Ino) -> Option<Moved> {
        let moved = self.inodes.remove(&node)?;
        if self.nodes.get(&moved.ino) == Some(&node) {
            self.nodes.remove(&moved.ino);
        }
        Some(moved)
    }
}

impl Nodes {
    /// Continues with the nodes that a predecessor has left in `file`, and records them there for a successor.
    pub(crate) fn open(file: File) -> io::Result<Nodes> {
        let (rows, left) = SlotFile::open(file, ROW as u64, ROW)?;
        let mut nodes = Nodes::default();
        let table = nodes.0.get_mut();
        for (at, row) in left {
            let [node, ino] = words(&row).map(Ino);
            let moved = table.set(node, ino);
            (moved.row, moved.claimed) = (Some(at), Some(Instant::now()));
        }
        table.rows = Some(rows);
        Ok(nodes)
    }

    /// The id for a new file.
    pub(super) fn allocate(&self) -> Ino {
        self.0.lock().allocate()
    }

    /// The inode of a node that can be written; `None` if it has none yet, or none any more.
    pub(super) fn ino(&self, node: Ino) -> Option<Ino> {
        self.0.lock().ino(node)
    }

    /// The node of a file.
    pub(super) fn node(&self, ino: Ino) -> Ino {
        self.0.lock().node(ino)
    }

    /// The node of a file. Unlike `node`, this does not count as a use.
    pub(super) fn peek(&self, ino: Ino) -> Ino {
        self.0.lock().peek(ino)
    }

    /// Moves a node on to the inode that this mount has published for it.
    pub(super) fn set(&self, node: Ino, ino: Ino) {
        let mut table = self.0.lock();
        if table.ino(node) != Some(ino) {
            table.set(node, ino);
        }
    }

    /// Gives a file a new node if it still has `node`, which keeps its own content.
    pub(super) fn part(&self, ino: Ino, node: Ino) {
        let mut table = self.0.lock();
        if table.peek(ino) == node {
            let new = table.allocate();
            table.set(new, ino);
        }
    }

    /// Gives up a node whose content is not that of any inode. Its file gets another one.
    pub(super) fn retire(&self, node: Ino) {
        self.0.lock().set(node, RETIRED);
    }

    /// Makes [`Nodes::claimed`] return the node of a file for a moment.
    pub(super) fn claim(&self, ino: Ino) {
        let mut table = self.0.lock();
        let node = table.node(ino);
        if table.ino(node) == Some(ino) {
            table.set(node, ino).claimed = Some(Instant::now());
        }
    }

    pub(super) fn claimed(&self, ino: Ino) -> Option<Ino> {
        let mut table = self.0.lock();
        let claimed = table.inodes.get(table.nodes.get(&ino)?)?.claimed?;
        (claimed.elapsed() < CLAIMED).then(|| table.node(ino))
    }

    /// Forgets the nodes that are no longer `in_use`, whenever their number has doubled. So the table is at most about twice
    /// as large as the kernel's cache of inodes.
    pub(super) fn sweep(&self, now: Instant, in_use: impl Fn(Ino) -> bool) {
        let is_old = |moved: &Moved| now.saturating_duration_since(moved.used) > IN_FLIGHT;
        let mut unused: Vec<Ino> = {
            let table = self.0.lock();
            if table.inodes.len() < table.sweep_at {
                return;
            }
            let old = table.inodes.iter().filter(|(_, moved)| is_old(moved));
            old.map(|(node, _)| *node).collect()
        };
        unused.retain(|node| !in_use(*node));
        let table = &mut *self.0.lock();
        for node in unused {
            if table.inodes.get(&node).is_some_and(is_old)
                && let Some(at) = table.remove(node).and_then(|moved| moved.row)
                && let Some(rows) = &mut table.rows
            {
                rows.clear(at);
            }
        }
        table.sweep_at = UNCHECKED.max(2 * table.inodes.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inodes::is_mutable;

    #[test]
    fn a_node_follows_what_its_mount_publishes_also_in_a_successor() {
        let file = tempfile::tempfile().unwrap();
        let settings = Settings::create(&file, [true, false]).unwrap();
        let nodes = Nodes::open(file.try_clone().unwrap()).unwrap();
        let old = nodes.node(Ino(7));
        let new = nodes.allocate();
        assert!(is_mutable(old) && is_mutable(new) && nodes.ino(new).is_none());
        nodes.set(old, Ino(8));
        nodes.set(old, Ino(9));
        nodes.set(new, Ino(10));

        assert_eq!(Settings::read(&file), Some(settings));
        let next = Nodes::open(file).unwrap();
        assert_eq!([9, 10].map(|ino| next.node(Ino(ino))), [old, new]);
        assert_eq!(next.ino(old), Some(Ino(9)));
        assert_ne!(next.node(Ino(11)), old, "another node has published it");
    }

    #[test]
    fn the_file_of_a_retired_node_gets_another_one() {
        let nodes = Nodes::default();
        let first = nodes.node(Ino(7));
        nodes.retire(first);
        let second = nodes.node(Ino(7));
        assert_eq!((nodes.ino(first), nodes.ino(second)), (None, Some(Ino(7))));
        assert_eq!(nodes.node(Ino(7)), second);
    }

    #[test]
    fn a_claim_does_not_move_a_node_back() {
        let nodes = Nodes::default();
        assert_eq!(nodes.claimed(Ino(7)), None);
        nodes.claim(Ino(7));
        let node = nodes.claimed(Ino(7)).unwrap();
        nodes.set(node, Ino(8));
        nodes.claim(Ino(7));
        assert_eq!(
            (nodes.claimed(Ino(7)), nodes.ino(node)),
            (None, Some(Ino(8)))
        );
    }

    #[test]
    fn nodes_that_the_kernel_has_forgotten_are_dropped() {
        let nodes = Nodes::default();
        let all: Vec<_> = (1..=UNCHECKED as u64)
            .map(|ino| (nodes.allocate(), Ino(ino)))
            .collect();
        for (node, ino) in &all {
            nodes.set(*node, *ino);
        }
        nodes.sweep(Instant::now() + 2 * IN_FLIGHT, |node| node == all[0].0);
        assert_eq!([0, 1].map(|at| nodes.ino(all[at].0)), [Some(Ino(1)), None]);
        assert_eq!(nodes.0.lock().nodes.len(), 1);
    }
}
