//! The server for tests in other languages, which control it by HTTP. It has the bucket `lake`, and accepts any signature.
//!
//! `POST /__ctl?op=…` answers with the numbers of requests since the last `reset`, unless it says otherwise:
//!
//! | `op` | Parameters | Effect |
//! |---|---|---|
//! | `put` | `key`, `size` | makes an object of noise |
//! | `many` | `prefix`, `n`, `size` | makes `n` of them, from `PREFIX0000000` on |
//! | `stall` | `ms` | delays all answers |
//! | `set` | the names of [`Quirks`], with values | imitates other services |
//! | `reset`, `stats` | | |
//! | `keys`, `uploads` | | answers with the keys of all objects, or of the incomplete uploads |
//!
//! `GET /__requests?N` answers with the method and target of all requests, once `N` of them are downloads or after 30 s.

use super::{
    Backend as _, Effect, Fault, FaultHandle, Memory, Query, S3Server, Stats,
    quirks::{Asked, Parameters, Quirks, Refusal},
    server::Shared,
    synthetic,
};
use http::{Method, Request, Response, StatusCode, header};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use s3s::Body;
use serde_json::{Value, json};
use std::{io, net::Ipv4Addr, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use url::form_urlencoded;

const BUCKET: &str = "lake";
const DOWNLOAD: &str = "GET /lake/";
/// How long a test waits for downloads.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Default)]
struct State {
    quirks: Quirks,
    stall: Option<FaultHandle>,
    /// The counts at the last reset.
    before: Stats,
    /// Each made object gets other bytes.
    made: u64,
}

pub(super) struct Remote {
    memory: Arc<Memory>,
    state: Mutex<State>,
    requests: watch::Sender<Vec<String>>,
}

impl S3Server {
    /// Starts a server that [HTTP requests control](self).
    pub fn remote_controlled() -> io::Result<S3Server> {
        let memory = Arc::new(Memory::new(&[BUCKET]));
        let remote = Remote {
            memory: memory.clone(),
            state: Mutex::default(),
            requests: watch::Sender::default(),
        };
        S3Server::listen((Ipv4Addr::LOCALHOST, 0).into(), memory, None, Some(remote))
    }
}

impl Remote {
    pub(super) async fn answer(
        &self,
        server: &Shared,
        request: Request<Body>,
    ) -> anyhow::Result<Response<Body>> {
        let query = request.uri().query().unwrap_or_default();
        let parameters: Parameters = form_urlencoded::parse(query.as_bytes())
            .into_owned()
            .collect();
        let answer = match request.uri().path() {
            "/__ctl" => self.control(server, &parameters),
            "/__requests" => Some(self.requests(query.parse()?).await),
            _ => return self.serve(server, request, parameters).await,
        };
        Ok(match answer {
            Some(answer) => Response::new(answer.to_string().into()),
            None => refuse((StatusCode::BAD_REQUEST, "InvalidArgument"), None)?,
        })
    }

    /// `None`: the parameters are wrong.
    fn control(&self, server: &Shared, parameters: &Parameters) -> Option<Value> {
        let state = &mut *self.state.lock();
        let number = |name| parameters.get(name)?.parse::<u64>().ok();
        let mut make = |key: &str| {
            state.made += 1;
            self.memory
                .put(BUCKET, key, synthetic(state.made, number("size")?))
                .ok()
        };
        match parameters.get("op")?.as_str() {
            "put" => drop(make(parameters.get("key")?)?),
            "many" => {
                for at in 0..number("n")? {
                    make(&format!("{}{at:07}", parameters.get("prefix")?))?;
                }
            }
            "stall" => {
                let delay = Effect::Delay(Duration::from_millis(number("ms")?));
                state.stall = Some(server.faults.inject(Fault::new(delay)));
            }
            "set" => {
                for (name, value) in parameters.iter().filter(|(name, _)| *name != "op") {
                    state.quirks.set(name, value)?;
                }
            }
            "keys" => {
                let all = Query {
                    prefix: String::new(),
                    delimiter: None,
                    after: None,
                    limit: u32::MAX as usize,
                };
                let objects = self.memory.list(BUCKET, &all).ok()?.objects;
                return Some(objects.into_iter().map(|(key, _)| key).collect());
            }
            "uploads" => {
                return Some(
                    server
                        .uploads
                        .all()
                        .into_iter()
                        .map(|(key, _)| key)
                        .collect(),
                );
            }
            "reset" => state.before = server.counters.stats(),
            "stats" => {}
            _ => return None,
        }
        let stats = server.counters.stats() - state.before;
        Some(
            json!({"GET": stats.get, "HEAD": stats.head, "LIST": stats.list, "PUT": stats.put, "bytes": stats.bytes}),
        )
    }

    async fn requests(&self, downloads: usize) -> Value {
        let has_enough = |all: &Vec<String>| {
            all.iter()
                .filter(|request| request.starts_with(DOWNLOAD))
                .count()
                >= downloads
        };
        let _fewer = timeout(PATIENCE, self.requests.subscribe().wait_for(has_enough))
            .await
            .is_err();
        json!(*self.requests.borrow())
    }

    async fn serve(
        &self,
        server: &Shared,
        request: Request<Body>,
        mut parameters: Parameters,
    ) -> anyhow::Result<Response<Body>> {
        let (mut head, body) = request.into_parts();
        let line = format!("{} {}", head.method, head.uri);
        self.requests.send_modify(|all| all.push(line));
        let path = percent_decode_str(head.uri.path())
            .decode_utf8_lossy()
            .into_owned();
        let key = path.splitn(3, '/').nth(2).unwrap_or_default();
        let is_listing =
            head.method == Method::GET && key.is_empty() && !parameters.contains_key("uploads");
        let asked = Asked {
            method: &head.method,
            headers: &head.headers,
            key: parameters.get("prefix").map_or(key, String::as_str),
            is_listing,
        };
        let quirks = self.state.lock().quirks.clone();
        if let Some(refusal) = quirks.refusal(&asked) {
            return refuse(refusal, quirks.region.as_deref());
        }
        head.headers.remove(header::AUTHORIZATION);
        let is_first_version = is_listing && quirks.translate(&mut parameters);
        if is_first_version {
            let query = form_urlencoded::Serializer::new(String::new())
                .extend_pairs(&parameters)
                .finish();
            head.uri = format!("{}?{query}", head.uri.path()).parse()?;
        }
        let response = server.call(Request::from_parts(head, body)).await?;
        if response.status() == StatusCode::NOT_FOUND
            && let Some(refusal) = quirks.instead_of_missing(key)
        {
            return refuse(refusal, None);
        }
        if !is_listing {
            return Ok(response);
        }
        sleep(quirks.slowlist).await;
        let (head, mut body) = response.into_parts();
        let document = body.store_all_limited(usize::MAX).await;
        let document = String::from_utf8(document.map_err(anyhow::Error::from_boxed)?.into())?;
        Ok(Response::from_parts(
            head,
            quirks.listing(document, is_first_version).into(),
        ))
    }
}

fn refuse((status, code): Refusal, region: Option<&str>) -> anyhow::Result<Response<Body>> {
    let mut response = Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, "application/xml");
    if let Some(region) = region {
        response = response.header("x-amz-bucket-region", region);
    }
    let document = format!("<Error><Code>{code}</Code><Message>{code}</Message></Error>");
    Ok(response.body(document.into())?)
}
