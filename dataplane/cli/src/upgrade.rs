//! `forebay upgrade`: the feature level of a cluster.

use crate::{
    args::{UpgradeArgs, UpgradeCommand},
    failure::Failure,
    output,
};
use forebay_proto::v1::{FinishUpgradeRequest, LevelsRequest, LevelsResponse};
use forebay_rpc::Dialer;
use serde_json::json;

pub(crate) async fn run(dialer: &Dialer, args: &UpgradeArgs) -> Result<(), Failure> {
    let (UpgradeCommand::Status(mount) | UpgradeCommand::Finish(mount)) = &args.command;
    let master = args.cluster.master_at(dialer, &mount.path)?;
    match args.command {
        UpgradeCommand::Status(_) => show(&levels(&master).await?, args.cluster.json),
        UpgradeCommand::Finish(_) => {
            let level = finish(&master).await?;
            if args.cluster.json {
                println!("{}", json!({ "level": level }));
            } else {
                println!(
                    "the cluster has feature level {level}; versions that do not know it can no longer open it"
                );
            }
        }
    }
    Ok(())
}

pub(crate) async fn levels(
    master: &forebay_client::Master,
) -> forebay_client::Result<LevelsResponse> {
    let ask = || {
        let mut admin = master.admin();
        async move { admin.levels(LevelsRequest {}).await }
    };
    Ok(master.retrying("upgrade status", ask).await?.into_inner())
}

/// Raises the feature level to the highest one, and returns that.
pub(crate) async fn finish(master: &forebay_client::Master) -> forebay_client::Result<u32> {
    let ask = || {
        let mut admin = master.admin();
        async move { admin.finish_upgrade(FinishUpgradeRequest {}).await }
    };
    Ok(master
        .retrying("upgrade finish", ask)
        .await?
        .get_ref()
        .level)
}

fn show(levels: &LevelsResponse, as_json: bool) {
    let LevelsResponse {
        level,
        highest,
        processes,
    } = levels;
    if as_json {
        let processes = processes.iter();
        let processes =
            processes.map(|p| json!({ "role": p.role, "name": p.name, "level": p.level }));
        let processes: Vec<_> = processes.collect();
        println!(
            "{}",
            json!({ "level": level, "highest": highest, "processes": processes })
        );
        return;
    }
    let mut table = output::table(&["ROLE", "NAME", "KNOWS LEVEL"], &[2]);
    for process in processes {
        let known = process
            .level
            .map_or("unreachable".to_owned(), |level| level.to_string());
        table.add_row([
            process.role.clone(),
            process.name.escape_debug().to_string(),
            known,
        ]);
    }
    output::print(&table);
    let behind = processes
        .iter()
        .filter(|p| p.level < Some(*highest))
        .count();
    let advice = match (level < highest, behind) {
        (false, 0) => "the upgrade is finished".to_owned(),
        (true, 0) => {
            "a rollback works until a new feature is used, or you run 'forebay upgrade finish'"
                .to_owned()
        }
        _ => format!("upgrade or start {behind} of {} processes", processes.len()),
    };
    println!("\nfeature level {level} of {highest}: {advice}");
}
