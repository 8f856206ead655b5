//! Runs scenarios, and reports their results.

use crate::scenarios::Scenario;
use anyhow::ensure;
use comfy_table::{Table, presets};
use forebay_testkit::kubernetes::Trial;
use parking_lot::Mutex;
use std::{thread, time::Instant};

/// How many scenarios run at the same time, of those that share the cluster. They wait more than they compute.
const SIDE_BY_SIDE: usize = 3;

/// The scenarios that have run.
#[derive(Default)]
pub(crate) struct Runs {
    rows: Mutex<Vec<[String; 4]>>,
    failed: Mutex<Vec<&'static str>>,
}

impl Runs {
    /// Returns whether all have passed.
    pub(crate) fn side_by_side(&self, trial: &Trial, scenarios: Vec<&Scenario>) -> bool {
        let failed = self.failed.lock().len();
        let queue = Mutex::new(scenarios.into_iter());
        let next = || queue.lock().next();
        thread::scope(|scope| {
            for _ in 0..SIDE_BY_SIDE {
                scope.spawn(|| {
                    while let Some(scenario) = next() {
                        self.run(trial, scenario);
                    }
                });
            }
        });
        self.failed.lock().len() == failed
    }

    fn run(&self, trial: &Trial, scenario: &Scenario) {
        let started = Instant::now();
        let result = (scenario.run)(trial);
        let took = format!("{} s", started.elapsed().as_secs());
        let result = match result {
            Ok(measured) => format!("ok: {measured}"),
            Err(error) => {
                eprintln!("{}", trial.describe());
                self.failed.lock().push(scenario.name);
                format!("FAILED: {error:#}")
            }
        };
        println!("{} {took}: {result}", scenario.name);
        let [name, claim] = [scenario.name, scenario.claim].map(str::to_owned);
        self.rows.lock().push([name, claim, took, result]);
    }

    /// Prints all results. The error names every scenario that has failed.
    pub(crate) fn report(self) -> anyhow::Result<()> {
        let (rows, failed) = (self.rows.into_inner(), self.failed.into_inner());
        let passed = rows.len() - failed.len();
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        table.set_header(["SCENARIO", "MUST BE TRUE", "TOOK", "RESULT"]);
        table.add_rows(rows);
        println!("{table}\n{passed} passed, {} failed", failed.len());
        ensure!(failed.is_empty(), "failed scenarios: {}", failed.join(", "));
        Ok(())
    }
}
