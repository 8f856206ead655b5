//! The data directory of a daemon: records its format, cluster and owner, and admits one process at
//! a time.

use crate::config::ConfigError;
use forebay_types::Level;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File, TryLockError},
    io::{self, Write},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// The highest format that this version reads. A directory has the lowest one that describes its content.
const FORMAT: u32 = Level::HIGHEST.format();
const IDENTITY: &str = "forebay.json";
const IDENTITY_DRAFT: &str = "forebay.json.tmp";
const LOCK: &str = "lock";

/// Files that a new data directory may contain: our own before the identity is written, and what a
/// fresh ext4 volume contains.
const HARMLESS: [&str; 3] = [IDENTITY_DRAFT, LOCK, "lost+found"];

/// The contents of `forebay.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Identity {
    format: u32,
    role: String,
    cluster: Option<String>,
    /// The ID of a master among the voters.
    #[serde(default)]
    id: Option<u64>,
}

/// Parsed first, because the other fields depend on the format.
#[derive(Deserialize)]
struct FormatOnly {
    format: u32,
}

/// An open data directory, locked as long as this exists.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: Mutex<Identity>,
    /// Holds the lock.
    _lock: File,
}

impl DataDir {
    /// Opens or creates `path` (mode 0700) for a daemon of kind `role` (`master`, `worker`,
    /// `local`). Refuses a directory that is in use, belongs to another role, has a newer format,
    /// or contains foreign files.
    pub fn open(path: &Path, role: &str) -> Result<DataDir, ConfigError> {
        DataDir::open_checked(path, role, || Ok(())).map(|(dir, ())| dir)
    }

    /// Like [`DataDir::open`], and calls `check` as soon as the directory is locked. If that fails, nothing in an existing
    /// directory has changed.
    pub fn open_checked<T, E: From<ConfigError>>(
        path: &Path,
        role: &str,
        check: impl FnOnce() -> Result<T, E>,
    ) -> Result<(DataDir, T), E> {
        create(path)?;
        // Before creating the lock file, so that foreign and newer directories stay untouched.
        DataDir::check(path, role)?;
        let mut lock = lock(path)?;
        let found = read_as(path, role)?;
        let checked = check()?;
        // Informative only; the kernel holds the lock.
        lock.set_len(0)
            .and_then(|()| writeln!(lock, "{}", std::process::id()))
            .map_err(|e| cannot(path, &e))?;
        let identity = if let Some(identity) = found {
            identity
        } else {
            let identity = Identity {
                format: Level::BASE.format(),
                role: role.to_owned(),
                cluster: None,
                id: None,
            };
            write(path, &identity)?;
            identity
        };
        let dir = DataDir {
            path: path.to_owned(),
            identity: Mutex::new(identity),
            _lock: lock,
        };
        Ok((dir, checked))
    }

    /// Fails if [`DataDir::open`] would refuse what is at `path`, unless only because it is in use. Changes nothing.
    pub fn check(path: &Path, role: &str) -> Result<(), ConfigError> {
        if read_as(path, role)?.is_none() && path.exists() {
            refuse_foreign(path)?;
        }
        Ok(())
    }

    /// Whether `path` is the data directory of a daemon of kind `role`.
    pub fn belongs_to(path: &Path, role: &str) -> bool {
        matches!(read_as(path, role), Ok(Some(_)))
    }

