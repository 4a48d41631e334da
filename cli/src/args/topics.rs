//! The help topics, such as `etcdsnap help global`, which explain the flags that many commands
//! share.
//!
//! `--help` lists only the names of these flags. The man pages and completion describe them for
//! each command.

use clap::{Arg, Command, builder::StyledStr};

use super::{documented, global, line::Line, overview::Wrap};

/// A group of flags with its own page of help.
pub(super) struct Topic {
    /// The word after `etcdsnap help`.
    name: &'static str,
    /// How the heading of the flags begins. A command may add when it uses them.
    heading: &'static str,
    introduction: &'static str,
}

pub(super) const CONNECTION: Topic = Topic {
    name: "connection",
    heading: "Connection options",
    introduction: "A command that can connect to a running etcd accepts the same flags as etcdctl. In place of a flag, \
        you can set etcdctl's environment variable, such as ETCDCTL_CACERT for --cacert.",
};

pub(super) const GLOBAL: Topic = Topic {
    name: "global",
    heading: global::HEADING,
    introduction: "Every command accepts these flags, before or after its name.",
};

const TOPICS: [Topic; 2] = [CONNECTION, GLOBAL];

impl Topic {
    fn contains(&self, flag: &Arg) -> bool {
        flag.get_help_heading().is_some_and(|heading| heading.starts_with(self.heading))
    }

    /// Returns the section of `--help` that names this topic's flags, or `None` if `command`
    /// defines none of them. Like clap's own sections, it begins with an empty line and does not
    /// end with a line break.
    pub(super) fn section(&self, command: &Command, wrap: Wrap) -> Option<String> {
        let styles = command.get_styles();
        let (header, literal) = (styles.get_header(), styles.get_literal());
        let flags = Vec::from_iter(command.get_arguments().filter(|flag| self.contains(flag)));
        let heading = flags.first()?.get_help_heading()?;

        let names = Vec::from_iter(flags.iter().filter_map(|flag| {
            let short = flag.get_short().map(|short| format!("-{short}/")).unwrap_or_default();
            Some(format!("{literal}{short}--{}{literal:#}", flag.get_long()?))
        }));
        let names = wrap("  ", &names.join(", "));
        let details = wrap("  ", &format!("For details: etcdsnap help {}", self.name));
        Some(format!("\n\n{header}{heading}:{header:#}\n{names}{}", details.trim_end()))
    }
}

/// Removes the description of `flag` from the help if a topic has it. `Arg::hide` would also remove
/// `[OPTIONS]` from the usage of a command that has no flags of its own.
pub(super) fn hide_if_explained(flag: Arg) -> Arg {
    match TOPICS.iter().any(|topic| topic.contains(&flag)) {
        true => flag.hide_long_help(true).hide_short_help(true),
        false => flag,
    }
}

/// Returns the page of the topic that `line` asks for, if it is `help TOPIC`.
pub(super) fn topic_help(line: &Line<'_>) -> Option<StyledStr> {
    let operands = line.operands();
    let [(_, "help"), (_, name)] = operands[..] else { return None };
    let topic = TOPICS.into_iter().find(|topic| topic.name == name)?;

    // The program defines the global flags, and `save` has the connection flags under their plain
    // heading.
    let program = documented();
    let flags = program.get_arguments().chain(program.find_subcommand("save")?.get_arguments());
    let mut page = Command::new("etcdsnap")
        .about(topic.introduction)
        .args(flags.filter(|flag| topic.contains(flag)).cloned())
        .disable_help_flag(true)
        .max_term_width(100)
        .help_template("{about-with-newline}\n{all-args}");
    Some(page.render_long_help())
}
