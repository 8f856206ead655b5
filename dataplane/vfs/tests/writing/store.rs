//! The bucket of a round, its faults, and the writer who does not use Forebay.

use crate::{
    checker::{Files, Outcome},
    program::Mode,
};
use fastrand::Rng;
use forebay_testkit::s3::{Backend as _, Effect, Fault, Memory, Op, Query, S3Server};
use forebay_types::{Code, MountSpec, SyncPolicy};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::sleep,
};

const BUCKET: &str = "bucket";

pub(crate) struct Store {
    objects: Arc<Memory>,
    server: S3Server,
}

impl Store {
    pub(crate) fn start() -> Store {
        let objects = Arc::new(Memory::new(&[BUCKET]));
        Store {
            server: S3Server::start(objects.clone(), None).unwrap(),
            objects,
        }
    }

    pub(crate) fn mount(&self, mode: Mode) -> MountSpec {
        let bucket = |write| {
            let options = [
                ("endpoint", self.server.endpoint.as_str()),
                ("region", "us-east-1"),
                ("anonymous", "true"),
                ("write", write),
            ];
            let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
            (format!("s3://{BUCKET}"), options.into())
        };
        let (uri, options) = match mode {
            Mode::Through => bucket("through"),
            Mode::Back => bucket("back"),
            Mode::Scratch => (MountSpec::SCRATCH.to_owned(), BTreeMap::new()),
        };
        MountSpec {
            path: "/".to_owned(),
            uri,
            options,
            sync: SyncPolicy::default(),
            credentials: None,
        }
    }

    /// Slows the uploads and copies below a prefix down, until the result is dropped.
    pub(crate) fn slow_down(&self, prefix: &str) -> impl Sized + use<> {
        let delay = Fault::new(Effect::Delay(Duration::from_millis(200)));
        self.server.inject(delay.on(Op::Put).below(prefix))
    }

    /// Delays and fails requests until it is dropped.
    pub(crate) async fn misbehave(&self, seed: u64) {
        let mut rng = Rng::with_seed(seed);
        loop {
            let effects = [
                Effect::Delay(Duration::from_millis(rng.u64(1..300))),
                Effect::InternalError,
                Effect::LostAnswer,
            ];
            let op = rng.choice([Op::Put, Op::Put, Op::Delete, Op::Head, Op::List]);
            let fault = Fault::new(rng.choice(effects).unwrap()).on(op.unwrap());
            let _in_force = self.server.inject(fault.times(rng.u64(1..4)));
            sleep(Duration::from_millis(rng.u64(20..200))).await;
        }
    }

    /// Uploads an object without a condition.
    pub(crate) async fn put(&self, key: &str, text: &str) -> Outcome {
        self.send(key, "", text).await
    }

    /// Creates an empty object unless its key has one, as another machine with `through` does.
    pub(crate) async fn create(&self, key: &str) -> Outcome {
        self.send(key, "If-None-Match: *\r\n", "").await
    }

    async fn send(&self, key: &str, headers: &str, text: &str) -> Outcome {
        let request = format!(
            "PUT /{BUCKET}/{key} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n{text}",
            text.len()
        );
        let mut stream = TcpStream::connect(self.server.address()).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        match answer.lines().next().unwrap() {
            "HTTP/1.1 200 OK" => Outcome::Done,
            "HTTP/1.1 412 Precondition Failed" => Outcome::Refused(Code::AlreadyExists),
            failure => Outcome::Unknown(Code::Unavailable, failure.to_owned()),
        }
    }

    /// The objects of a program, without the markers of directories.
    pub(crate) fn files(&self, top: &str) -> Files {
        let query = Query {
            prefix: format!("{top}/"),
            delimiter: None,
            after: None,
            limit: usize::MAX,
        };
        let objects = self.objects.list(BUCKET, &query).unwrap().objects;
        let files = objects.into_iter().filter(|(key, _)| !key.ends_with('/'));
        let read = |(key, _): (String, _)| {
            let content = self.objects.open(BUCKET, &key).unwrap().content;
            let text = String::from_utf8(content.bytes(0..content.size()).unwrap());
            (key[query.prefix.len()..].to_owned(), text.unwrap())
        };
        files.map(read).collect()
    }
}
