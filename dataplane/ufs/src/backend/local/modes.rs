//! The modes and owners of a directory store: those that it reports, and those that it writes. Blocks.

use super::root::Root;
use crate::{
    access::{is_more_readable, written_mode},
    description::Description,
};
use forebay_types::{Access, AccessChange};
use rustix::{
    fd::{AsRawFd as _, OwnedFd},
    fs::{FileType, OFlags, Stat},
};
use std::{
    fs::{self, File, Permissions},
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    path::{Path, PathBuf},
};

pub(super) const SERVICE: &str = "file";
pub(super) const SETGID: u16 = 0o2000;

/// Stands for a directory that cannot be examined.
const CLOSED: Access = Access {
    mode: 0,
    uid: 0,
    gid: 0,
};

pub(super) fn access(stat: &Stat) -> Access {
    // A file may get another owner, so it must not stay set-user-ID.
    let kept = match FileType::from_raw_mode(stat.st_mode) {
        FileType::Directory => 0o3777,
        _ => 0o777,
    };
    Access {
        mode: (stat.st_mode & kept) as u16,
        uid: stat.st_uid,
        gid: stat.st_gid,
    }
}

/// The directories behind a symbolic link that not everybody may enter, the innermost first. The kernel checks only those
/// that the mount shows, so what lies behind these loses the permissions that they deny.
#[derive(Default)]
pub(super) struct Barriers(Vec<Access>);

impl Barriers {
    /// Those that lead to `opened`, which is what `path` has led to. With `is_entered`, also `opened` itself.
    pub(super) fn of(
        (store, root): (&Root, &OwnedFd),
        (path, opened): (&Path, &OwnedFd),
        is_entered: bool,
    ) -> Barriers {
        if store.claim.is_some() {
            return Barriers::default();
        }
        // From the descriptors, because a user may swap links at any time.
        let (Ok(top), Ok(real), Ok(key)) = (
            real_path(root),
            real_path(opened),
            path.strip_prefix(&store.path),
        ) else {
            return Barriers(vec![CLOSED]);
        };
        let named = top.join(key);
        if named == real {
            return Barriers::default();
        }
        let is_shown = |dir: &Path| dir.starts_with(&top) && named.starts_with(dir);
        let hidden = real.ancestors().skip(usize::from(!is_entered));
        let hidden = hidden.take_while(|dir| !is_shown(dir));
        let hidden = hidden.map(|dir| rustix::fs::stat(dir).map_or(CLOSED, |it| access(&it)));
        Barriers(hidden.filter(|dir| dir.mode & 0o011 != 0o011).collect())
    }

    pub(super) fn restrict(&self, own: Access) -> Access {
        self.0.iter().fold(own, |behind, dir| {
            let (group, gid) = if dir.mode & 0o010 == 0 {
                (0, behind.gid)
            } else if dir.gid == behind.gid {
                (behind.mode & 0o070, dir.gid)
            } else {
                // To the file, the members of the directory's group are others.
                ((behind.mode & 0o007) << 3, dir.gid)
            };
            Access {
                mode: behind.mode & !0o077 | group,
                // Its owner may be among those who cannot enter the directory.
                uid: if behind.uid == dir.uid { dir.uid } else { 0 },
                gid,
            }
        })
    }
}

fn real_path(opened: &OwnedFd) -> io::Result<PathBuf> {
    fs::read_link(format!("/proc/self/fd/{}", opened.as_raw_fd()))
}

/// What a path leads to, with the mode and owner that it has for those who take this path.
pub(super) fn find(
    store: &Root,
    root: &OwnedFd,
    path: &Path,
) -> rustix::io::Result<(Stat, Access)> {
    let opened = store.open_from(root, path, OFlags::PATH)?;
    let stat = rustix::fs::fstat(&opened)?;
    let barriers = Barriers::of((store, root), (path, &opened), false);
    Ok((stat, barriers.restrict(access(&stat))))
}

/// What a file passes on to its copies and to its next content.
pub(super) fn describe(root: &Root, path: &Path) -> io::Result<Description> {
    let (_, found) = find(root, &root.enter(OFlags::PATH)?, path)?;
    Ok(Description {
        owner: Some((found.uid, found.gid)),
        modified: root.metadata(path)?.modified().ok(),
        ..with_mode(found.mode)
    })
}

pub(super) fn with_mode(mode: u16) -> Description {
    Description {
        service: SERVICE.to_owned(),
        mode: Some(mode.into()),
        ..Description::default()
    }
}

/// Gives a new file or directory the time, mode and owner of an original, or those of a `change`. `parent` is the mode of
/// its directory. Does that as far as the file system has modes, and this process may set owners.
pub(super) fn apply(
    file: &File,
    original: Option<&Description>,
    change: AccessChange,
    parent: u16,
) -> io::Result<()> {
    let original = original.filter(|original| original.service == SERVICE);
    let (uid, gid) = original.and_then(|original| original.owner).unzip();
    let mode = original.and_then(|original| original.mode);
    let is_inherited = change.is_default_group && parent & SETGID != 0;
    let change = AccessChange {
        mode: change.mode.or(mode.map(|mode| mode as u16)),
        uid: change.uid.or(uid),
        gid: change.gid.filter(|_| !is_inherited).or(gid),
        ..change
    };
    if let Some(time) = original.and_then(|original| original.modified) {
        if_possible(file.set_modified(time))?;
    }
    set(file, change)
}

/// Carries out `chmod` and `chown`. Fails if the file stays readable for somebody who is to lose that permission.
pub(super) fn change(file: &File, change: AccessChange) -> io::Result<()> {
    set(file, change)?;
    let present = file.metadata()?.mode() as u16;
    match change.mode {
        Some(wanted) if is_more_readable(present, wanted) => Err(rustix::io::Errno::PERM.into()),
        _ => Ok(()),
    }
}

/// Skips what is set already, because each call gives a file another version.
pub(super) fn set(file: &File, change: AccessChange) -> io::Result<()> {
    let present = file.metadata()?;
    // The group comes first, so that no other one gets its permissions. The user comes last, and may then be the only one
    // who can change the rest.
    if let Some(gid) = change.gid.filter(|gid| *gid != present.gid()) {
        if_possible(fchown(file, None, Some(gid)))?;
    }
    let mode = change.mode.map(|mode| written_mode(mode, present.is_dir()));
    if let Some(mode) = mode.filter(|mode| *mode != present.mode() as u16 & 0o7777) {
        if_possible(file.set_permissions(Permissions::from_mode(mode.into())))?;
    }
    if let Some(uid) = change.uid.filter(|uid| *uid != present.uid()) {
        if_possible(fchown(file, Some(uid), None))?;
    }
    Ok(())
}

fn if_possible(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| match error.kind() {
        ErrorKind::PermissionDenied | ErrorKind::Unsupported | ErrorKind::InvalidInput => Ok(()),
        _ => Err(error),
    })
}
