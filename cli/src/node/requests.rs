//! Turns a command line into the typed request that the planner reads, and builds the command lines
//! that it prints.

use std::path::{PathBuf, absolute};

use super::Journal;
use crate::{
    args::Connection,
    request::{Flag, Request},
};

/// The commands for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Doctor,
    Stop,
    Start,
    StartFrom,
    Rejoin,
    Restore,
    Recover,
}

/// What the user asks of this node.
#[derive(Clone, Debug)]
pub struct NodeRequest {
    pub verb: Verb,
    pub inputs: Vec<PathBuf>,
    pub is_dry_run: bool,
    /// Whether the user agrees to the plan without a question.
    pub skips_prompt: bool,
    pub accepts_loss: bool,
    pub are_others_stopped: bool,
    /// Whether a flag selects an earlier state than the newest, or only some keys.
    pub selects_past_or_partial_state: bool,
    pub endpoints: Vec<String>,
    /// The names or ids from `--replace`, whose members a rejoin removes too.
    pub replaced: Vec<String>,
    /// The data dir that `node start --from` installs.
    pub from: Option<PathBuf>,
    pub from_wal: Option<PathBuf>,
    pub dir_for_old_data: Option<PathBuf>,
    /// The name of the etcd user from `--user`, without its password.
    pub user: Option<String>,
    /// The command line, only for printing and for journals.
    pub command_line: Request,
}

impl From<Request> for NodeRequest {
    fn from(mut line: Request) -> Self {
        // Revision 0 is the newest, as without the flag.
        if line.values("--rev").iter().all(|revision| revision.parse() == Ok(0_i64)) {
            line = line.without(&["--rev"]);
        }
        let from = line.path("--from");
        let verb = match line.verb() {
            "node stop" => Verb::Stop,
            "node start" if from.is_some() => Verb::StartFrom,
            "node start" => Verb::Start,
            "node rejoin" => Verb::Rejoin,
            "restore" => Verb::Restore,
            "recover" => Verb::Recover,
            _ => Verb::Doctor,
        };
        let selection_flags =
            ["--rev", "--at", "--before", "--to", "--keep-prefix", "--drop-prefix"];
        let endpoints = line.values("--endpoints");
        let endpoints = endpoints.iter().flat_map(|list| list.split(',')).map(str::trim);
        let user = line.values("--user").pop();
        Self {
            verb,
            inputs: line.operands.clone(),
            is_dry_run: line.has("--dry-run"),
            skips_prompt: line.has("--yes"),
            accepts_loss: line.has("--accept-loss"),
            are_others_stopped: line.has("--others-stopped"),
            selects_past_or_partial_state: selection_flags.iter().any(|flag| line.has(flag)),
            endpoints: endpoints.map(str::to_owned).collect(),
            replaced: line.values("--replace"),
            from,
            from_wal: line.path("--from-wal"),
            dir_for_old_data: line.path("--aside"),
            user: user.and_then(|user| Some(user.split(':').next()?.to_owned())),
            command_line: line,
        }
    }
}

impl NodeRequest {
    /// Builds another `command` for the same etcd, with the same connection flags.
    pub fn with_command(&self, command: &str) -> Request {
        self.command_line.with_command(command)
    }

    /// Returns the same command without `--yes` and `--write-out`, for a person who answers its
    /// prompt.
    pub fn as_interactive_command(&self) -> Request {
        self.command_line.clone().without(&["--yes", "--write-out"])
    }
}

/// What a flag is for, which decides whether journals and suggested commands keep it.
#[derive(PartialEq, Eq)]
enum FlagRole {
    /// The flag says which data the node gets.
    SelectsData,
    /// The flag names the etcd, or says how to connect to it. Every suggested command needs it.
    ReachesEtcd,
    /// The flag is meant for this run alone.
    ThisRunOnly,
    /// A command that resumes the same work needs the flag again.
    NeededToResume,
}

fn role(flag: &Flag) -> FlagRole {
    match flag.name.trim_start_matches('-') {
        "apply" | "rev" | "at" | "before" | "to" | "commit" | "entry" | "keep-prefix"
        | "drop-prefix" | "orphan-leases" | "for-etcd" | "bump-revision" | "restored-with-bump"
        | "node-files" | "salvage" | "no-wal" | "from-wal" | "disable-auth"
        | "cancel-downgrade" | "from" | "aside" => FlagRole::SelectsData,
        "manifest" | "unit" => FlagRole::ReachesEtcd,
        _ if Connection::has_flag(&flag.name) => FlagRole::ReachesEtcd,
        "yes" | "dry-run" | "write-out" | "quiet" | "progress" | "verbose" => FlagRole::ThisRunOnly,
        _ => FlagRole::NeededToResume,
    }
}

