//! Doubly linked lists of files over one table of nodes: the queues of the policies.

use crate::{budget::HASH_SLOT, file::map};
use forebay_types::FileId;
use hashbrown::HashTable;

/// No node.
const NIL: u32 = u32::MAX;
/// Nodes that are allocated together.
const CHUNK: usize = 1024;
/// Hash tables of an arena. Opens wait while one of them grows.
const INDEXES: usize = 16;

/// A file in a queue.
#[derive(Debug)]
pub(super) struct Node<T> {
    pub(super) id: FileId,
    /// Bytes: exact up to 16 MiB, and in whole blocks up to 64 GiB.
    weight: f32,
    prev: u32,
    next: u32,
    /// For the policy's own use.
    pub(super) own: T,
}

impl<T> Node<T> {
    pub(super) fn weight(&self) -> u64 {
        self.weight as u64
    }
}

/// The nodes of all queues of a policy, without gaps.
pub(super) struct Arena<T> {
    chunks: Vec<Vec<Node<T>>>,
    indexes: [HashTable<u32>; INDEXES],
    len: usize,
}

impl<T> Default for Arena<T> {
    fn default() -> Arena<T> {
        Arena {
            chunks: Vec::new(),
            indexes: Default::default(),
            len: 0,
        }
    }
}

fn node<T>(chunks: &[Vec<Node<T>>], at: u32) -> &Node<T> {
    &chunks[at as usize / CHUNK][at as usize % CHUNK]
}

/// The index of a file and its hash there. Hash tables use other bits.
fn place(id: FileId) -> (usize, u64) {
    let hash = map::hash(id);
    ((hash >> 40) as usize % INDEXES, hash)
}

impl<T> Arena<T> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn memory(&self) -> u64 {
        self.len as u64 * (size_of::<Node<T>>() as u64 + HASH_SLOT)
    }

    pub(super) fn find(&self, id: FileId) -> Option<u32> {
        let (index, hash) = place(id);
        self.indexes[index]
            .find(hash, |at| self.at(*at).id == id)
            .copied()
    }

    pub(super) fn add(&mut self, id: FileId, weight: u64, own: T) -> u32 {
        if self.len.is_multiple_of(CHUNK) {
            self.chunks.push(Vec::new());
        }
        self.chunks[self.len / CHUNK].push(Node {
            id,
            weight: weight as f32,
            prev: NIL,
            next: NIL,
            own,
        });
        let (at, (index, hash)) = (self.len as u32, place(id));
        self.len += 1;
        self.indexes[index].insert_unique(hash, at, |at| map::hash(node(&self.chunks, *at).id));
        at
    }

    /// Removes a node that is in none of the `queues`. Another one may get its number.
    pub(super) fn free<const N: usize>(&mut self, at: u32, queues: [&mut List; N]) {
        let (index, hash) = place(self.at(at).id);
        let index = &mut self.indexes[index];
        index
            .find_entry(hash, |it| *it == at)
            .expect("nodes are indexed")
            .remove();
        if index.len() < index.capacity() / 3 {
            index.shrink_to_fit(|at| map::hash(node(&self.chunks, *at).id));
        }
        self.len -= 1;
        let last = self.len as u32;
        let moved = self.chunks[self.len / CHUNK]
            .pop()
            .expect("no chunk is empty");
        self.chunks.pop_if(|chunk| chunk.is_empty());
        if last == at {
            return;
        }
        let (index, hash) = place(moved.id);
        *self.indexes[index]
            .find_mut(hash, |it| *it == last)
            .expect("nodes are indexed") = at;
        if moved.prev != NIL {
            self.at_mut(moved.prev).next = at;
        }
        if moved.next != NIL {
            self.at_mut(moved.next).prev = at;
        }
        for end in queues
            .into_iter()
            .flat_map(|queue| [&mut queue.front, &mut queue.back])
            .filter(|end| **end == last)
        {
            *end = at;
        }
        *self.at_mut(at) = moved;
    }

    pub(super) fn at(&self, at: u32) -> &Node<T> {
        node(&self.chunks, at)
    }

    pub(super) fn at_mut(&mut self, at: u32) -> &mut Node<T> {
        &mut self.chunks[at as usize / CHUNK][at as usize % CHUNK]
    }
}

/// A queue: new files at the front, victims at the back.
pub(super) struct List {
    front: u32,
    back: u32,
    /// Sum of the weights.
    pub(super) bytes: u64,
    pub(super) len: usize,
}

impl Default for List {
    fn default() -> List {
        List {
            front: NIL,
            back: NIL,
            bytes: 0,
            len: 0,
        }
    }
}

impl List {
    pub(super) fn back(&self) -> Option<u32> {
        (self.back != NIL).then_some(self.back)
    }

    pub(super) fn front(&self) -> Option<u32> {
        (self.front != NIL).then_some(self.front)
    }

    pub(super) fn push_front<T>(&mut self, arena: &mut Arena<T>, at: u32) {
        let old = std::mem::replace(&mut self.front, at);
        let node = arena.at_mut(at);
        (node.prev, node.next) = (NIL, old);
        self.bytes += node.weight();
        self.len += 1;
        if old == NIL {
            self.back = at;
        } else {
            arena.at_mut(old).prev = at;
        }
    }

    pub(super) fn push_back<T>(&mut self, arena: &mut Arena<T>, at: u32) {
        let old = std::mem::replace(&mut self.back, at);
        let node = arena.at_mut(at);
        (node.prev, node.next) = (old, NIL);
        self.bytes += node.weight();
        self.len += 1;
        if old == NIL {
            self.front = at;
        } else {
            arena.at_mut(old).next = at;
        }
    }

    /// Takes a node of this queue out.
    pub(super) fn remove<T>(&mut self, arena: &mut Arena<T>, at: u32) {
        let Node {
            prev, next, weight, ..
        } = *arena.at(at);
        self.bytes -= weight as u64;
        self.len -= 1;
        if prev == NIL {
            self.front = next;
        } else {
            arena.at_mut(prev).next = next;
        }
        if next == NIL {
            self.back = prev;
        } else {
            arena.at_mut(next).prev = prev;
        }
    }

    /// Changes the weight of a node of this queue.
    pub(super) fn weigh<T>(&mut self, arena: &mut Arena<T>, at: u32, weight: u64) {
        let old = std::mem::replace(&mut arena.at_mut(at).weight, weight as f32);
        self.bytes = self.bytes - old as u64 + arena.at(at).weight();
    }

    /// Inode numbers, front to back, each followed by its hits if it has some.
    #[cfg(test)]
    pub(super) fn dump<T>(&self, arena: &Arena<T>, hits: impl Fn(&T) -> u8) -> String {
        let mut words = Vec::new();
        let mut at = self.front;
        while at != NIL {
            let node = arena.at(at);
            words.push(match hits(&node.own) {
                0 => node.id.ino.to_string(),
                hits => format!("{}+{hits}", node.id.ino),
            });
            at = node.next;
        }
        words.join(" ")
    }
}
