//! What a `hf://` URI names, and the routes of that repository. Pure.

use crate::{
    error::{Error, Result},
    http::encode::push_path,
    location::Location,
};
use forebay_types::Code;
use percent_encoding::percent_decode_str;

pub(super) struct Repository {
    is_dataset: bool,
    /// `ORG/NAME`.
    id: String,
    /// A branch, tag or commit.
    pub(super) revision: String,
    /// The mounted directory: empty, or ending in `/`.
    pub(super) prefix: String,
}

fn is_name(text: &str) -> bool {
    (1..=96).contains(&text.len())
        && !text.starts_with('.')
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

impl Repository {
    pub(super) fn of(location: &Location) -> Result<Repository> {
        location.require_plain_path()?;
        let text = "invalid hf URI: use hf://ORG/MODEL or hf://datasets/ORG/NAME, which @REVISION and /DIRECTORY may follow";
        Repository::parse(&location.authority, &location.prefix)
            .ok_or_else(|| Error::new(Code::InvalidArgument, text))
    }

    fn parse(first: &str, rest: &str) -> Option<Repository> {
        let (org, rest) = match first {
            "datasets" | "models" => rest.split_once('/')?,
            "dataset" | "model" | "spaces" | "buckets" | "kernels" => return None,
            org => (org, rest),
        };
        let (name, rest) = rest.split_at(rest.find(['@', '/'])?);
        let (revision, prefix) = match rest.strip_prefix('@') {
            None => ("main", rest),
            Some(rest) => {
                // Other revisions have their slashes encoded.
                let slashes = if rest.starts_with("refs/pr/") || rest.starts_with("refs/convert/") {
                    2
                } else {
                    0
                };
                rest.split_at(rest.match_indices('/').nth(slashes)?.0)
            }
        };
        let revision = percent_decode_str(revision)
            .decode_utf8()
            .ok()?
            .into_owned();
        (is_name(org) && is_name(name) && !matches!(&*revision, "" | "." | "..")).then(|| {
            Repository {
                is_dataset: first == "datasets",
                id: format!("{org}/{name}"),
                revision,
                prefix: prefix[1..].to_owned(),
            }
        })
    }

    fn home(&self) -> String {
        format!(
            "{}{}",
            if self.is_dataset { "datasets/" } else { "" },
            self.id
        )
    }

    /// The path in the repository of a key of the mount.
    pub(super) fn path(&self, key: &[u8]) -> Vec<u8> {
        [self.prefix.as_bytes(), key].concat()
    }

    /// For messages.
    pub(super) fn uri(&self, key: &[u8]) -> String {
        format!(
            "hf://{}@{}/{}",
            self.home(),
            self.revision.escape_debug(),
            String::from_utf8_lossy(&self.path(key)).escape_debug()
        )
        .trim_end_matches('/')
        .to_owned()
    }

    pub(super) fn api(&self, call: &str) -> String {
        format!(
            "api/{}/{}/{call}",
            if self.is_dataset {
                "datasets"
            } else {
                "models"
            },
            self.id
        )
    }

    pub(super) fn download(&self, commit: &str, key: &[u8]) -> String {
        let mut route = format!("{}/resolve/{commit}/", self.home());
        push_path(&mut route, &self.path(key));
        route
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uris_mean_what_they_mean_to_the_official_client() {
        let read = |uri: &str| {
            Repository::of(&Location::parse(&format!("hf://{uri}"))?)
                .map(|it| format!("{} {} {}", it.home(), it.revision, it.prefix))
        };
        for (uri, parts) in [
            ("o/m", "o/m main "),
            ("models/o/m@v1.0/", "o/m v1.0 "),
            ("o/m/onnx@2", "o/m main onnx@2/"),
            ("o/m@a%2Fb/c", "o/m a/b c/"),
            ("o/m@refs/pr/7", "o/m refs/pr/7 "),
            (
                "datasets/o/d@refs/convert/parquet/en/train",
                "datasets/o/d refs/convert/parquet en/train/",
            ),
        ] {
            assert_eq!(read(uri).unwrap(), parts);
        }
        for uri in [
            "gpt2",
            "datasets/squad",
            "o/m@",
            "o/m@..",
            "o/m/../x",
            "o//m",
            "spaces/o/s",
            "o/m n",
        ] {
            assert_eq!(read(uri).unwrap_err().code, Code::InvalidArgument, "{uri}");
        }
    }
}
