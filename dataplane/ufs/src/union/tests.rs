use super::*;
use crate::{NewObject, UnderStores, conformance};
use forebay_types::SyncPolicy;
use futures::TryStreamExt as _;
use std::{fs, path::PathBuf};

struct Two {
    dir: tempfile::TempDir,
    store: Arc<dyn UnderStore>,
}

fn spec(uri: &str, options: &str) -> MountSpec {
    let pairs = options
        .split(' ')
        .filter_map(|option| option.split_once('='));
    MountSpec {
        path: "/".into(),
        uri: uri.into(),
        options: pairs
            .map(|(key, value)| (key.into(), value.into()))
            .collect(),
        sync: SyncPolicy::Auto,
        credentials: None,
    }
}

impl Two {
    /// The stores are `p` and `s`, and each file contains its path.
    fn new(options: &str, files: &[&str]) -> Two {
        let dir = tempfile::tempdir().unwrap();
        for file in ["p/", "s/"].iter().chain(files) {
            let (above, name) = file.rsplit_once('/').unwrap();
            fs::create_dir_all(dir.path().join(above)).unwrap();
            if !name.is_empty() {
                fs::write(dir.path().join(file), file).unwrap();
            }
        }
        let root = format!("file://{}", dir.path().display());
        let spec = spec(
            &format!("{root}/p"),
            &format!("write=through secondary={root}/s {options}"),
        );
        Two {
            dir,
            store: UnderStores::default().open(&spec).unwrap(),
        }
    }

    fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    fn writer(&self) -> &dyn StoreWriter {
        self.store.writer().unwrap()
    }

    async fn version(&self, key: &str) -> Fingerprint {
        self.store.stat(key.as_bytes()).await.unwrap().fingerprint
    }

    async fn read(&self, key: &[u8], version: &Fingerprint) -> Result<String> {
        let body = self.store.read(key, 0..version.size, version).await?;
        Ok(String::from_utf8(body.bytes.try_collect::<Vec<_>>().await?.concat()).unwrap())
    }

    async fn shown(&self) -> String {
        let pages: Vec<_> = self
            .store
            .list(b"", Depth::Recursive)
            .try_collect()
            .await
            .unwrap();
        let mut all = Vec::new();
        for Object {
            key, fingerprint, ..
        } in pages.into_iter().flat_map(|page| page.objects)
        {
            all.push(match fingerprint.size {
                0 => key.escape_ascii().to_string(),
                _ => format!(
                    "{}={}",
                    key.escape_ascii(),
                    self.read(&key, &fingerprint).await.unwrap()
                ),
            });
        }
        all.sort();
        all.join(" ")
    }
}

#[tokio::test]
async fn it_passes_the_suite_for_writes() {
    conformance::writes(&*Two::new("", &[]).store).await;
}

#[tokio::test]
async fn the_primary_wins_and_a_listing_fails_with_either_store() {
    let two = Two::new("", &["p/a", "s/a", "s/b", "p/d/x", "s/d/y"]);
    assert_eq!(two.shown().await, "a=p/a b=s/b d/x=p/d/x d/y=s/d/y");
    let old = two.version("b").await;
    fs::write(two.path("s/b"), "other").unwrap();
    assert_eq!(two.read(b"b", &old).await.unwrap_err().code, Code::Stale);
    fs::remove_dir_all(two.path("s")).unwrap();
    let listed: Result<Vec<_>> = two.store.list(b"", Depth::Directory).try_collect().await;
    assert_eq!(listed.unwrap_err().code, Code::Unavailable);
    assert_eq!(
        two.store.stat(b"b").await.unwrap_err().code,
        Code::Unavailable
    );
}

#[tokio::test]
async fn conditions_are_about_what_the_union_shows() {
    let two = Two::new("", &["s/kept", "s/copied", "s/hidden"]);
    let put = async |key: &str, condition: Option<Fingerprint>| {
        let stored = two
            .writer()
            .put(NewObject::new(
                key.as_bytes(),
                "new".into(),
                &condition.into(),
            ))
            .await;
        stored.err().map(|error| error.code)
    };
    let (copied, hidden) = (two.version("copied").await, two.version("hidden").await);
    fs::write(two.path("p/copied"), "s/copied").unwrap();
    fs::write(two.path("p/hidden"), "p/hidden").unwrap();
    assert_eq!(put("kept", None).await, Some(Code::Stale));
    assert_eq!(put("kept", Some(two.version("kept").await)).await, None);
    assert_eq!(put("copied", Some(copied)).await, None);
    assert_eq!(put("hidden", Some(hidden)).await, Some(Code::Stale));
    assert_eq!(two.shown().await, "copied=new hidden=p/hidden kept=new");
    assert!(two.path("s/kept").exists());
}

#[test]
fn stores_that_overlap_are_refused() {
    let is_apart = |options| require_apart(&spec("s3://b/x", options)).is_ok();
    assert!(
        ![
            "secondary=s3://b",
            "secondary=s3://b/x/",
            "secondary=s3://b/x/y"
        ]
        .into_iter()
        .any(is_apart)
    );
    assert!(
        is_apart("secondary=s3://b/xy")
            && is_apart("secondary=s3://b/x secondary.endpoint=http://other")
    );
}
