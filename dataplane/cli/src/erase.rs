//! `forebay erase`: deletes the files of a stopped worker.

use crate::{args::EraseArgs, failure::Failure, signal::StopSignals};
use std::{fs, io, path::Path};

/// What a worker creates in its directory. It renames `.worker.sock` to `worker.sock`.
const WORKER_FILES: [&str; 5] = ["cache", "worker", "worker.sock", ".worker.sock", "tls"];

pub(crate) async fn run(args: EraseArgs) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    for dir in &args.dirs {
        erase(dir, args.all)?;
    }
    if args.wait {
        stop.wait().await;
    }
    Ok(())
}

/// Unless `all` is set, refuses a directory that contains files of others.
fn erase(dir: &Path, all: bool) -> Result<(), Failure> {
    let failed =
        |error: io::Error| Failure::run(format!("cannot erase {}: {error}", dir.display()));
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(failed)?,
    };
    for entry in entries {
        let name = entry.map_err(failed)?.file_name();
        if !all && !WORKER_FILES.iter().any(|file| name == *file) {
            return Err(Failure::run(format!(
                "{} contains '{}', which no worker created; nothing was deleted. Use the directory \
                 that a worker was configured with, or --all to delete everything in it",
                dir.display(),
                name.display()
            )));
        }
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

    #[test]
    fn only_files_of_workers_are_erased() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("uid");
        fs::create_dir_all(dir.join("cache/00")).unwrap();
        fs::write(dir.join("cache/00/page"), "x").unwrap();
        fs::write(dir.join(".worker.sock"), "").unwrap();
        fs::write(dir.join("photo"), "y").unwrap();
        let refused = erase(&dir, false).unwrap_err().to_string();
        assert!(refused.contains("'photo'"), "{refused}");
        assert!(dir.join("cache/00/page").exists());
        erase(&dir, true).unwrap();
        assert!(!dir.exists());
        fs::create_dir_all(dir.join("worker")).unwrap();
        erase(&dir, false).unwrap();
        assert!(!dir.exists());
        erase(&dir, false).unwrap();
    }
}
