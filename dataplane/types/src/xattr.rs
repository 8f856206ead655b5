//! Extended attributes, as in `xattr(7)`. Only the namespace `user` is supported.

use crate::{Code, Ino};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The extended attributes of an inode: names and values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Xattrs(BTreeMap<Vec<u8>, Vec<u8>>);

/// Sets or removes an extended attribute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct XattrChange {
    pub name: Vec<u8>,
    /// `None` removes it.
    pub value: Option<Vec<u8>>,
    /// Whether it must exist before, or must not; `None`: either.
    pub must_exist: Option<bool>,
}

impl XattrChange {
    /// Fails if no inode can have the attribute.
    pub fn check(&self) -> Result<(), XattrError> {
        if !Xattrs::allows(&self.name) {
            return Err(XattrError::Namespace);
        }
        if cost(&self.name, self.value.as_deref().unwrap_or_default()) > Xattrs::MAX_BYTES {
            return Err(XattrError::TooLarge);
        }
        Ok(())
    }
}

/// Why a change is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum XattrError {
    #[error(
        "the name of an extended attribute must start with 'user.', but not with 'user.forebay.'"
    )]
    Namespace,
    #[error("the extended attribute exists already")]
    Exists,
    #[error("no such extended attribute")]
    Missing,
    #[error(
        "the extended attributes of a file take at most {} bytes",
        Xattrs::MAX_BYTES
    )]
    TooLarge,
}

impl XattrError {
    pub fn code(self) -> Code {
        match self {
            XattrError::Namespace => Code::Unsupported,
            XattrError::Exists => Code::AlreadyExists,
            XattrError::Missing => Code::NotFound,
            XattrError::TooLarge => Code::NoSpace,
        }
    }
}

impl Xattrs {
    /// Most bytes of all attributes of an inode. They share a row with the inode, and a record with a file that is
    /// written.
    pub const MAX_BYTES: usize = 3 << 10;
    /// Bytes that each attribute takes beside its name and value.
    const OVERHEAD: usize = 10;

    /// Holds [`FileRef::live`](crate::FileRef::live). Only masters see it.
    const LIVE: &[u8] = b"forebay.live";

    pub fn live(&self) -> Option<Ino> {
        Some(Ino(u64::from_le_bytes(
            self.get(Self::LIVE)?.try_into().ok()?,
        )))
    }

    pub fn set_live(&mut self, first: Option<Ino>) {
        self.0.remove(Self::LIVE);
        self.0
            .extend(first.map(|ino| (Self::LIVE.to_vec(), ino.0.to_le_bytes().to_vec())));
    }

    /// Whether an inode can have an attribute with this name. Forebay's own attributes are not stored.
    pub fn allows(name: &[u8]) -> bool {
        let is_free = |rest: &[u8]| !rest.is_empty() && !rest.starts_with(b"forebay.");
        name.strip_prefix(b"user.").is_some_and(is_free) && !name.contains(&0)
    }

    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.0.get(name).map(Vec::as_slice)
    }

    /// Names and values, in the order of names.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.0
            .iter()
            .map(|(name, value)| (&name[..], &value[..]))
            .filter(|(name, _)| *name != Self::LIVE)
    }

    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// What counts towards [`Xattrs::MAX_BYTES`].
    pub fn bytes(&self) -> usize {
        self.iter().map(|(name, value)| cost(name, value)).sum()
    }

    /// Makes a change. After an error, nothing has changed.
    pub fn change(&mut self, change: &XattrChange) -> Result<(), XattrError> {
        change.check()?;
        let name = &change.name;
        let old = self.get(name);
        match (change.must_exist, old) {
            (Some(true), None) => return Err(XattrError::Missing),
            (Some(false), Some(_)) => return Err(XattrError::Exists),
            _ => {}
        }
        let Some(value) = &change.value else {
            self.0.remove(name);
            return Ok(());
        };
        let others = self.bytes() - old.map_or(0, |old| cost(name, old));
        if others + cost(name, value) > Xattrs::MAX_BYTES {
            return Err(XattrError::TooLarge);
        }
        self.0.insert(name.clone(), value.clone());
        Ok(())
    }

    /// The changes that turn these attributes into `new`. Removals and smaller values come first.
    pub fn changes_to(&self, new: &Xattrs) -> Vec<XattrChange> {
        let added = new.0.keys().filter(|name| !self.0.contains_key(*name));
        let names = self.0.keys().chain(added);
        let mut names: Vec<_> = names
            .filter(|name| self.get(name) != new.get(name))
            .collect();
        let length = |of: &Xattrs, name: &[u8]| of.get(name).map(<[u8]>::len);
        names.sort_by_key(|name| length(new, name) > length(self, name));
        let change = |name: &Vec<u8>| XattrChange {
            name: name.clone(),
            value: new.0.get(name).cloned(),
            must_exist: None,
        };
        names.into_iter().map(change).collect()
    }
}

fn cost(name: &[u8], value: &[u8]) -> usize {
    Xattrs::OVERHEAD + name.len() + value.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(name: &str, length: usize, must_exist: Option<bool>) -> XattrChange {
        XattrChange {
            name: name.into(),
            value: Some(vec![7; length]),
            must_exist,
        }
    }

    #[test]
    fn a_refused_change_has_no_effect() {
        let mut xattrs = Xattrs::default();
        let most = Xattrs::MAX_BYTES - cost(b"user.a", b"");
        for _ in 0..2 {
            xattrs.change(&set("user.a", most, None)).unwrap();
        }
        let before = xattrs.clone();
        for (change, error) in [
            (set("user.a", most + 1, None), XattrError::TooLarge),
            (set("user.b", 0, None), XattrError::TooLarge),
            (set("user.a", 0, Some(false)), XattrError::Exists),
            (set("user.b", 0, Some(true)), XattrError::Missing),
            (set("security.capability", 0, None), XattrError::Namespace),
            (set("user.forebay.master", 0, None), XattrError::Namespace),
            (set("user.a\0b", 0, None), XattrError::Namespace),
            (set("user.", 0, None), XattrError::Namespace),
        ] {
            assert_eq!(xattrs.change(&change), Err(error));
            assert_eq!(xattrs, before);
        }
    }

    #[test]
    fn the_changes_between_two_sets_never_exceed_the_limit() {
        let of = |lengths: &[(&str, usize)]| {
            let mut xattrs = Xattrs::default();
            for (name, length) in lengths {
                xattrs.change(&set(name, *length, None)).unwrap();
            }
            xattrs
        };
        let sets = [
            of(&[]),
            of(&[("user.a", 3000), ("user.b", 1)]),
            of(&[("user.a", 1), ("user.b", 3000)]),
            of(&[("user.c", 3000)]),
        ];
        for (old, new) in sets
            .iter()
            .flat_map(|old| sets.iter().map(move |new| (old, new)))
        {
            let mut changed = old.clone();
            for change in old.changes_to(new) {
                changed.change(&change).unwrap();
            }
            assert_eq!(&changed, new);
        }
    }
}
