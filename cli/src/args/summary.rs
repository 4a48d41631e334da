//! The help for `-h`, which fits on one screen: the main commands, or the examples and main flags
//! of one command.
//!
//! Of each flag, it shows the first paragraph of the help. `--help` shows all flags.

use std::fmt::Write as _;

use clap::{Arg, Command};

use super::{
    line::Line,
    overview::{Wrap, command_list},
};

/// The headings and commands that `etcdsnap -h` shows. Their descriptions are those of `--help`.
const MAIN_COMMANDS: [(&str, &[&str]); 4] = [
    ("When etcd is down", &["doctor", "recover", "restore", "node"]),
    ("Back up and undo", &["save", "verify", "archive", "put-back"]),
    ("Forensics", &["what-happened", "report", "get", "history", "kube"]),
    ("Benchmarks", &["bench"]),
];

/// The flags that `-h` shows, for the commands that have too many. The others show all flags that
/// have no heading.
const MAIN_FLAGS: [(&str, &str); 21] = [
    ("archive", "endpoints cacert cert key keep interval base-every encrypt standby"),
    ("bench", "endpoints destination compress scale size job etcd compare"),
    ("doctor", "for-etcd manifest unit"),
    (
        "find",
        "fixed-strings ignore-case keys-only past prefix namespace encryption-config show-secrets",
    ),
    ("get", "prefix rev at before past print-value-only keys-only count-only limit salvage"),
    ("history", "prefix values since until rev past salvage"),
    ("kube audit", "namespace since until past show-secrets encryption-config salvage"),
    ("kube can-i", "as group list namespace all-namespaces subresource rev"),
    ("kube deleted", "namespace output clean since until encryption-config salvage"),
    ("kube export", "namespace clean rev before encryption-config dry-run"),
    (
        "kube get",
        "namespace all-namespaces output selector clean rev before encryption-config salvage",
    ),
    (
        "kube history",
        "namespace all-namespaces since until past all-fields show-secrets encryption-config",
    ),
    ("kube up", "apiserver scratch save rev before encryption-config"),
    ("log", "since until from to tail values past salvage"),
    ("put-back", "prefix endpoints cacert cert key rev before overwrite dry-run"),
    ("recover", "output data-dir all-members apply manifest name rev before dry-run"),
    (
        "restore",
        "data-dir apply all-members manifest name initial-cluster initial-advertise-peer-urls rev before bump-revision dry-run",
    ),
    (
        "salvage",
        "output dry-run all-members name initial-cluster initial-advertise-peer-urls include-freed",
    ),
    ("save", "endpoints cacert cert key compress encrypt keep-last dry-run"),
    ("serve", "listen rev before scratch save auth cert-file key-file"),
    ("verify", "max-age rehearse subset state metrics"),
];

/// How many examples `-h` shows. The first examples of a command are the common ones.
pub(super) const MAX_EXAMPLES: usize = 3;
/// A longer flag gets a line of its own, so that it does not squeeze the descriptions of the
/// others.
const MAX_LABEL_WIDTH: usize = 24;

