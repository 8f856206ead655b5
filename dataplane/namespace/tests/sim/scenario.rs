//! Draws a setting and what happens in it, and checks the result.
//!
//! What no protocol can give is left out here, by the names that the manual uses.

use crate::{
    chance::{now, one_in, pick, trace, up_to},
    cluster::Cluster,
    store::{Profile, Store},
    writer::{Mode, write},
};
use forebay_testkit::history::{Action, Call, Files, History};
use forebay_types::{MountSpec, SyncPolicy};
use futures::future::join_all;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    time::Duration,
};
use tokio::time::{sleep, timeout};

const KEYS: [&str; 4] = ["/m/d/a", "/m/d/b", "/m/e/a", "/n/d/a"];
pub(crate) const TIER: &str = "secondary=s3://s move_to=secondary move_delete_source_after=0s";
pub(crate) const MIGRATE: &str = "secondary=s3://s move_to=primary move_delete_source_after=0s";
pub(crate) const COPY: &str = "secondary=s3://s move_to=primary";
/// After this time without a call, no request is under way.
const QUIET: Duration = Duration::from_secs(16);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    None,
    Elections,
    Restore,
    SecondCluster,
    DirectWriter,
    LostNodes,
}

/// The mount `/m` has the stores `p` and perhaps `s`, and `/n` has `n`.
pub(crate) struct Stores {
    pub(crate) p: Store,
    pub(crate) s: Store,
    pub(crate) n: Store,
}

impl Stores {
    pub(crate) fn new(profile: Profile, other: Profile) -> Stores {
        Stores {
            p: Store::new("p", profile),
            s: Store::new("s", other),
            n: Store::new("n", other),
        }
    }

    /// `options`: those of `/m` and of `/n`.
    pub(crate) fn cluster(&self, name: &str, options: [&str; 2], sync: SyncPolicy) -> Cluster {
        let mount = |path: &str, uri: &str, options: &str| {
            let options = options
                .split_whitespace()
                .filter_map(|pair| pair.split_once('='));
            MountSpec {
                path: path.to_owned(),
                uri: uri.to_owned(),
                options: [("write", "through")]
                    .into_iter()
                    .chain(options)
                    .map(|(key, value)| (key.to_owned(), value.to_owned()))
                    .collect(),
                sync,
                credentials: None,
            }
        };
        let stores = [
            ("s3://p", &self.p),
            ("s3://s", &self.s),
            ("s3://n", &self.n),
        ]
        .map(|(uri, store)| (uri.to_owned(), store.clone()));
        Cluster::start(
            name,
            BTreeMap::from(stores),
            vec![
                mount("/m", "s3://p", options[0]),
                mount("/n", "s3://n", options[1]),
            ],
        )
    }

    /// What mounts have to show.
    pub(crate) fn files(&self) -> Files {
        [("m", &self.s), ("m", &self.p), ("n", &self.n)]
            .into_iter()
            .flat_map(|(at, store)| {
                store
                    .files()
                    .into_iter()
                    .map(move |(key, version)| (format!("/{at}/{key}"), version))
            })
            .collect()
    }
}

struct World {
    stores: Stores,
    clusters: Vec<Cluster>,
    policy: &'static str,
    trouble: Trouble,
    mode: Mode,
    /// All its stores enforce all conditions.
    is_strict: bool,
    /// "Records that are lost, or in another cluster".
    lacks_records: bool,
    versions: Cell<u32>,
    history: RefCell<History>,
}

pub(crate) async fn run() -> Result<(), String> {
    timeout(Duration::from_hours(1), async { World::draw().run().await })
        .await
        .unwrap_or_else(|_| Err("a call does not end".to_owned()))
}

