//! Releases pods that wait for WarmupPolicies.

use crate::{
    clock,
    error::{Error, Result, is_missing},
    event::Events,
    informers::Informers,
    plan::{
        cluster::observed_pod::ObservedPod,
        name::{Key, uid},
        warmup::gate::{self, GATE, Verdict},
    },
};
use k8s_openapi::jiff::Timestamp;
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
    runtime::reflector::ObjectRef as Ref,
};
use parking_lot::Mutex;
use serde_json::json;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The longest time until a pod is looked at again.
const RECHECK_INTERVAL: Duration = Duration::from_mins(5);

pub(crate) struct GateController {
    pub(crate) client: Client,
    pub(crate) informers: Arc<Informers>,
    pub(crate) events: Events,
    /// The last event and its time, by the name and uid of the pod.
    pub(crate) emitted: Mutex<BTreeMap<(Key, String), (Verdict, Timestamp)>>,
}

impl GateController {
    pub(crate) async fn reconcile(&self, pod: Arc<ObservedPod>) -> Result<Option<Duration>> {
        let (id, now) = ((Key::of(&*pod), uid(&*pod)), clock::now());
        let verdict = gate::judge(
            &pod,
            |key| {
                self.informers
                    .policies
                    .get(&Ref::new(&key.name).within(&key.namespace))
            },
            now,
        );
        if verdict.wait.is_none() {
            self.release(&id).await?;
        }
        let mut due = self
            .emitted
            .lock()
            .get(&id)
            .map_or(Some(Duration::ZERO), |(last, at)| {
                verdict.due_in(last, *at, &pod, now)
            });
        if due.take_if(|due| due.is_zero()).is_some() {
            self.events
                .emit(&*pod, verdict.is_normal(), verdict.reason, &verdict.message)
                .await;
            let (mut emitted, gated) = (self.emitted.lock(), &self.informers.gated_pods);
            if emitted.len() > 2 * gated.len() {
                emitted.retain(|(key, id), _| {
                    gated
                        .get(&Ref::new(&key.name).within(&key.namespace))
                        .is_some_and(|pod| uid(&*pod) == *id)
                });
            }
            emitted.insert(id, (verdict.clone(), now));
        }
        Ok(verdict
            .wait
            .into_iter()
            .chain(due)
            .chain([RECHECK_INTERVAL])
            .min())
    }

    /// Leaves other gates alone. The uid keeps it from releasing a later pod of the same name.
    async fn release(&self, (key, uid): &(Key, String)) -> Result<()> {
        let patch = json!({"metadata": {"uid": uid}, "spec": {"schedulingGates": [{"name": GATE, "$patch": "delete"}]}});
        let pods = Api::<ObservedPod>::namespaced(self.client.clone(), &key.namespace);
        match pods
            .patch(&key.name, &PatchParams::default(), &Patch::Strategic(patch))
            .await
        {
            Err(error) if !is_missing(&error) => {
                Err(Error::api(format!("cannot release pod {key}"))(error))
            }
            _ => Ok(()),
        }
    }
}
