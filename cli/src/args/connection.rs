//! etcdctl's connection flags. `save`, `archive`, `put-back`, `bench` and the commands for this
//! node use them. Scripts often pass them to every command of etcdctl, even to those that do not
//! connect to a server, so `status` and `restore` accept them too.

use anyhow::{Result, anyhow};
use clap::{Arg, ArgAction, ArgMatches, CommandFactory as _, FromArgMatches, ValueHint};

use super::{Arguments, Command, Snapshot};

/// The flags in etcdctl's order, each with the name of its value and its help. A `BOOL` can be left
/// out.
const FLAGS: [(&str, &str, &str); 19] = [
    ("--endpoints", "URL", "Comma-separated client URLs of running members"),
    ("--discovery-srv", "DOMAIN", "Look up the endpoints in the SRV records of this domain"),
    ("--discovery-srv-name", "NAME", "The service name to look up with --discovery-srv"),
    ("--cacert", "FILE", "Verify the server with the CA certificates in this file"),
    ("--cert", "FILE", "The client certificate for TLS"),
    ("--key", "FILE", "The private key of the client certificate"),
    (
        "--user",
        "NAME[:PASSWORD]",
        "Log in as this etcd user. Prompts for a password if none is given",
    ),
    ("--password", "PASSWORD", "The password of --user"),
    ("--auth-jwt-token", "TOKEN", "Authenticate with this JSON Web Token"),
    ("--dial-timeout", "TIME", "How long to wait for a connection. [default: 2s]"),
    ("--command-timeout", "TIME", "Timeout for a request, such as downloading an entire snapshot"),
    (
        "--keepalive-time",
        "TIME",
        "Ping interval for idle connections (minimum 10s). [default: 10s]",
    ),
    ("--keepalive-timeout", "TIME", "How long to wait for a ping response. [default: 6s]"),
    ("--max-request-bytes", "BYTES", IGNORED),
    ("--max-recv-bytes", "BYTES", IGNORED),
    (
        "--insecure-discovery",
        "BOOL",
        "Accept SRV records of endpoints without TLS. [default: true]",
    ),
    ("--insecure-skip-tls-verify", "BOOL", "Do not verify the server certificate"),
    (
        "--insecure-transport",
        "BOOL",
        "If false, endpoints with no URL scheme use TLS even if no certificate is specified. [default: true]",
    ),
    ("--debug", "BOOL", IGNORED),
];
const IGNORED: &str = "Ignored; accepted for compatibility with etcdctl";

/// The commands that can connect to a server, each with the heading of these flags in its help.
const CONNECTING_COMMANDS: [(&str, &str); 10] = [
    ("save", "Connection options"),
    ("archive", "Connection options"),
    ("put-back", "Connection options"),
    ("bench", "Connection options (only without a path)"),
    ("doctor", "Connection options (only without a path)"),
    ("recover", "Connection options (only with --apply)"),
    ("restore", "Connection options (only used with --apply)"),
    ("node stop", "Connection options"),
    ("node start", "Connection options"),
    ("node rejoin", "Connection options"),
];

/// Returns the commands for the help, the man pages and completion. Those that can connect to a
/// server list the connection flags.
pub fn documented() -> clap::Command {
    fn add_flags(command: clap::Command, prefix: &str) -> clap::Command {
        let name = format!("{prefix}{}", command.get_name());
        let heading = CONNECTING_COMMANDS
            .iter()
            .find(|(listed, _)| *listed == name.trim_start_matches("snapshot "));
        match heading {
            // clap does not pass a global flag down to a command that has its own.
            Some((_, heading)) => command.args(flags().map(|flag| flag.help_heading(heading))),
            None => command.mut_subcommands(|inner| add_flags(inner, &format!("{name} "))),
        }
    }
    Arguments::command().mut_subcommands(|command| add_flags(command, ""))
}

/// Defines the connection flags for clap. Each is global and can be repeated.
fn flags() -> [Arg; FLAGS.len()] {
    FLAGS.map(|(id, value_name, help)| {
        // The ids start with dashes, because an argument such as the KEY of `get` may have the
        // plain word as its id.
        let flag = Arg::new(id).long(id.trim_start_matches('-')).value_name(value_name).help(help);
        let flag = flag.global(true).action(ArgAction::Append);
        match (id, value_name) {
            ("--discovery-srv", _) => flag.short('d'),
            ("--password", _) => flag.allow_hyphen_values(true),
            (_, "BOOL") => flag.num_args(0..=1).require_equals(true).default_missing_value("true"),
            (_, "FILE") => flag.value_hint(ValueHint::AnyPath),
            _ => flag,
        }
    })
}

