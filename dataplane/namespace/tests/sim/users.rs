//! What users do besides writing in a mount: other system calls, requests to a gateway, and commands.

use crate::cluster::Cluster;
use bytes::Bytes;
use forebay_client::commit::Uploads;
use forebay_namespace::{
    error::{Error, Result},
    jobs::copy,
    keys::change::Stored,
};
use forebay_proto::v1::{CopyRequest, Job, KeyCondition, MoveRequest, MoveStatus, job::State};
use forebay_types::{Access, AccessChange, Code, Ino, MountId, Name, Op, object::Headers};
use forebay_ufs::{Content, NewObject, PropertiesFrom};

pub(crate) const ACCESS: Access = Access {
    mode: 0o755,
    uid: 0,
    gid: 0,
};

/// `None`: it goes on.
fn outcome(job: Job) -> Option<Result<()>> {
    let state = job.state();
    let failures = job.progress.unwrap_or_default().failures;
    match state {
        State::Waiting | State::Running => None,
        State::Done | State::Watching if failures.is_empty() => Some(Ok(())),
        _ => Some(Err(Error::new(
            Code::Internal,
            format!("{} {failures:?}", job.error),
        ))),
    }
}

impl Cluster {
    /// The directory and the name of a path, after a lookup by a writable mount.
    pub(crate) async fn place(&self, path: &str) -> Result<(Ino, Name)> {
        let (dir, name) = path.trim_end_matches('/').rsplit_once('/').unwrap();
        let name = Name::new(name.as_bytes().to_vec())?;
        self.call(async |term| {
            let dir = term
                .context
                .namespace
                .resolve(dir.as_bytes())
                .await?
                .attr
                .ino;
            term.context.namespace.lookup(dir, &name).await?;
            Ok((dir, name.clone()))
        })
        .await
    }

    pub(crate) async fn mkdir(&self, path: &str) -> Result<()> {
        let (parent, name) = self.place(path).await?;
        self.change(Op::Mkdir {
            parent,
            name,
            access: ACCESS,
        })
        .await
    }

    pub(crate) async fn remove(&self, path: &str) -> Result<()> {
        let (parent, name) = self.place(path).await?;
        self.change(Op::Remove { parent, name }).await
    }

    pub(crate) async fn rename(&self, from: &str, to: &str) -> Result<()> {
        let ((parent, name), (new_parent, new_name)) =
            (self.place(from).await?, self.place(to).await?);
        self.change(Op::Rename {
            parent,
            name,
            new_parent,
            new_name,
            no_replace: false,
        })
        .await
    }

    pub(crate) async fn read(&self, path: &str) -> Result<Option<String>> {
        let ((dir, name), meta) = (self.place(path).await?, self.meta());
        let Some(attr) = meta.lookup(dir, &name)? else {
            return Ok(None);
        };
        let file = meta.file_ref(attr.ino)?.unwrap();
        Ok(Some(
            self.fleet.read(&file).await?.escape_ascii().to_string(),
        ))
    }

    pub(crate) async fn list(&self, dir: &str) -> Result<Vec<String>> {
        self.call(async |term| {
            let namespace = &term.context.namespace;
            let ino = match namespace.resolve(dir.as_bytes()).await {
                Err(error) if error.code == Code::NotFound => return Ok(Vec::new()),
                found => found?.attr.ino,
            };
            namespace.open_dir(ino).await?;
            Ok(namespace
                .meta()
                .read_dir(ino, None, 100)?
                .into_iter()
                .map(|(name, _)| format!("{dir}{name}"))
                .collect())
        })
        .await
    }

    pub(crate) async fn put_object(&self, path: &str, version: &str) -> Result<()> {
        let to = self
            .call(async |term| {
                term.keys
                    .prepare(path.as_bytes(), &KeyCondition::default())
                    .await
            })
            .await?;
        let store = self.fleet.store(MountId(to.mount));
        let bytes = Bytes::from(version.to_owned());
        let headers = &Headers::new();
        let mut uploads = Uploads::default();
        loop {
            let object = NewObject {
                key: &to.key,
                content: Content::Whole(bytes.clone()),
                condition: None,
                access: AccessChange::default(),
                properties: PropertiesFrom::Client {
                    headers,
                    original: None,
                },
                mark: None,
            };
            let content = store.writer().unwrap().put(object).await?.content;
            let stored = || Stored {
                key: &to.key,
                content: content.clone(),
                headers,
                before: Ino(to.ino),
                since: to.since,
                is_described: true,
            };
            match self
                .call(
                    async |term| match term.keys.publish(path.as_bytes(), stored()).await {
                        // A gateway does not repeat this.
                        Err(error) if error.code == Code::Renaming => {
                            Err(Error::new(Code::Busy, error.message))
                        }
                        published => published,
                    },
                )
                .await
            {
                Err(error) if uploads.repeats(error.code) => {}
                published => return published.map(drop),
            }
        }
    }

    pub(crate) async fn delete_object(&self, path: &str) -> Result<()> {
        self.call(async |term| {
            term.keys
                .remove(path.as_bytes(), &path.as_bytes()[..2])
                .await
        })
        .await
    }

    /// `forebay fs cp`, or `fs mv`.
    pub(crate) async fn copy(&self, from: &str, to: &str, delete_source: bool) -> Result<()> {
        let request = CopyRequest {
            run: fastrand::u64(..).to_string(),
            source: from.to_owned().into(),
            target: to.to_owned().into(),
            delete_source,
            ..CopyRequest::default()
        };
        loop {
            if let Some(outcome) = outcome(
                self.call(async |term| {
                    copy::ensure(&term.context, String::new(), request.clone()).await
                })
                .await?,
            ) {
                return outcome;
            }
        }
    }

    /// `forebay fs move`.
    pub(crate) async fn run_policy(&self, path: &'static str, dry_run: bool) -> Result<MoveStatus> {
        let mut request = MoveRequest {
            path: path.into(),
            start: true,
            dry_run,
        };
        loop {
            let answer = self
                .call(async |term| term.moves.request(request.clone()).await)
                .await?;
            request.start = false;
            if let Some(outcome) = outcome(answer.job.unwrap()) {
                return outcome.map(|()| answer.status.unwrap());
            }
        }
    }
}
