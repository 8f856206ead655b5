//! A run: a time without faults, the schedule, and a look at everything when all is calm again.

use super::{
    fault::{Fault, Kind, Planned, schedule},
    history::{Time, length},
    ledger::{Ledger, Written},
    place::{Dataset, Volume},
    reader::{Habit, Reader},
    report::Report,
    resources::Resources,
    scene::{Promise, Scene},
    stage::Stage,
    store::Store,
    tally::seconds,
};
use anyhow::{Context, ensure};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    path::Path,
    sync::{Arc, atomic::AtomicU64},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// Without faults, to see how fast everything is.
const CALM: Duration = Duration::from_secs(15);
/// Until everything must be as it was, once the last fault has been lifted.
const SETTLE: Duration = Duration::from_secs(12);
/// Until processes that were ended serve again.
const RECOVERY: Duration = Duration::from_mins(1);
/// How long readers may go on with what they are at when they should end.
const LAST: Duration = Duration::from_secs(90);
/// Until what nobody uses any more has been given back.
const RETURN: Duration = Duration::from_secs(20);

/// How long, and what.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Readers run this long; starting and the last look come on top.
    pub seconds: u64,
    /// Decides the faults, and what readers and writers try.
    pub seed: u64,
    /// Only faults of these kinds; none: all.
    pub only: Vec<Kind>,
}

/// Everything below `dir`, for as long as `plan` says. `say` hears of every fault. An error means that the
/// run could not go on; what is wrong with Forebay is in the report.
///
/// The processes end with the calling thread.
pub fn run(dir: &Path, plan: &Plan, say: &dyn Fn(&str)) -> anyhow::Result<Report> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let mut rng = SmallRng::seed_from_u64(plan.seed);
    let scene = Arc::new(Scene::new());
    let numbers = Arc::new(AtomicU64::new(1));
    let stores = Dataset::all().map(|dataset| Store::start(&scene, dataset, &numbers));
    let stores = stores.collect::<anyhow::Result<Vec<_>>>()?;
    let mut stage = Stage::set(dir, stores, runtime.handle().clone())?;
    say("all volumes are mounted");
    read_all(&scene, &stage, &mut rng)?;
    let start = Resources::of(&stage);

    let begun = scene.now();
    let crowd = Crowd::gather(&scene, &stage, &mut rng)?;
    let ledgers = Volume::all().map(|volume| Ledger::start(dir, &stage, volume, rng.random()));
    let mut ledgers = ledgers.collect::<anyhow::Result<Vec<_>>>()?;
    let end = begun + Duration::from_secs(plan.seconds);
    let kinds = if plan.only.is_empty() {
        &Kind::ALL[..]
    } else {
        &plan.only
    };
    let window = (begun + CALM, end.saturating_sub(SETTLE));
    let planned = schedule(window, kinds, &mut rng);
    let faults = carry_out(&planned, &scene, &mut stage, say)?;
    wait_until(&scene, end);
    say("no more faults: comparing everything with the stores");
    crowd.leave(&scene)?;
    ledgers.iter_mut().try_for_each(Ledger::close)?;
    // Nothing changes any more: everything must be seen as it is.
    thread::sleep(SETTLE);
    read_all(&scene, &stage, &mut rng)?;
    let mut written = Written::default();
    for ledger in &ledgers {
        ledger.compare(&scene, &stage, &mut written)?;
    }

    say("waiting until what was taken is given back");
    let mut end = returned(&scene, &stage, |now| now.growth(&start));
    stage.detach()?;
    end.unnamed = returned(&scene, &stage, Resources::left_open).unnamed;
    say("all volumes are unmounted");
    let tally = scene.tally();
    for slow in tally.slow() {
        let took = length(&slow.window);
        let action = slow.action.name();
        let limit = seconds(tally.limit());
        let what = format!(
            "{}: {action} took {}, more than {limit}",
            slow.volume,
            seconds(took)
        );
        scene.complain(Promise::Neighbours, &slow.window, &what);
    }
    Ok(Report {
        seed: plan.seed,
        took: scene.now(),
        faults,
        tally,
        written,
        start,
        end,
        broken: scene.broken(),
    })
}

fn wait_until(scene: &Scene, time: Time) {
    thread::sleep(time.saturating_sub(scene.now()));
}

