//! Turns an error of clap into one line, with advice for what users know from other tools.

use clap::{
    Command,
    error::{ContextKind, Error, ErrorKind},
};
use forebay_ufs_spec::{
    STORES, advice,
    spelling::{SYNC, option_key},
};
use std::env;

/// Commands of other tools, with ours.
const OTHER_NAMES: [(&str, &str); 8] = [
    ("status", "report"),
    ("stats", "report"),
    ("info", "report"),
    ("start", "mount"),
    ("stop", "umount"),
    ("warmup", "fs load"),
    ("list", "cache list"),
    ("version", "--version"),
];

/// The subcommands that this process was called with, as far as they exist.
pub(crate) fn called(program: &Command) -> Vec<&Command> {
    let mut path: Vec<&Command> = Vec::new();
    for word in env::args_os().skip(1) {
        path.extend(path.last().unwrap_or(&program).find_subcommand(word));
    }
    path
}

pub(crate) fn line(program: &Command, error: &Error) -> String {
    let path = called(program);
    let mut words = vec![program.get_bin_name().unwrap_or(program.get_name())];
    words.extend(path.iter().map(|command| command.get_name()));
    let text = error.to_string();
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let lines =
        lines.take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more"));
    let (tips, what): (Vec<_>, Vec<_>) = lines.partition(|line| line.starts_with("tip: "));
    // Nobody means an unknown flag as the name of a file.
    let tip = tips.iter().find(|tip| !tip.contains("as a value"));
    let tip = advice(path.last().unwrap_or(&program), error)
        .or(tip.map(|tip| tip["tip: ".len()..].to_owned()));
    format!(
        "{}{} (see '{} --help')",
        what.join(" ").trim_start_matches("error: "),
        tip.map_or_else(String::new, |tip| format!(": {tip}")),
        words.join(" ")
    )
}

fn advice(command: &Command, error: &Error) -> Option<String> {
    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            let typed = error.get(ContextKind::InvalidSubcommand)?.to_string();
            if command
                .find_subcommand("fs")?
                .find_subcommand(&typed)
                .is_some()
            {
                return Some(format!("use 'forebay fs {typed}'"));
            }
            let (_, ours) = OTHER_NAMES.iter().find(|(other, _)| *other == typed)?;
            Some(format!("use 'forebay {ours}'"))
        }
        ErrorKind::UnknownArgument => {
            command
                .get_arguments()
                .find(|it| it.get_long() == Some("option"))?;
            let typed = error.get(ContextKind::InvalidArg)?.to_string();
            let key = option_key(typed.strip_prefix('-')?.trim_start_matches('-'));
            if key == SYNC || STORES.iter().any(|store| store.option(&key).is_some()) {
                return Some(format!("use --option {key}=VALUE"));
            }
            advice::instead_of(&key).map(str::to_owned)
        }
        _ => None,
    }
}
