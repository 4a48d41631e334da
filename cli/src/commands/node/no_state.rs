//! Says why the inputs of `recover --apply` give no state, and which command gets one.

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

/// The error for such inputs.
#[derive(Debug)]
pub(super) struct NoState {
    pub message: String,
    /// A command that decides nothing for the user.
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
    pub fn without_inputs(host: &Host<'_>) -> Self {
        let message = format!(
            "{} contains no data; specify a backup, a continuous archive, or copies of the other members' data dirs",
            host.node.data_dir.display()
        );
        Self { message, next: None, choices: Vec::new() }
    }

    /// `found` includes the node's own data if `with_own` is set.
    pub fn of(host: &Host<'_>, args: &Recover, found: &Found, with_own: bool) -> Self {
        let (answer, inputs) = (&found.answer, Inputs { host, args, found, with_own });
        let typed = host.request.command_line.clone().unconfirmed();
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
            (advice, typed.with_flag("--salvage").with_flag("--apply"))
        } else if has_backup {
            ("Run doctor for details", inputs.doctor())
        } else {
            ("Pass a backup too", Request { operands: vec!["BACKUP".into()], ..typed })
        };

        let summary = &answer.summary;
        let message =
            format!("the data cannot be recovered from these inputs: {summary}. {advice}");
        Self { message, next: Some(next.to_string()), choices }
    }
}

struct Inputs<'i> {
    host: &'i Host<'i>,
    args: &'i Recover,
    found: &'i Found,
    with_own: bool,
}

impl Inputs<'_> {
    fn command_to_keep(&self, paths: &[String]) -> String {
        let (node, typed) = (&self.host.node, &self.host.request.command_line);
        let (own, others): (Vec<PathBuf>, Vec<PathBuf>) =
            paths.iter().map(PathBuf::from).partition(|path| node.is_own(path));
        let applying = |verb: &str, operands: &[PathBuf]| {
            let mut command = Request { command: verb.to_owned(), ..typed.clone().unconfirmed() };
            command.operands = operands.to_vec();
            let known = command.flags.iter().filter(|flag| command.argument(&flag.name).is_some());
            command.flags = known.cloned().collect();
            command.without(&["--wal-dir"]).with_flag("--accept-loss").with_flag("--apply")
        };

        if !own.is_empty() || !self.with_own {
            let wal_dirs = self.wal_dirs(&others);
            return applying("recover", &others).with_paths("--wal-dir", &wal_dirs).to_string();
        }

        // `recover --apply` would read the node's own data again.
        if let [file] = others.as_slice()
            && file.is_file()
        {
            let restore = applying("restore", &others);
            return restore.with_switch("--skip-hash-check", self.lacks_checksum(file)).to_string();
        }
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let snapshot = PathBuf::from(format!("chosen-{now}.db"));
        let save = Request::new("recover", &others)
            .with_paths("--wal-dir", &self.wal_dirs(&others))
            .with("--output", &snapshot)
            .keeping(typed, &["--restored-with-bump"]);
        // The first command exits with 1 after it has written a snapshot that may lack writes.
        format!("{save}; {}", applying("restore", &[snapshot]))
    }

    /// Whether `input` is a file that `restore` refuses by default, such as a copy of a db.
    fn lacks_checksum(&self, input: &Path) -> bool {
        let members = self.found.answer.members.iter().filter(|it| Path::new(&it.path) == input);
        members.flat_map(|member| &member.findings).any(|finding| finding.code == Code::NoTrailer)
    }

    /// The `doctor` command for all inputs.
    fn doctor(&self) -> Request {
        let (node, given) = (&self.host.node, &self.args.evidence.paths);
        let adds_own = self.with_own && !given.iter().any(|path| node.is_own(path));
        let paths =
            Vec::from_iter(adds_own.then_some(&node.data_dir).into_iter().chain(given).cloned());

        Request::new("doctor", &paths).with_paths("--wal-dir", &self.wal_dirs(&paths)).keeping(
            &self.host.request.command_line,
            &["--restored-with-bump", "--for-etcd", "--manifest"],
        )
    }

    /// The values of `--wal-dir` for `paths`. If one data dir needs the flag, each needs it.
    fn wal_dirs(&self, paths: &[PathBuf]) -> Vec<PathBuf> {
        let (node, evidence) = (&self.host.node, &self.args.evidence);
        let usual = |path: &Path| Some(datadir::locate(path).ok()?.member?.1.join("wal"));
        let wal_dir = |path: &Path| {
            let data_dirs = evidence.paths.iter().filter(|given| usual(given).is_some());
            let given = data_dirs.zip(&evidence.wal_dir).find(|(given, _)| *given == path);
            (given.map(|(_, wal_dir)| wal_dir.clone()))
                .or_else(|| node.is_own(path).then(|| node.log_dir()))
                .or_else(|| node.wal_dir_of_old(path, &self.host.reading))
                .or_else(|| usual(path))
        };

        let is_needed = paths.iter().any(|path| wal_dir(path) != usual(path));
        paths.iter().filter(|_| is_needed).filter_map(|path| wal_dir(path)).collect()
    }
}
