//! `make e2e`: Forebay on a real Kubernetes cluster.

mod scenarios;

use clap::{Parser, builder::PossibleValuesParser};
use comfy_table::{Table, presets};
use forebay_testkit::{
    interrupt::clean_up_on_signals,
    kubernetes::{Kubectl, MANIFESTS, ThrowAway, Trial},
};
use parking_lot::Mutex;
use scenarios::{
    FROM_CLEAR_TEXT, FROM_FIRST_RELEASE, FROM_RELEASE, ON_REQUEST, SCENARIOS, Scenario,
};
use std::{path::PathBuf, process::ExitCode, thread, time::Instant};

/// How many scenarios run at the same time, of those that share the cluster. They wait more than they compute.
const SIDE_BY_SIDE: usize = 3;

/// Puts up a throw-away Kubernetes cluster on this machine (real control plane, kubelets, container runtimes; needs root),
/// installs Forebay from its manifests, runs the scenarios, prints a table, and takes everything down. To be run from the root of
/// the repository.
#[derive(Parser)]
#[command(name = "forebay-e2e")]
struct Args {
    /// Nodes of the cluster
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// Use the cluster of KUBECONFIG; it must have the images forebay:dev, local/minio:1 and local/busybox:1, and a
    /// default StorageClass
    #[arg(long)]
    existing: bool,
    /// Only these scenarios
    #[arg(long, value_name = "NAME", value_parser = PossibleValuesParser::new(SCENARIOS.iter().chain(ON_REQUEST).map(|scenario| scenario.name)))]
    only: Vec<String>,
    /// Only every Nth scenario, starting with the Kth
    #[arg(long, value_name = "K/N", value_parser = parse_part, conflicts_with_all = ["only", "upgrade_from", "release"])]
    part: Option<(usize, usize)>,
    /// Test only the upgrade from a version without certificates, which `scripts/build-revision` has put into DIR
    #[arg(long, value_name = "DIR", conflicts_with_all = ["existing", "only"])]
    upgrade_from: Option<PathBuf>,
    /// Test only the upgrade from the release that `scripts/build-revision` has put into DIR, which is named after its version
    #[arg(long, value_name = "DIR", conflicts_with_all = ["existing", "only", "upgrade_from"])]
    release: Option<PathBuf>,
    /// Where the cluster lies [default: ~/.cache/forebay/cluster]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

fn parse_part(text: &str) -> Result<(usize, usize), &'static str> {
    let numbers = text.split_once('/');
    numbers
        .and_then(|(part, parts)| Some((part.parse().ok()?, parts.parse().ok()?)))
        .filter(|(part, parts)| (1..=*parts).contains(part))
        .ok_or("use two numbers such as 2/6, the first from 1 to the second")
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("forebay-e2e: error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> anyhow::Result<()> {
    let args = Args::parse();
    clean_up_on_signals()?;
    let begun = Instant::now();
    let (kubectl, throw_away) = if args.existing {
        (Kubectl::new(None), None)
    } else {
        let dir = args.dir.map_or_else(ThrowAway::default_dir, Ok)?;
        let cluster = ThrowAway::start(&dir, args.nodes, &[])?;
        println!(
            "cluster of {} nodes after {:.0} s",
            args.nodes,
            begun.elapsed().as_secs_f64()
        );
        (cluster.kubectl(), Some(cluster))
    };
    let earlier = args.upgrade_from.map(|dir| (dir, &[FROM_CLEAR_TEXT][..]));
    let earlier = earlier.or(args.release.map(|dir| {
        let is_first = dir.ends_with("0.1");
        (
            dir,
            if is_first {
                &[FROM_FIRST_RELEASE][..]
            } else {
                &[FROM_RELEASE]
            },
        )
    }));
    let (manifests, scenarios) = match (earlier, &throw_away) {
        (Some((earlier, scenario)), Some(cluster)) => {
            cluster.import(&std::path::absolute(earlier.join("forebay.tar"))?)?;
            (earlier.join(MANIFESTS), scenario)
        }
        _ => (PathBuf::from(MANIFESTS), SCENARIOS),
    };
    let trial = Trial::start(kubectl, throw_away, &manifests.to_string_lossy())?;
    println!(
        "Forebay installed after {:.0} s",
        begun.elapsed().as_secs_f64()
    );

    let is_named = |scenario: &&Scenario| args.only.iter().any(|only| only == scenario.name);
    let (part, parts) = args.part.unwrap_or((1, 1));
    let (together, alone): (Vec<_>, Vec<_>) = scenarios
        .iter()
        .skip(part - 1)
        .step_by(parts)
        .filter(|scenario| args.only.is_empty() || is_named(scenario))
        .chain(ON_REQUEST.iter().filter(is_named))
        .partition(|scenario| scenario.shares);
    let runs = Runs::new(&trial);
    runs.side_by_side(together);
    runs.one_by_one(alone);
    let (table, failed) = runs.finish();
    println!("{table}");
    // The last line, after everything was taken down: what a person looks for.
    drop(trial);
    failed.map_or(Ok(()), Err)
}

/// The scenarios that have run.
struct Runs<'a> {
    trial: &'a Trial,
    done: Mutex<Done>,
}

struct Done {
    table: Table,
    /// The first failure: no scenario starts after it, since what is left would be in its way.
    failed: Option<anyhow::Error>,
}

impl Runs<'_> {
    fn new(trial: &Trial) -> Runs<'_> {
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        table.set_header(["SCENARIO", "MUST BE TRUE", "TOOK", "RESULT"]);
        let failed = None;
        Runs {
            trial,
            done: Mutex::new(Done { table, failed }),
        }
    }

    fn side_by_side(&self, scenarios: Vec<&Scenario>) {
        let queue = Mutex::new(scenarios.into_iter());
        let next = || queue.lock().next();
        thread::scope(|scope| {
            for _ in 0..SIDE_BY_SIDE {
                scope.spawn(|| {
                    while let Some(scenario) = next() {
                        self.run(scenario);
                    }
                });
            }
        });
    }

    fn one_by_one(&self, scenarios: Vec<&Scenario>) {
        for scenario in scenarios {
            self.run(scenario);
        }
    }

    fn run(&self, scenario: &Scenario) {
        if self.done.lock().failed.is_some() {
            return;
        }
        let begun = Instant::now();
        let result = (scenario.run)(self.trial);
        let took = format!("{:.0} s", begun.elapsed().as_secs_f64());
        let mut done = self.done.lock();
        let said = match result {
            Ok(said) => format!("ok: {said}"),
            Err(error) => {
                if done.failed.is_none() {
                    eprintln!("{}", self.trial.describe());
                }
                let said = format!("FAILED: {error:#}");
                let error = error.context(format!("scenario {}", scenario.name));
                done.failed.get_or_insert(error);
                said
            }
        };
        println!("{} {took}: {said}", scenario.name);
        done.table
            .add_row([scenario.name, scenario.claim, &took, &said]);
    }

    fn finish(self) -> (Table, Option<anyhow::Error>) {
        let Done { table, failed } = self.done.into_inner();
        (table, failed)
    }
}
