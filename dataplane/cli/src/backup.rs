//! `forebay backup`, `forebay restore` and `forebay journal dump`.

use crate::{
    args::{BackupArgs, JournalDumpArgs, RestoreArgs},
    failure::Failure,
    output,
};
use forebay_client::Master;
use forebay_config::MasterConfig;
use forebay_master::{
    backup::{self, Taken},
    dump::{self, Dumped},
};
use forebay_rpc::Dialer;
use forebay_service::config;
use std::io::{self, Write};

/// Copies only the files that an earlier backup in the same directory lacks.
pub(crate) async fn take(dialer: &Dialer, args: &BackupArgs) -> Result<(), Failure> {
    let masters = args.cluster.masters()?;
    let Taken { manifest, sent } = backup::take(&Master::new(dialer, masters), &args.dir).await?;
    let total = manifest.files.iter().map(|item| item.size).sum();
    if args.cluster.json {
        let line = serde_json::json!({
            "cluster": manifest.cluster,
            "index": manifest.index,
            "bytes": total,
            "bytes_sent": sent,
        });
        println!("{line}");
    } else {
        println!(
            "backed up cluster {} to {} at journal index {}: {}, of which {} are new",
            manifest.cluster,
            args.dir.display(),
            manifest.index,
            output::size(total),
            output::size(sent)
        );
    }
    Ok(())
}

pub(crate) fn restore(args: &RestoreArgs) -> Result<(), Failure> {
    let config: MasterConfig = config::load(Some(&args.config))?;
    forebay_master::config::validate(&config)?;
    let manifest = backup::restore(&args.dir, &config)?;
    println!(
        "restored cluster {} to {} at journal index {}. Start this master first: \
         forebay master --config {}. Start the others with empty data directories; they join it",
        manifest.cluster,
        config.data_dir.display(),
        manifest.index,
        args.config.display()
    );
    Ok(())
}

pub(crate) fn dump(args: &JournalDumpArgs) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    let (mut left, mut written) = (args.limit, Ok(()));
    let print = |entry: &Dumped| {
        if left == 0 {
            return false;
        }
        left -= 1;
        written = if args.json {
            writeln!(out, "{}", entry.to_json())
        } else {
            let Dumped { index, term, .. } = entry;
            writeln!(out, "{index:>10}  {term:>4}  {}", entry.describe())
        };
        written.is_ok()
    };
    dump::dump(&args.data_dir, args.from, print)?;
    match written {
        // The reader, such as `head`, has closed the pipe.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}
