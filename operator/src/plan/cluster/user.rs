//! The user of pods. OpenShift gives each namespace a range of ids, and its constraint `restricted-v2` admits no others.

use crate::plan::name::Labels;
use k8s_openapi::api::apps::v1::StatefulSet;

/// Annotations of a namespace of OpenShift with ranges such as `1000680000/10000` or `1000680000-1000689999`.
const USERS: &str = "openshift.io/sa.scc.uid-range";
const GROUPS: &str = "openshift.io/sa.scc.supplemental-groups";

/// The ids with which a daemon runs. Its volumes belong to the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct User {
    pub uid: i64,
    pub gid: i64,
}

impl User {
    /// The user that distroless images call nonroot.
    pub const NOBODY: User = User {
        uid: 65_532,
        gid: 65_532,
    };

    /// The user that a namespace with these annotations admits.
    pub fn of_namespace(annotations: &Labels) -> User {
        let first = |name| {
            let number = annotations.get(name)?.split(['/', '-']).next()?;
            number.parse().ok().filter(|id| *id > 0)
        };
        first(USERS).map_or(User::NOBODY, |uid| User {
            uid,
            gid: first(GROUPS).unwrap_or(uid),
        })
    }

    /// The user of existing masters.
    pub fn of_masters(set: &StatefulSet) -> Option<User> {
        let pod = set.spec.as_ref()?.template.spec.as_ref()?;
        let context = pod.security_context.as_ref()?;
        Some(User {
            uid: context.run_as_user?,
            gid: context.run_as_group?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::name::labels;

    #[test]
    fn the_user_is_the_first_that_the_namespace_admits() {
        for (annotations, uid, gid) in [
            (labels([]), 65_532, 65_532),
            (labels([(USERS, "0/10")]), 65_532, 65_532),
            (labels([(USERS, "1000-1999")]), 1000, 1000),
            (
                labels([(USERS, "1000/10"), (GROUPS, "2000/5,30/5")]),
                1000,
                2000,
            ),
        ] {
            assert_eq!(User::of_namespace(&annotations), User { uid, gid });
        }
    }
}
