//! A store that delays requests before and after their effect, drops answers, and enforces only what its profile does.

use crate::{
    bugs::Bug,
    chance::{now_ns, one_in, trace, travel, up_to},
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_namespace::{change::LATE, reserved::MARKS};
use forebay_types::{Code, Fingerprint, object::Receipt};
use forebay_ufs::{
    Body, Capabilities, Completed, CopySource, Deletion, Depth, Description, Error, KeyRange,
    Leftovers, Limits, ListPage, NewObject, Object, PageQuery, Part, PartContent, Precondition,
    PropertiesFrom, Property, Relation, Requests, Result, StoreWriter, UnderStore, Upload,
};
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// Enforces every condition.
    Amazon,
    /// Ignores those of deletions and copies.
    Minio,
    /// Has none for uploads in parts, as which all count here.
    Google,
    /// These two rename, and compare versions a moment before each change.
    Hdfs,
    Directory,
}

type Objects = BTreeMap<Bytes, (Object, Bytes)>;

#[derive(Clone)]
pub(crate) struct Store {
    name: &'static str,
    profile: Profile,
    objects: Arc<Mutex<Objects>>,
    unanswered: Arc<AtomicU64>,
}

fn check(objects: &Objects, key: &[u8], condition: &Precondition) -> Result<()> {
    let present = objects
        .get(key)
        .map(|(object, _)| object.fingerprint.clone());
    if Precondition::from(present) == *condition {
        Ok(())
    } else {
        Err(Error::new(Code::Stale, "it has changed"))
    }
}

fn no_parts<T>() -> Result<T> {
    Err(Error::new(Code::Unsupported, "all files are small"))
}

impl Store {
    pub(crate) fn new(name: &'static str, profile: Profile) -> Store {
        Store {
            name,
            profile,
            objects: Arc::default(),
            unanswered: Arc::default(),
        }
    }

    /// Opens this store for another process, which sees its objects.
    pub(crate) fn open(&self) -> Arc<dyn UnderStore> {
        Arc::new(Store {
            unanswered: Arc::default(),
            ..self.clone()
        })
    }

    pub(crate) fn files(&self) -> Vec<(String, String)> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        self.objects
            .lock()
            .iter()
            .filter(|(_, (_, bytes))| !bytes.is_empty())
            .map(|(key, (_, bytes))| (text(key), text(bytes)))
            .collect()
    }

    /// As a program beside Forebay does it.
    pub(crate) fn set(&self, key: &str, version: &str) {
        self.insert(
            &mut self.objects.lock(),
            key.as_bytes(),
            version.to_owned().into(),
        );
    }

    /// Deletes an object, as a program beside Forebay does it.
    pub(crate) fn unset(&self, key: &str) {
        self.take(&mut self.objects.lock(), key.as_bytes());
    }

    fn is_file_system(&self) -> bool {
        matches!(self.profile, Profile::Hdfs | Profile::Directory)
    }

    fn enforces_deletions(&self) -> bool {
        matches!(self.profile, Profile::Amazon | Profile::Google)
    }

    fn insert(&self, objects: &mut Objects, key: &[u8], bytes: Bytes) -> Fingerprint {
        let etag = match self.profile {
            Profile::Amazon | Profile::Minio => bytes.escape_ascii().to_string(),
            _ => fastrand::u64(..).to_string(),
        };
        let fingerprint = Fingerprint {
            size: bytes.len() as u64,
            mtime_ns: 0,
            etag,
        };
        self.place(
            objects,
            key,
            (
                Object {
                    key: Bytes::new(),
                    fingerprint: fingerprint.clone(),
                    mtime_ns: now_ns(),
                    access: None,
                },
                bytes,
            ),
        );
        fingerprint
    }

    fn place(&self, objects: &mut Objects, key: &[u8], (object, bytes): (Object, Bytes)) {
        if let Some(slash) = key[..key.len() - 1].iter().rposition(|byte| *byte == b'/')
            && self.is_file_system()
            && !objects.contains_key(&key[..=slash])
        {
            self.insert(objects, &key[..=slash], Bytes::new());
        }
        trace(&format!(
            "  {} put {} {}",
            self.name,
            key.escape_ascii(),
            bytes.escape_ascii()
        ));
        let key = Bytes::copy_from_slice(key);
        objects.insert(key.clone(), (Object { key, ..object }, bytes));
    }

    fn take(&self, objects: &mut Objects, key: &[u8]) -> Option<(Object, Bytes)> {
        objects.remove(key).inspect(|(_, bytes)| {
            trace(&format!(
                "  {} delete {} {}",
                self.name,
                key.escape_ascii(),
                bytes.escape_ascii()
            ));
        })
    }

    async fn look<T>(&self, look: impl FnOnce(&Objects) -> T) -> T {
        travel().await;
        let seen = look(&self.objects.lock());
        travel().await;
        seen
    }

    /// Sends a change, which arrives also if its sender ends.
    fn send<T: Send + 'static>(
        &self,
        key: &[u8],
        change: impl FnOnce(&Store, &mut Objects, &[u8]) -> T + Send + 'static,
    ) -> impl Future<Output = T> {
        let store = self.clone();
        let key = key.to_vec();
        let sent = tokio::spawn(async move {
            let is_slow = !key.starts_with(b".") && !key.ends_with(b"/") && one_in(3);
            up_to(match is_slow {
                true if store.profile != Profile::Directory && one_in(4) => {
                    LATE.as_millis() as u64 - 1_000
                }
                true => 1_500,
                false => 10,
            })
            .await;
            let result = change(&store, &mut store.objects.lock(), &key);
            travel().await;
            result
        });
        async { sent.await.unwrap() }
    }

    /// What is left of a condition for the store to enforce.
    async fn compare(
        &self,
        key: &[u8],
        condition: &Precondition,
        is_enforced: bool,
    ) -> Result<Option<Precondition>> {
        if is_enforced {
            return Ok(Some(condition.clone()));
        }
        self.look(|objects| check(objects, key, condition))
            .await
            .map(|()| None)
    }

    /// Stands for an upload of any size.
    async fn upload(
        &self,
        key: &[u8],
        bytes: Bytes,
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let is_enforced = if self.is_file_system() {
            *condition == Precondition::Absent
        } else {
            self.profile != Profile::Google
        };
        let left = self.compare(key, condition, is_enforced).await?;
        let is_dropped = !bytes.is_empty() && one_in(25);
        let stored = self
            .send(key, move |store, objects, key| {
                left.map_or(Ok(()), |left| check(objects, key, &left))
                    .map(|()| store.insert(objects, key, bytes))
            })
            .await;
        if is_dropped {
            Err(Error::new(Code::Unavailable, "no answer"))
        } else {
            stored
        }
    }

    async fn erase(&self, key: &[u8], expected: &Fingerprint, looks_first: bool) -> Result<()> {
        let condition = Precondition::Version(expected.clone());
        let is_enforced = self.enforces_deletions();
        loop {
            if !is_enforced
                && looks_first
                && self
                    .version(key)
                    .await?
                    .is_none_or(|found| found != *expected)
            {
                return self
                    .look(|objects| check(objects, key, &Precondition::Absent))
                    .await;
            }
            let condition = condition.clone();
            let answer = self.send(key, move |store, objects, key| {
                if is_enforced && objects.contains_key(key) {
                    check(objects, key, &condition)?;
                }
                store.take(objects, key);
                Ok(())
            });
            if self.profile == Profile::Directory || !one_in(5) {
                return answer.await;
            }
            // The connection breaks, and the request is repeated.
            if !Bug::AnswersAreAssumed.is_planted() {
                self.unanswered.fetch_add(1, Relaxed);
            }
            travel().await;
        }
    }
}

