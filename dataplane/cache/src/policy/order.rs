//! The eviction order of a tier or quota: one policy for each class of files, of which the lowest is emptied first.

use super::{Entry, Factory, Policy, Victims};
use crate::{budget::Charge, file::map::FileMap};
use forebay_types::{FileId, caching::Priority};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// Cached only because it is being read.
    Passing,
    Kept(Priority),
}

impl Class {
    fn index(self) -> usize {
        match self {
            Class::Passing => 0,
            Class::Kept(priority) => 1 + priority as usize,
        }
    }
}

/// Where a file belongs in an order.
pub(crate) type Place = (Class, Entry);

/// Whether a file may be evicted now.
pub(crate) enum Readiness {
    /// That frees this many bytes.
    Ready(u64),
    InUse,
    /// Not yet, but before any file of a higher class.
    Deferred,
}

pub(crate) struct Order {
    policies: [Box<dyn Policy>; 4],
    /// For each policy, how often it has met a file in use since it last found a victim.
    refusals: [usize; 4],
    memory: Charge,
}

impl Order {
    pub(crate) fn new(factory: &Factory, memory: Charge) -> Order {
        Order {
            policies: std::array::from_fn(|_| factory()),
            refusals: [0; 4],
            memory,
        }
    }

    /// Adds, updates or, without a place, removes a file.
    pub(crate) fn place(&mut self, id: FileId, place: Option<Place>) {
        for (index, policy) in self.policies.iter_mut().enumerate() {
            match place {
                Some((class, entry)) if class.index() == index => policy.weigh(id, entry),
                _ if policy.is_empty() => {}
                _ => policy.remove(id),
            }
        }
        self.charge();
    }

    /// See [`Policy::spare`].
    pub(crate) fn spare(&mut self, id: FileId, (class, entry): Place) {
        self.policies[class.index()].spare(id, entry);
        self.charge();
    }

    pub(crate) fn touch(&mut self, id: FileId, class: Class) {
        self.policies[class.index()].touch(id);
        self.charge();
    }

    /// See [`Policy::may_displace`].
    pub(crate) fn may_displace(&self, id: FileId, class: Class) -> bool {
        self.policies[..class.index()]
            .iter()
            .any(|lower| !lower.is_empty())
            || self.policies[class.index()].may_displace(id)
    }

    /// See [`Policy::admit_copy`].
    pub(crate) fn admit_copy(&mut self, id: FileId, class: Class) -> bool {
        let is_admitted = self.policies[..class.index()]
            .iter()
            .any(|lower| !lower.is_empty())
            || self.policies[class.index()].admit_copy(id);
        self.charge();
        is_admitted
    }

    fn charge(&mut self) {
        self.memory
            .set(self.policies.iter().map(|policy| policy.memory()).sum());
    }

    /// See [`Policy::victims`].
    pub(crate) fn victims(
        &mut self,
        mut need: u64,
        readiness_of: &mut dyn FnMut(FileId) -> Readiness,
    ) -> Victims {
        let mut all = Victims::default();
        let mut weights = FileMap::default();
        let classes = self.policies.iter_mut().zip(&mut self.refusals);
        for (policy, refusals) in classes.filter(|(policy, _)| !policy.is_empty()) {
            let mut has_deferred = false;
            let mut is_evictable = |id| {
                match readiness_of(id) {
                    Readiness::Ready(weight) => {
                        weights.insert(id, weight);
                        return true;
                    }
                    Readiness::InUse => *refusals += 1,
                    Readiness::Deferred => has_deferred = true,
                }
                false
            };
            let victims = policy.victims(need, &mut is_evictable);
            let got = victims.files.iter().filter_map(|id| weights.get(id)).sum();
            need = need.saturating_sub(got);
            if !victims.more || !victims.files.is_empty() {
                *refusals = 0;
            }
            all.files.extend(victims.files);
            if need > 0 && has_deferred {
                all.more = true;
                break;
            }
            all.more = victims.more;
            // A class whose files are all in use must not hide the next.
            if need == 0 || all.more && *refusals <= policy.len() {
                break;
            }
        }
        all
    }

    pub(crate) fn len(&self) -> usize {
        self.policies.iter().map(|policy| policy.len()).sum()
    }
}
