//! Makes the metadata agree with one response of a store: a page of a listing, or one object.
//!
//! The directories are not locked while the store answers. So whatever a newer response may have changed since, and whatever
//! only part of a directory speaks against, is left for a comparison of its own.

use super::{Begun, Listings, SCAN};
use crate::{
    error::{Result, blocking},
    moments::check,
    reserved::Reserved,
    single_flight::Progress,
    sync::{
        diff::{Diff, Loss, beside, protected},
        existing::{existing, existing_in_page},
        naming::name_page,
        trees::Tree,
    },
};
use bytes::Bytes;
use forebay_ahead::directories::walks::MAX_PAGES;
use forebay_meta::{Command, Meta, Problem, UfsEntry, UfsKind};
use forebay_types::{Attr, FileKind, Ino, MountId, Name, escape::is_escaped, policy::is_within};
use forebay_ufs::{Depth, KeyRange, ListPage, PageQuery};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

/// With more names in doubt, a listing of their directory is cheaper.
const MAX_DOUBTS: usize = 32;

/// One request to a store.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Request {
    Page(PageQuery),
    /// The object with this key.
    Object(Bytes),
    /// All objects below this prefix, unless they take more than [`MAX_PAGES`].
    Tree(Bytes),
}

/// What a [`Request`] has settled.
#[derive(Debug, Default)]
pub(crate) struct Compared {
    /// The last key of the response; `None`: nothing follows.
    pub(crate) last: Option<Bytes>,
    /// The directories that agree with the store up to that key, once the doubts are cleared.
    pub(crate) covered: HashSet<Ino>,
    /// Inodes that must be compared one by one, parents first.
    pub(crate) doubts: Vec<Ino>,
    /// See [`KeyRange::odd`].
    pub(crate) odd: ListPage,
}

/// The keys that a response is about.
struct Span {
    mount: MountId,
    prefix: Bytes,
    depth: Depth,
    /// Without its objects.
    range: KeyRange,
    /// Inodes from this one on were created after the request.
    first_new: Ino,
    /// The paths of the mounts within it.
    mount_points: Vec<String>,
}

impl Span {
    /// Whether the response would show this entry of a directory if the store had it.
    fn has(&self, dir: &[u8], name: &Name, kind: FileKind) -> bool {
        let slash: &[u8] = if kind == FileKind::File { b"" } else { b"/" };
        let key = [dir, name.as_bytes(), slash].concat();
        let is_one_entry =
            kind == FileKind::File || self.depth == Depth::Directory && key != self.prefix;
        key.starts_with(&self.prefix)
            && if is_one_entry {
                self.range.contains(&key)
            } else {
                self.range.covers(&key)
            }
    }

    /// Whether no later name of the directory is in the span.
    fn ends_before(&self, dir: &[u8], name: &Name) -> bool {
        let key = [dir, name.as_bytes()].concat();
        let is_past_prefix = *key > *self.prefix && !key.starts_with(&self.prefix);
        is_past_prefix || self.range.last.as_ref().is_some_and(|last| *key > **last)
    }

    fn is_whole(&self, dir: &[u8]) -> bool {
        dir.starts_with(&self.prefix) && self.range.covers(dir)
    }

    /// Whether neither end of the response cuts what was asked of a directory. Stores differ in their order of keys, so only
    /// then is a missing name proof.
    fn is_uncut(&self, dir: &[u8]) -> bool {
        self.range.covers(dir.max(&self.prefix[..]))
    }
}

/// What a response has of one directory.
#[derive(Clone)]
struct Part {
    dir: Ino,
    prefix: Bytes,
    page: ListPage,
    span: Arc<Span>,
}

#[derive(Default)]
struct Differences {
    changed: Vec<UfsEntry>,
    gone: Vec<Name>,
    doubts: Vec<Ino>,
    /// Only a listing of the directory can settle them.
    need_listing: bool,
    problems: Vec<Problem>,
}

impl Part {
    /// The entries of the metadata in the span that the response lacks, and the number of all. Stops after [`SCAN`] of them.
    fn missing(&self, meta: &Meta, diff: &Diff) -> Result<(BTreeMap<Name, Attr>, usize)> {
        let Part {
            dir, prefix, span, ..
        } = self;
        let lower = (&span.prefix).max(&span.range.after);
        let rest = lower.strip_prefix(&prefix[..]).unwrap_or_default();
        let first = rest.split(|byte| *byte == b'/').next().unwrap_or_default();
        let first = &first[..first.len().min(Name::MAX)];
        let mut entries = Vec::new();
        // The key of the directory `a` follows `a-1`, although its name precedes that.
        for length in (1..=first.len()).filter(|at| first.get(*at).is_none_or(|next| *next < b'/'))
        {
            if let Ok(name) = Name::new(first[..length].to_vec()) {
                entries.extend(meta.lookup(*dir, &name)?.map(|attr| (name, attr)));
            }
        }
        let mut after = Name::new(first.to_vec()).ok();
        let mut limit = self.page.objects.len() + self.page.prefixes.len() + 2;
        let mut missing = BTreeMap::new();
        let mut names = 0;
        loop {
            let batch = meta.read_dir(*dir, after.as_ref(), limit)?;
            after = batch.last().map(|(name, _)| name.clone());
            let is_last = batch.len() < limit
                || after
                    .as_ref()
                    .is_some_and(|it| span.ends_before(prefix, it));
            entries.extend(batch);
            for (name, attr) in entries
                .drain(..)
                .filter(|(name, attr)| span.has(prefix, name, attr.kind))
            {
                names += 1;
                if diff.is_gone(&name) {
                    missing.insert(name, attr);
                }
            }
            if is_last || missing.len() > SCAN {
                return Ok((missing, names));
            }
            limit = (2 * limit).min(SCAN);
        }
    }

