mod conditions;
mod objects;
mod restores;
mod stores;

use super::*;
use crate::plan::{
    condition,
    dataset::{mount::Row, volume::Claimant},
    object::Kind,
};
use forebay_client::Error as CallError;
use forebay_crds::{CacheClusterStatus, LockScope, UnderStoreStatus, Write, WriteMode};
use forebay_proto::v1::Holder;
use forebay_types::{Code, Sealed};
use forebay_ufs_spec::NETWORKS;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

fn dataset(mounts: &Value) -> Dataset {
    serde_json::from_value(json!({
        "metadata": {"name": "d", "namespace": "ns", "uid": "D", "finalizers": [FINALIZER]},
        "spec": {"clusterRef": {"name": "c"}, "mounts": mounts},
    }))
    .unwrap()
}

/// In use for a while.
fn one() -> Dataset {
    let mut dataset = dataset(&json!([{"uri": "s3://b", "secretRef": {"name": "s"}}]));
    dataset.status = Some(DatasetStatus {
        under_store: Some(UnderStoreStatus::default()),
        ..DatasetStatus::default()
    });
    dataset
}

fn cluster(namespace: &str, access: &[&str]) -> CacheCluster {
    serde_json::from_value(json!({
        "metadata": {"name": "c", "namespace": namespace, "uid": "C"},
        "spec": {"workers": [], "access": {"namespaces": access}},
    }))
    .unwrap()
}

fn not_ready_for(reason: Reason) -> CacheCluster {
    let mut cluster = cluster("ns", &[]);
    let findings = [Finding::no(READY, reason, "")];
    cluster.status = Some(CacheClusterStatus {
        conditions: condition::merge(&[], &findings, None, at(0)),
        ..CacheClusterStatus::default()
    });
    cluster
}

fn fault(path: &str) -> Vec<Problem> {
    vec![Problem {
        reason: forebay_health::Reason::StoreUnreachable,
        object: forebay_health::Object::Mount(path.to_owned()),
        cause: "no answer".to_owned(),
        remedy: "wait".to_owned(),
    }]
}

fn claim(phase: &str) -> PersistentVolumeClaim {
    let metadata = json!({"name": "d", "namespace": "ns", "uid": "P"});
    serde_json::from_value(json!({"metadata": metadata, "status": {"phase": phase}})).unwrap()
}

fn volume(holder: &str) -> PersistentVolume {
    volume_of("C", holder)
}

fn volume_of(cluster: &str, holder: &str) -> PersistentVolume {
    let names = Names {
        key: Key::new("ns", "c"),
        uid: cluster.to_owned(),
    };
    let mut volume = volume::volume(
        &Key::new("ns", "d"),
        "D",
        &names,
        &Claimant::own(
            &Key::new("ns", "d"),
            "D",
            volume::READ_ONLY,
            &self::cluster("ns", &[]),
        ),
    );
    let spec = volume.spec.as_mut().unwrap();
    spec.claim_ref.as_mut().unwrap().uid = Some(holder.to_owned());
    volume
}

fn credentials(key: &str) -> Credentials {
    Credentials::new([("AWS_ACCESS_KEY_ID".to_owned(), key.to_owned())].into())
}

fn seal_key() -> SealKey {
    SealKey::new(&[7; forebay_seal::KEY_LEN]).unwrap()
}

fn sealed(uri: &str, key: &str) -> Sealed {
    let mount = &dataset(&json!([{"uri": uri}])).spec.mounts[0];
    seal_key()
        .seal(&Wanted::new("/ns/d", mount, None).spec(), &credentials(key))
        .unwrap()
}

fn row(uri: &str, key: &str) -> Row {
    Row {
        uri: uri.to_owned(),
        options: [(NETWORKS.key.to_owned(), "public,private".to_owned())].into(),
        sync: "auto".parse().unwrap(),
        credentials: Some(sealed(uri, key).id()),
        uses_former_secondary: false,
        is_spreading: false,
    }
}

