//! Pods on two nodes push to one Git branch. Then they increment a counter in SQLite, while processes are killed.
//!
//! Each write mode has a Dataset with one database. They share a CacheCluster, so one kill hits both.

use anyhow::{Context as _, bail, ensure};
use forebay_testkit::kubernetes::{PATIENCE, ThrowAway, Trial};
use serde_json::json;
use std::collections::BTreeMap;

const IMAGE: &str = "python:3.15";
const PROGRAM: &str = include_str!("counter.py");
/// Arguments: how many commits each pod pushes, and its name. A push fails if the other node was faster.
const PUSHES: &str = r#"set -e
git config --global user.name "$2"; git config --global user.email "$2@example.com"
git clone --quiet /data/shared.git /own; cd /own
for n in $(seq "$1"); do
  git commit --quiet --allow-empty --message "$2 $n"
  until git pull --quiet --rebase && git push --quiet; do :; done
done"#;
const NEW_REPOSITORY: &str = "set -e
git init --quiet --bare --initial-branch main /data/shared.git; git init --quiet /own; cd /own
git -c user.name=first -c user.email=first@example.com commit --quiet --allow-empty --message first
git push --quiet /data/shared.git HEAD:main";
const COUNT_COMMITS: &str =
    "cd /data/shared.git && git fsck --no-dangling && git rev-list --count main";
const COMMITS: usize = 10;
const MODES: [&str; 2] = ["back", "through"];
/// Increments that each pod must add between two faults.
const PROGRESS: usize = 3;

const CLUSTER: &str = r"
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: locks, namespace: default}
spec:
  masters: {replicas: 3}
  workers:
  - name: default
    tiers: [{medium: SSD, quota: 2Gi, hostPath: /var/lib/forebay, minFreePercent: 0}]
";
const WORKERS: &str = "app.kubernetes.io/instance=locks,app.kubernetes.io/component=worker";
const FUSE_HOSTS: &str = "app.kubernetes.io/component=node";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let (Some(cluster), [first, second, ..]) = (&trial.throw_away, &trial.nodes[..]) else {
        return Ok("not tried: needs access to two nodes".to_owned());
    };
    let kubectl = &trial.kubectl;
    kubectl.apply(CLUSTER)?;
    cluster.python(IMAGE)?;
    let mut counters = Vec::new();
    for mode in MODES {
        counters.push(Counter::create(trial, cluster, mode)?);
    }
    let ready = "jsonpath={.status.masters.ready}=3";
    kubectl.wait(&["cachecluster/locks"], ready, PATIENCE)?;
    for counter in &counters {
        trial.ready("default", &counter.claim)?;
        counter.push_from([first, second])?;
    }
    // The first pod creates the database.
    for node in [first, second] {
        for counter in &mut counters {
            counter.start_writer(node)?;
        }
        advance(&counters, "the start")?;
    }
    for counter in &counters {
        let failures = counter.ledger()?.failures;
        ensure!(failures.is_empty(), "without a fault: {failures:?}");
    }

    for counter in &mut counters {
        counter.kill_in_transaction(first)?;
    }
    advance(&counters, "a kill in a transaction")?;
    for (node, other) in [(first, second), (second, first)] {
        for counter in &mut counters {
            counter.kill_writer(node)?;
            counter.start_writer(node)?;
        }
        advance(&counters, &format!("killing the pods on {node}"))?;
        let host = pod_on(trial, "forebay-system", FUSE_HOSTS, node)?;
        cluster.kill_in_pod("forebay-system", &host, "/usr/bin/forebay node")?;
        advance(&counters, &format!("killing the FUSE host on {node}"))?;
        let worker = pod_on(trial, "default", WORKERS, other)?;
        cluster.kill_in_pod("default", &worker, "/usr/bin/forebay worker")?;
        advance(&counters, &format!("killing the worker on {other}"))?;
        cluster.kill_in_pod(
            "default",
            &trial.leader("locks")?,
            "/usr/bin/forebay master",
        )?;
        advance(&counters, "killing the leader")?;
    }

    let mut results = Vec::new();
    for mut counter in counters {
        let result = counter.finish([first, second]);
        results.push(result.with_context(|| counter.claim.clone())?);
    }
    trial.delete("default", &["pod", "-l", "app=counter"])?;
    trial.delete("default", &["dataset/locks-back", "dataset/locks-through"])?;
    trial.delete("default", &["cachecluster/locks"])?;
    Ok(results.join("; "))
}

/// Waits until every running writer has acknowledged more increments.
fn advance(counters: &[Counter], after: &str) -> anyhow::Result<()> {
    let acknowledged = |log: &str| log.matches("acknowledged ").count();
    let mut goals = Vec::new();
    for counter in counters {
        for pod in counter.running.values() {
            let log = counter.trial.kubectl.run(&["logs", pod])?;
            goals.push((counter, pod, acknowledged(&log) + PROGRESS));
        }
    }
    for (counter, pod, goal) in goals {
        let what = format!("{pod} increments after {after}");
        counter.wait_for(pod, &what, |log| acknowledged(log) >= goal)?;
    }
    Ok(())
}

