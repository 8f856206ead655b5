//! Symbolic links in mounts that can be written.
//!
//! Under stores have none. As rclone does it, a link is a file whose content is the target, and whose name has a suffix.
//! The masters and all other mounts show that file.

use super::{Failure, Fs, Result};
use crate::inodes::{Backing, is_link, link_ino, master_ino};
use forebay_types::{Access, Attr, Code, FileKind, Ino, Name};
use forebay_vfs::{Data, Leased, Listing};
use std::{sync::Arc, time::Duration};

/// Longest target (`PATH_MAX` of Linux).
const TARGET: u64 = 4096;

/// The name of the file that is a link with this name; none if that would be too long.
fn stored(name: &Name) -> Option<Name> {
    Name::new([name.as_bytes(), Name::LINK_SUFFIX].concat()).ok()
}

fn too_long() -> Failure {
    let most = Name::MAX - Name::LINK_SUFFIX.len();
    let text = format!("the name of a symbolic link is longer than {most} bytes");
    Failure::new(Failure::NAME_TOO_LONG, text)
}

/// The name of the link that a file is.
fn shown(name: &Name, attr: &Attr) -> Option<Name> {
    let link = name.as_bytes().strip_suffix(Name::LINK_SUFFIX)?;
    let is_file = attr.kind == FileKind::File;
    Name::new(link.to_vec()).ok().filter(|_| is_file)
}

/// A listing with links in place of the files that they are.
pub(super) fn show(listing: Arc<Listing>) -> Arc<Listing> {
    let link = |(name, attr): &(Name, Attr)| {
        let link = shown(name, attr)?;
        // A file of the same name hides it.
        let is_free = listing.find(&link).is_none();
        let ino = link_ino(attr.ino);
        is_free.then_some((link, Attr { ino, ..*attr }))
    };
    if listing.entries.iter().all(|entry| link(entry).is_none()) {
        return listing;
    }
    let entries = listing.entries.iter();
    let entries = entries.map(|entry| link(entry).unwrap_or_else(|| entry.clone()));
    let mut entries: Vec<_> = entries.collect();
    entries.sort_by(|a, b| a.0.cmp(&b.0));
    Arc::new(Listing {
        entries,
        ..*listing
    })
}

impl<B: Backing> Fs<B> {
    /// The link with a name, if there is one.
    pub(super) async fn link(&self, dir: Ino, name: &Name) -> Result<Leased<Option<Attr>>> {
        let Some(stored) = stored(name) else {
            let valid = Duration::MAX;
            return Ok(Leased { value: None, valid });
        };
        let file = self.vfs.lookup(dir, &stored).await?;
        let file = Leased {
            value: file.value.filter(|attr| attr.kind == FileKind::File),
            ..file
        };
        Ok(Leased {
            value: file.value.map(|attr| Attr {
                ino: link_ino(attr.ino),
                ..attr
            }),
            ..file
        })
    }

    /// Creates a link.
    pub async fn symlink(
        &self,
        parent: Ino,
        name: &[u8],
        target: &[u8],
        access: Access,
    ) -> Result<Attr> {
        let (dir, name) = self.place(parent, name).await?;
        let stored = stored(&name).ok_or_else(too_long)?;
        let file = self.vfs.create(dir, &stored, access, None).await?;
        let file = Arc::new(file);
        self.vfs.write(&file, 0, target).await?;
        let attr = self.store_new(&file).await?;
        let ino = link_ino(attr.ino);
        Ok(Attr { ino, ..attr })
    }

    /// Where a link leads.
    pub async fn readlink(&self, ino: Ino) -> Result<Data> {
        if !is_link(ino) {
            let text = format!("inode {ino} is no symbolic link");
            return Err(Failure::of(Code::InvalidArgument, text));
        }
        Ok(self.vfs.read_start(master_ino(ino), TARGET).await?)
    }

    /// Whether the masters have a name, or a file is written under it.
    async fn exists(&self, dir: Ino, name: &Name) -> Result<bool> {
        Ok(
            self.drafts.at(dir, name).is_some()
                || self.vfs.lookup(dir, name).await?.value.is_some(),
        )
    }

    /// What the masters call what a program calls `name`, and whether it is a link.
    pub(super) async fn stored_name(&self, dir: Ino, name: &Name) -> Result<(Name, bool)> {
        if !self.exists(dir, name).await?
            && let Some(stored) = stored(name)
            && self.link(dir, name).await?.value.is_some()
        {
            return Ok((stored, true));
        }
        Ok((name.clone(), false))
    }

    /// Removes what had a name before something of the other kind got it: the file beside a link, or the link beside a
    /// file.
    pub(super) async fn remove_other(&self, dir: Ino, name: &Name, is_link: bool) -> Result<()> {
        let other = if is_link {
            Some(name.clone())
        } else {
            stored(name)
        };
        if let Some(other) = other
            && self.exists(dir, &other).await?
        {
            self.remove(dir, &other).await?;
        }
        Ok(())
    }

    /// The name that a link gets when it is renamed.
    pub(super) fn renamed(name: &Name, is_link: bool) -> Result<Name> {
        if is_link {
            stored(name).ok_or_else(too_long)
        } else {
            Ok(name.clone())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_shows_links_under_their_names() {
        let attr = |ino| Attr::new(Ino(ino), FileKind::File, 0);
        let listing = |names: &[&'static str]| {
            let entries = names.iter().zip(5..);
            let entries = entries.map(|(name, ino)| (Name::new(*name).unwrap(), attr(ino)));
            Arc::new(Listing {
                directory: attr(1),
                parent: Ino(1),
                entries: entries.collect(),
            })
        };
        let plain = listing(&["a", ".rclonelink"]);
        assert!(Arc::ptr_eq(&plain, &show(plain.clone())));
        let shown = show(listing(&["a", "a.rclonelink", "c", "b.rclonelink"]));
        let names = shown.entries.iter().map(|(name, attr)| {
            let ino = attr.ino;
            (name.to_string(), is_link(ino), master_ino(ino).0)
        });
        let want = [
            ("a", false, 5),
            ("a.rclonelink", false, 6),
            ("b", true, 8),
            ("c", false, 7),
        ];
        let want = want.map(|(name, link, ino)| (name.to_owned(), link, ino));
        assert_eq!(names.collect::<Vec<_>>(), want);
    }
}