impl World {
    fn draw() -> World {
        let all = [
            Profile::Amazon,
            Profile::Minio,
            Profile::Minio,
            Profile::Google,
            Profile::Hdfs,
            Profile::Directory,
        ];
        let profile = pick(&all);
        let other = if one_in(3) { pick(&all) } else { profile };
        let trouble = pick(&[
            Trouble::None,
            Trouble::Elections,
            Trouble::Elections,
            Trouble::Restore,
            Trouble::SecondCluster,
            Trouble::DirectWriter,
            Trouble::LostNodes,
        ]);
        let policies = ["", "", TIER, MIGRATE, TIER, COPY];
        let policy = pick(
            &policies[if trouble == Trouble::SecondCluster {
                2
            } else {
                0
            }..],
        );
        let mode = match trouble {
            Trouble::LostNodes => Mode::Back,
            Trouble::Restore | Trouble::SecondCluster => Mode::Through,
            _ => pick(&[Mode::Through, Mode::Back]),
        };
        // Otherwise answers may be as old as the sync interval.
        let sync = if matches!(trouble, Trouble::None | Trouble::LostNodes) && one_in(2) {
            SyncPolicy::Interval(Duration::from_secs(10))
        } else {
            SyncPolicy::Always
        };
        trace(&format!(
            "{profile:?} {other:?} {mode:?} {trouble:?} {sync:?} {policy}"
        ));
        let stores = Stores::new(profile, other);
        let write = if mode == Mode::Back { "write=back" } else { "" };
        let mut clusters = vec![stores.cluster("one", [&format!("{write} {policy}"), write], sync)];
        let has_two_policies = trouble == Trouble::SecondCluster && one_in(3);
        if trouble == Trouble::SecondCluster {
            clusters.push(stores.cluster(
                "two",
                [
                    if has_two_policies {
                        policy
                    } else {
                        "secondary=s3://s"
                    },
                    "",
                ],
                sync,
            ));
        }
        World {
            stores,
            clusters,
            policy,
            trouble,
            mode,
            is_strict: [profile, other] == [Profile::Amazon; 2],
            versions: Cell::new(100),
            lacks_records: matches!(trouble, Trouble::SecondCluster | Trouble::Restore),
            history: RefCell::default(),
        }
    }

    /// All have one length, so that no size tells them apart.
    fn version(&self) -> String {
        format!("v{}", self.versions.replace(self.versions.get() + 1))
    }

    async fn run(&self) -> Result<(), String> {
        let first = if [MIGRATE, COPY].contains(&self.policy) {
            &self.stores.s
        } else {
            &self.stores.p
        };
        for key in &["d/a", "d/b"][..fastrand::usize(1..=2)] {
            first.set(key, &self.version());
        }
        let rounds = fastrand::u32(1..=3);
        for round in 1..=rounds {
            self.round(round == 1, round == rounds).await?;
        }
        if [MIGRATE, COPY].contains(&self.policy) {
            self.finish_migration().await?;
        }
        Ok(())
    }

    async fn round(&self, is_first: bool, is_last: bool) -> Result<(), String> {
        trace(&format!("a round starts with {:?}", self.stores.files()));
        self.history.replace(History {
            before: self.stores.files(),
            may_conflict: self.lacks_records,
            ..History::default()
        });
        up_to(5).await;
        if is_last && !is_first && self.policy == COPY && self.trouble == Trouble::DirectWriter {
            self.write_directly(&self.stores.s, false);
        }
        // "Writers outside the cluster": on other stores, one cluster changes files at a time.
        let usual = fastrand::usize(..self.clusters.len());
        let user = async |_| {
            for _ in 0..fastrand::u32(1..=4) {
                up_to(pick(&[10, 1_000, 4_000])).await;
                self.act(
                    &self.clusters[if self.is_strict {
                        fastrand::usize(..self.clusters.len())
                    } else {
                        usual
                    }],
                )
                .await;
            }
        };
        let policy = async {
            if !self.policy.is_empty() && !is_first {
                up_to(3_000).await;
                trace(&format!(
                    "the policy ends with {:?}",
                    self.clusters[0].run_policy("/m", false).await.err()
                ));
            }
        };
        futures::join!(
            join_all((0..fastrand::u32(1..=3)).map(user)),
            self.disturb(is_last),
            policy
        );
        sleep(QUIET).await;
        if !self.policy.is_empty() && one_in(2) {
            trace(&format!(
                "the policy ends with {:?}",
                self.clusters[0].run_policy("/m", false).await.err()
            ));
        }
        let hidden = self
            .stores
            .s
            .files()
            .into_iter()
            .map(|(_, version)| version)
            .collect();
        History {
            after: self.stores.files(),
            hidden,
            ..self.history.take()
        }
        .check()?;
        if self
            .clusters
            .iter()
            .any(|cluster| !cluster.fleet.dirty.lock().is_empty())
        {
            return Err("a file stays dirty".to_owned());
        }
        Ok(())
    }

