//! A slow network link in front of a server.

use parking_lot::Mutex;
use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy},
    net::{TcpListener, TcpStream},
    runtime::{Builder, Runtime},
    time::{Instant, sleep_until},
};

const PIECE: usize = 64 << 10;
/// Unused time that may be made up for, because timers are late.
const BURST: Duration = Duration::from_millis(10);

/// A proxy whose connections share a bandwidth for what the server sends. It ends when this is dropped.
#[derive(Debug)]
pub struct Link {
    /// Where clients connect.
    pub address: SocketAddr,
    pace: Arc<Pace>,
    _runtime: Runtime,
}

#[derive(Debug)]
struct Pace {
    sent: AtomicU64,
    bytes_per_s: u64,
    busy_until: Mutex<Instant>,
}

impl Link {
    /// Listens on a free port of this machine.
    pub fn start(server: SocketAddr, bytes_per_s: u64) -> io::Result<Link> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let address = listener.local_addr()?;
        let pace = Arc::new(Pace {
            sent: AtomicU64::new(0),
            bytes_per_s,
            busy_until: Mutex::new(Instant::now()),
        });
        let shared = pace.clone();
        runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, server, shared.clone()));
            }
        });
        Ok(Link {
            address,
            pace,
            _runtime: runtime,
        })
    }

    /// The bytes that the server has sent.
    pub fn sent(&self) -> u64 {
        self.pace.sent.load(Relaxed)
    }
}

impl Pace {
    /// When so many bytes will have passed.
    fn reserve(&self, bytes: usize) -> Instant {
        self.sent.fetch_add(bytes as u64, Relaxed);
        let mut busy_until = self.busy_until.lock();
        let takes = Duration::from_secs_f64(bytes as f64 / self.bytes_per_s as f64);
        *busy_until = (*busy_until).max(Instant::now() - BURST) + takes;
        *busy_until
    }
}

/// Ends when either side does.
async fn forward(mut client: TcpStream, server: SocketAddr, pace: Arc<Pace>) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut requests, mut to_client), (mut answers, mut to_server)) =
        (client.split(), server.split());
    let answer = async {
        let mut buffer = vec![0; PIECE];
        while let length @ 1.. = answers.read(&mut buffer).await? {
            sleep_until(pace.reserve(length)).await;
            to_client.write_all(&buffer[..length]).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = copy(&mut requests, &mut to_server) => ended.map(drop),
        ended = answer => ended,
    }
}
