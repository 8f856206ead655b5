//! The model hub of `e2e/tests/hub`, which the official client accepts.

use crate::http::get;
use anyhow::Context as _;
use std::{
    fs,
    io::{BufRead as _, BufReader},
    os::unix::fs::symlink,
    path::Path,
    process::{Child, Command, Stdio},
};
use tempfile::TempDir;

/// A hub whose listings have three entries in a page. It ends when this is dropped.
pub struct Hub {
    /// Its URL.
    pub endpoint: String,
    root: TempDir,
    process: Child,
}

impl Hub {
    /// Large files are sent from the address `cdn`.
    pub fn start(listen: &str, cdn: &str) -> anyhow::Result<Hub> {
        let root = tempfile::tempdir()?;
        let directory = std::env::current_dir()?;
        let script = directory
            .ancestors()
            .map(|dir| dir.join("e2e/tests/hub/hub.py"))
            .find(|path| path.exists())
            .context("run this inside the repository")?;
        let mut process = Command::new("python3")
            .arg("-B")
            .arg(script)
            .arg(root.path())
            .args(["--listen", listen, "--cdn", cdn, "--page", "3"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let endpoint = BufReader::new(process.stdout.take().context("no output")?)
            .lines()
            .next()
            .context("the hub did not start")??;
        Ok(Hub {
            endpoint,
            root,
            process,
        })
    }

    /// Writes a setting of a repository such as `models/org/name`: `gated`, `private`, `moved` or `refs/BRANCH`.
    pub fn set(&self, repository: &str, setting: &str, value: &str) -> anyhow::Result<()> {
        let dir = self.root.path().join(repository);
        fs::create_dir_all(dir.join("refs"))?;
        Ok(fs::write(dir.join(setting), value)?)
    }

    /// Makes a directory the next commit of the branch `main`, and returns its hash.
    pub fn push(&self, repository: &str, files: &Path) -> anyhow::Result<String> {
        let commits = self.root.path().join(repository).join("commits");
        fs::create_dir_all(&commits)?;
        let commit = format!("{:c>40}", fs::read_dir(&commits)?.count());
        symlink(files, commits.join(&commit))?;
        self.set(repository, "refs/main", &commit)?;
        Ok(commit)
    }

    /// Calls `expire`, `cut`, `limit?seconds=N` or `stats`.
    pub fn control(&self, what: &str) -> anyhow::Result<String> {
        Ok(get(
            self.endpoint.trim_start_matches("http://"),
            &format!("/control/{what}"),
        )
        .context("the hub does not answer")?
        .1)
    }

    /// One of the `stats`.
    pub fn count(&self, name: &str) -> anyhow::Result<u64> {
        self.control("stats")?
            .lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
            .context("no such count")
    }
}

impl Drop for Hub {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
