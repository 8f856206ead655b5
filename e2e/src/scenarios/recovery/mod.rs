//! Masters lose their volumes while pods read and write. The commands are those of `docs/operate/backup.md`.

mod load;
pub(super) mod rebuilt;

use anyhow::{Context as _, ensure};
use forebay_testkit::kubernetes::{PATIENCE, Trial, bucket, secret};
use load::Load;
use std::{fs, time::Instant};

const PAGE: &str = "docs/operate/backup.md";
const MODE: &str = "stat -c %a /data/0/0";

struct Cluster<'a> {
    trial: &'a Trial,
    name: &'a str,
}

impl Cluster<'_> {
    /// Waits until a field of the status contains a text, and returns it.
    fn shows(&self, field: &str, text: &str) -> anyhow::Result<String> {
        let get = [
            "get",
            "cachecluster",
            self.name,
            &format!("-o=jsonpath={{.status.{field}}}"),
        ];
        self.trial
            .kubectl
            .until(&format!("{field} has {text}"), PATIENCE, &get, |found| {
                found.contains(text)
            })
    }

    fn says(&self, condition: &str, text: &str) -> anyhow::Result<String> {
        self.shows(&format!(r#"conditions[?(@.type=="{condition}")]"#), text)
    }

    /// Runs the command of the manual that contains `words`, after the `edits` that a reader would make.
    fn follow(&self, words: &str, edits: &[(&str, &str)]) -> anyhow::Result<String> {
        let page = fs::read_to_string(PAGE)?;
        let line = page.lines().find_map(|line| {
            line.strip_prefix("    kubectl ")
                .filter(|line| line.contains(words))
        });
        let line = line.with_context(|| format!("{PAGE} has no command with '{words}'"))?;
        let line = edits
            .iter()
            .fold(line.replace("demo", self.name), |line, (old, new)| {
                line.replace(old, new)
            });
        self.trial
            .kubectl
            .run(&line.split_whitespace().collect::<Vec<_>>())
    }

    /// Replaces the volumes of these masters at the same time.
    fn lose(&self, masters: &[u8]) -> anyhow::Result<Instant> {
        let objects = |kind: &str| {
            masters
                .iter()
                .map(|n| format!("{kind}{}-master-{n} ", self.name))
                .collect::<Vec<_>>()
                .concat()
        };
        let claim = format!("pvc/data-{}-master-1", self.name);
        let pod = format!("pod/{}-master-1", self.name);
        let started = Instant::now();
        self.follow(
            "delete pvc/",
            &[(&claim, &objects("pvc/data-")), (&pod, &objects("pod/"))],
        )?;
        Ok(started)
    }

    /// Waits until the pods go on after a loss that is reported with `text`, and returns the seconds that this took.
    fn heals(
        &self,
        load: &Load<'_>,
        text: &str,
        mode: &str,
        since: Instant,
    ) -> anyhow::Result<u64> {
        self.says("Degraded", text)?;
        self.trial.ready("default", self.name)?;
        load.goes_on()?;
        let took = since.elapsed().as_secs();
        let found = load.shell(MODE)?;
        ensure!(found == mode, "after '{text}', the mode is {found}");
        Ok(took)
    }

    fn release(&self) -> anyhow::Result<()> {
        self.follow("release-lost", &[])?;
        self.says("Degraded", "Healthy").map(drop)
    }

    /// Sets `spec.masters.backup` as the manual shows it, with the bucket of the test.
    fn back_up(&self) -> anyhow::Result<()> {
        let patch = self.example("backup:")?;
        self.trial
            .kubectl
            .run(&[
                "patch",
                "cachecluster",
                self.name,
                "--type=merge",
                "-p",
                &patch,
            ])
            .map(drop)
    }

    /// The first example of the manual that contains `words`, with the bucket of the test.
    fn example(&self, words: &str) -> anyhow::Result<String> {
        let page = fs::read_to_string(PAGE)?;
        let mut examples = page
            .split("```yaml")
            .skip(1)
            .filter_map(|rest| rest.split("```").next());
        let example = examples
            .find(|it| it.contains(words))
            .with_context(|| format!("{PAGE} has no example with '{words}'"))?;
        Ok(example
            .replace("name: demo", &format!("name: {}", self.name))
            .replace("s3://backups", &format!("s3://{}", self.name))
            // Only the first backup is taken.
            .replace("0 * * * *", "0 0 29 2 *")
            .replace("backup-credentials", self.name)
            .replace(
                "region: eu-central-1",
                "endpoint: 'http://minio.default:9000', pathStyle: true",
            ))
    }

    fn set_password(&self, password: &str) -> anyhow::Result<()> {
        self.trial.kubectl.apply(&secret(self.name, password))
    }
}

/// One master without backups, whose worker has dirty files; then with a backup.
pub(super) fn of_one(trial: &Trial) -> anyhow::Result<String> {
    let Some(nodes) = &trial.throw_away else {
        return Ok("not tried: needs access to a node".to_owned());
    };
    let cluster = Cluster {
        trial,
        name: "lost",
    };
    let kubectl = &trial.kubectl;
    let home = trial.bucket_node()?;
    let node = trial
        .nodes
        .iter()
        .find(|node| **node != home)
        .context("a second node")?;
    trial.cluster(cluster.name)?;
    let load = Load::start(trial, cluster.name, node)?;
    let workers = "-l=app.kubernetes.io/instance=lost,app.kubernetes.io/component=worker";
    let worker = kubectl.run(&[
        "get",
        "pod",
        workers,
        &format!("--field-selector=spec.nodeName={node}"),
        "-o=jsonpath={.items[0].status.podIP}",
    ])?;
    let cut = |verb| {
        nodes.on_node(node, &format!("iptables {verb} FORWARD -s {worker} -p tcp --dport 9000 -j REJECT --reject-with tcp-reset"))
    };
    load.shell("chmod 600 /data/0/0")?;
    cut("-I")?;
    load.shell("echo dirty > /data/0/dirty")?;
    let since = cluster.lose(&[1])?;
    cluster.says("Degraded", "MetadataLost")?;
    ensure!(
        trial.bucket.keys("lost", "set/0/dirty")?.is_empty(),
        "the file is not dirty"
    );
    cut("-D")?;
    let empty = cluster.heals(&load, "started empty", "666", since)?;
    trial.degraded(cluster.name, "MetadataLost")?;
    cluster.release()?;
    trial.degraded(cluster.name, "Healthy")?;

    load.shell("chmod 600 /data/0/0")?;
    cluster.set_password(bucket::PASSWORD)?;
    cluster.back_up()?;
    cluster.shows("masters.lastBackup", "s3://")?;
    let restored = cluster.heals(&load, "from the backup", "600", cluster.lose(&[1])?)?;
    let restarts = kubectl.run(&[
        "get",
        "pod",
        workers,
        "-o=jsonpath={.items[*].status.containerStatuses[0].restartCount}",
    ])?;
    ensure!(
        restarts.split_whitespace().all(|count| count == "0"),
        "workers have restarted"
    );
    let written = load.finish()?;
    ensure!(
        trial.bucket.get("/lost/set/0/dirty")? == "dirty\n",
        "the dirty file has other bytes"
    );
    trial.delete("default", &["secret/lost"])?;
    Ok(format!(
        "pods go on {empty} s after the loss, {restored} s with a backup; {written}"
    ))
}

/// Three masters with backups lose two volumes, and then all.
pub(super) fn of_three(trial: &Trial) -> anyhow::Result<String> {
    let cluster = Cluster {
        trial,
        name: "backups",
    };
    let kubectl = &trial.kubectl;
    trial.cluster(cluster.name)?;
    kubectl.run(&["scale", "cachecluster/backups", "--replicas=3"])?;
    let load = Load::start(trial, cluster.name, &trial.nodes[0])?;
    cluster.shows("masters.ready", "3")?;
    load.shell("chmod 600 /data/0/0")?;
    cluster.set_password("wrong-password")?;
    cluster.back_up()?;
    cluster.says("Degraded", "BackupFailed")?;
    ensure!(
        is_backup_due(trial)?,
        "the metric says that no backup is due"
    );
    cluster.set_password(bucket::PASSWORD)?;
    cluster.shows("masters.lastBackup", "s3://")?;
    ensure!(
        cluster.follow("lastBackup", &[])?.contains("bytes") && !is_backup_due(trial)?,
        "the backup is still due"
    );

    load.shell("chmod 640 /data/0/0")?;
    cluster.lose(&[1, 2])?;
    cluster.says("Ready", "backups-master-3 -- forebay quorum force")?;
    let since = Instant::now();
    cluster.follow("quorum force", &[])?;
    let forced = cluster.heals(&load, "master 3 alone", "640", since)?;
    cluster.shows("masters.ready", "3")?;
    cluster.release()?;

    cluster.set_password("wrong-password")?;
    cluster.lose(&[1, 2, 3])?;
    cluster.says("Ready", "RecoveryFailed")?;
    cluster.set_password(bucket::PASSWORD)?;
    let restored = cluster.heals(&load, "from the backup", "600", Instant::now())?;
    cluster.shows("masters.ready", "3")?;
    let written = load.finish()?;
    trial.delete("default", &["secret/backups"])?;
    Ok(format!(
        "pods go on {forced} s after the command, and {restored} s after the backups are reachable; {written}"
    ))
}

fn is_backup_due(trial: &Trial) -> anyhow::Result<bool> {
    let operators = [
        "get",
        "pod",
        "-n=forebay-system",
        "-l=app.kubernetes.io/component=operator",
        "-o=jsonpath={.items[*].metadata.name}",
    ];
    for pod in trial.kubectl.run(&operators)?.split_whitespace() {
        let path = format!("/api/v1/namespaces/forebay-system/pods/{pod}:7301/proxy/metrics");
        if trial
            .kubectl
            .run(&["get", "--raw", &path])?
            .contains(r#"forebay_operator_backup_due{cache_cluster="default/backups"} 1"#)
        {
            return Ok(true);
        }
    }
    Ok(false)
}
