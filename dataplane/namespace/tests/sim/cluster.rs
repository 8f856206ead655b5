//! Masters whose leader can change, and which can be restored; and the calls of their clients.

use crate::{
    bugs::Bug,
    chance::{now_ns, trace, travel, unique, up_to},
    store::Store,
    workers::Fleet,
};
use async_trait::async_trait;
use forebay_kv::MemKv;
use forebay_meta::{Command, Entry, Invalidated, Meta, Proposal, Reply};
use forebay_namespace::{
    change::{Intent, Origin},
    error::{Error, Result},
    mounts::{Mounts, OpenUnderStore},
    ports::{Clock, Journal, Observer},
    start::Start,
    term::Term,
};
use forebay_service::Shutdown;
use forebay_types::{Code, Ino, Level, MountSpec, Op, RequestId};
use forebay_ufs::Union;
use parking_lot::Mutex;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep},
};

/// How long clients repeat a call that fails.
const PATIENCE: Duration = Duration::from_mins(1);

type Commands = Vec<(Option<RequestId>, Command)>;

/// The state of the masters, and the entries that have led to it.
struct State {
    meta: Arc<Meta>,
    log: Mutex<Vec<Entry>>,
}

impl State {
    fn apply(&self, commands: Commands) -> Vec<Reply> {
        let proposals = commands.into_iter().map(|(request, command)| Proposal {
            now_ns: now_ns(),
            request,
            command,
        });
        let entry = Entry {
            index: self.meta.applied() + 1,
            proposals: proposals.collect(),
        };
        let outcomes = self
            .meta
            .apply(std::slice::from_ref(&entry))
            .unwrap()
            .remove(0);
        self.log.lock().push(entry);
        outcomes.into_iter().map(|outcome| outcome.reply).collect()
    }

    fn run(&self, command: Command) -> Reply {
        self.apply(vec![(None, command)]).remove(0)
    }
}

/// The ports of one term.
struct Ports {
    queue: mpsc::UnboundedSender<(Commands, oneshot::Sender<Vec<Reply>>)>,
    shutdown: Shutdown,
}

impl Clock for Ports {
    fn now_ns(&self) -> i64 {
        now_ns()
    }

    fn unique(&self) -> u128 {
        unique()
    }
}

#[async_trait]
impl Journal for Ports {
    async fn propose_all(&self, commands: Commands) -> Result<Vec<Reply>> {
        let is_dropped = match commands[..] {
            [(_, Command::Deletion { .. })] => Bug::RequestsAreForgotten.is_planted(),
            [(_, Command::Relocate(ref change))] => {
                Bug::ReplacementsAreForgotten.is_planted() && change.place.0 == Ino::ROOT
            }
            _ => false,
        };
        if is_dropped {
            return Ok(vec![Reply::Done]);
        }
        let (answer, answered) = oneshot::channel();
        self.queue
            .send((commands, answer))
            .map_err(|_| self.not_leader())?;
        answered.await.map_err(|_| self.not_leader())
    }

    async fn barrier(&self) -> Result<()> {
        self.confirm_leadership().await
    }

    async fn confirm_leadership(&self) -> Result<()> {
        if self.shutdown.has_begun() {
            Err(self.not_leader())
        } else {
            Ok(())
        }
    }

    fn not_leader(&self) -> Error {
        Error::new(Code::NotLeader, "the leader has changed")
    }

    fn observe(&self, _: Weak<dyn Observer>) {}

    fn invalidate(&self, _: &Invalidated) {}
}

pub(crate) struct Cluster {
    state: RefCell<Arc<State>>,
    leader: RefCell<Option<(Rc<Term>, Arc<Ports>)>>,
    open: OpenUnderStore,
    pub(crate) fleet: Arc<Fleet>,
    /// The entries that made the cluster and its mounts.
    founding: usize,
}

impl Cluster {
    /// `stores`: by URI.
    pub(crate) fn start(
        name: &str,
        stores: BTreeMap<String, Store>,
        mounts: Vec<MountSpec>,
    ) -> Cluster {
        let open: OpenUnderStore = Arc::new(move |spec| {
            let primary = stores[&spec.uri].open();
            Ok(match spec.secondary() {
                Some(uri) => Arc::new(Union::new(spec, [primary, stores[uri].open()])),
                None => primary,
            })
        });
        let state = State {
            meta: Arc::new(Meta::open(Arc::new(MemKv::new()), 1 << 16).unwrap()),
            log: Mutex::default(),
        };
        let fleet = Fleet::new();
        state.run(Command::InitCluster {
            cluster: name.to_owned(),
        });
        state.run(Command::RaiseLevel {
            level: Level::HIGHEST,
        });
        for spec in mounts {
            let store = open(&spec).unwrap();
            let Reply::Mount(id) = state.run(Command::Mount {
                spec,
                configured: false,
            }) else {
                panic!("cannot mount")
            };
            fleet.stores.lock().insert(id, store);
        }
        let founding = state.log.lock().len();
        let cluster = Cluster {
            state: RefCell::new(Arc::new(state)),
            leader: RefCell::default(),
            open,
            fleet,
            founding,
        };
        cluster.elect();
        cluster
    }

    pub(crate) fn meta(&self) -> Arc<Meta> {
        self.state.borrow().meta.clone()
    }

