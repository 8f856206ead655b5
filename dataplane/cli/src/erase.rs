//! `forebay erase`: deletes the files of a stopped worker.

use crate::{args::EraseArgs, failure::Failure, signal::StopSignals};
use forebay_service::data_dir::DataDir;
use forebay_worker::tier_layout;
use std::{
    fs, io,
    os::unix::fs::FileTypeExt as _,
    path::{Path, PathBuf},
};

pub(crate) async fn run(args: EraseArgs) -> Result<(), Failure> {
    let stop = args.wait.then(StopSignals::install).transpose()?;
    for dir in &args.dirs {
        erase(dir, args.all)?;
    }
    if let Some(mut stop) = stop {
        stop.wait().await;
    }
    Ok(())
}

/// Unless `all` is set, refuses a directory that contains files of others.
fn erase(dir: &Path, all: bool) -> Result<(), Failure> {
    let failed =
        |error: io::Error| Failure::run(format!("cannot erase {}: {error}", dir.display()));
    if !dir.try_exists().map_err(failed)? {
        return Ok(());
    }
    if !all && tier_layout::is_tier(dir) {
        return Err(Failure::run(format!(
            "{} is a tier, which may lie beside other files; nothing was deleted. Use the directory \
             that a worker was configured with, or --all to delete everything in it",
            dir.display()
        )));
    }
    if !all && let Some(path) = foreign_path(dir).map_err(failed)? {
        return Err(Failure::run(format!(
            "{} contains '{}', which no worker created; nothing was deleted. Use the directory \
             that a worker was configured with, or --all to delete everything in it",
            dir.display(),
            path.strip_prefix(dir).unwrap_or(&path).display()
        )));
    }
    let mut dirty = ["cache/dirty", "cache/pending"]
        .map(|it| dir.join(it))
        .into_iter();
    if let Some(pending) =
        dirty.find(|it| fs::read_dir(it).is_ok_and(|mut files| files.next().is_some()))
    {
        return Err(Failure::run(format!(
            "{} contains files that their under store does not have; nothing was deleted. Let the worker store them, or delete them",
            pending.display()
        )));
    }
    remove(dir).map_err(failed)?;
    println!("erased {}", dir.display());
    Ok(())
}

/// Something below `dir` that is not proved to be a worker's. A name alone proves nothing.
fn foreign_path(dir: &Path) -> io::Result<Option<PathBuf>> {
    let data_dir = dir.join("worker");
    let has_own_data = DataDir::check(&data_dir, "worker").is_ok();
    let has_run = tier_layout::is_tier(&dir.join("cache")) || has_own_data && data_dir.exists();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let is_own = match entry.file_name().to_str() {
            Some("cache") => match tier_layout::foreign_path(&entry.path())? {
                None => true,
                found => return Ok(found),
            },
            Some("worker") => has_own_data,
            Some("tls") => has_run,
            // A worker renames the second to the first.
            Some("worker.sock" | ".worker.sock") => entry.file_type()?.is_socket(),
            _ => false,
        };
        if !is_own {
            return Ok(Some(entry.path()));
        }
    }
    Ok(None)
}

/// Empties a mount point instead of removing it, because its container cannot remove it.
fn remove(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    match fs::remove_dir(dir) {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::ResourceBusy | io::ErrorKind::ReadOnlyFilesystem
            ) && fs::read_dir(dir)?.next().is_none() =>
        {
            Ok(())
        }
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    fn write(path: &Path) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "x").unwrap();
    }

    fn fill_as_worker(dir: &Path) {
        DataDir::open(&dir.join("worker"), "worker").unwrap();
        for path in ["cache/tier.id", "cache/files/01/1.1", "tls/key"] {
            write(&dir.join(path));
        }
        UnixListener::bind(dir.join(".worker.sock")).unwrap();
    }

    #[test]
    fn the_names_of_a_worker_prove_nothing() {
        for path in [
            "cache/thesis",
            "cache/files/01/1.1",
            "worker/main.py",
            "tls/key",
            "worker.sock",
        ] {
            let dir = tempfile::tempdir().unwrap();
            write(&dir.path().join(path));
            erase(dir.path(), false).unwrap_err();
            assert!(dir.path().join(path).exists(), "{path}");
        }
        let dir = tempfile::tempdir().unwrap();
        fill_as_worker(dir.path());
        write(&dir.path().join("cache/thesis"));
        let refused = erase(dir.path(), false).unwrap_err().to_string();
        assert!(refused.contains("'cache/thesis'"), "{refused}");
    }

    #[test]
    fn only_files_of_workers_are_erased() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("uid");
        fill_as_worker(&dir);
        fs::write(dir.join("photo"), "y").unwrap();
        let refused = erase(&dir, false).unwrap_err().to_string();
        assert!(refused.contains("'photo'"), "{refused}");
        assert!(dir.join("cache/files/01/1.1").exists());
        erase(&dir, true).unwrap();
        assert!(!dir.exists());
        fill_as_worker(&dir);
        erase(&dir, false).unwrap();
        assert!(!dir.exists());
        erase(&dir, false).unwrap();
    }
}
