//! Passes keys that are no paths to the under store. The tree has them only under escaped names.

use super::{
    change::{KeyChanges, stat},
    position::Position,
    spot::Target,
};
use crate::{
    change::{Intent, Remove},
    error::{Error, Result},
    mounts::Mounts,
    reserved::require_outside_feed,
    tree::Namespace,
};
use forebay_proto::v1::{FoundKey, KeyDescription};
use forebay_types::{
    Attr, Code, ContentVersion, FileId, FileKind, FileRef, Fingerprint, Ino, KeyForm, MountSpec,
    escape::is_escaped,
};
use forebay_ufs::{Detail, Object};
use forebay_ufs_spec::store_of;
use xxhash_rust::xxh3::Xxh3;

/// No inode of the tree has this bit.
const OUTSIDE_TREE: u64 = 1 << 62;

/// Whether a path has a key that the tree cannot have.
pub(super) fn is_odd(path: &[u8]) -> bool {
    KeyForm::of_path(path) != KeyForm::Path
}

/// Refuses such a key for a request that needs the tree.
pub(super) fn require_path(path: &[u8]) -> Result<()> {
    if is_odd(path) {
        let text = "a key that is no path can only be read, written and deleted";
        return Err(Error::new(Code::Unsupported, text));
    }
    Ok(())
}

/// Whether the store of a mount is asked for such keys.
fn passes(spec: &MountSpec) -> bool {
    let takes_any_key = store_of(&spec.uri).is_some_and(|store| store.capabilities.any_key);
    takes_any_key && spec.frozen().is_none()
}

/// The place of such a key in its store. `InvalidArgument`: it has none.
pub(super) fn target(namespace: &Namespace, mounts: &Mounts, path: &[u8]) -> Result<Target> {
    let meta = namespace.meta();
    let refused = |why: String| {
        Error::new(
            Code::InvalidArgument,
            format!("the key is not a path ({why}): use another one"),
        )
    };
    if let KeyForm::Refused(why) = KeyForm::of_path(path) {
        return Err(refused(why.to_string()));
    }
    if is_escaped(path) {
        return Err(refused("it has an escaped name, too".to_owned()));
    }
    let at = Position::of(meta, path)?;
    let mount = at
        .state
        .mount
        .filter(|id| meta.mount(*id).is_some_and(|row| passes(&row.spec)));
    let mount = mount.ok_or_else(|| refused("its store takes only paths".to_owned()))?;
    let key = at.key();
    // Some stores merge slashes.
    let names = key
        .split(|byte| *byte == b'/')
        .filter(|name| !name.is_empty());
    let merged: Vec<u8> = names.flat_map(|name| [name, b"/"].concat()).collect();
    if !merged.is_empty() {
        require_outside_feed(meta, Some(mount), &merged)?;
    }
    Ok(Target {
        mount,
        key,
        store: mounts.store(mount)?,
    })
}

/// A reference whose id follows from key and version, so that all gateways and workers mean the same bytes by it.
fn reference(target: &Target, version: Fingerprint) -> FileRef {
    let mut hasher = Xxh3::new();
    hasher.update(format!("{:?} {version:?} ", target.mount).as_bytes());
    hasher.update(&target.key);
    let hash = hasher.digest128();
    let id = FileId {
        ino: Ino(OUTSIDE_TREE | hash as u64 >> 2),
        version: ContentVersion((hash >> 65) as u64),
    };
    FileRef::new(id, target.mount, target.key.clone(), version)
}

fn is_missing(error: &Error) -> bool {
    matches!(
        error.code,
        Code::NotFound | Code::InvalidArgument | Code::NameTooLong
    )
}

impl KeyChanges {
    /// `None` also if the store cannot have the key.
    async fn odd_object(&self, path: &[u8]) -> Result<Option<(Target, Object)>> {
        let find = async {
            let target = target(&self.namespace, &self.mounts, path)?;
            let object = target.store.head(&target.key).await?;
            Ok::<_, Error>(object.map(|object| (target, object)))
        };
        match find.await {
            Err(error) if is_missing(&error) => Ok(None),
            found => found,
        }
    }

    pub(super) async fn find_odd(&self, path: &[u8]) -> Result<FoundKey> {
        let mut found = FoundKey {
            is_strict: true,
            ..FoundKey::default()
        };
        if let Some((target, object)) = self.odd_object(path).await? {
            let mut file = reference(&target, object.fingerprint);
            self.namespace.sign([&mut file]);
            let attr = Attr {
                size: file.size(),
                version: file.id.version,
                ..Attr::new(file.id.ino, FileKind::File, object.mtime_ns)
            };
            found.attr = Some(attr.into());
            found.file = Some(file.into());
        }
        Ok(found)
    }

    /// `Stale`: the store has another version than `ino` stands for.
    pub(super) async fn describe_odd(&self, path: &[u8], ino: Ino) -> Result<KeyDescription> {
        let is_meant = |(target, object): &(Target, Object)| {
            reference(target, object.fingerprint.clone()).id.ino == ino
        };
        let found = self.odd_object(path).await?.filter(is_meant);
        let (target, object) =
            found.ok_or_else(|| Error::new(Code::Stale, "the object was replaced"))?;
        let described = target
            .store
            .describe(&target.key, Some(&object.fingerprint), Detail::Shown)
            .await?
            .shown();
        Ok(KeyDescription {
            headers: described.map_or_default(|(_, headers)| headers),
            uploaded_ns: object.mtime_ns,
            is_provisional: false,
        })
    }

    pub(super) async fn remove_odd(&self, path: &[u8]) -> Result<()> {
        let find = async {
            let target = self.target(path).await?;
            Ok::<_, Error>(
                stat(&target)
                    .await?
                    .map(|version| reference(&target, version)),
            )
        };
        match find.await {
            Ok(Some(file)) => match self
                .through
                .submit(Intent::Remove(Remove::Object(&file)))
                .await
            {
                // An upload has replaced it since, which comes later than this deletion.
                Err(error) if error.code == Code::Stale => Ok(()),
                removed => removed.map(drop),
            },
            Err(error) if !is_missing(&error) => Err(error),
            Ok(None) | Err(_) => Ok(()),
        }
    }
}