    /// Ends the leader in the middle of whatever it does, and starts another.
    pub(crate) fn elect(&self) {
        let former = self.leader.take().inspect(|(_, ports)| {
            trace("the leader changes");
            ports.shutdown.begin();
        });
        let (state, shutdown, (queue, mut proposed)) = (
            self.state.borrow().clone(),
            Shutdown::new(),
            mpsc::unbounded_channel(),
        );
        let ports = Arc::new(Ports {
            queue,
            shutdown: shutdown.clone(),
        });
        shutdown.spawn(async move {
            while let Some((commands, answer)) = proposed.recv().await {
                up_to(4).await;
                let _ = answer.send(state.apply(commands));
            }
        });
        let start = Start {
            meta: self.meta(),
            mounts: Arc::new(Mounts::new(self.meta(), self.open.clone(), false)),
            journal: ports.clone(),
            workers: self.fleet.clone(),
            metrics: Arc::default(),
            has_predecessor: former.is_some(),
            shutdown,
        };
        let term = Term::start(&start).unwrap();
        *self.fleet.leader.lock() = Some((term.context.through.clone(), start.shutdown));
        self.leader.replace(Some((Rc::new(term), ports)));
    }

    /// Goes back to a backup of any age, which may have nothing but the mounts. Works once.
    pub(crate) fn restore(&self) {
        trace("the masters are restored");
        let kv = Arc::new(MemKv::new());
        let log = self.state.borrow().log.lock().clone();
        let backup = Meta::open(kv.clone(), 1 << 16).unwrap();
        for entry in log[..fastrand::usize(self.founding..=log.len())].chunks(1) {
            backup.apply(entry).unwrap();
        }
        backup
            .record_loss(Some("a backup".to_owned()), now_ns(), fastrand::u64(..))
            .unwrap();
        let state = State {
            meta: Arc::new(Meta::open(kv, 1 << 16).unwrap()),
            log: Mutex::default(),
        };
        state.run(Command::ReleaseLost);
        self.state.replace(Arc::new(state));
        self.elect();
    }

    /// Calls the leader, and repeats that as clients do.
    pub(crate) async fn call<T>(&self, call: impl AsyncFn(&Term) -> Result<T>) -> Result<T> {
        let started = Instant::now();
        loop {
            travel().await;
            let (term, ports) = self.leader.borrow().clone().unwrap();
            let answer = tokio::select! {
                biased;
                () = ports.shutdown.begun() => Err(ports.not_leader()),
                answer = Box::pin(call(&term)) => answer,
            };
            travel().await;
            match answer {
                Err(error)
                    if error.code == Code::Renaming
                        || error.code.is_transient() && started.elapsed() < PATIENCE =>
                {
                    sleep(Duration::from_millis(500)).await;
                }
                answer => return answer,
            }
        }
    }

    /// Applies an operation once, the way the calls of a master do.
    pub(crate) async fn apply(&self, op: Op, since: u64) -> Result<()> {
        let origin = Origin {
            since,
            ..Origin::default()
        };
        self.apply_as(op, origin).await
    }

    /// Changes the tree as a volume does, and waits for the stores.
    pub(crate) async fn change(&self, op: Op) -> Result<()> {
        let origin = Origin {
            holder: fastrand::u64(1..),
            ..Origin::default()
        };
        self.apply_as(op, origin).await?;
        self.flush().await
    }

    /// Waits until the stores have all changes so far, which may rest in the outbox first.
    pub(crate) async fn flush(&self) -> Result<()> {
        let mut mounts = self.meta().mounts();
        mounts.retain(|(_, mount)| mount.spec.writes_back());
        for (mount, _) in mounts {
            up_to(1_500).await;
            let index = self.meta().applied();
            loop {
                let rows = self.meta().outbox(mount, b"")?;
                let mut earlier = rows.iter().filter(|(_, row)| row.since.index <= index);
                let Some((key, _)) = earlier.next() else {
                    break;
                };
                let key = key.strip_suffix(b"/").unwrap_or(key);
                let flush = async |term: &Term| term.context.through.flush_key(mount, key).await;
                match self.call(flush).await {
                    Err(error) if !error.code.is_transient() => return Err(error),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn apply_as(&self, op: Op, origin: Origin) -> Result<()> {
        let Reply::Session(session) = self.state.borrow().run(Command::OpenSession {
            client: String::new(),
        }) else {
            panic!("no session")
        };
        let request = RequestId {
            session,
            sequence: 1,
            acknowledged: 0,
        };
        let is_repeated = Cell::new(false);
        let reply = self.call(async |term| {
            let through = &term.context.through;
            let origin = Origin {
                is_repeated: is_repeated.replace(true),
                ..origin
            };
            if through.concerns(&op, origin) {
                let intent = Intent::Request {
                    id: request,
                    op: op.clone(),
                    origin,
                };
                return Ok(through.submit(intent).await?.reply());
            }
            let (_, ports) = self.leader.borrow().clone().unwrap();
            Ok(ports
                .propose_all(vec![(Some(request), Command::Op(op.clone()))])
                .await?
                .remove(0))
        });
        match reply.await? {
            Reply::Refused { code, reason } => Err(Error::new(code, reason)),
            _ => Ok(()),
        }
    }
}
