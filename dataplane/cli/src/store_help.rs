//! Help texts about under stores, written from their declarations.

use forebay_ufs_spec::{STORES, local};

/// Maximum width of a line.
const WIDTH: usize = 100;

/// Help of the URI of `forebay local` and `forebay playground`.
pub(crate) fn local_uri() -> String {
    let uris = remote_uris();
    format!("{uris} or a directory; PATH= mounts it in a subdirectory")
}

/// Help of the URI of `forebay fs mount`.
pub(crate) fn cluster_uri() -> String {
    let uris = remote_uris();
    format!(
        "{uris}, {}, or scratch: for a mount without under store",
        local::STORE.uri
    )
}

fn remote_uris() -> String {
    let mut remote = STORES.iter().filter(|store| store.authority.is_some());
    let first = remote.next().map(|store| store.uri.to_owned());
    let others = remote.map(|store| format!("{}://…", store.scheme));
    first
        .into_iter()
        .chain(others)
        .collect::<Vec<_>>()
        .join(", ")
}

/// The options of each under store, as a section at the end of the help.
pub(crate) fn options() -> String {
    let mut text =
        "Options of under stores, in addition to sync (see docs/reference/options.md):".to_owned();
    for store in STORES.iter().filter(|store| !store.options.is_empty()) {
        let mut line = format!("  {:<3}", store.scheme);
        for option in &*store.options {
            if line.len() + 1 + option.key.len() > WIDTH {
                text.push('\n');
                text.push_str(&line);
                line = " ".repeat(5);
            }
            line.push(' ');
            line.push_str(option.key);
        }
        text.push('\n');
        text.push_str(&line);
    }
    text
}

#[cfg(test)]
mod tests {
    use crate::args::Cli;
    use clap::{CommandFactory as _, Parser as _};
    use forebay_ufs_spec::STORES;

    #[test]
    fn the_help_names_every_store_and_option() {
        let mut command = Cli::command();
        for path in [&["local"][..], &["fs", "mount"]] {
            let command = path.iter().fold(&mut command, |command, name| {
                command.find_subcommand_mut(name).unwrap()
            });
            let help = command.render_long_help().to_string();
            for store in STORES {
                let scheme = format!("{}://", store.scheme);
                let is_named = help.contains(&scheme) || store.authority.is_none();
                assert!(is_named, "no {scheme} in {help}");
                for option in &*store.options {
                    assert!(help.contains(option.key), "no {} in {help}", option.key);
                }
            }
        }
        let options = super::options();
        assert!(options.lines().all(|line| line.len() <= super::WIDTH));
    }

    #[test]
    fn the_examples_of_the_stores_are_valid() {
        for store in STORES {
            let line = format!("forebay local /tmp/data {}", store.example);
            let parsed = Cli::try_parse_from(line.split(' '));
            assert!(parsed.is_ok(), "{line}: {:?}", parsed.err());
        }
    }
}
