//! Builds the data directory of a master with a made-up tree.

use super::{Tree, tree};
use anyhow::Context as _;
use forebay_consensus::journal;
use forebay_kv::{Batch, Durability, Kv, MemKv, Op, Read, Scan};
use forebay_kv_rocksdb::{Options, RocksKv, bulk::write_table};
use forebay_meta::{Command, Entry, Meta, Proposal, UfsEntry};
use forebay_service::data_dir::DataDir;
use forebay_types::{Ino, Level, MountSpec, Name, SyncPolicy};
use parking_lot::Mutex;
use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
};

const CLUSTER: &str = "00000000-0000-4000-8000-000000000001";
/// The first bytes of the keys of inodes and edges.
const BULK_TABLES: [u8; 2] = [0x10, 0x11];

/// Sorted rows in one allocation, with the lengths of key and value.
#[derive(Default)]
struct Rows {
    bytes: Vec<u8>,
    lengths: Vec<[usize; 2]>,
}

impl Rows {
    fn write(&self, path: &Path) -> forebay_kv::Result<()> {
        let mut rest = &self.bytes[..];
        write_table(
            path,
            self.lengths.iter().filter_map(|[key, value]| {
                Some((rest.split_off(..*key)?, rest.split_off(..*value)?))
            }),
        )
    }
}

/// Keeps all rows in memory, except the inodes and edges that are written while `files` is set.
struct Diverting {
    rest: MemKv,
    files: Mutex<Option<[Rows; 2]>>,
}

impl Read for Diverting {
    fn get(&self, key: &[u8]) -> forebay_kv::Result<Option<Vec<u8>>> {
        self.rest.get(key)
    }

    fn scan(&self, range: Range<&[u8]>) -> Scan<'_> {
        self.rest.scan(range)
    }
}

impl Kv for Diverting {
    fn write(&self, batch: &Batch, durability: Durability) -> forebay_kv::Result<()> {
        let (mut files, mut rest) = (self.files.lock(), Batch::default());
        for op in &batch.ops {
            if let (Some(files), Op::Put(key, value)) = (&mut *files, op)
                && let Some(table) = BULK_TABLES.iter().position(|tag| *tag == key[0])
            {
                files[table].bytes.extend_from_slice(key);
                files[table].bytes.extend_from_slice(value);
                files[table].lengths.push([key.len(), value.len()]);
            } else {
                rest.ops.push(op.clone());
            }
        }
        self.rest.write(&rest, durability)
    }

    fn snapshot(&self) -> Box<dyn Read + '_> {
        self.rest.snapshot()
    }

    fn flush(&self) -> forebay_kv::Result<()> {
        self.rest.flush()
    }

    fn checkpoint(&self, dir: &Path) -> forebay_kv::Result<()> {
        self.rest.checkpoint(dir)
    }
}

/// A tree that grows by a million files at a time.
pub struct Builder {
    kv: Arc<Diverting>,
    meta: Meta,
    /// Has the table files.
    dir: PathBuf,
    groups: u64,
}

impl Builder {
    pub fn new(dir: PathBuf) -> anyhow::Result<Builder> {
        let kv = Arc::new(Diverting {
            rest: MemKv::new(),
            files: Mutex::default(),
        });
        let spec = MountSpec {
            path: "/".to_owned(),
            uri: format!("file://{}", dir.display()),
            options: [].into(),
            sync: SyncPolicy::Never,
            credentials: None,
        };
        let builder = Builder {
            meta: Meta::open(kv.clone(), 16 << 20)?,
            kv,
            dir,
            groups: 0,
        };
        builder.apply(Command::InitCluster {
            cluster: CLUSTER.to_owned(),
        })?;
        builder.apply(Command::RaiseLevel {
            level: Level::HIGHEST,
        })?;
        builder.apply(Command::StartEra {
            chance: tree::mixed(0),
        })?;
        builder.apply(Command::Mount {
            spec,
            configured: false,
        })?;
        Ok(builder)
    }

