//! `forebay recover`, `forebay quorum force` and `forebay release-lost`.

use crate::{
    args::{RecoverArgs, ReportArgs},
    failure::Failure,
};
use forebay_client::{Master, call::error_of};
use forebay_config::MasterConfig;
use forebay_proto::v1::{ForceQuorumRequest, ReleaseLostRequest};
use forebay_rpc::Dialer;
use forebay_service::config;
use serde_json::json;

pub(crate) fn recover(args: &RecoverArgs) -> Result<(), Failure> {
    let config: MasterConfig = config::load(Some(&args.config))?;
    forebay_master::config::validate(&config)?;
    forebay_master::recovery::start_empty(&config, &args.cluster)?;
    println!(
        "created empty metadata in {}. Start this master first: forebay master --config {}. \
         Start the others with empty data directories, and repeat each 'forebay fs mount'",
        config.data_dir.display(),
        args.config.display()
    );
    Ok(())
}

pub(crate) async fn force_quorum(master: &Master, json: bool) -> Result<(), Failure> {
    let address = master.address();
    if master.addresses().to_string() != address.to_string() {
        return Err(Failure::run(
            "--master has several addresses: give only that of the master which has kept its disk",
        ));
    }
    let forced = master.recovery().force_quorum(ForceQuorumRequest {}).await;
    forced.map_err(|status| error_of(&address, "force", &status))?;
    let loss = master.patient().report().await?.loss;
    if json {
        println!("{}", json!({ "loss": loss }));
    } else {
        println!("{loss}");
    }
    Ok(())
}

pub(crate) async fn release_lost(dialer: &Dialer, args: &ReportArgs) -> Result<(), Failure> {
    let master = args.cluster.master_at(dialer, &args.path)?;
    let ask = || {
        let mut recovery = master.recovery();
        async move { recovery.release_lost(ReleaseLostRequest {}).await }
    };
    master.retrying("release-lost", ask).await?;
    if args.cluster.json {
        println!("{}", json!({ "released": true }));
    } else {
        println!("released: workers delete any scratch files without a name within two hours");
    }
    Ok(())
}
