//! The version of a file in a directory store: size, modification time, inode and change time. Pure.
//!
//! Only the change time reveals an overwrite by `cp -p`. But `chown` and `chmod` set it, too.

use forebay_types::Fingerprint;
use rustix::fs::Stat;

pub(crate) fn fingerprint(stat: &Stat) -> Fingerprint {
    Fingerprint {
        size: stat.st_size as u64,
        mtime_ns: mtime_ns(stat),
        etag: format!(
            "{:x}-{:x}-{:x}",
            stat.st_ino, stat.st_ctime, stat.st_ctime_nsec
        ),
    }
}

pub(super) fn mtime_ns(stat: &Stat) -> i64 {
    stat.st_mtime
        .saturating_mul(1_000_000_000)
        .saturating_add(stat.st_mtime_nsec as i64)
}

/// Whether two fingerprints differ at most by the time of a rename.
pub(crate) fn is_same_file(one: &Fingerprint, other: &Fingerprint) -> bool {
    (one.size, one.mtime_ns) == (other.size, other.mtime_ns)
}

/// `None`: it is the version of an object. Those have other entity tags.
fn inode(version: &Fingerprint) -> Option<u64> {
    let mut numbers = version
        .etag
        .split('-')
        .map(|it| u64::from_str_radix(it, 16));
    let inode = numbers.next()?.ok();
    let times = numbers.try_fold(0, |count, number| number.map(|_| count + 1));
    inode.filter(|_| times == Ok(2))
}

/// Whether a version is that of a file in a directory store.
pub fn is_of_directory(version: &Fingerprint) -> bool {
    inode(version).is_some()
}

/// Whether two versions of such a file differ in nothing but their change time. The content may still differ.
pub fn is_touched(before: &Fingerprint, now: &Fingerprint) -> bool {
    before != now
        && is_same_file(before, now)
        && is_of_directory(before)
        && inode(before) == inode(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_change_time_of_the_same_file_is_a_touch() {
        let version = |mtime_ns, etag: &str| Fingerprint {
            size: 1,
            mtime_ns,
            etag: etag.to_owned(),
        };
        let before = version(5, "1f-a-b");
        assert!(is_touched(&before, &version(5, "1f-a-c")));
        for now in [before.clone(), version(6, "1f-a-c"), version(5, "20-a-c")] {
            assert!(!is_touched(&before, &now), "{now:?}");
        }
        for etag in ["", "1f-2", "\"1f-2-3\"", "1f-2-3-4"] {
            assert!(!is_of_directory(&version(5, etag)), "{etag}");
        }
    }
}
