//! Tries what Forebay relies on in the store of a user, below a temporary prefix.

use super::{
    Keys, Origin, changes, clients, listing, reading,
    verdict::{require, same},
};
use crate::{
    description::Detail,
    error::{Error, Result},
    object::store::ObjectStore,
    under_store::{Depth, UnderStore},
    writer::{
        Checksum, CopySource, Deletion, Leftovers, PROBE_PREFIX, PartContent, Precondition,
        PropertiesFrom, Property, StoreWriter, unable, writer_for_gateway, writer_of,
    },
};
use bytes::Bytes;
use forebay_types::{
    Code,
    mount_option::{FROZEN, WRITE},
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::{any::Any, collections::BTreeMap, sync::Arc};

/// Objects of the large directory: more than a page of most stores.
const LISTED: usize = 1_100;

/// A behaviour of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    Writes,
    Listings,
    OddKeys,
    Ranges,
    Conditions,
    Multipart,
    Checksums,
    Copies,
    PartCopies,
    ClientUploads,
    Tags,
    Versions,
}

impl Feature {
    /// In the order in which they are tried. All others need the first.
    pub const ALL: [Feature; 12] = [
        Feature::Writes,
        Feature::Listings,
        Feature::OddKeys,
        Feature::Ranges,
        Feature::Conditions,
        Feature::Multipart,
        Feature::Checksums,
        Feature::Copies,
        Feature::PartCopies,
        Feature::ClientUploads,
        Feature::Tags,
        Feature::Versions,
    ];
}

/// A temporary directory in a store.
pub struct Trial {
    store: Arc<dyn UnderStore>,
    /// Of the store, without a final `/`.
    uri: String,
    options: BTreeMap<String, String>,
    /// Ends in `/`.
    prefix: String,
}

impl Trial {
    /// Sends no request. Fails for a store that can only be read.
    pub fn new(uri: &str, options: &BTreeMap<String, String>) -> Result<Trial> {
        writer_of(&*crate::open(uri, options)?)?;
        let mut options = options.clone();
        options.remove(FROZEN);
        options.insert(WRITE.to_owned(), "through".to_owned());
        Ok(Trial {
            store: crate::open(uri, &options)?,
            uri: uri.strip_suffix('/').unwrap_or(uri).to_owned(),
            options,
            prefix: format!("{PROBE_PREFIX}{:016x}/", rand::random::<u64>()),
        })
    }

    /// The URI of the directory.
    pub fn uri(&self) -> String {
        format!("{}/{}", self.uri, self.prefix)
    }

    /// Whether a feature is one that this kind of store can have.
    pub fn concerns(&self, feature: Feature) -> bool {
        let writer = self.store.writer();
        let has =
            |of: fn(&crate::Capabilities) -> bool| writer.is_some_and(|it| of(&it.capabilities()));
        match feature {
            Feature::OddKeys | Feature::Checksums | Feature::Versions => {
                bucket_of(&*self.store).is_some()
            }
            Feature::PartCopies => has(|it| it.copies_parts),
            Feature::ClientUploads => has(|it| it.serves_gateways),
            Feature::Tags => has(|it| it.has_tags),
            _ => true,
        }
    }

    /// Tries a feature in a directory of its own.
    pub async fn run(&self, feature: Feature) -> Result<()> {
        let directory = format!("{}{feature:?}/", self.prefix);
        // A bucket needs no directory, and would list its marker.
        if bucket_of(&*self.store).is_none() {
            writer_of(&*self.store)?
                .create_directory(directory.as_bytes())
                .await?;
        }
        let uri = format!("{}/{directory}", self.uri);
        let store = &*crate::open(&uri, &self.options)?;
        let writer = writer_of(store)?;
        let origin = &Origin::Own(store);
        match feature {
            Feature::Writes => changes::writing(store, writer).await,
            Feature::Listings => {
                listing::names(store, origin, Keys::Paths).await?;
                reading::stat(store, origin, Keys::Paths).await?;
                listing::large_directory(store, origin, LISTED).await
            }
            Feature::OddKeys => listing::names(store, origin, Keys::Text).await,
            Feature::Ranges => {
                reading::ranges(store, origin).await?;
                reading::stale(store, origin).await
            }
            Feature::Conditions => {
                changes::many_new_objects(store, writer).await?;
                require(
                    writer.enforces_conditions().await?,
                    "the store itself refuses an upload whose condition does not hold",
                )
            }
            Feature::Multipart => {
                changes::uploads(store, writer).await?;
                changes::large_parts(store, writer).await
            }
            Feature::Checksums => checksums(store, writer).await,
            Feature::Copies => {
                changes::copies(store, writer).await?;
                changes::renames(store, writer).await?;
                changes::directories_are_renamed(store, writer).await?;
                changes::directories(store, writer).await
            }
            Feature::PartCopies => part_copies(store, writer).await,
            Feature::ClientUploads => {
                clients::whole_objects(store, writer_for_gateway(store)?).await?;
                clients::parts(store, writer).await
            }
            Feature::Tags => tags(store, writer).await,
            Feature::Versions => {
                let mut options = self.options.clone();
                options.insert(FROZEN.to_owned(), "trial".to_owned());
                versions(&*crate::open(&uri, &options)?, writer).await
            }
        }
    }

