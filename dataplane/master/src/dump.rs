//! Prints the journal of a master, as text or JSON.

use crate::raft::stored::{self, JOURNAL};
use anyhow::{Context, ensure};
use forebay_consensus::journal::{Content, Record, records};
use forebay_kv_rocksdb::{Options, RocksKv};
use forebay_meta::{Command, Proposal, legacy};
use forebay_service::data_dir::DataDir;
use serde_json::{Value, json};
use std::path::Path;

/// An entry of the journal.
#[derive(Debug)]
pub struct Dumped {
    pub index: u64,
    /// The term of the leader that proposed it.
    pub term: u64,
    content: Content,
    proposals: Vec<Proposal>,
}

/// Calls `visit` with the entries from `from` on, in order, until it returns false. Fails while a master has the
/// directory open.
pub fn dump(
    data_dir: &Path,
    from: u64,
    mut visit: impl FnMut(&Dumped) -> bool,
) -> anyhow::Result<()> {
    let journal = data_dir.join(JOURNAL);
    ensure!(
        journal.is_dir(),
        "{} has no journal: give the data directory of a master",
        data_dir.display()
    );
    let place = || format!("cannot open the journal in {}", journal.display());
    let _data_dir = DataDir::open(data_dir, "master")?;
    let Some(kv) = RocksKv::inspect(&journal, &Options::default()).with_context(place)? else {
        return Ok(());
    };
    let is_legacy = stored::check_entries(&*kv, 0).is_err() && stored::is_legacy(&*kv)?;
    for record in records(&*kv, from) {
        if !visit(&read(record?, is_legacy)?) {
            break;
        }
    }
    Ok(())
}

fn read(record: Record, is_legacy: bool) -> anyhow::Result<Dumped> {
    let Record {
        index,
        term,
        content,
    } = record;
    let mut proposals = match &content {
        Content::Command(bytes) => {
            let translated = is_legacy.then(|| legacy::translate(bytes)).flatten();
            Proposal::decode_all(translated.as_deref().unwrap_or(bytes))
                .with_context(|| format!("entry {index} is damaged, or of a newer version"))?
        }
        _ => Vec::new(),
    };
    for proposal in &mut proposals {
        if let Command::Legacy(change) = &proposal.command {
            proposal.command = change.successor();
        }
    }
    Ok(Dumped {
        index,
        term,
        content,
        proposals,
    })
}

impl Dumped {
    /// One line for people.
    pub fn describe(&self) -> String {
        let describe = |proposal: &Proposal| {
            let request = proposal.request.map_or_else(String::new, |id| {
                format!(" [session {} request {}]", id.session.0, id.sequence)
            });
            format!("{:?}{request}", proposal.command)
        };
        match &self.content {
            Content::Empty => "a leader starts its term".to_owned(),
            Content::Membership(change) => format!("members: {change}"),
            Content::Command(_) => {
                let commands: Vec<_> = self.proposals.iter().map(describe).collect();
                commands.join("; ")
            }
        }
    }

    pub fn to_json(&self) -> Value {
        let content = match &self.content {
            Content::Empty => json!({ "kind": "empty" }),
            Content::Membership(change) => json!({ "kind": "membership", "change": change }),
            Content::Command(_) => json!({ "kind": "commands", "commands": self.proposals }),
        };
        json!({ "index": self.index, "term": self.term, "content": content })
    }
}
