//! Finds the paths that the lines of a list of files mean. Pure.

use forebay_types::{MountSpec, Name, policy::is_within};

/// Knows where the URIs of under stores are in the directory that is loaded.
pub(super) struct Roots {
    /// The path of that directory, with a final `/`.
    start: Vec<u8>,
    /// The URI of each store, and the path of its mount. Both end in `/`.
    stores: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Roots {
    pub(super) fn new<'a>(start: &[u8], mounts: impl IntoIterator<Item = &'a MountSpec>) -> Roots {
        let mut stores = Vec::new();
        for mount in mounts {
            let path = mount.path.as_bytes();
            if is_within(start, path) || is_within(path, start) {
                let uris = [mount.uri.as_str()].into_iter().chain(mount.secondary());
                stores.extend(
                    uris.map(|uri| (directory(&canonical(uri.as_bytes())), directory(path))),
                );
            }
        }
        // Engines that use the gateway or the jar know a Dataset as a bucket.
        let name = start
            .rsplit(|byte| *byte == b'/')
            .find(|name| !name.is_empty());
        for scheme in [&b"s3://"[..], b"forebay://"] {
            stores.extend(name.map(|name| (directory(&[scheme, name].concat()), directory(start))));
        }
        Roots {
            start: directory(start),
            stores,
        }
    }

    /// The names that lead from the directory to the file that a line means, or why there is none.
    pub(super) fn locate(&self, line: &[u8]) -> Result<Vec<Name>, &'static str> {
        let uri = canonical(line);
        let mut paths = self.stores.iter().filter_map(|(store, mount)| {
            let path = [mount, uri.strip_prefix(&store[..])?].concat();
            Some(path.strip_prefix(&self.start[..])?.to_vec())
        });
        let scheme = line.split(|byte| *byte == b'/').next().unwrap_or_default();
        let path = match paths.next() {
            Some(path) => path,
            None if scheme.ends_with(b":") => {
                return Err(
                    "the URI is outside the directory that is loaded: check the mount, or write relative paths",
                );
            }
            None => line.to_vec(),
        };
        let names = path.split(|byte| *byte == b'/');
        let names = names.filter(|name| !matches!(*name, b"" | b"."));
        let names: Option<Vec<_>> = names.map(|name| Name::new(name.to_vec()).ok()).collect();
        match names {
            Some(names) if names.is_empty() => Err("it is a directory: name its files"),
            Some(names) => Ok(names),
            None => Err("it is no path of a file: a name is '..', or has more than 255 bytes"),
        }
    }
}

fn directory(path: &[u8]) -> Vec<u8> {
    [path.strip_suffix(b"/").unwrap_or(path), b"/"].concat()
}

/// One spelling for those that Hadoop and other libraries have. A local file is its absolute path.
fn canonical(uri: &[u8]) -> Vec<u8> {
    const SPELLINGS: [(&[u8], &[u8]); 5] = [
        (b"s3a://", b"s3://"),
        (b"s3n://", b"s3://"),
        (b"gcs://", b"gs://"),
        (b"file://", b""),
        (b"file:", b""),
    ];
    let respell = |(other, own): &(&[u8], &[u8])| Some([own, uri.strip_prefix(*other)?].concat());
    SPELLINGS
        .iter()
        .find_map(respell)
        .unwrap_or_else(|| uri.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_path_or_a_uri_within_the_directory() {
        let mount = |path: &str, uri: &str| MountSpec {
            path: path.to_owned(),
            uri: uri.to_owned(),
            options: [].into(),
            sync: forebay_types::SyncPolicy::Auto,
            credentials: None,
        };
        let mounts = [
            mount("/ns/sales", "s3://lake/sales/"),
            mount("/ns/sales/old", "file:///share"),
            mount("/ns/other", "s3://lake/other"),
        ];
        let roots = Roots::new(b"/ns/sales", &mounts);
        let located = |line: &str| {
            let names = roots.locate(line.as_bytes()).ok()?;
            Some(
                names
                    .iter()
                    .map(Name::to_string)
                    .collect::<Vec<_>>()
                    .join("/"),
            )
        };
        for line in [
            "t/a",
            "./t//a",
            "/t/a",
            "s3a://lake/sales/t/a",
            "s3://sales/t/a",
            "forebay://sales/t/a",
        ] {
            assert_eq!(located(line).as_deref(), Some("t/a"), "{line}");
        }
        for line in ["file:/share/a", "file:///share/a", "/share/a"] {
            assert_eq!(located(line).as_deref(), Some("old/a"), "{line}");
        }
        for line in [
            "../other/a",
            "s3://lake/other/a",
            "s3://lake/sales/../other/a",
            "s3://lake/sales2/a",
            ".",
        ] {
            assert_eq!(located(line), None, "{line}");
        }
    }
}