#[async_trait]
impl UnderStore for Store {
    fn list(&self, prefix: &[u8], depth: Depth) -> BoxStream<'static, Result<ListPage>> {
        let store = self.clone();
        let prefix = prefix.to_vec();
        let is_slow = prefix != MARKS.as_bytes() && one_in(6);
        let list = move |objects: &Objects| {
            let mut page = ListPage::default();
            for (key, (object, _)) in objects.iter().filter(|(key, _)| key.starts_with(&prefix)) {
                match key[prefix.len()..].iter().position(|byte| *byte == b'/') {
                    Some(slash) if depth == Depth::Directory => {
                        page.prefixes.push(key.slice(..=prefix.len() + slash));
                    }
                    _ => page.objects.push(object.clone()),
                }
            }
            page.prefixes.dedup();
            Ok(page)
        };
        stream::once(async move {
            if is_slow {
                up_to(700).await;
            }
            store.look(list).await
        })
        .boxed()
    }

    async fn page(&self, query: &PageQuery) -> Result<Option<KeyRange>> {
        if self.is_file_system() {
            return Ok(None);
        }
        let page = |objects: &Objects| {
            KeyRange::of_sorted(query, objects.values().map(|(object, _)| object.clone()))
        };
        Ok(Some(self.look(page).await))
    }

    async fn stat(&self, key: &[u8]) -> Result<Object> {
        self.look(|objects| Some(objects.get(key)?.0.clone()))
            .await
            .ok_or_else(|| Error::new(Code::NotFound, "no such object"))
    }

    async fn read(&self, key: &[u8], _: Range<u64>, expected: &Fingerprint) -> Result<Body> {
        let bytes = self
            .look(|objects| {
                check(objects, key, &Some(expected.clone()).into()).map(|()| objects[key].1.clone())
            })
            .await?;
        Ok(Body {
            fingerprint: expected.clone(),
            bytes: stream::iter([Ok(bytes)]).boxed(),
        })
    }

    async fn probe(&self) -> Result<()> {
        Ok(())
    }

    fn writer(&self) -> Option<&dyn StoreWriter> {
        Some(self)
    }

    fn requests(&self) -> Requests {
        Requests {
            unanswered: self.unanswered.load(Relaxed),
            ..Requests::default()
        }
    }
}

