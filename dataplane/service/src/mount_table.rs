//! The kernel's table of mounts, as this process sees it.

use std::{
    ffi::OsString,
    io,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
};

/// Identifies a mounted file system while it is mounted: `major:minor`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device(pub String);

/// One mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// Where.
    pub point: PathBuf,
    /// Of what.
    pub device: Device,
    /// The directory of the file system that is mounted: `/`, or the source of a bind mount.
    pub root: PathBuf,
    /// Options of the mount, not of the file system, such as `ro,noexec`.
    pub options: String,
    /// The type of the file system, such as `ext4`.
    pub kind: String,
}

/// All mounts, later ones above earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MountTable(Vec<Mount>);

impl MountTable {
    /// Where the kernel shows it. Reading it asks no file system, so a dead one cannot hold us up.
    pub const PATH: &str = "/proc/self/mountinfo";

    /// As it is now.
    pub fn read() -> io::Result<MountTable> {
        Ok(MountTable::parse(&std::fs::read(MountTable::PATH)?))
    }

    /// The mount that is seen at `point`, if `point` is one.
    pub fn at(&self, point: &Path) -> Option<&Mount> {
        self.0.iter().rev().find(|mount| mount.point == point)
    }

    pub fn points(&self) -> impl Iterator<Item = &Path> {
        self.0.iter().map(|mount| &*mount.point)
    }

    /// The mounts with this type of file system.
    pub fn of_kind(&self, kind: &str) -> impl Iterator<Item = &Mount> {
        self.0.iter().filter(move |mount| mount.kind == kind)
    }

    /// Whether `device` is mounted anywhere but at `point`.
    pub fn elsewhere(&self, device: &Device, point: &Path) -> bool {
        let mut mounts = self.0.iter();
        mounts.any(|mount| mount.device == *device && mount.point != point)
    }

    /// Where `path` is in its file system, counted from the root of that.
    pub fn path_on_device(&self, path: &Path) -> Option<PathBuf> {
        let above = self.0.iter().filter(|mount| path.starts_with(&mount.point));
        // Of several at one place, the last is on top.
        let mount = above.max_by_key(|mount| mount.point.components().count())?;
        let below = path.strip_prefix(&mount.point).ok()?;
        Some(mount.root.join(below).components().collect())
    }

    /// Lines that are no mounts are passed over: a newer kernel may say more.
    fn parse(text: &[u8]) -> MountTable {
        let lines = text.split(|b| *b == b'\n');
        MountTable(lines.filter_map(parse_line).collect())
    }
}

impl FromIterator<Mount> for MountTable {
    fn from_iter<I: IntoIterator<Item = Mount>>(mounts: I) -> MountTable {
        MountTable(mounts.into_iter().collect())
    }
}

/// `36 35 98:0 /root /mount/point ro,noatime … - type source options`
fn parse_line(line: &[u8]) -> Option<Mount> {
    let mut fields = line.split(|b| *b == b' ').skip(2);
    let text = |field: &[u8]| String::from_utf8(field.to_vec()).ok();
    let path = |field| PathBuf::from(OsString::from_vec(unescape(field)));
    Some(Mount {
        device: Device(text(fields.next()?)?),
        root: path(fields.next()?),
        point: path(fields.next()?),
        options: text(fields.next()?)?,
        kind: text(fields.skip_while(|field| *field != b"-").nth(1)?)?,
    })
}

/// The kernel writes blanks, tabs, line ends and backslashes as `\` and three octal digits.
fn unescape(text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((&byte, tail)) = rest.split_first() {
        let code = tail.get(..3).and_then(|digits| {
            let digits = std::str::from_utf8(digits).ok()?;
            u8::from_str_radix(digits, 8).ok()
        });
        if let (b'\\', Some(code)) = (byte, code) {
            plain.push(code);
            rest = &tail[3..];
        } else {
            plain.push(byte);
            rest = tail;
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_lines_are_read() {
        let table = MountTable::parse(
            b"22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n\
              40 22 0:50 / /a\\040b ro,nosuid,relatime shared:5 master:2 - fuse.forebay forebay ro\n\
              41 22 0:51 /sub /a\\040b rw,noexec - tmpfs x\\134 rw\n\
              42 22 0:50 / /c rw - tmpfs x rw\n\
              odd\n",
        );
        let top = table.at(Path::new("/a b")).unwrap();
        assert_eq!(top.device, Device("0:51".into()));
        assert_eq!(top.options, "rw,noexec");
        assert_eq!(table.of_kind("fuse.forebay").count(), 1);
        assert_eq!(table.at(Path::new("/a")), None);
        assert!(table.elsewhere(&Device("0:50".into()), Path::new("/c")));
        assert!(!table.elsewhere(&Device("0:51".into()), Path::new("/a b")));
        let inside = |path| table.path_on_device(Path::new(path));
        assert_eq!(inside("/a b/x/y"), Some("/sub/x/y".into()), "the upper one");
        assert_eq!(inside("/a b"), Some("/sub".into()));
        assert_eq!(inside("/a"), Some("/a".into()));
        assert!(MountTable::read().unwrap().at(Path::new("/proc")).is_some());
    }
}