    fn apply(&self, command: Command) -> anyhow::Result<()> {
        let proposals = vec![Proposal {
            now_ns: std::time::UNIX_EPOCH.elapsed()?.as_nanos() as i64,
            request: None,
            command,
        }];
        self.meta.apply(&[Entry {
            index: self.meta.applied() + 1,
            proposals,
        }])?;
        Ok(())
    }

    fn finish(&self, dir: Ino, entries: Vec<UfsEntry>) -> anyhow::Result<()> {
        self.apply(Command::FinishSync {
            dir,
            started_ns: 1,
            entries,
        })
    }

    fn directories(&self, parent: Ino, names: &[Name]) -> anyhow::Result<Vec<Ino>> {
        self.finish(
            parent,
            names.iter().cloned().map(tree::directory_entry).collect(),
        )?;
        names
            .iter()
            .map(|name| {
                self.meta
                    .subdirectory(parent, name)?
                    .context("a directory is missing")
            })
            .collect()
    }

    /// Adds what is missing of a tree of whole groups, and appends the inodes of the new directories. `say` hears of each group.
    pub fn grow(
        &mut self,
        tree: Tree,
        inos: &mut Vec<Ino>,
        say: &dyn Fn(u64),
    ) -> anyhow::Result<()> {
        let (out, made) = std::sync::mpsc::sync_channel::<(PathBuf, Rows)>(2);
        let writer = thread::spawn(|| {
            made.into_iter()
                .try_for_each(|(path, rows)| rows.write(&path))
        });
        for group in self.groups..tree.groups() {
            let parent = self.directories(Ino::ROOT, &[tree::group_name(group)])?[0];
            let directories = self.directories(
                parent,
                &tree
                    .directories_of(group)
                    .map(tree::directory_name)
                    .collect::<Vec<_>>(),
            )?;
            *self.kv.files.lock() = Some(Default::default());
            for (number, parent) in tree.directories_of(group).zip(directories.iter().copied()) {
                self.apply(Command::UpsertEntries {
                    parent,
                    entries: Tree::files_of(number).map(tree::file_entry).collect(),
                })?;
            }
            let files = self.kv.files.lock().take().unwrap_or_default();
            if (0..).zip(files).any(|(table, rows)| {
                out.send((self.dir.join(format!("{table}-{group}.sst")), rows))
                    .is_err()
            }) {
                break;
            }
            directories
                .iter()
                .try_for_each(|dir| self.finish(*dir, Vec::new()))?;
            inos.extend(directories);
            say(self.meta.inode_count()?);
        }
        drop(out);
        self.groups = tree.groups();
        Ok(writer
            .join()
            .ok()
            .context("writing the tables has panicked")??)
    }

    /// Makes `to` the data directory of a single master at `address`. It shares the table files.
    pub fn install(&self, to: &Path, address: &str) -> anyhow::Result<()> {
        let data_dir = DataDir::open(to, "master")?;
        let (tables, mut links) = (
            RocksKv::open(&to.join("meta/0"), &Options::default())?,
            Vec::new(),
        );
        fs::write(to.join("meta/current"), "0\n")?;
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let link = to.join(entry.file_name());
            fs::hard_link(entry.path(), &link)?;
            links.push(link);
        }
        tables.ingest(links)?;
        let mut batch = Batch::default();
        for row in self.kv.scan(&[]..&[0xff]) {
            let (key, value) = row?;
            batch.put(key, value);
        }
        tables.write(&batch, Durability::Volatile)?;
        tables.flush()?;
        journal::begin_behind(
            &*RocksKv::open(&to.join("journal"), &Options::default())?,
            1,
            address.to_owned().into(),
            self.meta.applied(),
        )?;
        data_dir.bind_id(1)?;
        Ok(data_dir.bind(CLUSTER)?)
    }
}
