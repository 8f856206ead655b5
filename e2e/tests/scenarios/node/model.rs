//! The [random programs](crate::model) in a cluster of two nodes, whose FUSE host is killed now and then.

use super::{write_back::SOON, *};
use crate::model::{
    Runner,
    bed::{Bed, Mode, Objects, compare_with_store, with_directories, write_files},
    check, one_node, search,
    steps::Call,
    two_nodes,
};
use forebay_testkit::s3::{Backend as _, Query};

struct Cluster {
    node: Node,
    mode: Mode,
    roots: [PathBuf; 2],
    /// A read-only volume, which stands in for the store of a scratch mount.
    observer: PathBuf,
    is_lost: bool,
}

fn catch_up(mount: &Path) {
    rustix::fs::getxattr(mount, "user.forebay.current", &mut [0; 8]).unwrap();
}

impl Cluster {
    fn start(mode: Mode) -> Cluster {
        let node = Node::in_playground(1, 2, &SOON);
        let roots = node.two_volumes(match mode {
            Mode::Through => "through",
            Mode::Back => "back",
            Mode::Scratch => "scratch",
        });
        Cluster {
            observer: node.attach(&node.volume("3", "/ns/x")).unwrap(),
            node,
            mode,
            roots,
            is_lost: false,
        }
    }

    fn objects(&self, dir: &str) -> Objects {
        let prefix = format!("x/{dir}/");
        let all = Query {
            prefix: prefix.clone(),
            delimiter: None,
            after: None,
            limit: 100_000,
        };
        let listed = self.node.world.store.list(BUCKET, &all).unwrap().objects;
        with_directories(listed.into_iter().filter_map(|(key, _)| {
            let name = key.strip_prefix(&prefix)?;
            Some((name.to_owned(), self.node.object(&format!("{dir}/{name}"))?))
        }))
    }

    fn scratch_files(&self, dir: &str) -> Objects {
        catch_up(&self.observer);
        let files = one_node::tree(&self.observer.join(dir)).into_iter();
        files.map(|(key, (_, content))| (key, content)).collect()
    }
}

impl Bed for Cluster {
    fn mode(&self) -> Mode {
        self.mode
    }

    fn root(&self, node: usize) -> PathBuf {
        self.roots[node].clone()
    }

    fn fill(&self, dir: &str, files: &[(&str, &str)]) {
        if self.mode == Mode::Scratch {
            write_files(&self.roots[0].join(dir), files);
        } else {
            // The marker keeps the directory while it is empty.
            for (key, content) in [("", "")].iter().chain(files) {
                let content = bytes::Bytes::from(content.as_bytes().to_vec());
                let key = format!("x/{dir}/{key}");
                self.node
                    .world
                    .store
                    .put(BUCKET, &key, content.into())
                    .unwrap();
            }
            compare_with_store(&self.roots[0], &[]);
        }
        for root in &self.roots {
            catch_up(root);
        }
    }

    fn stored(&self, dir: &str) -> Option<Objects> {
        Some(match self.mode {
            Mode::Scratch => self.scratch_files(dir),
            _ => self.objects(dir),
        })
    }

    fn is_clean(&self) -> bool {
        let is_clean = self.node.is_clean();
        if is_clean && self.mode == Mode::Back {
            // Deletions and renames have no dirty file.
            self.node.flush();
        }
        is_clean
    }

    fn is_usable(&self) -> bool {
        !self.is_lost && self.is_clean()
    }

    fn kill_host(&mut self) {
        self.node.replace_host(true);
    }

    fn lose_node(&mut self) -> bool {
        self.is_lost = self.mode != Mode::Scratch;
        if self.is_lost {
            self.node.lose();
        }
        self.is_lost
    }

    fn destroy(&self, dir: &str, key: &str) {
        let key = format!("x/{dir}/{key}");
        self.node.world.store.delete(BUCKET, &key).unwrap();
        compare_with_store(&self.roots[0].join(dir), &["--recursive"]);
    }
}

fn check_cluster(mode: Mode, calls: &[(Call, usize)], run: Runner) {
    let calls = [calls, &[(Call::Kill, 1)]].concat();
    check(|| Cluster::start(mode), &calls, run);
}

#[test]
fn one_node_that_writes_through_behaves_like_a_disk() {
    check_cluster(Mode::Through, &one_node::CALLS, one_node::run);
}

#[test]
fn one_node_that_writes_back_behaves_like_a_disk() {
    check_cluster(Mode::Back, &one_node::CALLS, one_node::run);
}

#[test]
fn one_node_in_scratch_behaves_like_a_disk() {
    check_cluster(Mode::Scratch, &one_node::CALLS, one_node::run);
}

#[test]
fn two_nodes_that_write_through_keep_the_promises() {
    check_cluster(Mode::Through, &two_nodes::CALLS, two_nodes::run);
}

#[test]
fn two_nodes_that_write_back_keep_the_promises() {
    check_cluster(Mode::Back, &two_nodes::CALLS, two_nodes::run);
}

#[test]
fn two_nodes_in_scratch_keep_the_promises() {
    check_cluster(Mode::Scratch, &two_nodes::CALLS, two_nodes::run);
}

#[test]
fn both_checks_notice_sabotage_and_shrink_the_program_to_it() {
    let calls = [(Call::Stat, 1), (Call::Sabotage, 1)];
    let runners: [(Runner, _); 2] = [
        (one_node::run, "the store has None"),
        (two_nodes::run, "is lost"),
    ];
    for (run, complaint) in runners {
        let found = search(|| Cluster::start(Mode::Through), &calls, run).unwrap();
        assert!(found.report.contains(complaint), "{}", found.report);
        let left: Vec<_> = found.steps.iter().map(|step| step.call).collect();
        assert_eq!(left, [Call::Sabotage]);
    }
}
