//! How a pod wants to use a volume: what of it is granted.

use crate::{
    kubelet::proto::csi::{
        VolumeCapability,
        volume_capability::{AccessType, access_mode::Mode},
    },
    volume::flag::{Flag, Flags},
};

/// The mount option with an SELinux label. It applies to the mount of the node, not to those of pods.
const CONTEXT: &str = "context=";

/// The flags that a capability means. `writable`: whether pods can change the files of the volume. If not, a capability that
/// would write is refused.
pub fn flags(capability: Option<VolumeCapability>, writable: bool) -> Result<Flags, String> {
    let capability = capability.ok_or("no volume capability")?;
    let mode = capability.access_mode.map_or(Mode::Unknown, |m| m.mode());
    let mut flags = Flags::new();
    match mode {
        Mode::SingleNodeReaderOnly | Mode::MultiNodeReaderOnly => {
            flags.insert(Flag::Ro);
        }
        Mode::Unknown => return Err("no access mode, or one that is not known".to_owned()),
        _ if writable => {}
        Mode::SingleNodeWriter
        | Mode::SingleNodeSingleWriter
        | Mode::SingleNodeMultiWriter
        | Mode::MultiNodeSingleWriter
        | Mode::MultiNodeMultiWriter => {
            return Err(format!(
                "access mode {} ({}) would write, and the volume is only read: give the \
                 PersistentVolume and the PersistentVolumeClaim accessModes: [ReadOnlyMany]",
                name_in_kubernetes(mode),
                mode.as_str_name(),
            ));
        }
    }
    let mount = match capability.access_type {
        Some(AccessType::Mount(mount)) => mount,
        Some(AccessType::Block(_)) => {
            return Err("a volume is no block device: use volumeMode: Filesystem".to_owned());
        }
        None => return Err("the volume capability has no access type".to_owned()),
    };
    if !mount.fs_type.is_empty() {
        return Err(format!(
            "file system type '{}' is not known: leave fsType away",
            mount.fs_type.escape_debug()
        ));
    }
    for name in mount
        .mount_flags
        .iter()
        .filter(|name| !name.starts_with(CONTEXT))
    {
        let flag = Flag::from_name(name).ok_or_else(|| {
            format!(
                "mount option '{}' is not known: use {}",
                name.escape_debug(),
                Flag::known()
            )
        })?;
        flags.insert(flag);
    }
    Ok(flags)
}

/// The SELinux label that the kubelet asks for.
pub fn selinux_context(capability: Option<&VolumeCapability>) -> Option<String> {
    let AccessType::Mount(mount) = capability?.access_type.as_ref()? else {
        return None;
    };
    let label = mount
        .mount_flags
        .iter()
        .find_map(|flag| flag.strip_prefix(CONTEXT))?;
    Some(label.trim_matches('"').to_owned())
}

/// The `fsGroup` of the pod, if it has one.
pub fn group(capability: Option<&VolumeCapability>) -> Result<Option<u32>, String> {
    match capability.and_then(|capability| capability.access_type.as_ref()) {
        Some(AccessType::Mount(mount)) if !mount.volume_mount_group.is_empty() => {
            let group = &mount.volume_mount_group;
            group.parse().map(Some).map_err(|_| {
                format!(
                    "volume mount group '{}' is not a number",
                    group.escape_debug()
                )
            })
        }
        _ => Ok(None),
    }
}

/// What users write in `accessModes`.
fn name_in_kubernetes(mode: Mode) -> &'static str {
    match mode {
        Mode::MultiNodeMultiWriter | Mode::MultiNodeSingleWriter => "ReadWriteMany",
        Mode::SingleNodeSingleWriter => "ReadWriteOncePod",
        Mode::SingleNodeWriter | Mode::SingleNodeMultiWriter => "ReadWriteOnce",
        Mode::SingleNodeReaderOnly | Mode::MultiNodeReaderOnly | Mode::Unknown => "ReadOnlyMany",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubelet::proto::csi::volume_capability::{AccessMode, BlockVolume, MountVolume};

    fn capability(mode: Mode, access_type: impl Into<Option<AccessType>>) -> VolumeCapability {
        VolumeCapability {
            access_mode: Some(AccessMode { mode: mode.into() }),
            access_type: access_type.into(),
        }
    }

    fn mount(flags: &[&str], fs_type: &str) -> AccessType {
        AccessType::Mount(MountVolume {
            fs_type: fs_type.to_owned(),
            mount_flags: flags.iter().map(|f| (*f).to_owned()).collect(),
            ..MountVolume::default()
        })
    }

    #[test]
    fn only_writable_volumes_are_written() {
        let writer = |flags: &[&str]| capability(Mode::MultiNodeMultiWriter, mount(flags, ""));
        assert_eq!(flags(Some(writer(&[])), true), Ok(Flags::new()));
        assert_eq!(
            flags(Some(writer(&["ro"])), true),
            Ok(Flags::from([Flag::Ro]))
        );
        assert!(flags(Some(writer(&[])), false).is_err());
    }

    #[test]
    fn a_label_is_not_a_flag() {
        let labeled = capability(
            Mode::SingleNodeWriter,
            mount(&[r#"context="u:r:t:s0:c1,c2""#], ""),
        );
        assert_eq!(
            selinux_context(Some(&labeled)).as_deref(),
            Some("u:r:t:s0:c1,c2")
        );
        assert_eq!(flags(Some(labeled), true), Ok(Flags::new()));
    }

    #[test]
    fn readers_are_granted_read_only() {
        for mode in [Mode::SingleNodeReaderOnly, Mode::MultiNodeReaderOnly] {
            let got = flags(
                Some(capability(mode, mount(&["noexec", "ro", "noatime"], ""))),
                true,
            );
            let expected = Flags::from([Flag::Ro, Flag::NoExec, Flag::NoAtime]);
            assert_eq!(got, Ok(expected));
            assert_eq!(
                flags(Some(capability(mode, mount(&[], ""))), false),
                Ok(Flags::from([Flag::Ro]))
            );
        }
    }

    #[test]
    fn refusals_say_what_to_write_instead() {
        let reader = Mode::MultiNodeReaderOnly;
        for (capability, expected) in [
            (None, "no volume capability"),
            (
                Some(capability(Mode::MultiNodeMultiWriter, mount(&[], ""))),
                "access mode ReadWriteMany (MULTI_NODE_MULTI_WRITER) would write",
            ),
            (
                Some(capability(Mode::SingleNodeWriter, mount(&[], ""))),
                "access mode ReadWriteOnce (SINGLE_NODE_WRITER) would write",
            ),
            (
                Some(capability(Mode::Unknown, mount(&[], ""))),
                "no access mode",
            ),
            (
                Some(capability(reader, AccessType::Block(BlockVolume {}))),
                "no block device",
            ),
            (Some(capability(reader, None)), "no access type"),
            (
                Some(capability(reader, mount(&["ro", "sync"], ""))),
                "mount option 'sync' is not known: use ro, nosuid, nodev, noexec, noatime",
            ),
            (
                Some(capability(reader, mount(&[], "ext4"))),
                "file system type 'ext4'",
            ),
        ] {
            let error = flags(capability, false).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
