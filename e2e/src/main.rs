//! `make e2e`: Forebay on a real Kubernetes cluster.

mod runs;
mod scenarios;

use clap::{Parser, builder::PossibleValuesParser};
use forebay_testkit::{
    interrupt::clean_up_on_signals,
    kubernetes::{Kubectl, MANIFESTS, ThrowAway, Trial},
};
use runs::Runs;
use scenarios::{
    FROM_BELOW_FLOOR, FROM_FIRST_RELEASE, FROM_RELEASE, ON_REQUEST, SCENARIOS, Scenario,
};
use std::{iter, path::PathBuf, process::ExitCode, time::Instant};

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
    /// Test only the upgrade from the release that `scripts/build-revision` has put into DIR, which is named after its version
    #[arg(long, value_name = "DIR", conflicts_with_all = ["existing", "only"])]
    release: Option<PathBuf>,
    /// Where the cluster lies [default: ~/.cache/forebay/cluster]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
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
    let (together, alone): (Vec<_>, Vec<_>) = args.scenarios().partition(|it| it.shares);
    let groups = iter::once(together).chain(alone.into_iter().map(|scenario| vec![scenario]));
    let runs = Runs::default();
    let ran = args.run(groups.filter(|group| !group.is_empty()), &runs);
    // Last, after everything was taken down: what a person looks for.
    let passed = runs.report();
    ran.and(passed)
}

impl Args {
    fn scenarios(&self) -> impl Iterator<Item = &'static Scenario> {
        let all: &'static [Scenario] = match &self.release {
            Some(dir) if dir.ends_with("0.1") => &[FROM_FIRST_RELEASE],
            Some(dir) if dir.ends_with("0.4") => &[FROM_BELOW_FLOOR],
            Some(_) => &[FROM_RELEASE],
            None => SCENARIOS,
        };
        let is_named = move |scenario: &&Scenario| self.only.iter().any(|it| it == scenario.name);
        all.iter()
            .filter(move |scenario| self.only.is_empty() || is_named(scenario))
            .chain(ON_REQUEST.iter().filter(is_named))
    }

    /// Runs one group after the other. Fails only if no cluster can be started.
    fn run(
        &self,
        groups: impl Iterator<Item = Vec<&'static Scenario>>,
        runs: &Runs,
    ) -> anyhow::Result<()> {
        let mut clean = None;
        for group in groups {
            let trial = clean.take().map_or_else(|| self.install(), Ok)?;
            // What a failed scenario leaves would be in the way of the next, which therefore gets a new cluster.
            if runs.side_by_side(&trial, group) || self.existing {
                clean = Some(trial);
            }
        }
        Ok(())
    }

    /// Forebay on a cluster.
    fn install(&self) -> anyhow::Result<Trial> {
        if self.existing {
            return Trial::start(Kubectl::new(None), None, MANIFESTS);
        }
        let started = Instant::now();
        let dir = self.dir.clone().map_or_else(ThrowAway::default_dir, Ok)?;
        let cluster = ThrowAway::start(&dir, self.nodes, &[])?;
        let seconds = || started.elapsed().as_secs();
        println!("cluster of {} nodes after {} s", self.nodes, seconds());
        let mut manifests = PathBuf::from(MANIFESTS);
        if let Some(earlier) = &self.release {
            cluster.import(&std::path::absolute(earlier.join("forebay.tar"))?)?;
            manifests = earlier.join(MANIFESTS);
        }
        let trial = Trial::start(
            cluster.kubectl(),
            Some(cluster),
            &manifests.to_string_lossy(),
        )?;
        println!("Forebay installed after {} s", seconds());
        Ok(trial)
    }
}
