//! Mounts follow the events of real servers and emulators. With `sync=never`, nothing else shows them a change.

#![expect(
    clippy::unwrap_used,
    reason = "the lint spares test functions, not what they share"
)]

use super::{
    azure::{ACCOUNT, RIGHTS, azurite},
    ceph::Cluster,
    s3::{Bucket, Credentials, minio},
    server::{Server, escape, run, send},
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use forebay_testkit::{
    port,
    process::{Forebay, Local},
    s3::{self, Memory, S3Server},
};
use serde_json::{Value, json};
use std::{fs, path::PathBuf, process::Command, sync::Arc, time::Duration};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

const TOKEN: &str = "0123456789abcdef";
const FORM: &str = "content-type: application/x-www-form-urlencoded\r\n";
const JSON: &str = "content-type: application/json";

/// Like [`RIGHTS`], for queues.
const QUEUE_RIGHTS: &str = "sv=2019-12-12&ss=q&srt=sco&sp=rwdlac&se=2100-01-01T00:00:00Z&spr=https,http&sig=YSvr1%2Bnhkk8TtMvmzLNPX24hjMkQv1uUI6PchIebGmE%3D";

struct Mount {
    local: Local,
    _dir: TempDir,
}

impl Mount {
    fn start(command: Forebay, uri: &str, options: &[&str]) -> Mount {
        let dir = TempDir::new().unwrap();
        let mount_point = dir.path().join("mnt");
        fs::create_dir(&mount_point).unwrap();
        let command = command
            .args(["-o", "sync=never", "--data-dir"])
            .arg(dir.path().join("data"));
        let command = command.args(options.iter().flat_map(|option| ["-o", option]));
        let local = Local::start(command, &mount_point, [uri]).unwrap();
        Mount { local, _dir: dir }
    }

    fn at(&self, path: &str) -> PathBuf {
        self.local.mount_point.join(path)
    }

    fn status(&self) -> Value {
        let report = Forebay::new("report")
            .unwrap()
            .arg("--json")
            .arg(self.at(""));
        serde_json::from_str::<Value>(&report.output().unwrap()).unwrap()["mounts"][0]["events"]
            .take()
    }

    async fn until(&self, what: &str, done: impl AsyncFn() -> bool) {
        let end = Instant::now() + Duration::from_mins(1);
        while !done().await {
            assert!(Instant::now() < end, "{what}: {}", self.status());
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// `change` stores a content under a key, or deletes the object if the content is empty.
    async fn follows(&self, change: impl AsyncFn(&str, &str)) {
        let name = "dir/a b+c%41=ü";
        assert_eq!(fs::read_dir(self.at("")).unwrap().count(), 0);
        for content in ["new", "replaced", ""] {
            change(&format!("in/{name}"), content).await;
            let size = || fs::metadata(self.at(name)).map_or(0, |found| found.len());
            self.until(content, async || size() == content.len() as u64)
                .await;
        }
        self.until("the directory is gone", async || !self.at("dir").exists())
            .await;
        let status = self.status();
        assert!(
            status["state"] == "healthy" && status["malformed"] == 0,
            "{status}"
        );
    }

    async fn follows_bucket(&self, bucket: &Bucket) {
        self.follows(async |key, content| {
            let method = if content.is_empty() { "DELETE" } else { "PUT" };
            bucket.send(method, key, content.as_bytes()).await;
        })
        .await;
    }
}

fn local() -> Forebay {
    Forebay::new("local").unwrap()
}

fn local_of(bucket: &Bucket) -> Forebay {
    let Credentials { access, secret } = Credentials::of_process();
    let keys = s3::Credentials {
        access_key: access,
        secret_key: secret,
    };
    local().s3(&format!("http://{}", bucket.server.address), Some(&keys))
}

fn with_webhook(bucket: &Bucket, address: &str) -> Mount {
    let command = local_of(bucket).args(["--webhook-listen", address]);
    Mount::start(
        command.env("FOREBAY_WEBHOOK_TOKEN", TOKEN),
        "s3://bucket/in",
        &["events=webhook"],
    )
}

/// `kind`: `Queue` or `Topic`.
async fn notify(bucket: &Bucket, kind: &str, arn: &str) {
    let document = format!(
        "<NotificationConfiguration><{kind}Configuration><Id>all</Id><{kind}>{arn}</{kind}>\
         <Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event>\
         </{kind}Configuration></NotificationConfiguration>"
    );
    bucket
        .request("PUT", "/bucket?notification=", "", document.as_bytes())
        .await;
}

/// The text of the first XML element with a name.
fn element(document: &str, name: &str) -> String {
    let (_, rest) = document.split_once(&format!("<{name}>")).unwrap();
    rest.split('<').next().unwrap().to_owned()
}

/// Two mounts of a store see each other's writes.
async fn share_a_feed(command: impl Fn() -> Forebay, uri: &str) {
    let mounts = [(); 2].map(|()| Mount::start(command(), uri, &["events=feed", "write=through"]));
    for round in 0..4 {
        let (writer, reader, name) = (
            &mounts[round % 2],
            &mounts[1 - round % 2],
            round.to_string(),
        );
        assert!(!reader.at(&name).exists());
        fs::write(writer.at(&name), "x").unwrap();
        reader
            .until("the feed delivers", async || reader.at(&name).exists())
            .await;
    }
}

#[tokio::test]
#[ignore = "needs MinIO"]
async fn minio_posts_to_the_webhook_and_holds_a_feed() {
    let address = port::reserve().unwrap().to_string();
    let bucket = minio(&[
        ("MINIO_NOTIFY_WEBHOOK_ENABLE_FOREBAY", "on"),
        (
            "MINIO_NOTIFY_WEBHOOK_ENDPOINT_FOREBAY",
            &format!("http://{address}"),
        ),
        ("MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN_FOREBAY", TOKEN),
    ])
    .await;
    let mount = with_webhook(&bucket, &address);
    notify(&bucket, "Queue", "arn:minio:sqs::FOREBAY:webhook").await;
    mount.follows_bucket(&bucket).await;
    share_a_feed(|| local_of(&bucket), "s3://bucket/shared").await;
}

#[tokio::test]
#[ignore = "needs Ceph"]
async fn ceph_posts_to_the_webhook() {
    let (keys, cluster) = (Credentials::of_process(), Cluster::start().unwrap());
    let bucket = Bucket::new(
        cluster.gateway(&keys.access, &keys.secret).unwrap(),
        keys,
        "us-east-1",
    );
    bucket.send("PUT", "", &[]).await;
    let address = port::reserve().unwrap().to_string();
    let mount = with_webhook(&bucket, &address);
    let topic = format!(
        "Action=CreateTopic&Name=forebay&Attributes.entry.1.key=push-endpoint&Attributes.entry.1.value={}",
        escape(&format!("http://ceph:{TOKEN}@{address}"), "")
    );
    // Ceph takes a password only over TLS.
    let headers = format!("{FORM}x-forwarded-proto: https\r\n");
    let created = bucket
        .request("POST", "/", &headers, topic.as_bytes())
        .await;
    notify(&bucket, "Topic", &element(&created, "TopicArn")).await;
    mount.follows_bucket(&bucket).await;
}

/// Returns moto with a queue, and the URL of that.
async fn moto() -> (Server, String) {
    let server = Server::start("moto_server", "Running on", |command, address, _| {
        let (host, port) = address.split_once(':').unwrap();
        command
            .args(["-H", host, "-p", port])
            .env("AWS_EC2_METADATA_DISABLED", "true");
    })
    .unwrap();
    aws(&server, "sqs", "CreateQueue&QueueName=events").await;
    let url = format!("http://{}/123456789012/events", server.address);
    (server, url)
}

/// Calls moto, which finds the service in the scope of the credentials.
async fn aws(moto: &Server, service: &str, action: &str) -> String {
    let scope = format!("any/20250101/us-east-1/{service}/aws4_request");
    let headers = format!(
        "{FORM}authorization: AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host, Signature=0\r\n"
    );
    send(
        &moto.address,
        "POST",
        "/",
        &headers,
        format!("Action={action}").as_bytes(),
    )
    .await
    .unwrap()
}

#[tokio::test]
#[ignore = "needs moto"]
async fn s3_reports_through_sqs_directly_and_by_way_of_sns() {
    let (server, url) = moto().await;
    let [queue, topic] =
        ["sqs", "sns"].map(|service| format!("arn:aws:{service}:us-east-1:123456789012:events"));
    aws(&server, "sns", "CreateTopic&Name=events").await;
    aws(
        &server,
        "sns",
        &format!("Subscribe&TopicArn={topic}&Protocol=sqs&Endpoint={queue}"),
    )
    .await;
    let bucket = Bucket::new(server, Credentials::of_process(), "us-east-1");
    bucket.send("PUT", "", &[]).await;
    let mount = Mount::start(
        local_of(&bucket),
        "s3://bucket/in",
        &[&format!("events=sqs:{url}")],
    );
    for (kind, arn) in [("Queue", queue), ("Topic", topic)] {
        notify(&bucket, kind, &arn).await;
        mount.follows_bucket(&bucket).await;
    }
    let in_flight = format!(
        "GetQueueAttributes&QueueUrl={url}&AttributeName.1=ApproximateNumberOfMessagesNotVisible"
    );
    let is_empty = async || element(&aws(&bucket.server, "sqs", &in_flight).await, "Value") == "0";
    mount.until("all messages are deleted", is_empty).await;
}

#[tokio::test]
#[ignore = "needs moto"]
async fn sqs_accepts_the_signature_of_the_right_key_only() {
    let (server, url) = moto().await;
    let allowed = json!({"Effect": "Allow", "Action": "sqs:ReceiveMessage", "Resource": "*"});
    let policy = escape(
        &json!({"Version": "2012-10-17", "Statement": [allowed]}).to_string(),
        "",
    );
    aws(&server, "iam", "CreateUser&UserName=u").await;
    aws(
        &server,
        "iam",
        &format!("PutUserPolicy&UserName=u&PolicyName=p&PolicyDocument={policy}"),
    )
    .await;
    let key = aws(&server, "iam", "CreateAccessKey&UserName=u").await;
    // From now on it verifies requests.
    send(&server.address, "POST", "/moto-api/reset-auth", "", b"0")
        .await
        .unwrap();
    for (secret_key, expected) in [
        (element(&key, "SecretAccessKey"), "healthy"),
        ("wrong".to_owned(), "returned 403"),
    ] {
        let keys = s3::Credentials {
            access_key: element(&key, "AccessKeyId"),
            secret_key,
        };
        let store =
            S3Server::start(Arc::new(Memory::new(&["bucket"])), Some(keys.clone())).unwrap();
        let command = local().s3(&store.endpoint, Some(&keys));
        let mount = Mount::start(command, "s3://bucket", &[&format!("events=sqs:{url}")]);
        mount
            .until(expected, async || {
                mount.status().to_string().contains(expected)
            })
            .await;
    }
}

/// Azurite has no Event Grid, so the test fills the queue, in both schemas.
#[tokio::test]
#[ignore = "needs azurite"]
async fn azure_reports_through_a_queue_and_holds_a_feed() {
    let [blobs, queues] = ["blob", "queue"].map(azurite);
    let container = format!("/{ACCOUNT}/data?restype=container&{RIGHTS}");
    send(&blobs.address, "PUT", &container, "", &[])
        .await
        .unwrap();
    let queue = async |method, rest: &str, body: &str| {
        let target = format!("/{ACCOUNT}/events{rest}{QUEUE_RIGHTS}");
        send(
            &queues.address,
            method,
            &target,
            "content-type: application/xml\r\n",
            body.as_bytes(),
        )
        .await
        .unwrap()
    };
    queue("PUT", "?", "").await;
    let command = || {
        local().args([
            format!("-oendpoint=http://{}/{ACCOUNT}", blobs.address),
            format!("-oaccount={ACCOUNT}"),
        ])
    };
    let events = format!(
        "events=azure_queue:http://{}/{ACCOUNT}/events",
        queues.address
    );
    let mount = Mount::start(command(), "az://data/in", &[&events]);
    for field in ["eventType", "type"] {
        let change = async |key: &str, content: &str| {
            let (method, kind) = if content.is_empty() {
                ("DELETE", "Deleted")
            } else {
                ("PUT", "Created")
            };
            let target = format!("/{ACCOUNT}/data/{}?{RIGHTS}", escape(key, "/"));
            send(
                &blobs.address,
                method,
                &target,
                "x-ms-blob-type: BlockBlob\r\n",
                content.as_bytes(),
            )
            .await
            .unwrap();
            let subject = format!("/blobServices/default/containers/data/blobs/{key}");
            let event = json!({field: format!("Microsoft.Storage.Blob{kind}"), "subject": subject});
            let text = BASE64_STANDARD.encode(event.to_string());
            queue(
                "POST",
                "/messages?",
                &format!("<QueueMessage><MessageText>{text}</MessageText></QueueMessage>"),
            )
            .await;
        };
        mount.follows(change).await;
    }
    let is_empty = async || {
        queue("GET", "?comp=metadata&", "")
            .await
            .contains("x-ms-approximate-messages-count: 0")
    };
    mount.until("all messages are deleted", is_empty).await;
    share_a_feed(command, "az://data/shared").await;
}

/// fake-gcs-server publishes the notifications.
#[tokio::test]
#[ignore = "needs the Pub/Sub emulator: make test-pubsub"]
async fn gcs_reports_through_pubsub() {
    let pubsub = Server::start(
        "cloud-pubsub-emulator",
        "Server started",
        |command, address, _| {
            let (host, port) = address.split_once(':').unwrap();
            command.args([format!("--host={host}"), format!("--port={port}")]);
        },
    )
    .unwrap();
    let subscription = "/v1/projects/p/subscriptions/events";
    for (path, body) in [
        ("/v1/projects/p/topics/events", "{}"),
        (subscription, r#"{"topic": "projects/p/topics/events"}"#),
    ] {
        // `send` would wait for ever, because the emulator ignores `Connection: close`.
        let url = format!("http://{}{path}", pubsub.address);
        run(Command::new("curl").args([
            "-fsS",
            "--noproxy",
            "*",
            "-XPUT",
            "-H",
            JSON,
            "-d",
            body,
            &url,
        ]))
        .unwrap();
    }
    let store = Server::start(
        "fake-gcs-server",
        "server started",
        |command, address, _| {
            let (host, port) = address.split_once(':').unwrap();
            command
                .args([
                    "-scheme",
                    "http",
                    "-host",
                    host,
                    "-port",
                    port,
                    "-public-host",
                    address,
                ])
                .args(["-backend=memory", "-event.list=finalize,delete"])
                .args(["-event.pubsub-project-id=p", "-event.pubsub-topic=events"])
                .env("PUBSUB_EMULATOR_HOST", &pubsub.address)
                .env("GCE_METADATA_HOST", address);
        },
    )
    .unwrap();
    send(
        &store.address,
        "POST",
        "/storage/v1/b?project=p",
        "",
        br#"{"name": "bucket"}"#,
    )
    .await
    .unwrap();
    let endpoint = format!("endpoint=http://{}", store.address);
    let events = format!("events=pubsub:http://{}{subscription}", pubsub.address);
    let mount = Mount::start(
        local(),
        "gs://bucket/in",
        &[&endpoint, &events, "anonymous=true"],
    );
    let change = async |key: &str, content: &str| {
        let (method, path) = match content {
            "" => ("DELETE", "/storage/v1/b/bucket/o/"),
            _ => (
                "POST",
                "/upload/storage/v1/b/bucket/o?uploadType=media&name=",
            ),
        };
        let target = format!("{path}{}", escape(key, ""));
        send(
            &store.address,
            method,
            &target,
            "content-type: text/plain\r\n",
            content.as_bytes(),
        )
        .await
        .unwrap();
    };
    mount.follows(change).await;
    // Longer than the 10 s after which an unacknowledged message returns, and than a long poll.
    let before = mount.status()["received"].take();
    sleep(Duration::from_secs(25)).await;
    let after = mount.status();
    assert!(
        after["received"] == before && after["message"] == "",
        "{after}"
    );
    mount.follows(change).await;
}
