//! Doubly linked lists of files over one vector of nodes: the queues of the policies.

use forebay_types::FileId;

/// No node.
const NIL: u32 = u32::MAX;

/// A file in a queue.
#[derive(Debug)]
pub(super) struct Node<T> {
    pub(super) id: FileId,
    /// Bytes.
    pub(super) weight: u64,
    prev: u32,
    next: u32,
    /// For the policy's own use.
    pub(super) own: T,
}

/// The nodes of all queues of a policy; freed ones are used again.
pub(super) struct Arena<T> {
    nodes: Vec<Node<T>>,
    free: Vec<u32>,
}

impl<T> Default for Arena<T> {
    fn default() -> Arena<T> {
        Arena {
            nodes: Vec::new(),
            free: Vec::new(),
        }
    }
}

impl<T> Arena<T> {
    pub(super) fn add(&mut self, id: FileId, weight: u64, own: T) -> u32 {
        let node = Node {
            id,
            weight,
            prev: NIL,
            next: NIL,
            own,
        };
        if let Some(at) = self.free.pop() {
            self.nodes[at as usize] = node;
            return at;
        }
        self.nodes.push(node);
        self.nodes.len() as u32 - 1
    }

    /// Gives back a node that is in no queue.
    pub(super) fn free(&mut self, at: u32) {
        self.free.push(at);
    }

    pub(super) fn at(&self, at: u32) -> &Node<T> {
        &self.nodes[at as usize]
    }

    pub(super) fn at_mut(&mut self, at: u32) -> &mut Node<T> {
        &mut self.nodes[at as usize]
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

    pub(super) fn push_front<T>(&mut self, arena: &mut Arena<T>, at: u32) {
        let old = std::mem::replace(&mut self.front, at);
        let node = arena.at_mut(at);
        (node.prev, node.next) = (NIL, old);
        self.bytes += node.weight;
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
        self.bytes += node.weight;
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
        self.bytes -= weight;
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
        let old = std::mem::replace(&mut arena.at_mut(at).weight, weight);
        self.bytes = self.bytes - old + weight;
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
