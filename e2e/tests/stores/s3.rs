//! Amazon S3 as others speak it: a server in memory, MinIO, SeaweedFS, Garage and Ceph.

use super::{
    ceph::Cluster,
    open,
    proxy::{Fault, Proxy},
    server::{Server, escape, run, send},
    suite, upload_intact,
};
use bytes::Bytes;
use forebay_testkit::{
    port,
    s3::{Backend, Content, Memory, S3Server},
};
use forebay_ufs::{
    Detail,
    conformance::{self, Keys, Put},
};
use jiff::Timestamp;
use ring::{digest, hmac};
use std::{env, fs, process::Command, sync::Arc};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s3_is_an_under_store() {
    let memory = Arc::new(Memory::new(&["bucket"]));
    let server = S3Server::start(memory.clone(), None).unwrap();
    let options = [("endpoint", &*server.endpoint), ("anonymous", "true")];
    let put: Put = Arc::new(move |key, bytes| {
        memory.put("bucket", key, Content::from(bytes)).unwrap();
        Box::pin(async {})
    });
    let store = suite("s3://bucket", &options, put, Keys::Any).await;
    conformance::pieces_are_bounded(&*store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_take_effect_although_responses_are_lost() {
    let server = S3Server::start(Arc::new(Memory::new(&["bucket"])), None).unwrap();
    let (_, address) = server.endpoint.split_once("://").unwrap();
    let proxy = Proxy::start(address, Fault::LostResponse).await.unwrap();
    let endpoint = format!("http://{}", proxy.address);
    let options = [
        ("endpoint", &*endpoint),
        ("anonymous", "true"),
        ("retry_budget", "10000"),
    ];
    conformance::writes(&*open("s3://bucket", &options)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MinIO"]
async fn minio_is_an_under_store() {
    minio(&[]).await.check(Keys::Paths).await;
}

/// A bucket of a MinIO with these further variables.
pub(crate) async fn minio(environment: &[(&str, &str)]) -> Arc<Bucket> {
    let keys = Credentials::of_process();
    let server = Server::start("minio", "API: http", |command, address, data| {
        command
            .args(["server", "--address", address])
            .arg(data.join("data"))
            .env("MINIO_ROOT_USER", &keys.access)
            .env("MINIO_ROOT_PASSWORD", &keys.secret)
            .envs(environment.iter().copied())
            .env("MINIO_UPDATE", "off");
    });
    let bucket = Bucket::new(server.expect("MinIO starts"), keys, "us-east-1");
    bucket.send("PUT", "", &[]).await;
    bucket
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs SeaweedFS"]
async fn seaweedfs_is_an_under_store() {
    let keys = Credentials::of_process();
    let started = "Start Seaweed S3 API Server";
    let server = Server::start("weed", started, |command, address, data| {
        let (host, port) = address.split_once(':').unwrap();
        let identities = serde_json::json!({"identities": [{
            "name": "test",
            "credentials": [{"accessKey": keys.access, "secretKey": keys.secret}],
            "actions": ["Admin"],
        }]});
        let file = data.join("identities.json");
        fs::write(&file, identities.to_string()).unwrap();
        command
            .args([
                "server",
                "-filer",
                "-s3",
                "-s3.port.iceberg=0",
                "-volume.max=20",
            ])
            .arg(format!("-dir={}", data.display()))
            .arg(format!("-ip={host}"))
            .arg(format!("-s3.port={port}"))
            .arg(format!("-s3.config={}", file.display()));
        let others = [
            "master.port",
            "master.port.grpc",
            "volume.port",
            "volume.port.grpc",
            "filer.port",
            "filer.port.grpc",
            "s3.port.grpc",
        ];
        for other in others {
            let port = port::reserve().unwrap().port();
            command.arg(format!("-{other}={port}"));
        }
    });
    let bucket = Bucket::new(server.unwrap(), keys, "us-east-1");
    bucket.send("PUT", "", &[]).await;
    bucket.check(Keys::Paths).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Garage"]
async fn garage_is_an_under_store() {
    let keys = Credentials::of_process();
    let mut config = None;
    let server = Server::start(
        "garage",
        "S3 API server listening",
        |command, address, data| {
            let (rpc, here) = (port::reserve().unwrap(), data.display());
            let text = format!(
                "metadata_dir = \"{here}/meta\"\ndata_dir = \"{here}/data\"\ndb_engine = \"sqlite\"\n\
             replication_factor = 1\nrpc_bind_addr = \"{rpc}\"\nrpc_public_addr = \"{rpc}\"\n\
             rpc_secret = \"{}\"\n[s3_api]\ns3_region = \"garage\"\napi_bind_addr = \"{address}\"\n",
                keys.secret
            );
            let file = data.join("garage.toml");
            fs::write(&file, text).unwrap();
            command.arg("-c").arg(&file).arg("server");
            config = Some(file);
        },
    );
    let server = server.unwrap();
    let garage = |arguments: &[&str]| {
        let mut command = Command::new("garage");
        let command = command.arg("-c").arg(config.as_ref().unwrap());
        run(command.args(arguments)).unwrap()
    };
    let node = garage(&["node", "id", "-q"]);
    let node = node.split('@').next().unwrap();
    garage(&["layout", "assign", "-z", "here", "-c", "1G", node]);
    garage(&["layout", "apply", "--version", "1"]);
    garage(&["key", "import", "--yes", &keys.access, &keys.secret]);
    garage(&["bucket", "create", "bucket"]);
    let rights = ["--read", "--write", "--owner", "bucket", "--key"];
    garage(&[&["bucket", "allow"], &rights[..], &[&*keys.access]].concat());
    let bucket = Bucket::new(server, keys, "garage");
    bucket.check(Keys::Any).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Ceph"]
async fn ceph_is_an_under_store() {
    let keys = Credentials::of_process();
    let cluster = Cluster::start().unwrap();
    let gateway = cluster.gateway(&keys.access, &keys.secret);
    let bucket = Bucket::new(gateway.unwrap(), keys, "us-east-1");
    bucket.send("PUT", "", &[]).await;
    bucket.check(Keys::Any).await;
}

/// The keys that the under store finds in the environment.
pub(crate) struct Credentials {
    pub(crate) access: String,
    pub(crate) secret: String,
}

impl Credentials {
    pub(crate) fn of_process() -> Credentials {
        let variable = |name| env::var(name).expect("run make test-stores");
        Credentials {
            access: variable("AWS_ACCESS_KEY_ID"),
            secret: variable("AWS_SECRET_ACCESS_KEY"),
        }
    }
}

/// A bucket with the name `bucket`.
pub(crate) struct Bucket {
    pub(crate) server: Server,
    keys: Credentials,
    region: &'static str,
}

impl Bucket {
    pub(crate) fn new(server: Server, keys: Credentials, region: &'static str) -> Arc<Bucket> {
        Arc::new(Bucket {
            server,
            keys,
            region,
        })
    }

    async fn check(self: Arc<Bucket>, keys: Keys) {
        let endpoint = format!("http://{}", self.server.address);
        let options = [("endpoint", &*endpoint), ("region", self.region)];
        let bucket = self.clone();
        let put: Put = Arc::new(move |key: &str, content: Bytes| {
            let (bucket, key) = (bucket.clone(), key.to_owned());
            Box::pin(async move { bucket.send("PUT", &key, &content).await })
        });
        let store = suite("s3://bucket", &options, put, keys).await;
        conformance::pieces_are_bounded(&*store).await;

        let proxy = Proxy::start(&self.server.address, Fault::FlippedBit)
            .await
            .expect("a port is free");
        let endpoint = format!("http://{}", proxy.address);
        let store = open(
            "s3://bucket",
            &[("endpoint", &endpoint), ("region", self.region)],
        );
        for stored in upload_intact(&*store).await {
            stored.expect("a damaged request is repeated");
        }
    }

    /// Sends a request about a key.
    pub(crate) async fn send(&self, method: &str, key: &str, content: &[u8]) {
        let slash = if key.is_empty() { "" } else { "/" };
        let target = format!("/bucket{slash}{}", escape(key, "/-_.~"));
        self.request(method, &target, "", content).await;
    }

    /// Sends any request, signed with version 4 of Amazon's algorithm. Returns the response.
    pub(crate) async fn request(
        &self,
        method: &str,
        target: &str,
        headers: &str,
        content: &[u8],
    ) -> String {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let (address, region) = (&self.server.address, self.region);
        let now = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let payload = hex(digest::digest(&digest::SHA256, content).as_ref());
        let signed = "host;x-amz-content-sha256;x-amz-date";
        let request = format!(
            "{method}\n{path}\n{query}\nhost:{address}\nx-amz-content-sha256:{payload}\nx-amz-date:{now}\n\n{signed}\n{payload}"
        );
        let scope = format!("{}/{region}/s3/aws4_request", &now[..8]);
        let request = hex(digest::digest(&digest::SHA256, request.as_bytes()).as_ref());
        let text = format!("AWS4-HMAC-SHA256\n{now}\n{scope}\n{request}");
        let first = format!("AWS4{}", self.keys.secret).into_bytes();
        let signature = scope.split('/').chain([&*text]).fold(first, |key, part| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
            hmac::sign(&key, part.as_bytes()).as_ref().to_vec()
        });
        let headers = format!(
            "{headers}x-amz-content-sha256: {payload}\r\nx-amz-date: {now}\r\nauthorization: AWS4-HMAC-SHA256 \
             Credential={}/{scope}, SignedHeaders={signed}, Signature={}\r\n",
            self.keys.access,
            hex(&signature)
        );
        let sent = send(address, method, target, &headers, content).await;
        sent.expect("the server accepts it")
    }
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits
        .map(|digit| char::from_digit(digit.into(), 16).expect("below 16"))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MinIO"]
async fn a_frozen_version_is_found_behind_a_page_of_later_ones() {
    use futures::TryStreamExt as _;
    let (bucket, key) = (minio(&[]).await, "a b+ü");
    bucket
        .request(
            "PUT",
            "/bucket?versioning=",
            "",
            b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
        )
        .await;
    bucket.send("PUT", key, b"frozen").await;
    let store = crate::open(
        "s3://bucket",
        &[
            ("endpoint", &format!("http://{}", bucket.server.address)),
            ("frozen", "v1"),
        ],
    );
    let version = store.stat(key.as_bytes()).await.unwrap().fingerprint;
    for _ in 0..1_000 {
        bucket.send("PUT", key, b"later!").await;
    }
    for _ in 0..2 {
        let body = store.read(key.as_bytes(), 1..6, &version).await.unwrap();
        assert_eq!(
            body.bytes.try_collect::<Vec<_>>().await.unwrap().concat(),
            b"rozen"
        );
    }
    assert_eq!((store.requests().list, store.requests().stat), (2, 1));
    let original = store
        .describe(key.as_bytes(), Some(&version), Detail::All)
        .await
        .unwrap();
    assert!(!store.writer().unwrap().relation(&original).can_copy);
    bucket.send("DELETE", key, b"").await;
    store
        .describe(key.as_bytes(), Some(&version), Detail::All)
        .await
        .unwrap();
    assert_eq!(
        store
            .describe(key.as_bytes(), Some(&version), Detail::Shown)
            .await
            .unwrap()
            .shown()
            .unwrap()
            .0,
        version
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MinIO"]
async fn the_trial_of_minio_fails_only_what_it_lacks_and_leaves_nothing() {
    use forebay_ufs::conformance::trial::{Feature, Trial};
    let bucket = minio(&[]).await;
    let options = [(
        "endpoint".to_owned(),
        format!("http://{}", bucket.server.address),
    )]
    .into();
    let trial = Trial::new("s3://bucket/below", &options).unwrap();
    let mut failed = Vec::new();
    for feature in Feature::ALL {
        if let Err(error) = trial.run(feature).await {
            eprintln!("{feature:?}: {error}");
            failed.push(feature);
        }
    }
    assert_eq!(failed, [Feature::OddKeys, Feature::Versions]);
    trial.clean_up().await.unwrap();
    let store = forebay_ufs::open("s3://bucket", &options).unwrap();
    assert!(!store.has_directory(b"below/").await.unwrap());
}
