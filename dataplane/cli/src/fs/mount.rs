//! `forebay fs mount` and `forebay fs unmount`.

use crate::{
    args::{ClusterArgs, FsMountArgs, FsUnmountArgs, MountArgs},
    failure::Failure,
    mount_arg,
};
use forebay_client::Master;
use forebay_rpc::Dialer;

/// Does nothing if an equal mount exists.
pub(crate) async fn mount(
    dialer: &Dialer,
    cluster: &ClusterArgs,
    args: &FsMountArgs,
) -> Result<(), Failure> {
    let master = Master::new(dialer, cluster.masters()?);
    let path = mount_arg::tree_path(&args.path)?;
    let wanted = MountArgs {
        uris: vec![format!("{path}={}", args.uri)],
        options: args.options.clone(),
    };
    for spec in mount_arg::mounts(&wanted)? {
        master.mount(&spec).await?;
    }
    Ok(())
}

pub(crate) async fn unmount(
    dialer: &Dialer,
    cluster: &ClusterArgs,
    args: &FsUnmountArgs,
) -> Result<(), Failure> {
    let master = Master::new(dialer, cluster.masters()?);
    let path = mount_arg::tree_path(&args.path)?;
    master.unmount(&path, args.force).await?;
    Ok(())
}
