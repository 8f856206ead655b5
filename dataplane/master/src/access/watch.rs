//! Removes the names of other volumes from the invalidations that a node receives.

use super::node::{Need, NodeAccess, permits};
use forebay_namespace::paths::join;
use forebay_proto::v1;
use forebay_types::{Ino, Ticket};

/// Revoked tickets that are remembered before the node must drop its whole cache.
const MAX_REVOKED: usize = 256;

/// The filter of one stream.
#[derive(Default)]
pub(crate) struct WatchFilter {
    /// The tickets under which the node may have cached names. It may get a revoked ticket again, and
    /// must not use names then whose changes it has missed.
    cached: Vec<Ticket>,
}

impl WatchFilter {
    pub(crate) fn apply(&mut self, node: &NodeAccess<'_>, message: &mut v1::Invalidation) {
        let tickets = &node.own.tickets;
        for ticket in tickets {
            if !self.cached.contains(ticket) {
                self.cached.push(ticket.clone());
            }
        }
        let mut is_outdated = self.cached.len() > tickets.len() + MAX_REVOKED;
        // Most names of a message have the same parent.
        let mut parent = (0, None);
        message.entries.retain(|entry| {
            if parent.0 != entry.parent {
                parent = (entry.parent, node.path(Ino(entry.parent)).ok());
            }
            let Some(directory) = parent.1.clone() else {
                return false;
            };
            let path = join(directory, &entry.name);
            let is_permitted = node.permits(Need::Traverse, &path);
            is_outdated |= !is_permitted && permits(&self.cached, Need::Traverse, &path);
            is_permitted
        });
        if is_outdated {
            message.all = true;
            self.cached.clone_from(tickets);
        }
    }
}
