//! What must be true of Forebay on a Kubernetes cluster.

mod authority;
mod certificates;
mod claims;
mod console;
mod deletion;
mod disks;
mod distributed;
mod drafts;
mod edits;
mod examples;
mod faults;
mod first_release;
mod floor;
mod fresh;
mod gateway;
mod intruders;
mod limits;
mod locality;
mod locks;
mod long_directory;
mod masters;
mod migration;
mod namespace;
mod nested;
mod no_master;
mod node_loss;
mod outage;
mod privileges;
mod provisioning;
mod recovery;
mod reinstall;
mod replaced;
mod rollback;
mod scratch;
mod secrets;
mod sources;
mod spark;
mod stolen_node;
mod stopped;
mod story;
mod taints;
mod tenants;
mod training;
mod tutorial;
mod unsent;
mod upgrade;
mod volumes;
mod warmup;
mod webhook;
mod write_back;
mod writer;
mod writing;

use forebay_testkit::kubernetes::Trial;

/// A scenario: its name, what must be true, and whether it is. It returns what it measured.
pub(crate) struct Scenario {
    /// Its name.
    pub(crate) name: &'static str,
    /// What must be true.
    pub(crate) claim: &'static str,
    /// Whether others may run beside it: it neither breaks what they use, nor measures speed.
    pub(crate) shares: bool,
    /// Runs it.
    pub(crate) run: fn(&Trial) -> anyhow::Result<String>,
}

/// Starts from an installation of the last release, and therefore runs alone.
pub(crate) const FROM_RELEASE: Scenario = Scenario {
    name: "upgrade",
    claim: "the last release is upgraded and rolled back while pods read and write: no error",
    shares: false,
    run: upgrade::run,
};

/// Starts from the release before the last one.
pub(crate) const FROM_BELOW_FLOOR: Scenario = Scenario {
    name: "floor",
    claim: "an older release is not rolled; once it runs the last one, its level is raised and it is: no read error",
    shares: false,
    run: floor::run,
};

/// Starts from the data of the first release.
pub(crate) const FROM_FIRST_RELEASE: Scenario = Scenario {
    name: "first-release",
    claim: "version 0.1 is stopped and upgraded: metadata and cache stay",
    shares: false,
    run: first_release::run,
};

/// Those that take too long for every run, and run only if they are named.
pub(crate) const ON_REQUEST: &[Scenario] = &[
    Scenario {
        name: "spark",
        claim: "nine of ten tasks of Spark's second scan run on the node that caches their file",
        shares: false,
        run: spark::run,
    },
    Scenario {
        name: "scratch",
        claim: "Spark writes a scratch Dataset on two nodes, one is drained, and a second job reads all rows",
        shares: false,
        run: scratch::run,
    },
    Scenario {
        name: "distributed",
        claim: "two ranks resume from their last checkpoint after the loss of a node, and a pod follows their logs",
        shares: false,
        run: distributed::run,
    },
    Scenario {
        name: "model",
        claim: "pods on two nodes load a gated model from a hub, which sends each byte once",
        shares: false,
        run: sources::model::run,
    },
];

