//! What commands do to the state.

use self::{
    session::Admission,
    txn::{Fault, Txn, refused},
};
use crate::{
    command::{Command, Entry, Proposal},
    error::{Error, Result},
    outcome::{Outcome, Reply},
    table::{daily, format, roster, schema},
};
use forebay_types::{Code, Level};

mod attributes;
mod background_rename;
mod changed;
mod entries;
pub(crate) mod era;
mod freeze;
mod link;
mod lock;
pub(crate) mod mount;
mod namespace;
mod object;
mod orphan;
pub(crate) mod outbox;
pub(crate) mod pin;
mod policy;
mod problem;
pub(crate) mod relocation;
mod rename;
mod scratch;
mod session;
mod store_rename;
mod tree;
pub(crate) mod txn;
mod warmup;

/// Applies the commands of an entry within `txn`, which the caller then commits. A transaction has either one command, or
/// only small ones.
pub(crate) fn apply(txn: &mut Txn, entry: &Entry) -> Result<Vec<Outcome>> {
    txn.state.counters.applied = entry.index;
    let alone = entry.proposals.len() == 1;
    let proposals = entry.proposals.iter();
    proposals
        .map(|proposal| one(txn, proposal, alone))
        .collect()
}

fn one(txn: &mut Txn, proposal: &Proposal, alone: bool) -> Result<Outcome> {
    if !alone && !proposal.command.is_small() {
        let reason = "only small commands share an entry of the journal";
        return Ok(Outcome::refused(Code::InvalidArgument, reason));
    }
    txn.state.counters.tick(proposal.now_ns);
    let Some(request) = &proposal.request else {
        return attempt(txn, &proposal.command);
    };
    match session::admit(txn, request)? {
        Admission::Answered(outcome) => Ok(outcome),
        Admission::First => {
            let outcome = attempt(txn, &proposal.command)?;
            session::record(txn, request, &outcome);
            Ok(outcome)
        }
    }
}

/// Applies the whole command, or refuses it and changes nothing.
fn attempt(txn: &mut Txn, command: &Command) -> Result<Outcome> {
    // Small commands are refused before they change anything; others are alone in the batch.
    let before = (!command.is_small()).then(|| txn.state.clone());
    match perform(txn, command) {
        Ok(reply) => Ok(Outcome {
            reply,
            invalidated: std::mem::take(&mut txn.invalidated),
        }),
        Err(Fault::Fatal(error)) => Err(error),
        Err(Fault::Refused { code, reason }) => {
            if let Some(before) = before {
                txn.clear();
                txn.state = before;
            }
            Ok(Outcome::refused(code, reason))
        }
    }
}