    async fn disturb(&self, is_last: bool) {
        up_to(6_000).await;
        match self.trouble {
            Trouble::Elections => {
                self.clusters[0].elect();
                if one_in(3) {
                    up_to(4_000).await;
                    self.clusters[0].elect();
                }
            }
            Trouble::Restore if is_last => self.clusters[0].restore(),
            // "Writers outside the cluster".
            Trouble::DirectWriter if self.is_strict => self.write_directly(&self.stores.p, true),
            _ => {}
        }
    }

    fn write_directly(&self, store: &Store, is_shown: bool) {
        let version = self.version();
        let history = &mut *self.history.borrow_mut();
        store.set("d/a", &version);
        history.may_conflict |= !self.policy.is_empty();
        history.calls.push(Call {
            action: Action::Write {
                path: KEYS[0].to_owned(),
                version,
            },
            start: now(),
            acknowledged: Some(now()),
            stored: is_shown.then(now),
        });
    }

    async fn act(&self, cluster: &Cluster) {
        let path = if one_in(2) { KEYS[0] } else { pick(&KEYS) };
        let start = now();
        let mut acknowledged = None;
        let other = pick(
            &KEYS
                .into_iter()
                .filter(|key| *key != path)
                .collect::<Vec<_>>(),
        );
        let dir = &path[..5];
        let version = self.version();
        let kind = fastrand::u32(..16);
        let written = Action::Write {
            path: path.to_owned(),
            version: version.clone(),
        };
        let (from, to) = if dir != &other[..5] && one_in(2) {
            (dir, &other[..5])
        } else {
            (path, other)
        };
        let (action, result) = match kind {
            0..=5 => {
                if one_in(2) {
                    let _ = cluster.mkdir(dir).await;
                }
                let mode = if self.trouble == Trouble::LostNodes && one_in(2) {
                    Mode::Orphan
                } else {
                    self.mode
                };
                (
                    written,
                    write(cluster, (path, &version), mode, &mut acknowledged).await,
                )
            }
            6 => (written, cluster.put_object(path, &version).await),
            7 => (Action::Remove(path.to_owned()), cluster.remove(path).await),
            8 => (
                Action::Remove(path.to_owned()),
                cluster.delete_object(path).await,
            ),
            9..=12 => (
                Action::Move(from.to_owned(), to.to_owned()),
                if from[..2] == to[..2] {
                    cluster.rename(from, to).await
                } else {
                    cluster.copy(from, to, true).await
                },
            ),
            13 => (
                Action::Copy(from.to_owned(), to.to_owned()),
                cluster.copy(from, to, false).await,
            ),
            14 => match cluster.read(path).await {
                // A file that was never published shows once it is stored.
                Ok(None) if matches!(self.trouble, Trouble::Restore | Trouble::LostNodes) => return,
                Ok(version) => (
                    Action::Read {
                        path: path.to_owned(),
                        version,
                    },
                    Ok(()),
                ),
                Err(_) => return,
            },
            _ => match self.clusters.last().unwrap().list(dir).await {
                Ok(paths) => (
                    Action::List {
                        dir: dir.to_owned(),
                        paths,
                    },
                    Ok(()),
                ),
                Err(_) => return,
            },
        };
        trace(&format!(
            "since {start:.3?}, kind {kind}: {action:?}: {result:?}"
        ));
        let stored = result.is_ok().then(now);
        self.history.borrow_mut().calls.push(Call {
            action,
            start,
            acknowledged: acknowledged.or(stored),
            stored,
        });
    }

    /// When nothing is left, a new cluster on the target alone shows the same.
    async fn finish_migration(&self) -> Result<(), String> {
        for _ in 0..5 {
            if self.clusters[0]
                .run_policy("/m", true)
                .await
                .is_ok_and(|status| status.files_left == 0)
            {
                let fresh = self.stores.cluster("fresh", ["", ""], SyncPolicy::Always);
                for (path, version) in self.stores.files() {
                    if fresh.read(&path).await != Ok(Some(version)) {
                        return Err(format!("nothing is left, but the target lacks {path}"));
                    }
                }
                return Ok(());
            }
            trace(&format!(
                "the policy ends with {:?}",
                self.clusters[0].run_policy("/m", false).await.err()
            ));
        }
        Err("the migration does not end".to_owned())
    }
}
