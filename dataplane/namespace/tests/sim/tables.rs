//! A table whose writers take turns, inside and outside of Forebay, while readers query it.
//!
//! A commit is a numbered file in the log that names the table's data files. Its writer lists the log to find the next number,
//! and uploads without a condition, as Spark does. A catalog has the newest commit that was acknowledged.

use crate::{
    chance::{one_in, pick, trace, up_to},
    cluster::Cluster,
    scenario::Stores,
    simulate,
    store::Profile,
};
use forebay_namespace::{error::Result as CallResult, keys::list::list};
use forebay_proto::v1::{FindKeyRequest, ListKeysRequest};
use forebay_types::{Code, Ino, Name, SyncPolicy, strict::Walker};
use futures::{TryFutureExt as _, future::try_join_all};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
};

const LOG: &str = "t/_delta_log/";
const COMMITS: usize = 8;
/// Commits after which the files that a commit has replaced are deleted.
const RETAINED: usize = 2;

/// How a program reaches the table.
#[derive(Clone, Copy)]
enum Way<'a> {
    Direct,
    Gateway(&'a Cluster),
    Mount(&'a Cluster),
}

impl Cluster {
    /// ListObjects, in pages of any size.
    async fn list_keys(&self, prefix: &str) -> CallResult<Vec<String>> {
        let mut request = ListKeysRequest {
            path: "/m".into(),
            prefix: prefix.to_owned().into(),
            delimiter: pick(&["", "/"]).into(),
            limit: pick(&[1, 3, 1_000]),
            is_for_writer: true,
            ..ListKeysRequest::default()
        };
        let mut keys = Vec::new();
        loop {
            let ask = self.call(async |term| list(&term.context.namespace, &request).await);
            let page = ask.await?;
            trace(&format!(
                "a page of {prefix} has {} keys",
                page.entries.len()
            ));
            for entry in page.entries {
                keys.push(entry.key.escape_ascii().to_string());
                request.after = entry.key;
            }
            request.since_ns = page.since_ns;
            if !page.is_truncated {
                keys.retain(|key| key != prefix);
                return Ok(keys);
            }
        }
    }

    async fn head_object(&self, key: &str) -> CallResult<bool> {
        let request = FindKeyRequest {
            path: format!("/m/{key}").into(),
            is_for_writer: false,
        };
        let found = self.call(async |term| term.keys.look_up(&request).await);
        let is_found = found.await?.attr.is_some();
        trace(&format!("HEAD {key}: {is_found}"));
        Ok(is_found)
    }

    /// The lookups of the kernel.
    async fn stat(&self, key: &str) -> CallResult<Option<Ino>> {
        let mut at = Ino::ROOT;
        for name in format!("m/{key}").split_terminator('/') {
            let name = Name::new(name.as_bytes().to_vec())?;
            let found =
                self.call(async |term| term.context.namespace.lookup_strictly(at, &name).await);
            match found.await {
                Ok((Some(attr), _)) => at = attr.ino,
                Err(error) if error.code != Code::NotFound => return Err(error),
                Ok((None, _)) | Err(_) => return Ok(None),
            }
        }
        Ok(Some(at))
    }

    async fn read_dir(&self, prefix: &str) -> CallResult<Vec<String>> {
        let Some(dir) = self.stat(prefix).await? else {
            return Ok(Vec::new());
        };
        self.call(async |term| {
            term.context
                .namespace
                .open_dir_strictly(
                    dir,
                    Walker {
                        process: 1,
                        ..Walker::default()
                    },
                )
                .await?;
            let entries = term.context.namespace.meta().read_dir(dir, None, 100)?;
            let keys = entries.iter().map(|(name, _)| format!("{prefix}{name}"));
            Ok(keys.collect())
        })
        .await
    }
}

struct Lake {
    stores: Stores,
    clusters: Vec<Cluster>,
    /// The key of each acknowledged commit, with the key of its data file.
    catalog: RefCell<Vec<(String, String)>>,
    is_over: Cell<bool>,
}

impl Lake {
    fn draw(options: &str) -> Lake {
        let profiles = [Profile::Amazon, Profile::Minio, Profile::Directory];
        let profile = pick(&profiles);
        trace(&format!("{profile:?}"));
        let stores = Stores::new(profile, profile);
        let first = (format!("{LOG}00.json"), "t/day=0/0.parquet".to_owned());
        stores.p.set(&first.1, "rows");
        stores.p.set(&first.0, &first.1);
        let clusters = ["one", "two"][..pick(&[1, 2])]
            .iter()
            .map(|name| stores.cluster(name, [options, ""], SyncPolicy::Auto))
            .collect();
        Lake {
            stores,
            clusters,
            catalog: RefCell::new(vec![first]),
            is_over: Cell::new(false),
        }
    }

    fn any_cluster(&self) -> &Cluster {
        &self.clusters[fastrand::usize(..self.clusters.len())]
    }

    fn objects(&self) -> BTreeMap<String, String> {
        self.stores.p.files().into_iter().collect()
    }

    async fn list(&self, way: Way<'_>, prefix: &str) -> CallResult<Vec<String>> {
        match way {
            Way::Direct => {
                let keys = self.objects().into_keys();
                Ok(keys.filter(|key| key.starts_with(prefix)).collect())
            }
            Way::Gateway(cluster) => cluster.list_keys(prefix).await,
            Way::Mount(cluster) => cluster.read_dir(prefix).await,
        }
    }

    async fn has(&self, way: Way<'_>, key: &str) -> CallResult<bool> {
        match way {
            Way::Direct => Ok(self.objects().contains_key(key)),
            Way::Gateway(cluster) => cluster.head_object(key).await,
            Way::Mount(cluster) => Ok(cluster.stat(key).await?.is_some()),
        }
    }

    /// `None`: directly in the store.
    async fn put(&self, gateway: Option<&Cluster>, key: &str, content: &str) -> CallResult<()> {
        let Some(cluster) = gateway else {
            self.stores.p.set(key, content);
            return Ok(());
        };
        while cluster
            .put_object(&format!("/m/{key}"), content)
            .await
            .is_err()
        {}
        Ok(())
    }

    /// Replaces all rows of the table.
    async fn commit(&self, number: usize) -> CallResult<()> {
        let gateway = one_in(2).then(|| self.any_cluster());
        let data = format!("t/day={}/{number}.parquet", fastrand::u32(..3));
        self.put(gateway, &data, "rows").await?;
        let log = self.list(gateway.map_or(Way::Direct, Way::Gateway), LOG);
        let key = format!("{LOG}{:02}.json", log.await?.len());
        self.put(gateway, &key, &data).await?;
        trace(&format!("{key} is committed"));
        self.catalog.borrow_mut().push((key, data));
        if let Some(expired) = number.checked_sub(RETAINED) {
            self.stores.p.unset(&self.catalog.borrow()[expired].1);
        }
        Ok(())
    }

    async fn write(&self) -> Result<(), String> {
        for number in 1..=COMMITS {
            up_to(pick(&[10, 3_000, 40_000])).await;
            if one_in(10) {
                self.any_cluster().elect();
            }
            self.commit(number).await.map_err(|error| error.message)?;
        }
        self.is_over.set(true);
        Ok(())
    }

    /// Describes what was wrong with the answers to a query.
    async fn query(&self, way: Way<'_>) -> CallResult<Option<String>> {
        let catalog = self.catalog.borrow().clone();
        let (commit, data) = catalog.last().unwrap();
        trace(&format!("a query wants {data}"));
        let partition = &data[..=data.rfind('/').unwrap()];
        let missing = match fastrand::u32(..3) {
            0 => (!self.list(way, LOG).await?.contains(commit)).then_some(commit),
            1 => (!self.has(way, data).await?).then_some(data),
            _ => {
                let files = self.list(way, partition).await?;
                let mut expired = catalog.iter().rev().skip(RETAINED);
                if let Some((_, old)) = expired.find(|(_, old)| files.contains(old)) {
                    return Ok(Some(format!("a listing has the deleted file {old}")));
                }
                (!files.contains(data)).then_some(data)
            }
        };
        let missing = missing.filter(|key| self.objects().contains_key(*key));
        Ok(missing.map(|key| format!("a query misses {key}")))
    }

    async fn read(&self) -> Result<(), String> {
        while !self.is_over.get() {
            let cluster = self.any_cluster();
            let way = pick(&[Way::Gateway(cluster), Way::Mount(cluster)]);
            match self.query(way).await {
                Ok(None) => up_to(pick(&[10, 5_000])).await,
                Ok(Some(wrong)) => return Err(wrong),
                // Its partition was deleted meanwhile.
                Err(error) if error.code == Code::NotFound => {}
                Err(error) => return Err(error.message),
            }
        }
        Ok(())
    }

    async fn run(&self, readers: usize) -> Result<(), String> {
        let queries = try_join_all((0..readers).map(|_| self.read()));
        futures::try_join!(self.write(), queries.map_ok(drop))?;
        let objects = self.objects();
        let catalog = self.catalog.borrow();
        let mut commits = catalog.iter();
        match commits.find(|(key, data)| objects.get(key) != Some(data)) {
            Some((key, _)) => Err(format!("the commit {key} is lost")),
            None => Ok(()),
        }
    }
}

pub(crate) async fn run() -> Result<(), String> {
    Lake::draw("").run(fastrand::usize(..4)).await
}

/// The first fault of the first seeds.
fn fault_without_strict_metadata(readers: usize) -> String {
    let run = async || Lake::draw("strict=off").run(readers).await;
    let mut faults = (0..20).filter_map(|seed| simulate(seed, run).0.err());
    faults.next().unwrap_or_default()
}

#[test]
fn without_strict_metadata_a_commit_is_lost() {
    let fault = fault_without_strict_metadata(0);
    assert!(fault.ends_with(".json is lost"), "{fault}");
}

#[test]
fn without_strict_metadata_a_query_misses_a_file() {
    let fault = fault_without_strict_metadata(2);
    assert!(fault.starts_with("a query misses"), "{fault}");
}
