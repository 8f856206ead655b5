//! Checks the configuration of a worker.

use forebay_config::{TierSpec, WorkerConfig};
use forebay_service::{config::ConfigError, mount_table::MountTable};
use forebay_types::{ByteSize, PAGE_SIZE};
use rustix::fs::statvfs;

/// Less memory is not enough for a single fill and the index.
const LEAST_MEMORY: ByteSize = ByteSize(32 << 20);

/// Fails with one line that names the value and the remedy if no worker could run like this.
/// Looks at the disks of the tiers, and changes nothing.
pub fn check(config: &WorkerConfig) -> Result<(), ConfigError> {
    let refuse = |text: String| Err(ConfigError(text));
    let (low, high) = (config.low_watermark, config.high_watermark);
    if !(0.0 < low && low < high && high <= 1.0) {
        return refuse(format!(
            "low_watermark {low} and high_watermark {high}: choose 0 < low < high <= 1"
        ));
    }
    let advertised = config.advertise.as_ref().unwrap_or(&config.listen);
    if advertised.is_wildcard() {
        return refuse(format!(
            "no node can connect to {advertised}: give 'advertise', the address of this node, as in \
             advertise = \"10.0.0.7:7100\""
        ));
    }
    if config.tiers.is_empty() {
        return refuse(
            "no cache tier: give at least one, as in SSD=/var/cache/forebay:10GiB".into(),
        );
    }
    if let Some(seconds @ (0 | 3601..)) = config.takeover_seconds {
        return refuse(format!("takeover_seconds {seconds}: choose from 1 to 3600"));
    }
    if config.scrub.bandwidth.0 < PAGE_SIZE {
        return refuse(format!(
            "scrub.bandwidth {}: give at least {}, or turn the scrub off with interval_seconds = 0",
            config.scrub.bandwidth,
            ByteSize(PAGE_SIZE)
        ));
    }
    if config.memory < LEAST_MEMORY {
        return refuse(format!(
            "memory {}: give at least {LEAST_MEMORY}",
            config.memory
        ));
    }
    for (index, tier) in config.tiers.iter().enumerate() {
        if config.tiers[..index]
            .iter()
            .any(|other| other.dir == tier.dir)
        {
            let dir = tier.dir.display();
            return refuse(format!("two tiers in {dir}: give each its own directory"));
        }
        check_tier(tier)?;
    }
    Ok(())
}

fn check_tier(tier: &TierSpec) -> Result<(), ConfigError> {
    let (medium, dir, size) = (tier.medium, tier.dir.display(), tier.size);
    let refuse = |text: String| Err(ConfigError(format!("tier {medium}={dir}:{size}: {text}")));
    if size.0 < PAGE_SIZE {
        return refuse(format!("too small: give at least {}", ByteSize(PAGE_SIZE)));
    }
    if !tier.dir.is_absolute() {
        return refuse("not an absolute path: give one that begins with /".into());
    }
    if let Some(expected) = &tier.path_on_disk {
        let mounts = match MountTable::read() {
            Ok(mounts) => mounts,
            Err(error) => return refuse(format!("cannot read {}: {error}", MountTable::PATH)),
        };
        if mounts.path_on_device(&tier.dir).as_ref() != Some(expected) {
            return refuse("its hostPath is not the mount point of a disk, which requireMountPoint demands: mount the disk".into());
        }
    }
    // The directory itself is made later; its disk is that of the nearest one that exists.
    let Some(existing) = tier.dir.ancestors().find(|dir| dir.exists()) else {
        return refuse("no such disk".into());
    };
    if !existing.is_dir() {
        return refuse(format!(
            "{} is not a directory: choose another",
            existing.display()
        ));
    }
    let disk = match statvfs(existing) {
        Ok(disk) => ByteSize(disk.f_blocks * disk.f_frsize),
        Err(error) => return refuse(format!("cannot look at its disk: {error}")),
    };
    if size > disk {
        return refuse(format!(
            "its disk has only {disk}: give the tier at most that, or another disk"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_config::Eviction;
    use forebay_types::Medium;

    type Change = fn(&mut WorkerConfig);

    fn config(dir: &std::path::Path, size: u64) -> WorkerConfig {
        WorkerConfig {
            data_dir: dir.into(),
            master: "127.0.0.1:1".parse().unwrap(),
            listen: "127.0.0.1:0".parse().unwrap(),
            advertise: None,
            socket: None,
            http: None,
            revision: None,
            takeover_seconds: None,
            tiers: vec![TierSpec {
                medium: Medium::Ssd,
                dir: dir.join("not/there/yet"),
                size: ByteSize(size),
                min_free_percent: 0,
                path_on_disk: None,
            }],
            eviction: Eviction::default(),
            scrub: forebay_config::ScrubConfig::default(),
            high_watermark: 0.95,
            low_watermark: 0.9,
            seal_key: None,
            insecure: false,
            tls: None,
            memory: ByteSize(256 << 20),
        }
    }

    #[test]
    fn refuses_what_cannot_work_and_says_what_to_do() {
        let dir = tempfile::tempdir().unwrap();
        let good = config(dir.path(), 1 << 24);
        assert_eq!(check(&good).map_err(|e| e.0), Ok(()));
        let cases: [(Change, &str); 10] = [
            (|c| c.takeover_seconds = Some(0), "from 1 to 3600"),
            (
                |c| c.listen = "0.0.0.0:7100".parse().unwrap(),
                "give 'advertise'",
            ),
            (|c| c.low_watermark = 0.96, "choose 0 < low < high <= 1"),
            (
                |c| c.high_watermark = f64::NAN,
                "choose 0 < low < high <= 1",
            ),
            (|c| c.tiers.clear(), "give at least one"),
            (|c| c.tiers.push(c.tiers[0].clone()), "own directory"),
            (|c| c.tiers[0].size = ByteSize(1 << 60), "its disk has only"),
            (|c| c.tiers[0].size = ByteSize(17), "too small"),
            (|c| c.tiers[0].dir = "some/where".into(), "begins with /"),
            (
                |c| c.tiers[0].path_on_disk = Some("/elsewhere".into()),
                "mount the disk",
            ),
        ];
        let advertised = WorkerConfig {
            listen: "[::]:7100".parse().unwrap(),
            advertise: Some("node-7:7100".parse().unwrap()),
            ..good.clone()
        };
        assert_eq!(check(&advertised).map_err(|e| e.0), Ok(()));
        for (change, expected) in cases {
            let mut bad = good.clone();
            change(&mut bad);
            let text = check(&bad).unwrap_err().0;
            assert!(text.contains(expected) && !text.contains('\n'), "{text}");
        }
    }
}
