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
    /// Returns the serials of the notices that it has removed.
    pub(crate) fn apply(
        &mut self,
        node: &NodeAccess<'_>,
        message: &mut v1::Invalidation,
    ) -> Vec<u64> {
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
        let is_hidden = |notice: &mut v1::Notice| {
            let path = node.path(Ino(notice.dir));
            path.is_ok_and(|path| !node.permits(Need::Traverse, &path))
        };
        let hidden = message.notices.extract_if(.., is_hidden);
        hidden.map(|notice| notice.serial).collect()
    }
}
