//! What is known of a file that programs write, beside its content.

use bytes::Bytes;
use forebay_proto::{
    attr::{xattrs_from_wire, xattrs_to_wire},
    v1::DraftRow,
};
use forebay_types::{
    Access, AccessChange, Attr, Code, Details, FileRef, Fingerprint, Ino, MountId, Name, Op,
    SCRATCH_PREFIX, Xattrs,
};

/// A file that programs of this node write, as another process continues with it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct DraftRecord {
    /// The mount that it is in.
    pub mount: MountId,
    /// The size is that of the content; the inode is 0 until the masters know the file.
    pub attr: Attr,
    pub xattrs: Xattrs,
    /// Its directory and name; `None`: it was removed.
    pub place: Option<(Ino, Name)>,
    /// The key in the under store.
    pub key: Bytes,
    /// What the under store has there; `None`: nothing.
    pub stored: Option<Fingerprint>,
    /// The cache has the content as it is: it is copied before it changes.
    pub adopted: bool,
    /// Another program has stored something else under its name, and it has got another one.
    pub conflict: bool,
    /// An upload has begun whose answer is not known, so the under store may have this content or an earlier one.
    pub maybe_stored: bool,
    /// The option `live` applies to it.
    pub is_live: bool,
    /// A program has set its mode, which the under store gets with the content.
    pub has_new_mode: bool,
    /// A program has set its user or group, which the under store gets with the content.
    pub has_new_owner: bool,
}

impl From<DraftRecord> for DraftRow {
    fn from(record: DraftRecord) -> DraftRow {
        let (parent, name) = record.place.unzip();
        DraftRow {
            mount: record.mount.0,
            attr: Some(record.attr.into()),
            xattrs: xattrs_to_wire(&record.xattrs),
            parent: parent.map_or(0, |parent| parent.0),
            name: name.map(|name| name.as_bytes().to_vec().into()),
            key: record.key,
            stored: record.stored.map(Into::into),
            adopted: record.adopted,
            conflict: record.conflict,
            maybe_stored: record.maybe_stored,
            live: record.is_live,
            has_new_mode: record.has_new_mode,
            has_new_owner: record.has_new_owner,
            ..DraftRow::default()
        }
    }
}

impl DraftRecord {
    /// The record of a draft that starts from `file`, whose inode is 0 if it is a new one.
    pub fn new(
        file: FileRef,
        attr: Attr,
        xattrs: Xattrs,
        place: Option<(Ino, Name)>,
    ) -> DraftRecord {
        let is_new = file.id.ino == Ino(0);
        DraftRecord {
            mount: file.mount,
            attr,
            xattrs,
            place,
            key: file.key,
            stored: (!is_new).then_some(file.fingerprint),
            adopted: false,
            conflict: false,
            maybe_stored: false,
            is_live: file.live.is_some(),
            has_new_mode: false,
            has_new_owner: false,
        }
    }

    /// Whether its mount has no under store.
    pub fn is_scratch(&self) -> bool {
        self.key.starts_with(SCRATCH_PREFIX)
    }

    /// The file under the name that it gets after a conflict. `None`: it has no name.
    pub fn beside(&self, is_in_table: bool) -> Option<DraftRecord> {
        let (parent, name) = self.place.as_ref()?;
        // Each attempt finds the same name, and programs cannot give two versions the same time, as they can with `mtime`.
        let copy = name.conflict_copy(self.attr.ctime_ns, is_in_table);
        // The key of a scratch file need not end with its name, and is not used again.
        let dir = self.key.strip_suffix(name.as_bytes()).unwrap_or(&self.key);
        Some(DraftRecord {
            key: [dir, copy.as_bytes()].concat().into(),
            place: Some((*parent, copy)),
            stored: None,
            conflict: true,
            ..self.clone()
        })
    }

    /// The operation that gives its name a content.
    pub fn publication(
        &self,
        content: Fingerprint,
        replaces: Option<Fingerprint>,
    ) -> crate::Result<Op> {
        let removed = || crate::Error::new(Code::Internal, "a removed file cannot be published");
        let (parent, name) = self.place.clone().ok_or_else(removed)?;
        Ok(Op::Publish {
            parent,
            name,
            access: Access {
                mode: self.attr.mode,
                uid: self.attr.uid,
                gid: self.attr.gid,
            },
            content,
            mtime_ns: self.attr.mtime_ns,
            details: self.details(),
            replaces,
            key: Some(self.key.clone()),
        })
    }

    /// What the masters keep of the file beside its permissions and modification time.
    pub fn details(&self) -> Details {
        let mut details = Details::of(&self.attr, self.xattrs.clone());
        // After a conflict, the other version may have the same number.
        details.serial = details.serial.filter(|_| !self.conflict);
        if details.serial.is_none() {
            // Without both, the file would pass for that of an outside writer.
            details.ctime_ns = Some(self.attr.ctime_ns);
        }
        details
    }

    /// The mode and owner for an upload. A file that exists keeps those of the store, unless a program has set others: the
    /// mount may show something else.
    pub fn access_change(&self, is_new: bool) -> AccessChange {
        let has_owner = is_new || self.has_new_owner;
        AccessChange {
            mode: (is_new || self.has_new_mode).then_some(self.attr.mode),
            uid: has_owner.then_some(self.attr.uid),
            gid: has_owner.then_some(self.attr.gid),
            is_default_group: is_new && !self.has_new_owner,
        }
    }

    /// `None`: the row is damaged.
    pub fn read(row: DraftRow) -> Option<DraftRecord> {
        let place = match row.name {
            Some(name) => Some((Ino(row.parent), Name::new(name).ok()?)),
            None => None,
        };
        Some(DraftRecord {
            mount: MountId(row.mount),
            attr: row.attr?.into(),
            xattrs: xattrs_from_wire(row.xattrs).ok()?,
            place,
            key: row.key,
            stored: row.stored.map(Into::into),
            adopted: row.adopted,
            conflict: row.conflict,
            maybe_stored: row.maybe_stored,
            is_live: row.live,
            has_new_mode: row.has_new_mode,
            has_new_owner: row.has_new_owner,
        })
    }
}
