//! What a mount's URI names. Everything after the authority is taken literally: no percent
//! decoding, no normalisation, because keys may hold any byte.

use crate::error::{Error, Result};
use forebay_types::Code;
use forebay_ufs_spec::{STORES, StoreSpec, one_of, store_of};

/// A URI taken apart.
#[derive(Clone, Debug)]
pub(crate) struct Location {
    pub(crate) store: &'static StoreSpec,
    /// Bucket, container or host; empty for a directory.
    pub(crate) authority: String,
    /// What every key begins with: empty or ending in `/`. Of a directory: its absolute path.
    pub(crate) prefix: String,
}

fn invalid(message: String) -> Error {
    Error::new(Code::InvalidArgument, message)
}

impl Location {
    pub(crate) fn parse(uri: &str) -> Result<Location> {
        let Some((scheme, rest)) = uri.split_once("://") else {
            let forms = one_of(STORES.iter().map(|store| store.uri));
            return Err(invalid(format!(
                "invalid URI '{}': use {forms}",
                shown(uri)
            )));
        };
        let Some(store) = store_of(uri) else {
            let schemes = one_of(STORES.iter().map(|store| store.scheme));
            let scheme = scheme.escape_debug();
            return Err(invalid(format!(
                "unknown scheme '{scheme}' in a URI: use {schemes}"
            )));
        };
        let Some(form) = store.authority else {
            if !rest.starts_with('/') || rest.contains('\0') {
                let uri = shown(uri);
                return Err(invalid(format!(
                    "invalid URI '{uri}': use an absolute path, such as {}",
                    store.uri
                )));
            }
            return Ok(Location {
                store,
                authority: String::new(),
                prefix: rest.to_owned(),
            });
        };
        if rest.starts_with("arn:") {
            return Err(invalid(format!(
                "the {scheme} URI contains the ARN of an access point: use its alias, such as s3://NAME-…-s3alias"
            )));
        }
        let (authority, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if authority.contains('@') {
            // Never printed: what stands before the @ may be a secret.
            return Err(invalid(format!(
                "the {scheme} URI contains a user or password: remove it and use environment variables, credential files or the instance's identity"
            )));
        }
        if rest.contains('?') {
            // Not printed either: signed URLs carry their secret in the query.
            return Err(invalid(format!(
                "the {scheme} URI contains a '?': use --option KEY=VALUE for settings, and environment variables or files for credentials"
            )));
        }
        if !form.accepts(authority) {
            let names_host = authority.contains(':') && store.option("endpoint").is_some();
            let advice = if names_host {
                ", and give the host in the option endpoint"
            } else {
                ""
            };
            return Err(invalid(format!(
                "invalid {} name '{}' in '{}': use {}{advice}",
                form.noun,
                authority.escape_debug(),
                shown(uri),
                store.uri
            )));
        }
        let mut prefix = prefix.to_owned();
        if !prefix.is_empty() && !prefix.ends_with('/') {
            prefix.push('/');
        }
        Ok(Location {
            store,
            authority: authority.to_owned(),
            prefix,
        })
    }

    /// For stores in which the prefix is a path.
    pub(crate) fn require_plain_path(&self) -> Result<()> {
        if self
            .prefix
            .split_terminator('/')
            .any(|name| matches!(name, "" | "." | "..") || name.contains('\0'))
        {
            return Err(invalid(format!(
                "the {} URI has an empty name, '.' or '..' in its path: use {}",
                self.store.scheme, self.store.uri
            )));
        }
        Ok(())
    }

    /// The URI without the prefix, for messages: `s3://bucket`.
    pub(crate) fn root(&self) -> String {
        format!("{}://{}", self.store.scheme, self.authority)
    }
}

/// A URI for an error message: nothing before an `@` or after a `?`, which may be a secret.
fn shown(uri: &str) -> String {
    let uri = uri.split('?').next().unwrap_or_default();
    match uri.rsplit_once('@') {
        Some((_, after)) => format!("…@{}", after.escape_debug()),
        None => uri.escape_debug().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_are_literal_and_end_in_a_slash() {
        for (uri, authority, prefix) in [
            ("s3://b", "b", ""),
            ("s3://b/", "b", ""),
            ("s3://b/a%20 b", "b", "a%20 b/"),
            ("s3://b//a/../", "b", "/a/../"),
            ("az://c/p", "c", "p/"),
            ("file:///x/y", "", "/x/y"),
        ] {
            let location = Location::parse(uri).unwrap();
            assert!(uri.starts_with(&location.root()), "{uri}");
            assert_eq!(
                (location.authority.as_str(), location.prefix.as_str()),
                (authority, prefix),
                "{uri}"
            );
        }
    }

    #[test]
    fn bad_uris_are_refused_with_a_remedy_and_without_their_secrets() {
        for (uri, expected) in [
            ("", "use s3://"),
            ("bucket/prefix", "use s3://"),
            ("S3://b", "use s3, gs, az, hdfs, file, pvc or hf"),
            ("ftp://host/x", "'ftp'"),
            ("s3://", "bucket name ''"),
            ("s3:///prefix", "bucket name ''"),
            ("az://b b/x", "container name 'b b'"),
            ("file://relative", "file:///directory"),
            ("s3://AKIAKEY:hunter2@bucket/x", "environment variables"),
            (
                "s3://bucket/x?X-Amz-Signature=hunter2",
                "environment variables",
            ),
            ("AKIAKEY:hunter2@bucket", "use s3://"),
            (
                "s3://arn:aws:s3:eu-west-1:123456789012:accesspoint/data/x",
                "use its alias",
            ),
        ] {
            let error = Location::parse(uri).unwrap_err();
            assert_eq!(error.code(), Code::InvalidArgument);
            assert!(error.message.contains(expected), "{uri}: {error}");
            assert!(!error.message.contains("hunter2"), "{error}");
            assert!(!error.message.contains('\n'));
        }
    }

    #[test]
    fn fuzz_uris_and_options() {
        let corpus = [
            "s3://bucket/a/b",
            "hdfs://a:8020,b/dir",
            "file:///data",
            "https://[::1]:9000/path",
            "500ms",
            "0755",
            "1TiB,team=1.5GiB",
            "public,10.0.0.0/8",
        ];
        let store = &forebay_ufs_spec::s3::STORE;
        forebay_fuzz::fuzz(&corpus, |bytes| {
            let text = String::from_utf8_lossy(bytes);
            drop(Location::parse(&text));
            drop(crate::http::endpoint::parse(&text).map(|url| url.bucket("b", false).to_string()));
            for key in ["quota", "idle_timeout", "file_mode", "networks"] {
                let options = crate::options::Options::parse(
                    store,
                    &[(key.to_owned(), text.to_string())].into(),
                );
                drop(options.map(|options| crate::address_filter::AddressFilter::of(&options)));
            }
        });
    }
}
