//! Decides whether the processes of a cluster allow a feature level. Pure.

use forebay_proto::v1::levels_response;
use forebay_types::Level;
use std::fmt;

/// Most processes that a message names.
const NAMED: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Master,
    Worker,
    FuseHost,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Process {
    pub(crate) role: Role,
    pub(crate) name: String,
    /// The highest level that it knows; `None`: it does not answer.
    pub(crate) level: Option<Level>,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Master => "master",
            Role::Worker => "worker",
            Role::FuseHost => "FUSE host",
        })
    }
}

impl From<Process> for levels_response::Process {
    fn from(process: Process) -> levels_response::Process {
        levels_response::Process {
            role: process.role.to_string(),
            name: process.name,
            level: process.level.map(|level| level.0),
        }
    }
}

/// Why the level cannot become `wanted`, and what to do. A master that does not answer may be an old one.
pub(crate) fn obstacle(processes: &[Process], wanted: Level) -> Option<String> {
    let behind: Vec<_> = processes
        .iter()
        .filter(|p| p.level < Some(wanted))
        .collect();
    let named = behind
        .iter()
        .take(NAMED)
        .map(|Process { role, name, level }| match level {
            Some(level) => format!("{role} {name} knows only level {level}"),
            None => format!("{role} {name} does not answer"),
        });
    let mut reasons: Vec<_> = named.collect();
    if behind.len() > NAMED {
        reasons.push(format!("and {} more", behind.len() - NAMED));
    }
    (!behind.is_empty()).then(|| {
        format!(
            "feature level {wanted} needs a newer version of every process, but {}: upgrade or start them (see 'forebay upgrade status')",
            reasons.join(", ")
        )
    })
}

/// Why a master that knows only the level `known` may not be in a cluster, if that is so.
pub(crate) fn too_old(master: u64, known: Level, cluster: Level) -> Option<String> {
    let behind = (known < cluster).then(|| {
        format!(
            "master {master} knows only feature level {known}, and the cluster has level {cluster}: upgrade that master"
        )
    });
    known.refuse_peer(format!("master {master}")).or(behind)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(role: Role, name: &str, level: Option<u32>) -> Process {
        let name = name.to_owned();
        let level = level.map(Level);
        Process { role, name, level }
    }

    #[test]
    fn each_old_or_silent_process_is_an_obstacle() {
        let new = [
            process(Role::Master, "1", Some(1)),
            process(Role::Worker, "a", Some(2)),
        ];
        assert_eq!(obstacle(&new, Level(1)), None);
        for (other, reason) in [
            (
                process(Role::Master, "2", None),
                "but master 2 does not answer:",
            ),
            (
                process(Role::Master, "2", Some(0)),
                "but master 2 knows only level 0:",
            ),
            (
                process(Role::Worker, "b", Some(0)),
                "but worker b knows only level 0:",
            ),
            (
                process(Role::FuseHost, "c", Some(0)),
                "but FUSE host c knows only level 0:",
            ),
        ] {
            let why = obstacle(&[&new[..], &[other]].concat(), Level(1)).unwrap();
            assert!(why.contains(reason), "{why}");
        }
    }

    #[test]
    fn a_message_stays_short_in_a_large_cluster() {
        let old = vec![process(Role::Worker, "a", Some(0)); 500];
        let why = obstacle(&old, Level(1)).unwrap();
        assert!(why.contains(", and 497 more:") && why.len() < 300, "{why}");
    }
}
