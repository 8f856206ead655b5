//! Translates between the names of users and groups in HDFS and their numbers on this machine.

use super::tree::PERMISSION_BITS;
use crate::{access::View, options::Options};
use forebay_types::{Access, AccessChange, input};
use forebay_ufs_spec::NETWORKS;
use hdfs_native::client::FileStatus;
use std::collections::BTreeMap;

type Numbers = BTreeMap<String, u32>;

/// An unknown name has the number 0, which a mount shows as the user or group that has mounted it.
pub(super) struct Owners {
    pub(super) view: View,
    users: Numbers,
    groups: Numbers,
}

/// The names and numbers in a file such as `/etc/passwd`.
fn numbers(path: &str) -> Numbers {
    let text = input::read(path).unwrap_or_default();
    let entry = |line: &str| {
        let mut fields = line.split(':');
        Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))
    };
    String::from_utf8_lossy(&text)
        .lines()
        .filter_map(entry)
        .collect()
}

fn name(numbers: &Numbers, number: Option<u32>) -> Option<&str> {
    let number = number.filter(|number| *number != 0)?;
    let (name, _) = numbers.iter().find(|(_, it)| **it == number)?;
    Some(name)
}

impl Owners {
    pub(super) fn new(options: &Options) -> Owners {
        // The operator sets this option for every Dataset.
        if options.has(NETWORKS.key) {
            return Owners {
                view: View::Pods,
                users: Numbers::new(),
                groups: Numbers::new(),
            };
        }
        let mut users = numbers("/etc/passwd");
        let process = rustix::process::geteuid().as_raw();
        let acting = options
            .text("user")
            .or_else(|| std::env::var("HADOOP_USER_NAME").ok());
        // The user who has mounted it acts under this name.
        if let Some(acting) = acting.filter(|_| process != 0) {
            users.retain(|name, uid| *name != acting && *uid != process);
        }
        Owners {
            view: View::of(options),
            users,
            groups: numbers("/etc/group"),
        }
    }

    /// The mode and owner to report.
    pub(super) fn access(&self, status: &FileStatus) -> Option<Access> {
        (self.view != View::Pods).then(|| Access {
            mode: status.permission & PERMISSION_BITS,
            uid: self.users.get(&status.owner).copied().unwrap_or(0),
            gid: self.groups.get(&status.group).copied().unwrap_or(0),
        })
    }

    /// The names of the user and the group to write. A new file has the group of its directory.
    pub(super) fn names(&self, change: AccessChange) -> [Option<&str>; 2] {
        let gid = change.gid.filter(|_| !change.is_default_group);
        [name(&self.users, change.uid), name(&self.groups, gid)]
    }
}
