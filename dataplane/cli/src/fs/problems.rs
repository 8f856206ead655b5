//! `forebay fs problems`.

use super::unsent::FailedUploads;
use crate::{
    cluster::{Target, shown},
    failure::Failure,
    output,
};
use forebay_proto::v1::{ProblemsRequest, ProblemsResponse, UnsentFile};
use forebay_rpc::Dialer;
use forebay_types::Address;

pub(crate) async fn run(
    dialer: &Dialer,
    target: &Target,
    limit: u64,
    json: bool,
) -> Result<(), Failure> {
    let answer = target
        .master
        .retrying("problems", || {
            let mut admin = target.master.admin();
            async move { admin.problems(ProblemsRequest { limit }).await }
        })
        .await?
        .into_inner();
    let FailedUploads {
        mut files,
        complete,
        ..
    } = FailedUploads::list(dialer, target).await?;
    let total = files.len() as u64;
    files.truncate(limit as usize);
    if json {
        print_json(&files, &answer);
        return complete;
    }
    for path in &answer.throttled {
        println!("{path}: {THROTTLED}");
    }
    if total > 0 {
        print_files(&files, total);
    }
    if answer.total > 0 {
        if total > 0 {
            println!();
        }
        print_keys(&answer);
    } else if total == 0 && complete.is_ok() && answer.throttled.is_empty() {
        println!("no failed uploads, and no problems found in the directories listed so far");
    }
    complete
}

const THROTTLED: &str = "the store asks to slow down, and reads wait: lower the option connections, or raise the limits of the store";

fn state(file: &UnsentFile) -> &'static str {
    if file.id.is_some() {
        "unsent"
    } else {
        "retrying"
    }
}

fn print_json(files: &[(Address, UnsentFile)], keys: &ProblemsResponse) {
    for path in &keys.throttled {
        let line = serde_json::json!({ "path": path, "state": "throttled", "reason": THROTTLED });
        println!("{line}");
    }
    for (worker, file) in files {
        let line = serde_json::json!({
            "path": shown(&file.path), "state": state(file), "size": file.size,
            "since_ns": file.since_ns, "reason": file.reason,
            "worker": worker.to_string(), "local_path": shown(&file.local_path),
        });
        println!("{line}");
    }
    for p in &keys.problems {
        let line = serde_json::json!({
            "mount": p.mount, "key": shown(&p.key), "reason": p.reason,
        });
        println!("{line}");
    }
}

fn print_files(files: &[(Address, UnsentFile)], total: u64) {
    let mut table = output::table(&["FILE", "SIZE", "STATE", "SINCE", "REASON"], &[1]);
    for (_, file) in files {
        table.add_row([
            shown(&file.path),
            output::size(file.size),
            state(file).to_owned(),
            output::time(file.since_ns),
            shown(file.reason.as_bytes()),
        ]);
    }
    output::print(&table);
    print_rest(files.len(), total);
    if files.iter().any(|(_, file)| file.id.is_some()) {
        println!(
            "\nunsent files are kept until you use 'forebay fs retry' or 'forebay fs discard'"
        );
    }
}

fn print_keys(keys: &ProblemsResponse) {
    let mut table = output::table(&["MOUNT", "KEY", "REASON"], &[]);
    for p in &keys.problems {
        table.add_row([&p.mount, &shown(&p.key), &p.reason]);
    }
    output::print(&table);
    print_rest(keys.problems.len(), keys.total);
}

fn print_rest(printed: usize, total: u64) {
    if let rest @ 1.. = total.saturating_sub(printed as u64) {
        println!("… and {rest} more: use --limit to see them");
    }
}
