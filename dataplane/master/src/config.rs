//! Checks the configuration of a master.

use crate::raft::node_id;
use forebay_config::MasterConfig;
use forebay_namespace::mounts::check_path;
use forebay_service::config::ConfigError;
use forebay_types::{ByteSize, Code};
use std::{collections::BTreeSet, time::Duration};

/// The least memory that a master works with.
pub const MEMORY_MIN: ByteSize = ByteSize(16 << 20);

/// A lock session expires after this long without a call.
pub(crate) fn lock_timeout(config: &MasterConfig) -> Duration {
    Duration::from_secs(config.lock_timeout_seconds.unwrap_or(30))
}

/// Checks what can be checked without touching anything. URIs and options are checked by the
/// under stores when they are opened, before anything is changed.
pub fn validate(config: &MasterConfig) -> Result<(), ConfigError> {
    if config.memory < MEMORY_MIN {
        return Err(ConfigError(format!(
            "memory = {}: a master needs at least {MEMORY_MIN}",
            config.memory
        )));
    }
    if let Some(seconds @ (0 | 3601..)) = config.lock_timeout_seconds {
        return Err(ConfigError(format!(
            "lock_timeout_seconds = {seconds}: give a number from 1 to 3600"
        )));
    }
    validate_peers(config)?;
    let mut paths = BTreeSet::new();
    for mount in &config.mounts {
        if let Err(why) = check_path(&mount.path) {
            return Err(ConfigError(format!(
                "invalid mount path '{}': {why}: write it like / or /models/llama",
                mount.path
            )));
        }
        if !paths.insert(&mount.path) {
            return Err(ConfigError(format!(
                "two mounts at {}: give each a path of its own",
                mount.path
            )));
        }
    }
    Ok(())
}

/// An invalid URI or option is an error of the configuration, which no restart cures.
pub(crate) fn refused_mount(error: forebay_namespace::error::Error) -> anyhow::Error {
    match error.code {
        Code::InvalidArgument => ConfigError(error.message).into(),
        _ => error.into(),
    }
}

fn validate_peers(config: &MasterConfig) -> Result<(), ConfigError> {
    let refuse = |text: String| Err(ConfigError(text));
    if config.id == 0 {
        return refuse("id = 0: number the masters from 1".to_owned());
    }
    if config.id > node_id::MOST {
        return refuse(format!(
            "id = {}: number the masters from 1 to {}",
            config.id,
            node_id::MOST
        ));
    }
    if !config.peers.is_empty() && !config.join.is_empty() {
        return refuse(
            "peers and join: give 'peers' to the masters that found the group, and 'join' to one \
             that comes later"
                .to_owned(),
        );
    }
    if config.peers.is_empty() {
        return Ok(());
    }
    if !matches!(config.peers.len(), 1 | 3 | 5) {
        return refuse(format!(
            "peers names {} masters: give 1, 3 or 5, this one included",
            config.peers.len()
        ));
    }
    for (n, peer) in config.peers.iter().enumerate() {
        let before = &config.peers[..n];
        if peer.id == 0 || peer.id > node_id::MOST {
            return refuse(format!(
                "peers has a master with id {}: number them from 1 to {}",
                peer.id,
                node_id::MOST
            ));
        }
        if before.iter().any(|b| b.id == peer.id) {
            return refuse(format!("peers has two masters with id {}", peer.id));
        }
        if before.iter().any(|b| b.address == peer.address) {
            return refuse(format!("peers has two masters at {}", peer.address));
        }
    }
    if !config.peers.iter().any(|peer| peer.id == config.id) {
        return refuse(format!(
            "id = {}: no master in peers has it: add this one, too",
            config.id
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_config::Peer;
    use forebay_types::{MountSpec, SyncPolicy};

    fn config(paths: &[&str]) -> MasterConfig {
        let mount = |path: &&str| MountSpec {
            path: (*path).to_owned(),
            uri: "file:///x".into(),
            options: std::collections::BTreeMap::new(),
            sync: SyncPolicy::default(),
            credentials: None,
        };
        MasterConfig {
            data_dir: "/x".into(),
            listen: "127.0.0.1:0".parse().unwrap(),
            id: 1,
            peers: Vec::new(),
            join: Vec::new(),
            cluster: None,
            http: None,
            mounts: paths.iter().map(mount).collect(),
            seal_key: None,
            memory: ByteSize(256 << 20),
            lock_timeout_seconds: None,
            insecure: false,
            tls: None,
        }
    }

    #[test]
    fn mount_paths_are_absolute_normalized_and_different() {
        assert!(validate(&config(&[])).is_ok());
        assert!(validate(&config(&["/", "/a", "/a/b"])).is_ok());
        for bad in ["", "a", "/a/", "//", "/a//b", "/./a", "/a/..", "/a\0"] {
            let error = validate(&config(&[bad])).unwrap_err().to_string();
            assert!(
                error.contains(bad) && error.contains("/models/llama"),
                "{error}"
            );
        }
        let error = validate(&config(&["/a", "/b", "/a"]))
            .unwrap_err()
            .to_string();
        assert!(error.contains("two mounts at /a"), "{error}");
    }

    #[test]
    fn peers_are_an_odd_few_and_hold_this_one() {
        let peer = |id: u64, port: u64| Peer {
            id,
            address: format!("127.0.0.1:{port}").parse().unwrap(),
        };
        let with = |id, peers| {
            let quorum = MasterConfig {
                id,
                peers,
                ..config(&[])
            };
            validate(&quorum).map_err(|e| e.to_string())
        };
        let three = || vec![peer(1, 1), peer(2, 2), peer(3, 3)];
        assert_eq!(with(3, three()), Ok(()));
        assert_eq!(with(7, vec![peer(7, 1)]), Ok(()));
        let refused = [
            (with(0, vec![]), "number the masters"),
            (with(1, vec![peer(1, 1), peer(2, 2)]), "2 masters"),
            (with(4, three()), "id = 4"),
            (with(1, vec![peer(1, 1), peer(1, 2), peer(3, 3)]), "id 1"),
            (
                with(1, vec![peer(1, 1), peer(2, 1), peer(3, 3)]),
                "at 127.0.0.1:1",
            ),
            (with(1, vec![peer(1, 1), peer(0, 2), peer(3, 3)]), "id 0"),
        ];
        for (result, why) in refused {
            let error = result.unwrap_err();
            assert!(
                error.contains(why) && !error.contains('\n'),
                "{why}: {error}"
            );
        }
    }

    #[test]
    fn too_little_memory_is_refused() {
        let small = MasterConfig {
            memory: ByteSize(1 << 20),
            ..config(&[])
        };
        let error = validate(&small).unwrap_err().to_string();
        assert!(
            error.contains("1.0 MiB") && error.contains("16.0 MiB"),
            "{error}"
        );
    }
}