/// What was observed, in good order.
struct Case {
    dataset: Dataset,
    cluster: Option<CacheCluster>,
    table: Option<Table>,
    leaderless_since: i64,
    workers: usize,
    has_loss: bool,
    faults: Vec<Problem>,
    usage: BTreeMap<String, MountUsage>,
    secrets: BTreeMap<String, Secret>,
    attempts: BTreeMap<String, Attempt>,
    volume: Option<PersistentVolume>,
    claim: Option<PersistentVolumeClaim>,
    named_volume: Option<PersistentVolume>,
    is_used: bool,
    least_sizes: Vec<String>,
    user_volumes: Vec<UserVolume>,
    now: i64,
}

impl Default for Case {
    fn default() -> Case {
        Case {
            dataset: one(),
            cluster: Some(cluster("ns", &[])),
            table: Some([("/ns/d".to_owned(), row("s3://b", "k"))].into()),
            leaderless_since: 0,
            workers: 1,
            has_loss: false,
            faults: Vec::new(),
            usage: BTreeMap::new(),
            secrets: [("s".to_owned(), Secret::Present(credentials("k")))].into(),
            attempts: BTreeMap::new(),
            volume: Some(volume("P")),
            claim: Some(claim("Bound")),
            named_volume: None,
            is_used: false,
            least_sizes: Vec::new(),
            user_volumes: Vec::new(),
            now: 1000,
        }
    }
}

impl Case {
    fn plan(&self) -> Plan {
        let nodes = [(1, "n1".to_owned())].into();
        let mount = |path: &String| forebay_proto::v1::Mount {
            path: path.clone(),
            ..Default::default()
        };
        let report = forebay_proto::v1::ReportResponse {
            mounts: self.usage.keys().map(mount).collect(),
            usage: self.usage.values().cloned().collect(),
            ..Default::default()
        };
        let problems = [self.faults.clone(), forebay_health::problems(&report)].concat();
        plan(&Observed {
            dataset: &self.dataset,
            cluster: self.cluster.as_ref(),
            masters: match &self.table {
                Some(table) => Masters::Leading {
                    table,
                    workers: self.workers,
                    problems: &problems,
                    usage: &self.usage,
                    nodes: &nodes,
                    has_loss: self.has_loss,
                },
                None => Masters::NoLeader {
                    since: at(self.leaderless_since),
                },
            },
            key: Some(&seal_key()),
            secrets: &self.secrets,
            tokens: &BTreeMap::new(),
            webhook: Some(&events::Endpoint {
                namespace: "system".to_owned(),
                authority: "PEM".to_owned(),
            }),
            attempts: &self.attempts,
            volume: self.volume.as_ref(),
            claim: self.claim.as_ref(),
            named_volume: self.named_volume.as_ref(),
            is_used: self.is_used,
            least_sizes: &self.least_sizes,
            user_volumes: &self.user_volumes,
            now: at(self.now),
        })
    }

    fn failed(mut self, wanted: Option<Wanted>, code: Code, failures: u32) -> Case {
        let error = CallError::new(code, "the store's words");
        let outcome = Outcome::Failed {
            at: at(self.now),
            failures,
            error,
        };
        let attempt = Attempt { wanted, outcome };
        self.attempts.insert("/ns/d".to_owned(), attempt);
        self
    }

    fn deleted(mut self) -> Case {
        let mut value = serde_json::to_value(&self.dataset).unwrap();
        value["metadata"]["deletionTimestamp"] = json!("1970-01-01T00:10:00Z");
        self.dataset = serde_json::from_value(value).unwrap();
        self
    }

    fn without_volume(self) -> Case {
        Case {
            volume: None,
            claim: None,
            ..self
        }
    }
}

/// Ready, Progressing and Degraded with their reasons; `!` before those that do not hold.
fn said(plan: &Plan) -> String {
    let of = |finding: &Finding| {
        let not = if finding.holds { "" } else { "!" };
        format!("{not}{}", finding.reason)
    };
    assert_eq!(condition::merge(&[], &plan.findings, None, at(0)).len(), 3);
    plan.findings.iter().map(of).collect::<Vec<_>>().join(" ")
}
