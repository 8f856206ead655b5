//! Keeps the pods of each volume up to date at the leader of a cluster.

use crate::{
    clock,
    informers::Informers,
    masters::{access::PAUSE_FACTOR, group::MasterGroup},
    plan::{delivery::Delivery, locations::volume_pods},
};
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// Shortest pause between two calls. Pods that start together are sent with one.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub(super) async fn publish(masters: Arc<MasterGroup>, informers: Arc<Informers>) {
    let mut changes = informers.access.subscribe();
    let mut delivery = Delivery::Never;
    loop {
        let is_accepted = matches!(delivery, Delivery::Accepted { .. });
        tokio::select! {
            _ = changes.changed(), if is_accepted => {}
            () = masters.wait_for(|view| delivery.is_missing(view.has_volume_pods, view.seen)) => {}
        }
        changes.mark_unchanged();
        let view = masters.view();
        let began = clock::now();
        let volumes = informers.volumes_of(masters.names());
        let pods = volume_pods(&volumes, &informers.claim_users.state());
        let took = clock::now().duration_since(began).unsigned_abs();
        if delivery.is_due(&pods, view.has_volume_pods, view.seen) {
            let request = pods.clone();
            let call = masters.set("set the pods of volumes", |mut admin| async move {
                admin.set_volume_pods(request).await
            });
            let error = call.await.err();
            if let Some(error) = &error {
                tracing::info!(cluster = %masters.names().key, %error, "cannot update the locations of files; retrying");
            }
            delivery = Delivery::after(pods, error.is_none(), clock::now());
        }
        sleep((took * PAUSE_FACTOR).max(PAUSE)).await;
    }
}
