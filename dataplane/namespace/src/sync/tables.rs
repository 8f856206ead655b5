//! Recognizes the directories of tables by the names in the metadata (decision 82). No store is asked.
//!
//! What lies above and in a directory is read when it is needed, so every master finds the same. What lies below is only
//! sampled, so a master also marks the directories above each table that it has recognized.

use super::{context::Context, freshness::Role};
use crate::error::Result;
use forebay_meta::{DirState, Invalidated};
use forebay_types::{
    FileKind, Ino, Name,
    strict::{Scope, is_columnar},
};
use quick_cache::sync::Cache;
use std::time::Duration;
use tokio::time::Instant;

/// Directories whose content, and whose mark, is remembered.
const REMEMBERED: usize = 65_536;
/// Names that stand for a directory.
const SAMPLE: usize = 128;
/// Subdirectories among them that are looked into.
const PROBES: usize = 4;
/// How long the sample of a longer directory counts while that changes.
const RESAMPLE_INTERVAL: Duration = Duration::from_secs(1);

const DELTA_LOG: &str = "_delta_log";
const HUDI_TIMELINE: &str = ".hoodie";
const ICEBERG_METADATA: &str = "metadata";
/// What the names of directories start with in which jobs prepare their files.
const STAGING: [&str; 7] = [
    "_temporary",
    "_task_tmp.",
    "_tmp.",
    "__magic",
    ".spark-staging",
    ".hive-staging",
    ".temp",
];

/// Whether a directory of this name has the commits of a table.
pub(super) fn is_log(name: &Name) -> bool {
    let logs = [DELTA_LOG, HUDI_TIMELINE, ICEBERG_METADATA];
    logs.iter().any(|log| log.as_bytes() == name.as_bytes())
}

/// Whether a name has the form `key=value`.
fn is_partition(name: &[u8]) -> bool {
    name.iter().skip(1).any(|byte| *byte == b'=')
}

fn is_staging(name: &Name) -> bool {
    let name = name.as_bytes();
    STAGING
        .iter()
        .any(|start| name.starts_with(start.as_bytes()))
}

fn name(text: &'static [u8]) -> Name {
    Name::new(text).expect("it is a valid name")
}

/// The files of a directory, without those that engines skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Files {
    None,
    MostlyColumnar,
    Others,
}

impl Files {
    fn of<'a>(names: impl Iterator<Item = &'a [u8]>) -> Files {
        let counted = names.filter(|name| !name.starts_with(b"_"));
        let (columnar, others): (Vec<_>, Vec<_>) = counted.partition(|name| is_columnar(name));
        match (columnar.len(), others.len()) {
            (0, 0) => Files::None,
            (columnar, others) if columnar > others => Files::MostlyColumnar,
            _ => Files::Others,
        }
    }
}

/// What the first names of a directory show.
#[derive(Clone, Debug)]
struct Sample {
    files: Files,
    has_partitions: bool,
    /// Some of its subdirectories that were listed, each with whether it is a partition.
    probes: Vec<(Ino, bool)>,
    is_whole: bool,
    /// The state of the directory at that time.
    changed_ns: i64,
    synced_ns: Option<i64>,
    taken: Instant,
}

impl Sample {
    fn stands_for(&self, state: &DirState) -> bool {
        // Names that are added before the first listing leave no time.
        let is_same = state.synced_ns.is_some()
            && (state.synced_ns, state.changed_ns) == (self.synced_ns, self.changed_ns);
        is_same || !self.is_whole && self.taken.elapsed() < RESAMPLE_INTERVAL
    }
}

/// What a directory was found to be, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    AboveTable,
    Table,
    Partitioned,
}

/// A directory with its name; the root of a mount has none.
type Level = (Ino, Option<Name>);

pub(super) struct Tables {
    context: Context,
    samples: Cache<Ino, Sample>,
    marks: Cache<Ino, Mark>,
}

impl Tables {
    pub(super) fn new(context: Context) -> Tables {
        Tables {
            context,
            samples: Cache::new(REMEMBERED),
            marks: Cache::new(REMEMBERED),
        }
    }