/// Puts every fault in force when it is due, and lifts it when it is over.
fn carry_out(
    planned: &[Planned],
    scene: &Scene,
    stage: &mut Stage,
    say: &dyn Fn(&str),
) -> anyhow::Result<BTreeMap<Kind, u64>> {
    let starts = planned.iter().map(|p| (p.from, true, p.fault));
    let ends = planned.iter().map(|p| (p.until, false, p.fault));
    let mut steps: Vec<_> = starts.chain(ends).collect();
    steps.sort_by_key(|(time, begins, _)| (Reverse(*time), *begins));
    let mut struck = BTreeMap::new();
    // Lifted, but the processes do not serve yet: some wait for others that have a fault.
    let mut recovering: Vec<(Fault, Time)> = Vec::new();
    while !(steps.is_empty() && recovering.is_empty()) {
        let mut waiting = Vec::new();
        for (fault, since) in recovering {
            let recovered = stage.has_recovered(fault);
            if recovered.with_context(|| format!("after: {fault}"))? {
                scene.lift(fault);
                say(&format!("over: {fault}"));
            } else {
                ensure!(scene.now() < since + RECOVERY, "no recovery from: {fault}");
                waiting.push((fault, since));
            }
        }
        recovering = waiting;
        let Some((_, begins, fault)) = steps.pop_if(|(time, ..)| *time <= scene.now()) else {
            thread::park_timeout(Duration::from_millis(10));
            continue;
        };
        if begins {
            let busy = |(other, _): &(Fault, Time)| other.place.overlaps(fault.place);
            if !recovering.iter().any(busy) {
                say(&fault.to_string());
                *struck.entry(fault.kind).or_default() += 1;
                scene.strike(fault);
                stage.strike(fault).with_context(|| fault.to_string())?;
            }
        } else if stage
            .lift(fault)
            .with_context(|| format!("after: {fault}"))?
        {
            recovering.push((fault, scene.now()));
        }
    }
    Ok(struck)
}

/// Reads everything in every volume and compares it, without anybody else.
fn read_all(scene: &Arc<Scene>, stage: &Stage, rng: &mut SmallRng) -> anyhow::Result<()> {
    let readers = Volume::all().map(|volume| {
        let at = stage.mount_point(volume);
        let reader = Reader::new(Arc::clone(scene), volume, at, rng.random());
        start(format!("last look at {volume}"), move || {
            reader.read_all();
            Ok(())
        })
    });
    let readers = readers.collect::<anyhow::Result<_>>()?;
    Crowd { threads: readers }.wait(scene)
}

/// Readers and writers.
struct Crowd {
    threads: Vec<(String, JoinHandle<anyhow::Result<()>>)>,
}

fn start(
    name: String,
    work: impl FnOnce() -> anyhow::Result<()> + Send + 'static,
) -> anyhow::Result<(String, JoinHandle<anyhow::Result<()>>)> {
    Ok((name, thread::Builder::new().spawn(work)?))
}

impl Crowd {
    fn gather(scene: &Arc<Scene>, stage: &Stage, rng: &mut SmallRng) -> anyhow::Result<Crowd> {
        let mut threads = Vec::new();
        for dataset in Dataset::all() {
            let scene = Arc::clone(scene);
            let writer = stage.store(dataset).writer(rng.random());
            let write = move || Ok(writer.run(&scene)?);
            threads.push(start(format!("writer of {dataset}"), write)?);
        }
        for volume in Volume::all() {
            for habit in Habit::ALL {
                let at = stage.mount_point(volume);
                let reader = Reader::new(Arc::clone(scene), volume, at, rng.random());
                let read = move || {
                    reader.run(habit);
                    Ok(())
                };
                threads.push(start(
                    format!("reader of {volume} that {}", habit.name()),
                    read,
                )?);
            }
        }
        Ok(Crowd { threads })
    }

    /// Ends all.
    fn leave(self, scene: &Scene) -> anyhow::Result<()> {
        scene.end();
        self.wait(scene)
    }

    /// Waits until all have ended; who does not is blocked by a mount.
    fn wait(self, scene: &Scene) -> anyhow::Result<()> {
        let from = scene.now();
        let end = Instant::now() + LAST;
        for (name, thread) in self.threads {
            while !thread.is_finished() && Instant::now() < end {
                thread::park_timeout(Duration::from_millis(10));
            }
            if !thread.is_finished() {
                let window = from..=scene.now();
                scene.complain(Promise::Answers, &window, &format!("{name} is blocked"));
                continue;
            }
            let Ok(ended) = thread.join() else {
                anyhow::bail!("the {name} panicked");
            };
            ended.with_context(|| format!("the {name} failed"))?;
        }
        Ok(())
    }
}

/// What is held as soon as nothing is `wrong` with it, or after a while all the same.
fn returned(scene: &Scene, stage: &Stage, wrong: impl Fn(&Resources) -> Vec<String>) -> Resources {
    let from = scene.now();
    loop {
        let now = Resources::of(stage);
        let wrong = wrong(&now);
        if wrong.is_empty() || scene.now() > from + RETURN {
            for what in wrong {
                scene.complain(Promise::Resources, &(from..=scene.now()), &what);
            }
            return now;
        }
        thread::park_timeout(Duration::from_millis(200));
    }
}
