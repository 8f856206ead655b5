//! Finds the bucket and the object that a request names, as far as its key reaches them.

use super::Api;
use crate::{
    access::{
        Key,
        bucket::{Bucket, Nowhere, Place},
    },
    error,
};
use forebay_proto::v1::{ListKeysRequest, gateway_access::Window};
use forebay_types::{Code, FileKind, Name, policy::is_within};
use forebay_vfs::volume::objects::Object;
use http::{HeaderMap, header::IF_MATCH};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

pub(super) fn no_such_key() -> S3Error {
    s3_error!(NoSuchKey, "there is no object with this key")
}

/// Buckets have no versions.
pub(super) fn require_null(version: Option<&str>) -> S3Result<()> {
    match version {
        None | Some("null") => Ok(()),
        Some(_) => Err(s3_error!(
            InvalidArgument,
            "the only version of an object is 'null'"
        )),
    }
}

pub(super) fn require_writable(key: &Key) -> S3Result<()> {
    if key.writable {
        return Ok(());
    }
    Err(s3_error!(AccessDenied, "this key can only read"))
}

fn writable_place<'a>(bucket: &'a Bucket, caller: &Key, key: &str) -> S3Result<Place<'a>> {
    require_writable(caller)?;
    match bucket.place(key, true) {
        Ok(place) if place.window.writable => Ok(place),
        Ok(_) => Err(s3_error!(
            AccessDenied,
            "the bucket is read-only: it needs a mount with the option write, and a claim that may write"
        )),
        Err(Nowhere::Outside) => Err(s3_error!(
            AccessDenied,
            "the key is outside of what is mounted of this bucket"
        )),
        Err(Nowhere::HidesAlias) => Err(s3_error!(
            InvalidArgument,
            "this key would hide those with the prefix of the mount: give the mount another name than its bucket"
        )),
        Err(Nowhere::NoPath(why)) => Err(s3_error!(
            InvalidArgument,
            "the key is not a path ({why}): use another one"
        )),
    }
}

impl Api {
    pub(super) async fn bucket(&self, caller: &Key, name: &str) -> S3Result<Bucket> {
        let tenant = &caller.tenant;
        let granted = tenant.buckets.get(name);
        if let (Some(tree), Ok(_)) = (&tenant.tree, Name::new(name.to_owned())) {
            let path = format!("/{name}");
            let found = if granted.is_some() {
                self.objects.find(&path).await
            } else {
                // Another gateway or program may have just created it.
                self.objects.find_strictly(&format!("{path}/"), false).await
            };
            let found = found.map_err(error::from)?;
            if found.is_some_and(|found| found.attr.kind == FileKind::Directory) {
                let overlaps = |mount: &String| {
                    let (mount, path) = (mount.as_bytes(), path.as_bytes());
                    is_within(mount, path) || is_within(path, mount)
                };
                let window = Window {
                    writable: tree
                        .writable
                        .as_ref()
                        .is_none_or(|mounts| mounts.iter().any(overlaps)),
                    path,
                    ..Window::default()
                };
                return self.with_aliases(window, granted).await;
            }
        }
        let what = if tenant.tree.is_some() {
            "top-level directory"
        } else {
            "claim in the namespace of this key"
        };
        granted.cloned().ok_or_else(|| {
            s3_error!(
                NoSuchBucket,
                "there is no {what} with the name of the bucket"
            )
        })
    }

    /// A top-level directory that has the name of a mounted bucket also shows those mounts under the keys of their store, unless
    /// it has such a path itself.
    async fn with_aliases(&self, top: Window, mounts: Option<&Bucket>) -> S3Result<Bucket> {
        let mut windows = Vec::new();
        for alias in mounts
            .map_or(&[][..], Bucket::all)
            .iter()
            .filter(|it| !it.prefix.is_empty())
        {
            let path = format!("{}/{}", top.path, alias.prefix.trim_end_matches('/'));
            windows.push(match self.objects.find(&path).await.map_err(error::from)? {
                None => alias.clone(),
                // As the top of a window, it outlasts its last object, so no deletion gives its keys another meaning.
                Some(_) => Window {
                    prefix: alias.prefix.clone(),
                    path,
                    ..top.clone()
                },
            });
        }
        windows.push(top);
        Ok(Bucket::with_aliases(windows))
    }

    /// The place of a key that a request changes.
    pub(super) async fn to_change<'a>(
        &self,
        bucket: &'a Bucket,
        caller: &Key,
        key: &str,
    ) -> S3Result<Place<'a>> {
        let place = writable_place(bucket, caller, key)?;
        match self.objects.require_distinct(&place.path).await {
            Ok(()) => Ok(place),
            Err(error) if error.code == Code::InvalidArgument => {
                Err(s3_error!(InvalidArgument, "{}", error.message))
            }
            Err(error) => Err(error::from(error)),
        }
    }

    /// The refusal of a write. `If-Match` without an object gives `404`.
    pub(super) async fn unmet(&self, refusal: S3Error, request: &HeaderMap, path: &str) -> S3Error {
        let is_unmatched =
            *refusal.code() == S3ErrorCode::PreconditionFailed && request.contains_key(IF_MATCH);
        if is_unmatched
            && self.objects.catch_up().await.is_ok()
            && matches!(self.objects.find_strictly(path, true).await, Ok(None))
        {
            return no_such_key();
        }
        refusal
    }

    /// Whether a listing shows the key of a directory. The top of a window counts while it is empty.
    async fn is_listed(&self, place: &Place<'_>, key: &str, is_for_writer: bool) -> S3Result<bool> {
        let request = ListKeysRequest {
            path: place.window.path.clone().into(),
            base: place.window.prefix.clone().into(),
            prefix: key.to_owned().into(),
            delimiter: "/".into(),
            limit: 1,
            is_for_writer,
            ..ListKeysRequest::default()
        };
        let page = self.objects.list(request).await.map_err(error::from)?;
        Ok(page
            .entries
            .first()
            .map_or(place.is_top(), |first| first.key == key))
    }

    /// The path and the object of a key. If the bucket can be changed, all earlier changes through the cluster show.
    pub(super) async fn object(
        &self,
        bucket: &Bucket,
        caller: &Key,
        key: &str,
    ) -> S3Result<(String, Object)> {
        let place = bucket.place(key, false).map_err(|_| no_such_key())?;
        let is_for_writer = bucket.has_writer(caller);
        if place.is_directory() {
            if !Box::pin(self.is_listed(&place, key, is_for_writer)).await? {
                return Err(no_such_key());
            }
        } else if bucket.is_writable() {
            self.objects.catch_up().await.map_err(error::from)?;
        }
        let found = self.objects.find_strictly(&place.path, is_for_writer);
        let found = found.await.map_err(error::from)?;
        let is_meant =
            |found: &Object| (found.attr.kind == FileKind::Directory) == place.is_directory();
        let mut found = found.filter(is_meant).ok_or_else(no_such_key)?;
        if place.is_directory() {
            found.attr.size = 0;
        }
        Ok((place.path, found))
    }
}
