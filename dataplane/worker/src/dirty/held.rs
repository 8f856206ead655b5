//! Dirty files that the masters know. The leader has them uploaded, and says when they can go.

use super::{
    Dirty, id_of, is_owned,
    table::{Entry, Sharing, random_id},
};
use bytes::Bytes;
use forebay_client::{
    DraftRecord, Error, Hold, Master, Result, Upload,
    call::{after_renames, error_of},
};
use forebay_proto::{
    MAX_COLLECTED,
    v1::{
        EnterRequest, PendingFile, TraceRequest,
        trace_request::Content,
        trace_response::{File as TracedFile, Trace},
    },
};
use forebay_types::{Code, Fingerprint, ScratchContent, WorkerId};
use std::{fs::File, sync::Arc, time::Instant};

impl Dirty {
    /// What the masters know of the content of each entry. They give a file the copy of a lost worker's content.
    pub(super) async fn trace(&self, entries: &[Entry]) -> Result<Vec<Trace>> {
        let own = self.sources.own;
        let mut traces = Vec::new();
        for entries in entries.chunks(MAX_COLLECTED) {
            let none = || Error::new(Code::Unavailable, "the worker is starting");
            let master = self.master.get().ok_or_else(none)?;
            let content = |entry: &Entry| {
                let on = |worker| ScratchContent {
                    worker,
                    mount: self.drafts.present(entry.mount()),
                    id: entry.row.content,
                };
                let origin = WorkerId(entry.row.origin);
                Content {
                    name: Some(on(if entry.row.is_replica { origin } else { own }).into()),
                    original: (origin != own && !entry.row.is_replica).then(|| on(origin).into()),
                }
            };
            let request = TraceRequest {
                worker: own.0,
                cluster: self.sources.view().topology.cluster.clone(),
                contents: entries.iter().map(content).collect(),
            };
            let answer = master.write_back().trace(request).await;
            let answer = answer.map_err(|status| error_of(&master.address(), "trace", &status))?;
            traces.extend(answer.into_inner().traces);
        }
        Ok(traces)
    }

