//! Groups the commands in `forebay --help`, which clap cannot do by itself.

use clap::Command;
use std::fmt::Write as _;

/// What people type first comes first. Each title ends in "commands", by which `scripts/references` knows it.
const GROUPS: [(&str, &[&str]); 6] = [
    (
        "Mount commands",
        &["mount", "umount", "local", "cache", "doctor"],
    ),
    (
        "File and usage commands",
        &[
            "fs", "report", "jobs", "ui", "top", "explain", "find", "usage",
        ],
    ),
    (
        "Cluster commands",
        &[
            "drain",
            "quorum",
            "upgrade",
            "backup",
            "restore",
            "recover",
            "release-lost",
            "journal",
        ],
    ),
    (
        "Other commands",
        &["playground", "bench", "completions", "help"],
    ),
    ("Server commands", &["master", "worker", "fuse", "gateway"]),
    (
        "Internal commands",
        &["node", "keeper", "mounter", "chown", "erase"],
    ),
];

/// `forebay`, with a help that lists the groups.
pub(crate) fn grouped(mut command: Command) -> Command {
    // Adds `help`.
    command.build();
    let header = *command.get_styles().get_header();
    let literal = *command.get_styles().get_literal();
    let mut list = String::new();
    for (title, names) in GROUPS {
        // Writing to a string cannot fail.
        let _ = writeln!(list, "{header}{title}:{header:#}");
        for found in names
            .iter()
            .filter_map(|name| command.find_subcommand(name))
        {
            let about = found.get_about().unwrap_or_default();
            let _ = writeln!(
                list,
                "  {literal}{:<12}{literal:#}  {about}",
                found.get_name()
            );
        }
        list.push('\n');
    }
    let usage = "forebay [OPTIONS] <COMMAND>";
    let template = format!("{{about}}\n\n{{usage-heading}} {usage}\n\n{list}{{all-args}}");
    command
        .mut_subcommands(|it| it.hide(true))
        .help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;
    use clap::CommandFactory as _;

    #[test]
    fn every_command_is_in_one_group() {
        let mut command = Cli::command();
        command.build();
        let visible = command.get_subcommands().filter(|it| !it.is_hide_set());
        let mut names: Vec<_> = visible.map(Command::get_name).collect();
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        names.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(names, grouped);
    }
}
