//! Adds copies to the tree, with the attributes of their originals.

use crate::{
    change::{Intent, Outcome},
    error::{Error, Result},
    jobs::Context,
    reserved::{require_outside_feed, require_renamed},
};
use bytes::Bytes;
use forebay_meta::Reply;
use forebay_types::{Access, Attr, Code, FileKind, Fingerprint, Ino, MountId, MountSpec, Name, Op};
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// While a directory is claimed, or being renamed.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A directory to which names may be added.
pub(crate) struct Destination<'a> {
    context: &'a Context,
    pub(crate) dir: Ino,
    /// An index that the journal had reached before anything was uploaded.
    since: u64,
    pub(crate) mount: MountId,
    pub(crate) spec: Arc<MountSpec>,
}

/// Whether a file looks like what [`Destination::publish`] has made of an original.
pub(crate) fn is_copy(copy: &Attr, original: &Attr) -> bool {
    (copy.kind, copy.size, copy.mtime_ns) == (original.kind, original.size, original.mtime_ns)
}

/// The directory with a name, which is created if it is missing.
pub(crate) async fn make_directory(
    context: &Context,
    parent: Ino,
    name: Name,
    access: Access,
) -> Result<Ino> {
    match context.namespace.lookup(parent, &name).await?.0 {
        Some(found) if found.kind == FileKind::Directory => Ok(found.ino),
        Some(_) => Err(Error::new(
            Code::NotDirectory,
            format!("the target has a file '{name}' where a directory is needed"),
        )),
        None => {
            Destination::new(context, parent)?;
            let op = Op::Mkdir {
                parent,
                name,
                access,
            };
            loop {
                let op = op.clone();
                match context.through.submit(Intent::Op { op, since: 0 }).await {
                    Err(error) if error.code == Code::Renaming => sleep(RETRY_INTERVAL).await,
                    made => return Ok(created(made?)?.ino),
                }
            }
        }
    }
}

fn created(outcome: Outcome) -> Result<Attr> {
    match outcome.reply() {
        Reply::Attr(attr) => Ok(attr),
        _ => Err(Error::new(Code::Internal, "a new inode has no attributes")),
    }
}

/// The mount of a directory, if its names may be changed.
pub(super) fn writable_mount(context: &Context, dir: Ino) -> Result<(MountId, Arc<MountSpec>)> {
    let mount = context.through.directory(dir)?.mount;
    let mount = mount.and_then(|id| Some((id, context.namespace.meta().mount(id)?.spec)));
    let mount = mount.filter(|(_, spec)| spec.is_writable() || spec.is_scratch());
    mount.ok_or_else(|| {
        Error::new(
            Code::ReadOnly,
            "no writable store is mounted at the directory: use write=through",
        )
    })
}

impl Destination<'_> {
    pub(crate) fn new(context: &Context, dir: Ino) -> Result<Destination<'_>> {
        let (mount, spec) = writable_mount(context, dir)?;
        let meta = context.namespace.meta();
        if let Some(reason) = meta.path(dir)?.and_then(|path| meta.file_limit(&path, 0)) {
            return Err(Error::new(Code::QuotaExceeded, reason));
        }
        Ok(Destination {
            context,
            since: context.namespace.meta().applied(),
            dir,
            mount,
            spec,
        })
    }

    /// Where the under store gets the content of a name.
    pub(crate) fn key(&self, name: &Name) -> Result<Bytes> {
        self.context.through.require_in_tree(self.dir)?;
        let prefix = [
            &self.context.through.directory(self.dir)?.prefix,
            name.as_bytes(),
            b"/",
        ]
        .concat();
        require_renamed(self.context.namespace.meta(), Some(self.mount), &prefix)?;
        require_outside_feed(self.context.namespace.meta(), Some(self.mount), &prefix)?;
        Ok(Bytes::copy_from_slice(&prefix[..prefix.len() - 1]))
    }

    /// Modes and owners that programs have set are kept; others are the defaults of the target.
    pub(crate) fn access(&self, mut original: Attr) -> Result<Access> {
        if self
            .context
            .namespace
            .meta()
            .stored_mtime_ns(original.ino)?
            .is_some()
        {
            self.spec.access().apply(&mut original);
        }
        let Attr { mode, uid, gid, .. } = original;
        Ok(Access { mode, uid, gid })
    }

    /// Gives a name the `content` that was stored under its key.
    pub(crate) async fn publish(
        &self,
        (name, key): (&Name, Bytes),
        original: Attr,
        content: Fingerprint,
        replaces: Option<Fingerprint>,
    ) -> Result<Attr> {
        let details = self.context.namespace.meta().details(original.ino)?;
        let op = Op::Publish {
            parent: self.dir,
            name: name.clone(),
            access: self.access(original)?,
            content,
            mtime_ns: original.mtime_ns,
            details: details
                .unwrap_or_default()
                .of_copy(self.context.journal.now_ns()),
            replaces,
            key: Some(key),
        };
        let since = self.since;
        created(
            self.context
                .through
                .submit(Intent::Op { op, since })
                .await?,
        )
    }
}
