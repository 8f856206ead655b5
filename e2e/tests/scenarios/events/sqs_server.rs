//! A queue that speaks the two calls of SQS, and fails on demand. `make test-stores` uses moto.

use parking_lot::Mutex;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

/// A message is delivered again after this time.
const VISIBILITY: Duration = Duration::from_secs(3);

pub(super) struct SqsServer {
    /// The option that makes a mount read it.
    pub(super) option: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// By receipt: the body, and from when on it is visible.
    messages: BTreeMap<u64, (String, Instant)>,
    sent: u64,
    denies: bool,
}

impl SqsServer {
    pub(super) fn start() -> SqsServer {
        // Another address than that of the store, so that `networks` can exclude it.
        let listener = TcpListener::bind("127.0.0.2:0").unwrap();
        let option = format!(
            "events=sqs:http://{}/1/queue",
            listener.local_addr().unwrap()
        );
        let state = Arc::<Mutex<State>>::default();
        let shared = state.clone();
        thread::spawn(move || {
            for connection in listener.incoming().flatten() {
                // The client may have been killed.
                let _ = serve(&connection, &shared);
            }
        });
        SqsServer { option, state }
    }

    pub(super) fn send(&self, body: String) {
        let state = &mut *self.state.lock();
        state.sent += 1;
        state.messages.insert(state.sent, (body, Instant::now()));
    }

    pub(super) fn unacknowledged(&self) -> usize {
        self.state.lock().messages.len()
    }

    pub(super) fn deny(&self, denies: bool) {
        self.state.lock().denies = denies;
    }
}

fn serve(mut connection: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let (mut reader, mut length) = (BufReader::new(connection), 0);
    for line in (&mut reader)
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty())
    {
        length = line
            .strip_prefix("content-length: ")
            .map_or(length, |it| it.parse().unwrap());
    }
    let request = serde_json::from_reader(reader.take(length))?;
    let (status, body) = state.lock().answer(&request);
    connection
        .write_all(format!("HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n{body}").as_bytes())
}

impl State {
    fn answer(&mut self, request: &Value) -> (u16, Value) {
        if self.denies {
            return (
                403,
                json!({"__type": "com.amazon.coral.service#AccessDeniedException"}),
            );
        }
        if let Some(entries) = request["Entries"].as_array() {
            for entry in entries {
                self.messages
                    .remove(&entry["ReceiptHandle"].as_str().unwrap().parse().unwrap());
            }
            return (200, json!({}));
        }
        let now = Instant::now();
        let visible = self
            .messages
            .iter_mut()
            .filter(|(_, (_, from))| *from <= now);
        let messages = visible.take(10).map(|(receipt, (body, from))| {
            *from = now + VISIBILITY;
            json!({"ReceiptHandle": receipt.to_string(), "Body": body})
        });
        (200, json!({"Messages": messages.collect::<Vec<_>>()}))
    }
}
