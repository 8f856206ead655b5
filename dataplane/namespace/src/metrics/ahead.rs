//! Counts the directories that are listed ahead, and how many of them a client then asks for.

use forebay_ahead::directories::Rule;
use forebay_types::Ino;
use prometheus_client::{
    metrics::{counter::Counter, family::Family},
    registry::Registry,
};
use quick_cache::sync::Cache;

/// Directories that wait for their use. Further ones displace them.
const REMEMBERED: usize = 65_536;

type ByGuess = Family<[(&'static str, &'static str); 1], Counter>;

pub(crate) struct ListedAhead {
    unused: Cache<Ino, Rule>,
    listed: ByGuess,
    used: ByGuess,
}

impl Default for ListedAhead {
    fn default() -> ListedAhead {
        ListedAhead {
            unused: Cache::new(REMEMBERED),
            listed: ByGuess::default(),
            used: ByGuess::default(),
        }
    }
}

impl ListedAhead {
    pub(super) fn register(&self, registry: &mut Registry) {
        for (name, help, family) in [
            (
                "ahead_listings",
                "Directories listed before a client asked for them, by `guess`",
                &self.listed,
            ),
            (
                "ahead_used_listings",
                "Those directories that a client then asked this master for, by `guess`",
                &self.used,
            ),
        ] {
            for rule in Rule::ALL {
                count(family, rule, 0);
            }
            registry.register(name, help, family.clone());
        }
    }

    pub(crate) fn listed(&self, dir: Ino, rule: Rule) {
        self.unused.insert(dir, rule);
        count(&self.listed, rule, 1);
    }

    pub(crate) fn asked(&self, dir: Ino) {
        if self.unused.contains_key(&dir)
            && let Some((_, rule)) = self.unused.remove(&dir)
        {
            count(&self.used, rule, 1);
        }
    }
}

fn count(family: &ByGuess, rule: Rule, directories: u64) {
    let label = [("guess", rule.name())];
    family.get_or_create(&label).inc_by(directories);
}
