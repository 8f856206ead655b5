//! One large file on every worker, when the store and each worker send at the same limited speed.

use super::tree_model;
use crate::benchmark::{
    Row, Scale,
    stage::{BUCKET, Stage},
    table::Unit,
};
use anyhow::{bail, ensure};
use forebay_client::Master;
use forebay_proto::v1;
use forebay_rpc::Dialer;
use forebay_testkit::{
    cache_nodes::{CacheNodes, Hardware},
    link::Link,
};
use std::time::{Duration, Instant};

const WORKERS: usize = 16;
const SIMULATED: usize = 500;
/// Slow enough that a small machine can be all the workers.
const BYTES_PER_S: u64 = 16 << 20;
const LIMIT: Duration = Duration::from_mins(10);

pub(in crate::benchmark) fn run(scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    let size = (scale.large / 4).max(16 << 20);
    say("broadcast: one transfer");
    let (one, _) = transfer(1, size)?;
    say("broadcast: all workers");
    let (all, sent) = transfer(WORKERS, size)?;
    say("broadcast: simulation");
    let mut cases = vec![(
        format!("{} MiB to {WORKERS} workers", size >> 20),
        all / one,
        sent,
    )];
    for killed in [0, SIMULATED / 20] {
        let model = tree_model::simulate(SIMULATED, killed);
        let size = tree_model::EXTENTS;
        let case = format!("{size} GiB to {SIMULATED} simulated workers, {killed} killed");
        cases.push((case, model.transfers, model.sent));
    }
    let rows = cases.into_iter().flat_map(|(case, transfers, sent)| {
        let time = format!("{case}, against one transfer");
        let store = format!("{case}: sent by the store");
        [
            Row::bound("broadcast", &time, Unit::Times, transfers, 3.0),
            Row::bound("broadcast", &store, Unit::Percent, 100.0 * sent, 105.0),
        ]
    });
    Ok(rows.collect())
}

/// The seconds until all workers have a file, and how often the store has sent it.
fn transfer(workers: usize, size: u64) -> anyhow::Result<(f64, f64)> {
    let mut stage = Stage::new(workers as u64 * size)?;
    stage.server.fill(BUCKET, "model/", 1, 0, size)?;
    let server = stage
        .server
        .endpoint
        .trim_start_matches("http://")
        .parse()?;
    let link = Link::start(server, BYTES_PER_S)?;
    let endpoint = format!("http://{}", link.address);
    let store = (endpoint.as_str(), &stage.server.credentials);
    let mut cache = CacheNodes::start(stage.scratch.path(), store, BUCKET, &[])?;
    let hardware = Hardware {
        link: Some(BYTES_PER_S),
        is_headless: true,
        ..Hardware::disk(4 * size)
    };
    cache.join(workers, &hardware)?;
    let took = tokio::runtime::Runtime::new()?.block_on(warm_up(&cache.master))?;
    for node in &cache.nodes {
        let cached = node.metric("tier_used_bytes");
        ensure!(
            cached == size,
            "{} has {cached} of {size} bytes",
            node.address
        );
    }
    Ok((
        took.as_secs_f64(),
        stage.server.stats()?.bytes as f64 / size as f64,
    ))
}

async fn warm_up(master: &str) -> anyhow::Result<Duration> {
    let addresses: forebay_types::Addresses = master.parse().map_err(anyhow::Error::msg)?;
    let mut admin = Master::new(&Dialer::new(), addresses).admin();
    let request = v1::StartWarmupRequest {
        wait_for: bytes::Bytes::new(),
        name: "model".to_owned(),
        run: "1".to_owned(),
        spec: Some(v1::WarmupSpec {
            path: "/model".into(),
            ..v1::WarmupSpec::default()
        }),
    };
    let begun = Instant::now();
    admin.start_warmup(request).await?;
    while begun.elapsed() < LIMIT {
        let jobs = admin.jobs(v1::JobsRequest {}).await?;
        if jobs
            .get_ref()
            .jobs
            .iter()
            .any(|job| job.state() == v1::job::State::Done)
        {
            return Ok(begun.elapsed());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    bail!("the warm-up did not end in {LIMIT:?}")
}
