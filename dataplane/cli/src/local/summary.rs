//! What `forebay local` says about itself when it has started.

use super::{background::LOG, plan::Plan};
use crate::{cluster::shown, output};
use forebay_service::telemetry;
use forebay_types::{MountSpec, mount_option::WRITE};
use std::io::{self, Write as _};

/// Writes to standard error, because scripts expect `ready` as the first line of standard output.
pub(super) fn print(plan: &Plan) {
    for (label, text) in lines(plan) {
        if telemetry::is_json() {
            tracing::info!("{label}: {text}");
        } else {
            // If the reader is gone, it keeps running.
            let _ = writeln!(io::stderr(), "{label:<7} {}", shown(text.as_bytes()));
        }
    }
}

fn lines(plan: &Plan) -> Vec<(&'static str, String)> {
    let sources = plan.mounts.iter().map(|mount| ("source", source(mount)));
    let mut lines: Vec<_> = sources.collect();
    for tier in &plan.tiers {
        let size = output::size(tier.size.0);
        lines.push(("cache", format!("{}, up to {size}", tier.dir.display())));
    }
    let command = match &plan.mount_point {
        Some(dir) => format!("forebay umount {}", quoted(&dir.to_string_lossy())),
        None => format!("kill {}", std::process::id()),
    };
    if plan.background.is_some() {
        lines.push(("log", plan.data_dir.join(LOG).display().to_string()));
        lines.push(("stop", command));
    } else {
        lines.push(("stop", format!("Ctrl-C, or {command}")));
    }
    lines
}

fn source(mount: &MountSpec) -> String {
    let access = match mount.options.get(WRITE) {
        Some(mode) if mount.is_writable() => format!("writable (write={mode})"),
        _ if mount.is_scratch() => "writable".to_owned(),
        _ => "read-only".to_owned(),
    };
    match mount.path.as_str() {
        "/" => format!("{}, {access}", mount.uri),
        path => format!("{} at {path}, {access}", mount.uri),
    }
}

/// A word as a shell takes it.
fn quoted(word: &str) -> String {
    if word
        .chars()
        .all(|c| c.is_alphanumeric() || "/._-+".contains(c))
    {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}