fn pod_on(trial: &Trial, namespace: &str, labels: &str, node: &str) -> anyhow::Result<String> {
    let there = format!("--field-selector=spec.nodeName={node}");
    let name = "-o=jsonpath={.items[0].metadata.name}";
    let get = ["get", "pod", "-n", namespace, "-l", labels, &there, name];
    trial.kubectl.run(&get)
}

/// One database, and the pods that use it.
struct Counter<'a> {
    trial: &'a Trial,
    cluster: &'a ThrowAway,
    /// Also the name of the Dataset and of the bucket.
    claim: String,
    /// All pods so far. They are never restarted, so their logs are complete.
    pods: Vec<String>,
    /// The writer of each node.
    running: BTreeMap<String, String>,
}

impl<'a> Counter<'a> {
    fn create(trial: &'a Trial, cluster: &'a ThrowAway, mode: &str) -> anyhow::Result<Self> {
        let claim = format!("locks-{mode}");
        trial.data(&claim, 1 << 10, 0)?;
        let write = format!("{{mode: {mode}}}");
        trial.dataset_with_write(&claim, "locks", &claim, &write)?;
        Ok(Counter {
            trial,
            cluster,
            claim,
            pods: Vec::new(),
            running: BTreeMap::new(),
        })
    }

    /// Starts `counter.py` in a new pod, and returns the pod's name.
    fn start(&mut self, role: &str, node: &str) -> anyhow::Result<String> {
        let name = format!("{}-{}-{role}-{node}", self.claim, self.pods.len());
        let command = ["python3", "-c", PROGRAM, role, "/data/counter.db", &name];
        self.apply_pod(&name, node, &command)?;
        self.pods.push(name.clone());
        self.wait_for(&name, &format!("{name} starts"), |_| true)?;
        Ok(name)
    }

    /// Lets a pod on each node push commits at the same time, and finds all of them on the branch.
    fn push_from(&self, nodes: [&String; 2]) -> anyhow::Result<()> {
        self.shell("init", &nodes[..1], NEW_REPOSITORY)?;
        self.shell("push", &nodes, PUSHES)?;
        for log in self.shell("count", &nodes, COUNT_COMMITS)? {
            let all = (2 * COMMITS + 1).to_string();
            ensure!(log.trim() == all, "the branch needs {all} commits: {log}");
        }
        Ok(())
    }

    /// Runs a script on some nodes at the same time, and returns what each has printed.
    fn shell(&self, role: &str, nodes: &[&String], script: &str) -> anyhow::Result<Vec<String>> {
        let pod = |node: &String| format!("{}-{role}-{node}", self.claim);
        let commits = COMMITS.to_string();
        for node in nodes {
            self.apply_pod(
                &pod(node),
                node,
                &["sh", "-c", script, "sh", &commits, node],
            )?;
        }
        let logs = nodes.iter().map(|node| {
            let phase = self.wait_for_phase(&pod(node), &["Succeeded", "Failed"])?;
            let log = self.trial.kubectl.run(&["logs", &pod(node)])?;
            ensure!(phase == "Succeeded", "{} has failed: {log}", pod(node));
            Ok(log)
        });
        logs.collect()
    }