/// The given connection flags. They are accepted before and after every command, and only
/// [`documented`] shows them.
#[derive(Debug, Default)]
pub struct Connection {
    /// Each flag with its value, which may be secret.
    pub given: Vec<(&'static str, String)>,
}

impl clap::Args for Connection {
    fn augment_args(command: clap::Command) -> clap::Command {
        command.args(flags().map(|flag| flag.hide(true)))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Connection {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = FLAGS.into_iter().filter_map(|(id, ..)| {
            let mut values: Vec<String> = matches.get_many(id)?.cloned().collect();
            // As in etcdctl, endpoints add up, and any other flag has its last value.
            Some((id, if id == "--endpoints" { values.join(",") } else { values.pop()? }))
        });
        Ok(Self { given: given.collect() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Connection {
    /// The advice for a user who passes an endpoint to a command that only reads files.
    pub(super) const SAVE_FIRST: &str = "take a snapshot with `etcdsnap save --endpoints URL backup.db` and use that file as the input";

    /// Whether `flag`, with its dashes, is a connection flag.
    pub fn has_flag(flag: &str) -> bool {
        FLAGS.iter().any(|(id, ..)| *id == flag)
    }

    /// Whether the command with this name can connect to a server.
    pub(super) fn is_used_by(name: &str) -> bool {
        CONNECTING_COMMANDS.iter().any(|(listed, _)| *listed == name)
    }

    /// Whether a flag or a variable refers to a server.
    pub fn is_given(&self) -> bool {
        !self.given.is_empty() || self.has_endpoint()
    }

    /// Whether a flag or a variable gives the server's address.
    pub fn has_endpoint(&self) -> bool {
        let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        self.given.iter().any(|(flag, value)| {
            ["--endpoints", "--discovery-srv"].contains(flag) && !value.is_empty()
        }) || is_set("ETCDCTL_ENDPOINTS")
            || is_set("ETCDCTL_DISCOVERY_SRV")
    }

    /// Checks whether `command` can be used with the given connection flags. `status` and `restore`
    /// ignore them, as in etcdctl, and a note that says so is returned.
    ///
    /// # Errors
    /// If the command only reads files, so that the user could wrongly believe that it asks a
    /// server.
    pub fn check_use(&self, command: &Command) -> Result<Option<String>> {
        let Some((first_flag, _)) = self.given.first() else { return Ok(None) };
        match command {
            Command::Save(save) | Command::Snapshot(Snapshot::Save(save)) => {
                match save.source(Some(self))? {
                    None => Ok(None),
                    // The path may be a password that was meant for the flag before it.
                    Some(_)
                        if self
                            .given
                            .iter()
                            .any(|(flag, _)| ["--user", "--password"].contains(flag)) =>
                    {
                        Err(anyhow!(
                            "pass either {first_flag} or an input path, not both. Specify a password with --user NAME:PASSWORD or --password"
                        ))
                    }
                    Some(path) => Err(anyhow!(
                        "pass either {first_flag} or {0}, not both. To copy the db of a running member directly, pass --endpoints URL --data-dir {0}",
                        path.display()
                    )),
                }
            }
            Command::Bench(bench) if bench.needs_file() => Err(anyhow!(
                "bench measures either a running member or a file: remove {first_flag}, or the arguments for the file. A level of compression is written as --compress=3"
            )),
            Command::Archive(_) | Command::PutBack(_) | Command::Bench(_) => Ok(None),
            _ if command.is_on_node() => Ok(None),
            Command::Status(_)
            | Command::Restore(_)
            | Command::Snapshot(Snapshot::Status(_) | Snapshot::Restore(_)) => Ok(Some(format!(
                "note: {first_flag} has no effect because this command does not connect to servers"
            ))),
            _ => {
                let fix = match (command, *first_flag) {
                    (_, "--debug") => "for more details, use --verbose".to_owned(),
                    (Command::Doctor(_), _) => {
                        "remove the flag, or omit the path to examine this node".to_owned()
                    }
                    (Command::Recover(_), _) => {
                        "remove the flag; it is only used with --apply".to_owned()
                    }
                    (Command::Defrag(_), _) => {
                        "for a running member, use `etcdctl defrag`".to_owned()
                    }
                    #[cfg(feature = "serve")]
                    (Command::Serve(_), _) => {
                        "to configure the listen address and TLS, use --listen, --cert-file and --key-file"
                            .to_owned()
                    }
                    (_, "--key") => {
                        "remove the flag. To decrypt a backup, use --identity FILE. To decrypt Secrets in the `kube` commands, use --encryption-config FILE".to_owned()
                    }
                    (_, "--password") => {
                        "remove the flag. To specify a backup passphrase, set ETCDSNAP_PASSPHRASE"
                            .to_owned()
                    }
                    (_, "--endpoints") => format!("remove the flag, or {}", Self::SAVE_FIRST),
                    _ => "remove the connection flags".to_owned(),
                };
                Err(anyhow!(
                    "this command does not connect to servers, so it cannot use {first_flag}: {fix}"
                ))
            }
        }
    }
}
