//! A real master and a real worker, with the files that the operator made for them.

use crate::process::{Process, port};
use std::{net::SocketAddr, path::Path, process::Command};

/// With what a pod gets its certificate.
pub(crate) struct Pass {
    /// Where the operator issues it.
    pub(crate) issuer: SocketAddr,
    /// The certificate of its authority.
    pub(crate) authority: String,
    /// The pod's token.
    pub(crate) token: String,
}

/// Adds it to a process with its files in `dir`.
fn certified<'a>(command: &'a mut Command, dir: &Path, pass: &Pass) -> &'a mut Command {
    std::fs::write(dir.join("ca.crt"), &pass.authority).unwrap();
    std::fs::write(dir.join("token"), &pass.token).unwrap();
    command
        .env("FOREBAY_TLS__DIR", dir.join("tls"))
        .env("FOREBAY_TLS__ISSUER__ADDRESS", pass.issuer.to_string())
        .env("FOREBAY_TLS__ISSUER__AUTHORITY", dir.join("ca.crt"))
        .env("FOREBAY_TLS__ISSUER__TOKEN", dir.join("token"))
}

/// The built `forebay`.
fn forebay() -> Command {
    let home = std::env::var("HOME").unwrap();
    let built = format!("{home}/.cache/forebay/target/release/forebay");
    Command::new(std::env::var("FOREBAY_BIN").unwrap_or(built))
}

/// Starts the only master of a cluster; the port is given.
pub(crate) fn master(dir: &Path, toml: &str, key: &[u8], at: u16, pass: &Pass) -> Process {
    start(dir, toml, key, &[at], 1, pass)
}

/// Starts master `id`. `ports`: those of all masters, in the order of their ids. The file `http` in `dir` gets the address of its
/// metrics.
pub(crate) fn start(
    dir: &Path,
    toml: &str,
    key: &[u8],
    ports: &[u16],
    id: usize,
    pass: &Pass,
) -> Process {
    let peers: Vec<String> = (1..)
        .zip(ports)
        .map(|(id, port)| format!("{{id={id},address=\"127.0.0.1:{port}\"}}"))
        .collect();
    let at = ports[id - 1];
    let http = format!("127.0.0.1:{}", port());
    std::fs::create_dir_all(dir).unwrap();
    std::fs::write(dir.join("http"), &http).unwrap();
    std::fs::write(dir.join("master.toml"), toml).unwrap();
    std::fs::write(dir.join("key"), key).unwrap();
    Process::start(
        dir,
        "master",
        certified(&mut forebay(), dir, pass)
            .args(["master", "--config"])
            .arg(dir.join("master.toml"))
            .env("FOREBAY_ID", id.to_string())
            .env("FOREBAY_DATA_DIR", dir.join("data"))
            .env("FOREBAY_LISTEN", format!("127.0.0.1:{at}"))
            .env("FOREBAY_HTTP", http)
            .env("FOREBAY_SEAL_KEY", dir.join("key"))
            .env("FOREBAY_PEERS", format!("[{}]", peers.join(","))),
    )
}

/// Starts a worker at an address.
pub(crate) fn worker(
    dir: &Path,
    toml: &str,
    key: &[u8],
    master: u16,
    at: &str,
    pass: &Pass,
) -> Process {
    std::fs::create_dir_all(dir).unwrap();
    std::fs::write(dir.join("worker.toml"), toml).unwrap();
    std::fs::write(dir.join("key"), key).unwrap();
    let tier = dir.join("tier");
    Process::start(
        dir,
        "worker",
        certified(&mut forebay(), dir, pass)
            .args(["worker", "--config"])
            .arg(dir.join("worker.toml"))
            .env("FOREBAY_ADVERTISE", at)
            .env("FOREBAY_DATA_DIR", dir.join("data"))
            .env("FOREBAY_LISTEN", at)
            .env("FOREBAY_HTTP", format!("127.0.0.1:{}", port()))
            .env("FOREBAY_SOCKET", dir.join("worker.sock"))
            .env("FOREBAY_SEAL_KEY", dir.join("key"))
            .env("FOREBAY_MASTER", format!("127.0.0.1:{master}"))
            .env(
                "FOREBAY_TIERS",
                format!(
                    "[{{medium=\"SSD\",dir=\"{}\",size=67108864}}]",
                    tier.display()
                ),
            ),
    )
}
