//! Runs the programs of a seed on a new cluster, waits until it is at rest, and applies the rules.

use crate::{
    checker::{self, Event, Files, Outcome},
    cluster::{Cluster, Node},
    program::{Call, Caller, DIRECTORIES, MOVED, Mode, Round, Thread, Victim},
    store::Store,
};
use forebay_client::master::LONG_LIMIT;
use forebay_types::Ino;
use futures::future::{OptionFuture, join_all};
use std::{
    fmt::Write as _,
    time::{Duration, Instant},
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

/// Judges the history of the program with a number.
type Rules<'a> = &'a dyn Fn(usize, &[Event]) -> Result<(), String>;

/// After this time, a call hangs and a file stays dirty. Every wait of the product is shorter.
const LIMIT: Duration = LONG_LIMIT.saturating_mul(2);

/// Calls of a failed program that are printed.
const SHOWN: usize = 60;

struct Run {
    round: Round,
    store: Store,
    cluster: Cluster,
    started: Instant,
    /// Counts the calls that have ended.
    ended: watch::Sender<usize>,
}

fn top_of(program: usize) -> String {
    format!("program{program}")
}

/// Returns the broken rules, each with the history of its program.
pub(crate) async fn run(round: Round) -> Vec<String> {
    let store = Store::start();
    let run = Run {
        cluster: Cluster::start(store.mount(round.mode)).await,
        round,
        store,
        started: Instant::now(),
        ended: watch::Sender::new(0),
    };
    let broken = check(&run).await;
    run.cluster.stop().await;
    broken
}

async fn check(run: &Run) -> Vec<String> {
    let programs = 0..run.round.programs.len();
    join_all(programs.clone().map(|it| run.prepare(top_of(it)))).await;
    // A rename of one node has to last until that of the other one has begun.
    let slow_down =
        |program| MOVED.map(|dir| run.store.slow_down(&format!("{}/{dir}/", top_of(program))));
    let _slow: Vec<_> = programs.clone().map(slow_down).collect();
    let histories = run.run_programs().await;
    let judge = |rules: Rules| {
        let broken = histories
            .iter()
            .enumerate()
            .filter_map(|(program, history)| {
                let mut text = format!("{}: {}", top_of(program), rules(program, history).err()?);
                for event in &history[history.len().saturating_sub(SHOWN)..] {
                    write!(text, "\n  {event}").unwrap();
                }
                Some(text)
            });
        broken.collect::<Vec<_>>()
    };
    let hanging = judge(&|_, history| checker::all_return(history));
    if !hanging.is_empty() {
        return hanging;
    }
    let drains = run.cluster.nodes.iter().map(Node::drain);
    let flush = run.cluster.nodes[1].run(async |kernel| kernel.volume.flush(Ino::ROOT).await);
    let rest = async { tokio::join!(join_all(drains), flush) };
    if timeout(LIMIT, rest).await.is_err() {
        return vec!["files stay dirty".to_owned()];
    }
    let at_rest = join_all(programs.map(|it| run.files_at_rest(top_of(it)))).await;
    let problems = run.cluster.problems().await;
    let victim = run.round.victim.map(|(victim, _)| victim);
    judge(&|program, history| {
        let at_rest = at_rest[program].as_ref()?;
        checker::all_are_whole(history, at_rest)?;
        checker::none_is_lost(history, at_rest)?;
        checker::names_have_one_winner(history)?;
        if victim != Some(Victim::Leader) {
            let top = top_of(program) + "/";
            let own = problems.iter().filter_map(|path| path.strip_prefix(&top));
            checker::conflicts_are_reported(at_rest, &own.collect::<Vec<_>>())?;
        }
        if victim.is_none() && run.round.faults.is_none() {
            checker::none_fails(history, run.round.mode)?;
        }
        if victim.is_none() {
            checker::no_mount_conflicts_with_itself(history, at_rest)?;
            checker::private_files_are_exact(history, at_rest)?;
            checker::locks_exclude(history, at_rest)?;
        }
        Ok(())
    })
}

impl Run {
    /// Creates the directory of a program, and all but one of its subdirectories.
    async fn prepare(&self, top: String) {
        let prepared = self.cluster.nodes[0].run(async move |kernel| {
            let top = kernel.make_dir(Ino::ROOT, &top).await.unwrap();
            for dir in &DIRECTORIES[1..] {
                kernel.make_dir(top, dir).await.unwrap();
            }
        });
        prepared.await.unwrap();
    }

    /// Returns the history of each program, in the order in which its calls have started.
    async fn run_programs(&self) -> Vec<Vec<Event>> {
        let programs = self.round.programs.iter().enumerate();
        let histories = join_all(programs.map(async |(program, threads)| {
            let threads = threads.iter().map(|it| self.run_thread(program, it));
            let mut history: Vec<_> = join_all(threads).await.into_iter().flatten().collect();
            history.sort_by_key(|event| event.started);
            history
        }));
        let kill = self.round.victim.map(async |(victim, percent)| {
            let threads = self.round.programs.iter().flatten();
            let calls: usize = threads.map(|thread| thread.calls.len()).sum();
            let mut ended = self.ended.subscribe();
            let is_time = |ended: &usize| *ended >= calls * percent / 100;
            drop(ended.wait_for(is_time).await);
            self.cluster.replace(victim).await;
        });
        let faults = self.round.faults.map(|seed| self.store.misbehave(seed));
        tokio::select! {
            (histories, _) = async { tokio::join!(histories, OptionFuture::from(kill)) } => histories,
            Some(()) = OptionFuture::from(faults) => unreachable!("the faults go on"),
        }
    }

    async fn run_thread(&self, program: usize, thread: &Thread) -> Vec<Event> {
        let mut events: Vec<Event> = Vec::new();
        for (pause, call) in &thread.calls {
            if events.last().is_none_or(|it| it.outcome != Outcome::Hangs) {
                sleep(*pause).await;
                let started = self.started.elapsed();
                let outcome = timeout(LIMIT, self.call(top_of(program), thread.caller, call)).await;
                events.push(Event {
                    caller: thread.caller,
                    call: call.clone(),
                    started,
                    ended: self.started.elapsed(),
                    outcome: outcome.unwrap_or(Outcome::Hangs),
                });
            }
            self.ended.send_modify(|ended| *ended += 1);
        }
        events
    }

    async fn call(&self, top: String, caller: Caller, call: &Call) -> Outcome {
        match (caller, call) {
            (Caller::Node(node), Call::ReadElsewhere(_)) => {
                self.cluster.nodes[1 - node].call(top, call.clone()).await
            }
            (Caller::Node(node), _) => self.cluster.nodes[node].call(top, call.clone()).await,
            (Caller::Outside, Call::Write { file, text, .. }) => {
                self.store.put(&format!("{top}/{file:?}"), text).await
            }
            (Caller::Outside, Call::Create(file, _)) => {
                self.store.create(&format!("{top}/{file:?}")).await
            }
            (Caller::Outside, Call::MakeDir(name)) => {
                self.store.create(&format!("{top}/{name}/")).await
            }
            (Caller::Outside, _) => unreachable!("it only writes"),
        }
    }

    /// Rule 5: at rest, both nodes show the files that the store has.
    async fn files_at_rest(&self, top: String) -> Result<Files, String> {
        let mut views = Vec::new();
        for node in &self.cluster.nodes {
            let top = top.clone();
            let files = node.run(async move |kernel| kernel.files(&top).await).await;
            views.push(
                files
                    .unwrap()
                    .map_err(|error| format!("at rest: {error}"))?,
            );
        }
        if self.round.mode != Mode::Scratch {
            views.push(self.store.files(&top));
        }
        views.dedup();
        match <[Files; 1]>::try_from(views) {
            Ok([files]) => Ok(files),
            Err(views) => Err(format!("the nodes and the store differ: {views:?}")),
        }
    }
}