/// Returns the short help of the command that `line` names.
pub(super) fn summary(line: &Line<'_>, wrap: Wrap) -> String {
    let command = line.command;
    let header = command.get_styles().get_header();
    let mut text = wrap("", &command.get_about().map(ToString::to_string).unwrap_or_default());
    if line.names.is_empty() {
        let count =
            command.get_subcommands().filter(|subcommand| subcommand.get_name() != "help").count();
        let _ = writeln!(
            text,
            "\n{header}Usage:{header:#} etcdsnap COMMAND FILE-OR-DATA-DIR [OPTIONS]"
        );
        text += &command_list(
            command,
            &MAIN_COMMANDS.map(|(heading, names)| (heading, names.to_vec())),
            wrap,
        );
        text += "\n";
        text += &wrap("", "Try `etcdsnap demo`. For usage examples: etcdsnap COMMAND -h");
        return text + &wrap("", &format!("For all {count} commands: etcdsnap --help"));
    }

    let mut examples = examples(command);
    examples.truncate(MAX_EXAMPLES);
    let plural = if examples.len() > 1 { "s" } else { "" };
    let _ = writeln!(text, "\n{header}Example{plural}:{header:#}\n  {}", examples.join("\n  "));
    let _ = writeln!(text, "\n{}", command.clone().render_usage().ansi());

    let subcommands = command
        .get_subcommands()
        .filter(|subcommand| subcommand.get_name() != "help")
        .map(|subcommand| {
            let about = subcommand.get_about().map(ToString::to_string).unwrap_or_default();
            (subcommand.get_name().to_owned(), about)
        });
    let operands = command.get_positionals().filter(|operand| !operand.is_hide_set());
    let sections = [
        ("Commands", Vec::from_iter(subcommands)),
        ("Arguments", operands.map(help_row).collect()),
        ("Options", main_flags(line).into_iter().map(help_row).collect()),
    ];

    let literal = command.get_styles().get_literal();
    for (heading, rows) in sections.iter().filter(|(_, rows)| !rows.is_empty()) {
        let _ = writeln!(text, "\n{header}{heading}:{header:#}");
        let widths = rows.iter().map(|(label, _)| label.len());
        let width = widths.filter(|width| *width <= MAX_LABEL_WIDTH).max().unwrap_or_default();
        for (label, help) in rows {
            if label.len() > width {
                let _ = writeln!(text, "  {literal}{label}{literal:#}");
                text += &wrap(&" ".repeat(width + 4), help);
            } else {
                text += &wrap(&format!("  {literal}{label:width$}{literal:#}  "), help);
            }
        }
    }

    let more = format!("For all options and details: etcdsnap {} --help", line.name());
    text + "\n" + &wrap("", &more)
}

/// Returns the examples in the help of `command`. One that has several lines keeps its backslashes.
pub(super) fn examples(command: &Command) -> Vec<String> {
    let after_help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let (_, lines) = after_help.split_once("Example:\n").unwrap_or_default();
    let mut examples: Vec<String> = Vec::new();
    for line in lines.lines() {
        match examples.last_mut() {
            Some(last) if last.ends_with('\\') => *last += &format!("\n{line}"),
            _ => examples.push(line.trim_start().to_owned()),
        }
    }
    examples
}

/// Returns the flags that `-h` shows.
pub(super) fn main_flags<'p>(line: &Line<'p>) -> Vec<&'p Arg> {
    if let Some((_, flags)) = MAIN_FLAGS.iter().find(|(name, _)| *name == line.verb()) {
        return flags.split(' ').filter_map(|flag| line.flag(&format!("--{flag}"))).collect();
    }
    let is_main = |flag: &&Arg| {
        let is_own = flag.get_long().is_some_and(|long| long != "help");
        is_own && flag.get_help_heading().is_none() && !flag.is_hide_set()
    };
    line.command.get_arguments().filter(is_main).collect()
}

/// Returns the label and the description of `arg`.
fn help_row(arg: &Arg) -> (String, String) {
    let label = arg.get_short().map_or(arg.to_string(), |short| format!("-{short}, {arg}"));
    let mut help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let values = arg.get_possible_values();
    if arg.get_action().takes_values() && !arg.is_hide_possible_values_set() && !values.is_empty() {
        let names = Vec::from_iter(values.iter().map(|value| value.get_name()));
        let _ = write!(help, " [{}]", names.join(", "));
    }
    if let [default] = arg.get_default_values()
        && !["", "0", "false"].contains(&&*default.to_string_lossy())
        && !arg.is_hide_default_value_set()
    {
        let _ = write!(help, " [default: {}]", default.display());
    }
    (label, help)
}

#[cfg(test)]
mod tests {
    use super::{super::documented, *};

    #[test]
    fn every_main_command_and_flag_exists() {
        let mut program = documented();
        program.build();
        for name in MAIN_COMMANDS.iter().flat_map(|(_, commands)| *commands) {
            assert!(program.find_subcommand(name).is_some(), "{name}");
        }
        for (name, flags) in MAIN_FLAGS {
            let line = Line::new(&program, name.split(' ').map(str::to_owned).collect());
            if cfg!(feature = "serve") || !["serve", "kube up"].contains(&name) {
                assert_eq!(main_flags(&line).len(), flags.split(' ').count(), "{name}");
            }
        }
    }
}
