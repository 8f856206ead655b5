//! A mount of the benchmark's bucket by rclone, the peer of the rows that read cached data.

use super::stage::{BUCKET, Stage};
use anyhow::Context;
use forebay_testkit::{interrupt::Entered, process::detach};
use std::{
    os::unix::net::UnixDatagram,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::Duration,
};

/// Caches files on the disk, and names and attributes for longer than the benchmark runs.
const SETTINGS: [&str; 10] = [
    "--vfs-cache-mode=full",
    "--vfs-cache-max-age=24h",
    "--dir-cache-time=1h",
    "--attr-timeout=1h",
    "--use-server-modtime",
    "--read-only",
    "--s3-provider=Other",
    "--s3-list-version=2",
    "--s3-env-auth",
    "--config=/dev/null",
];

/// Unmounted and stopped when this is dropped.
pub(super) struct Rclone {
    pub(super) mount_point: PathBuf,
    process: Child,
    _entered: [Entered; 2],
}

impl Rclone {
    /// Mounts the bucket with `program`.
    pub(super) fn mount(program: &Path, stage: &Stage) -> anyhow::Result<Rclone> {
        let mount_point = stage.scratch.make("rclone")?;
        // It reports that it is ready as it would to systemd.
        let sockets = tempfile::tempdir()?;
        let socket = sockets.path().join("ready");
        let ready = UnixDatagram::bind(&socket)?;
        ready.set_read_timeout(Some(Duration::from_secs(30)))?;
        let server = &stage.server;
        let process = Command::new(program)
            .args(["mount", &format!(":s3:{BUCKET}")])
            .arg(&mount_point)
            .args(SETTINGS)
            .args(["--s3-endpoint", &server.endpoint, "--cache-dir"])
            .arg(stage.scratch.make("rclone-cache")?)
            .env("AWS_ACCESS_KEY_ID", &server.credentials.access_key)
            .env("AWS_SECRET_ACCESS_KEY", &server.credentials.secret_key)
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("NOTIFY_SOCKET", &socket)
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        let rclone = Rclone {
            _entered: [Entered::process(process.id()), Entered::mount(&mount_point)],
            mount_point,
            process,
        };
        // Reports of its status come first.
        let mut message = [0; 64];
        while !message.starts_with(b"READY=1") {
            ready
                .recv(&mut message)
                .context("rclone has not mounted the bucket within 30 s")?;
        }

        Ok(rclone)
    }
}

impl Drop for Rclone {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        detach(&self.mount_point);
    }
}
