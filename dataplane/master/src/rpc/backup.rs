//! Sends backups: makes a checkpoint, then sends the files that the client asks for. The checkpoint lives as
//! long as the stream.

use crate::backup::checkpoint::Checkpoint;
use bytes::Bytes;
use forebay_meta::Meta;
use forebay_namespace::error::{Error, Result, blocking};
use forebay_proto::v1::{BackupRequest, BackupResponse, backup_response::What};
use forebay_service::Shutdown;
use forebay_types::Code;
use std::{
    fs::File,
    io::{self, Read},
    sync::Arc,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

const PIECE: u64 = 1 << 20;

const WAITING: usize = 4;

type Answer = std::result::Result<BackupResponse, Status>;
type Sender = mpsc::Sender<Answer>;

pub(super) type Answers = ReceiverStream<Answer>;

/// Serves a backup; `shutdown` owns the task.
pub(super) fn serve(
    checkpoint: Checkpoint,
    meta: Arc<Meta>,
    asked: Streaming<BackupRequest>,
    shutdown: &Shutdown,
) -> Answers {
    let (answers, stream) = mpsc::channel(WAITING);
    shutdown.spawn(async move {
        if let Err(error) = send(checkpoint, meta, asked, &answers).await {
            // The client may be gone.
            let _ = answers.send(Err(error.into())).await;
        }
    });
    ReceiverStream::new(stream)
}

async fn send(
    checkpoint: Checkpoint,
    meta: Arc<Meta>,
    mut asked: Streaming<BackupRequest>,
    answers: &Sender,
) -> Result<()> {
    let (checkpoint, manifest) = checkpoint.write(meta).await?;
    let items = manifest.files.clone();
    let text = serde_json::to_vec(&manifest)
        .map_err(|error| Error::new(Code::Internal, error.to_string()))?;
    if !tell(answers, What::Manifest(text.into())).await {
        return Ok(());
    }
    let gone = |status: Status| Error::new(Code::Unavailable, status.message());
    while let Some(BackupRequest { file }) = asked.message().await.map_err(gone)? {
        let item = items.iter().find(|item| item.name == file).ok_or_else(|| {
            Error::new(
                Code::InvalidArgument,
                format!("the backup has no file '{file}'"),
            )
        })?;
        let path = checkpoint.dir.join(&item.name);
        let opened = blocking(move || File::open(path)).await?;
        let mut file = opened.map_err(|error| broken(&error))?;
        loop {
            let (back, piece) = blocking(move || {
                let piece = piece(&mut file);
                (file, piece)
            })
            .await?;
            let piece = piece.map_err(|error| broken(&error))?;
            if piece.is_empty() {
                break;
            }
            file = back;
            if !tell(answers, What::Data(piece)).await {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Returns whether the client is still there.
async fn tell(answers: &Sender, what: What) -> bool {
    let answer = BackupResponse { what: Some(what) };
    answers.send(Ok(answer)).await.is_ok()
}

fn piece(file: &mut File) -> io::Result<Bytes> {
    let mut piece = Vec::new();
    file.take(PIECE).read_to_end(&mut piece)?;
    Ok(piece.into())
}

fn broken(error: &io::Error) -> Error {
    Error::new(
        Code::Internal,
        format!("cannot read the checkpoint: {error}"),
    )
}
