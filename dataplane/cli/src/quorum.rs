//! `forebay quorum`: the members of the masters' Raft group.

use crate::{
    args::{QuorumArgs, QuorumCommand},
    failure::Failure,
    output,
};
use forebay_client::{Error, Master};
use forebay_proto::v1::{
    AddMasterRequest, QuorumRequest, QuorumResponse, TransferRequest, quorum_response::Member,
};
use forebay_rpc::Dialer;
use forebay_types::Address;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// For the status of a single master.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// How long `add` waits until the new master is a voter.
const PROMOTION_TIMEOUT: Duration = Duration::from_mins(10);

pub(crate) async fn run(dialer: &Dialer, args: &QuorumArgs) -> Result<(), Failure> {
    let master = args.cluster.master_at(dialer, &args.command.mount().path)?;
    match &args.command {
        QuorumCommand::Status(_) => status(dialer, &master, args.cluster.json).await,
        QuorumCommand::Add { address, .. } => add(&master, address).await,
        QuorumCommand::Force(_) => crate::recovery::force_quorum(&master, args.cluster.json).await,
        QuorumCommand::Remove { id, .. } => {
            master.remove_master(*id).await?;
            println!("removed master {id}; its data directory can be deleted");
            Ok(())
        }
        QuorumCommand::Transfer { id, .. } => {
            let ask = || {
                let mut admin = master.admin();
                let id = *id;
                async move { admin.transfer(TransferRequest { id }).await }
            };
            master.retrying("transfer", ask).await?;
            println!("master {id} is the leader");
            Ok(())
        }
    }
}

async fn add(master: &Master, address: &Address) -> Result<(), Failure> {
    let ask = || {
        let mut admin = master.admin();
        let address = address.to_string();
        async move { admin.add_master(AddMasterRequest { address }).await }
    };
    let node = master.retrying("add", ask).await?.into_inner().node;
    println!("added the master at {address} as a learner; copying metadata to it");
    let started = Instant::now();
    while started.elapsed() < PROMOTION_TIMEOUT {
        let quorum = leader_view(master).await?;
        if quorum.members.iter().any(|m| m.node == node && m.voter) {
            println!("the master at {address} is a voter");
            return Ok(());
        }
        sleep(Duration::from_millis(200)).await;
    }
    Err(Failure::run(format!(
        "the master at {address} has not caught up after {} minutes; \
         it becomes a voter as soon as it has (see 'forebay quorum status')",
        PROMOTION_TIMEOUT.as_secs() / 60
    )))
}

/// The members as the leader sees them.
pub(crate) async fn leader_view(master: &Master) -> forebay_client::Result<QuorumResponse> {
    let ask = || {
        let mut admin = master.admin();
        async move { admin.quorum(QuorumRequest { of_leader: true }).await }
    };
    Ok(master.retrying("quorum", ask).await?.into_inner())
}

async fn status(dialer: &Dialer, master: &Master, json: bool) -> Result<(), Failure> {
    let quorum = leader_view(master).await?;
    let mut rows = Vec::new();
    for member in &quorum.members {
        rows.push((member.clone(), member_status(dialer, member).await));
    }
    if json {
        let members: Vec<_> = rows
            .iter()
            .map(|(member, status)| {
                serde_json::json!({
                    "id": member.id,
                    "node": member.node,
                    "address": member.address,
                    "voter": member.voter,
                    "leader": member.node == quorum.leader,
                    "applied": status.as_ref().map(|s| s.applied),
                    "committed": status.as_ref().map(|s| s.committed),
                })
            })
            .collect();
        println!(
            "{}",
            serde_json::json!({ "term": quorum.term, "members": members })
        );
        return Ok(());
    }
    println!("term {}", quorum.term);
    let mut table = output::table(&["ID", "ROLE", "ADDRESS", "APPLIED", "LAG"], &[0, 3, 4]);
    for (member, status) in &rows {
        let role = if member.node == quorum.leader {
            "leader"
        } else if member.voter {
            "follower"
        } else {
            "learner"
        };
        let (applied, lag) = match status {
            Some(s) => (
                s.applied.to_string(),
                quorum.committed.saturating_sub(s.applied).to_string(),
            ),
            None => ("-".to_owned(), "unreachable".to_owned()),
        };
        table.add_row([
            member.id.to_string(),
            role.to_owned(),
            member.address.clone(),
            applied,
            lag,
        ]);
    }
    output::print(&table);
    Ok(())
}

/// The member's own status, or `None` if it is unreachable.
async fn member_status(dialer: &Dialer, member: &Member) -> Option<QuorumResponse> {
    let address: Address = member.address.parse().ok()?;
    let master = Master::new(dialer, address);
    let ask = async {
        let request = QuorumRequest { of_leader: false };
        Ok::<_, Error>(master.admin().quorum(request).await)
    };
    Some(
        timeout(STATUS_TIMEOUT, ask)
            .await
            .ok()?
            .ok()?
            .ok()?
            .into_inner(),
    )
}
