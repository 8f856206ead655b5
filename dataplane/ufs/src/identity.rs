//! What makes two stores the same: the URI, and the service that it is on.

use crate::{backend::BACKENDS, environment, http::endpoint, location::Location, options::Options};
use forebay_types::{MountSpec, Side};
use reqsign_core::Context;
use std::collections::BTreeMap;

/// Each of these domains is one service, whichever region or private link its host names stand for.
const CLOUDS: [&str; 2] = ["amazonaws.com", "googleapis.com"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreId {
    pub uri: String,
    /// Host, port and path of the endpoint. Empty if the URI says it all, or if it is not known.
    pub service: String,
}

impl StoreId {
    /// The primary store of a mount, and its secondary one, as this process reaches them.
    pub fn of<C: PartialEq>(spec: &MountSpec<C>) -> Vec<StoreId> {
        let environment = match spec.credentials {
            Some(_) => Context::new(),
            None => environment::of_process(),
        };
        let id = |side| {
            let uri = spec.uri_of(side)?.to_owned();
            let service = service(&uri, &side.select(&spec.options), &environment);
            let service = service.unwrap_or_default();
            Some(StoreId { uri, service })
        };
        Side::BOTH.into_iter().filter_map(id).collect()
    }

    /// Whether it has this URI, and no other service.
    pub fn is(&self, uri: &str, service: &str) -> bool {
        self.uri == uri
            && (self.service == service || self.service.is_empty() || service.is_empty())
    }
}

fn service(uri: &str, options: &BTreeMap<String, String>, environment: &Context) -> Option<String> {
    let store = Location::parse(uri).ok()?.store;
    let options = Options::parse(store, options).ok()?;
    let backend = BACKENDS.iter().find(|it| it.spec.scheme == store.scheme)?;
    let endpoint = endpoint::parse(&backend.service?(&options, environment)?).ok()?;
    let authority = endpoint.authority().to_ascii_lowercase();
    let is_host_of = |domain: &&str| authority.ends_with(&format!(".{domain}"));
    let cloud = CLOUDS.into_iter().find(is_host_of).map(str::to_owned);
    Some(cloud.unwrap_or_else(|| authority + endpoint.base.trim_end_matches('/')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_service_are_equal_and_accounts_differ() {
        for (uri, option, expected) in [
            ("s3://b", "region=eu-west-1", Some("amazonaws.com")),
            (
                "s3://b",
                "endpoint=https://s3.eu-west-1.amazonaws.com",
                Some("amazonaws.com"),
            ),
            ("s3://b", "endpoint=http://MinIO:9000/", Some("minio:9000")),
            ("s3://b", "endpoint=https://minio:9000", Some("minio:9000")),
            ("gs://b", "anonymous=true", Some("googleapis.com")),
            ("az://c", "account=one", Some("one.blob.core.windows.net")),
            ("az://c", "endpoint=http://azurite/two", Some("azurite/two")),
            ("file:///data", "write=back", None),
        ] {
            let (key, value) = option.split_once('=').unwrap();
            let options = [(key.to_owned(), value.to_owned())].into();
            let found = service(uri, &options, &Context::new());
            assert_eq!(found.as_deref(), expected, "{uri} {option}");
        }
    }
}