    /// Removes the directory with everything in it.
    pub async fn clean_up(&self) -> Result<()> {
        let store = &*self.store;
        let writer = writer_of(store)?;
        // A key can hide others, as `a` hides `a/b` in MinIO.
        for _ in 0..3 {
            let (objects, _) = listing::listed(store, &self.prefix, Depth::Recursive).await?;
            let files = objects.iter().filter(|object| !object.key.ends_with(b"/"));
            let deletions = files.map(|it| writer.delete(&it.key, Deletion::Any(&it.fingerprint)));
            stream::iter(deletions)
                .buffer_unordered(32)
                .try_collect::<()>()
                .await?;
            let mut directories = vec![self.prefix.clone()];
            let mut next = 0;
            while let Some(directory) = directories.get(next) {
                let (_, below) = listing::listed(store, directory, Depth::Directory).await?;
                directories.extend(
                    below
                        .iter()
                        .map(|it| String::from_utf8_lossy(it).into_owned()),
                );
                next += 1;
            }
            if objects.is_empty() && !store.has_directory(self.prefix.as_bytes()).await? {
                return Ok(());
            }
            for directory in directories.iter().rev() {
                writer
                    .remove_directory(directory.as_bytes(), Leftovers::Delete)
                    .await?;
            }
        }
        require(false, "deleted objects are gone")
    }
}

fn bucket_of(store: &dyn UnderStore) -> Option<&ObjectStore> {
    (store as &dyn Any).downcast_ref()
}

/// The store verifies the checksum of a body, and completes an upload whose parts have the cheapest one.
async fn checksums(store: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    let bucket = bucket_of(store).ok_or_else(|| unable("verify checksums"))?;
    match bucket.cheapest_checksum().await {
        Checksum::Md5 => bucket.require_md5_check().await,
        Checksum::Header | Checksum::Trailer => changes::large_parts(store, writer).await,
    }
}

async fn part_copies(store: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    let key = "written/edited";
    let content = reading::pattern(6 << 20, 5);
    let old = changes::put(writer, key, content.clone(), Precondition::Absent).await?;
    let upload = writer
        .create_upload(key.as_bytes(), PropertiesFrom::Replaced)
        .await?;
    let unchanged = PartContent::Copied {
        original: None,
        version: &old,
        range: 0..old.size,
    };
    let end = Bytes::from_static(b"end");
    let store_it = async {
        let parts = [
            writer.upload_part(&upload, 1, unchanged).await?,
            writer.upload_part(&upload, 2, end.clone().into()).await?,
        ];
        let listed = writer.list_parts(&upload).await?;
        let sizes: Vec<_> = listed.iter().map(|part| part.size).collect();
        same(
            &sizes,
            &[old.size, 3],
            "a copied part is listed with its size",
        )?;
        let condition = Precondition::Version(old.clone());
        writer
            .complete_upload(&upload, &parts, Some(&condition))
            .await
    };
    let new = changes::or_abort(writer, &upload, store_it).await?;
    changes::written(store, key, &new.version, [content, end].concat()).await
}

async fn tags(store: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    changes::put(writer, "tagged", "tagged", Precondition::Absent).await?;
    writer
        .set_property(b"tagged", Property::Tags("a=b"))
        .await?;
    let version = store.stat(b"tagged").await?.fingerprint;
    let source = CopySource::Key(b"tagged", &Precondition::Absent);
    writer.copy(source, &version, b"copy").await?;
    let copy = store.describe(b"copy", None, Detail::All).await?;
    same(
        &copy.tags(),
        &Some("a=b"),
        "a copy has the tags of its original",
    )
}

async fn versions(frozen: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    let first = changes::put(writer, "frozen", "first", Precondition::Absent).await?;
    let object = frozen.stat(b"frozen").await?;
    changes::put(writer, "frozen", "second", Precondition::Version(first)).await?;
    match reading::read_all(frozen, &object).await {
        Err(error) if error.code == Code::Stale => {
            Err(Error::new(Code::Stale, "cannot read a replaced version"))
        }
        bytes => same(&bytes?, &"first", "an earlier version has its bytes"),
    }
}
