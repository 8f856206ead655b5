//! Changes to Google Cloud Storage, against a server in memory: fake-gcs-server does not have the requests of
//! the XML API that change objects.
//!
//! The server behaves as Google documents it.

#![expect(clippy::unwrap_used, reason = "what a test does not expect fails it")]

use bytes::Bytes;
use forebay_types::Code;
use forebay_ufs::{CopySource, Deletion, NewObject, Precondition, UnderStore, conformance};
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt::Write as _,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    ops::RangeInclusive,
    sync::Arc,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

const MARK: &str = "x-goog-meta-forebay-upload";

#[derive(Clone)]
struct Object {
    content: Bytes,
    mark: Option<String>,
    generation: u64,
    etag: String,
}

#[derive(Default)]
struct Gcs {
    objects: BTreeMap<String, Object>,
    /// Mark and parts of each upload.
    uploads: BTreeMap<String, (Option<String>, BTreeMap<u32, Bytes>)>,
    /// Number of objects that were stored.
    generation: u64,
    /// The first response to each change is lost.
    loses_responses: bool,
    /// Changes whose response was lost, and that have not been repeated.
    lost: BTreeSet<String>,
    /// Another client replaces each object right after it was looked up.
    is_contended: bool,
    /// The bucket has ACLs, and the token is a federated one.
    refuses_token: bool,
}

struct Request {
    method: String,
    /// With the query.
    target: String,
    key: String,
    query: HashMap<String, String>,
    headers: HashMap<String, String>,
    body: Bytes,
}

