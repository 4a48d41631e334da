//! The program's own `--help`, which lists all commands by task.
//!
//! clap has only one heading for all commands, and shows their whole descriptions. So this list has
//! its own short lines, and each command keeps its description for its help, its man page and
//! completion. clap also wraps the examples, so the templates here contain them as they are.

use clap::{Command, builder::Resettable};

use super::topics::{CONNECTION, GLOBAL, hide_if_explained};

/// Formats a text after a prefix, as one or more lines that fit the terminal.
pub type Wrap = fn(&str, &str) -> String;

/// A heading, and its commands with one line each.
type Group = (&'static str, &'static [(&'static str, &'static str)]);

/// All commands, grouped by task. The emergencies come first, because someone whose cluster is down
/// reads from the top, and stops at the first line that fits.
const GROUPS: [Group; 9] = [
    (
        "When etcd is down",
        &[
            ("doctor", "Diagnose problems and suggest fixes (start here)"),
            ("recover", "Rebuild the most recent data from data dirs and backups"),
            ("restore", "Roll back to a backup, dropping all later writes"),
            ("node", "Stop or start this node, or rejoin the cluster"),
            ("salvage", "Save what is left of a db if `recover` cannot help"),
            ("repair-membership", "Copy a data dir and repair its member list"),
            ("explain", "Explain a finding, an error, or etcd's log"),
        ],
    ),
    (
        "Back up",
        &[
            ("save", "Save a snapshot of a running, stopped or crashed member"),
            ("verify", "Check that a backup or data dir is intact"),
            ("status", "Print the hash, revision and size (see also `verify`)"),
            ("list", "List the backups in a directory"),
            ("prune", "Remove old backups from a directory"),
            ("convert", "Compress, encrypt, decompress or decrypt a snapshot"),
            ("compact", "Write a smaller copy of a snapshot or a db"),
            ("defrag", "Defragment the db of a stopped member in place"),
            ("snapshot", "Run save, status or restore as in etcdctl and etcdutl"),
        ],
    ),
    (
        "Forensics",
        &[
            ("what-happened", "List what stands out in the history (start here)"),
            ("report", "Write an HTML report"),
            ("history", "Show how a key changed"),
            ("log", "List all changes in revision order"),
            ("wal", "List the records in the write-ahead log"),
            ("diff", "Compare two inputs or two revisions"),
            ("carve", "Find deleted and overwritten records in unused space"),
            ("redact", "Write a copy without values, for a bug report"),
        ],
    ),
    ("Benchmarks", &[("bench", "Measure etcdsnap's speed against etcd's tools")]),
    (
        "Undo a mistake",
        &[
            ("put-back", "Write lost keys back into a running etcd"),
            ("archive", "Back up continuously, for point-in-time recovery"),
        ],
    ),
    (
        "Read the data",
        &[
            ("info", "Show the revision, size and versions"),
            ("keys", "List keys"),
            ("get", "Read keys and values, like `etcdctl get`"),
            ("find", "Search keys and values for text, like grep"),
            ("kube", "Read Kubernetes objects, including deleted ones"),
            ("serve", "Serve a file to etcdctl and other etcd clients"),
            ("top", "Show space usage by prefix"),
            ("export-v2", "Export v2 API keys as JSON"),
        ],
    ),
    (
        "Show the state of the cluster",
        &[
            ("members", "List the members"),
            ("alarms", "List the active alarms"),
            ("leases", "List the leases and their keys"),
            ("auth", "List users, roles and permissions"),
            ("hashkv", "Compute etcd's HashKV, to compare members"),
        ],
    ),
    (
        "Inspect bbolt's pages (for experts)",
        &[
            ("check", "Check only the pages (`verify` checks everything)"),
            ("buckets", "List the buckets and their pages"),
            ("pages", "List every page, like `bbolt pages`"),
            ("page", "Show one page"),
        ],
    ),
    (
        "About etcdsnap",
        &[
            ("demo", "Demonstrate recovery of a damaged member"),
            ("completion", "Print a shell completion script"),
            ("man", "Write the man pages"),
            ("version", "Print the version"),
            ("help", "Print help and an example for a command"),
        ],
    ),
];

/// Makes the help of `program` list its commands in groups. Commands that this build lacks are left
/// out.
pub fn grouped(program: Command, wrap: Wrap) -> Command {
    // clap adds `help` when it builds a command.
    let mut built = program.clone();
    built.build();

    let header = built.get_styles().get_header();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    let groups = GROUPS
        .map(|(heading, lines)| (heading, Vec::from_iter(lines.iter().map(|(name, _)| *name))));
    template += &command_list(&built, &groups, wrap);
    template += &format!("\n{header}Options:{header:#}\n{{options}}");
    let global = GLOBAL.section(&program, wrap).unwrap_or_default();
    with_template(program, template, &global, wrap)
}

/// Lists the commands in `groups` that `program` has, with an empty line before each heading.
pub(super) fn command_list(program: &Command, groups: &[(&str, Vec<&str>)], wrap: Wrap) -> String {
    let (header, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());
    let names = groups.iter().flat_map(|(_, names)| names).map(|name| name.len());
    let width = names.max().unwrap_or_default();
    let mut text = String::new();
    for (heading, commands) in groups {
        text += &format!("\n{header}{heading}:{header:#}\n");
        for name in commands.iter().filter(|name| program.find_subcommand(name).is_some()) {
            let mut lines = GROUPS.iter().flat_map(|(_, lines)| *lines);
            if let Some((_, line)) = lines.find(|(listed, _)| listed == name) {
                text += &wrap(&format!("  {literal}{name:width$}{literal:#}  "), line);
            }
        }
    }
    text
}

/// Gives `command` a help that begins with `template`. It continues with the names of the
/// connection flags, the section of the `global` flags, the command's notes and its examples.
fn with_template(mut command: Command, mut template: String, global: &str, wrap: Wrap) -> Command {
    const SUBCOMMAND_TEMPLATE: &str = "{about-with-newline}\n{usage-heading} {usage}\n\n{all-args}";
    template += &CONNECTION.section(&command, wrap).unwrap_or_default();
    template += global;
    template += "{after-help}";

    // clap must not wrap an example. Its first line would be another command, perhaps one without
    // its `--dry-run`.
    let after_help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    if let Some((text, examples)) = after_help.split_once("Example:\n") {
        template += &format!("\n\nExample:\n{examples}");
        command = match text.trim_end() {
            "" => command.after_help(Resettable::Reset),
            text => command.after_help(text.to_owned()),
        };
    }
    command.help_template(template).mut_args(hide_if_explained).mut_subcommands(|subcommand| {
        with_template(subcommand, SUBCOMMAND_TEMPLATE.to_owned(), global, wrap)
    })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::super::Arguments;
    use super::*;

    fn help(program: Command) -> String {
        grouped(program, |first, text| format!("{first}{text}\n")).render_help().to_string()
    }

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let mut program = Arguments::command();
        program.build();
        let mut exist = Vec::from_iter(program.get_subcommands().map(Command::get_name));
        let all = GROUPS.iter().flat_map(|(_, commands)| *commands).map(|(name, _)| *name);
        let mut listed =
            Vec::from_iter(all.filter(|name| cfg!(feature = "serve") || *name != "serve"));
        exist.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, exist);
    }

    #[test]
    fn a_command_that_the_build_lacks_is_not_listed() {
        let help = help(Command::new("etcdsnap").subcommand(Command::new("get")));
        assert!(help.contains("\n  get ") && !help.contains("\n  serve "), "{help}");
    }
}
