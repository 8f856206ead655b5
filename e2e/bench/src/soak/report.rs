//! What a run came to, for people and as JSON.

use super::{
    fault::Kind,
    ledger::Written,
    resources::Resources,
    scene::{Broken, Promise},
    tally::{Action, Concerned, Count, Tally, errno_name},
};
use comfy_table::CellAlignment;
use forebay_testkit::report::markdown_table;
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Duration};

/// What a run came to.
#[derive(Clone, Debug)]
pub struct Report {
    /// It decides the faults, and what readers and writers try.
    pub seed: u64,
    /// All of it.
    pub took: Duration,
    pub(super) faults: BTreeMap<Kind, u64>,
    pub(super) tally: Tally,
    pub(super) written: Written,
    pub(super) start: Resources,
    pub(super) end: Resources,
    pub(super) broken: BTreeMap<Promise, Broken>,
}

impl Report {
    /// Whether every promise was kept.
    pub fn is_clean(&self) -> bool {
        self.broken.is_empty()
    }

    /// The promises that were broken, each with its first cases.
    pub fn violations(&self) -> Vec<String> {
        let all = self.broken.iter();
        let lines = all.flat_map(|(promise, broken)| {
            let name = promise.broken();
            let lines = broken.described.iter();
            lines.map(move |line| format!("{name}: {line}"))
        });
        lines.collect()
    }

    /// One JSON object; durations in milliseconds.
    pub fn json(&self) -> Value {
        let count = |name: &str, count: &Count| {
            json!({
                "name": name,
                "done": count.done,
                "failed": count.failed,
                "longest_ms": ms(count.longest),
            })
        };
        let actions = self.tally.actions.iter();
        let actions: Vec<Value> = actions.map(|(a, c)| count(a.name(), c)).collect();
        let faults = self.faults.iter().map(|(kind, times)| {
            let concerned = self.tally.faults.get(kind).copied().unwrap_or_default();
            json!({
                "fault": kind,
                "times": times,
                "concerned": count("actions", &concerned),
            })
        });
        let errors = self
            .tally
            .errors
            .iter()
            .map(|(errno, n)| (errno_name(*errno), json!(n)));
        let cold = |concerned| {
            let at = |percent| self.tally.cold(concerned, percent).map(ms);
            json!({ "p50_ms": at(50), "p99_ms": at(99), "max_ms": at(100) })
        };
        let resources = |of: &Resources| {
            let processes = of.processes.iter().map(|(name, held)| {
                let held = json!({ "descriptors": held.descriptors, "memory": held.memory });
                ((*name).to_owned(), held)
            });
            json!({
                "processes": processes.collect::<serde_json::Map<_, _>>(),
                "workers_disk": of.workers_disk,
                "masters_disk": of.masters_disk,
                "unnamed_files": of.unnamed,
            })
        };
        let broken = self.broken.iter().map(|(promise, broken)| {
            json!({ "what": promise.broken(), "times": broken.times, "first": broken.described })
        });
        json!({
            "seed": self.seed,
            "seconds": self.took.as_secs_f64(),
            "actions": actions,
            "written": self.written,
            "faults": faults.collect::<Vec<_>>(),
            "errors": errors.collect::<serde_json::Map<_, _>>(),
            "cold_reads": {
                "without_faults": cold(Concerned::Nobody),
                "faults_of_others": cold(Concerned::Others),
                "own_faults": cold(Concerned::Volume),
            },
            "start": resources(&self.start),
            "end": resources(&self.end),
            "violations": broken.collect::<Vec<_>>(),
        })
    }

    /// Prints all for people.
    pub fn print(&self) {
        let mut rows = vec![row(["ACTION", "DONE", "FAILED", "LONGEST"])];
        let counts = |name: &str, count: &Count| {
            let figures = [
                count.done.to_string(),
                count.failed.to_string(),
                seconds(count.longest),
            ];
            let mut row = vec![name.to_owned()];
            row.extend(figures);
            row
        };
        for action in Action::ALL {
            if let Some(count) = self.tally.actions.get(&action) {
                rows.push(counts(action.name(), count));
            }
        }
        print(rows);
        let mut rows = vec![row([
            "FAULT",
            "ACTIONS CONCERNED",
            "FAILED",
            "LONGEST",
            "TIMES",
        ])];
        for (kind, times) in &self.faults {
            let concerned = self.tally.faults.get(kind).copied().unwrap_or_default();
            let mut row = counts(kind.name(), &concerned);
            row.push(times.to_string());
            rows.push(row);
        }
        print(rows);
        let mut rows = vec![row(["COLD READ", "P50", "P99", "MAX"])];
        let of = [
            (Concerned::Nobody, "without faults"),
            (Concerned::Others, "with faults of others"),
            (Concerned::Volume, "with faults of its own"),
        ];
        for (concerned, name) in of {
            let mut row = vec![name.to_owned()];
            let at = |percent| self.tally.cold(concerned, percent);
            row.extend(
                [50, 99, 100].map(|p| at(p).map_or("-".to_owned(), |t| format!("{} ms", ms(t)))),
            );
            rows.push(row);
        }
        print(rows);
        let mut rows = vec![row(["HELD", "START", "END"])];
        for (name, end) in &self.end.processes {
            let start = self.start.processes.get(name).copied().unwrap_or_default();
            let (before, now) = (start.descriptors, end.descriptors);
            rows.push(vec![
                format!("descriptors of {name}"),
                before.to_string(),
                now.to_string(),
            ]);
            let mib = [start.memory, end.memory].map(|bytes| format!("{} MiB", bytes >> 20));
            let [before, now] = mib;
            rows.push(vec![format!("memory of {name}"), before, now]);
        }
        let mut disks = |name: &str, of: fn(&Resources) -> u64| {
            let [before, now] = [&self.start, &self.end].map(|at| format!("{} MiB", of(at) >> 20));
            rows.push(vec![name.to_owned(), before, now]);
        };
        disks("disks of workers", |at| at.workers_disk);
        disks("disks of masters", |at| at.masters_disk);
        let [before, now] = [&self.start, &self.end].map(|of| of.unnamed.to_string());
        rows.push(vec!["removed files still open".to_owned(), before, now]);
        print(rows);
        let errors = self
            .tally
            .errors
            .iter()
            .map(|(errno, times)| format!("{} {times}", errno_name(*errno)));
        let errors = errors.collect::<Vec<_>>().join(", ");
        println!(
            "errors: {}",
            if errors.is_empty() { "none" } else { &errors }
        );
        let Written {
            files,
            bytes,
            failed,
            reappeared,
            conflicts,
        } = &self.written;
        println!(
            "written: {files} files ({} MiB) verified, {reappeared} reappeared, {conflicts} conflict copies",
            bytes >> 20
        );
        for (errno, files) in failed {
            println!("not verified: {files} files, after {errno}");
        }
        for (promise, broken) in &self.broken {
            println!(
                "\n{}, {} times:",
                promise.broken().to_uppercase(),
                broken.times
            );
            for line in &broken.described {
                println!("  {line}");
            }
        }
        if !self.is_clean() {
            println!("\nagain: --seed {}", self.seed);
        }
    }
}

fn ms(duration: Duration) -> u64 {
    duration.as_millis() as u64
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

fn row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(str::to_owned).to_vec()
}

/// Prints an aligned table whose first row is its head, and an empty line.
fn print(rows: Vec<Vec<String>>) {
    let mut rows = rows.into_iter();
    let mut table = markdown_table(rows.next().unwrap_or_default());
    for row in rows {
        table.add_row(row);
    }
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    println!("{table}\n");
}
