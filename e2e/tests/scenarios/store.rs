//! A bucket, a directory or a scratch mount that is mounted for writing.

use crate::{
    world::{BUCKET, World, eventually},
    writing::{BACK, PATIENCE, THROUGH},
};
use forebay_testkit::{
    process::Local,
    s3::{Backend, Query},
};
use std::{fmt, fs, path::PathBuf};

/// A scratch mount has no option for its mode.
const SCRATCH: [&str; 4] = ["--option", "sync=never", "--option", "sync=never"];

/// An under store, as those see it who do not use Forebay.
pub(crate) struct Store {
    pub(crate) world: World,
    /// Otherwise a bucket.
    pub(crate) is_directory: bool,
    pub(crate) options: [&'static str; 4],
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_scratch() {
            return f.write_str("scratch");
        }
        let kind = if self.is_directory {
            "directory"
        } else {
            "bucket"
        };
        write!(f, "{kind}, {}", self.options[1])
    }
}

impl Store {
    /// Both, in both modes.
    pub(crate) fn all() -> impl Iterator<Item = Store> {
        let modes = [THROUGH, BACK].into_iter();
        modes.flat_map(Store::both)
    }

    /// A bucket and a directory in both write modes, and a scratch mount.
    pub(crate) fn with_scratch() -> impl Iterator<Item = Store> {
        Store::all().chain([Store::scratch()])
    }

    /// It has no under store, so its files can only be seen while it is mounted.
    pub(crate) fn scratch() -> Store {
        Store {
            world: World::new(),
            is_directory: false,
            options: SCRATCH,
        }
    }

    pub(crate) fn is_scratch(&self) -> bool {
        self.options == SCRATCH
    }

    pub(crate) fn writes_back(&self) -> bool {
        self.options[1] == BACK[1]
    }

    pub(crate) fn both(options: [&'static str; 4]) -> [Store; 2] {
        [Store::bucket(options), Store::directory(options)]
    }

    pub(crate) fn bucket(options: [&'static str; 4]) -> Store {
        let world = World::new();
        fs::create_dir(world.dir.path().join("store")).unwrap();
        Store {
            world,
            is_directory: false,
            options,
        }
    }

    pub(crate) fn directory(options: [&'static str; 4]) -> Store {
        Store {
            is_directory: true,
            ..Store::bucket(options)
        }
    }

    pub(crate) fn path(&self, key: &str) -> PathBuf {
        self.world.dir.path().join("store").join(key)
    }

    pub(crate) fn mount(&self) -> Local {
        self.mount_with(&[])
    }

    /// With further arguments.
    pub(crate) fn mount_with(&self, more: &[&str]) -> Local {
        if self.is_scratch() {
            return self.world.local_of_files("1GiB", more, &["scratch:"]);
        }
        let options = [&self.options, more].concat();
        if self.is_directory {
            let uri = format!("file://{}", self.path("").display());
            self.world.local_of_files("1GiB", &options, &[&uri])
        } else {
            self.world.local("1GiB", &options)
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<Vec<u8>> {
        if self.is_scratch() {
            return fs::read(self.world.at(key)).ok();
        }
        if self.is_directory {
            return fs::read(self.path(key)).ok();
        }
        let found = self.world.store.open(BUCKET, key).ok()?;
        Some(found.content.bytes(0..found.meta.size).unwrap())
    }

    pub(crate) fn put(&self, key: &str, bytes: &[u8]) {
        if self.is_directory {
            fs::create_dir_all(self.path(key).parent().unwrap()).unwrap();
            fs::write(self.path(key), bytes).unwrap();
        } else {
            let content = bytes.to_vec();
            let content = bytes::Bytes::from(content).into();
            self.world.store.put(BUCKET, key, content).unwrap();
        }
    }

    /// The keys of all files, and those of directories with a slash at the end.
    pub(crate) fn keys(&self) -> Vec<String> {
        if self.is_directory {
            let root = self.path("");
            let key = |entry: walkdir::DirEntry| {
                let slash = if entry.file_type().is_dir() { "/" } else { "" };
                format!(
                    "{}{slash}",
                    entry.path().strip_prefix(&root).unwrap().display()
                )
            };
            return walkdir::WalkDir::new(&root)
                .min_depth(1)
                .into_iter()
                .flatten()
                .map(key)
                .collect();
        }
        let all = Query {
            prefix: String::new(),
            delimiter: None,
            after: None,
            limit: 100_000,
        };
        let objects = self.world.store.list(BUCKET, &all).unwrap().objects;
        objects.into_iter().map(|(key, _)| key).collect()
    }

    /// Waits until it has what the mount shows.
    pub(crate) fn flush(&self) {
        if self.writes_back() {
            self.world.fs_at_master(&["flush", "/"]).output().unwrap();
        }
    }

    /// At once, or soon with `write=back`.
    #[track_caller]
    pub(crate) fn assert_has(&self, key: &str, bytes: impl AsRef<[u8]>) {
        let bytes = bytes.as_ref();
        if self.writes_back() {
            let what = format!("the store has {key}");
            eventually(&what, PATIENCE, || self.get(key).as_deref() == Some(bytes));
        }
        let found = self.get(key);
        let found = found.unwrap_or_else(|| panic!("the store does not have {key}"));
        assert!(found == bytes, "{key} has {} other bytes", found.len());
    }
}
