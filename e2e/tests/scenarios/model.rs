//! A reference model of writing: the same random calls on a mount and on a directory of the local disk.
//!
//! Every call must have the same result on both, and at rest the under store must equal the tree. All the while
//! the master compares the tree with listings that arrive late. `make model` runs more cases.

use crate::{
    renames::exchange,
    store::Store,
    writing::{BACK, PATIENCE, THROUGH},
};
use forebay_testkit::{
    process::Forebay,
    s3::{Effect, Fault, Op},
};
use proptest::{
    collection::vec,
    prelude::*,
    test_runner::{Config, TestCaseResult, TestError, TestRunner},
};
use std::{
    collections::BTreeMap,
    env,
    fmt::Write as _,
    fs::{self, File, Permissions},
    io::{self, Write},
    os::unix::fs::{MetadataExt, PermissionsExt, symlink},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};
use walkdir::WalkDir;

/// What the under store has at first; in a bucket, the directories have no markers.
const KEYS: [&str; 4] = ["a/a/a", "a/b", "b/a", "c"];
const NAMES: [&str; 3] = ["a", "b", "c"];

/// One of the [`NAMES`] in one of the directories that exist when the step is taken.
type Choice = (usize, usize);

#[derive(Clone, Copy, Debug)]
enum Call {
    Write,
    Append,
    Truncate,
    Read,
    Mkdir,
    Rmdir,
    Unlink,
    Rename,
    Exchange,
    /// Only in a scratch mount.
    Link,
    Symlink,
    Chmod,
    /// Opens a file for appending, and keeps it open.
    Open,
    /// These three concern the file that has been open longest.
    WriteOpen,
    Sync,
    Close,
    /// Reads the whole tree.
    Walk,
}

type Step = (Call, Choice, Choice);

fn steps() -> impl Strategy<Value = Vec<Step>> {
    use Call::*;
    let calls = vec![
        Write, Write, Append, Truncate, Read, Mkdir, Mkdir, Rmdir, Unlink, Unlink, Rename, Rename,
        Rename, Rename, Exchange, Link, Link, Symlink, Chmod, Open, WriteOpen, Sync, Close, Walk,
    ];
    let choice = || (0..60_usize, 0..NAMES.len());
    vec((prop::sample::select(calls), choice(), choice()), 1..160)
}

/// The mount or the local directory, with the files that the program has open there.
struct Side {
    root: PathBuf,
    open: Vec<File>,
}

impl Side {
    /// Returns what the call has read.
    fn call(
        &mut self,
        call: Call,
        [path, other]: &[PathBuf; 2],
        number: usize,
    ) -> io::Result<String> {
        let (path, text) = (self.root.join(path), format!("{number},"));
        let append = || File::options().append(true).create(true).open(&path);
        match (call, self.open.first()) {
            (Call::Write, _) => fs::write(path, text)?,
            (Call::Append, _) => append()?.write_all(text.as_bytes())?,
            (Call::Truncate, _) => File::options()
                .write(true)
                .open(path)?
                .set_len(number as u64 % 5)?,
            (Call::Read, _) => return fs::read_to_string(path),
            (Call::Mkdir, _) => fs::create_dir(path)?,
            (Call::Rmdir, _) => fs::remove_dir(path)?,
            (Call::Unlink, _) => fs::remove_file(path)?,
            (Call::Rename, _) => fs::rename(path, self.root.join(other))?,
            (Call::Exchange, _) => exchange(&path, &self.root.join(other))?,
            (Call::Link, _) => fs::hard_link(path, self.root.join(other))?,
            (Call::Symlink, _) => symlink(NAMES[number % NAMES.len()], path)?,
            (Call::Chmod, _) => fs::set_permissions(
                path,
                Permissions::from_mode(0o700 | (number as u32 % 0o100)),
            )?,
            (Call::Open, _) => self.open.push(append()?),
            (Call::WriteOpen, Some(mut file)) => file.write_all(text.as_bytes())?,
            (Call::Sync, Some(file)) => file.sync_all()?,
            (Call::Close, Some(_)) => drop(self.open.remove(0)),
            (Call::WriteOpen | Call::Sync | Call::Close, None) => {}
            (Call::Walk, _) => return Ok(format!("{:?}", self.tree()?)),
        }
        Ok(String::new())
    }

    /// Mode, links and content by the key that an under store would have.
    fn tree(&self) -> io::Result<BTreeMap<String, (u32, u64, String)>> {
        let mut tree = BTreeMap::new();
        for entry in WalkDir::new(&self.root).min_depth(1) {
            let path = entry?.into_path();
            let (key, metadata) = (
                path.strip_prefix(&self.root).unwrap().display(),
                path.symlink_metadata()?,
            );
            let (suffix, content) = if metadata.is_dir() {
                ("/", String::new())
            } else if metadata.is_symlink() {
                (".rclonelink", path.read_link()?.display().to_string())
            } else {
                ("", fs::read_to_string(&path)?)
            };
            let links = if metadata.is_dir() {
                0
            } else {
                metadata.nlink()
            };
            tree.insert(format!("{key}{suffix}"), (metadata.mode(), links, content));
        }
        Ok(tree)
    }