    pub(super) fn role(&self, dir: Ino, state: &DirState) -> Result<Role> {
        let levels = self.levels(dir, state)?;
        for (at, (above, name)) in levels.iter().enumerate() {
            if name.as_ref().is_some_and(is_staging) {
                return Ok(Role::Staging);
            }
            if let Some(format) = self.format(*above)? {
                if at > 0 {
                    self.mark_root(*above)?;
                }
                self.mark_above(&levels[at..]);
                return Ok(Role::Format(format));
            }
        }
        let sample = self.sample(dir, state)?;
        let mark = self.marks.get(&dir);
        let role = if sample.files == Files::MostlyColumnar {
            Role::Columnar
        } else if self.is_partitioned(dir, &sample)? {
            Role::Partitioned
        } else if sample.files == Files::None
            && (mark >= Some(Mark::Table) || self.is_new_partition(&levels)?)
        {
            // An overwrite empties a directory before it fills it.
            return Ok(Role::Emptied);
        } else {
            let is_above_table = mark == Some(Mark::AboveTable) || self.has_table(&sample)?;
            return Ok(Role::Plain {
                is_above_table,
                has_partitions: sample.has_partitions,
            });
        };
        if mark < Some(Mark::Table) {
            self.marks.insert(dir, Mark::Table);
        }
        self.mark_above(&levels);
        Ok(role)
    }

    /// The length of the key prefix of the table to which a directory belongs.
    pub(super) fn prefix_of_table(&self, dir: Ino, state: &DirState) -> Result<Option<usize>> {
        let role = self.role(dir, state)?;
        if role.scope() != Scope::Everything {
            return Ok(None);
        }
        let mut length = state.prefix.len();
        for (level, name) in self.levels(dir, state)? {
            let Some(name) = name else { break };
            let is_top = match role {
                Role::Format(_) => self.format(level)?.is_some(),
                _ => !is_partition(name.as_bytes()),
            };
            if is_top {
                break;
            }
            length = length.saturating_sub(name.as_bytes().len() + 1);
        }
        Ok(Some(length))
    }

    /// A directory and those above it in its mount, the nearest first.
    pub(super) fn levels(&self, dir: Ino, state: &DirState) -> Result<Vec<Level>> {
        let depth = state.prefix.split(|byte| *byte == b'/').count() - 1;
        let ancestors = self.context.meta.ancestors(dir)?.unwrap_or_default();
        let mut levels = Vec::with_capacity(depth + 1);
        let mut at = dir;
        for (parent, name) in ancestors.into_iter().take(depth) {
            levels.push((at, Some(name)));
            at = parent;
        }
        levels.push((at, None));
        Ok(levels)
    }

