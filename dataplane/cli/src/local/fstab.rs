//! The helpers that mount(8) and umount(8) call for entries of `/etc/fstab`: this program under other names.

use super::{
    background,
    caches::SYSTEM_CACHE_HOME,
    umount::{self, KIND},
};
use crate::failure::Failure;
use clap::{Args, Parser};
use forebay_service::mount_table::MountTable;
use forebay_types::{
    input,
    mount_option::{WRITE, WRITE_OFF},
};
use forebay_ufs_spec::{ValueType, spelling::option_key};
use rustix::{mount::UnmountFlags, process::geteuid};
use std::{env, ffi::OsString, path::PathBuf};

/// Options that concern mount(8) and systemd, or that ask for no more protection than every mount has.
const IGNORED: [&str; 20] = [
    "defaults",
    "auto",
    "noauto",
    "nofail",
    "_netdev",
    "user",
    "users",
    "nouser",
    "owner",
    "group",
    "rw",
    "exec",
    "dev",
    "nodev",
    "suid",
    "nosuid",
    "atime",
    "noatime",
    "nodiratime",
    "relatime",
];
/// Options that are flags of `forebay mount`, without and with a value.
const SWITCHES: [&str; 2] = ["allow_other", "keep_cores_awake"];
const FLAGS: [&str; 8] = [
    "config",
    "data_dir",
    "tier",
    "memory",
    "http",
    "s3",
    "webhook_listen",
    "webhook_token_file",
];
/// The source of an entry whose configuration file names the stores.
const NO_SOURCE: &str = "none";

/// Mount an entry of /etc/fstab; called by mount(8)
#[derive(Parser)]
#[command(name = "mount.forebay", version)]
pub(crate) struct MountHelper {
    /// URI of the store, or 'none' with the option config=FILE
    source: String,
    /// Empty directory to mount on
    dir: PathBuf,
    /// Options, separated by commas
    #[arg(short = 'o')]
    options: Vec<String>,
    /// Check the options, and mount nothing
    #[arg(short = 'f')]
    is_fake: bool,
    #[command(flatten)]
    _ignored: IgnoredFlags,
}

/// Unmount a Forebay mount, and wait for its dirty files; called by umount(8)
#[derive(Parser)]
#[command(name = "umount.fuse.forebay", version)]
pub(crate) struct UmountHelper {
    /// The mount point
    dir: PathBuf,
    /// Detach it even if it is busy, and do not wait
    #[arg(short = 'l')]
    is_lazy: bool,
    /// Abort its requests, and do not wait
    #[arg(short = 'f')]
    is_forced: bool,
    #[arg(short = 'r', hide = true)]
    _remount: bool,
    #[command(flatten)]
    _ignored: IgnoredFlags,
}

#[derive(Args)]
struct IgnoredFlags {
    #[arg(id = "sloppy", short = 's', hide = true)]
    _sloppy: bool,
    #[arg(id = "no_mtab", short = 'n', hide = true)]
    _no_mtab: bool,
    #[arg(id = "verbose", short = 'v', hide = true)]
    _verbose: bool,
    #[arg(id = "type", short = 't', hide = true)]
    _type: Option<String>,
}

/// The options of an entry.
#[derive(Debug, Default, PartialEq)]
struct Options {
    /// For `forebay mount`.
    args: Vec<String>,
    env_file: Option<PathBuf>,
}

pub(crate) async fn mount(entry: MountHelper) -> Result<(), Failure> {
    let options = Options::parse(&entry.options.join(","))?;
    let variables = options.variables()?;
    let table = MountTable::read()?;
    let point = umount::resolve(&entry.dir, &table);
    // The mount table shows no URI, so `mount -a` cannot tell that an entry is mounted.
    let is_mounted = table.at(&point).is_some_and(|mount| mount.kind == KIND)
        && umount::recorded(&point).is_some_and(|cache| cache.is_in_use());
    if entry.is_fake || is_mounted {
        return Ok(());
    }
    let mut args = vec![OsString::from("mount")];
    args.extend(options.args.into_iter().map(OsString::from));
    args.extend(["--".into(), point.into_os_string()]);
    args.extend((entry.source != NO_SOURCE).then(|| entry.source.into()));
    let mut command = background::command(args)?;
    // At boot there is no HOME, and the cache must be the same as under sudo.
    command.envs(env::home_dir().map(|home| ("HOME", home)));
    if geteuid().is_root() && env::var_os("XDG_CACHE_HOME").is_none() {
        command.env("XDG_CACHE_HOME", SYSTEM_CACHE_HOME);
        command.env_remove("XDG_STATE_HOME");
    }
    command.envs(variables).current_dir("/");
    background::start(command).await
}