    fn choose(&self, (dir, name): Choice) -> PathBuf {
        let entries = WalkDir::new(&self.root)
            .sort_by_file_name()
            .into_iter()
            .map(Result::unwrap);
        let dirs: Vec<_> = entries.filter(|entry| entry.file_type().is_dir()).collect();
        dirs[dir % dirs.len()]
            .path()
            .strip_prefix(&self.root)
            .unwrap()
            .join(NAMES[name])
    }
}

/// Contents by key, including the directories that keys imply.
fn stored(store: &Store) -> BTreeMap<String, String> {
    let mut contents = BTreeMap::new();
    for key in store.keys() {
        contents.extend(
            key.match_indices('/')
                .map(|(at, _)| (key[..=at].to_owned(), String::new())),
        );
        let content = String::from_utf8(store.get(&key).unwrap_or_default()).unwrap();
        contents.insert(key, content);
    }
    contents
}

fn compare(store: &Store, disk: PathBuf, steps: &[Step]) -> TestCaseResult {
    let [mut disk, mut mount] = [disk, store.world.mount_point()].map(|root| Side {
        root,
        open: Vec::new(),
    });
    let mut history = String::new();
    for (number, &(call, path, other)) in steps.iter().enumerate() {
        if matches!(call, Call::Link) && !store.is_scratch() {
            continue;
        }
        let paths = [path, other].map(|choice| disk.choose(choice));
        let [expected, found] = [&mut disk, &mut mount].map(|side| {
            side.call(call, &paths, number)
                .map_err(|error| error.kind())
        });
        if expected.is_ok() || found != expected {
            let [path, other] = paths.each_ref().map(|path| path.display());
            match call {
                Call::Rename | Call::Exchange | Call::Link => {
                    write!(history, " {number} {call:?} {path} {other};")?;
                }
                Call::WriteOpen | Call::Sync | Call::Close | Call::Walk => {
                    write!(history, " {number} {call:?};")?;
                }
                _ => write!(history, " {number} {call:?} {path};")?,
            }
        }
        prop_assert_eq!(found, expected, "after{}", history);
    }
    mount.open.clear();
    let tree = disk.tree()?;
    let contents = tree
        .iter()
        .map(|(key, (.., content))| (key.clone(), content.clone()));
    let (contents, begun): (BTreeMap<_, _>, _) = (contents.collect(), Instant::now());
    while !store.is_scratch() {
        let stored = stored(store);
        if stored == contents || begun.elapsed() > PATIENCE {
            prop_assert_eq!(stored, contents, "the store after{}", history);
            break;
        }
        thread::park_timeout(Duration::from_millis(20));
    }
    prop_assert_eq!(
        mount.tree().map_err(|error| error.to_string()),
        Ok(tree),
        "at rest after{}",
        history
    );
    Ok(())
}

fn run(store: &Store, steps: &[Step]) -> TestCaseResult {
    let disk = store.world.dir.path().join("reference");
    fs::create_dir(&disk)?;
    for key in KEYS.into_iter().filter(|_| !store.is_scratch()) {
        store.put(key, key.as_bytes());
        fs::create_dir_all(disk.join(Path::new(key).parent().unwrap()))?;
        fs::write(disk.join(key), key)?;
    }
    // The modes of what Forebay finds in a store do not depend on the umask.
    for entry in WalkDir::new(&disk).into_iter().map(Result::unwrap) {
        let mode = if entry.file_type().is_dir() {
            0o755
        } else {
            0o644
        };
        fs::set_permissions(entry.path(), Permissions::from_mode(mode))?;
    }
    let local = store.mount();
    let _late = store
        .world
        .server
        .inject(Fault::new(Effect::Delay(Duration::from_millis(5))).on(Op::List));
    thread::scope(|scope| {
        let program = scope.spawn(|| compare(store, disk, steps));
        while !program.is_finished() {
            // It may fail when a directory is removed under it.
            let _ = Forebay::new("fs")
                .unwrap()
                .args(["sync", "--recursive"])
                .arg(&local.mount_point)
                .output();
        }
        program.join().unwrap()
    })
}

/// `stores`: creates the mounts among which each case chooses one.
fn check(stores: impl Fn() -> Vec<Store>) {
    let config = Config {
        cases: env::var("PROPTEST_CASES").map_or(8, |cases| cases.parse().unwrap()),
        max_shrink_time: 20_000,
        failure_persistence: None,
        ..Config::default()
    };
    let checked = TestRunner::new(config).run(&(0..2_usize, steps()), |(kind, steps)| {
        let stores = stores();
        let store = &stores[kind % stores.len()];
        run(store, &steps).map_err(|error| TestCaseError::fail(format!("{store}: {error}")))
    });
    match checked {
        Err(TestError::Fail(reason, _)) => panic!("{reason}"),
        checked => checked.unwrap(),
    }
}

#[test]
fn a_mount_that_writes_through_behaves_like_a_disk() {
    check(|| Store::both(THROUGH).into());
}

#[test]
fn a_mount_that_writes_back_behaves_like_a_disk() {
    check(|| Store::both(BACK).into());
}

#[test]
fn a_scratch_mount_behaves_like_a_disk() {
    check(|| vec![Store::scratch()]);
}
