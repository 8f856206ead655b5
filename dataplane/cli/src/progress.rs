//! Shows the progress of a job: as a bar on a terminal, and as plain lines elsewhere.

use crate::{cluster::shown, output};
use forebay_proto::v1::JobProgress;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::{
    io::IsTerminal,
    time::{Duration, Instant},
};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// Further failures are only counted.
const MAX_FAILURES_SHOWN: u64 = 20;

pub(crate) struct View {
    bar: Option<ProgressBar>,
    json: bool,
    last_line: Instant,
    failures: u64,
}

impl View {
    pub(crate) fn new(json: bool) -> View {
        let bar = (!json && std::io::stderr().is_terminal()).then(|| {
            let bar = ProgressBar::with_draw_target(Some(0), ProgressDrawTarget::stderr_with_hz(8));
            bar.set_style(
                ProgressStyle::with_template(
                    "{msg} [{bar:30}] {bytes}/{total_bytes} {binary_bytes_per_sec} ETA {eta}",
                )
                .expect("the template is a constant that a test has run")
                .progress_chars("=> "),
            );
            bar
        });
        View {
            bar,
            json,
            last_line: Instant::now(),
            failures: 0,
        }
    }

    pub(crate) fn show(&mut self, update: &JobProgress, took: Duration) {
        for failure in &update.failures {
            self.failures += 1;
            if self.failures > MAX_FAILURES_SHOWN && !self.json {
                continue;
            }
            let line = if self.json {
                serde_json::json!({ "failed": shown(&failure.path), "reason": failure.reason })
                    .to_string()
            } else {
                format!("failed: {}: {}", shown(&failure.path), failure.reason)
            };
            match &self.bar {
                Some(bar) => bar.println(line),
                None if self.json => println!("{line}"),
                None => eprintln!("{line}"),
            }
        }
        // The total grows while the tree is still being listed.
        let more = if update.listed { "" } else { "+" };
        if let Some(bar) = &self.bar {
            bar.set_length(update.bytes_total);
            bar.set_position(update.bytes_done);
            bar.set_message(format!(
                "{}/{}{more} files",
                update.files_done, update.files_total
            ));
        } else if !self.json && self.last_line.elapsed() >= PROGRESS_INTERVAL {
            self.last_line = Instant::now();
            eprintln!(
                "{}/{}{more} files, {}/{}{more}, {}/s",
                update.files_done,
                update.files_total,
                output::size(update.bytes_done),
                output::size(update.bytes_total),
                output::size((update.bytes_done as f64 / took.as_secs_f64().max(1e-3)) as u64),
            );
        }
    }

    pub(crate) fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_template_is_valid() {
        let view = ProgressStyle::with_template(
            "{msg} [{bar:30}] {bytes}/{total_bytes} {binary_bytes_per_sec} ETA {eta}",
        );
        assert!(view.is_ok());
    }
}
