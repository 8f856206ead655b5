//! Gives the feed what this cluster has changed in a store. It watches the journal, which every such change passes.

use super::subscription::Subscriptions;
use crate::ports::Observer;
use bytes::Bytes;
use forebay_meta::{Command, Meta, Moved, OutboxStep, RenameStep};
use forebay_types::{Fingerprint, Ino, MountId, Name, Op};
use forebay_ufs::events::{Event, EventKind};

impl Observer for Subscriptions {
    fn applied(&self, meta: &Meta, command: &Command) {
        if self.has_feed() {
            self.announce_command(meta, command);
        }
    }
}

impl Subscriptions {
    /// The outcome does not matter: the store was changed before the command was proposed.
    fn announce_command(&self, meta: &Meta, command: &Command) {
        for (dir, name, kind) in changed_names(command) {
            self.announce(meta, dir, name, kind);
        }
        if let Command::Outbox {
            mount,
            key,
            step: OutboxStep::Stored(version),
        } = command
        {
            self.add(Some(*mount), stored(key, version.as_ref()));
        }
        let Command::AdvanceRename { dir, step } = command else {
            return;
        };
        match step {
            // After the copies, and after the deletions.
            RenameStep::Switch | RenameStep::Rekey(_) => {
                for (_, rename) in meta.renames().iter().filter(|(of, _)| of == dir) {
                    for prefix in [&rename.from, &rename.to] {
                        let key = prefix.slice(..prefix.len() - 1);
                        self.add(
                            Some(rename.mount),
                            Event {
                                key,
                                kind: EventKind::Tree,
                            },
                        );
                    }
                }
            }
            // The name that the copies had is forgotten.
            RenameStep::Undo => {
                let subscription =
                    self.get(meta.dir_state(*dir).ok().and_then(|state| state?.mount));
                if let Some(feed) = subscription.as_ref().and_then(|it| it.feed.as_ref()) {
                    feed.announce_gap();
                }
            }
            _ => {}
        }
    }

    pub(crate) fn announce(&self, meta: &Meta, dir: Ino, name: &Name, kind: EventKind) {
        if let Ok(Some(state)) = meta.dir_state(dir) {
            let key = [&state.prefix, name.as_bytes()].concat().into();
            self.add(state.mount, Event { key, kind });
        }
    }

    fn add(&self, mount: Option<MountId>, event: Event) {
        if let Some(subscription) = self.get(mount)
            && let Some(feed) = &subscription.feed
        {
            subscription.health.write().explain(&event);
            feed.announce(event);
        }
    }
}

/// The event for a row of the outbox that its store has got.
fn stored(key: &Bytes, version: Option<&Fingerprint>) -> Event {
    let directory = key.strip_suffix(b"/");
    let kind = match version {
        None => EventKind::Removed,
        Some(_) if directory.is_some() => EventKind::Changed,
        Some(version) => EventKind::written(&version.etag),
    };
    let key = key.slice_ref(directory.unwrap_or(key));
    Event { key, kind }
}

fn changed_names(command: &Command) -> Vec<(Ino, &Name, EventKind)> {
    match command {
        Command::Op(Op::Publish {
            parent,
            name,
            content,
            ..
        }) => {
            vec![(*parent, name, EventKind::written(&content.etag))]
        }
        Command::Made { op, .. } => match op {
            Op::Mkdir { parent, name, .. } => vec![(*parent, name, EventKind::Changed)],
            Op::Remove { parent, name } | Op::RemoveDir { parent, name } => {
                vec![(*parent, name, EventKind::Removed)]
            }
            Op::Rename {
                parent,
                name,
                new_parent,
                new_name,
                ..
            } => {
                vec![
                    (*parent, name, EventKind::Tree),
                    (*new_parent, new_name, EventKind::Tree),
                ]
            }
            _ => Vec::new(),
        },
        Command::Renamed(rename) => {
            let (old, new) = match &rename.moved {
                Moved::File(content) => (EventKind::Removed, EventKind::written(&content.etag)),
                Moved::Directory(_) => (EventKind::Tree, EventKind::Tree),
            };
            vec![
                (rename.from.0, &rename.from.1, old),
                (rename.to.0, &rename.to.1, new),
            ]
        }
        _ => Vec::new(),
    }
}
