use super::*;
use std::future::pending;

const MINUTE: Duration = Duration::from_mins(1);

/// Fails, or goes on for ever.
#[derive(Default)]
struct Script {
    fails: bool,
    refuses_to_stop: bool,
}

impl Work for Script {
    async fn run(&self, _: &Job) -> Result<()> {
        if self.fails {
            return Err(Error::new(Code::Unavailable, "scripted"));
        }
        pending().await
    }

    async fn cancel(&self, _: &Job) -> Result<()> {
        if self.refuses_to_stop {
            return Err(Error::new(Code::InvalidArgument, "too late"));
        }
        Ok(())
    }
}

fn spec(kind: Kind, name: &str, lease: Option<Duration>) -> Spec {
    Spec {
        kind,
        name: name.to_owned(),
        revision: String::new(),
        subject: name.to_owned().into(),
        lease,
    }
}

fn states(jobs: &Jobs) -> Vec<State> {
    jobs.list().iter().map(v1::Job::state).collect()
}

/// Lets the jobs of this thread run as far as they can.
async fn settle() {
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn jobs_wait_for_their_turn() {
    let jobs = Jobs::new(Arc::new(Epoch), &Shutdown::new());
    let start = |name| jobs.ensure(spec(Kind::Warmup, name, None), Script::default);
    let started = ["a", "b", "c", "d", "e"].map(start);
    settle().await;
    assert_eq!(states(&jobs)[3..], [State::Running, State::Waiting]);
    jobs.cancel(started[0].id).await.unwrap();
    settle().await;
    assert_eq!(started[4].state(), State::Running);
}

#[tokio::test]
async fn a_stalled_job_is_noticed() {
    let jobs = Jobs::new(Arc::new(Epoch), &Shutdown::new());
    let job = jobs.ensure(spec(Kind::Warmup, "a", None), Script::default);
    let begun = Instant::now();
    let mut waits = std::pin::pin!(job.stalled(Duration::from_millis(20)));
    assert!(futures::poll!(waits.as_mut()).is_pending());
    job.update(|progress| progress.files_done = 1);
    // Once for the file that was loaded, and once for none.
    waits.await;
    assert!(begun.elapsed() >= Duration::from_millis(40));
}

#[tokio::test]
async fn a_failure_is_reported_and_only_a_load_ends_with_it() {
    let jobs = Jobs::new(Arc::new(Epoch), &Shutdown::new());
    for (kind, state) in [(Kind::Volume, State::Retrying), (Kind::Load, State::Failed)] {
        let script = || Script {
            fails: true,
            ..Script::default()
        };
        let job = jobs.ensure(spec(kind, "/v", None), script);
        assert_eq!(job.outcome(MINUTE).await.unwrap_err().message, "scripted");
        assert_eq!((job.state(), &*job.to_wire().error), (state, "scripted"));
    }
}

#[tokio::test]
async fn a_job_lasts_while_somebody_asks_for_it() {
    let jobs = Jobs::new(Arc::new(Epoch), &Shutdown::new());
    let ask = |lease| jobs.ensure(spec(Kind::Volume, "/v", Some(lease)), Script::default);
    let abandoned = ask(Duration::ZERO);
    let job = ask(MINUTE);
    assert_eq!(abandoned.state(), State::Cancelled);
    let later = Instant::now() + 2 * MINUTE;
    assert!(job.is_over(later));
    assert_eq!(ask(3 * MINUTE).id, job.id);
    assert!(!job.is_over(later));
}

#[tokio::test]
async fn a_cancelled_job_is_not_started_again_for_ten_minutes() {
    let jobs = Jobs::new(Arc::new(Epoch), &Shutdown::new());
    let ask = || jobs.ensure(spec(Kind::Volume, "/v", Some(60 * MINUTE)), Script::default);
    let job = ask();
    assert_eq!(jobs.cancel(job.id).await, Ok(()));
    assert_eq!(jobs.cancel(job.id).await, Ok(()));
    let error = ask().outcome(MINUTE).await.unwrap_err();
    assert_eq!(error.code, Code::Cancelled);
    assert!(!job.is_over(Instant::now() + 9 * MINUTE));
    assert!(job.is_over(Instant::now() + 10 * MINUTE));
}

#[tokio::test]
async fn a_job_that_refuses_to_be_cancelled_goes_on() {
    let jobs = Jobs::new(Arc::new(Epoch), &Shutdown::new());
    let script = || Script {
        refuses_to_stop: true,
        ..Script::default()
    };
    let id = jobs.ensure(spec(Kind::Rename, "7", None), script).id;
    settle().await;
    let refusal = jobs.cancel(id).await.unwrap_err();
    assert_eq!(refusal.message, format!("cannot cancel job {id}: too late"));
    assert_eq!(states(&jobs), [State::Running]);
    assert_eq!(jobs.cancel(id + 1).await.unwrap_err().code, Code::NotFound);
}

#[tokio::test]
async fn another_revision_replaces_a_job_and_the_history_is_bounded() {
    let jobs = Jobs::new(Arc::new(Epoch), &Shutdown::new());
    for revision in 0..2 * HISTORY {
        let spec = Spec {
            revision: revision.to_string(),
            ..spec(Kind::Load, "a", None)
        };
        jobs.ensure(spec, Script::default);
    }
    let mut expected = vec![State::Cancelled; HISTORY];
    expected.push(State::Waiting);
    assert_eq!(states(&jobs), expected);
}

struct Epoch;

impl Clock for Epoch {
    fn now_ns(&self) -> i64 {
        0
    }
}
