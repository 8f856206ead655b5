//! The tutorial for Kubernetes, as it is written.
//!
//! A command is an indented line that starts with `$`. The indented lines below it are its output, in which `…` stands for
//! any text.

use anyhow::ensure;
use forebay_testkit::kubernetes::Trial;
use std::{fs, path::Path};

const PAGE: &str = "docs/start/kubernetes.md";
const INDENT: &str = "    ";
/// The images that `examples/bucket` names.
const MINIO: &str = "minio/minio:RELEASE.2025-09-07T16-13-09Z";
const PYTHON: &str = "python:3.15-slim";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    if let Some(cluster) = &trial.throw_away {
        cluster.python(PYTHON)?;
        cluster.program(MINIO, &Path::new(&cluster.setting("BIN")?).join("minio"))?;
    }
    let page = fs::read_to_string(PAGE)?;
    let steps: Vec<_> = page.split("\n    $ kubectl ").skip(1).collect();
    ensure!(
        steps.len() == page.matches("\n    $ ").count(),
        "{PAGE} has commands other than kubectl"
    );
    let mut wrong = Vec::new();
    for step in &steps {
        let mut lines = step.lines();
        let command = lines.next().unwrap_or_default().replace('\'', "");
        let shown: Vec<_> = lines.take_while(|line| line.starts_with(INDENT)).collect();
        let printed = trial.kubectl.run(&command.split(' ').collect::<Vec<_>>())?;
        if !fits(&shown.join("\n"), &printed) {
            wrong.push(format!("`kubectl {command}` prints:\n{printed}"));
        }
    }
    ensure!(wrong.is_empty(), "{PAGE}: {}", wrong.join("\n"));
    Ok(format!("{} commands", steps.len()))
}

/// Whether a page shows what was printed, apart from the layout.
fn fits(shown: &str, printed: &str) -> bool {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let printed = words(printed);
    let parts: Vec<_> = shown.split('…').map(words).collect();
    let rest = parts.iter().try_fold(printed.as_str(), |rest, part| {
        Some(rest.split_once(part.as_str())?.1)
    });
    rest.is_some() && printed.starts_with(&parts[0]) && printed.ends_with(&parts[parts.len() - 1])
}
