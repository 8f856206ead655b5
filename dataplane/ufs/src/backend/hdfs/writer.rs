//! Changes to HDFS. Content is written to a hidden file, which a rename then puts in place.
//!
//! The NameNode enforces [`Precondition::Absent`] in that rename. It has no call that depends on the version
//! of a file, so versions are compared in a request just before the change.

use super::{
    staged::{Staged, dropped},
    store::HdfsStore,
    tree::{fingerprint, is_staged, sibling},
    uploads::append,
};
use crate::{
    access::{View, is_more_readable, replacing_mode, written_mode},
    description::Description,
    error::{Error, Result},
    retry::{Attempts, Failure, Retry},
    writer::{
        Capabilities, ChangedAccess, Completed, CopySource, Deletion, Leftovers, Limits,
        NewDirectory, NewObject, Part, PartContent, Precondition, PropertiesFrom, Property,
        Relation, StoreWriter, Upload, unable,
    },
};
use async_trait::async_trait;
use forebay_types::{AccessChange, Code, Fingerprint, object::Receipt};
use hdfs_native::{Client, client::FileStatus};
use std::sync::Arc;

impl HdfsStore {
    /// The path of a key, or of a directory whose prefix ends in `/`.
    fn target(&self, key: &[u8]) -> Result<String> {
        let path = self.tree.path(key.strip_suffix(b"/").unwrap_or(key));
        let path = path.filter(|path| path.split('/').all(|name| name != ".snapshot"));
        path.ok_or_else(|| {
            let text = format!(
                "HDFS cannot store '{}': use names in UTF-8 without ':', other than .snapshot and .forebay-upload-*",
                key.escape_ascii()
            );
            Error::new(Code::InvalidArgument, text)
        })
    }

    /// The path of the file of this HDFS that a new one is a copy of.
    fn original<'a>(&self, properties: PropertiesFrom<'a>) -> Result<Option<&'a str>> {
        match properties {
            PropertiesFrom::Original(original) if original.service == self.tree.host => {
                Ok(Some(&original.place))
            }
            PropertiesFrom::Original(_) | PropertiesFrom::Replaced => Ok(None),
            PropertiesFrom::Client { .. } => Err(unable("take objects from a gateway")),
        }
    }

    async fn set_access(&self, own: &FileStatus, change: AccessChange) -> Result<()> {
        if let Some(mode) = change.mode.map(|mode| written_mode(mode, own.isdir)) {
            self.set_mode(own, mode).await?;
        }
        self.tree
            .set_owner(own, self.tree.owners.names(change))
            .await
    }

    /// HDFS may refuse it, unless it takes away a permission to read.
    async fn set_mode(&self, own: &FileStatus, mode: u16) -> Result<()> {
        match self.tree.set_mode(&own.path, mode).await {
            Err(error)
                if error.code == Code::PermissionDenied
                    && !is_more_readable(own.permission, mode) =>
            {
                Ok(())
            }
            set => set,
        }
    }

    /// Deletes the staged files of a directory that has nothing else: listings show it as empty.
    async fn clear(&self, path: &str) -> Result<()> {
        let list = |client: Client| async move {
            let entries = client.list_status_iter(path, false);
            let mut staged = Vec::new();
            while let Some(FileStatus { path, .. }) = entries.next().await.transpose()? {
                if !is_staged(&path) {
                    return Ok(None);
                }
                staged.push(path);
            }
            Ok(Some(staged))
        };
        let staged = match self.tree.request("list", path, list).await {
            Err(error) if error.code == Code::NotFound => return Ok(()),
            listed => listed?,
        };
        let Some(staged) = staged else {
            let text = format!("{} is not an empty directory", self.tree.uri(path));
            return Err(Error::new(Code::NotEmpty, text));
        };
        for file in staged {
            self.tree.delete(&file).await?;
        }
        Ok(())
    }
}