/// All others. Those that share the cluster run first, then the others one by one, each group in this order.
pub(crate) const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "story",
        claim: "apply, wait, read on every node: right bytes, each fetched once",
        shares: false,
        run: story::run,
    },
    Scenario {
        name: "secret",
        claim: "a wrong Secret is told within 10 s, the right one mends it",
        shares: true,
        run: secrets::run,
    },
    Scenario {
        name: "tenants",
        claim: "two tenants of one cluster do not see each other's data",
        shares: true,
        run: tenants::run,
    },
    Scenario {
        name: "claims",
        claim: "claims that users make show what they may see, and keep the Dataset",
        shares: true,
        run: claims::run,
    },
    Scenario {
        name: "authority",
        claim: "labels and edits give nobody what RBAC and grants do not",
        shares: true,
        run: authority::run,
    },
    Scenario {
        name: "intruders",
        claim: "who has no certificate, or the wrong one, reads and changes nothing",
        shares: true,
        run: intruders::run,
    },
    Scenario {
        name: "stolen-node",
        claim: "root on a node reaches the volumes of its pods, while they run, and nothing else",
        shares: true,
        run: stolen_node::run,
    },
    Scenario {
        name: "privileges",
        claim: "workers have no root and FUSE hosts two capabilities, and passthrough still works",
        shares: true,
        run: privileges::run,
    },
    Scenario {
        name: "limits",
        claim: "a tenant who fills the cache, floods the masters and probes the network harms nobody",
        shares: true,
        run: limits::run,
    },
    Scenario {
        name: "examples",
        claim: "the examples of training and Spark run as they are written",
        shares: false,
        run: examples::run,
    },
    Scenario {
        name: "tutorial",
        claim: "the commands of the tutorial print what it shows",
        shares: false,
        run: tutorial::run,
    },
    Scenario {
        name: "edits",
        claim: "a Dataset is edited while pods read: no read error",
        shares: true,
        run: edits::run,
    },
    Scenario {
        name: "fresh",
        claim: "once the sync interval has passed, the first look shows the bucket as it is",
        shares: true,
        run: fresh::run,
    },
    Scenario {
        name: "locality",
        claim: "pods go to the node that holds what they mount, unless they opt out",
        shares: true,
        run: locality::run,
    },
    Scenario {
        name: "faults",
        claim: "kills and replacements while pods read: no read error",
        shares: false,
        run: faults::run,
    },
    Scenario {
        name: "reinstall",
        claim: "all pods of forebay-system deleted together while pods read: no read error; their end leaves no key",
        shares: false,
        run: reinstall::run,
    },
    Scenario {
        name: "writing",
        claim: "a pod writes while everything is replaced: the bucket and other nodes have every file",
        shares: false,
        run: writing::run,
    },
    Scenario {
        name: "nested",
        claim: "a volume inside a claim stays mounted when the master is replaced",
        shares: true,
        run: nested::run,
    },
    Scenario {
        name: "unsent",
        claim: "the only copy of a file blocks the deletion of its CacheCluster",
        shares: true,
        run: unsent::run,
    },
    Scenario {
        name: "provisioning",
        claim: "a StorageClass gives each claim a directory of its own, which outlives it",
        shares: true,
        run: provisioning::run,
    },
    Scenario {
        name: "volumes",
        claim: "the examples of a notebook, a clone and Spark run; fsGroup and reclaimPolicy are honored",
        shares: false,
        run: volumes::run,
    },
    Scenario {
        name: "gateway",
        claim: "a pod with only envFrom uses S3; keys reach their own namespace, and end with their Secret",
        shares: false,
        run: gateway::run,
    },
    Scenario {
        name: "write-back",
        claim: "no closed file is lost with a node, by a drain, or by deleting workers, Dataset and CacheCluster",
        shares: false,
        run: write_back::run,
    },
    Scenario {
        name: "locks",
        claim: "pods on two nodes push to one Git branch, and count in one SQLite database under kills: nothing is lost",
        shares: false,
        run: locks::run,
    },
    Scenario {
        name: "console",
        claim: "kubectl forebay shows each user what Kubernetes allows, and no route leaks a name or a size",
        shares: false,
        run: console::run,
    },
    Scenario {
        name: "webhook",
        claim: "a change that a store posts shows in pods; wrong tokens and large bodies are refused",
        shares: false,
        run: webhook::run,
    },
    Scenario {
        name: "migration",
        claim: "a table moves from HDFS to S3 under jobs, with leader and worker killed: no error, every file once",
        shares: false,
        run: migration::run,
    },
    Scenario {
        name: "no-master",
        claim: "a minute without the only master: pods read on, other clusters' volumes mount",
        shares: false,
        run: no_master::run,
    },
    Scenario {
        name: "stopped",
        claim: "one and three masters are scaled to zero, or lose their StatefulSet: they return with their metadata",
        shares: false,
        run: stopped::run,
    },
    Scenario {
        name: "lost",
        claim: "the only master loses its volume, without and with a backup: pods go on, and dirty files arrive",
        shares: true,
        run: recovery::of_one,
    },
    Scenario {
        name: "backups",
        claim: "three masters go on from a survivor on request, and from a backup once that is reachable",
        shares: true,
        run: recovery::of_three,
    },
    Scenario {
        name: "rebuilt",
        claim: "a new CacheCluster starts from the backups of a deleted one, without its key",
        shares: true,
        run: recovery::rebuilt::run,
    },
    Scenario {
        name: "prune",
        claim: "deleting what is in use touches nothing, in the foreground or not; the whole application goes by itself",
        shares: true,
        run: replaced::prune::run,
    },
    Scenario {
        name: "restore",
        claim: "a namespace comes back from old snapshots of three masters: pods see the bucket as it is",
        shares: true,
        run: replaced::restore::of_everything,
    },
    Scenario {
        name: "restore-beside",
        claim: "a namespace is restored under another name while the original runs: neither touches the other",
        shares: true,
        run: replaced::restore::beside_the_original,
    },
    Scenario {
        name: "restore-claims",
        claim: "a restored claim gets its volume back, but only with a grant",
        shares: true,
        run: replaced::restore::of_claims,
    },
    Scenario {
        name: "platform",
        claim: "a LimitRange, a range of users, a ServiceAccount and an affinity; a worker keeps its room, and outlives its token",
        shares: false,
        run: replaced::platform::run,
    },
    Scenario {
        name: "warmup",
        claim: "20,000 files, operator and master killed on the way: complete and verified",
        shares: false,
        run: warmup::run,
    },
    Scenario {
        name: "share",
        claim: "a claim is read, written and moved into a bucket; no link or other namespace gets past its grant",
        shares: true,
        run: sources::share::run,
    },
    Scenario {
        name: "frozen",
        claim: "a frozen Dataset shows its versions after the bucket changed, and is not frozen anew after a loss",
        shares: true,
        run: sources::frozen::run,
    },
    Scenario {
        name: "gate",
        claim: "a Job that is applied with its Dataset and policy holds no node while it waits, and fetches nothing",
        shares: true,
        run: sources::gate::run,
    },
    Scenario {
        name: "masters",
        claim: "1, 3, 5, 3 masters while pods read: no read error",
        shares: true,
        run: masters::run,
    },
    Scenario {
        name: "certificates",
        claim: "another certificate authority while pods read: no read error",
        shares: false,
        run: certificates::run,
    },
    Scenario {
        name: "rollback",
        claim: "what an older operator cannot read stays, and pods read on",
        shares: false,
        run: rollback::run,
    },
    Scenario {
        name: "node",
        claim: "a node goes and comes back: mounts there heal, others read on",
        shares: false,
        run: node_loss::run,
    },
    Scenario {
        name: "outage",
        claim: "two minutes without the API server: pods read on, then all is reconciled",
        shares: false,
        run: outage::run,
    },
    Scenario {
        name: "training",
        claim: "a dataset that fits only into all nodes is fetched once, also when a node is drained under readers",
        shares: false,
        run: training::run,
    },
    Scenario {
        name: "taints",
        claim: "a worker without a successor outlives the pods that write; others are told why they wait",
        shares: false,
        run: taints::run,
    },
    Scenario {
        name: "drafts",
        claim: "written files take neither the memory of the FUSE host nor the reserve of a disk",
        shares: false,
        run: drafts::run,
    },
    Scenario {
        name: "long-directory",
        claim: "eight pods list 1.17 million names at once: the FUSE host survives, and another volume reads on",
        shares: false,
        run: long_directory::run,
    },
    Scenario {
        name: "disks",
        claim: "only allowed directories of nodes; a node that was off erases its part when it is back",
        shares: false,
        run: disks::run,
    },
    Scenario {
        name: "namespace",
        claim: "a namespace with all of it is deleted within 30 s, and leaves nothing on nodes",
        shares: false,
        run: namespace::run,
    },
    Scenario {
        name: "deletion",
        claim: "deleting in any order leaves nothing",
        shares: false,
        run: deletion::run,
    },
    // The last one, because the bucket of the others goes with its node.
    Scenario {
        name: "pools",
        claim: "all nodes are replaced by another pool under a reader and a writer: no error, no lost file",
        shares: false,
        run: replaced::pools::run,
    },
];