#[async_trait]
impl StoreWriter for Store {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            limits: Limits::NONE,
            max_copy: u64::MAX,
            copies_parts: false,
            creates_exclusively: true,
            has_safe_deletes: self.enforces_deletions(),
            has_safe_renames: self.enforces_deletions() || self.is_file_system(),
            has_tags: false,
            serves_gateways: true,
        }
    }

    fn relation(&self, _: &Description) -> Relation {
        Relation::foreign(Vec::new())
    }

    async fn enforces_conditions(&self) -> Result<bool> {
        Ok(true)
    }

    async fn put(&self, object: NewObject<'_>) -> Result<Receipt> {
        let bytes = object.content.whole()?;
        let stored = match (object.properties, object.condition) {
            (PropertiesFrom::Replaced, Some(condition)) => {
                self.upload(object.key, bytes, condition).await
            }
            // These stand for small objects, whose conditions all stores enforce.
            (_, condition) => {
                let condition = condition.cloned();
                let put = self.send(object.key, move |store, objects, key| {
                    condition.map_or(Ok(()), |condition| check(objects, key, &condition))?;
                    Ok(store.insert(objects, key, bytes))
                });
                put.await
            }
        };
        Ok(stored?.into())
    }

    async fn copy(
        &self,
        from: CopySource<'_>,
        expected: &Fingerprint,
        to: &[u8],
    ) -> Result<Receipt> {
        let (from, condition) = from.own()?;
        let left = self
            .compare(to, condition, self.profile != Profile::Minio)
            .await?;
        let from = from.to_vec();
        let source = Some(expected.clone()).into();
        self.send(to, move |store, objects, to| {
            check(objects, &from, &source)?;
            left.map_or(Ok(()), |left| check(objects, to, &left))?;
            Ok(store
                .insert(objects, to, objects[&from[..]].1.clone())
                .into())
        })
        .await
    }

    async fn rename(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        if !self.is_file_system() {
            let copy = self
                .copy(CopySource::Key(from, condition), expected, to)
                .await?;
            return match self.delete(from, Deletion::Only(expected)).await {
                Err(error) if error.code != Code::Stale => Err(error),
                _ => Ok(copy.content),
            };
        }
        self.compare(from, &Some(expected.clone()).into(), false)
            .await?;
        let left = self
            .compare(to, condition, *condition == Precondition::Absent)
            .await?;
        let from = from.to_vec();
        self.send(to, move |store, objects, to| {
            left.map_or(Ok(()), |left| check(objects, to, &left))?;
            let moved = store
                .take(objects, &from)
                .ok_or_else(|| Error::new(Code::Stale, "it is gone"))?;
            store.place(objects, to, moved);
            Result::<()>::Ok(())
        })
        .await?;
        Ok(expected.clone())
    }

    async fn rename_directory(&self, from: &[u8], to: &[u8]) -> Result<bool> {
        if !self.is_file_system() {
            return Ok(false);
        }
        let from = from.to_vec();
        self.send(to, move |store, objects, to| {
            if objects.keys().any(|key| key.starts_with(to) && key != to) {
                return Err(Error::new(Code::NotEmpty, "the target has files"));
            }
            for key in objects
                .keys()
                .filter(|key| key.starts_with(&from))
                .cloned()
                .collect::<Vec<_>>()
            {
                let moved = store.take(objects, &key).unwrap();
                store.place(objects, &[to, &key[from.len()..]].concat(), moved);
            }
            Ok(true)
        })
        .await
    }

    async fn delete(&self, key: &[u8], deletion: Deletion<'_>) -> Result<()> {
        let looks_first = matches!(deletion, Deletion::Only(_)) || self.profile != Profile::Minio;
        self.erase(key, deletion.expected(), looks_first).await
    }

    async fn set_property(&self, _: &[u8], _: Property<'_>) -> Result<()> {
        Ok(())
    }

    async fn create_directory(&self, prefix: &[u8]) -> Result<()> {
        self.send(prefix, |store, objects, key| {
            store.insert(objects, key, Bytes::new())
        })
        .await;
        Ok(())
    }

    async fn remove_directory(&self, prefix: &[u8], leftovers: Leftovers) -> Result<()> {
        self.send(prefix, move |store, objects, prefix| {
            if store.is_file_system()
                && objects
                    .keys()
                    .any(|key| key.starts_with(prefix) && key != prefix)
            {
                return match leftovers {
                    Leftovers::Delete => Err(Error::new(Code::NotEmpty, "it has files")),
                    Leftovers::Keep => Ok(()),
                };
            }
            store.take(objects, prefix);
            Ok(())
        })
        .await
    }

    async fn create_upload(&self, _: &[u8], _: PropertiesFrom<'_>) -> Result<Upload> {
        no_parts()
    }

    async fn upload_part(&self, _: &Upload, _: u32, _: PartContent<'_>) -> Result<Part> {
        no_parts()
    }

    async fn complete_upload(
        &self,
        _: &Upload,
        _: &[Part],
        _: Option<&Precondition>,
    ) -> Result<Completed> {
        no_parts()
    }

    async fn abort_upload(&self, _: &Upload) -> Result<bool> {
        no_parts()
    }
}
