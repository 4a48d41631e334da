//! Explains why `recover --apply` cannot recover a state from its inputs, and what to run instead.

use std::path::{Path, PathBuf};

use etcdsnap_engine::{
    datadir,
    finding::{Code, counted},
    jobs::recover::Found,
};

use crate::{
    args::Recover,
    node::{Host, observation::Alternative},
    request::Request,
};

/// The error for inputs from which no state can be recovered.
#[derive(Debug)]
pub(super) struct NoState {
    pub message: String,
    /// The command to run next, which does not choose between contradicting inputs.
    pub next: Option<String>,
    /// If the inputs contradict each other, one command for each state.
    pub choices: Vec<Alternative>,
}

impl std::fmt::Display for NoState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for NoState {}

impl NoState {
    /// Creates the error for a node that has no data, if the user has given no other input.
    pub fn without_inputs(host: &Host<'_>) -> Self {
        let message = format!(
            "{} contains no data; specify a backup, a continuous archive, or copies of the other members' data dirs",
            host.node.data_dir.display()
        );
        Self { message, next: None, choices: Vec::new() }
    }

    /// Creates the error for a diagnosis that offers no recovery. `found` includes the node's own
    /// data if `reads_own_data` is set.
    pub fn of(host: &Host<'_>, args: &Recover, found: &Found, reads_own_data: bool) -> Self {
        let (answer, inputs) = (&found.answer, Inputs { host, args, found, reads_own_data });
        let command_line = host.request.command_line.clone().unconfirmed();
        let choices = Vec::from_iter(answer.choices.iter().map(|choice| {
            let keys = choice.keys.map(|count| format!(", {}", counted(count, "key", "keys")));
            let data = format!("{} (revision {}", choice.paths.join(" with "), choice.revision);
            Alternative {
                keeps: format!("{data}{})", keys.unwrap_or_default()),
                command: inputs.command_to_keep(&choice.paths),
            }
        }));

        let has_backup = !args.evidence.paths.is_empty();
        let (advice, next) = if !choices.is_empty() {
            let advice = "Nothing was changed. Choose one of the commands above. Each gives up the writes of the other inputs, which doctor shows";
            (advice, inputs.doctor())
        } else if answer.salvage.is_some() {
            let advice = match has_backup {
                true => "Unless you have another backup, you can salvage only part of the data",
                false => {
                    "Pass a backup too, if you have one. Otherwise, you can salvage part of the data"
                }
            };
            (advice, command_line.with_flag("--salvage").with_flag("--apply"))
        } else if has_backup {
            ("Run doctor for details", inputs.doctor())
        } else {
            ("Pass a backup too", Request { operands: vec!["BACKUP".into()], ..command_line })
        };

        let summary = &answer.summary;
        let message =
            format!("the data cannot be recovered from these inputs: {summary}. {advice}");
        Self { message, next: Some(next.to_string()), choices }
    }
}

/// The inputs of the failed recovery, from which the suggested commands are built.
struct Inputs<'i> {
    host: &'i Host<'i>,
    args: &'i Recover,
    found: &'i Found,
    reads_own_data: bool,
}

impl Inputs<'_> {
    /// Returns the shell command that applies the state of `paths`, and gives up the other inputs.
    fn command_to_keep(&self, paths: &[String]) -> String {
        let (node, command_line) = (&self.host.node, &self.host.request.command_line);
        let (own_paths, others): (Vec<PathBuf>, Vec<PathBuf>) =
            paths.iter().map(PathBuf::from).partition(|path| node.is_own(path));
        let apply_command = |verb: &str, operands: &[PathBuf]| {
            let mut command =
                Request { command: verb.to_owned(), ..command_line.clone().unconfirmed() };
            command.operands = operands.to_vec();
            let supported_flags =
                command.flags.iter().filter(|flag| command.argument(&flag.name).is_some());
            command.flags = supported_flags.cloned().collect();
            command.without(&["--wal-dir"]).with_flag("--accept-loss").with_flag("--apply")
        };

        if !own_paths.is_empty() || !self.reads_own_data {
            let wal_dirs = self.wal_dirs(&others);
            return apply_command("recover", &others)
                .with_paths("--wal-dir", &wal_dirs)
                .to_string();
        }

        // `recover --apply` would read the node's own data again, so `restore` is used instead.
        if let [file] = others.as_slice()
            && file.is_file()
        {
            let restore = apply_command("restore", &others);
            return restore.with_switch("--skip-hash-check", self.lacks_checksum(file)).to_string();
        }
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let snapshot = PathBuf::from(format!("chosen-{now}.db"));
        let save = Request::new("recover", &others)
            .with_paths("--wal-dir", &self.wal_dirs(&others))
            .with("--output", &snapshot)
            .keeping(command_line, &["--restored-with-bump"]);
        // The first command exits with 1 after it has written a snapshot that may lack writes.
        format!("{save}; {}", apply_command("restore", &[snapshot]))
    }

    /// Returns whether `input` is a file that `restore` refuses by default, such as a copy of a db.
    fn lacks_checksum(&self, input: &Path) -> bool {
        let members = self.found.answer.members.iter().filter(|it| Path::new(&it.path) == input);
        members.flat_map(|member| &member.findings).any(|finding| finding.code == Code::NoTrailer)
    }

    /// Returns the `doctor` command for all inputs.
    fn doctor(&self) -> Request {
        let (node, given) = (&self.host.node, &self.args.evidence.paths);
        let adds_own = self.reads_own_data && !given.iter().any(|path| node.is_own(path));
        let paths =
            Vec::from_iter(adds_own.then_some(&node.data_dir).into_iter().chain(given).cloned());

        Request::new("doctor", &paths).with_paths("--wal-dir", &self.wal_dirs(&paths)).keeping(
            &self.host.request.command_line,
            &["--restored-with-bump", "--for-etcd", "--manifest"],
        )
    }

    /// Returns the values of `--wal-dir` for `paths`. If one data dir has a separate WAL dir, the
    /// flag must be given for each of them.
    fn wal_dirs(&self, paths: &[PathBuf]) -> Vec<PathBuf> {
        let (node, evidence) = (&self.host.node, &self.args.evidence);
        let default_wal_dir = |path: &Path| Some(datadir::locate(path).ok()?.member?.1.join("wal"));
        let wal_dir = |path: &Path| {
            let data_dirs = evidence.paths.iter().filter(|given| default_wal_dir(given).is_some());
            let given = data_dirs.zip(&evidence.wal_dir).find(|(given, _)| *given == path);
            (given.map(|(_, wal_dir)| wal_dir.clone()))
                .or_else(|| node.is_own(path).then(|| node.log_dir()))
                .or_else(|| node.wal_dir_of_old(path, &self.host.reading))
                .or_else(|| default_wal_dir(path))
        };

        let is_needed = paths.iter().any(|path| wal_dir(path) != default_wal_dir(path));
        paths.iter().filter(|_| is_needed).filter_map(|path| wal_dir(path)).collect()
    }
}
