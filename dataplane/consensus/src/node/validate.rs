//! Refuses messages that no node of the group sends. The library panics on some of them, and others
//! would end up in the journal.

use super::Node;
use crate::{snapshot::Manifest, wire::Wire};
use raft::{
    StateRole,
    eraftpb::{ConfChangeV2, Entry, EntryType, Message, MessageType},
};

/// Terms that a message may be ahead of this node. Elections take 0.4 s and more, so this many take
/// decades; a damaged message must not use up all the numbers there are.
const TERM_LEAP: u64 = 1 << 32;

/// No journal gets this long. The bound leaves room for the entries that follow a snapshot.
const MAX_SNAPSHOT_INDEX: u64 = 1 << 63;

impl Node {
    /// Whether a node of the group may have sent this message to this one; else why not.
    pub(super) fn validate(&self, message: &Message) -> Result<(), &'static str> {
        let raft = &self.raw.raft;
        if message.to != self.id {
            return Err("it is for another node");
        }
        if message.from == 0 || message.from == self.id {
            return Err("no other node sent it");
        }
        if message.term > raft.term.saturating_add(TERM_LEAP) {
            return Err("its term is too far ahead");
        }
        let kind = message.get_msg_type();
        if message.term == 0
            && !matches!(
                kind,
                MessageType::MsgReadIndex | MessageType::MsgUnreachable
            )
        {
            return Err("it has no term");
        }
        let leads = matches!(
            kind,
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
        );
        if leads && message.term == raft.term && ![0, message.from].contains(&raft.leader_id) {
            return Err("another node leads this term");
        }
        match kind {
            MessageType::MsgAppend => validate_entries(message),
            MessageType::MsgSnapshot => validate_snapshot(message),
            // The library would refuse the vote, and it cannot send a refusal in term 0.
            MessageType::MsgRequestPreVote if message.priority < 0 => {
                Err("its priority is negative")
            }
            // A candidate sends its requests only after its journal is on disk.
            MessageType::MsgRequestVoteResponse
                if raft.state == StateRole::Candidate
                    && message.term == raft.term
                    && !self.is_journal_durable() =>
            {
                Err("this node has not asked for the vote yet")
            }
            MessageType::MsgReadIndex | MessageType::MsgReadIndexResp
                if message.entries.len() != 1 =>
            {
                Err("it does not hold one question")
            }
            MessageType::MsgAppendResponse
                if raft.state == StateRole::Leader && message.term == raft.term =>
            {
                let furthest = message.index.max(message.reject_hint);
                if furthest.max(message.request_snapshot) > raft.raft_log.last_index() {
                    return Err("it confirms entries that there are not");
                }
                Ok(())
            }
            MessageType::MsgHup
            | MessageType::MsgBeat
            | MessageType::MsgPropose
            | MessageType::MsgSnapStatus
            | MessageType::MsgCheckQuorum
            | MessageType::MsgTransferLeader => Err("nodes do not send this kind"),
            _ => Ok(()),
        }
    }

    /// Whether all entries and snapshots are on disk, which the library asserts of a new leader.
    fn is_journal_durable(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        log.persisted == log.last_index()
            && self.writing.iter().all(|writing| writing.first == u64::MAX)
            && !self.incoming.is_being_written()
    }
}

/// A snapshot ends at an entry that its sender can have, and holds the configuration as of then.
fn validate_snapshot(message: &Message) -> Result<(), &'static str> {
    // `Node::offered` logs why a manifest is unreadable.
    let Ok(manifest) = Manifest::from_bytes(&message.get_snapshot().data) else {
        return Ok(());
    };
    // For the library, term 0 matches every index beyond the journal.
    if !(1..=message.term).contains(&manifest.term)
        || !(1..=MAX_SNAPSHOT_INDEX).contains(&manifest.index)
    {
        return Err("its snapshot ends at an impossible entry");
    }
    if manifest.conf.index > manifest.index || manifest.conf.contains(0) {
        return Err("its snapshot has an impossible configuration");
    }
    Ok(())
}

/// The library skips such a change, and then panics at the next start on a member that it lacks.
fn changes_node_zero(entry: &Entry) -> bool {
    entry.get_entry_type() != EntryType::EntryNormal
        && ConfChangeV2::from_bytes(&entry.data)
            .is_ok_and(|change| change.changes.iter().any(|single| single.node_id == 0))
}

/// Entries continue the journal after `message.index`, in ascending terms.
fn validate_entries(message: &Message) -> Result<(), &'static str> {
    if (message.index == 0) != (message.log_term == 0) {
        return Err("its entries follow none that there can be");
    }
    let mut before = (message.index, message.log_term);
    for entry in &message.entries {
        if before.0.checked_add(1) != Some(entry.index)
            || entry.term < before.1.max(1)
            || entry.term > message.term
        {
            return Err("its entries do not follow each other");
        }
        if changes_node_zero(entry) {
            return Err("it changes the membership of node 0");
        }
        before = (entry.index, entry.term);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::tests::node;
    use crate::{Bootstrap, node::Output};
    use forebay_kv::{Durability, Kv, MemKv};
    use raft::eraftpb::{Entry, EntryType, HardState, Message, MessageType};
    use std::sync::Arc;

    const KINDS: i32 = MessageType::MsgRequestPreVoteResponse as i32;

    /// A number that is likely to be next to one that matters.
    fn number(random: &mut fastrand::Rng) -> u64 {
        match random.u8(..8) {
            0 => 0,
            1 => u64::MAX - random.u64(..2),
            2 => 1 << 40,
            _ => random.u64(..6),
        }
    }

    fn garbage(random: &mut fastrand::Rng) -> Message {
        let entry = |random: &mut fastrand::Rng| Entry {
            entry_type: i32::from(random.u8(..16) == 0) * EntryType::EntryConfChangeV2 as i32,
            term: number(random),
            index: number(random),
            data: vec![1; random.usize(..17)],
            ..Entry::default()
        };
        Message {
            msg_type: random.i32(0..=KINDS),
            to: 2,
            from: random.u64(..5),
            term: number(random),
            log_term: number(random),
            index: number(random),
            entries: (0..random.u8(..3)).map(|_| entry(random)).collect(),
            commit: number(random),
            commit_term: number(random),
            reject: random.bool(),
            reject_hint: number(random),
            request_snapshot: number(random),
            context: vec![7; random.usize(..3)],
            ..Message::default()
        }
    }

    /// Whatever others say, the node lives or says why it stops; it never panics.
    #[test]
    fn garbage_is_survived() {
        for seed in 0..2000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let kv = Arc::new(MemKv::new());
            let mut node = node(&kv, 2, &[1, 2, 3], 0).unwrap();
            'life: for _ in 0..40 {
                if node.receive(garbage(&mut random)).is_err() {
                    break;
                }
                if random.u8(..4) == 0 {
                    node.tick();
                }
                let Ok(outputs) = node.outputs() else { break };
                for output in outputs {
                    match output {
                        Output::Persist { number, batch } => {
                            kv.write(&batch, Durability::Synced).unwrap();
                            node.persisted(number);
                        }
                        Output::Apply(entries) => {
                            let last = entries.last().unwrap().index;
                            node.applied(last);
                        }
                        Output::Install(_) => break 'life,
                        _ => {}
                    }
                }
            }
            // What it wrote is a journal.
            let (log, _) =
                crate::log::Log::open(Arc::<MemKv>::clone(&kv), &Bootstrap::found([1, 2, 3]))
                    .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            let _: HardState = raft::Storage::initial_state(&log).unwrap().hard_state;
        }
    }
}