fn perform(txn: &mut Txn, command: &Command) -> Result<Reply, Fault> {
    let inner = |txn: &Txn, ino| txn.state.counters.inner(ino);
    match command {
        Command::InitCluster { cluster } => init_cluster(txn, cluster),
        Command::OpenSession { client } => Ok(session::open(txn, client)),
        Command::ExpireSessions { unused_since_ns } => session::expire(txn, *unused_since_ns),
        Command::Mount { spec, configured } => mount::mount(txn, spec, *configured),
        Command::SetStores { spec, configured } => mount::set_stores(txn, spec, *configured),
        Command::Freeze { spec, configured } => freeze::start(txn, spec, *configured),
        Command::FinishFreeze { mount, index, list } => {
            Ok(freeze::finish(txn, *mount, *index, **list))
        }
        Command::ReportChanged { dir, name } => freeze::report_changed(txn, inner(txn, *dir), name),
        Command::Relocate(change) => relocation::apply(txn, change),
        Command::ForgetRelocations { mount, keys } => Ok(relocation::forget(txn, *mount, keys)),
        Command::Deletion {
            mount,
            key,
            is_pending,
        } => Ok(relocation::deletion(txn, *mount, key, *is_pending)),
        Command::Describe {
            place,
            version,
            headers,
        } => object::describe(txn, place, version, headers),
        Command::AddUsage(rows) => {
            daily::add(txn.kv, &mut txn.batch, rows)?;
            Ok(Reply::Done)
        }
        Command::Unmount { mount } => mount::unmount(txn, *mount),
        Command::UpsertEntries { parent, entries } => {
            entries::upsert(txn, inner(txn, *parent), entries)
        }
        Command::RemoveEntries { parent, names } => {
            entries::remove(txn, inner(txn, *parent), names)
        }
        Command::FinishSync {
            dir,
            started_ns,
            entries,
        } => {
            let dir = inner(txn, *dir);
            let reply = entries::upsert(txn, dir, entries)?;
            entries::finish_sync(txn, dir, *started_ns)?;
            Ok(reply)
        }
        Command::RecordProblems {
            mount,
            prefix,
            problems,
        } => problem::record(txn, *mount, prefix, problems),
        Command::SetPin { ino, pinned } => pin::set(txn, inner(txn, *ino), *pinned),
        Command::Keep { ino, until_ns } => orphan::keep(txn, *ino, *until_ns),
        Command::Reap { before_ns, limit } => orphan::reap(txn, *before_ns, *limit),
        Command::Op(op) => namespace::apply(txn, op),
        Command::Ahead {
            op,
            base,
            moves_directory,
            is_unread,
        } => outbox::ahead::apply(txn, op, *base, *moves_directory, *is_unread),
        Command::Outbox { mount, key, step } => outbox::follow::step(txn, *mount, key, step),
        Command::StartWarmup { name, run, spec } => warmup::start(txn, name, run, spec),
        Command::StartListedWarmup {
            name,
            run,
            spec,
            list,
        } => warmup::start_listed(txn, name, run, spec, list),
        Command::MoveContent {
            ino,
            original,
            copy,
        } => scratch::relocate(txn, *ino, *original, *copy),
        Command::FollowWarmup { name, following } => warmup::follow(txn, name, following),
        Command::AdvanceWarmup {
            name,
            run,
            position,
        } => warmup::advance(txn, name, run, position),
        Command::EndWarmup { name, run, end } => warmup::end(txn, name, run, end),
        Command::RemoveWarmup {
            name,
            pins_released,
        } => warmup::remove(txn, name, *pins_released),
        Command::SetFileSystem { mount, id } => mount::set_file_system(txn, *mount, id),
        Command::AsOf { index, command } => {
            let command = changed::without_changed(txn, *index, command)?;
            perform(txn, &command)
        }
        Command::ForgetChanges { index } => changed::forget(txn, *index),
        Command::Made { op, moved } => namespace::made(txn, op, moved.as_ref()),
        Command::Renamed(rename) => store_rename::apply(txn, rename),
        Command::UpdatePolicy {
            changes,
            signing_key,
        } => Ok(policy::update(txn, changes, *signing_key)),
        Command::CountShares(changes) => Ok(policy::count_shares(txn, changes)),
        Command::ChangeRoster(changes) => {
            roster::change(&mut txn.batch, changes);
            Ok(Reply::Done)
        }
        Command::ForgetContents { contents } => Ok(scratch::forget(txn, contents)),
        Command::BeginRename {
            from,
            to,
            is_switched,
        } => {
            let from = (inner(txn, from.0), &from.1);
            let to = (inner(txn, to.0), &to.1);
            background_rename::begin(txn, from, to, *is_switched)
        }
        Command::AdvanceRename { dir, step } => background_rename::advance(txn, *dir, step),
        Command::SetDetails { ino, details } => {
            attributes::set_details(txn, inner(txn, *ino), details)
        }
        Command::SetTopAccess { mount, access } => attributes::set_top_access(txn, *mount, *access),
        Command::ChangedAccess {
            ino,
            set,
            stored,
            content,
        } => attributes::changed_access(txn, inner(txn, *ino), set, *stored, content.as_deref()),
        Command::StartEra { chance } => Ok(era::start(txn, *chance)),
        Command::ReleaseLost => Ok(era::release(txn)?),
        Command::Lock(command) => lock::apply(txn, command),
        Command::RaiseLevel { level } => raise_level(txn, *level),
        Command::Legacy(change) => {
            let command = change.successor();
            // This was refused when it was first applied, and the commands after it count on that.
            if let Command::Mount { spec, .. } = &command
                && let Some((_, row)) = txn.state.mounts.at(&spec.path)
                && row.spec.uri != spec.uri
            {
                return refused(Code::AlreadyExists, "another store is mounted at the path");
            }
            perform(txn, &command)
        }
    }
}

fn raise_level(txn: &mut Txn, level: Level) -> Result<Reply, Fault> {
    if level > txn.state.level {
        txn.state.level = format::known(level)?;
        format::put(&mut txn.batch, level);
    }
    Ok(Reply::Done)
}

fn init_cluster(txn: &mut Txn, cluster: &str) -> Result<Reply, Fault> {
    let stored = txn
        .kv
        .get(&schema::cluster())?
        .map(String::from_utf8)
        .transpose();
    let stored =
        stored.map_err(|_| Error::Damaged("the cluster's identity is not UTF-8".to_owned()))?;
    let name = stored.unwrap_or_else(|| {
        txn.batch.put(schema::cluster(), cluster);
        cluster.to_owned()
    });
    Ok(Reply::Cluster(name))
}
