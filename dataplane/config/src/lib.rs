//! The configuration files of the daemons: keys and defaults, declared once for the daemons that read
//! them and the operator that writes them.
//!
//! A key that is not needed is not written, so that a daemon of the previous release, which refuses keys
//! that it does not know, can read the file. How files and environment variables are loaded:
//! `forebay_service::config`. What values a daemon accepts is checked by its own crate.

mod fuse;
mod gateway;
mod master;
mod mounts;
mod tls;
mod worker;

pub use fuse::{FuseConfig, NodeConfig};
pub use gateway::GatewayConfig;
pub use master::{MasterConfig, Peer};
pub use mounts::mounts;
pub use tls::{IssuerConfig, TlsConfig};
pub use worker::{Eviction, ScrubConfig, TierSpec, WorkerConfig};

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
fn is_false(value: &bool) -> bool {
    !*value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_needed_keys_are_written() {
        let master = "data_dir = \"/d\"\nlisten = \"0.0.0.0:7000\"\nmemory = 268435456\n";
        let config: MasterConfig =
            toml::from_str("data_dir = '/d'\nlisten = '0.0.0.0:7000'").unwrap();
        assert_eq!(config.id, 1);
        assert_eq!(toml::to_string(&config).unwrap(), master);
        let worker = "data_dir = '/d'\nmaster = 'm:1'\nlisten = 'w:1'\ntiers = []";
        let config: WorkerConfig = toml::from_str(worker).unwrap();
        let written = toml::to_string(&config).unwrap();
        let keys = written.lines().filter_map(|line| line.split(" = ").next());
        let expected = [
            "data_dir",
            "master",
            "listen",
            "tiers",
            "high_watermark",
            "low_watermark",
            "memory",
        ];
        assert_eq!(keys.collect::<Vec<_>>(), expected);
    }
}