    /// The entries of this node of which the masters know nothing. The records of the others follow their files.
    pub(super) async fn unpublished(&self, entries: Vec<Entry>) -> Result<Vec<Entry>> {
        let (named, mut unknown): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|it| it.row.content != 0);
        let traces = self.trace(&named).await?;
        for (entry, trace) in named.into_iter().zip(traces) {
            match trace.file {
                Some(file) => self.follow(&entry, file).await?,
                // The collector deletes it, unless it is a copy that no file has got.
                None if trace.is_obsolete && entry.row.origin == self.sources.own.0 => {}
                None => unknown.push(entry),
            }
        }
        unknown.sort_by_key(|entry| (entry.row.since_ns, entry.row.number));
        Ok(unknown)
    }

    /// Keeps a record true, for the case that the masters lose their state.
    async fn follow(&self, entry: &Entry, file: TracedFile) -> Result<()> {
        let is_true = entry.row.file.as_ref().is_some_and(|own| {
            (own.parent, &own.key, &own.stored) == (file.parent, &file.key, &file.stored)
        });
        if is_true || entry.uploaded.is_some() {
            return Ok(());
        }
        let Some(content) = self.open(entry).await? else {
            return Ok(());
        };
        if let Some(entry) = self.table.lock().current(entry) {
            entry.edits = None;
        }
        let change = |row: &mut PendingFile| {
            if let Some(own) = &mut row.file {
                // It no longer continues the file that the store has there.
                own.has_new_mode = true;
                own.has_new_owner = true;
                own.parent = file.parent;
                own.name = Some(file.name);
                own.key = file.key;
                own.stored = file.stored;
            }
        };
        self.amend(&content, change).await.map(drop)
    }

    /// Makes an orphan a held file like any other. `false`: the masters refuse that, so it has to be uploaded.
    pub(super) async fn enter(
        &self,
        master: &Master,
        (orphan, content): (&Entry, &Arc<File>),
        record: DraftRecord,
    ) -> Result<bool> {
        let name = ScratchContent {
            worker: self.sources.own,
            mount: record.mount,
            id: orphan.row.content,
        };
        let request = EnterRequest {
            cluster: self.sources.view().topology.cluster.clone(),
            content: Some(name.into()),
            size: orphan.size,
            file: Some(record.into()),
        };
        let ask = || {
            let mut client = master.write_back();
            let request = request.clone();
            async move { client.enter(request).await }
        };
        let file = match after_renames(|| master.retrying("publish", ask)).await {
            Err(error) if error.code.is_transient() => return Err(error),
            Err(_) => return Ok(false),
            Ok(file) => file.into_inner(),
        };
        self.amend(content, |row| row.file = Some(file)).await?;
        if let Some(entry) = self.table.lock().current(orphan) {
            entry.is_orphan = false;
            entry.error = None;
        }
        Ok(true)
    }

    /// Makes a replica a file of this worker, which it then offers to the masters.
    pub(super) async fn adopt(&self, replica: &Entry) -> Result<()> {
        let Some(content) = self.open(replica).await? else {
            return Ok(());
        };
        if self.require_intact(replica, &content).await? {
            self.amend(&content, |row| row.is_replica = false).await?;
        }
        Ok(())
    }

    /// Sets a file aside that differs from its other copies: after a power cut, its size can be right although its bytes are
    /// not. Returns whether it stays.
    pub(super) async fn require_intact(&self, entry: &Entry, content: &Arc<File>) -> Result<bool> {
        let row = &entry.row;
        let has_copies =
            row.is_replica || !row.holders.is_empty() && (row.content == 0 || row.digest.is_some());
        if !has_copies || row.is_durable || Some(self.digest(content).await?) == row.digest {
            return Ok(true);
        }
        let why = "it differs from its other copies, which will be stored";
        self.set_aside(entry, why, true).await.map(|()| false)
    }

    /// What the under store needs to get a held content under a key. `Corrupt`: this worker no longer has it.
    pub(crate) async fn to_upload(
        &self,
        name: ScratchContent,
        key: Bytes,
        replaces: Option<Fingerprint>,
    ) -> Result<(Arc<File>, Upload)> {
        let gone = || Error::new(Code::Corrupt, "its worker has lost the content");
        let entry = self.table.lock().share(name.id).cloned().ok_or_else(gone)?;
        let content = self.open(&entry).await?.ok_or_else(gone)?;
        let record = entry
            .row
            .file
            .and_then(DraftRecord::read)
            .ok_or_else(gone)?;
        let is_edit = replaces.is_some() && (&record.key, &record.stored) == (&key, &replaces);
        let to = Upload {
            mount: name.mount,
            key,
            replaces,
            is_streamed: false,
            is_exclusive: false,
            edits: entry.edits.filter(|_| is_edit),
            access: record.access_change(!is_edit),
        };
        Ok((content, to))
    }

    /// Deletes a content that no file has any more. `false`: its writer may be about to reclaim it.
    pub(crate) async fn release(&self, name: ScratchContent) -> Result<bool> {
        let Some(entry) = self.table.lock().held(name.id).cloned() else {
            return Ok(true);
        };
        let Some(content) = self.open(&entry).await? else {
            return Ok(true);
        };
        let is_wanted = entry.size > Hold::REUSED_ABOVE && is_owned(&content);
        if let Some(entry) = self.table.lock().current(&entry) {
            match entry.sharing {
                Sharing::Nobody if is_wanted => entry.sharing = Sharing::Replaced(Instant::now()),
                Sharing::Replaced(at) if is_wanted && at.elapsed() < Hold::REUSED_WITHIN => {}
                _ if entry.sharing == Sharing::Reclaimed || entry.row.content != name.id => {
                    return Ok(true);
                }
                _ => entry.sharing = Sharing::Read,
            }
            if entry.sharing != Sharing::Read {
                return Ok(false);
            }
        }
        self.forget_draft(content).await.map(|()| true)
    }

    /// See [`forebay_client::LocalWriter::reclaim_draft`]. Without a name, no worker would store it.
    pub(crate) async fn reclaim(&self, content: Arc<File>) -> Result<bool> {
        match self.table.lock().entries.get_mut(&id_of(&content)?) {
            Some(entry) if matches!(entry.sharing, Sharing::Nobody | Sharing::Replaced(_)) => {
                entry.sharing = Sharing::Reclaimed;
            }
            _ => return Ok(false),
        }
        let unname = |row: &mut PendingFile| {
            row.content = random_id().max(1);
            row.file.iter_mut().for_each(|file| file.name = None);
        };
        self.amend(&content, unname).await
    }
}
