//! The calls that a [`SocketWorker`] sends.

use super::{OPEN, SocketWorker, pack};
use crate::{
    Changes, DraftRecord, Ensured, Hold, Homes, Keep, LeaseEvent, LeaseId, LocalFile, LocalReader,
    LocalWorker, LocalWriter, Opened, Reservation, Result, StreamEvent, Upload, is_in_memory,
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_ahead::Guess;
use forebay_proto::v1::{
    DraftRow, LocalEnsure, LocalForget, LocalIdentify, LocalLoad, LocalOpen, LocalPut,
    LocalPutAhead, LocalReclaim, LocalRescue, LocalReserve, LocalSendAhead, LocalStream,
    LocalSuccessor, LocalSync, LocalTagged, local_request::Call,
};
use forebay_types::{Code, FileId, FileRef, Fingerprint, MountId, Tag, WorkerId, object::Receipt};
use std::{
    ffi::OsString, fs::File, ops::Range, os::unix::ffi::OsStringExt, path::PathBuf, sync::Arc,
    time::Duration,
};
use tokio::{sync::mpsc, time::timeout};

/// Files in a packet: keys have up to 1 KiB.
const FILES: usize = 32;

/// Reopened files are reported when there are this many.
const REUSES: usize = 256;

/// How long the worker may take to find space on a disk: longer than it waits for eviction.
const RESERVE: Duration = Duration::from_secs(15);

impl SocketWorker {
    async fn ask_for_range(
        &self,
        lease: LeaseId,
        range: Range<u64>,
        verify: bool,
    ) -> Result<Ensured> {
        let call = Call::Ensure(LocalEnsure {
            lease: self.worker_lease(lease)?,
            offset: range.start,
            length: range.end.saturating_sub(range.start),
            verify,
        });
        match self.call(call, None).await {
            Ok(_) => Ok(Ensured::Present),
            // The protocol has no other value for "not cached".
            Err(error) if error.code == Code::NoSpace => Ok(Ensured::NotCached),
            Err(error) => Err(error),
        }
    }
}

#[async_trait]
impl LocalWorker for SocketWorker {
    async fn id(&self) -> Result<WorkerId> {
        let answer = timeout(OPEN, self.call(Call::Identify(LocalIdentify {}), None)).await;
        let (response, _) = answer.map_err(|_| self.failed("not responding"))??;
        Ok(WorkerId(response.worker))
    }
}

#[async_trait]
impl LocalReader for SocketWorker {
    async fn open(&self, file: &FileRef) -> Result<LocalFile> {
        self.open_by(Call::Open(LocalOpen {
            file: Some(file.clone().into()),
            may_stream: false,
        }))
        .await
    }

    async fn open_or_refer(&self, file: &FileRef) -> Result<Opened> {
        self.require_responsive()?;
        self.ask_to_open(Call::Open(LocalOpen {
            file: Some(file.clone().into()),
            may_stream: true,
        }))
        .await
    }

    fn count_streamed(&self, file: &FileRef, bytes: u64) {
        let key = (file.mount.0, file.place().clone());
        *self.streamed.lock().entry(key).or_default() += bytes;
        self.has_reused.notify_one();
    }

    async fn open_tagged(&self, id: FileId, tag: Tag) -> Result<LocalFile> {
        self.require_responsive()?;
        self.open_by(Call::OpenTagged(LocalTagged {
            file: Some(id.into()),
            tag: tag.0.get(),
        }))
        .await
    }

    async fn ensure(&self, lease: LeaseId, range: Range<u64>) -> Result<Ensured> {
        self.ask_for_range(lease, range, false).await
    }

    async fn ensure_intact(&self, lease: LeaseId, range: Range<u64>) -> Result<Ensured> {
        self.ask_for_range(lease, range, true).await
    }

    async fn read(&self, file: &FileRef, range: Range<u64>) -> Result<Bytes> {
        self.remote.read(file, range).await
    }

    fn release(&self, lease: LeaseId) {
        let Ok(lease) = self.worker_lease(lease) else {
            return;
        };
        let socket = {
            let mut connection = self.connection.lock();
            connection.leases.remove(&lease);
            connection.socket.clone()
        };
        if let Some(socket) = socket {
            // A broken connection ends the lease anyway.
            self.tell(socket, Call::Release(lease));
        }
    }

    fn reuse(&self, lease: LeaseId) {
        let count = {
            let mut reused = self.reused.lock();
            reused.push(lease);
            reused.len()
        };
        match count {
            1 => self.has_reused.notify_one(),
            REUSES.. => self.report_reuses(),
            _ => {}
        }
    }

    fn load_ahead(&self, files: Vec<FileRef>, guess: Guess) {
        let Some(socket) = self.connection.lock().socket.clone() else {
            return;
        };
        for files in files.chunks(FILES) {
            self.tell(socket.clone(), Call::LoadAhead(load_of(files, guess)));
        }
    }

    async fn load_or_refer(&self, files: Vec<FileRef>) -> Vec<(FileRef, Homes)> {
        let mut referred = Vec::new();
        for batch in files.chunks(FILES) {
            let call = self.call(Call::LoadOrRefer(load_of(batch, Guess::Hint)), None);
            match timeout(OPEN, call).await {
                Ok(Ok((mut response, _))) => {
                    referred.extend((0..).zip(batch).filter_map(|(at, file)| {
                        let homes = response.referred.remove(&at)?.try_into().ok()?;
                        Some((file.clone(), homes))
                    }));
                }
                Ok(Err(_)) | Err(_) => break,
            }
        }
        referred
    }

    fn take_events(&self) -> Option<mpsc::Receiver<LeaseEvent>> {
        self.taken.lock().take()
    }
}

#[async_trait]
impl LocalWriter for SocketWorker {
    async fn create_spill(&self, mount: MountId) -> Result<File> {
        let (_, fd) = timeout(OPEN, self.call(Call::Spill(mount.0), None))
            .await
            .map_err(|_| self.failed("not responding"))??;
        fd.map(File::from)
            .ok_or_else(|| self.failed("the response has no file descriptor"))
    }

    async fn create_draft(&self, mount: MountId) -> Result<File> {
        let (_, fd) = self.call_again(Call::Draft(mount.0), None).await?;
        let fd = fd.ok_or_else(|| self.failed("a new file has no file descriptor"))?;
        Ok(fd.into())
    }

    async fn stream(&self, content: Arc<File>, event: StreamEvent) -> Result<bool> {
        let call = Call::Stream(match event {
            StreamEvent::Written { mount, key, range } => LocalStream {
                mount: mount.0,
                key,
                start: range.start,
                end: range.end,
            },
            StreamEvent::Aborted => LocalStream::default(),
        });
        let answer = timeout(OPEN, self.call(call, Some(&content))).await;
        let (response, _) = answer.map_err(|_| self.failed("not responding"))??;
        Ok(!response.is_declined)
    }

    async fn upload(&self, content: Arc<File>, to: Upload) -> Result<Fingerprint> {
        Ok(self.store(Call::Upload(to.into()), &content).await?.content)
    }

    async fn put(&self, content: Arc<File>, to: LocalPut) -> Result<Receipt> {
        self.store(Call::Put(to), &content).await
    }

    async fn keep_draft(&self, content: Arc<File>, keep: Keep) -> Result<Option<Hold>> {
        let answer = match self
            .call_again(Call::Hold(keep.into()), Some(&content))
            .await
        {
            // During an upgrade, files go straight to the store.
            Err(error) if error.code == Code::Unsupported => return Ok(None),
            answer => answer?.0,
        };
        Ok(answer.held.map(|content| Hold {
            content: content.into(),
            is_safe: answer.is_kept,
        }))
    }

    async fn reclaim_draft(&self, content: Arc<File>) -> Result<bool> {
        let call = Call::Reclaim(LocalReclaim {});
        Ok(self.call(call, Some(&content)).await?.0.is_kept)
    }

    async fn sync_draft(&self, content: Arc<File>) -> Result<bool> {
        match self
            .call_again(Call::Sync(LocalSync {}), Some(&content))
            .await
        {
            Err(error) if error.code == Code::Unsupported => Ok(true),
            answer => Ok(answer?.0.is_kept),
        }
    }

    async fn send_ahead(&self, content: Arc<File>, mount: MountId, changes: Changes) -> bool {
        self.offer(
            Call::SendAhead(LocalSendAhead {
                mount: mount.0,
                changes: Some(changes.into()),
            }),
            &content,
        )
        .await
    }

    fn end_series(&self, series: u64) {
        let socket = self.connection.lock().socket.clone();
        if let Some(socket) = socket {
            self.tell(socket, Call::EndSeries(series));
        }
    }

    async fn put_ahead(&self, content: Arc<File>, progress: LocalPutAhead) -> bool {
        self.offer(Call::PutAhead(progress), &content).await
    }

    async fn forget_draft(&self, content: Arc<File>) -> Result<()> {
        self.call_again(Call::Forget(LocalForget {}), Some(&content))
            .await
            .map(drop)
    }

    async fn check_successor(&self, lost: MountId, present: MountId) -> Result<()> {
        let call = Call::Successor(LocalSuccessor {
            lost: lost.0,
            present: present.0,
        });
        self.call_again(call, None).await.map(drop)
    }

    async fn make_room(&self, content: Arc<File>, bytes: u64) -> Result<()> {
        self.call_again(Call::MakeRoom(bytes), Some(&content))
            .await
            .map(drop)
    }

    async fn reserve(&self, content: Arc<File>, wanted: Reservation) -> Result<u64> {
        let call = Call::Reserve(LocalReserve {
            start: wanted.range.start,
            end: wanted.range.end,
            ahead: wanted.ahead,
        });
        let answer = if is_in_memory(&content) {
            self.call_again(call, Some(&content)).await
        } else {
            match timeout(RESERVE, self.call(call, Some(&content))).await {
                Ok(Err(error)) if error.code != Code::Unavailable => Err(error),
                Ok(Ok(answer)) => Ok(answer),
                // Programs write on while the worker is replaced.
                Ok(Err(_)) | Err(_) => return Ok(wanted.ahead),
            }
        };
        answer.map(|(response, _)| response.ahead)
    }

    async fn adopt(&self, content: Arc<File>, file: &FileRef) -> Result<()> {
        let call = Call::Adopt(file.clone().into());
        self.call(call, Some(&content)).await.map(drop)
    }

    async fn rescue(
        &self,
        content: Arc<File>,
        record: DraftRecord,
        reason: String,
    ) -> Result<PathBuf> {
        let file = DraftRow::from(record);
        let call = Call::Rescue(LocalRescue {
            file: Some(file),
            reason,
        });
        let (response, _) = self.call_again(call, Some(&content)).await?;
        Ok(OsString::from_vec(response.path.into()).into())
    }
}

impl SocketWorker {
    /// Whether the worker accepts a call that only saves time.
    async fn offer(&self, call: Call, content: &File) -> bool {
        matches!(timeout(OPEN, self.call(call, Some(content))).await, Ok(Ok((response, _))) if !response.is_declined)
    }

    async fn open_by(&self, call: Call) -> Result<LocalFile> {
        match self.ask_to_open(call).await? {
            Opened::Here(file) => Ok(file),
            Opened::Elsewhere(_) => Err(self.failed("it has not opened the file")),
        }
    }

    async fn ask_to_open(&self, call: Call) -> Result<Opened> {
        // If misses overtook hits, eviction would take the cached files for unused, and replace them.
        let has_hits = !self.reused.lock().is_empty();
        if has_hits {
            self.report_reuses();
        }
        let epoch = self.connection.lock().epoch;
        let answer = timeout(OPEN, self.call(call, None)).await;
        let (response, fd) = answer.map_err(|_| self.fell_silent())??;
        if let Some(homes) = response.homes {
            let homes = Homes::try_from(homes).map_err(|why| self.failed(&why))?;
            return Ok(Opened::Elsewhere(homes));
        }
        let fd = fd.ok_or_else(|| self.failed("the response to open has no file descriptor"))?;
        let lease = pack(epoch, response.lease);
        Ok(Opened::Here(LocalFile {
            lease,
            file: Arc::new(File::from(fd)),
            whole: response.whole,
            mount: MountId(response.mount),
        }))
    }
}

fn load_of(files: &[FileRef], guess: Guess) -> LocalLoad {
    LocalLoad {
        files: files.iter().cloned().map(Into::into).collect(),
        guess: guess as u32,
    }
}
