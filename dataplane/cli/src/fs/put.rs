//! `forebay fs put`.

use super::editing::Editing;
use crate::{args::PutArgs, failure::Failure};
use forebay_client::{ReadAhead, RemoteReader};
use forebay_rpc::Dialer;
use forebay_vfs::{Vfs, Volume};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use std::{
    fs::File,
    io::{self, Read},
    os::fd::AsFd,
    path::PathBuf,
    sync::Arc,
    thread,
};
use tokio::sync::mpsc;

/// Bytes that are read at once.
const PIECE: u64 = 256 << 10;

/// Sends the file to a worker, and returns when the under store has it, whatever the write mode of the mount.
pub(super) async fn run(dialer: &Dialer, editing: &Editing, args: &PutArgs) -> Result<(), Failure> {
    let mut local = PathBuf::from(&args.target);
    if editing.is_in_mount && local.is_dir() {
        local.extend(args.source.file_name());
    }
    editing.change(&local, upload(dialer, editing, args)).await
}

async fn upload(dialer: &Dialer, editing: &Editing, args: &PutArgs) -> Result<(), Failure> {
    let editor = &editing.editor;
    let unreadable = |error| Failure::run(format!("{}: {error}", args.source.display()));
    let (source, name) = if args.source.as_os_str() == "-" {
        (io::stdin().as_fd().try_clone_to_owned()?.into(), None)
    } else {
        (
            File::open(&args.source).map_err(unreadable)?,
            args.source.file_name(),
        )
    };
    let entry = editor.destination(&editing.path, name).await?;
    let remote = RemoteReader::new(dialer, editor.master.addresses(), &ReadAhead::new(0));
    let vfs = Vfs::new(editor.namespace.clone(), None, Arc::new(remote));
    let (volume, failed) = (Volume::new(Arc::new(vfs), None, None), |error| {
        entry.failure(error)
    });
    let place = (entry.parent.ino, entry.name.clone());
    let writer = volume
        .put(place, entry.access(0o666))
        .await
        .map_err(failed)?;

    let (pieces, mut received) = mpsc::channel(4);
    // It ends with the process if it still waits for standard input.
    let reading = thread::spawn(move || read(&source, &pieces));
    let mut offset = 0;
    while let Some(piece) = received.recv().await {
        writer.write(offset, &piece).await.map_err(failed)?;
        offset += piece.len() as u64;
    }
    let panicked = |_| Err(io::Error::other("reading has failed"));
    reading
        .join()
        .unwrap_or_else(panicked)
        .map_err(unreadable)?;
    writer.commit().await.map_err(failed)
}

fn read(source: &File, pieces: &mpsc::Sender<Vec<u8>>) -> io::Result<()> {
    let size = source.metadata()?.len();
    let template = if size == 0 {
        "{bytes} {binary_bytes_per_sec}"
    } else {
        "[{bar:30}] {bytes}/{total_bytes} {binary_bytes_per_sec} ETA {eta}"
    };
    let style = ProgressStyle::with_template(template)
        .map_err(io::Error::other)?
        .progress_chars("=> ");
    let bar = ProgressBar::new(size)
        .with_style(style)
        .with_finish(ProgressFinish::AndClear);
    loop {
        let mut data = Vec::with_capacity(PIECE as usize);
        let is_last = (bar.wrap_read(source.take(PIECE)).read_to_end(&mut data)? as u64) < PIECE;
        if pieces.blocking_send(data).is_err() || is_last {
            return Ok(());
        }
    }
}
