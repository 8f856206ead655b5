//! Messages that no correct peer sends. They go to node 2 of the group 1, 2 and 3.

use super::*;
use crate::snapshot::Manifest;
use raft::eraftpb::ConfChangeV2;

const VOTERS: [u64; 3] = [1, 2, 3];

fn fresh() -> (Node, Arc<MemKv>) {
    let kv = Arc::new(MemKv::new());
    (node(&kv, 2, &VOTERS, 0).unwrap(), kv)
}

/// Delivers a message, and completes at once every write, fetch and apply that follows from it.
fn deliver(node: &mut Node, kv: &MemKv, message: Message) -> Result<(), Fatal> {
    node.receive(message)?;
    loop {
        let outputs = node.outputs()?;
        if outputs.is_empty() {
            return Ok(());
        }
        for output in outputs {
            match output {
                Output::Persist { number, batch } => {
                    kv.write(&batch, Durability::Synced).unwrap();
                    node.persisted(number);
                }
                Output::Apply(entries) => {
                    node.applied(entries.last().unwrap().index);
                }
                Output::Pull(_, manifest) => node.pulled(&manifest.id, true),
                Output::Install(manifest) => {
                    node.applied(manifest.index);
                }
                _ => {}
            }
        }
    }
}

fn message(kind: MessageType, term: u64) -> Message {
    Message {
        msg_type: kind as i32,
        term,
        ..heartbeat(0)
    }
}

/// Delivered in this order, they make the node a follower, a candidate and the leader of term 2.
fn way_to_leadership() -> [Message; 3] {
    let mut append = message(MessageType::MsgAppend, 1);
    append.entries = vec![Entry {
        index: 1,
        term: 1,
        ..Entry::default()
    }];
    [
        append,
        message(MessageType::MsgTimeoutNow, 1),
        message(MessageType::MsgRequestVoteResponse, 2),
    ]
}

fn manifest(index: u64, term: u64) -> Manifest {
    Manifest {
        id: "a".to_owned(),
        index,
        term,
        conf: Conf::begin(&Bootstrap::found(VOTERS)),
        files: Vec::new(),
    }
}

fn offer(manifest: &Manifest, term: u64) -> Message {
    Message {
        snapshot: Some(manifest.to_raft()),
        ..message(MessageType::MsgSnapshot, term)
    }
}

fn add_learner(id: u64, index: u64, term: u64) -> Entry {
    let change = MembershipChange::AddLearner(id, "address".into());
    Entry {
        entry_type: EntryType::EntryConfChangeV2 as i32,
        index,
        term,
        data: change.to_raft().to_bytes(),
        ..Entry::default()
    }
}

#[test]
fn unknown_kinds_of_messages_and_changes_are_unreadable() {
    let message = Message {
        msg_type: 99,
        ..heartbeat(0)
    };
    assert!(Message::from_bytes(&message.to_bytes()).is_err());
    let change = ConfChangeV2 {
        transition: 99,
        ..MembershipChange::Remove(3).to_raft()
    };
    assert!(ConfChangeV2::from_bytes(&change.to_bytes()).is_err());
}

#[test]
fn an_impossible_snapshot_is_ignored() {
    let mut with_node_zero = manifest(9, 1);
    with_node_zero.conf = Conf::begin(&Bootstrap::found([0, 1, 2]));
    let mut with_later_conf = manifest(9, 1);
    with_later_conf.conf.index = 10;
    for (offered, last) in [
        (manifest(9, 1), 9),
        (manifest(9, 0), 0),
        (manifest(9, 2), 0),
        (manifest(u64::MAX, 1), 0),
        (with_node_zero, 0),
        (with_later_conf, 0),
    ] {
        let (mut node, kv) = fresh();
        deliver(&mut node, &kv, heartbeat(0)).unwrap();
        deliver(&mut node, &kv, offer(&offered, 1)).unwrap();
        assert_eq!(node.raw.store().last(), last, "{offered:?}");
    }
}

#[test]
fn a_snapshot_of_a_later_term_waits_until_the_node_is_in_that_term() {
    let (mut node, kv) = fresh();
    deliver(&mut node, &kv, heartbeat(0)).unwrap();
    deliver(&mut node, &kv, offer(&manifest(9, 2), 2)).unwrap();
    assert_eq!(node.raw.store().last(), 0);
    deliver(&mut node, &kv, message(MessageType::MsgHeartbeat, 2)).unwrap();
    assert_eq!(node.raw.store().last(), 9);
}

#[test]
fn a_vote_counts_only_after_the_journal_is_on_disk() {
    let (mut node, _) = fresh();
    let [append, timeout, vote] = way_to_leadership();
    for message in [append, timeout, vote.clone()] {
        node.receive(message).unwrap();
        step(&mut node);
    }
    assert_eq!(node.raw.raft.state, StateRole::Candidate);
    node.persisted(node.writing.back().unwrap().number);
    node.receive(vote).unwrap();
    assert_eq!(node.raw.raft.state, StateRole::Leader);
}

#[test]
fn a_request_for_a_vote_with_a_negative_priority_is_ignored() {
    let (mut node, _) = fresh();
    let mut request = message(MessageType::MsgRequestPreVote, 1);
    request.priority = -1;
    node.receive(request).unwrap();
    assert!(step(&mut node).is_empty());
}

#[test]
fn node_zero_does_not_become_a_member() {
    let (mut node, kv) = fresh();
    let mut append = message(MessageType::MsgAppend, 1);
    append.entries = vec![add_learner(0, 1, 1)];
    append.commit = 1;
    deliver(&mut node, &kv, append).unwrap();
    assert!(!node.conf().contains(0));
}

/// In every role, the node may stop with a reason. It never panics, not even at its next start.
#[test]
fn fuzz_messages_of_peers() {
    let kinds = 0..=MessageType::MsgRequestPreVoteResponse as i32;
    let of_kind = |msg_type| Message {
        msg_type,
        index: 1,
        log_term: 1,
        commit: 2,
        entries: vec![add_learner(4, 2, 2)],
        ..offer(&manifest(9, 1), 2)
    };
    let corpus: Vec<_> = kinds.map(|kind| of_kind(kind).to_bytes()).collect();
    forebay_fuzz::fuzz(&corpus, |bytes| {
        let Ok(hostile) = Message::from_bytes(bytes) else {
            return;
        };
        for steps in 0..=3 {
            let (mut target, kv) = fresh();
            for message in way_to_leadership().into_iter().take(steps) {
                deliver(&mut target, &kv, message).unwrap();
            }
            drop(deliver(&mut target, &kv, hostile.clone()));
            drop(node(&kv, 2, &VOTERS, target.applied));
        }
    });
}
