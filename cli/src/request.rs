//! A parsed command line. A suggestion changes one part of it, and so keeps all others.

use std::{
    any::TypeId,
    ffi::{OsStr, OsString},
    fmt,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use clap::{Arg, CommandFactory as _, parser::ValueSource};
use etcdsnap_engine::internal::shell;

use crate::args::{self, Arguments, secrets};

/// clap's definition of all commands. It is built, so each command also has the global flags.
static PROGRAM: LazyLock<clap::Command> = LazyLock::new(|| {
    let mut program = Arguments::command();
    program.build();
    program
});

/// A command line that the user has typed, or that is suggested to the user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The names of the subcommands, such as `node start`.
    pub command: String,
    pub operands: Vec<PathBuf>,
    pub flags: Vec<Flag>,
}

/// One use of a flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flag {
    /// Its long name, with the dashes.
    pub name: String,
    pub value: Option<OsString>,
}

impl Request {
    /// Creates a request for `command` with paths as its `operands`, and without flags.
    pub fn new<'p>(command: &str, operands: impl IntoIterator<Item = &'p PathBuf>) -> Self {
        let operands = operands.into_iter().map(|path| shell::operand(path).into_owned().into());
        Self { command: command.to_owned(), operands: operands.collect(), flags: Vec::new() }
    }

    /// Returns the command line of this process.
    pub fn of_process() -> Self {
        static TYPED: LazyLock<Request> = LazyLock::new(|| {
            Request::parse(args::accepted_words().into_iter().skip(1)).unwrap_or_default()
        });
        TYPED.clone()
    }

    /// Parses the `words` after the name of the program. The result has only what was typed, in
    /// that order, and no defaults or environment variables.
    pub fn parse(
        words: impl IntoIterator<Item = impl Into<OsString>>,
    ) -> Result<Self, clap::Error> {
        let words = ["etcdsnap".into()].into_iter().chain(words.into_iter().map(Into::into));
        let top_matches = Arguments::command().try_get_matches_from::<_, OsString>(words)?;
        let (mut matches, mut names) = (&top_matches, Vec::new());
        while let Some((name, inner)) = matches.subcommand() {
            names.push(name);
            matches = inner;
        }

        let mut request = Self { command: names.join(" "), ..Self::default() };
        let is_given = |id: &str| {
            matches.try_contains_id(id).is_ok()
                && matches.value_source(id) == Some(ValueSource::CommandLine)
        };
        let mut given =
            Vec::from_iter(request.arguments().filter(|it| is_given(it.get_id().as_str())));
        given.sort_by_key(|argument| matches.index_of(argument.get_id().as_str()));

        for argument in given {
            let values =
                Vec::from_iter(matches.get_raw(argument.get_id().as_str()).into_iter().flatten());
            let Some(name) = flag_name(argument) else {
                request.operands.extend(values.iter().map(PathBuf::from));
                continue;
            };
            let is_switch = !argument.get_action().takes_values()
                || values.is_empty()
                || (argument.is_require_equals_set() && values == ["true"]);
            let values = if is_switch {
                vec![None]
            } else {
                values.into_iter().map(|it| Some(it.to_owned())).collect()
            };
            request
                .flags
                .extend(values.into_iter().map(|value| Flag { name: name.clone(), value }));
        }
        Ok(request)
    }

    /// Returns the definitions of the command's flags and operands.
    fn arguments(&self) -> impl Iterator<Item = &'static Arg> + use<> {
        let command = self
            .command
            .split(' ')
            .try_fold(&*PROGRAM, |parent, name| parent.find_subcommand(name));
        command.into_iter().flat_map(clap::Command::get_arguments)
    }

    /// The definition of `flag`, if the command has one.
    pub fn argument(&self, flag: &str) -> Option<&'static Arg> {
        self.arguments().find(|it| it.get_long() == flag.strip_prefix("--"))
    }

    /// The command without etcdctl's `snapshot` before it.
    pub fn verb(&self) -> &str {
        self.command.trim_start_matches("snapshot ")
    }

    pub fn has(&self, flag: &str) -> bool {
        self.flags.iter().any(|it| it.name == flag)
    }

    /// Returns the value of the last use of `flag`.
    pub fn value(&self, flag: &str) -> Option<&OsString> {
        self.flags.iter().rfind(|it| it.name == flag)?.value.as_ref()
    }

    pub fn without(mut self, flags: &[&str]) -> Self {
        self.flags.retain(|it| !flags.contains(&it.name.as_str()));
        self
    }

    /// Gives `flag` this value, in place of any other.
    pub fn with(self, flag: &str, value: impl AsRef<OsStr>) -> Self {
        let mut changed = self.without(&[flag]);
        changed.flags.push(Flag { name: flag.to_owned(), value: Some(value.as_ref().to_owned()) });
        changed
    }

    /// Like [`Self::with`], but changes nothing without a `value`.
    pub fn with_some(self, flag: &str, value: Option<impl AsRef<OsStr>>) -> Self {
        value.into_iter().fold(self, |request, value| request.with(flag, value))
    }

    /// Adds `flag` once for each of the `paths`.
    pub fn with_paths<'p>(
        mut self,
        flag: &str,
        paths: impl IntoIterator<Item = &'p PathBuf>,
    ) -> Self {
        let values = paths.into_iter().map(|path| Some(shell::operand(path).into_owned()));
        self.flags.extend(values.map(|value| Flag { name: flag.to_owned(), value }));
        self
    }

    /// Adds `flag` without a value, if it `is_wanted` and is not there yet.
    pub fn with_switch(mut self, flag: &str, is_wanted: bool) -> Self {
        if is_wanted && !self.has(flag) {
            self.flags.push(Flag { name: flag.to_owned(), value: None });
        }
        self
    }

    /// Copies the listed `flags` from `typed`, and the global flags that open its inputs, but not
    /// those that only affect how it runs or prints. Skips flags that this request has or does not
    /// accept.
    pub fn keeping(mut self, typed: &Self, flags: &[&str]) -> Self {
        let is_kept = |name: &str| {
            let opens_input = |flag: &Arg| {
                flag.is_global_set()
                    && !["--write-out", "--quiet", "--verbose", "--progress", "--threads"]
                        .contains(&name)
            };
            !self.has(name)
                && self
                    .argument(name)
                    .is_some_and(|flag| opens_input(flag) || flags.contains(&name))
        };
        let kept = Vec::from_iter(typed.flags.iter().filter(|flag| is_kept(&flag.name)).cloned());
        self.flags.extend(kept);
        self
    }

    /// Removes `--yes` and `--accept-loss`, because the user's consent holds only for the command
    /// that was typed.
    pub fn unconfirmed(self) -> Self {
        self.without(&["--yes", "--accept-loss"])
    }

    /// Puts `new` in place of the input `old`. Returns `None` if no input has that path. A key or a
    /// name that is the same word stays, and a flag only changes if no operand has changed.
    pub fn with_input(&self, old: &Path, new: &Path) -> Option<Self> {
        let is_path =
            |argument: &Arg| argument.get_value_parser().type_id() == TypeId::of::<PathBuf>();
        let positionals = Vec::from_iter(self.arguments().filter(|it| it.is_positional()));
        let mut changed = self.clone();
        for (index, operand) in changed.operands.iter_mut().enumerate() {
            // The last argument takes all remaining operands.
            let argument = positionals.get(index).or(positionals.last());
            if operand == old && (index == 0 || argument.is_some_and(|it| is_path(it))) {
                *operand = new.into();
            }
        }
        if changed != *self {
            return Some(changed);
        }

        let names_input = |flag: &&mut Flag| {
            flag.value.as_deref().map(Path::new) == Some(old)
                && self.argument(&flag.name).is_some_and(is_path)
        };
        changed.flags.iter_mut().find(names_input)?.value = Some(new.into());
        Some(changed)
    }

    /// Returns the words after the name of the program. Passwords and tokens are left out, so the
    /// command prompts for a password.
    pub fn words(&self) -> Vec<OsString> {
        let looks_like_flag =
            |word: &OsStr| word != "-" && word.as_encoded_bytes().starts_with(b"-");
        let mut flags: Vec<OsString> = Vec::new();
        for Flag { name, value } in &self.flags {
            match (name.as_str(), value) {
                ("--password" | "--auth-jwt-token", _) => {}
                (_, None) => flags.push(name.into()),
                ("--user", Some(user)) if !self.has("--password") => {
                    flags.extend([
                        name.into(),
                        user.to_string_lossy().split(':').next().unwrap_or_default().into(),
                    ]);
                }
                (_, Some(value))
                    if looks_like_flag(value)
                        || self.argument(name).is_some_and(Arg::is_require_equals_set) =>
                {
                    flags.push([name.as_ref(), value.as_os_str()].join("=".as_ref()));
                }
                (_, Some(value)) => flags.extend([name.into(), value.clone()]),
            }
        }

        let command = Vec::from_iter(self.command.split(' ').map(OsString::from));
        let operands = Vec::from_iter(self.operands.iter().map(OsString::from));
        if operands.iter().any(|it| looks_like_flag(it)) {
            [command, flags, vec!["--".into()], operands].concat()
        } else if self.verb() == "save" && self.operands.len() == 1 && self.has("--endpoints") {
            // The output follows its source.
            [command, flags, operands].concat()
        } else {
            [command, operands, flags].concat()
        }
    }
}

