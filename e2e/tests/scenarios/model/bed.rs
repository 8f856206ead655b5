//! What random programs run on.

use crate::{store::Store, writing::BACK};
use forebay_testkit::{
    process::{Forebay, Local},
    s3::{Effect, Fault, FaultHandle, Op},
};
use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::mpsc::{self, Sender, TryRecvError},
    thread::{self, JoinHandle},
    time::Duration,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Through,
    Back,
    Scratch,
}

/// Contents by their key below the directory of a program. Keys of directories end with a slash.
pub(crate) type Objects = BTreeMap<String, Vec<u8>>;

pub(crate) trait Bed {
    fn mode(&self) -> Mode;

    /// The mount of a node.
    fn root(&self, node: usize) -> PathBuf;

    /// Creates a directory that has these files and is not cached.
    fn fill(&self, dir: &str, files: &[(&str, &str)]);

    /// What others than the writer see of a directory; `None`: there is nobody else.
    fn stored(&self, dir: &str) -> Option<Objects>;

    /// Whether nothing waits for its upload, as far as that can be seen.
    fn is_clean(&self) -> bool {
        true
    }

    /// Whether another program can run on it.
    fn is_usable(&self) -> bool {
        true
    }

    fn kill_host(&mut self) {}

    /// Kills everything on the first node. `false`: no other one can take over.
    fn lose_node(&mut self) -> bool {
        false
    }

    /// Deletes an object, and lets Forebay know.
    fn destroy(&self, _dir: &str, _key: &str) {}
}

/// Adds the directories that keys imply.
pub(crate) fn with_directories(objects: impl Iterator<Item = (String, Vec<u8>)>) -> Objects {
    let mut all = Objects::new();
    for (key, content) in objects.filter(|(key, _)| !key.is_empty()) {
        let dirs = key.match_indices('/');
        all.extend(dirs.map(|(at, _)| (key[..=at].to_owned(), Vec::new())));
        all.insert(key, content);
    }
    all
}

/// Has the masters compare a directory of a mount with its store. It may fail when a directory is removed under it.
pub(crate) fn compare_with_store(dir: &Path, more: &[&str]) {
    let _ = Forebay::new("fs")
        .unwrap()
        .arg("sync")
        .args(more)
        .arg(dir)
        .output();
}

/// `forebay local`. All the while, the master compares the tree with listings that arrive late.
pub(super) struct OneMachine {
    comparisons: Option<(Sender<()>, JoinHandle<()>)>,
    _late: FaultHandle,
    local: Local,
    store: Store,
}

impl OneMachine {
    pub(super) fn start(store: Store) -> OneMachine {
        let local = store.mount();
        let late = Fault::new(Effect::Delay(Duration::from_millis(5))).on(Op::List);
        let (stop, stopped) = mpsc::channel();
        let root = local.mount_point.clone();
        let comparisons = thread::spawn(move || {
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                compare_with_store(&root, &["--recursive"]);
            }
        });
        OneMachine {
            comparisons: Some((stop, comparisons)),
            _late: store.world.server.inject(late),
            local,
            store,
        }
    }
}

impl Drop for OneMachine {
    fn drop(&mut self) {
        if let Some((stop, comparisons)) = self.comparisons.take() {
            drop(stop);
            let _ = comparisons.join();
        }
    }
}

impl Bed for OneMachine {
    fn mode(&self) -> Mode {
        match self.store.options {
            _ if self.store.is_scratch() => Mode::Scratch,
            BACK => Mode::Back,
            _ => Mode::Through,
        }
    }

    fn root(&self, _: usize) -> PathBuf {
        self.local.mount_point.clone()
    }

    fn fill(&self, dir: &str, files: &[(&str, &str)]) {
        if self.store.is_scratch() {
            return write_files(&self.root(0).join(dir), files);
        }
        if !self.store.is_directory {
            // The marker keeps the directory while it is empty.
            self.store.put(&format!("{dir}/"), b"");
        }
        for (key, content) in files {
            self.store.put(&format!("{dir}/{key}"), content.as_bytes());
        }
        compare_with_store(&self.root(0), &[]);
    }

    fn stored(&self, dir: &str) -> Option<Objects> {
        if self.store.is_scratch() {
            return None;
        }
        let below = self.store.keys().into_iter().filter_map(|key| {
            let name = key.strip_prefix(&format!("{dir}/"))?.to_owned();
            Some((name, self.store.get(&key).unwrap_or_default()))
        });
        Some(with_directories(below))
    }
}

/// With the modes that Forebay gives what it finds in a store, whatever the umask.
pub(crate) fn write_files(dir: &Path, files: &[(&str, &str)]) {
    for (key, content) in files {
        let path = dir.join(key);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        for at in path.ancestors().take_while(|at| at.starts_with(dir)) {
            let mode = if at == path { 0o644 } else { 0o755 };
            fs::set_permissions(at, fs::Permissions::from_mode(mode)).unwrap();
        }
    }
}
