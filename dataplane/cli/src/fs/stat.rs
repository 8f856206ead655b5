//! `forebay fs stat`.

use super::location::replicas;
use crate::{cluster::Target, failure::Failure, output};
use forebay_types::{FileKind, SCRATCH_PREFIX};

pub(crate) async fn run(target: &Target, json: bool) -> Result<(), Failure> {
    let found = target.resolve().await?;
    let attr = found.attr;
    let location = match attr.kind {
        FileKind::Directory => None,
        FileKind::File => Some(replicas(target).await?),
    };
    let file = location.as_ref().and_then(|l| l.file.clone());
    let fingerprint = file.as_ref().and_then(|f| f.fingerprint.clone());
    let cached = location
        .as_ref()
        .and_then(|l| l.replicas.iter().map(|r| r.cached_bytes).max())
        .unwrap_or(0);
    if json {
        let value = serde_json::json!({
            "path": target.shown(),
            "kind": output::kind(attr.kind),
            "inode": attr.ino.0,
            "parent": found.parent.0,
            "version": attr.version.0,
            "size": attr.size,
            "mtime_ns": attr.mtime_ns,
            "mode": attr.mode,
            "mount": file.as_ref().map(|f| f.mount),
            "key": file.as_ref().map(|f| crate::cluster::shown(&f.key)),
            "etag": fingerprint.map(|f| f.etag),
            "cached_bytes": location.as_ref().map(|_| cached),
        });
        println!("{value}");
        return Ok(());
    }
    let mut rows = vec![
        ("path", target.shown()),
        ("kind", output::kind(attr.kind).to_owned()),
        ("inode", attr.ino.to_string()),
        ("modified", output::time(attr.mtime_ns)),
    ];
    if let (Some(file), Some(fingerprint)) = (file, fingerprint) {
        rows.push((
            "size",
            format!("{} ({} bytes)", output::size(attr.size), attr.size),
        ));
        rows.push(("version", attr.version.to_string()));
        if file.key == SCRATCH_PREFIX {
            rows.push(("key", "none: only workers have the file".to_owned()));
        } else {
            rows.push(("key", crate::cluster::shown(&file.key)));
            rows.push(("etag", fingerprint.etag));
        }
        rows.push((
            "cached",
            format!(
                "{} ({})",
                output::size(cached),
                output::percent(cached, attr.size)
            ),
        ));
    }
    for (name, value) in rows {
        println!("{name:<10}{value}");
    }
    Ok(())
}
