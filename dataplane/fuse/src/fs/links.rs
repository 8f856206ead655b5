//! Symbolic links.
//!
//! Under stores have none. As rclone does it, a link is a file whose content is the target, and whose name has a suffix.
//! The masters show that file, and so do the listings of read-only mounts with `symlinks=files`.

use super::failure::{Failure, Result};
use crate::inodes::link_ino;
use forebay_types::{Attr, FileKind, Ino, Name};
use forebay_vfs::{Leased, Listed, Listing, Place, Volume};
use std::time::Duration;

/// Longest target (`PATH_MAX` of Linux).
pub(super) const TARGET: u64 = 4096;

/// The name of the file that is a link with this name; none if that would be too long.
fn stored(name: &Name) -> Option<Name> {
    Name::new([name.as_bytes(), Name::LINK_SUFFIX].concat()).ok()
}

fn too_long() -> Failure {
    let most = Name::MAX - Name::LINK_SUFFIX.len();
    let text = format!("the name of a symbolic link is longer than {most} bytes");
    Failure::new(Failure::NAME_TOO_LONG, text)
}

/// Whether the content of a file can be the target of a link.
fn has_target(attr: &Attr) -> bool {
    attr.kind == FileKind::File && (1..TARGET).contains(&attr.size)
}

/// The name of the link that a file is.
fn shown(name: &Name, attr: &Attr) -> Option<Name> {
    let link = shown_name(name.as_bytes())?;
    Name::new(link.to_vec()).ok().filter(|_| has_target(attr))
}

/// An entry as its listing shows it: a link in place of the file that it is, unless a file of the same name hides it.
pub(super) fn show(listing: &Listing, mut entry: Listed) -> forebay_client::Result<Listed> {
    if listing.shows_links
        && let Some(link) = shown(&entry.name, &entry.attr)
        && listing.find(&link)?.is_none()
    {
        (entry.name, entry.attr.ino) = (link, link_ino(entry.attr.ino));
    }
    Ok(entry)
}

/// The link with a name, if there is one.
pub(super) async fn find(volume: &Volume, dir: Ino, name: &Name) -> Result<Leased<Option<Attr>>> {
    let Some(stored) = stored(name) else {
        let valid = Duration::MAX;
        return Ok(Leased { value: None, valid });
    };
    let Leased { value, valid } = volume.lookup(dir, &stored).await?;
    let is_published = |attr: &Attr| has_target(attr) && attr.ino != Ino(0);
    let file = value.map(|entry| entry.attr).filter(is_published);
    let value = file.map(|attr| Attr {
        ino: link_ino(attr.ino),
        ..attr
    });
    Ok(Leased { value, valid })
}

/// What the masters call what a program calls `name`, and whether it is a link.
pub(super) async fn resolve(volume: &Volume, (dir, name): Place) -> Result<(Place, bool)> {
    let is_link = volume.lookup(dir, &name).await?.value.is_none()
        && find(volume, dir, &name).await?.value.is_some();
    Ok(((dir, stored_as(&name, is_link)?), is_link))
}

/// The name that the masters get for a file or a link.
pub(super) fn stored_as(name: &Name, is_link: bool) -> Result<Name> {
    if is_link {
        stored(name).ok_or_else(too_long)
    } else {
        Ok(name.clone())
    }
}

/// Removes what had a name before something of the other kind got it: the file beside a link, or the link beside a file.
pub(super) async fn remove_other(
    volume: &Volume,
    (dir, name): &Place,
    is_link: bool,
) -> Result<()> {
    if let Ok(other) = stored_as(name, !is_link)
        && volume.lookup(*dir, &other).await?.value.is_some()
    {
        volume.remove((*dir, other), None).await?;
    }
    Ok(())
}

/// The names under which the kernel may know a file.
pub(crate) fn names_of(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    [name].into_iter().chain(shown_name(name))
}

/// The name of the link that a file with this name would be.
pub(super) fn shown_name(name: &[u8]) -> Option<&[u8]> {
    name.strip_suffix(Name::LINK_SUFFIX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inodes::{is_link, master_ino};

    #[test]
    fn a_listing_shows_links_under_their_names() {
        let attr = |ino| Attr {
            size: u64::from(ino != 9),
            ..Attr::new(Ino(ino), FileKind::File, 0)
        };
        let listing = |names: &[&'static str]| {
            let entries = names.iter().zip(5..);
            let entries = entries.map(|(name, ino)| (Name::new(*name).unwrap(), attr(ino)));
            Listing::new(attr(1), Ino(1), entries)
        };
        assert!(!listing(&[".rclonelink", "a"]).has_links());
        let mut shown = listing(&["a", "a.rclonelink", "b.rclonelink", "c", "empty.rclonelink"]);
        shown.shows_links = shown.has_links();
        let names = shown.entries(0).map(|entry| {
            let Listed {
                name,
                attr: Attr { ino, .. },
                ..
            } = show(&shown, entry.unwrap()).unwrap();
            (name.to_string(), is_link(ino), master_ino(ino).0)
        });
        let want = [
            ("a", false, 5),
            ("a.rclonelink", false, 6),
            ("b", true, 7),
            ("c", false, 8),
            ("empty.rclonelink", false, 9),
        ];
        let want = want.map(|(name, link, ino)| (name.to_owned(), link, ino));
        assert_eq!(names.collect::<Vec<_>>(), want);
    }
}
