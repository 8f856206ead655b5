//! Data moves between stores: on request, and by the policy of a mount.

mod copies;
mod guards;
mod policy;
mod switching_off;
mod under_load;

use crate::world::{BUCKET, eventually};
use bytes::Bytes;
use forebay_client::Master;
use forebay_rpc::Dialer;
use forebay_testkit::{
    playground::Playground,
    process::{Forebay, Local},
    s3::{Backend as _, Memory, Query, S3Server},
};
use forebay_types::{Addresses, MountSpec, SyncPolicy};
use serde_json::{Value, json};
use std::{fs, path::PathBuf, sync::Arc, time::Duration};
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_mins(1);
const THROUGH: &str = "write=through";

/// A bucket on a server of its own.
struct Bucket {
    objects: Arc<Memory>,
    server: S3Server,
}

impl Bucket {
    fn new() -> Bucket {
        let objects = Arc::new(Memory::new(&[BUCKET]));
        Bucket {
            server: S3Server::start(objects.clone(), None).unwrap(),
            objects,
        }
    }

    fn put(&self, key: &str, content: impl Into<Bytes>) {
        self.objects
            .put(BUCKET, key, content.into().into())
            .unwrap();
    }

    fn get(&self, key: &str) -> Option<Vec<u8>> {
        let content = self.objects.open(BUCKET, key).ok()?.content;
        Some(content.bytes(0..content.size()).unwrap())
    }

    /// Without the markers of directories.
    fn keys(&self) -> Vec<String> {
        let all = self
            .objects
            .list(
                BUCKET,
                &Query {
                    limit: 1 << 20,
                    ..Query::default()
                },
            )
            .unwrap();
        all.objects
            .into_iter()
            .map(|(key, _)| key)
            .filter(|key| !key.ends_with('/'))
            .collect()
    }

    fn options(&self, prefix: &str) -> [String; 3] {
        let endpoint = format!("endpoint={}", self.server.endpoint);
        [&endpoint, "anonymous=true", "path_style=true"].map(|option| format!("{prefix}{option}"))
    }
}

/// Masters, two workers, a mount point of the first one, and two buckets that are not mounted yet.
struct Cluster {
    // In the order in which they must go.
    fuse: Local,
    playground: Playground,
    masters: String,
    old: Bucket,
    new: Bucket,
    dir: TempDir,
}

impl Cluster {
    fn start(masters: u8) -> Cluster {
        let dir = TempDir::new().unwrap();
        let command = Forebay::new("playground")
            .unwrap()
            .arg(dir.path().join("cluster"));
        let command = command.arg(format!("--masters={masters}")).args([
            "--workers=2",
            "--mounts=0",
            "--tier-size=1GiB",
        ]);
        let playground =
            Playground::start(command.arg(format!("/scratch={}", MountSpec::SCRATCH))).unwrap();
        let masters = playground.masters();
        let [point, socket, file] =
            ["mount", "cluster/w0.sock", "fuse.toml"].map(|name| dir.path().join(name));
        let config = json!({"master": masters, "mount_point": point, "worker_socket": socket, "writable": true});
        fs::write(&file, toml::to_string(&config).unwrap()).unwrap();
        fs::create_dir(&point).unwrap();
        let fuse = Local::configured(
            Forebay::new("fuse").unwrap().arg("--config").arg(file),
            &point,
        )
        .unwrap();
        Cluster {
            fuse,
            playground,
            masters,
            old: Bucket::new(),
            new: Bucket::new(),
            dir,
        }
    }

    /// The sum of a metric of the workers.
    fn metric(&self, name: &str) -> u64 {
        self.playground.metric("worker", name)
    }

    fn mount_uri(&self, path: &str, uri: String, options: &[String]) -> Result<(), String> {
        let options = options.iter().map(|it| it.split_once('=').unwrap());
        let options = options
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect();
        let spec = MountSpec {
            path: format!("/{path}"),
            uri,
            options,
            sync: SyncPolicy::Never,
            credentials: None,
        };
        let mount = async {
            Master::new(&Dialer::new(), self.masters.parse::<Addresses>().unwrap())
                .mount(&spec)
                .await
        };
        tokio::runtime::Runtime::new()
            .unwrap()
            .block_on(mount)
            .map_err(|error| error.to_string())?;
        eventually("the mount shows", PATIENCE, || self.at(path).exists());
        Ok(())
    }

    /// Mounts one bucket, or a primary and a secondary one.
    fn mount(&self, path: &str, stores: &[&Bucket], more: &[&str]) -> Result<(), String> {
        let (uri, mut options) = (format!("s3://{BUCKET}"), stores[0].options("").to_vec());
        if let Some(secondary) = stores.get(1) {
            options.extend(secondary.options("secondary."));
            options.push(format!("secondary={uri}"));
        }
        options.extend(more.iter().map(|it| (*it).to_owned()));
        self.mount_uri(path, uri, &options)
    }

    fn at(&self, path: &str) -> PathBuf {
        self.fuse.mount_point.join(path)
    }

    #[track_caller]
    fn shows(&self, path: &str, content: impl AsRef<[u8]>) {
        eventually(path, PATIENCE, || {
            fs::read(self.at(path)).is_ok_and(|it| it == content.as_ref())
        });
    }

    /// `forebay fs WORDS…`.
    fn command(&self, words: &str) -> Forebay {
        Forebay::new("fs")
            .unwrap()
            .args(["--json", "--master", &self.masters])
            .args(words.split(' '))
    }

    /// Its last line.
    #[track_caller]
    fn fs(&self, words: &str) -> Value {
        self.command(words)
            .output()
            .unwrap()
            .lines()
            .last()
            .unwrap_or("null")
            .parse::<Value>()
            .unwrap()
    }

    #[track_caller]
    fn refuses(&self, words: &str, why: &str) {
        let output = self.command(words).run().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            !output.status.success() && text.contains(why),
            "{words}: {text}"
        );
    }
}