pub(crate) async fn umount(entry: UmountHelper) -> Result<(), Failure> {
    let mut flags = UnmountFlags::empty();
    flags.set(UnmountFlags::DETACH, entry.is_lazy);
    flags.set(UnmountFlags::FORCE, entry.is_forced);
    if flags.is_empty() {
        umount::run(&entry.dir).await
    } else {
        umount::detach(&entry.dir, flags)
    }
}

impl Options {
    fn parse(text: &str) -> Result<Options, Failure> {
        let mut options = Options::default();
        let items = split(text);
        for item in &items {
            let (key, value) = item.split_once('=').unwrap_or((item, ""));
            let name = key.replace('-', "_");
            let flag = format!("--{}", key.replace('_', "-"));
            match name.as_str() {
                "ro" | "comment" => {}
                // With a value, `user` is the option of HDFS.
                name if IGNORED.contains(&name) && value.is_empty() => {}
                _ if key.starts_with("x-") || key.starts_with("X-") => {}
                "noexec" | "remount" | "sync" | "dirsync" if value.is_empty() => {
                    return Err(Failure::usage(format!(
                        "the mount option '{key}' is not supported: remove it, and put 'exec' after 'user' or 'users'"
                    )));
                }
                "env_file" => options.env_file = Some(value.into()),
                name if SWITCHES.contains(&name) && value.is_empty() => options.args.push(flag),
                name if FLAGS.contains(&name) => options.args.push(format!("{flag}={value}")),
                _ if is_switch(item) => options.args.push(format!("--option={item}=true")),
                _ => options.args.push(format!("--option={item}")),
            }
        }
        if items.iter().any(|item| item == "ro") {
            let is_write = |item: &&String| {
                item.split_once('=')
                    .is_some_and(|(key, mode)| option_key(key) == WRITE && mode != WRITE_OFF)
            };
            if let Some(write) = items.iter().find(is_write) {
                return Err(Failure::usage(format!(
                    "the mount options 'ro' and '{write}' contradict each other: remove one"
                )));
            }
            // A configuration file may have a write mode.
            if options.args.iter().any(|arg| arg.starts_with("--config=")) {
                options.args.push(format!("--option={WRITE}={WRITE_OFF}"));
            }
        }
        Ok(options)
    }

    /// The lines `NAME=VALUE` of the option `env_file`.
    fn variables(&self) -> Result<Vec<(String, String)>, Failure> {
        let Some(path) = &self.env_file else {
            return Ok(Vec::new());
        };
        let refuse = |why: String| Failure::usage(format!("env_file {}: {why}", path.display()));
        let text = input::read_text(path).map_err(|error| refuse(error.to_string()))?;
        let mut variables = Vec::new();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            // The line is not shown, because it may be a secret.
            let (name, value) = line
                .trim_start_matches("export ")
                .split_once('=')
                .ok_or_else(|| refuse(format!("line {number} is invalid: use NAME=VALUE")))?;
            variables.push((name.trim().to_owned(), unquoted(value.trim()).to_owned()));
        }
        Ok(variables)
    }
}

/// Whether `item` is a boolean option of a store, without a value.
fn is_switch(item: &str) -> bool {
    let key = option_key(item);
    let mut options = forebay_ufs_spec::STORES
        .iter()
        .filter_map(|store| store.option(&key));
    options.any(|option| option.value == ValueType::Boolean)
}

fn unquoted(text: &str) -> &str {
    let within = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    within('"').or_else(|| within('\'')).unwrap_or(text)
}

/// Splits at commas outside of double quotes, and removes those.
fn split(text: &str) -> Vec<String> {
    let mut is_quoted = false;
    let items = text.split(|c| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    });
    let items = items.filter(|item| !item.is_empty());
    items.map(|item| item.replace('"', "")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_arguments() {
        for (text, expected) in [
            ("rw,_netdev,nofail,x-systemd.automount,user", ""),
            ("ro,allow_other,data-dir=/d", "--allow-other --data-dir=/d"),
            (
                "anonymous,user=hive",
                "--option=anonymous=true --option=user=hive",
            ),
            (
                r#"cache_media="SSD,HDD",sync=5m"#,
                "--option=cache_media=SSD,HDD --option=sync=5m",
            ),
            ("ro,config=/c", "--config=/c --option=write=off"),
        ] {
            assert_eq!(Options::parse(text).unwrap().args.join(" "), expected);
        }
        for text in ["ro,write=back", "noexec", "remount"] {
            Options::parse(text).unwrap_err();
        }
    }
}
