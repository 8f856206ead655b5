//! Looks up, creates, renames and removes names.

use super::{
    Adapter,
    answer::{answer, fail, kernel_lease, leased_stat},
    attributes::access,
    stat::stat,
};
use crate::{
    fs::{Failure, Found, Fs},
    kernel::{
        backing::BackingFile,
        protocol::{
            abi::{EntryOut, Stat, capability},
            reply::Reply,
            request::Request,
        },
    },
    metrics::Op,
};
use forebay_types::{Attr, Code, FileKind, Ino, Special, strict::is_array_marker};
use forebay_vfs::{Leased, as_user};
use rustix::fs::RenameFlags;
use std::time::Duration;

/// What the kernel learns of a name that it may keep for `lease`, and whose attributes are `valid` for so long.
fn entry(
    fs: &Fs<BackingFile>,
    at: (Ino, &[u8]),
    attr: &Attr,
    lease: Duration,
    valid: Duration,
) -> EntryOut {
    let (stat, valid) = leased_stat(fs, attr, valid);
    let mut entry = EntryOut::new(attr.ino.0, stat, kernel_lease(lease), valid);
    if attr.kind == FileKind::Directory && fs.is_writable() {
        entry.generation = fs.replaced.show(at, attr.ino);
    }
    entry
}

/// What the kernel learns of a file that is created and opened. The shortest lease spares the request with which the
/// kernel checks the permissions next. Any lookup ends that lease, and the kernel knows what is done through the
/// descriptor.
pub(super) fn created(fs: &Fs<BackingFile>, attr: &Attr) -> EntryOut {
    let (stat, name) = leased_stat(fs, attr, Duration::ZERO);
    EntryOut::new(attr.ino.0, stat, name, Duration::from_nanos(1))
}

/// The reply to a request that creates a name without opening it.
fn answer_made(
    fs: &Fs<BackingFile>,
    op: Op,
    at: (Ino, &[u8]),
    made: Result<Attr, Failure>,
    reply: Reply,
) {
    match made {
        Ok(attr) => reply.value(&entry(fs, at, &attr, Duration::ZERO, Duration::ZERO)),
        Err(failure) => fail(fs, op, &failure, reply),
    }
}

impl Adapter {
    pub(super) fn lookup(&self, request: Request, name: Vec<u8>, reply: Reply) {
        let fs = self.fs.clone();
        let parent = request.ino;
        // Without it, a change could only be reported by making the kernel drop the name, even of a working directory.
        let can_expire = self.capabilities & capability::HAS_EXPIRE_ONLY != 0;
        let markers = is_array_marker(&name).then(|| self.array_markers.clone());
        self.serve(Op::Lookup, request, async move {
            let Leased { value, valid } = match fs.lookup_for(request.thread, (parent, &name)).await
            {
                Ok(found) => found,
                Err(failure) => return fail(&fs, Op::Lookup, &failure, reply),
            };
            if value.is_none() && fs.is_writable() {
                fs.replaced.forget((parent, &name));
            }
            let none = Duration::ZERO;
            let lease = kernel_lease(valid);
            match value {
                // Its attributes have no lease, and `close` recognizes its descriptors faster by the node id.
                Some(Found {
                    attr,
                    is_draft: true,
                    ..
                }) => {
                    reply.value(&EntryOut::new(
                        attr.ino.0,
                        stat(&attr, fs.ownership()),
                        none,
                        none,
                    ));
                }
                Some(Found { attr, .. }) => {
                    if let Some(markers) = markers {
                        markers.insert(attr.ino, ());
                    }
                    let lease = match (fs.is_writable(), can_expire) {
                        (false, _) => valid,
                        (true, true) => fs.lease_name((parent, &name), attr.ino, valid),
                        (true, false) => none,
                    };
                    fs.record_lease(parent, &name, lease);
                    reply.value(&entry(&fs, (parent, &name), &attr, lease, valid));
                }
                // The kernel would learn of a new file only after its `close` has returned.
                None if fs.is_shared() || lease.is_zero() => reply.error(libc::ENOENT),
                None => {
                    fs.record_lease(parent, &name, lease);
                    reply.value(&EntryOut::new(0, Stat::default(), lease, lease));
                }
            }
        });
    }

    pub(super) fn readlink(&self, request: Request, reply: Reply) {
        let fs = self.fs.clone();
        self.serve(Op::Other, request, async move {
            match fs.readlink(request.ino).await {
                Ok(target) => reply.value(&target[..]),
                Err(failure) => fail(&fs, Op::Other, &failure, reply),
            }
        });
    }

