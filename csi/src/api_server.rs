//! What the driver needs from the API server: events of pods, taints of its node, and the present state of volumes.

use crate::{
    DRIVER,
    volume::{Volume, VolumeId, record::Pod},
};
use k8s_openapi::{
    api::{
        core::v1::{Node, ObjectReference, PersistentVolume},
        events::v1::Event,
    },
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta},
    jiff::Timestamp,
};
use kube::{Api, Client, api::PostParams};
use std::{fmt, time::Duration};
use tokio::time::timeout;

/// How long the API server may take.
const ANSWER: Duration = Duration::from_secs(10);

/// The way to the API server; none outside a cluster.
#[derive(Clone)]
pub struct ApiServer {
    client: Option<Client>,
    node: String,
}

impl fmt::Debug for ApiServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ApiServer").finish_non_exhaustive()
    }
}

impl ApiServer {
    /// In the name of the driver on `node`, with the service account of its pod.
    pub fn new(node: &str) -> ApiServer {
        let config = kube::Config::incluster();
        let client = config
            .map_err(|error| error.to_string())
            .and_then(|config| Client::try_from(config).map_err(|error| error.to_string()));
        let client = client.inspect_err(|error| tracing::debug!(error, "there is no API server"));
        ApiServer {
            client: client.ok(),
            node: node.to_owned(),
        }
    }

    /// The taints of this node that keep pods away, as `kubectl taint` takes them. None if that cannot be found out.
    pub async fn taints(&self) -> Vec<String> {
        let Some(client) = self.client.clone() else {
            return Vec::new();
        };
        let node = timeout(ANSWER, Api::<Node>::all(client).get(&self.node)).await;
        let taints = node.ok().and_then(|node| node.ok()?.spec?.taints);
        let taints = taints.into_iter().flatten();
        let hard = taints.filter(|taint| taint.effect != "PreferNoSchedule");
        hard.map(|taint| {
            let value = taint.value.map(|value| format!("={value}"));
            format!(
                "{}{}:{}",
                taint.key,
                value.unwrap_or_default(),
                taint.effect
            )
        })
        .collect()
    }

    async fn object_of(&self, volume: &Volume) -> Option<PersistentVolume> {
        let api = Api::<PersistentVolume>::all(self.client.clone()?);
        let found = timeout(ANSWER, api.get(&format!("forebay-{}", volume.id))).await;
        found.ok()?.ok()
    }

    /// What the operator has noted on a volume. `None` also if that cannot be found out, so that pods start in an outage.
    pub async fn annotation(&self, volume: &Volume, name: &str) -> Option<String> {
        self.object_of(volume)
            .await?
            .metadata
            .annotations?
            .remove(name)
    }

    /// The volume as its PersistentVolume describes it now, or unchanged if that cannot be found out. The operator
    /// rewrites a restored volume, and the kubelet goes on with what it has read before.
    pub async fn present(&self, volume: &Volume) -> Volume {
        let read = async {
            let source = self.object_of(volume).await?.spec?.csi?;
            let id = VolumeId::try_from(source.volume_handle).ok()?;
            let attributes = source.volume_attributes?.into_iter().collect();
            Some(Volume {
                selinux_context: volume.selinux_context.clone(),
                ..Volume::parse(id, attributes).ok()?
            })
        };
        let present = read.await.filter(|present| present.id == volume.id);
        present.unwrap_or_else(|| volume.clone())
    }

    /// Tells the users of a pod to restart it: a running container keeps a mount that was lost.
    pub async fn lost(&self, pod: &Pod, volume: &VolumeId) {
        tracing::error!(
            %volume,
            namespace = pod.namespace,
            pod = pod.name,
            "containers that are running have lost the volume until they restart"
        );
        let Some(client) = self.client.clone() else {
            return;
        };
        let api: Api<Event> = Api::namespaced(client, &pod.namespace);
        let event = event(pod, volume, &self.node, Timestamp::now());
        match timeout(ANSWER, api.create(&PostParams::default(), &event)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!(%error, "cannot emit an event"),
            Err(_) => tracing::warn!("cannot emit an event: the API server does not answer"),
        }
    }
}

fn event(pod: &Pod, volume: &VolumeId, node: &str, now: Timestamp) -> Event {
    let Pod {
        namespace,
        name,
        uid,
    } = pod;
    let note = format!(
        "Volume {volume} was mounted anew, as the processes that served it had ended. Containers that were running \
         get 'Transport endpoint is not connected' until they restart: kubectl delete pod -n {namespace} {name}"
    );
    Event {
        action: Some("Mount".to_owned()),
        event_time: Some(MicroTime(now)),
        metadata: ObjectMeta {
            name: Some(format!("{name}.{:x}", now.as_nanosecond())),
            namespace: Some(namespace.clone()),
            ..ObjectMeta::default()
        },
        note: Some(note),
        reason: Some("VolumeLost".to_owned()),
        regarding: Some(ObjectReference {
            api_version: Some("v1".to_owned()),
            kind: Some("Pod".to_owned()),
            namespace: Some(namespace.clone()),
            name: Some(name.clone()),
            uid: Some(uid.clone()),
            ..ObjectReference::default()
        }),
        reporting_controller: Some(DRIVER.to_owned()),
        reporting_instance: Some(node.to_owned()),
        type_: Some("Warning".to_owned()),
        ..Event::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_event_names_the_pod_and_the_remedy() {
        let pod = Pod {
            namespace: "ns".to_owned(),
            name: "reader-0".to_owned(),
            uid: "U".to_owned(),
        };
        let volume = VolumeId::try_from("v".to_owned()).unwrap();
        let event = event(&pod, &volume, "node", Timestamp::UNIX_EPOCH);
        assert_eq!(event.regarding.unwrap().name.as_deref(), Some("reader-0"));
        assert!(
            event
                .note
                .unwrap()
                .ends_with("kubectl delete pod -n ns reader-0")
        );
    }
}
