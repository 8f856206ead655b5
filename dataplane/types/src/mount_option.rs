//! The keys and values of the options that Forebay itself reads from every mount.
//!
//! `forebay-ufs-spec` declares their types, defaults and help texts, with the options of the stores.

/// Permissions of all files.
pub const FILE_MODE: &str = "file_mode";
/// Permissions of all directories.
pub const DIR_MODE: &str = "dir_mode";
/// Owner of everything in the mount.
pub const UID: &str = "uid";
/// Group of everything in the mount.
pub const GID: &str = "gid";
/// Whether programs can change files.
pub const WRITE: &str = "write";
/// Redundancy of dirty files.
pub const COPIES: &str = "copies";
/// Limits on what programs write.
pub const QUOTA: &str = "quota";
/// Keeps data and credentials on the nodes that use them.
pub const ISOLATED: &str = "isolated";

/// The value of [`WRITE`] with which programs can only read.
pub const WRITE_OFF: &str = "off";

/// The value of [`WRITE`] with which the store has a file when `close` returns.
pub const WRITE_THROUGH: &str = "through";

/// The value of [`WRITE`] with which the store gets a file after `close` has returned.
pub const WRITE_BACK: &str = "back";

/// Permissions in octal digits, such as `0755`.
pub fn parse_mode(text: &str) -> Option<u16> {
    let digits = text.bytes().all(|digit| matches!(digit, b'0'..=b'7'));
    let mode = u16::from_str_radix(text, 8).ok().filter(|_| digits)?;
    (mode <= 0o777).then_some(mode)
}
