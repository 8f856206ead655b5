//! Reaches the console of the operator through `kubectl`, so that every kubeconfig works.

use crate::{args::KubeArgs, cluster::shown, failure::Failure};
use forebay_console::{NAME, SERVICE_ANNOTATION, TOKEN_HEADER, views::Message};
use http_body_util::{BodyExt as _, Limited};
use hyper::{Response, StatusCode, client::conn::http1, header, http::request};
use hyper_util::rt::TokioIo;
use std::{
    fs::Permissions,
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    process::Stdio,
    time::{Duration, Instant},
};
use tempfile::TempDir;
use tokio::{
    io::AsyncReadExt as _,
    net::UnixStream,
    process::{Child, Command},
    sync::Mutex,
    time::timeout,
};

/// A token lasts ten minutes.
const RENEWAL: Duration = Duration::from_mins(5);
const TIME_LIMIT: Duration = Duration::from_secs(45);
const MAX_ANSWER: usize = 64 << 20;

pub(super) struct Proxy {
    kube: KubeArgs,
    /// The path of the console at the API server.
    prefix: String,
    token: Mutex<Option<(Instant, String)>>,
    socket: PathBuf,
    _process: (Child, TempDir),
}

impl KubeArgs {
    fn kubectl(&self) -> Command {
        let mut command = Command::new("kubectl");
        for (flag, value) in [
            ("--namespace", &self.namespace),
            ("--context", &self.context),
            ("--kubeconfig", &self.kubeconfig),
        ] {
            if let Some(value) = value {
                command.arg(flag).arg(value);
            }
        }
        command.kill_on_drop(true);
        command
    }

    async fn output(&self, args: &[&str]) -> Result<String, Failure> {
        let output = self
            .kubectl()
            .args(args)
            .arg("--request-timeout=30s")
            .output()
            .await
            .map_err(|error| missing(&error))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(output.stdout.trim_ascii()).into_owned());
        }
        let why = shown(
            output
                .stderr
                .trim_ascii()
                .rsplit(|byte| *byte == b'\n')
                .next()
                .unwrap_or_default(),
        );
        let remedy = if why.contains("forbidden") {
            "ask for the role 'edit' in this namespace"
        } else if why.contains("not found") {
            "use -n with a namespace that has a Dataset or CacheCluster"
        } else {
            "check that kubectl reaches the cluster"
        };
        Err(Failure::run(format!("{why}: {remedy}")))
    }
}

fn missing(error: &std::io::Error) -> Failure {
    Failure::run(format!("cannot run kubectl: {error}: install it"))
}

impl Proxy {
    pub(super) async fn start(kube: KubeArgs) -> Result<Proxy, Failure> {
        let annotation = format!(
            "--output=jsonpath={{.metadata.annotations.{}}}",
            SERVICE_ANNOTATION.replace('.', r"\.")
        );
        let system = kube
            .output(&["get", "serviceaccount", NAME, &annotation])
            .await?;
        // Tenants can edit it, and must not direct the requests of an administrator to other paths.
        if system.is_empty()
            || !system
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        {
            return Err(Failure::run(format!(
                "the ServiceAccount {NAME} is not that of the operator: delete it"
            )));
        }
        let prefix = format!("/api/v1/namespaces/{system}/services/https:{NAME}:/proxy");
        let dir = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir()?;
        let socket = dir.path().join("socket");
        let mut command = kube.kubectl();
        command
            .args([
                "proxy",
                &format!("--accept-paths=^{prefix}/"),
                "--unix-socket",
            ])
            .arg(&socket);
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|error| missing(&error))?;
        // It prints a line once it listens.
        let line = child.stdout.as_mut().expect("it is piped").read_u8();
        if !matches!(timeout(TIME_LIMIT, line).await, Ok(Ok(_))) {
            return Err(Failure::run(
                "'kubectl proxy' does not start: run it to see why",
            ));
        }
        Ok(Proxy {
            kube,
            prefix,
            token: Mutex::default(),
            socket,
            _process: (child, dir),
        })
    }

    async fn token(&self) -> Result<String, Failure> {
        let mut known = self.token.lock().await;
        if let Some((_, token)) = known
            .as_ref()
            .filter(|(since, _)| since.elapsed() < RENEWAL)
        {
            return Ok(token.clone());
        }
        let token = self
            .kube
            .output(&[
                "create",
                "token",
                NAME,
                "--audience",
                NAME,
                "--duration=10m",
            ])
            .await?;
        Ok(known.insert((Instant::now(), token)).1.clone())
    }

    pub(super) async fn send(
        &self,
        request: request::Builder,
        route: &str,
    ) -> Result<Response<String>, Failure> {
        let request = request
            .uri(format!("{}{route}", self.prefix))
            .header(header::HOST, "localhost");
        let request = request.header(TOKEN_HEADER, self.token().await?);
        let exchanged = timeout(TIME_LIMIT, self.exchange(request))
            .await
            .unwrap_or_else(|late| Err(late.into()));
        let response = exchanged.map_err(|error| {
            Failure::run(format!(
                "cannot reach the console: {error}: check that kubectl reaches the cluster"
            ))
        })?;
        if response.status() == StatusCode::UNAUTHORIZED {
            // It may have expired while this machine slept.
            *self.token.lock().await = None;
        }
        if response
            .headers()
            .contains_key(header::CONTENT_SECURITY_POLICY)
        {
            return Ok(response);
        }
        // The API server has answered in its place.
        let why = serde_json::from_str(response.body())
            .map_or_else(|_| response.status().to_string(), |it: Message| it.message);
        let remedy = match response.status() {
            StatusCode::FORBIDDEN => "ask to add your group to console.groups of the chart",
            _ => "check that the operator runs, and that the API server may reach its port 7304",
        };
        Err(Failure::run(format!(
            "cannot reach the console: {}: {remedy}",
            shown(why.as_bytes())
        )))
    }

    async fn exchange(
        &self,
        request: request::Builder,
    ) -> Result<Response<String>, axum::BoxError> {
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(UnixStream::connect(&self.socket).await?)).await?;
        // Ends with the sender.
        tokio::spawn(connection);
        let (head, body) = sender
            .send_request(request.body(String::new())?)
            .await?
            .into_parts();
        let body = Limited::new(body, MAX_ANSWER).collect().await?.to_bytes();
        Ok(Response::from_parts(head, String::from_utf8(body.into())?))
    }
}
