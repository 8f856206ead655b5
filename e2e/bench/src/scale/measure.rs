//! Starts a master on a tree, and measures it through its calls.

use super::{Builder, Tree, tree};
use anyhow::{Context as _, ensure};
use forebay_client::Master;
use forebay_proto::v1::{LookupRequest, ReadDirRequest};
use forebay_rpc::Dialer;
use forebay_testkit::{
    disk::{can_drop_caches, drop_caches},
    port,
    process::{Forebay, Running},
};
use forebay_types::{Addresses, Ino};
use futures::future::try_join_all;
use std::{
    cell::Cell,
    fs::{self, File},
    io,
    path::Path,
    time::{Duration, Instant},
};
use walkdir::WalkDir;

/// Lookups at a time: as `forebay bench meta` has.
const IN_FLIGHT: usize = 32;
/// Files that are in the inode cache for certain.
const FEW: u64 = 100_000;

/// What was measured, and the figure.
pub type Figures = Vec<(&'static str, String)>;

pub struct Plan<'a> {
    pub tree: Tree,
    /// The inodes of its directories, which clients know.
    pub directories: &'a [Ino],
    pub budget_mib: u64,
    /// Of each rate.
    pub time: Duration,
    pub has_follower: bool,
}

struct Client<'a> {
    master: Master,
    plan: &'a Plan<'a>,
    drawn: Cell<u64>,
}

impl Client<'_> {
    fn draw(&self, among: u64) -> u64 {
        self.drawn.update(|n| n + 1);
        tree::mixed(self.drawn.get()) % among
    }

    async fn lookup(&self, among: u64) -> anyhow::Result<u64> {
        let (_, directory, name) = Tree::place(self.draw(among));
        let request = LookupRequest {
            parent: self.plan.directories[directory as usize].0,
            name: name.into_bytes(),
            whole: false,
            strictly: false,
        };
        let master = &self.master;
        let ask = || {
            let (calls, request) = (master.calls(), request.clone());
            async move { calls.lookup(request).await }
        };
        ensure!(
            self.master.retrying("lookup", ask).await?.attr.is_some(),
            "a file is missing"
        );
        Ok(1)
    }

    async fn list(&self) -> anyhow::Result<u64> {
        let request = ReadDirRequest {
            ino: self.plan.directories[self.draw(self.plan.tree.directories()) as usize].0,
            with_tags: true,
            ..ReadDirRequest::default()
        };
        let (mut stream, mut names) = (
            self.master.metadata().read_dir(request).await?.into_inner(),
            0,
        );
        while let Some(message) = stream.message().await? {
            names += message.entries.len() as u64;
        }
        Ok(names)
    }

    /// What the calls count per second, after a warm-up of half the time.
    async fn rate(
        &self,
        at_once: usize,
        call: impl AsyncFn() -> anyhow::Result<u64>,
    ) -> anyhow::Result<f64> {
        let mut rate = 0.0;
        for time in [self.plan.time / 2, self.plan.time] {
            let begun = Instant::now();
            let caller = async |_| {
                let mut sum = 0;
                while begun.elapsed() < time {
                    sum += call().await?;
                }
                anyhow::Ok(sum)
            };
            rate = try_join_all((0..at_once).map(caller))
                .await?
                .iter()
                .sum::<u64>() as f64
                / begun.elapsed().as_secs_f64();
        }
        Ok(rate)
    }
}

fn start(dir: &Path, address: &str, budget_mib: u64, more: &str) -> anyhow::Result<Running> {
    let config = dir.with_extension("toml");
    fs::write(
        &config,
        format!(
            "data_dir = {:?}\nlisten = \"{address}\"\nmemory = \"{budget_mib}MiB\"\n{more}",
            dir.display()
        ),
    )?;
    Forebay::new("master")?.arg("--config").arg(config).spawn()
}

/// Works in the empty directory `dir`.
pub async fn measure(builder: &Builder, plan: &Plan<'_>, dir: &Path) -> anyhow::Result<Figures> {
    let (address, data, files) = (
        port::reserve()?.to_string(),
        dir.join("leader"),
        plan.tree.files(),
    );
    builder.install(&data, &address)?;
    let tables: Vec<_> = WalkDir::new(&data)
        .into_iter()
        .flatten()
        .filter(|it| it.path().extension().is_some_and(|it| it == "sst"))
        .collect();
    let bytes: u64 = tables
        .iter()
        .filter_map(|it| it.metadata().ok())
        .map(|it| it.len())
        .sum();
    if can_drop_caches() {
        drop_caches()?;
    } else {
        eprintln!("not root: the page cache is never cold");
    }
    let begun = Instant::now();
    let mut leader = start(&data, &address, plan.budget_mib, "")?;
    leader.line(Duration::from_mins(5))?;
    let client = Client {
        master: Master::new(
            &Dialer::new(),
            address.parse::<Addresses>().map_err(anyhow::Error::msg)?,
        ),
        plan,
        drawn: Cell::new(0),
    };
    client.lookup(files).await?;
    let first = begun.elapsed();
    let cold = client
        .rate(IN_FLIGHT, async || client.lookup(files).await)
        .await?;
    for mut table in tables.iter().filter_map(|it| File::open(it.path()).ok()) {
        io::copy(&mut table, &mut io::sink())?;
    }
    let everywhere = client
        .rate(IN_FLIGHT, async || client.lookup(files).await)
        .await?;
    let cached = client
        .rate(IN_FLIGHT, async || client.lookup(FEW).await)
        .await?;
    let listed = client.rate(4, async || client.list().await).await?;
    let duration = format!("--duration={}s", plan.time.as_secs());
    let created: serde_json::Value = Forebay::new("bench")?
        .args([
            "meta",
            "--operations=create",
            "--json",
            "--keep",
            &duration,
            "--master",
            &address,
        ])
        .output()?
        .parse()?;
    let caught_up = plan
        .has_follower
        .then(|| catch_up(&dir.join("follower"), &address, plan.budget_mib))
        .transpose()?;
    Ok(vec![
        (
            "bytes per file on disk",
            format!("{:.0}", bytes as f64 / files as f64),
        ),
        (
            "start to the first answer, s",
            format!("{:.2}", first.as_secs_f64()),
        ),
        ("lookups/s in the inode cache", format!("{cached:.0}")),
        (
            "lookups/s in all files, tables read before",
            format!("{everywhere:.0}"),
        ),
        ("their ratio", format!("{:.2}", everywhere / cached)),
        (
            "lookups/s in all files, after a cold start",
            format!("{cold:.0}"),
        ),
        ("names listed/s", format!("{listed:.0}")),
        (
            "creates/s",
            format!(
                "{:.0}",
                created["per_second"]
                    .as_f64()
                    .context("no rate of creates")?
            ),
        ),
        ("peak memory, MiB", (leader.memory()?.1 >> 20).to_string()),
        (
            "a new follower votes after, s",
            caught_up.map_or("–".to_owned(), |took| {
                format!("{:.0}", took.as_secs_f64())
            }),
        ),
    ])
}

fn catch_up(dir: &Path, leader: &str, budget_mib: u64) -> anyhow::Result<Duration> {
    let (address, begun) = (port::reserve()?.to_string(), Instant::now());
    let mut follower = start(
        dir,
        &address,
        budget_mib,
        &format!("id = 2\njoin = [\"{leader}\"]\n"),
    )?;
    follower.line(Duration::from_mins(1))?;
    Forebay::new("quorum")?
        .args(["add", &address, "--master", leader])
        .output()?;
    Ok(begun.elapsed())
}