#[async_trait]
impl StoreWriter for HdfsStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            limits: Limits::NONE,
            max_copy: u64::MAX,
            copies_parts: false,
            creates_exclusively: true,
            has_safe_deletes: false,
            has_safe_renames: true,
            has_tags: false,
            serves_gateways: false,
        }
    }

    fn relation(&self, object: &Description) -> Relation {
        Relation::foreign(object.dropped_by(&self.tree.host, false))
    }

    fn check_key(&self, key: &[u8]) -> Result<()> {
        self.target(key).map(drop)
    }

    async fn enforces_conditions(&self) -> Result<bool> {
        Ok(false)
    }

    async fn set_property(&self, key: &[u8], property: Property<'_>) -> Result<()> {
        let Property::Mode(original) = property else {
            return Err(unable("keep tags"));
        };
        let Some(mode) = original.mode.filter(|_| original.service == self.tree.host) else {
            return Ok(());
        };
        let mode = written_mode(mode as u16, true);
        self.tree.set_mode(&self.target(key)?, mode).await
    }

    async fn change_access(
        &self,
        key: &[u8],
        expected: Option<&Fingerprint>,
        change: AccessChange,
    ) -> Result<ChangedAccess> {
        let tree = &self.tree;
        let path = tree.directory(key).map_or_else(|| self.target(key), Ok)?;
        let found = tree
            .status(&path)
            .await?
            .filter(|it| (!it.isdir).then(|| fingerprint(it)).as_ref() == expected);
        self.set_access(&found.ok_or_else(|| tree.changed(&path))?, change)
            .await?;
        let now = tree.status(&path).await?;
        Ok(ChangedAccess {
            access: now.and_then(|now| tree.owners.access(&now)),
            version: None,
        })
    }

    async fn put(&self, object: NewObject<'_>) -> Result<Receipt> {
        let tree = &self.tree;
        let target = self.target(object.key)?;
        let condition = object.required_condition()?;
        let model = match (self.original(object.properties)?, condition) {
            (Some(original), _) => tree.file(original).await?,
            (None, Precondition::Absent) => None,
            (None, Precondition::Version(version)) => Some(tree.expect(&target, version).await?),
        };
        let content = object.content.whole()?;
        let model = model.map(Arc::new);
        let mut attempts = Attempts::default();
        loop {
            let staged = Staged::create(tree, &target, model.clone()).await?;
            match async { staged.write(content.clone()).await?.close().await }.await {
                Ok(staged) => return Ok(staged.publish(condition, object.access).await?.into()),
                Err(error) if error.code.is_transient() => {
                    let failure = Failure {
                        error,
                        retry: Retry::Backoff,
                    };
                    attempts.next(&tree.namenodes.policy, failure).await?;
                }
                Err(error) => return Err(error),
            }
            tree.counter.retried();
        }
    }

    async fn create_upload(&self, key: &[u8], properties: PropertiesFrom<'_>) -> Result<Upload> {
        let target = self.target(key)?;
        let model = self.original(properties)?.unwrap_or(&target);
        let model = self.tree.file(model).await?.map(Arc::new);
        let id = self.uploads.start(&self.tree, target, model).await?;
        Ok(Upload::with_id(key, &id))
    }

    async fn upload_part(
        &self,
        upload: &Upload,
        number: u32,
        content: PartContent<'_>,
    ) -> Result<Part> {
        let content = content.sent()?.whole()?;
        let Some(open) = self.uploads.get(&upload.id) else {
            return Err(dropped(&self.tree, &self.target(&upload.key)?));
        };
        open.write(number, content).await?;
        Ok(Part::new(number, ""))
    }

    async fn complete_upload(
        &self,
        upload: &Upload,
        parts: &[Part],
        condition: Option<&Precondition>,
    ) -> Result<Completed> {
        let condition = condition.ok_or_else(|| unable("store a file without a condition"))?;
        let Some(open) = self.uploads.remove(&upload.id) else {
            return Err(dropped(&self.tree, &self.target(&upload.key)?));
        };
        let staged = open.finish(parts.len()).await?;
        Ok(staged.publish(condition, upload.access).await?.into())
    }

    async fn abort_upload(&self, upload: &Upload) -> Result<bool> {
        self.uploads.remove(&upload.id);
        if upload.id.contains('/') || !is_staged(&upload.id) {
            return Ok(false);
        }
        let path = sibling(&self.target(&upload.key)?, &upload.id);
        self.tree.delete(&path).await.map(|()| true)
    }

    /// HDFS cannot copy, so the bytes pass through this process.
    async fn copy(
        &self,
        from: CopySource<'_>,
        expected: &Fingerprint,
        to: &[u8],
    ) -> Result<Receipt> {
        let (from, condition) = from.own()?;
        let source = Arc::new(self.tree.expect(&self.target(from)?, expected).await?);
        let staged = Staged::create(&self.tree, &self.target(to)?, Some(source.clone())).await?;
        let staged = append(&self.tree, staged, &source).await?;
        Ok(staged
            .close()
            .await?
            .publish(condition, AccessChange::default())
            .await?
            .into())
    }

    async fn delete(&self, key: &[u8], deletion: Deletion<'_>) -> Result<()> {
        let tree = &self.tree;
        let path = &self.target(key)?;
        let mut attempts = Attempts::default();
        while let Some(found) = tree.file(path).await? {
            if fingerprint(&found) != *deletion.expected() {
                return Err(tree.changed(path));
            }
            let delete = |client: Client| async move { client.delete(path, false).await };
            match tree.change_once("delete", path, delete).await {
                Ok(_) => break,
                Err(failure) => attempts.next(&tree.namenodes.policy, failure).await?,
            }
            tree.counter.retried();
        }
        Ok(())
    }

    async fn rename(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let source = self.target(from)?;
        let target = self.target(to)?;
        let own = self.tree.expect(&source, expected).await?;
        if let Precondition::Version(version) = condition
            && self.tree.owners.view != View::Store
        {
            let replaced = self.tree.expect(&target, version).await?;
            self.set_mode(&own, replacing_mode(own.permission, replaced.permission))
                .await?;
            let owner = [Some(replaced.owner.as_str()), Some(replaced.group.as_str())];
            self.tree.set_owner(&own, owner).await?;
        }
        let rename = || self.tree.rename(&source, expected, &target, condition);
        match rename().await {
            Err(error) if error.code == Code::NotFound => {
                self.tree.create_parent(&target).await?;
                self.tree.expect(&source, expected).await?;
                rename().await?;
            }
            renamed => renamed?,
        }
        Ok(expected.clone())
    }

    async fn rename_directory(&self, from: &[u8], to: &[u8]) -> Result<bool> {
        let tree = &self.tree;
        let source = &self.target(from)?;
        let target = &self.target(to)?;
        tree.create_parent(target).await?;
        self.clear(target).await?;
        let mut attempts = Attempts::default();
        loop {
            let rename = |client: Client| async move { client.rename(source, target, true).await };
            match tree.change_once("rename", source, rename).await {
                Ok(()) => return Ok(true),
                Err(failure) => attempts.next(&tree.namenodes.policy, failure).await?,
            }
            // Perhaps only the response was lost.
            if tree.status(source).await?.is_none() && tree.status(target).await?.is_some() {
                return Ok(true);
            }
            tree.counter.retried();
        }
    }

    async fn create_directory(&self, prefix: &[u8]) -> Result<()> {
        self.tree.create_directory(&self.target(prefix)?).await
    }

    async fn create_directory_as(&self, prefix: &[u8], new: NewDirectory<'_>) -> Result<bool> {
        let NewDirectory {
            access,
            is_repeated,
            ..
        } = new;
        let tree = &self.tree;
        let path = &self.target(prefix)?;
        let is_new = tree.status(path).await?.is_none();
        tree.create_directory(path).await?;
        if is_new && let Some(own) = tree.status(path).await? {
            self.set_access(&own, AccessChange::of_new(access)).await?;
        }
        Ok(is_new || is_repeated)
    }

    async fn remove_directory(&self, prefix: &[u8], _: Leftovers) -> Result<()> {
        let path = self.target(prefix)?;
        // The same call would delete a file.
        if !self.tree.status(&path).await?.is_some_and(|it| it.isdir) {
            return Ok(());
        }
        self.clear(&path).await?;
        self.tree.delete(&path).await
    }
}
