//! Opens and probes the under stores of mounts.

use super::{OpenUnderStore, Opened, PROBE_TIMEOUT, fixed, probe::probe};
use crate::error::{Error, Result};
use forebay_types::{Code, MountSpec};
use forebay_ufs_spec::hub;
use futures::future::try_join_all;
use std::time::Duration;
use tokio::time::timeout;

/// What to do about an unreachable under store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unreachable {
    Fail,
    /// Log it, and retry when the store is needed.
    Tolerate,
    /// Like `Tolerate`, but only for a hub, whose cached files cannot be outdated once the commit is known.
    TolerateHubs,
}

impl Unreachable {
    /// `is_resolved`: the commits of hubs are known from earlier.
    pub fn fail_unless_resolved(is_resolved: bool) -> Unreachable {
        if is_resolved {
            Unreachable::TolerateHubs
        } else {
            Unreachable::Fail
        }
    }

    fn tolerates(self, spec: &MountSpec) -> bool {
        self == Unreachable::Tolerate || self == Unreachable::TolerateHubs && hub::serves(&spec.uri)
    }
}

/// Opens and probes the under stores concurrently.
pub async fn open(
    specs: &[MountSpec],
    open: &OpenUnderStore,
    unreachable: Unreachable,
) -> Result<Vec<Opened>> {
    specs.iter().try_for_each(fixed::check)?;
    open_stores(specs, open, unreachable, true).await
}

pub(super) async fn open_stores(
    specs: &[MountSpec],
    open: &OpenUnderStore,
    unreachable: Unreachable,
    checks_writes: bool,
) -> Result<Vec<Opened>> {
    try_join_all(specs.iter().map(async |spec| {
        let refuse = |error: forebay_ufs::Error| {
            // Our own messages name a remedy, those of libraries and the system do not.
            let advice = if error.source.is_some() {
                advice(&error)
            } else {
                ""
            };
            let error = Error::from(error);
            let text = format!(
                "cannot mount {} at {}: {error}{advice}",
                spec.uri, spec.path
            );
            Error::new(error.code, text)
        };
        let mut reachable = true;
        let store = if spec.is_scratch() {
            let invalid = |text| refuse(forebay_ufs::Error::new(Code::InvalidArgument, text));
            spec.check_scratch().map_err(invalid)?;
            None
        } else {
            let store = open(spec).map_err(refuse)?;
            let probed = timeout(PROBE_TIMEOUT, probe(spec, &*store, checks_writes)).await;
            match probed.unwrap_or_else(|_| Err(timed_out(PROBE_TIMEOUT))) {
                Ok(()) => {}
                Err(error) if unreachable.tolerates(spec) && error.code.is_transient() => {
                    let why = refuse(error);
                    tracing::warn!(%why, "an under store is unreachable; retrying on demand");
                    reachable = false;
                }
                Err(error) => return Err(refuse(error)),
            }
            Some(store)
        };
        Ok(Opened {
            spec: spec.clone(),
            store,
            reachable,
        })
    }))
    .await
}

pub(super) fn timed_out(limit: Duration) -> forebay_ufs::Error {
    let limit = limit.as_secs();
    let text = format!("no answer within {limit} s: check the endpoint and the network");
    forebay_ufs::Error::new(Code::Timeout, text)
}

fn advice(error: &forebay_ufs::Error) -> &'static str {
    // How rustls describes an answer in plain HTTP.
    if forebay_types::error::chain(error).contains("InvalidContentType") {
        return ": the endpoint does not use TLS: write it with http://";
    }
    match error.code {
        Code::PermissionDenied => ": check the credentials and what they may do",
        Code::NotFound | Code::NotDirectory => ": check the name in the URI",
        Code::InvalidArgument | Code::Unsupported => ": check the URI and the options",
        _ => ": check the endpoint and the network",
    }
}
