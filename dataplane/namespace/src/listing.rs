//! What listings have for clients that open cached files without asking again (`docs/internals/reading.md`).

use crate::{error::Result, sync::Asker, tree::Namespace};
use forebay_meta::{DirEntry, Tagged};
use forebay_types::{FileRef, Ino, Media, MountId, Name, Tag, caching::media, strict::Scope};
use forebay_ufs::settings_digest;

/// Most references in one answer: each may cost a signature.
const MAX_FILES: usize = 64;

/// See the fields of [`ReadDirResponse`](forebay_proto::v1::ReadDirResponse).
#[derive(Clone, Copy)]
pub struct Setting {
    pub mount: MountId,
    pub is_in_memory: bool,
    pub digest: u64,
    /// Not while a rename is changing the keys, nor for files that are no objects.
    pub has_tags: bool,
}

impl Namespace {
    pub fn setting(&self, dir: Ino) -> Result<Setting> {
        let meta = self.meta();
        let Some((mount, row)) = meta
            .dir_state(dir)?
            .and_then(|state| Some((state.mount?, meta.mount(state.mount?)?)))
        else {
            return Ok(Setting {
                mount: MountId(0),
                is_in_memory: false,
                digest: 1,
                has_tags: false,
            });
        };
        let has_tags = !row.spec.is_scratch()
            && meta
                .renames()
                .iter()
                .all(|(_, rename)| rename.mount != mount);
        Ok(Setting {
            mount,
            is_in_memory: media(&row.spec) == Ok(Media::MEMORY),
            digest: (settings_digest(&row.spec, None) ^ u64::from(has_tags)).max(1),
            has_tags,
        })
    }

    /// The answers that programs in mounts must not get from a cached listing of a directory.
    pub fn scope(&self, dir: Ino) -> Result<Scope> {
        self.sync().scope(dir, Asker::Mount)
    }

    /// Whether the option `markers` names one of these entries. Clients do not know that, so they must not cache the listing.
    pub fn has_named_marker<'a>(
        &self,
        dir: Ino,
        mut names: impl Iterator<Item = &'a Name>,
    ) -> Result<bool> {
        let state = self.meta().dir_state(dir)?;
        let markers = state.and_then(|state| self.sync().named_markers(&state));
        Ok(markers.is_some_and(|is_marker| names.any(|name| is_marker(name.as_bytes()))))
    }

    /// A part of a directory. Live files get no tag, because only their references say what they continue. Blocks on disks.
    pub fn read_tagged(
        &self,
        dir: Ino,
        after: Option<&Name>,
        limit: usize,
        mount: MountId,
    ) -> forebay_meta::Result<Vec<(Name, Tagged)>> {
        let live = self.live.files(self.meta(), mount);
        self.meta().read_tagged(dir, after, limit, |file| {
            live.as_ref().is_none_or(|live| !live.contains(&file.key))
        })
    }

    /// The tags of entries with references, and the [`Setting::digest`] of their directory.
    pub(crate) fn tags(&self, dir: Ino, entries: &[DirEntry]) -> Result<(Vec<Option<Tag>>, u64)> {
        let setting = self.setting(dir)?;
        let live = self.live.files(self.meta(), setting.mount);
        let files = entries.iter().map(|entry| {
            entry.file.as_ref().filter(|file| {
                setting.has_tags && live.as_ref().is_none_or(|live| !live.contains(&file.key))
            })
        });
        Ok((
            files.map(|file| file.map(FileRef::tag)).collect(),
            setting.digest,
        ))
    }

    /// Some entries with their references, as far as they are known.
    pub fn files_after(&self, dir: Ino, after: Option<&Name>) -> Result<Vec<DirEntry>> {
        let mut entries = self
            .meta()
            .entries_after(dir, after, MAX_FILES)?
            .unwrap_or_default();
        self.sign(entries.iter_mut().filter_map(|entry| entry.file.as_mut()));
        Ok(entries)
    }
}
