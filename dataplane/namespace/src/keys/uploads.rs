//! Passes the multipart uploads of S3 clients on to the under store. The masters keep nothing about them.

use super::{
    change::{KeyChanges, Stored},
    odd::is_odd,
    spot::Target,
};
use crate::{
    change::Intent,
    error::{Error, Result},
    paths::join,
};
use forebay_client::object::{Headers, precondition};
use forebay_proto::v1::{
    CompleteUploadRequest, KeyEntry, UploadName, UploadedPart, list_uploads_response::Upload,
};
use forebay_seal::upload::UploadSigner;
use forebay_types::{Code, Ino, Name};
use forebay_ufs::{Completed, Part, Precondition};

pub struct Uploads<'a> {
    changes: &'a KeyChanges,
    signer: UploadSigner,
}

impl<'a> Uploads<'a> {
    /// A cluster without an access policy has no tenants, and signs with its identity.
    pub fn new(changes: &'a KeyChanges, cluster: &str) -> Uploads<'a> {
        let signer = match changes.namespace.meta().policy() {
            Some(policy) => UploadSigner::new(&policy.signing_key.0),
            None => UploadSigner::new(cluster.as_bytes()),
        };
        Uploads { changes, signer }
    }

    /// The ID by which the under store knows an upload.
    pub fn open(&self, path: &[u8], signed: &str) -> Result<String> {
        let unknown = || Error::new(Code::NotFound, "no such upload");
        self.signer.open(path, signed).ok_or_else(unknown)
    }

    async fn find(&self, name: &UploadName) -> Result<(Target, String)> {
        let id = self.open(&name.path, &name.upload)?;
        Ok((self.changes.target(&name.path).await?, id))
    }

    pub async fn create(&self, path: &[u8], headers: &Headers) -> Result<String> {
        let target = self.changes.target_of_file(path).await?;
        let id = target.uploads()?.create(&target.key, headers).await?;
        Ok(self.signer.sign(path, &id))
    }

    pub async fn complete(
        &self,
        name: &UploadName,
        asked: CompleteUploadRequest,
    ) -> Result<KeyEntry> {
        let ((target, id), wanted) = (self.find(name).await?, asked.condition.unwrap_or_default());
        let before = self.changes.prepare(&name.path, &wanted).await?;
        let version = precondition(&wanted, &before)
            .map_err(|error| Error::new(error.code, error.message))?;
        let condition = version.map(Precondition::Version);
        let condition = condition.or(wanted.is_absent.then_some(Precondition::Absent));
        let parts = asked
            .parts
            .iter()
            .map(|part| Part::new(part.number, &part.etag));
        let key = &target.key[..];
        let parts = parts.collect::<Vec<_>>();
        let complete = Intent::CompleteUpload {
            mount: target.mount,
            upload: &forebay_ufs::Upload::with_id(key, &id),
            parts: &parts,
            condition: condition.as_ref(),
        };
        let joined = self.changes.through.submit(complete).await;
        // The store may have completed it all the same.
        if joined
            .as_ref()
            .is_err_and(|error| error.code == Code::NotFound)
            && !is_odd(&name.path)
        {
            self.changes.refresh(&name.path).await?;
        }
        let Completed { version, headers } = joined?.stored()?;
        let stored = Stored {
            key,
            content: version,
            headers: &headers,
            before: Ino(before.ino),
            since: before.since,
            is_described: true,
        };
        self.changes.publish_once(&name.path, stored).await
    }

    pub async fn abort(&self, name: &UploadName) -> Result<()> {
        let (target, id) = self.find(name).await?;
        let key = &target.key;
        target
            .uploads()?
            .abort(&forebay_ufs::Upload::with_id(key, &id))
            .await
    }

    pub async fn parts(&self, name: &UploadName) -> Result<Vec<UploadedPart>> {
        let (target, id) = self.find(name).await?;
        let key = &target.key;
        let parts = target
            .uploads()?
            .parts(&forebay_ufs::Upload::with_id(key, &id))
            .await?;
        let parts = parts.into_iter().map(|part| UploadedPart {
            number: part.number,
            etag: part.etag,
            size: part.size,
            mtime_ns: part.mtime_ns,
        });
        Ok(parts.collect())
    }

    /// The uploads in the mount of a directory whose paths continue with `prefix`.
    pub async fn list(&self, dir: &[u8], prefix: &[u8]) -> Result<Vec<Upload>> {
        let probe = join(dir.to_vec(), Name::PROBE.as_bytes());
        let target = match self.changes.find(&probe).await {
            Err(error) if matches!(error.code, Code::ReadOnly | Code::Unsupported) => {
                return Ok(Vec::new());
            }
            found => found?.1,
        };
        let base = &target.key[..target.key.len() - Name::PROBE.len()];
        let uploads = target.uploads()?.list(&[base, prefix].concat()).await?;
        let uploads = uploads.into_iter().map(|upload| {
            let path = join(dir.to_vec(), &upload.key[base.len()..]);
            let name = UploadName {
                upload: self.signer.sign(&path, &upload.id),
                path: path.into(),
            };
            Upload {
                name: Some(name),
                started_ns: upload.started_ns,
            }
        });
        Ok(uploads.collect())
    }
}
