//! A cluster, and all the places that show its problems.

use crate::world::{World, eventually};
use forebay_client::Master;
use forebay_operator::plan::problems;
use forebay_proto::v1;
use forebay_rpc::Dialer;
use forebay_testkit::{
    http::{get, get_within},
    playground::{Member, Playground},
    process::{Forebay, Running},
};
use forebay_types::Addresses;
use serde_json::Value;
use std::{path::PathBuf, time::Duration};
use tokio::runtime::Runtime;

/// A call has to hang for a minute.
const PATIENCE: Duration = Duration::from_mins(2);

pub(super) struct Bed {
    _ui: Running,
    /// The address of the console, and the path of its pages.
    console: (String, String),
    masters: String,
    pub(super) cluster: Playground,
    pub(super) world: World,
}

impl Bed {
    /// `args`: of the playground. `DIR` in them stands for an empty directory, which is `store` in that of the world.
    pub(super) fn start(args: &str) -> Bed {
        let world = World::new();
        let store = world.dir.path().join("store");
        std::fs::create_dir(&store).unwrap();
        let command = if args.contains("s3://") && !args.contains("endpoint=") {
            world.with_store("playground")
        } else {
            Forebay::new("playground").unwrap()
        };
        let args = args
            .split(' ')
            .map(|arg| arg.replace("DIR", store.to_str().unwrap()));
        let cluster =
            Playground::start(command.arg(world.dir.path().join("cluster")).args(args)).unwrap();
        let masters = cluster.masters();
        let ui = Forebay::new("ui").unwrap().arg("--no-browser");
        let mut ui = ui.env("FOREBAY_MASTER", &masters).spawn().unwrap();
        let url = ui.line(PATIENCE).unwrap();
        let (address, path) = url
            .trim()
            .strip_prefix("http://")
            .unwrap()
            .split_once('/')
            .unwrap();
        Bed {
            _ui: ui,
            console: (address.to_owned(), format!("/{path}")),
            masters,
            cluster,
            world,
        }
    }

    /// A path in the first FUSE mount.
    pub(super) fn at(&self, path: &str) -> PathBuf {
        self.cluster.mount_points()[0].join(path)
    }

    pub(super) fn command(&self, name: &str) -> Forebay {
        Forebay::new(name)
            .unwrap()
            .env("FOREBAY_MASTER", &self.masters)
    }

    pub(super) fn kill(&self, role: &str, is_chosen: impl Fn(&Member) -> bool) -> Member {
        let member = self.cluster.role(role).find(|it| is_chosen(it)).unwrap();
        self.cluster.kill(member).unwrap();
        member.clone()
    }

    pub(super) fn restart(&self, member: &Member) {
        self.restart_as(member, |command| command);
    }

    /// Returns the pid.
    pub(super) fn restart_as(
        &self,
        member: &Member,
        change: impl FnOnce(Forebay) -> Forebay,
    ) -> u32 {
        let command = change(self.cluster.command(member).unwrap());
        self.cluster.spawn(member, command).unwrap();
        self.cluster.pid(member)
    }

    /// A directory of the playground, such as `worker-0`.
    pub(super) fn dir(&self, name: &str) -> PathBuf {
        self.world.dir.path().join("cluster").join(name)
    }

    /// Plays the operator.
    pub(super) fn set_limits(&self, limits: v1::Limits) {
        let policy = v1::AccessPolicy {
            limits: [("*".to_owned(), limits)].into(),
            ..v1::AccessPolicy::default()
        };
        self.call(async |master| master.admin().set_access_policy(policy).await.unwrap());
    }

    pub(super) fn call<T>(&self, call: impl AsyncFnOnce(Master) -> T) -> T {
        Runtime::new().unwrap().block_on(async {
            let masters: Addresses = self.masters.parse().unwrap();
            call(Master::new(&Dialer::new(), masters)).await
        })
    }

    /// What the operator puts into the conditions of the cluster, and of a Dataset for each mount.
    fn conditions(&self) -> String {
        let report = self.call(async |master| {
            let ask = || async { master.admin().report(v1::ReportRequest {}).await };
            master.retrying("report", ask).await.unwrap().into_inner()
        });
        let all = forebay_health::problems(&report);
        let mut shown = problems::of_cluster(&all);
        for mount in &report.mounts {
            shown.extend(problems::of_store(&mount.path, &all));
            shown.extend(problems::of_dataset(&mount.path, &all));
        }
        format!("{shown:?}")
    }

    /// The answer of the console's API.
    pub(super) fn console(&self, route: &str) -> Value {
        let (address, path) = &self.console;
        get_within(address, &format!("{path}api/v1/{route}"), PATIENCE)
            .unwrap()
            .1
            .parse()
            .unwrap()
    }

    /// What a place says about problems.
    fn text(&self, place: &str) -> String {
        match place {
            "console" => self.console("overview")["problems"].to_string(),
            "conditions" => self.conditions(),
            "metric" => {
                let metrics = self
                    .cluster
                    .role("master")
                    .filter_map(|it| get(&it.http, "/metrics"));
                let metrics: String = metrics.map(|(_, body)| body).collect();
                metrics
                    .lines()
                    .filter(|it| it.starts_with("forebay_master_problems{"))
                    .collect()
            }
            command => String::from_utf8(self.command(command).run().unwrap().stdout).unwrap(),
        }
    }

    /// Waits until each place names a reason, or until none does.
    pub(super) fn await_everywhere(&self, reason: &str, is_shown: bool) {
        for place in ["console", "report", "doctor", "conditions", "metric"] {
            self.await_at(place, reason, is_shown);
        }
    }

    pub(super) fn await_at(&self, place: &str, reason: &str, is_shown: bool) {
        let mut last = String::new();
        eventually(
            &format!("{place} shows {reason}: {is_shown}"),
            PATIENCE,
            || {
                let text = self.text(place);
                if text != last {
                    println!("{place}: {text}");
                    last = text;
                }
                std::thread::park_timeout(Duration::from_millis(200));
                last.contains(reason) == is_shown
            },
        );
    }
}