    pub(super) fn mkdir(&self, request: Request, name: Vec<u8>, mode: u32, reply: Reply) {
        let fs = self.fs.clone();
        let access = fs
            .ownership()
            .create(access(request, mode), FileKind::Directory);
        self.serve(Op::Other, request, async move {
            let made = fs.mkdir(request.ino, &name, access).await;
            let made = fs.unless_made(made, (request.ino, &name), request.id).await;
            answer_made(&fs, Op::Other, (request.ino, &name), made, reply);
        });
    }

    pub(super) fn symlink(&self, request: Request, name: Vec<u8>, target: Vec<u8>, reply: Reply) {
        let fs = self.fs.clone();
        let access = access(request, 0o644);
        self.serve_change(Op::Other, request, async move {
            let made = fs.symlink((request.ino, &name), &target, access).await;
            let made = fs.unless_made(made, (request.ino, &name), request.id).await;
            answer_made(&fs, Op::Other, (request.ino, &name), made, reply);
        });
    }

    pub(super) fn mknod(
        &self,
        request: Request,
        name: Vec<u8>,
        mode: u32,
        device: u32,
        reply: Reply,
    ) {
        let special = match mode & libc::S_IFMT {
            libc::S_IFREG => None,
            libc::S_IFIFO => Some(Special::Fifo),
            libc::S_IFSOCK => Some(Special::Socket),
            libc::S_IFCHR => Some(Special::CharacterDevice(device)),
            libc::S_IFBLK => Some(Special::BlockDevice(device)),
            _ => return reply.error(libc::EINVAL),
        };
        let fs = self.fs.clone();
        let access = fs.ownership().create(access(request, mode), FileKind::File);
        self.serve_change(Op::Create, request, async move {
            let made = fs.mknod((request.ino, &name), access, special).await;
            let made = fs.unless_made(made, (request.ino, &name), request.id).await;
            answer_made(&fs, Op::Create, (request.ino, &name), made, reply);
        });
    }

    pub(super) fn link(&self, request: Request, name: Vec<u8>, file: Ino, reply: Reply) {
        let fs = self.fs.clone();
        self.serve_change(Op::Other, request, async move {
            let linked = fs.hard_link(file, (request.ino, &name), request.id).await;
            answer_made(&fs, Op::Other, (request.ino, &name), linked, reply);
        });
    }

    pub(super) fn unlink(&self, request: Request, name: Vec<u8>, reply: Reply) {
        let fs = self.fs.clone();
        self.serve_change(Op::Other, request, async move {
            let unlinked = fs.unlink(request.ino, &name, request.thread).await;
            let unlinked = request.id.unless_done(unlinked, Code::NotFound);
            answer(&fs, Op::Other, unlinked, reply);
        });
    }

    pub(super) fn rmdir(&self, request: Request, name: Vec<u8>, reply: Reply) {
        let fs = self.fs.clone();
        self.serve_change(Op::Other, request, async move {
            let removed = fs.rmdir(request.ino, &name).await;
            let removed = request.id.unless_done(removed, Code::NotFound);
            if removed.is_ok() {
                fs.replaced.remove((request.ino, &name));
            }
            answer(&fs, Op::Other, removed, reply);
        });
    }

    pub(super) fn rename(
        &self,
        request: Request,
        name: Vec<u8>,
        to: (Ino, Vec<u8>),
        flags: RenameFlags,
        reply: Reply,
    ) {
        let fs = self.fs.clone();
        if flags == RenameFlags::EXCHANGE {
            let exchange = async move {
                let one = (request.ino, &*name);
                let other = (to.0, &*to.1);
                let exchange = fs.begin_exchange(request.id);
                let exchanged = fs.exchange(one, other, &exchange).await;
                if exchanged.is_ok() {
                    fs.replaced.exchange(one, other);
                }
                answer(&fs, Op::Other, exchanged, reply);
            };
            let exchange = as_user(self.user(request), exchange);
            // It must not stop halfway if the program is killed.
            return drop(self.waiting.spawn_on(exchange, &self.runtime));
        }
        let no_replace = flags == RenameFlags::NOREPLACE;
        if !no_replace && !flags.is_empty() {
            return reply.error(libc::EINVAL);
        }
        self.serve_change(Op::Other, request, async move {
            let from = (request.ino, &*name);
            let to = (to.0, &*to.1);
            let renamed = fs
                .rename(from, to, no_replace, request.id, request.thread)
                .await;
            if renamed.is_ok() {
                fs.replaced.rename(from, to);
            }
            answer(&fs, Op::Other, renamed, reply);
        });
    }
}
