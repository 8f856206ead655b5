//! `forebay backup`, `forebay restore` and `forebay journal dump`.

use crate::{
    args::{BackupArgs, JournalDumpArgs, RestoreArgs},
    failure::Failure,
    local, output,
};
use forebay_config::MasterConfig;
use forebay_master::{
    backup::{self, Taken},
    dump::{self, Dumped},
};
use forebay_rpc::Dialer;
use forebay_service::config;
use std::{
    env,
    io::{self, Write},
    path::Path,
};

/// Copies only the files that an earlier backup in the same directory lacks.
pub(crate) async fn take(dialer: &Dialer, args: &BackupArgs) -> Result<(), Failure> {
    let master = args.cluster.master_at(dialer, &args.mount.path)?;
    let Taken { manifest, sent } = backup::take(&master, &args.dir).await?;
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
    let names_local = args.mount_point.is_some() || args.data_dir.is_some();
    match &args.config {
        Some(file) if !names_local && is_of_master(file) => restore_master(&args.dir, file),
        _ => restore_local(args),
    }
}

/// Only a master has the key `listen`, and it needs one.
fn is_of_master(file: &Path) -> bool {
    let text = forebay_types::input::read_text(file).unwrap_or_default();
    let keys = text.parse::<toml::Table>().unwrap_or_default();
    let is_of_local = keys.contains_key("mount_point") || keys.contains_key("s3");
    keys.contains_key("listen") || env::var_os("FOREBAY_LISTEN").is_some() && !is_of_local
}

fn restore_local(args: &RestoreArgs) -> Result<(), Failure> {
    let (data_dir, master) = local::plan::to_restore(args)?;
    let _locked = local::open_data_dir(&data_dir)?;
    let manifest = backup::restore(&args.dir, &master)?;
    println!(
        "restored cluster {} to {} at journal index {}. Mount it as before",
        manifest.cluster,
        data_dir.display(),
        manifest.index
    );
    Ok(())
}

fn restore_master(dir: &Path, file: &Path) -> Result<(), Failure> {
    let config: MasterConfig = config::load(Some(file))?;
    forebay_master::config::validate(&config)?;
    let manifest = backup::restore(dir, &config)?;
    println!(
        "restored cluster {} to {} at journal index {}. Start this master first: \
         forebay master --config {}. Start the others with empty data directories; they join it",
        manifest.cluster,
        config.data_dir.display(),
        manifest.index,
        file.display()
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
