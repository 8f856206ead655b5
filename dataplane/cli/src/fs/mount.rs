//! `forebay fs mount` and `forebay fs unmount`.

use crate::{
    args::{ClusterArgs, FsMountArgs, FsUnmountArgs, MountArgs},
    cluster::{Target, masters_of},
    failure::Failure,
    freezing::await_frozen,
    local::{overlap::check_stores, umount::KIND},
    mount_arg,
};
use forebay_client::{Error, Master};
use forebay_rpc::Dialer;
use forebay_service::mount_table::MountTable;
use forebay_types::{Code, MountId};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How long requests to a removed secondary store are waited for, …
const FORMER_STORE_WAIT: Duration = Duration::from_mins(10);
/// … how long workers may take to apply a change, …
const WORKERS_WAIT: Duration = Duration::from_mins(1);
/// … and how often the masters are asked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The masters, and the path in their tree.
fn find(dialer: &Dialer, cluster: &ClusterArgs, path: &str) -> Result<(Master, String), Failure> {
    if let Some(addresses) = &cluster.master {
        return Ok((Master::new(dialer, addresses), mount_arg::tree_path(path)?));
    }
    let target = Target::find(dialer, None, path.as_ref())?;
    let path = mount_arg::tree_path(&String::from_utf8_lossy(&target.path))?;
    Ok((target.master, path))
}

/// Does nothing if an equal mount exists.
pub(crate) async fn mount(
    dialer: &Dialer,
    cluster: &ClusterArgs,
    args: &FsMountArgs,
) -> Result<(), Failure> {
    let (master, path) = find(dialer, cluster, &args.path)?;
    let wanted = MountArgs {
        uris: vec![format!("{path}={}", args.uri)],
        options: args.options.clone(),
    };
    let specs = mount_arg::mounts(&wanted)?;
    // The command needs only the masters, so it also works without /proc.
    for mount in MountTable::read().unwrap_or_default().of_kind(KIND) {
        // Only a mount inside the store is asked for its cluster, because others may hang.
        if let Err(refusal) = check_stores(&specs, &mount.point)
            && masters_of(&mount.point).is_ok_and(|its| its == *master.addresses())
        {
            return Err(refusal);
        }
    }
    for spec in specs {
        let id = master
            .mount(&spec)
            .await
            .map_err(|error| match error.code {
                Code::InvalidArgument => Failure::usage(error.to_string()),
                _ => error.into(),
            })?;
        await_effect(&master, id).await?;
        await_frozen(&master, &spec).await?;
    }
    Ok(())
}

/// Returns when the workers have the change, and a secondary store that was removed from the mount can be switched off.
async fn await_effect(master: &Master, mount: MountId) -> Result<(), Error> {
    let (started, mut since) = (Instant::now(), None);
    loop {
        let mut usage = master.report().await?.usage.into_iter();
        let usage = usage
            .find(|usage| usage.mount == mount.0)
            .unwrap_or_default();
        if !usage.uses_former_secondary {
            if !usage.is_spreading {
                return Ok(());
            }
            if started.elapsed() >= WORKERS_WAIT {
                let text = "the mount has changed, but a worker still has its former settings: see the logs of the workers, and repeat this command";
                return Err(Error::new(Code::Timeout, text));
            }
            sleep(POLL_INTERVAL).await;
            continue;
        }
        let since = since.get_or_insert_with(|| {
            eprintln!("waiting for the last requests to the former secondary store");
            Instant::now()
        });
        if since.elapsed() >= FORMER_STORE_WAIT {
            let text = "the mount has changed, but its former secondary store is still in use: keep it running, and repeat this command";
            return Err(Error::new(Code::Timeout, text));
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub(crate) async fn unmount(
    dialer: &Dialer,
    cluster: &ClusterArgs,
    args: &FsUnmountArgs,
) -> Result<(), Failure> {
    let (master, path) = find(dialer, cluster, &args.path)?;
    master.unmount(&path, args.force).await?;
    Ok(())
}
