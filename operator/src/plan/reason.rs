//! Reasons of conditions and events: `docs/operate/troubleshooting.md` explains each of them.

use std::fmt;

macro_rules! reasons {
    ($($name:ident)*) => {
        /// Why a condition has its status, or what an event reports. Programs may rely on the
        /// names.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $($name,)*
        }

        impl Reason {
            /// All reasons.
            pub const ALL: &[Reason] = &[$(Reason::$name,)*];

            /// The name, in CamelCase.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Reason::$name => stringify!($name),)*
                }
            }
        }
    };
}

reasons! {
    Accepted AccessDenied ApiServerFailed BackupFailed BackupLate Binding CallsHanging CacheSettingsLimited ChangingMasters CleanupDeferred
    ClusterNotFound ConflictCopies Copying CopyFailed CorruptPages DeleteFailed DirectoryNotEmpty SourceNotUsable
    DatasetNotFound DatasetNotReady DatasetNotServed Deleting DirtyFiles Draining EventsFailing EventsMissed FilesFailed FilesLimited FilesLost
    Forbidden FreezeBroken Freezing GatewaysDown GatewaysStarting GroupsOverlap Healthy HostPathNotAllowed ImageNotPulled InUse Incomplete InvalidMount InvalidSchedule
    InvalidStorageClass InvalidTimeZone InvalidWarmup LimitReached
    MasterDiskFilling MastersDown MastersStarting MastersUnavailable MetadataLost ModeNotSupported
    MountFailed Mounting MoveFailing NameInUse NoFiles NoLeader NoNodes NoObjects NoWorkers NotErased NotGranted NotReady OtherBackups
    PathInUse PodsCrashing PodsNotStarting PodsRefused PodsUnschedulable QuorumLost Readable Recovering RecoveryFailed Rejected RenameFailing RollingOut Running
    Scheduled SealFailed SealKeyInvalid SecondaryNotEmpty SecretNotFound SecretTooLarge SecretUnreadable Serving
    Settled StartFailed Starting StoreNotFound StoreUnreachable SubPathInvalid Succeeded SyncCostly TierFailed
    TokenNotIssued Unreadable UnsentFiles UpgradePending UploadsFailing UploadsLate VolumeExpansionFailed VolumeNotAdopted VolumeOutdated VolumePending VolumeReplaced Waiting
    WaitingForFile WaitingForWarmup WarmupComplete WarmupNotFound WarmupTimedOut
    WebhookFailed WorkersDown WorkersStarting
}

impl Reason {
    /// Whether it is a normal part of starting, changing or deleting something, which needs no
    /// attention.
    pub fn is_transient(self) -> bool {
        matches!(
            self,
            Reason::MastersStarting
                | Reason::WorkersStarting
                | Reason::GatewaysStarting
                | Reason::Mounting
                | Reason::Freezing
                | Reason::VolumePending
                | Reason::VolumeReplaced
                | Reason::Waiting
                | Reason::WaitingForFile
                | Reason::Running
                | Reason::Starting
                | Reason::Deleting
                | Reason::NotReady
        )
    }

    /// Whether the operator or the API server has refused a part of a spec.
    pub fn is_refusal(self) -> bool {
        matches!(
            self,
            Reason::Forbidden
                | Reason::HostPathNotAllowed
                | Reason::InvalidSchedule
                | Reason::InvalidTimeZone
                | Reason::NameInUse
                | Reason::Rejected
                | Reason::VolumeExpansionFailed
        )
    }

    /// Whether waiting is unlikely to help. Missing objects do not count: those that are applied together come in any order.
    pub fn needs_person(self) -> bool {
        self.is_refusal()
            || matches!(
                self,
                Reason::AccessDenied
                    | Reason::FreezeBroken
                    | Reason::GroupsOverlap
                    | Reason::ImageNotPulled
                    | Reason::InvalidMount
                    | Reason::InvalidWarmup
                    | Reason::MountFailed
                    | Reason::NotGranted
                    | Reason::PathInUse
                    | Reason::PodsCrashing
                    | Reason::PodsNotStarting
                    | Reason::PodsRefused
                    | Reason::QuorumLost
                    | Reason::RecoveryFailed
                    | Reason::SealKeyInvalid
                    | Reason::SecondaryNotEmpty
                    | Reason::SecretTooLarge
                    | Reason::SecretUnreadable
                    | Reason::StoreNotFound
                    | Reason::StoreUnreachable
                    | Reason::Unreadable
            )
    }
}

impl From<forebay_health::Reason> for Reason {
    fn from(reason: forebay_health::Reason) -> Reason {
        macro_rules! same {
            ($($name:ident)*) => {
                match reason {
                    $(forebay_health::Reason::$name => Reason::$name,)*
                }
            };
        }
        same! {
            AccessDenied BackupLate CallsHanging ConflictCopies CorruptPages EventsFailing EventsMissed FilesLimited FilesLost FreezeBroken LimitReached
            MasterDiskFilling MastersDown MetadataLost MoveFailing NoLeader NoObjects NoWorkers RenameFailing StoreNotFound
            StoreUnreachable TierFailed UploadsFailing UploadsLate WorkersDown
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl PartialEq<Reason> for String {
    fn eq(&self, reason: &Reason) -> bool {
        self == reason.as_str()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_reason_is_explained_to_users() {
        let page = std::fs::read_to_string("../docs/operate/troubleshooting.md").unwrap();
        let entry = |line: &str| {
            let name = line.strip_prefix("| `")?.split('`').next()?;
            // Other tables start with errors and commands.
            let is_reason =
                name.starts_with(char::is_uppercase) && name.contains(char::is_lowercase);
            is_reason.then(|| name.to_owned())
        };
        let explained: BTreeSet<String> = page.lines().filter_map(entry).collect();
        let ours: BTreeSet<String> = Reason::ALL.iter().map(Reason::to_string).collect();
        // An event of the CSI driver.
        let others = ["VolumeLost".to_owned()];
        let missing: Vec<_> = ours.difference(&explained).collect();
        assert!(missing.is_empty(), "no entry for {missing:?}");
        let unknown = explained.iter().filter(|name| !ours.contains(*name));
        let unknown: Vec<_> = unknown.filter(|name| !others.contains(name)).collect();
        assert!(unknown.is_empty(), "no such reason: {unknown:?}");
    }
}
