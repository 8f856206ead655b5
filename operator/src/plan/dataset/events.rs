//! Mounts that follow the events of their stores: the URLs and tokens of webhooks, status, and faults.

use crate::plan::{
    dataset::{
        Observed, Secret, auth,
        mount::{self, Standing},
        status,
    },
    name::{Key, root},
    reason::Reason,
    view::sum,
};
use forebay_ca::Holder;
use forebay_crds::{Dataset, EventsStatus, Mount};
use forebay_proto::v1::{MountUsage, event_status::State};
use forebay_service::webhook::Token;
use forebay_types::{Credentials, Principal};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use std::collections::BTreeMap;

/// Name of the webhook's Service and EndpointSlice.
pub const SERVICE: &str = "forebay-events";
const TOKEN_KEY: &str = "token";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_');

/// How stores reach the operator's webhook.
pub struct Endpoint {
    /// The operator's own namespace.
    pub namespace: String,
    /// Certificate of the authority, in PEM.
    pub authority: String,
}

impl Endpoint {
    /// Its path is that of the mount in the cluster's tree.
    fn url(&self, mount: &str) -> String {
        let path = utf8_percent_encode(mount, ESCAPED);
        format!("https://{SERVICE}.{}.svc{path}", self.namespace)
    }
}

/// The names in the certificate of the webhook.
pub fn holder(service: &str, namespace: &str) -> Holder {
    let hosts = ["", ".svc", ".svc.cluster.local"].map(|end| format!("{service}.{namespace}{end}"));
    Holder {
        principal: Principal::Operator,
        hosts: hosts.into(),
    }
}

/// The path in the cluster's tree that the path of a URL names.
pub fn mount_of_url(path: &str) -> String {
    percent_decode_str(path.trim_end_matches('/'))
        .decode_utf8_lossy()
        .into_owned()
}

/// Name of the Secret with the token for a path in the cluster's tree.
pub fn webhook_secret<'a>(dataset: &'a Dataset, path: &str) -> Option<&'a str> {
    let root = root(&Key::of(dataset));
    let mut mounts = dataset.spec.mounts.iter();
    mounts
        .find(|it| mount::path(&root, &it.path) == path)?
        .webhook_secret()
}

/// The token in a Secret, or what is wrong with it.
pub fn token(secret: &Credentials) -> Result<Token, &'static str> {
    Token::new(secret.get(TOKEN_KEY).unwrap_or_default().as_bytes())
}

/// An entry for each mount with `events`, also before it is mounted.
pub(super) fn figures(
    observed: &Observed<'_>,
    usage: &BTreeMap<String, MountUsage>,
) -> Vec<EventsStatus> {
    let root = root(&Key::of(observed.dataset));
    let figures = |mount: &Mount| {
        let path = mount::path(&root, &mount.path);
        let reported = usage
            .get(&path)
            .and_then(|usage| usage.events.clone())
            .unwrap_or_default();
        let state = match reported.state() {
            State::Waiting => "Waiting",
            State::Healthy => "Healthy",
            State::Failed => "Failed",
            State::MissingEvents => "MissingEvents",
        };
        EventsStatus {
            path: mount.path.clone(),
            state: state.to_owned(),
            url: mount
                .webhook_secret()
                .and(observed.webhook)
                .map(|it| it.url(&path)),
            received_events: sum([reported.received]),
            missed_events: sum([reported.missed]),
            malformed_messages: sum([reported.malformed]),
            last_event_time: status::time(reported.last_event_ns),
        }
    };
    following(observed.dataset).map(figures).collect()
}

fn following(dataset: &Dataset) -> impl Iterator<Item = &Mount> {
    dataset.spec.mounts.iter().filter(|it| it.events.is_some())
}

/// Reason and message for the first mount whose webhook cannot be served.
pub(super) fn trouble(observed: &Observed<'_>) -> Option<(Reason, String)> {
    following(observed.dataset).find_map(|mount| {
        let (reason, message) = webhook_trouble(observed, mount)?;
        Some((reason, format!("{}: events: {message}", mount.path)))
    })
}

fn webhook_trouble(observed: &Observed<'_>, mount: &Mount) -> Option<(Reason, String)> {
    let name = mount.webhook_secret()?;
    if observed.webhook.is_none() {
        let text = "the operator serves no webhook: start it with --pod-ip";
        return Some((Reason::EventsFailing, text.to_owned()));
    }
    match observed.secrets.get(name) {
        Some(Secret::Present(data)) => {
            let why = token(data).err()?;
            Some((
                Reason::EventsFailing,
                format!("key {TOKEN_KEY} of Secret {name}: {why}"),
            ))
        }
        secret => match auth::missing(&Key::of(observed.dataset).namespace, name, secret) {
            Standing::Failed { reason, message } => Some((reason, message)),
            Standing::Mounted | Standing::Pending => None,
        },
    }
}