/// Formats the request as a command line for a shell.
impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "etcdsnap {}", quote_without_secrets(self.words()))
    }
}

/// Returns the long name of `argument`, or else its short name. An operand has neither.
fn flag_name(argument: &Arg) -> Option<String> {
    argument
        .get_long()
        .map(|long| format!("--{long}"))
        .or(argument.get_short().map(|short| format!("-{short}")))
}

/// Quotes `words` for a shell. Hides their secrets first, because quoting changes them.
fn quote_without_secrets(words: impl IntoIterator<Item = OsString>) -> String {
    shell::line(words.into_iter().map(|word| {
        let hidden = secrets::hidden(&word.to_string_lossy());
        // A path need not be UTF-8.
        if hidden == word.to_string_lossy() { word } else { hidden.into() }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_line_means_the_same_and_has_no_password() {
        for (typed, printed) in [
            (
                "restore --plan-from a b --compact x.db",
                "restore x.db --plan-from a --plan-from b --compact",
            ),
            (
                "snapshot restore x --skip-hash-check --mark-compacted=false",
                "snapshot restore x --skip-hash-check --mark-compacted=false",
            ),
            ("-w json info -- -x", "info --write-out json -- -x"),
            ("recover --apply -y --drop-prefix=-a", "recover --apply --yes --drop-prefix=-a"),
            ("node rejoin --user root:word", "node rejoin --user root"),
            ("doctor --user a:b --password word --auth-jwt-token word", "doctor --user a:b"),
        ] {
            let request = Request::parse(typed.split(' ')).unwrap();
            assert_eq!(request.to_string(), format!("etcdsnap {printed}"));
            assert_eq!(
                Request::parse(request.words()).unwrap() == request,
                !typed.contains("word")
            );
        }
    }

    #[test]
    fn only_the_input_is_replaced() {
        for (typed, expected) in [
            ("diff a/ a/c --identity=a", Some("diff b a/c --identity a")),
            ("diff a a", Some("diff b b")),
            ("restore a --name a --data-dir new", Some("restore b --name a --data-dir new")),
            ("keys a --prefix a", Some("keys b --prefix a")),
            ("get a a", Some("get b a")),
            ("save --data-dir a out", Some("save out --data-dir b")),
            ("keys c --prefix a", None),
        ] {
            let changed =
                Request::parse(typed.split(' ')).unwrap().with_input("a".as_ref(), "b".as_ref());
            assert_eq!(
                changed.map(|it| it.to_string()),
                expected.map(|it| format!("etcdsnap {it}"))
            );
        }
    }
}