    /// Whether a process has `path` open as its data directory.
    pub fn is_in_use(path: &Path) -> bool {
        let lock = File::open(path.join(LOCK));
        lock.is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    /// Deletes the directory with the named entries. Its identity goes last, so that an interrupted removal can be
    /// repeated. The directory stays if it has other entries, or is a mount point.
    pub fn remove(self, names: &[&str]) -> io::Result<()> {
        for name in names.iter().chain(&[IDENTITY_DRAFT, IDENTITY, LOCK]) {
            let path = self.path.join(name);
            match path.symlink_metadata() {
                Ok(found) if found.is_dir() => fs::remove_dir_all(path)?,
                Ok(_) => fs::remove_file(path)?,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let _stays = fs::remove_dir(&self.path);
        Ok(())
    }

    /// Makes versions that do not know `level` refuse the directory.
    pub fn require(&self, level: Level) -> Result<(), ConfigError> {
        let mut identity = self.identity.lock();
        if identity.format >= level.format() {
            return Ok(());
        }
        self.replace(&mut identity, |raised| raised.format = level.format())
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The cluster that it belongs to, once known.
    pub fn cluster(&self) -> Option<String> {
        self.identity.lock().cluster.clone()
    }

    /// Records the cluster. Fails if the directory belongs to another one.
    pub fn bind(&self, cluster: &str) -> Result<(), ConfigError> {
        let mut identity = self.identity.lock();
        match identity.cluster.as_deref() {
            Some(bound) if bound == cluster => Ok(()),
            Some(bound) => refuse(
                &self.path,
                &format!(
                    "belongs to cluster {bound} and not to {cluster}: give another directory, or \
                     remove this one if its cluster is gone"
                ),
            ),
            None => {
                let cluster = Some(cluster.to_owned());
                self.replace(&mut identity, |bound| bound.cluster = cluster)
            }
        }
    }

    /// Records another cluster, after the content was rewritten for it. `None`: the content is gone, and so is the ID.
    pub fn rebind(&self, cluster: Option<&str>) -> Result<(), ConfigError> {
        self.replace(&mut self.identity.lock(), |bound| {
            bound.cluster = cluster.map(str::to_owned);
            bound.id = cluster.and(bound.id);
        })
    }

    /// The ID recorded with [`DataDir::bind_id`].
    pub fn id(&self) -> Option<u64> {
        self.identity.lock().id
    }

    /// Records the master's ID. Fails if the directory belongs to another master, because it
    /// contains that master's votes.
    pub fn bind_id(&self, id: u64) -> Result<(), ConfigError> {
        let mut identity = self.identity.lock();
        match identity.id {
            Some(bound) if bound == id => Ok(()),
            Some(bound) => refuse(
                &self.path,
                &format!(
                    "belongs to master {bound} and not to master {id}: give each master its own \
                     directory"
                ),
            ),
            None => self.replace(&mut identity, |bound| bound.id = Some(id)),
        }
    }

    fn replace(
        &self,
        identity: &mut Identity,
        change: impl FnOnce(&mut Identity),
    ) -> Result<(), ConfigError> {
        let mut changed = identity.clone();
        change(&mut changed);
        write(&self.path, &changed)?;
        *identity = changed;
        Ok(())
    }
}

fn create(path: &Path) -> Result<(), ConfigError> {
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => Ok(()),
        Ok(_) => refuse(
            path,
            "is not a directory: give a directory, or a path to make one",
        ),
        Err(error) if error.kind() == io::ErrorKind::NotFound => fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path)
            .map_err(|e| cannot(path, &e)),
        Err(error) => Err(cannot(path, &error)),
    }
}

/// The identity, which must be that of a `role`.
fn read_as(path: &Path, role: &str) -> Result<Option<Identity>, ConfigError> {
    match read(path)? {
        Some(Identity { role: owner, .. }) if owner != role => refuse(
            path,
            &format!("belongs to a {owner} and not to a {role}: give another directory"),
        ),
        found => Ok(found),
    }
}

fn refuse<T>(path: &Path, what: &str) -> Result<T, ConfigError> {
    Err(ConfigError(format!(
        "data directory {} {what}",
        path.display()
    )))
}

fn cannot(path: &Path, error: &io::Error) -> ConfigError {
    let remedy = match error.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            ": give a directory that this user may write"
        }
        io::ErrorKind::StorageFull => ": make space on its file system",
        io::ErrorKind::NotADirectory => ": a part of the path is a file",
        _ => "",
    };
    ConfigError(format!(
        "data directory {} cannot be used: {error}{remedy}",
        path.display()
    ))
}

fn refuse_foreign(path: &Path) -> Result<(), ConfigError> {
    for entry in fs::read_dir(path).map_err(|e| cannot(path, &e))? {
        let name = entry.map_err(|e| cannot(path, &e))?.file_name();
        if !HARMLESS.iter().any(|harmless| name == *harmless) {
            return refuse(
                path,
                &format!(
                    "holds '{}' and no {IDENTITY}, so it is not Forebay's: give an empty \
                     directory, or a path to make one",
                    name.display()
                ),
            );
        }
    }
    Ok(())
}

fn lock(path: &Path) -> Result<File, ConfigError> {
    let lock_path = path.join(LOCK);
    let mut lock = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&lock_path)
        .map_err(|e| cannot(path, &e))?;
    match lock.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            // Empty between locking and writing the process ID.
            let holder = match io::read_to_string(&mut lock).unwrap_or_default().trim() {
                "" => "another process".to_owned(),
                pid => format!("process {pid}"),
            };
            return refuse(
                path,
                &format!("is in use by {holder}: stop it, or give another directory"),
            );
        }
        Err(TryLockError::Error(error)) => return Err(cannot(path, &error)),
    }
    Ok(lock)
}

