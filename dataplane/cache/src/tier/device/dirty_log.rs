//! The records of dirty files in one log for each tier (`docs/internals/writing.md`).
//!
//! A content is `dirty/NAME`, with a random name. It is dirty as long as it has that name, so the log needs no entries for
//! removals, and no entry can describe a later file with the same inode. An entry is [`MAGIC`], a CRC32C of the rest, the
//! name, the length of the record, and the record; numbers are little endian. The last entry of a name counts.

use super::{give_name, make_dir};
use crate::tier::layout::{DIRTY, DIRTY_LOG, NEXT_DIRTY_LOG, PENDING, RECORD, parse_random};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    fs::{self, File},
    io::{self, BufReader, Read as _, Write as _},
    ops::Range,
    os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::Arc,
};

const MAGIC: [u8; 4] = *b"FBd1";
const HEADER: usize = 20;
const MAX_RECORD: usize = 4 << 20;
/// The log is written anew when it has doubled, and has grown by this many bytes.
const GROWTH: u64 = 16 << 20;

#[derive(Debug)]
pub(super) struct DirtyLog {
    dir: PathBuf,
    state: Mutex<State>,
    /// Syncs the log. Tests let it fail.
    sync_log: fn(&File) -> io::Result<()>,
}

#[derive(Debug, Default)]
struct State {
    /// Created for the first record.
    file: Option<Arc<File>>,
    end: u64,
    /// Its length when it was written anew.
    compacted: u64,
    /// By inode.
    live: HashMap<u64, Logged>,
}

#[derive(Clone, Debug)]
struct Logged {
    name: u64,
    entry: Range<u64>,
    is_name_synced: bool,
}

fn encode(name: u64, record: &[u8]) -> Vec<u8> {
    let rest = [
        &name.to_le_bytes()[..],
        &(record.len() as u32).to_le_bytes(),
        record,
    ]
    .concat();
    [&MAGIC[..], &crc32c::crc32c(&rest).to_le_bytes(), &rest].concat()
}

/// Where the last record of each name is, and whether something was not an entry.
fn scan(log: &File) -> io::Result<(HashMap<u64, Range<u64>>, bool)> {
    let mut reader = BufReader::new(log);
    let end = log.metadata()?.len();
    let mut at = 0;
    let mut records = HashMap::new();
    let mut is_damaged = false;
    while at + HEADER as u64 <= end {
        let mut header = [[0; 4]; HEADER / 4];
        reader.read_exact(header.as_flattened_mut())?;
        let [_, _, low, high, length] = header.map(|word| u64::from(u32::from_le_bytes(word)));
        let name = high << 32 | low;
        let place = at + HEADER as u64..at + HEADER as u64 + length;
        let is_plausible = header[0] == MAGIC && length <= MAX_RECORD as u64 && place.end <= end;
        let mut record = vec![0; if is_plausible { length as usize } else { 0 }];
        reader.read_exact(&mut record)?;
        if is_plausible && encode(name, &record).starts_with(header.as_flattened()) {
            at = place.end;
            records.insert(name, place);
        } else {
            reader.seek_relative(1 - (HEADER + record.len()) as i64)?;
            (at, is_damaged) = (at + 1, true);
        }
    }
    Ok((records, is_damaged || at < end))
}

