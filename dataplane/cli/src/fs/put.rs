//! `forebay fs put`.

use super::editor::{Editor, Entry};
use crate::{args::PutArgs, failure::Failure};
use forebay_client::{TopologyCache, WorkerPool, call::error_of};
use forebay_proto::v1::{LocalUpload, PutRequest};
use forebay_rpc::Dialer;
use forebay_types::{Details, FileRef, Op};
use futures::stream;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use jiff::Timestamp;
use std::{
    fs::File,
    io::{self, Read},
    os::fd::AsFd,
    thread,
};
use tokio::sync::{mpsc, oneshot};

/// Bytes of a message.
const PIECE: u64 = 256 << 10;

/// Sends the file to a worker, and returns when the under store has it, whatever the write mode of the mount.
pub(super) async fn run(dialer: &Dialer, editor: &Editor, args: &PutArgs) -> Result<(), Failure> {
    let unreadable = |error| Failure::run(format!("{}: {error}", args.source.display()));
    let (source, name) = if args.source.as_os_str() == "-" {
        (io::stdin().as_fd().try_clone_to_owned()?.into(), None)
    } else {
        (
            File::open(&args.source).map_err(unreadable)?,
            args.source.file_name(),
        )
    };
    let entry = editor.destination(&args.target, name).await?;
    let file = locate(editor, &entry)
        .await
        .map_err(|error| entry.failure(error))?;
    let topology = TopologyCache::new(editor.master.clone()).get().await?;
    let homes = topology.homes(file.id, 0);
    let worker = homes
        .first()
        .ok_or_else(|| entry.failure("the cluster has no worker"))?;
    let replaces = entry.found.map(|_| file.fingerprint);
    let to = LocalUpload {
        mount: file.mount.0,
        key: file.key.clone(),
        replaces: replaces.clone().map(Into::into),
        is_streamed: false,
    };

    let (pieces, mut received) = mpsc::channel(4);
    let (failed, mut failure) = oneshot::channel();
    // It ends with the process if it still waits for standard input.
    thread::spawn(move || send(&source, to, &pieces).map_err(|error| failed.send(error)));
    let pieces = stream::poll_fn(move |context| received.poll_recv(context));
    let stored = WorkerPool::new(dialer)
        .get(&worker.address)
        .put(pieces)
        .await;
    if let Ok(error) = failure.try_recv() {
        return Err(unreadable(error));
    }
    let stored =
        stored.map_err(|status| entry.failure(error_of(&worker.address, "upload", &status)))?;
    let publish = Op::Publish {
        parent: entry.parent.ino,
        name: entry.name.clone(),
        access: entry.access(0o666),
        content: stored.into_inner().into(),
        mtime_ns: Timestamp::now().as_nanosecond() as i64,
        details: Details::default(),
        replaces,
        key: Some(file.key),
    };
    editor.apply(&entry, publish).await
}

/// The key of the entry, and the version that the upload replaces.
async fn locate(editor: &Editor, entry: &Entry) -> forebay_client::Result<FileRef> {
    let namespace = &editor.namespace;
    let Some(attr) = entry.found else {
        return namespace.new_file(entry.parent.ino, &entry.name).await;
    };
    // What was changed in the under store before this moment is no conflict.
    namespace
        .is_current(&namespace.file_ref(attr.ino, false).await?)
        .await?;
    let present = namespace.file_ref(attr.ino, false).await?;
    namespace.file_to_write(present.id.ino).await
}

fn send(source: &File, to: LocalUpload, pieces: &mpsc::Sender<PutRequest>) -> io::Result<()> {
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
    let mut to = Some(to);
    loop {
        let mut data = Vec::with_capacity(PIECE as usize);
        let is_last = (bar.wrap_read(source.take(PIECE)).read_to_end(&mut data)? as u64) < PIECE;
        let piece = PutRequest {
            to: to.take(),
            data: data.into(),
            is_last,
        };
        if pieces.blocking_send(piece).is_err() || is_last {
            return Ok(());
        }
    }
}
