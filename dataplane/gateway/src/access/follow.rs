//! Keeps the keys and buckets up to date.

use super::{Directory, Tree, key_file::KeyFile};
use forebay_client::{Master, Result, Topology, TopologyCache};
use forebay_proto::v1::{
    GatewayAccess, GatewayAccessRequest,
    gateway_access::{Key, Tenant, Window},
};
use forebay_service::Shutdown;
use forebay_types::Code;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(1);

/// Follows what the operator has set. The last keys stay while no master knows any. Never ends.
pub(crate) async fn operator(directory: Arc<Directory>, master: Master) {
    let mut known = 0;
    loop {
        let ask = || {
            let mut gateways = master.gateways();
            async move { gateways.access(GatewayAccessRequest { known }).await }
        };
        let answer = master.retrying_in_background("ask for keys", ask).await;
        match answer.map(|answer| answer.into_parts().1) {
            Ok(answer) => {
                *directory.refusal.write() = None;
                known = answer.digest;
                if let Some(access) = answer.access {
                    directory.replace(access, || None);
                }
            }
            Err(error) if error.code == Code::PermissionDenied => {
                if directory
                    .refusal
                    .write()
                    .replace(error.message.clone())
                    .is_none()
                {
                    tracing::warn!(%error, "the masters refuse this gateway; retrying");
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot update the keys; the last ones stay valid");
            }
        }
        sleep(INTERVAL).await;
    }
}

/// Gives one key the whole tree, and follows its mounts. Returns when the key works.
pub(crate) async fn mounts(
    directory: Arc<Directory>,
    master: Master,
    key: KeyFile,
    shutdown: &Shutdown,
) -> Result<()> {
    let topology = TopologyCache::new(master);
    let mut known = topology.refresh().await?;
    grant(&directory, &key, &known);
    shutdown.spawn(async move {
        loop {
            sleep(INTERVAL).await;
            if let Ok(new) = topology.refresh().await
                && new.mounts != known.mounts
            {
                grant(&directory, &key, &new);
                known = new;
            }
        }
    });
    Ok(())
}

/// A mount of `s3://lake/db` is also served as bucket `lake`.
fn grant(directory: &Directory, key: &KeyFile, topology: &Topology) {
    let mounts = || topology.mounts.iter().map(|(_, mount)| mount);
    let alias = mounts().filter_map(|mount| {
        let location = mount.uri.strip_prefix("s3://")?;
        let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
        Some(Window {
            bucket: bucket.to_owned(),
            prefix: prefix
                .split_terminator('/')
                .flat_map(|name| [name, "/"])
                .collect(),
            path: mount.path.clone(),
            writable: mount.is_writable(),
        })
    });
    let tenant = Tenant {
        name: "forebay".to_owned(),
        keys: vec![Key {
            id: key.id.clone(),
            secret: key.secret.clone(),
            writable: true,
        }],
        windows: alias.collect(),
    };
    let tree = || {
        let writable = mounts().filter(|mount| mount.is_writable() || mount.is_scratch());
        // Masters name no mounts to a process with the certificate of a gateway.
        let writable = mounts()
            .next()
            .map(|_| writable.map(|mount| mount.path.clone()).collect());
        Some(Tree { writable })
    };
    let tenants = vec![tenant];
    directory.replace(GatewayAccess { tenants }, tree);
}
