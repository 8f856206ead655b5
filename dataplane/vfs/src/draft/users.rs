//! Who has a draft open. Pure.

/// How a draft is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Reader,
    Writer,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Users {
    /// Writers that may still write …
    pub(super) writers: u32,
    /// … and those that have ended, but may still have to save the draft.
    pub(super) closing: u32,
    pub(super) readers: u32,
    /// What was written is given up: nobody can open it any more.
    pub(super) is_abandoned: bool,
}

impl Users {
    pub(super) fn join(&mut self, role: Role) {
        match role {
            Role::Reader => self.readers += 1,
            Role::Writer => self.writers += 1,
        }
    }

    pub(super) fn start_closing(&mut self) {
        self.writers -= 1;
        self.closing += 1;
    }

    /// A writer has to [start closing](Users::start_closing) first.
    pub(super) fn leave(&mut self, role: Role) {
        match role {
            Role::Reader => self.readers -= 1,
            Role::Writer => self.closing -= 1,
        }
    }

    /// Writers, until they have finished closing.
    pub(super) fn savers(self) -> u32 {
        self.writers + self.closing
    }
}
