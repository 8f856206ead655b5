//! An HTTP server that follows a script, and records what it is asked.

use forebay_seal::SealKey;
use forebay_types::{Credentials, Fingerprint, MountSpec, SyncPolicy};
use forebay_ufs::{UnderStore, UnderStores};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// Method and target, such as `PUT /b/key`.
    pub(crate) line: String,
    headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    /// Empty if it is missing.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

/// Status, headers separated by `|`, and body. Status 0 closes the connection.
pub(crate) type Answer = (u16, &'static str, &'static str);

#[derive(Default)]
struct State {
    /// The beginning of each request that is expected, in reverse order, with its answer.
    script: Vec<(&'static str, Answer)>,
    seen: Vec<Request>,
}

pub(crate) struct Server {
    endpoint: String,
    state: Arc<Mutex<State>>,
    _tasks: JoinSet<()>,
}

impl Server {
    pub(crate) async fn start() -> Server {
        let listener = TcpListener::bind("127.0.0.1:0")
            .await
            .expect("a port is free");
        let endpoint = format!("http://{}", listener.local_addr().expect("it is bound"));
        let state = Arc::<Mutex<State>>::default();
        let mut tasks = JoinSet::new();
        let shared = state.clone();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                connections.spawn(serve(BufReader::new(socket), shared.clone()));
            }
        });
        Server {
            endpoint,
            state,
            _tasks: tasks,
        }
    }

    /// The store with a URI, and options separated by spaces.
    pub(crate) fn open(&self, uri: &str, options: &str) -> Arc<dyn UnderStore> {
        forebay_ufs::open(uri, &self.options(options)).expect("the options are valid")
    }

    /// Opens the store as `open` does, with the key of an Azure account.
    pub(crate) fn open_signed(&self, uri: &str, options: &str) -> Arc<dyn UnderStore> {
        let file = tempfile::NamedTempFile::new().expect("a file can be made");
        std::fs::write(&file, forebay_seal::generate().expect("a key")).expect("it is written");
        let spec = MountSpec {
            path: "/".to_owned(),
            uri: uri.to_owned(),
            options: self.options(&format!("account=a {options}")),
            sync: SyncPolicy::Never,
            credentials: None,
        };
        let key =
            Credentials::new([("AZURE_STORAGE_ACCOUNT_KEY".to_owned(), "a2V5".to_owned())].into());
        let sealed = SealKey::read(file.path()).and_then(|seal| seal.seal(&spec, &key));
        let stores = UnderStores::new(Some(file.path())).expect("the key is valid");
        stores
            .open(&spec.with(sealed.ok()))
            .expect("the options are valid")
    }

    fn options(&self, options: &str) -> BTreeMap<String, String> {
        let options = options
            .split(' ')
            .filter_map(|option| option.split_once('='));
        let options = options.chain([("endpoint", self.endpoint.as_str())]);
        let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
        options.collect()
    }

    /// Runs `work`, which must send exactly the requests of the script. Returns its result and the requests.
    pub(crate) async fn expect<T>(
        &self,
        script: &[(&'static str, Answer)],
        work: impl Future<Output = T>,
    ) -> (T, Vec<Request>) {
        let (result, seen) = self.expect_in_any_order(script, work).await;
        let lines: Vec<_> = seen.iter().map(|request| request.line.as_str()).collect();
        let is_expected = lines
            .iter()
            .zip(script)
            .all(|(line, (start, _))| line.starts_with(start));
        assert!(is_expected, "{lines:#?}");
        (result, seen)
    }

    /// Runs `work`, which must send exactly the requests of the script, and may send them at the same time.
    pub(crate) async fn expect_in_any_order<T>(
        &self,
        script: &[(&'static str, Answer)],
        work: impl Future<Output = T>,
    ) -> (T, Vec<Request>) {
        self.state.lock().script = script.to_vec();
        let result = work.await;
        let mut state = self.state.lock();
        let seen = std::mem::take(&mut state.seen);
        let lines: Vec<_> = seen.iter().map(|request| request.line.as_str()).collect();
        let is_complete = state.script.is_empty() && lines.len() == script.len();
        assert!(is_complete, "{lines:#?}");
        (result, seen)
    }
}

async fn serve(mut socket: BufReader<TcpStream>, state: Arc<Mutex<State>>) -> Option<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            socket.read_line(&mut head).await.ok().filter(|n| *n > 0)?;
        }
        let line = head.split(" HTTP/").next()?.to_owned();
        let headers = head.lines().filter_map(|line| line.split_once(": "));
        let headers: BTreeMap<_, _> = headers
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let mut body = vec![
            0;
            headers
                .get("content-length")
                .map_or(Some(0), |n| n.parse().ok())?
        ];
        socket.read_exact(&mut body).await.ok()?;
        let (status, more, text) = {
            let mut state = state.lock();
            let mut starts = state.script.iter().map(|(start, _)| start);
            let expected = starts.position(|start| line.starts_with(start));
            state.seen.push(Request {
                line,
                headers,
                body,
            });
            expected.map_or((400, "", ""), |index| state.script.remove(index).1)
        };
        if status == 0 {
            return None;
        }
        let length = format!("content-length: {}", text.len());
        let length = (!more.contains("content-length")).then_some(length.as_str());
        let headers = more.split('|').filter(|it| !it.is_empty()).chain(length);
        let headers = headers.collect::<Vec<_>>().join("\r\n");
        let response = format!("HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{text}");
        socket.write_all(response.as_bytes()).await.ok()?;
    }
}

pub(crate) const MISSING: Answer = (404, "", "");

/// That of an object with the etag `"e"`.
pub(crate) fn version(size: u64) -> Fingerprint {
    Fingerprint {
        size,
        mtime_ns: 0,
        etag: "\"e\"".to_owned(),
    }
}