    /// The format of the table whose root this is.
    fn format(&self, dir: Ino) -> Result<Option<&'static str>> {
        let meta = &self.context.meta;
        let below = |child: &'static str| meta.subdirectory(dir, &name(child.as_bytes()));
        if below(DELTA_LOG)?.is_some() {
            return Ok(Some("Delta Lake"));
        }
        if below(HUDI_TIMELINE)?.is_some() {
            return Ok(Some("Hudi"));
        }
        let Some(metadata) = below(ICEBERG_METADATA)? else {
            return Ok(None);
        };
        // Catalogs name these files `00000-UUID.metadata.json`, and Hadoop `v1.metadata.json`.
        for after in [name(b"0"), name(b"v")] {
            let entries = meta.read_dir(metadata, Some(&after), PROBES * 4)?;
            let is_table = |name: &Name| name.as_bytes().ends_with(b".metadata.json");
            if entries.iter().any(|(name, _)| is_table(name)) {
                return Ok(Some("Iceberg"));
            }
        }
        Ok(None)
    }

    fn sample(&self, dir: Ino, state: &DirState) -> Result<Sample> {
        if let Some(known) = self.samples.get(&dir).filter(|it| it.stands_for(state)) {
            return Ok(known);
        }
        let meta = &self.context.meta;
        // After the names that start with a dot, such as Hadoop's checksums.
        let entries = meta.read_dir(dir, Some(&name(b".\xff")), SAMPLE)?;
        let of_kind = |kind| entries.iter().filter(move |(_, attr)| attr.kind == kind);
        let mut probes = Vec::new();
        for (name, attr) in of_kind(FileKind::Directory) {
            let is_listed =
                |below: DirState| below.mount == state.mount && below.synced_ns.is_some();
            if probes.len() < PROBES && meta.dir_state(attr.ino)?.is_some_and(is_listed) {
                probes.push((attr.ino, is_partition(name.as_bytes())));
            }
        }
        let sample = Sample {
            files: Files::of(of_kind(FileKind::File).map(|(name, _)| name.as_bytes())),
            has_partitions: of_kind(FileKind::Directory)
                .any(|(name, _)| is_partition(name.as_bytes())),
            probes,
            is_whole: entries.len() < SAMPLE,
            changed_ns: state.changed_ns,
            synced_ns: state.synced_ns,
            taken: Instant::now(),
        };
        self.samples.insert(dir, sample.clone());
        Ok(sample)
    }

    /// `None`: it has been removed.
    fn sample_of(&self, dir: Ino) -> Result<Option<Sample>> {
        let state = self.context.meta.dir_state(dir)?;
        state.map(|state| self.sample(dir, &state)).transpose()
    }

    /// Whether `key=value` directories lead from a directory to columnar files.
    fn is_partitioned(&self, dir: Ino, sample: &Sample) -> Result<bool> {
        if sample.has_partitions && self.marks.get(&dir) == Some(Mark::Partitioned) {
            return Ok(true);
        }
        let partitions = |sample: &Sample| {
            let probes = sample.probes.iter().rev();
            probes
                .filter(|(_, is_partition)| *is_partition)
                .map(|(ino, _)| *ino)
                .collect::<Vec<_>>()
        };
        let mut waiting = partitions(sample);
        for _ in 0..PROBES * PROBES {
            let Some(next) = waiting.pop() else { break };
            match self.sample_of(next)? {
                Some(below) if below.files == Files::MostlyColumnar => return Ok(true),
                below => waiting.extend(below.iter().flat_map(partitions)),
            }
        }
        Ok(false)
    }

    /// Whether the first of these levels is a partition of a table that has others.
    fn is_new_partition(&self, levels: &[Level]) -> Result<bool> {
        let partitions = partitions(levels);
        if partitions == 0 {
            return Ok(false);
        }
        let top = levels[partitions].0;
        let sample = self.sample_of(top)?;
        sample.map_or(Ok(false), |sample| self.is_partitioned(top, &sample))
    }

    /// Whether one of the subdirectories in a sample is a table.
    fn has_table(&self, sample: &Sample) -> Result<bool> {
        for (dir, _) in &sample.probes {
            let Some(below) = self.sample_of(*dir)? else {
                continue;
            };
            if below.files == Files::MostlyColumnar
                || self.is_partitioned(*dir, &below)?
                || self.format(*dir)?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Marks what lies above the table directory with which these levels start.
    fn mark_above(&self, levels: &[Level]) {
        let top = partitions(levels);
        for (dir, _) in &levels[1..=top] {
            self.mark(*dir, Mark::Partitioned);
        }
        if let Some((parent, _)) = levels.get(top + 1) {
            self.mark(*parent, Mark::AboveTable);
        }
    }

    /// Only its `metadata` shows a table to be Iceberg's, so clients may have listed its `data` as a plain directory.
    fn mark_root(&self, root: Ino) -> Result<()> {
        if self.marks.get(&root) < Some(Mark::Table) {
            let entries = self.context.meta.read_dir(root, None, SAMPLE)?.into_iter();
            let directories = entries.filter(|(_, attr)| attr.kind == FileKind::Directory);
            self.context.journal.invalidate(&Invalidated {
                inodes: directories.map(|(_, attr)| attr.ino).collect(),
                ..Invalidated::default()
            });
            self.mark(root, Mark::Table);
        }
        Ok(())
    }

    /// Clients may hold a listing of the directory that does not say that it is strict.
    fn mark(&self, dir: Ino, mark: Mark) {
        if self.marks.get(&dir) < Some(mark) {
            self.marks.insert(dir, mark);
            self.context.journal.invalidate(&Invalidated {
                inodes: vec![dir],
                ..Invalidated::default()
            });
        }
    }
}

/// The number of `key=value` directories with which these levels start. The root of the mount follows at the latest.
fn partitions(levels: &[Level]) -> usize {
    let names = levels.iter().map_while(|(_, name)| name.as_ref());
    names
        .take_while(|name| is_partition(name.as_bytes()))
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_of_the_files_that_engines_read_decide() {
        for (names, expected) in [
            ("", Files::None),
            ("_SUCCESS", Files::None),
            ("_SUCCESS _metadata a.snappy.parquet", Files::MostlyColumnar),
            ("a.ORC b.avro README", Files::MostlyColumnar),
            ("a.parquet README", Files::Others),
            ("metadata.parquet", Files::Others),
        ] {
            let files = Files::of(names.split_whitespace().map(str::as_bytes));
            assert_eq!(files, expected, "{names}");
        }
    }
}
