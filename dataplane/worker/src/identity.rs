//! The worker's ID, a random number that is generated once, and the time at which it joined. Both are kept in its data
//! directory.

use anyhow::Context as _;
use forebay_types::WorkerId;
use std::{
    fs::{self, File},
    io::{ErrorKind, Read, Write},
    path::Path,
};

const FILE: &str = "worker-id";
const JOINED: &str = "joined";

/// The ID kept in `dir`, generated if there is none yet.
pub(crate) fn of(dir: &Path) -> anyhow::Result<WorkerId> {
    let path = dir.join(FILE);
    match fs::read_to_string(&path) {
        Ok(text) => {
            let id = u64::from_str_radix(text.trim(), 16).ok();
            id.map(WorkerId).with_context(|| {
                format!(
                    "{} is damaged: delete the data directory to start over",
                    path.display()
                )
            })
        }
        Err(error) if error.kind() == ErrorKind::NotFound => draw(dir, &path)
            .with_context(|| format!("cannot write the worker's ID to {}", path.display())),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// What the masters answered to its first registration; 0 if that is unknown.
pub(crate) fn joined_s(dir: &Path) -> u64 {
    let text = fs::read_to_string(dir.join(JOINED)).unwrap_or_default();
    text.trim().parse().unwrap_or(0)
}

pub(crate) fn set_joined_s(dir: &Path, joined_s: u64) {
    // Without it, only some files are fetched from their under store again.
    if let Err(error) = fs::write(dir.join(JOINED), format!("{joined_s}\n")) {
        tracing::warn!(%error, "cannot record when the worker joined");
    }
}

fn draw(dir: &Path, path: &Path) -> std::io::Result<WorkerId> {
    let mut random = [0; 8];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    let id = WorkerId(u64::from_le_bytes(random));
    let unfinished = path.with_extension("new");
    let mut file = File::create(&unfinished)?;
    writeln!(file, "{:016x}", id.0)?;
    file.sync_all()?;
    fs::rename(&unfinished, path)?;
    File::open(dir)?.sync_all()?;
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_is_drawn_once() {
        let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let id = of(a.path()).unwrap();
        assert_eq!(of(a.path()).unwrap(), id);
        assert_ne!(of(b.path()).unwrap(), id);
        fs::write(a.path().join(FILE), "xyz").unwrap();
        assert!(of(a.path()).unwrap_err().to_string().contains("damaged"));
    }
}
