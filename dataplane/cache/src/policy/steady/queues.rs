//! The cached files, each in the queue for its standing and role.

use super::history::Uses;
use crate::policy::{
    Role,
    list::{Arena, List, Node},
};
use forebay_types::{FileId, MountId};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Trial,
    /// On trial, and its last use was the last one of its pass.
    DoneOnTrial,
    /// At the end of the trial queue, and the next victim unless it is used.
    Beaten,
    Resident,
    /// A resident that came in without a second use, and has had none since.
    Guest,
    /// A resident whose last use was the last one of its pass.
    Done,
}

impl Standing {
    pub(super) fn is_resident(self) -> bool {
        matches!(self, Standing::Resident | Standing::Guest | Standing::Done)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Mark {
    pub(super) standing: Standing,
    pub(super) role: Role,
    pub(super) was_resident: bool,
    pub(super) mount: MountId,
    pub(super) uses: Uses,
}

/// A queue has its most recently used file at the front. Resident copies share one, whatever their standing.
#[derive(Default)]
pub(super) struct Queues {
    pub(super) arena: Arena<Mark>,
    pub(super) trial: List,
    pub(super) done_on_trial: List,
    pub(super) homes: List,
    pub(super) guests: List,
    pub(super) done: List,
    pub(super) copies: List,
}

impl Queues {
    pub(super) fn node(&self, at: u32) -> &Node<Mark> {
        self.arena.at(at)
    }

    pub(super) fn mark(&self, at: u32) -> &Mark {
        &self.node(at).own
    }

    pub(super) fn uses_mut(&mut self, at: u32) -> &mut Uses {
        &mut self.arena.at_mut(at).own.uses
    }

    fn list(&mut self, at: u32) -> (&mut List, &mut Arena<Mark>) {
        let mark = self.mark(at);
        let list = match (mark.standing, mark.role) {
            (Standing::Trial | Standing::Beaten, _) => &mut self.trial,
            (Standing::DoneOnTrial, _) => &mut self.done_on_trial,
            (_, Role::Copy) => &mut self.copies,
            (Standing::Resident, _) => &mut self.homes,
            (Standing::Guest, _) => &mut self.guests,
            (Standing::Done, _) => &mut self.done,
        };
        (list, &mut self.arena)
    }

    fn unlink(&mut self, at: u32) {
        let (list, arena) = self.list(at);
        list.remove(arena, at);
    }

    fn link(&mut self, at: u32) {
        let goes_first = self.mark(at).standing == Standing::Beaten;
        let (list, arena) = self.list(at);
        if goes_first {
            list.push_back(arena, at);
        } else {
            list.push_front(arena, at);
        }
    }

    pub(super) fn add(&mut self, id: FileId, weight: u64, mark: Mark) -> u32 {
        let at = self.arena.add(id, weight, mark);
        self.link(at);
        at
    }

    /// Another file may get its number.
    pub(super) fn remove(&mut self, at: u32) {
        self.unlink(at);
        let lists = [
            &mut self.trial,
            &mut self.done_on_trial,
            &mut self.homes,
            &mut self.guests,
            &mut self.done,
            &mut self.copies,
        ];
        self.arena.free(at, lists);
    }

    pub(super) fn update(&mut self, at: u32, weight: u64, role: Role) {
        let (list, arena) = self.list(at);
        list.weigh(arena, at, weight);
        if self.mark(at).role != role {
            self.unlink(at);
            self.arena.at_mut(at).own.role = role;
            self.link(at);
        }
    }

    pub(super) fn shift(&mut self, at: u32, standing: Standing) {
        self.unlink(at);
        let mark = &mut self.arena.at_mut(at).own;
        mark.standing = standing;
        mark.was_resident |= standing.is_resident();
        self.link(at);
    }

    /// Moves a file to the front of the trial queue or of the plain residents.
    pub(super) fn renew(&mut self, at: u32) {
        if self.mark(at).standing.is_resident() {
            self.shift(at, Standing::Resident);
        } else {
            self.shift(at, Standing::Trial);
        }
    }

    pub(super) fn resident_bytes(&self) -> u64 {
        self.homes.bytes + self.guests.bytes + self.done.bytes + self.copies.bytes
    }

    pub(super) fn files_on_trial(&self) -> usize {
        self.trial.len + self.done_on_trial.len
    }

    pub(super) fn bytes_on_trial(&self) -> u64 {
        self.trial.bytes + self.done_on_trial.bytes
    }

    pub(super) fn bytes(&self) -> u64 {
        self.resident_bytes() + self.bytes_on_trial()
    }

    /// The least recently used of the files at the ends of some queues.
    pub(super) fn oldest<const N: usize>(&self, lists: [&List; N]) -> Option<u32> {
        let ends = lists.into_iter().filter_map(List::back);
        ends.min_by_key(|at| self.mark(*at).uses.last())
    }

    pub(super) fn oldest_resident(&self) -> Option<u32> {
        self.oldest([&self.copies, &self.homes, &self.guests, &self.done])
    }
}
