//! The directories in which volumes of any node have write leases, as the `Watch` stream reports them.

use forebay_proto::v1::LeasedDirectory;
use forebay_types::Ino;
use parking_lot::RwLock;
use std::collections::HashMap;

#[derive(Default)]
pub(super) struct LeasedDirectories(RwLock<HashMap<Ino, Vec<u32>>>);

impl LeasedDirectories {
    pub(super) fn apply(&self, news: Vec<LeasedDirectory>) {
        let mut all = self.0.write();
        for LeasedDirectory { dir, holders } in news {
            match (dir, holders.len()) {
                (0, _) => all.clear(),
                (_, 0) => drop(all.remove(&Ino(dir))),
                _ => drop(all.insert(Ino(dir), holders)),
            }
        }
    }

    pub(super) fn has_other(&self, dir: Ino, holder: u64) -> bool {
        self.0
            .read()
            .get(&dir)
            .is_some_and(|all| all.iter().any(|other| *other != holder as u32))
    }
}
