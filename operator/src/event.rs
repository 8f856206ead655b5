//! Emits one event per state transition.

use crate::{
    clock,
    plan::{condition::Finding, name::MANAGER, reason::Reason},
};
use k8s_openapi::{
    api::{
        core::v1::{Event as CoreEvent, ObjectReference},
        events::v1::Event,
    },
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta},
};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{ListParams, PostParams},
};

/// Maximum length of a note.
const NOTE_MOST: usize = 1024;

/// Emits events on behalf of this operator.
#[derive(Clone)]
pub(crate) struct Events {
    client: Client,
    instance: String,
}

impl Events {
    pub(crate) fn new(client: Client, instance: String) -> Events {
        Events { client, instance }
    }

    /// Emits the event of a transition.
    pub(crate) async fn emit_transition<K: Resource<DynamicType = ()>>(
        &self,
        about: &K,
        finding: &Finding,
    ) {
        if let Some(note) = finding.note() {
            self.emit(about, !finding.is_warning(), finding.reason, note)
                .await;
        }
    }

    /// Why the pods of a StatefulSet or DaemonSet could not be created lately.
    pub(crate) async fn refusal(&self, set: &ObjectMeta) -> Option<String> {
        let uid = set.uid.as_deref()?;
        let api: Api<CoreEvent> = Api::namespaced(self.client.clone(), set.namespace.as_deref()?);
        let fields = format!("reason=FailedCreate,involvedObject.uid={uid}");
        let events = api.list(&ListParams::default().fields(&fields)).await;
        let events = events.inspect_err(|error| tracing::debug!(%error, "cannot list events"));
        let last = events.ok()?.items.into_iter().max_by_key(|event| {
            let times = [
                event.last_timestamp.as_ref(),
                event.metadata.creation_timestamp.as_ref(),
            ];
            times.into_iter().flatten().map(|time| time.0).max()
        });
        let message = last?.message?;
        // What the controller was doing comes first.
        let why = message
            .split_once("rror: ")
            .or_else(|| message.split_once("creating: "));
        Some(why.map_or(message.as_str(), |(_, why)| why).to_owned())
    }

    /// Emits an event. Losing one is no reason to retry anything.
    pub(crate) async fn emit<K: Resource<DynamicType = ()>>(
        &self,
        about: &K,
        good: bool,
        reason: Reason,
        note: &str,
    ) {
        let now = clock::now();
        let namespace = about.namespace().unwrap_or_else(|| "default".to_owned());
        let mut end = note.len().min(NOTE_MOST);
        while !note.is_char_boundary(end) {
            end -= 1;
        }
        let regarding: ObjectReference = about.object_ref(&());
        let event = Event {
            action: Some("Reconcile".to_owned()),
            event_time: Some(MicroTime(now)),
            metadata: ObjectMeta {
                name: Some(format!("{}.{:x}", about.name_any(), now.as_nanosecond())),
                namespace: Some(namespace.clone()),
                ..ObjectMeta::default()
            },
            note: Some(note[..end].to_owned()),
            reason: Some(reason.to_string()),
            regarding: Some(regarding),
            reporting_controller: Some(format!("forebay.io/{MANAGER}")),
            reporting_instance: Some(self.instance.clone()),
            type_: Some(if good { "Normal" } else { "Warning" }.to_owned()),
            ..Event::default()
        };
        let api: Api<Event> = Api::namespaced(self.client.clone(), &namespace);
        if let Err(error) = api.create(&PostParams::default(), &event).await {
            tracing::debug!(%error, %reason, "cannot create an event");
        }
    }
}
