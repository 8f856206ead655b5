//! What a process leaves of a volume to its successor: the descriptor of the mount, and a memory file with the volume's
//! settings and its open inodes.

use crate::{
    fs::{draft_log::DraftLog, nodes::Settings},
    inodes::handover_table::ROWS,
    keeper::{KeeperClient, REQUESTS},
    mounter::Mounter,
};
use anyhow::Context as _;
use forebay_proto::v1::{HandoverRecord, Volume};
use prost::Message;
use rustix::fs::{MemfdFlags, memfd_create};
use std::{fs::File, io, os::unix::fs::FileExt, path::PathBuf};
use tonic::Status;

/// A volume that waits for a successor.
pub(super) struct Handover {
    /// As it was asked for.
    pub(super) volume: Volume,
    /// What the kernel supports, as it reported to the first process that served the mount; 0: no process has.
    pub(super) capabilities: u64,
    /// The `fsGroup`.
    pub(super) group: Option<u32>,
    /// The kernel opens files without asking.
    pub(super) skips_opens: bool,
    /// The mount.
    pub(super) device: File,
    /// The record, and the table of open inodes.
    pub(super) file: File,
    /// The predecessor has recorded its requests, because the kernel cannot repeat them.
    pub(super) has_requests: bool,
    /// Why this version cannot continue with what the predecessor has left.
    pub(super) obstacle: Option<String>,
}

impl Handover {
    /// What a predecessor left.
    pub(super) fn open(keeper: &KeeperClient, id: &str) -> anyhow::Result<Handover> {
        let [device, file] = keeper_names(id).map(|name| keeper.get(&name));
        let device = device?.context("no mount")?;
        let file = file?.context("no record")?;
        let file = File::from(file);
        let HandoverRecord {
            volume,
            capabilities,
            group,
            skips_opens,
        } = read(&file)?;
        anyhow::ensure!(capabilities != 0, "it was never served");
        let volume = volume.unwrap_or_default();
        let is_unknown = volume.writable && has_unknown_writes(keeper, id)?;
        Ok(Handover {
            obstacle: is_unknown.then(|| UNKNOWN_WRITES.to_owned()),
            volume,
            capabilities,
            group,
            skips_opens,
            device: device.into(),
            has_requests: keeper.get(&format!("{REQUESTS}/{id}"))?.is_some(),
            file,
        })
    }

    /// Unmounts it. Programs that still read get an error.
    pub(super) async fn end(self, mounter: &Mounter) -> Result<(), Status> {
        let at = PathBuf::from(&self.volume.mount_point);
        tracing::info!(
            volume = self.volume.id,
            at = self.volume.mount_point,
            "unmounting a volume that was not taken over yet"
        );
        let ended = mounter.unmount(&at).await;
        ended
            .map(drop)
            .map_err(|error| Status::internal(error.to_string()))
    }

    /// Leaves it with the keeper.
    pub(super) async fn leave_with(&self, keeper: &KeeperClient) -> io::Result<()> {
        let device = self.device.try_clone()?;
        let file = self.file.try_clone()?;
        let [device_name, file_name] = keeper_names(&self.volume.id);
        // The mount last: without it, the file is useless.
        keeper.put(&file_name, file.into()).await;
        keeper.put(&device_name, device.into()).await;
        Ok(())
    }
}

const UNKNOWN_WRITES: &str = "an old FUSE host has opened its files for writing: run Forebay 0.5 on this node until they are closed, or stop the pods that use the volume";

/// Whether a writable volume has state that this version does not read: no settings, queued writes, or files that the
/// kernel writes by itself.
fn has_unknown_writes(keeper: &KeeperClient, id: &str) -> io::Result<bool> {
    let file = |purpose| io::Result::Ok(keeper.get(&format!("{purpose}/{id}"))?.map(File::from));
    let settings = file("nodes")?.and_then(|nodes| Settings::read(&nodes));
    let queue = file("queue")?.map(|queue| queue.metadata()).transpose()?;
    let has_passthrough = file("drafts")?.map(DraftLog::has_passthrough).transpose()?;
    Ok(settings.is_none() || queue.is_some_and(|it| it.len() > 0) || has_passthrough == Some(true))
}

/// What the names of mounts start with at the keeper.
pub(super) const DEVICE_PREFIX: &str = "device/";

/// Names under which the keeper has the mount of a volume, and its memory file.
fn keeper_names(id: &str) -> [String; 2] {
    [format!("{DEVICE_PREFIX}{id}"), format!("handover/{id}")]
}

/// A new memory file.
pub(super) fn create(record: &HandoverRecord) -> io::Result<File> {
    let file = File::from(memfd_create("forebay-volume", MemfdFlags::CLOEXEC)?);
    file.set_len(ROWS)?;
    write(&file, record)?;
    Ok(file)
}

/// Writes the record, in front of the table of open inodes.
pub(super) fn write(file: &File, record: &HandoverRecord) -> io::Result<()> {
    let text = record.encode_to_vec();
    if text.len() as u64 + 4 > ROWS {
        return Err(io::Error::other("the settings of the volume are too long"));
    }
    let length = (text.len() as u32).to_ne_bytes();
    file.write_all_at(&[&length[..], &text].concat(), 0)
}

fn read(file: &File) -> io::Result<HandoverRecord> {
    let mut length = [0; 4];
    file.read_exact_at(&mut length, 0)?;
    let length = u32::from_ne_bytes(length) as usize;
    if length as u64 > ROWS {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut text = vec![0; length];
    file.read_exact_at(&mut text, 4)?;
    HandoverRecord::decode(&text[..]).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_reads_back() {
        let mut record = HandoverRecord {
            group: Some(1),
            volume: Some(Volume {
                id: "x".to_owned(),
                ..Volume::default()
            }),
            capabilities: 0,
            skips_opens: true,
        };
        let file = create(&record).unwrap();
        assert_eq!(read(&file).unwrap(), record);
        record.capabilities = 1 << 37;
        write(&file, &record).unwrap();
        assert_eq!(read(&file).unwrap(), record);
    }
}