type Answer = (&'static str, String, Bytes);

fn refusal(status: &'static str, code: &str) -> Answer {
    let document = format!("<Error><Code>{code}</Code></Error>");
    (status, String::new(), document.into())
}

fn document(text: String) -> Answer {
    ("200 OK", String::new(), text.into())
}

impl Gcs {
    fn answer(&mut self, request: &Request) -> Answer {
        let Request {
            method,
            key,
            query,
            headers,
            body,
            ..
        } = request;
        let header = |name: &str| headers.get(name).cloned();
        assert!(
            !headers.keys().any(|name| name.starts_with("x-amz-")),
            "{headers:?}"
        );
        if self.refuses_token {
            let text = "<Error><Code>PreconditionFailed</Code><Message>The operation requires that Uniform Bucket Level Access be enabled.</Message></Error>";
            let body = if method == "HEAD" { "" } else { text };
            return ("412 Precondition Failed", String::new(), body.into());
        }
        let upload = query.get("uploadId");
        if let Some(id) = upload
            && !self.uploads.contains_key(id)
        {
            return refusal("404 Not Found", "NoSuchUpload");
        }
        // `If-Match` and `If-None-Match` only apply to reads.
        let generation = self.objects.get(key).map_or(0, |object| object.generation);
        let condition = header("x-goog-if-generation-match");
        if condition.is_some() && upload.is_some() {
            return refusal("400 Bad Request", "NotImplemented");
        }
        if condition.is_some_and(|wanted| wanted != generation.to_string()) {
            return refusal("412 Precondition Failed", "PreconditionFailed");
        }
        match (method.as_str(), upload) {
            ("GET", _) if key.is_empty() => self.list(query),
            ("GET" | "HEAD", _) => self.read(request),
            ("POST", None) => {
                let id = format!("id/{}", self.uploads.len());
                self.uploads
                    .insert(id.clone(), (header(MARK), BTreeMap::new()));
                document(format!(
                    "<InitiateMultipartUploadResult><UploadId>{id}</UploadId></InitiateMultipartUploadResult>"
                ))
            }
            ("PUT", Some(id)) => {
                let number = query["partNumber"].parse().unwrap();
                let parts = &mut self.uploads.get_mut(id).unwrap().1;
                parts.insert(number, body.clone());
                (
                    "200 OK",
                    format!("ETag: \"part{number}\"\r\n"),
                    Bytes::new(),
                )
            }
            ("POST", Some(id)) => {
                let (mark, parts) = self.uploads.remove(id).unwrap();
                let listed = String::from_utf8_lossy(body).into_owned();
                let known = |n: &u32| {
                    let part = format!(
                        "<Part><PartNumber>{n}</PartNumber><ETag>&quot;part{n}&quot;</ETag></Part>"
                    );
                    listed.contains(&part)
                };
                assert!(parts.keys().all(known), "{listed}");
                let content: Vec<Bytes> = parts.into_values().collect();
                let suffix = format!("-{}", content.len());
                self.store(key, content.concat().into(), mark, &suffix);
                document("<CompleteMultipartUploadResult/>".to_owned())
            }
            ("PUT", None) => {
                if let Some(source) = header("x-goog-copy-source") {
                    return self.copy(&source, request);
                }
                let etag = self.store(key, body.clone(), header(MARK), "");
                ("200 OK", format!("ETag: {etag}\r\n"), Bytes::new())
            }
            ("DELETE", Some(id)) => {
                self.uploads.remove(id);
                ("204 No Content", String::new(), Bytes::new())
            }
            ("DELETE", None) => match self.objects.remove(key) {
                Some(_) => ("204 No Content", String::new(), Bytes::new()),
                None => refusal("404 Not Found", "NoSuchKey"),
            },
            _ => refusal("405 Method Not Allowed", "MethodNotAllowed"),
        }
    }

    fn copy(&mut self, source: &str, request: &Request) -> Answer {
        let source = percent_decode_str(source).decode_utf8().unwrap();
        let source = source.strip_prefix("/bucket/").unwrap();
        let Some(source) = self.objects.get(source).cloned() else {
            return refusal("404 Not Found", "NoSuchKey");
        };
        let condition = "x-goog-copy-source-if-generation-match";
        if request.headers.get(condition) != Some(&source.generation.to_string()) {
            return refusal("412 Precondition Failed", "PreconditionFailed");
        }
        let etag = self.store(&request.key, source.content, source.mark, "");
        document(format!(
            "<CopyObjectResult><ETag>{etag}</ETag></CopyObjectResult>"
        ))
    }

    /// The etag depends only on the content, as in the real service.
    fn store(&mut self, key: &str, content: Bytes, mark: Option<String>, suffix: &str) -> String {
        let mut hasher = DefaultHasher::new();
        content.hash(&mut hasher);
        let etag = format!("\"{:x}{suffix}\"", hasher.finish());
        self.generation += 1;
        let object = Object {
            content,
            mark,
            generation: self.generation,
            etag: etag.clone(),
        };
        self.objects.insert(key.to_owned(), object);
        etag
    }

    fn read(&self, request: &Request) -> Answer {
        let Some(object) = self.objects.get(&request.key) else {
            return refusal("404 Not Found", "NoSuchKey");
        };
        let mut headers = format!(
            "ETag: {}\r\nx-goog-generation: {}\r\nLast-Modified: Wed, 21 Oct 2015 07:28:00 GMT\r\n",
            object.etag, object.generation
        );
        if let Some(mark) = &object.mark {
            let _ = write!(headers, "{MARK}: {mark}\r\n");
        }
        let Some(range) = request.headers.get("range") else {
            return ("200 OK", headers, object.content.clone());
        };
        let (first, last) = range
            .strip_prefix("bytes=")
            .unwrap()
            .split_once('-')
            .unwrap();
        let _ = write!(
            headers,
            "Content-Range: bytes {first}-{last}/{}\r\n",
            object.content.len()
        );
        let range: RangeInclusive<usize> = first.parse().unwrap()..=last.parse().unwrap();
        ("206 Partial Content", headers, object.content.slice(range))
    }

    fn list(&self, query: &HashMap<String, String>) -> Answer {
        let encode = |key: &str| utf8_percent_encode(key, NON_ALPHANUMERIC).to_string();
        let prefix = &query["prefix"];
        let mut folded = BTreeSet::new();
        let mut text = "<ListBucketResult><EncodingType>url</EncodingType>".to_owned();
        for (key, object) in &self.objects {
            let Some(rest) = key.strip_prefix(prefix.as_str()) else {
                continue;
            };
            if let Some(slash) = rest.find('/').filter(|_| query.contains_key("delimiter")) {
                folded.insert(&key[..=prefix.len() + slash]);
                continue;
            }
            let key = encode(key);
            let size = object.content.len();
            let _ = write!(
                text,
                "<Contents><Key>{key}</Key><LastModified>2015-10-21T07:28:00Z</LastModified><ETag>{}</ETag><Size>{size}</Size></Contents>",
                object.etag
            );
        }
        for prefix in folded {
            let prefix = encode(prefix);
            let _ = write!(
                text,
                "<CommonPrefixes><Prefix>{prefix}</Prefix></CommonPrefixes>"
            );
        }
        text.push_str("<IsTruncated>false</IsTruncated></ListBucketResult>");
        document(text)
    }
}

/// Reads a request; `None` at the end of the connection.
async fn receive(socket: &mut TcpStream) -> Option<Request> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(socket.read_u8().await.ok()?);
    }
    let head = String::from_utf8(head).unwrap();
    let (first, rest) = head.split_once("\r\n").unwrap();
    let mut words = first.split(' ').map(str::to_owned);
    let method = words.next()?;
    let target = words.next()?;
    let headers = rest.lines().filter_map(|line| line.split_once(": "));
    let headers: HashMap<_, _> = headers
        .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        .collect();
    let length = headers
        .get("content-length")
        .map_or(0, |length| length.parse().unwrap());
    let mut body = vec![0; length];
    socket.read_exact(&mut body).await.ok()?;
    let decode = |text: &str| percent_decode_str(text).decode_utf8().unwrap().into_owned();
    let (path, query) = target.split_once('?').unwrap_or((&target, ""));
    let key = decode(
        path.strip_prefix("/bucket")
            .unwrap()
            .trim_start_matches('/'),
    );
    let query = query.split('&').filter_map(|pair| pair.split_once('='));
    let query = query
        .map(|(name, value)| (name.to_owned(), decode(value)))
        .collect();
    Some(Request {
        method,
        key,
        query,
        headers,
        body: body.into(),
        target,
    })
}