fn read(path: &Path) -> Result<Option<Identity>, ConfigError> {
    let bytes = match fs::read(path.join(IDENTITY)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(cannot(path, &error)),
    };
    let damaged = |error: serde_json::Error| {
        let text = format!(
            "data directory {} has a damaged {IDENTITY} ({error}): restore that file, or give \
             another directory",
            path.display()
        );
        ConfigError(text)
    };
    let FormatOnly { format } = serde_json::from_slice(&bytes).map_err(damaged)?;
    if format > FORMAT {
        return refuse(
            path,
            &format!(
                "has format {format}, made by a newer Forebay (this one knows {FORMAT}): use that \
                 version, or give another directory"
            ),
        );
    }
    serde_json::from_slice(&bytes).map(Some).map_err(damaged)
}

/// Replaces the identity atomically, even in a crash.
fn write(path: &Path, identity: &Identity) -> Result<(), ConfigError> {
    let draft = path.join(IDENTITY_DRAFT);
    let replace = || -> io::Result<()> {
        let mut file = File::create(&draft)?;
        serde_json::to_writer(&mut file, identity)?;
        file.write_all(b"\n")?;
        file.sync_all()?;
        fs::rename(&draft, path.join(IDENTITY))?;
        File::open(path)?.sync_all()
    };
    replace().map_err(|e| cannot(path, &e))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn error(path: &Path, role: &str) -> String {
        let error = DataDir::open(path, role).unwrap_err().0;
        assert!(!error.contains('\n'), "{error}");
        error.replace(&path.display().to_string(), "D")
    }

    #[test]
    fn makes_the_directory_and_finds_it_again() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("a/b");
        let dir = DataDir::open(&path, "worker").unwrap();
        assert_eq!(
            fs::metadata(&path).unwrap().permissions().mode() & 0o7777,
            0o700
        );
        assert_eq!(dir.cluster(), None);
        dir.bind("c1").unwrap();
        dir.bind("c1").unwrap();
        drop(dir);
        let dir = DataDir::open(&path, "worker").unwrap();
        assert_eq!(dir.cluster().as_deref(), Some("c1"));
        let other = dir.bind("c2").unwrap_err().0;
        assert!(
            other.contains("belongs to cluster c1 and not to c2: give another"),
            "{other}"
        );
        assert_eq!(dir.cluster().as_deref(), Some("c1"));
    }

    #[test]
    fn one_process_at_a_time() {
        let root = tempfile::tempdir().unwrap();
        let dir = DataDir::open(root.path(), "master").unwrap();
        let pid = std::process::id();
        assert_eq!(
            error(root.path(), "master"),
            format!(
                "data directory D is in use by process {pid}: stop it, or give another directory"
            )
        );
        drop(dir);
        DataDir::open(root.path(), "master").unwrap();
    }

    #[test]
    fn refuses_what_is_not_its_own() {
        let root = tempfile::tempdir().unwrap();
        drop(DataDir::open(root.path(), "master").unwrap());
        assert_eq!(
            error(root.path(), "worker"),
            "data directory D belongs to a master and not to a worker: give another directory"
        );
        fs::write(
            root.path().join(IDENTITY),
            r#"{"format":9,"shape":"unknown"}"#,
        )
        .unwrap();
        assert_eq!(
            error(root.path(), "master"),
            "data directory D has format 9, made by a newer Forebay (this one knows 6): use that \
             version, or give another directory"
        );
        fs::write(root.path().join(IDENTITY), "{").unwrap();
        let damaged = error(root.path(), "master");
        assert!(
            damaged.starts_with("data directory D has a damaged forebay.json ("),
            "{damaged}"
        );
    }

    #[test]
    fn refuses_and_leaves_alone_a_directory_with_files() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("lost+found")).unwrap();
        fs::write(root.path().join("thesis.tex"), "x").unwrap();
        assert_eq!(
            error(root.path(), "local"),
            "data directory D holds 'thesis.tex' and no forebay.json, so it is not Forebay's: \
             give an empty directory, or a path to make one"
        );
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 2);
        fs::remove_file(root.path().join("thesis.tex")).unwrap();
        DataDir::open(root.path(), "local").unwrap();
    }

    #[test]
    fn refuses_what_cannot_be_a_directory_or_be_written() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("file");
        fs::write(&file, "").unwrap();
        assert_eq!(
            error(&file, "local"),
            "data directory D is not a directory: give a directory, or a path to make one"
        );
        let below = error(&file.join("sub"), "local");
        assert!(below.ends_with(": a part of the path is a file"), "{below}");
        // Even root cannot write below /proc.
        let kernel = error(Path::new("/proc/forebay"), "local");
        assert!(
            kernel.starts_with("data directory D cannot be used: "),
            "{kernel}"
        );
    }

    #[test]
    fn a_crash_while_writing_the_identity_is_forgotten() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join(IDENTITY_DRAFT), "{\"for").unwrap();
        let dir = DataDir::open(root.path(), "local").unwrap();
        assert_eq!(dir.cluster(), None);
        assert!(!root.path().join(IDENTITY_DRAFT).exists());
    }
}