impl Request {
    fn values(&self, flag: &str) -> Vec<String> {
        self.flags
            .iter()
            .filter(|it| it.name == flag)
            .filter_map(|it| Some(it.value.as_ref()?.to_string_lossy().into_owned()))
            .collect()
    }

    fn path(&self, flag: &str) -> Option<PathBuf> {
        self.flags.iter().rfind(|it| it.name == flag)?.value.as_ref().map(PathBuf::from)
    }

    /// Puts `flag` first, without a value, and removes its other occurrences.
    pub fn with_flag(self, flag: &str) -> Self {
        let mut changed = self.without(&[flag]);
        changed.flags.insert(0, Flag { name: flag.to_owned(), value: None });
        changed
    }

    /// Makes the paths absolute, so that the request means the same in any working directory.
    pub(super) fn absolute(mut self) -> std::io::Result<Self> {
        const PATH_FLAGS: [&str; 7] = [
            "--manifest",
            "--from",
            "--from-wal",
            "--aside",
            "--identity",
            "--wal-dir",
            "--source-wal-dir",
        ];
        for path in self
            .operands
            .iter_mut()
            .filter(|it| it.as_os_str() != "-" && !it.to_string_lossy().contains("://"))
        {
            *path = absolute(&*path)?.components().collect();
        }
        for value in self
            .flags
            .iter_mut()
            .filter(|it| PATH_FLAGS.contains(&it.name.as_str()))
            .filter_map(|it| it.value.as_mut())
        {
            *value = absolute(&*value)?.into();
        }
        Ok(self)
    }

    /// Builds another `command`, which keeps only the flags that are needed to reach the same etcd.
    pub fn with_command(&self, command: &str) -> Self {
        let flags =
            self.flags.iter().filter(|it| role(it) == FlagRole::ReachesEtcd).cloned().collect();
        Self { command: command.to_owned(), operands: Vec::new(), flags }
    }

    /// Builds `command INPUTS --apply` for the same etcd.
    pub fn with_apply_command(
        &self,
        command: &str,
        inputs: impl IntoIterator<Item = impl Into<PathBuf>>,
    ) -> Self {
        Self {
            operands: inputs.into_iter().map(Into::into).collect(),
            ..self.with_command(command)
        }
        .with_flag("--apply")
    }

    /// Returns the command, its operands, and the flags that select its data, as journals store
    /// them. Two requests with the same identity ask for the same swap.
    pub(super) fn identity(&self) -> Vec<String> {
        let mut words = Vec::from_iter(self.verb().split(' ').map(str::to_owned));
        words.extend(self.operands.iter().map(|path| path.display().to_string()));
        if self.verb() == "node start" && self.has("--from") {
            for flag in ["--from", "--from-wal", "--aside"] {
                words.extend(
                    self.values(flag).into_iter().flat_map(|value| [flag.to_owned(), value]),
                );
            }
        } else {
            words.extend(self.flags_with_role(&FlagRole::SelectsData));
        }
        words
    }

    /// Returns the flags that a journal stores besides the [identity](Self::identity).
    pub(super) fn resume_flags(&self) -> Vec<String> {
        self.flags_with_role(&FlagRole::NeededToResume)
    }

    /// Returns the flags with the `wanted` role as `--name=value` or `--name`, sorted by name.
    fn flags_with_role(&self, wanted: &FlagRole) -> Vec<String> {
        let mut flags = Vec::from_iter(self.flags.iter().filter(|it| role(it) == *wanted));
        // The values of a repeated flag keep their order.
        flags.sort_by_key(|it| &it.name);
        flags
            .iter()
            .map(|Flag { name, value }| {
                value.as_ref().map_or(name.clone(), |value| format!("{name}={}", value.display()))
            })
            .collect()
    }

    /// Rebuilds the command that began the swap in `journal`, with the connection flags of `self`.
    pub fn command_to_resume(&self, journal: &Journal) -> Self {
        let is_node_subcommand = journal.request.first().is_some_and(|word| word == "node");
        let mut words = journal.request.iter().chain(&journal.flags).map(String::as_str);
        let mut request = self.with_command(
            &Vec::from_iter(words.by_ref().take(1 + usize::from(is_node_subcommand))).join(" "),
        );

        let mut flags: Vec<Flag> = Vec::new();
        for word in words {
            let (name, value) = word
                .split_once('=')
                .map_or((word, None), |(name, value)| (name, Some(value.into())));
            match flags.last_mut() {
                _ if word.starts_with("--") => flags.push(Flag { name: name.to_owned(), value }),
                Some(flag) => flag.value = Some(word.into()),
                None => request.operands.push(word.into()),
            }
        }
        request.flags.splice(0..0, flags);
        request
    }
}
