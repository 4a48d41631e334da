//! etcdctl's connection flags. `save`, `archive`, `put-back` and the commands for this node use them. Scripts often pass them to every command of etcdctl, even to those that
//! do not connect to a server, so `status` and `restore` accept them too.

use anyhow::{Result, anyhow};
use clap::{Arg, ArgAction, ArgMatches, FromArgMatches};

use super::{Command, Snapshot};

/// Flags with a value, in etcdctl's order.
const VALUED: [&str; 15] = [
    "--endpoints",
    "--discovery-srv",
    "--discovery-srv-name",
    "--cacert",
    "--cert",
    "--key",
    "--user",
    "--password",
    "--auth-jwt-token",
    "--dial-timeout",
    "--command-timeout",
    "--keepalive-time",
    "--keepalive-timeout",
    "--max-request-bytes",
    "--max-recv-bytes",
];
/// Flags without a value.
const SWITCHES: [&str; 4] =
    ["--insecure-discovery", "--insecure-skip-tls-verify", "--insecure-transport", "--debug"];

/// The given connection flags. They are accepted before and after every command, and hidden from the help.
#[derive(Debug, Default)]
pub struct Connection {
    /// Each flag with its value, which may be secret.
    pub given: Vec<(&'static str, String)>,
}

impl clap::Args for Connection {
    fn augment_args(command: clap::Command) -> clap::Command {
        // The ids start with dashes, because an argument such as the KEY of `get` may have the plain word as its id.
        let flag = |id: &'static str| {
            Arg::new(id)
                .long(id.trim_start_matches('-'))
                .global(true)
                .hide(true)
                .action(ArgAction::Append)
        };
        let switch =
            |id| flag(id).num_args(0..=1).require_equals(true).default_missing_value("true");
        let valued = VALUED.map(|id| match id {
            "--discovery-srv" => flag(id).short('d'),
            "--password" => flag(id).allow_hyphen_values(true),
            _ => flag(id),
        });
        command.args(valued).args(SWITCHES.map(switch))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Connection {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = VALUED.into_iter().chain(SWITCHES).filter_map(|id| {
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
    /// Whether `flag` is one of these.
    #[cfg(feature = "live")]
    pub fn has_flag(flag: &str) -> bool {
        VALUED.contains(&flag) || SWITCHES.contains(&flag)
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

    /// Decides how `command` treats these flags. Returns a note that no server is contacted if etcdctl's command does
    /// not contact one either.
    ///
    /// # Errors
    /// If the command reads files, and the user may believe that it asks a server.
    pub fn decide(&self, command: &Command) -> Result<Option<String>> {
        let Some((first, _)) = self.given.first() else { return Ok(None) };
        match command {
            Command::Save(save) | Command::Snapshot(Snapshot::Save(save)) => match save.source()? {
                None => Ok(None),
                Some(path) => Err(anyhow!("give either {first} or {}, not both", path.display())),
            },
            Command::Archive(_) | Command::PutBack(_) => Ok(None),
            _ if command.is_on_node() => Ok(None),
            Command::Status(_)
            | Command::Restore(_)
            | Command::Snapshot(Snapshot::Status(_) | Snapshot::Restore(_)) => Ok(Some(format!(
                "note: {first} has no effect, because this command does not connect to servers"
            ))),
            _ => Err(anyhow!("{first}: this command does not connect to servers")),
        }
    }
}