async fn serve(mut socket: TcpStream, gcs: Arc<Mutex<Gcs>>) {
    while let Some(request) = receive(&mut socket).await {
        let (status, headers, body) = {
            let mut gcs = gcs.lock();
            let answer = gcs.answer(&request);
            if gcs.is_contended && request.method == "HEAD" {
                gcs.store(&request.key, Bytes::from_static(b"theirs"), None, "");
            }
            let reads = matches!(request.method.as_str(), "GET" | "HEAD");
            let change = format!("{} {}", request.method, request.target);
            if gcs.loses_responses && !reads && !gcs.lost.remove(&change) {
                gcs.lost.insert(change);
                return;
            }
            answer
        };
        let length = body.len();
        let mut answer =
            format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n{headers}\r\n").into_bytes();
        if request.method != "HEAD" {
            answer.extend_from_slice(&body);
        }
        if socket.write_all(&answer).await.is_err() {
            return;
        }
    }
}

/// A server, and its bucket `bucket` as an under store.
async fn start() -> (Arc<Mutex<Gcs>>, Arc<dyn UnderStore>, JoinSet<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let gcs = Arc::<Mutex<Gcs>>::default();
    let state = gcs.clone();
    let mut server = JoinSet::new();
    server.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((socket, _)) = listener.accept().await {
            connections.spawn(serve(socket, state.clone()));
        }
    });
    let options = [
        ("endpoint", &*endpoint),
        ("anonymous", "true"),
        ("retry_budget", "10000"),
    ];
    let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let store = forebay_ufs::open("gs://bucket/base", &options.into()).unwrap();
    (gcs, store, server)
}

#[tokio::test]
async fn changes_take_effect_once_although_responses_are_lost() {
    let mut stored = [0, 0];
    for (loses_responses, stored) in [false, true].into_iter().zip(&mut stored) {
        let (gcs, store, _server) = start().await;
        gcs.lock().loses_responses = loses_responses;
        conformance::writes(&*store).await;
        *stored = gcs.lock().generation;
    }
    assert!(stored[0] > 0 && stored[0] == stored[1], "{stored:?}");
}

#[tokio::test]
async fn a_change_right_after_the_comparison_is_noticed() {
    let (gcs, store, _server) = start().await;
    let writer = store.writer().unwrap();
    for change in ["put", "copy", "delete"] {
        gcs.lock().is_contended = false;
        let key = change.as_bytes();
        let put = writer.put(NewObject::new(
            key,
            Bytes::from_static(b"old"),
            &Precondition::Absent,
        ));
        let old = put.await.unwrap().content;
        let version = Precondition::Version(old.clone());
        gcs.lock().is_contended = true;
        let refused = match change {
            "put" => writer
                .put(NewObject::new(key, Bytes::new(), &version))
                .await
                .err(),
            "copy" => writer
                .copy(CopySource::Key(key, &Precondition::Absent), &old, b"to")
                .await
                .err(),
            _ => writer.delete(key, Deletion::Only(&old)).await.err(),
        };
        assert_eq!(
            refused.map(|error| error.code()),
            Some(Code::Stale),
            "{change}"
        );
        assert_eq!(
            gcs.lock().objects[&format!("base/{change}")].content,
            "theirs"
        );
    }
    assert!(!gcs.lock().objects.contains_key("base/to"));
}

#[tokio::test]
async fn a_refused_token_is_no_changed_object() {
    let (gcs, store, _server) = start().await;
    gcs.lock().refuses_token = true;
    let unconditional = store.stat(b"key").await.unwrap_err();
    assert_eq!(unconditional.code, Code::PermissionDenied);
    let new = NewObject::new(b"key", Bytes::from_static(b"new"), &Precondition::Absent);
    let conditional = store.writer().unwrap().put(new).await.unwrap_err();
    assert_eq!(conditional.code(), Code::PermissionDenied);
    assert!(conditional.to_string().contains("uniform bucket-level"));
}