    /// Blocks on disks. `changed_after`: the index of the journal after which changes of clients count instead.
    fn differences(&self, meta: &Meta, changed_after: Option<u64>) -> Result<Differences> {
        let Part {
            dir, prefix, span, ..
        } = self;
        let mut guard = BTreeMap::new();
        if !span.mount_points.is_empty() {
            let path = meta.path(*dir)?.unwrap_or_default();
            guard = protected(&path, span.mount_points.iter().map(String::as_str));
        }
        let mut diff = Diff::new(prefix.clone(), guard);
        let named = name_page(prefix, self.page.clone());
        let known = existing_in_page(meta, *dir, &named.entries)?;
        let mut changed = Vec::new();
        diff.take(named, known, &mut changed)?;
        changed.extend(diff.decide());

        let is_of_client = |name: &Name| {
            changed_after.map_or(Ok(false), |index| meta.is_changed_after(*dir, name, index))
        };
        let mut found = Differences::default();
        for entry in changed {
            match (meta.lookup(*dir, &entry.name)?, &entry.kind) {
                _ if is_of_client(&entry.name)? => {}
                (Some(attr), UfsKind::Directory { .. }) if attr.kind == FileKind::Directory => {}
                (Some(attr), _)
                    if attr.kind == FileKind::Directory || attr.ino >= span.first_new =>
                {
                    found.doubts.push(attr.ino);
                    // The directory may lie outside of the response. If it is gone, a listing puts this right.
                    if let Some(file) = beside(&entry).filter(|_| attr.kind == FileKind::Directory)
                        && !existing(meta, *dir, &file.name)?.is(&file.kind)
                    {
                        found.changed.push(file);
                    }
                }
                _ => found.changed.push(entry),
            }
        }
        let (missing, names) = self.missing(meta, &diff)?;
        let loss = Loss {
            names,
            gone: missing.len(),
        };
        let is_proof = span.is_uncut(prefix) && !self.page.is_empty() && !loss.is_doubtful();
        for (name, attr) in missing {
            if is_of_client(&name)? {
                continue;
            }
            // A directory may be empty, or have got a new file below it. The key of an escaped name may lie elsewhere.
            let is_plain_file = attr.kind == FileKind::File && !is_escaped(name.as_bytes());
            if is_proof && is_plain_file && attr.ino < span.first_new {
                found.gone.push(name);
            } else {
                found.doubts.push(attr.ino);
            }
        }
        found.need_listing = found.doubts.len() > MAX_DOUBTS || loss.gone > SCAN;
        found.problems = diff.into_problems().0;
        Ok(found)
    }
}