    fn apply_pod(&self, name: &str, node: &str, command: &[&str]) -> anyhow::Result<()> {
        let pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "namespace": "default", "labels": {"app": "counter"}},
            "spec": {
                "nodeName": node,
                "restartPolicy": "Never",
                "terminationGracePeriodSeconds": 1,
                "containers": [{
                    "name": "counter",
                    "image": IMAGE,
                    "command": command,
                    "env": [{"name": "HOME", "value": "/"}],
                    "volumeMounts": [{"name": "data", "mountPath": "/data"}],
                }],
                "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": self.claim}}],
            },
        });
        self.trial.kubectl.apply(&pod.to_string())
    }

    /// Waits for the log of a pod, and fails at once if its program has crashed.
    fn wait_for(&self, pod: &str, what: &str, done: impl Fn(&str) -> bool) -> anyhow::Result<()> {
        let kubectl = &self.trial.kubectl;
        let crashed = |log: &str| log.contains("Traceback");
        let ended = |log: &str| crashed(log) || done(log);
        let waited = kubectl.until(what, PATIENCE, &["logs", pod], ended);
        if waited.is_ok_and(|log| !crashed(&log)) {
            return Ok(());
        }
        let tails = self.pods.iter().map(|pod| {
            let tail = kubectl.run(&["logs", "--prefix", "--timestamps", "--tail=12", pod]);
            tail.unwrap_or_else(|error| format!("{error}\n"))
        });
        bail!("expected that {what}:\n{}", tails.collect::<String>())
    }

    fn wait_for_phase(&self, pod: &str, phases: &[&str]) -> anyhow::Result<String> {
        let phase = ["get", "pod", pod, "-o=jsonpath={.status.phase}"];
        let kubectl = &self.trial.kubectl;
        let what = format!("{pod} ends");
        kubectl.until(&what, PATIENCE, &phase, |now| phases.contains(&now))
    }

    fn start_writer(&mut self, node: &str) -> anyhow::Result<()> {
        let pod = self.start("increment", node)?;
        self.running.insert(node.to_owned(), pod);
        Ok(())
    }

    fn kill_writer(&mut self, node: &str) -> anyhow::Result<()> {
        let pod = self.running.remove(node).context("no writer runs there")?;
        self.cluster.kill_in_pod("default", &pod, "python3")
    }

    /// Leaves a hot journal, which the next holder of the lock must roll back.
    fn kill_in_transaction(&mut self, node: &str) -> anyhow::Result<()> {
        // Without a writer on this node, the next holder is on the other one.
        self.kill_writer(node)?;
        let pod = self.start("stall", node)?;
        let what = format!("{pod} gets the lock");
        self.wait_for(&pod, &what, |log| log.contains("stalled"))?;
        self.cluster.kill_in_pod("default", &pod, "python3")?;
        advance(std::slice::from_ref(self), "a hot journal")?;
        self.start_writer(node)
    }

    fn ledger(&self) -> anyhow::Result<Ledger> {
        let mut ledger = Ledger::default();
        for pod in &self.pods {
            ledger.add(pod, &self.trial.kubectl.run(&["logs", pod])?)?;
        }
        Ok(ledger)
    }

    /// Kills the writers, and compares the database on each node with their logs.
    fn finish(&mut self, nodes: [&String; 2]) -> anyhow::Result<String> {
        for node in nodes {
            self.kill_writer(node)?;
        }
        for pod in &self.pods {
            self.wait_for_phase(pod, &["Failed"])?;
        }
        let ledger = self.ledger()?;
        let mut values = Vec::new();
        for node in nodes {
            let pod = self.start("check", node)?;
            self.wait_for_phase(&pod, &["Succeeded", "Failed"])?;
            let dump = self.trial.kubectl.run(&["logs", &pod])?;
            values.push(ledger.verify(&dump).with_context(|| format!("on {node}"))?);
        }
        ensure!(values[0] == values[1], "the nodes read {values:?}");
        Ok(format!(
            "{}: {} acknowledged, {} counted, {} attempted, errors: {:?}",
            self.claim,
            ledger.acknowledged.len(),
            values[0],
            ledger.attempted,
            ledger.failures
        ))
    }
}

/// What the pods of one database have logged.
#[derive(Default)]
struct Ledger {
    /// Commits that were started.
    attempted: usize,
    /// The pod whose commit of each value succeeded.
    acknowledged: BTreeMap<usize, String>,
    /// How often each error ended a transaction.
    failures: BTreeMap<String, usize>,
}

impl Ledger {
    fn add(&mut self, pod: &str, log: &str) -> anyhow::Result<()> {
        for line in log.lines() {
            match line.split_once(' ').unwrap_or((line, "")) {
                ("attempted", _) => self.attempted += 1,
                ("acknowledged", value) => {
                    if let Some(other) = self.acknowledged.insert(value.parse()?, pod.to_owned()) {
                        bail!("{value} was acknowledged to {other} and to {pod}");
                    }
                }
                ("failed", error) => *self.failures.entry(error.to_owned()).or_default() += 1,
                ("stalled", _) => {}
                _ => bail!("{pod} crashed: {log}"),
            }
        }
        Ok(())
    }

    /// Checks the output of `counter.py check`, and returns the value of the counter.
    fn verify(&self, dump: &str) -> anyhow::Result<usize> {
        let rest = dump.strip_prefix("integrity ok\ncounter ");
        let mut lines = rest
            .with_context(|| format!("damaged: {dump:.2000}"))?
            .lines();
        let value: usize = lines.next().unwrap_or_default().parse()?;
        let rows: Vec<&str> = lines.collect();
        let least = self.acknowledged.len();
        let most = self.attempted;
        ensure!(
            (least..=most).contains(&value) && rows.len() == value,
            "the counter is {value} with {} rows; {least} were acknowledged, {most} attempted",
            rows.len()
        );
        for (value, pod) in &self.acknowledged {
            let row = rows.get(value - 1).copied().unwrap_or("nothing");
            ensure!(
                row == format!("row {value} {pod}"),
                "{value} was acknowledged to {pod}, but the database has {row}"
            );
        }
        Ok(value)
    }
}
