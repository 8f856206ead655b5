//! A proxy that loses responses or damages uploads.

use std::{collections::BTreeSet, sync::Arc};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::Mutex,
    task::JoinSet,
};

/// What happens to the first attempt of a change. Its repetition passes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    LostResponse,
    /// In the body of a PUT.
    FlippedBit,
}

/// Forwards each request to a server.
pub(crate) struct Proxy {
    /// `127.0.0.1:PORT`.
    pub(crate) address: String,
    /// Ends with the proxy.
    _tasks: JoinSet<()>,
}

impl Proxy {
    pub(crate) async fn start(server: &str, fault: Fault) -> anyhow::Result<Proxy> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let (server, struck) = (server.to_owned(), Arc::<Mutex<BTreeSet<String>>>::default());
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let (server, struck) = (server.clone(), struck.clone());
                connections.spawn(async move { forward(client, &server, fault, &struck).await });
            }
        });
        Ok(Proxy {
            address,
            _tasks: tasks,
        })
    }
}

/// Forwards one request and closes the connection.
async fn forward(
    mut client: TcpStream,
    server: &str,
    fault: Fault,
    struck: &Mutex<BTreeSet<String>>,
) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(client.read_u8().await?);
    }
    let head = String::from_utf8_lossy(&head).into_owned();
    let (request, headers) = head.split_once("\r\n").expect("a request has lines");
    let mut lines = headers.lines().filter_map(|line| line.split_once(": "));
    let length = lines.find(|(name, _)| name.eq_ignore_ascii_case("content-length"));
    let length = length.map_or(0, |(_, length)| length.parse().expect("a number"));
    let mut body = vec![0; length];
    client.read_exact(&mut body).await?;
    let is_read = request.starts_with("GET ") || request.starts_with("HEAD ");
    let is_struck = {
        let mut struck = struck.lock().await;
        !is_read && !struck.remove(request) && struck.insert(request.to_owned())
    };
    if is_struck
        && fault == Fault::FlippedBit
        && request.starts_with("PUT ")
        && let Some(byte) = body.last_mut()
    {
        *byte ^= 1;
    }
    let mut server = TcpStream::connect(server).await?;
    let head = format!("{request}\r\nconnection: close\r\n{headers}");
    server.write_all(&[head.as_bytes(), &body].concat()).await?;
    let mut response = Vec::new();
    server.read_to_end(&mut response).await?;
    if is_struck && fault == Fault::LostResponse {
        return Ok(());
    }
    client.write_all(&response).await
}