fn read(log: &File, range: &Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    log.read_exact_at(&mut bytes, range.start).map(|()| bytes)
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl DirtyLog {
    /// Continues the log in the directory of a tier. Deletes contents without a record, because nobody was told that they are
    /// kept. If the record may have been damaged, they are left to a person.
    pub(super) fn open(dir: &Path) -> io::Result<DirtyLog> {
        let mut state = State::default();
        let log = unless_missing(
            File::options()
                .read(true)
                .write(true)
                .open(dir.join(DIRTY_LOG)),
        )?;
        let (records, is_damaged) = log.as_ref().map_or(Ok((HashMap::new(), true)), scan)?;
        for content in unless_missing(fs::read_dir(dir.join(DIRTY)))?
            .into_iter()
            .flatten()
        {
            let content = content?;
            let Some(name) = content.file_name().to_str().and_then(parse_random) else {
                continue;
            };
            match records.get_key_value(&name) {
                Some((name, record)) => drop(state.live.insert(
                    content.metadata()?.ino(),
                    Logged {
                        name: *name,
                        entry: record.start - HEADER as u64..record.end,
                        is_name_synced: false,
                    },
                )),
                None if is_damaged => {
                    let aside = dir.join(PENDING).join(content.file_name());
                    File::create(aside.with_extension(RECORD))?;
                    fs::rename(content.path(), aside)?;
                }
                None => fs::remove_file(content.path())?,
            }
        }
        if let Some(log) = log {
            state.end = state
                .live
                .values()
                .map(|it| it.entry.end)
                .max()
                .unwrap_or(0);
            log.set_len(state.end)?;
            make_dir(&dir.join(DIRTY), false)?;
            state.file = Some(Arc::new(log));
        }
        Ok(DirtyLog {
            dir: dir.to_owned(),
            state: Mutex::new(state),
            sync_log: File::sync_data,
        })
    }

    fn path_of(&self, name: u64) -> PathBuf {
        self.dir.join(format!("{DIRTY}/{name:016x}"))
    }

    pub(super) fn path(&self, inode: u64) -> Option<PathBuf> {
        Some(self.path_of(self.state.lock().live.get(&inode)?.name))
    }

    /// Each content with its record.
    pub(super) fn all(&self) -> io::Result<Vec<(PathBuf, Vec<u8>)>> {
        let state = self.state.lock();
        let Some(log) = &state.file else {
            return Ok(Vec::new());
        };
        state
            .live
            .values()
            .map(|it| {
                Ok((
                    self.path_of(it.name),
                    read(log, &it.entry)?.split_off(HEADER),
                ))
            })
            .collect()
    }

    /// Gives a content a name, unless it has one, and appends its record. A durable record follows the bytes and the name.
    pub(super) fn keep(
        &self,
        content: &File,
        inode: u64,
        record: &[u8],
        is_durable: bool,
    ) -> io::Result<()> {
        let known = {
            let mut state = self.state.lock();
            if state.file.is_none() || state.end > 2 * state.compacted + GROWTH {
                self.rewrite(&mut state)?;
            }
            state.live.get(&inode).cloned()
        };
        let name = known
            .as_ref()
            .map_or_else(super::random, |it| Ok(it.name))?;
        if known.is_none() {
            give_name(content, rustix::fs::CWD, self.path_of(name))?;
        }
        let was_synced = known.as_ref().is_some_and(|it| it.is_name_synced);
        let append = || {
            if is_durable {
                content.sync_data()?;
            }
            if is_durable && !was_synced {
                sync(&self.dir.join(DIRTY))?;
            }
            let entry = encode(name, record);
            let mut state = self.state.lock();
            // It may have been removed meanwhile.
            let log = state
                .file
                .clone()
                .filter(|_| {
                    state.live.get(&inode).map(|it| it.name) == known.as_ref().map(|it| it.name)
                })
                .ok_or(io::ErrorKind::NotFound)?;
            let previous = state
                .live
                .get(&inode)
                .filter(|_| is_durable)
                .map(|it| read(&log, &it.entry))
                .transpose()?;
            log.write_all_at(&entry, state.end)?;
            let entry = state.end..state.end + entry.len() as u64;
            state.end = entry.end;
            state.live.insert(
                inode,
                Logged {
                    name,
                    entry,
                    is_name_synced: was_synced || is_durable,
                },
            );
            drop(state);
            let synced = if is_durable {
                (self.sync_log)(&log)
            } else {
                Ok(())
            };
            if let (Err(_), Some(previous)) = (&synced, previous) {
                // The caller goes back to the content of that record, so a restart must not find this one.
                self.keep(content, inode, &previous[HEADER..], false)?;
            }
            synced
        };
        append().inspect_err(|_| {
            if known.is_none() {
                self.state.lock().live.retain(|_, it| it.name != name);
                // On a full disk, nothing may stay that nobody removes.
                let _ = fs::remove_file(self.path_of(name));
            }
        })
    }

    /// Returns whether the content was in the log.
    pub(super) fn remove(&self, inode: u64) -> io::Result<bool> {
        let removed = {
            let mut state = self.state.lock();
            let Some(removed) = state.live.remove(&inode) else {
                return Ok(false);
            };
            if let Some(log) = state.file.as_ref().filter(|_| state.live.is_empty())
                && log.set_len(0).is_ok()
            {
                (state.end, state.compacted) = (0, 0);
            }
            removed
        };
        unless_missing(fs::remove_file(self.path_of(removed.name))).map(|_| true)
    }

    fn rewrite(&self, state: &mut State) -> io::Result<()> {
        make_dir(&self.dir.join(DIRTY), false)?;
        let path = self.dir.join(NEXT_DIRTY_LOG);
        let mut new = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&path)?;
        let mut live = state.live.clone();
        let mut end = 0;
        if let Some(old) = &state.file {
            for logged in live.values_mut() {
                let entry = read(old, &logged.entry)?;
                new.write_all(&entry)?;
                logged.entry = end..end + entry.len() as u64;
                end = logged.entry.end;
            }
        }
        new.sync_data()?;
        fs::rename(path, self.dir.join(DIRTY_LOG))?;
        *state = State {
            file: Some(Arc::new(new)),
            end,
            compacted: end,
            live,
        };
        sync(&self.dir)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tier::device::Device;

    fn keep(device: &Device, bytes: &str, record: &str) -> File {
        let mut file = device.create_unnamed().unwrap();
        file.write_all(bytes.as_bytes()).unwrap();
        device
            .keep_pending(&file, record.as_bytes(), false)
            .unwrap();
        file
    }

    fn after_restart(dir: &Path) -> Vec<String> {
        let found = Device::open(dir).unwrap().pending().unwrap().into_iter();
        let mut all: Vec<_> = found
            .map(|it| {
                format!(
                    "{}={}",
                    io::read_to_string(it.content).unwrap(),
                    it.record.escape_ascii()
                )
            })
            .collect();
        all.sort();
        all
    }

    #[test]
    fn the_last_record_survives_compactions_and_restarts() {
        let dir = tempfile::tempdir().unwrap();
        let device = Device::open(dir.path()).unwrap();
        let [_, b, c] = ["a", "b", "c"].map(|name| keep(&device, name, "1"));
        for _ in 0..40 {
            device.keep_pending(&b, &vec![0; 1 << 20], false).unwrap();
        }
        device.keep_pending(&b, b"2", true).unwrap();
        device.remove_pending(c.metadata().unwrap().ino()).unwrap();
        assert!(dir.path().join(DIRTY_LOG).metadata().unwrap().len() < 2 * GROWTH);
        drop(device);
        keep(&Device::open(dir.path()).unwrap(), "d", "3");
        assert_eq!(after_restart(dir.path()), ["a=1", "b=2", "d=3"]);
    }

    #[test]
    fn a_record_whose_sync_has_failed_is_not_found_by_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let device = Device::open(dir.path()).unwrap();
        let known = keep(&device, "a", "1");
        let new = device.create_unnamed().unwrap();
        drop(device);
        let log = DirtyLog {
            sync_log: |_| Err(io::Error::other("the disk has failed")),
            ..DirtyLog::open(dir.path()).unwrap()
        };
        for content in [known, new] {
            let inode = content.metadata().unwrap().ino();
            log.keep(&content, inode, b"2", true).unwrap_err();
        }
        assert_eq!(log.all().unwrap().len(), 1);
        assert_eq!(after_restart(dir.path()), ["a=1"]);
    }

    #[test]
    fn damage_costs_one_record_and_no_content() {
        for at in 0..=HEADER {
            let dir = tempfile::tempdir().unwrap();
            let device = Device::open(dir.path()).unwrap();
            let [_, b] = ["a", "b"].map(|name| keep(&device, name, "1"));
            device.keep_pending(&b, b"2", false).unwrap();
            drop(device);
            let mut log = fs::read(dir.path().join(DIRTY_LOG)).unwrap();
            log[at] ^= 1;
            fs::write(dir.path().join(DIRTY_LOG), &log[..log.len() - 1 - at]).unwrap();
            assert_eq!(after_restart(dir.path()), ["a=", "b=1"]);
        }
    }
}