impl Listings {
    /// Sends a request about keys below the directory `top`, and applies the response. `needs_stamp` says whether a directory
    /// that is found whole must be recorded as listed. `None`: the store has no such pages. `Renaming`: try again.
    pub(crate) async fn compare_range(
        &self,
        top: Ino,
        request: &Request,
        needs_stamp: &(dyn Fn(Ino) -> bool + Sync),
        progress: &Progress,
    ) -> Result<Option<Compared>> {
        let (moment, state) = self.context.begin_in(top)?;
        let meta = &self.context.meta;
        let (Request::Page(PageQuery { prefix, .. })
        | Request::Object(prefix)
        | Request::Tree(prefix)) = request;
        // While the store follows a rename, keys are no paths.
        let is_renaming = |mount: &MountId| meta.renames().iter().any(|(_, it)| it.mount == *mount);
        let Some(mount) = state
            .mount
            .filter(|it| !is_renaming(it) && prefix.starts_with(&state.prefix))
        else {
            return Ok(None);
        };
        let begun = Begun::now(&self.context, moment, self.unlocked(&state, prefix));
        let first_new = meta.next_ino()?;
        let store = self.context.mounts.store(mount)?;
        let (depth, range) = match request {
            Request::Page(query) => (query.depth, store.page(query).await?),
            Request::Tree(_) => {
                let range = store
                    .tree(prefix, MAX_PAGES)
                    .await?
                    .map(|objects| KeyRange {
                        objects,
                        ..KeyRange::default()
                    });
                (Depth::Recursive, range)
            }
            Request::Object(key) => {
                let range = KeyRange {
                    last: Some(key.clone()),
                    objects: store.head(key).await?.into_iter().collect(),
                    ..KeyRange::default()
                };
                (Depth::Recursive, Some(range))
            }
        };
        let Some(mut range) = range else {
            return Ok(None);
        };
        progress.record();
        check(begun.moment.as_ref())?;

        let mut page = ListPage {
            objects: std::mem::take(&mut range.objects),
            prefixes: std::mem::take(&mut range.prefixes),
            ..ListPage::default()
        };
        let reserved = Reserved::of(meta, state.mount);
        reserved.remove_from(&mut page);
        reserved.remove_from(&mut range.odd);
        let compared = Mutex::new(Compared {
            last: range.last.clone(),
            odd: std::mem::take(&mut range.odd),
            ..Compared::default()
        });
        let mut tree = Tree::new(&state.prefix, page.objects);
        for below in page.prefixes {
            tree.add_unread(&state.prefix, below);
        }
        // These directories may have lost all of their keys in the range.
        tree.assume(&state.prefix, prefix);
        if depth == Depth::Recursive {
            tree.assume(&state.prefix, &range.after);
        }
        let path = meta.path(top)?.unwrap_or_default();
        let mount_points = self.context.mounts.rows().into_iter();
        let mount_points = mount_points
            .filter(|(id, row)| *id != mount && is_within(row.spec.path.as_bytes(), &path))
            .map(|(_, row)| row.spec.path.clone());
        let span = Arc::new(Span {
            mount,
            prefix: prefix.clone(),
            depth,
            range,
            first_new,
            mount_points: mount_points.collect(),
        });
        let apply = async |dir, prefix, page| {
            let part = Part {
                dir,
                prefix,
                page,
                span: span.clone(),
            };
            let applied = self.apply_part(&part, &begun, needs_stamp);
            if let Some(doubts) = progress.while_waiting_for(applied).await? {
                let compared = &mut *compared.lock();
                compared.covered.insert(dir);
                compared.doubts.extend(doubts);
            }
            Ok(true)
        };
        self.visit(top, tree, &begun, |dir, prefix, page| {
            apply(dir, prefix, page)
        })
        .await?;
        Ok(Some(compared.into_inner()))
    }

    /// Returns the inodes that remain in doubt. `None`: the directory needs a listing of its own.
    async fn apply_part(
        &self,
        part: &Part,
        begun: &Begun,
        needs_stamp: &(dyn Fn(Ino) -> bool + Sync),
    ) -> Result<Option<Vec<Ino>>> {
        let dir = part.dir;
        let is_whole = part.span.is_whole(&part.prefix);
        let lock = self.locks.of(dir);
        let mut alone = None;
        let (found, commands) = loop {
            if self.comparisons.is_listed_since(dir, begun.at)
                || self.context.meta.dir_state(dir)?.is_none()
            {
                return Ok(Some(Vec::new()));
            }
            let meta = self.context.meta.clone();
            let owned = part.clone();
            let changed_after = begun.moment.as_ref().map(|moment| moment.index);
            let found = blocking(move || owned.differences(&meta, changed_after)).await??;
            let stamps = is_whole && found.doubts.is_empty() && needs_stamp(dir);
            let commands = self.commands(part, &found, stamps.then_some(begun.started_ns))?;
            // Most responses change nothing, and need not wait for older comparisons.
            if commands.is_empty() || alone.is_some() {
                break (found, commands);
            }
            alone = Some(lock.write().await);
        };
        let changed = found
            .changed
            .iter()
            .map(|entry| (&entry.name, Some(&entry.kind)));
        let gone = found.gone.iter().map(|name| (name, None));
        self.context
            .expect_events(dir, begun.moment.as_ref(), changed.chain(gone))?;
        let mut pipeline = self.context.pipeline(begun.moment.clone());
        for command in commands {
            // The directory must not count as listed while an earlier command can still fail.
            self.context.metrics.changed(&pipeline.drain().await?);
            pipeline.push(command).await?;
        }
        self.context.metrics.changed(&pipeline.drain().await?);
        if is_whole && found.doubts.is_empty() {
            self.comparisons.set_listed(dir, begun.at);
            self.comparisons.listed(dir);
        }
        Ok((!found.need_listing).then_some(found.doubts))
    }

    /// `stamp_ns`: the time at which the directory counts as listed.
    fn commands(
        &self,
        part: &Part,
        found: &Differences,
        stamp_ns: Option<i64>,
    ) -> Result<Vec<Command>> {
        let dir = part.dir;
        let mut commands = Vec::new();
        if !found.gone.is_empty() {
            commands.push(self.context.removal(dir, found.gone.clone())?);
        }
        if part.span.is_whole(&part.prefix) && !self.has_recorded(dir, &found.problems)? {
            commands.push(Command::RecordProblems {
                mount: part.span.mount,
                prefix: part.prefix.clone(),
                problems: found.problems.clone(),
            });
        }
        let entries = found.changed.clone();
        match stamp_ns {
            Some(started_ns) => commands.push(Command::FinishSync {
                dir,
                started_ns,
                entries,
            }),
            None if entries.is_empty() => {}
            None => commands.push(Command::UpsertEntries {
                parent: dir,
                entries,
            }),
        }
        Ok(commands)
    }
}
