//! Rewrites a command line that cobra, the parser of etcdctl and etcdutl, accepts and clap does not.
//!
//! With cobra, the flags of a command may stand before its name, the last of a repeated flag counts, and values have Go's
//! syntax. Source: `Command.Find` of spf13/cobra, and spf13/pflag. It also turns kubectl's `-o json` into `--write-out`.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
};

use clap::{Arg, Command, ValueEnum as _};

use super::{
    Format,
    line::{Given, Takes, commands, flag_of, is_flag, split},
};

const RESTORE: &[&str] = &["restore"];
const EVERY: &[&str] = &["save", "status", "restore", "hashkv", "defrag"];

/// The flags of etcd's tools, and the commands that have them there. `Connection` follows their rules itself.
const FLAGS: [(&str, Type, &[&str]); 15] = [
    ("data-dir", Type::Directory, &["restore", "defrag"]),
    ("wal-dir", Type::Directory, RESTORE),
    ("name", Type::Text, RESTORE),
    ("initial-cluster", Type::Text, RESTORE),
    ("initial-cluster-token", Type::Text, RESTORE),
    ("initial-advertise-peer-urls", Type::Text, RESTORE),
    ("bump-revision", Type::Number, RESTORE),
    ("initial-memory-map-size", Type::Number, RESTORE),
    ("skip-hash-check", Type::Switch, RESTORE),
    ("mark-compacted", Type::Switch, RESTORE),
    ("rev", Type::Number, &["hashkv"]),
    ("write-out", Type::Text, EVERY),
    // etcdctl prints keys in hex with this, and these commands print none.
    ("hex", Type::Idle { has_value: false }, EVERY),
    // How long etcdutl waits for the lock of a db. Only `defrag` takes that lock.
    ("timeout", Type::Text, &["defrag"]),
    ("timeout", Type::Idle { has_value: true }, &["status", "restore", "hashkv"]),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Type {
    Text,
    /// An empty value means the default.
    Directory,
    Number,
    Switch,
    /// The flag has no effect.
    Idle {
        has_value: bool,
    },
}

/// A flag with its value, or any other word.
struct Item {
    /// The name of a flag in [`FLAGS`], and its type.
    known: Option<(&'static str, Type)>,
    /// The word, without the value.
    word: OsString,
    value: Option<OsString>,
    /// Whether it is a flag that the command does not have.
    is_foreign: bool,
}

/// Returns the line of `words` as clap needs it, or `None` if it names no command of `program`.
pub(super) fn respelled(
    mut program: Command,
    mut words: impl Iterator<Item = OsString>,
) -> Option<Vec<OsString>> {
    // This gives the global flags to every command.
    program.build();
    let mut line = vec![words.next()?];
    let words: Vec<OsString> = words.collect();
    // Only the command knows whether a word is the value of a flag, or its own name. So each command has a try, and the one
    // that knows most of the flags wins.
    let leaves = commands(&program).into_iter().filter(|(_, it)| !it.has_subcommands());
    let tries = leaves.filter_map(|(names, command)| {
        let items = items(&words, &names, command)?;
        Some((names, items))
    });
    let (names, items) =
        tries.min_by_key(|(_, items)| items.iter().filter(|item| item.is_foreign).count())?;
    line.extend(names.split(' ').map(OsString::from));
    for (at, item) in items.iter().enumerate() {
        let is_repeated = items.iter().skip(at + 1).any(|later| later.known == item.known);
        if item.known.is_none() || !is_repeated {
            line.extend(item.spelled());
        }
    }
    Some(line)
}

/// Reads `words` with the flags of `command`. Returns `None` unless the first words that are no flags are its `names`.
fn items(words: &[OsString], names: &str, command: &Command) -> Option<Vec<Item>> {
    let plain =
        |word: &OsString| Item { known: None, word: word.clone(), value: None, is_foreign: false };
    let texts = Vec::from_iter(words.iter().map(|word| word.to_string_lossy().into_owned()));
    let (flags, _) = split(&texts, |name| takes(command, name));
    let (mut at, mut names, mut items) = (0, names.split(' ').peekable(), Vec::new());
    while let Some(word) = words.get(at) {
        if word == "--" {
            items.extend(words[at..].iter().map(plain));
            break;
        }
        let Some(flag) = flags.iter().find(|flag| flag.words.start == at) else {
            match names.next() {
                Some(name) if word != name => return None,
                Some(_) => {}
                None => items.push(plain(word)),
            }
            at += 1;
            continue;
        };
        at = flag.words.end;
        let typed = &words[flag.words.clone()];
        let name = if is_format(flag, command) { "--write-out" } else { flag.name.as_str() };
        let arg = flag_of(command, name);
        let long = arg.and_then(Arg::get_long).or(name.strip_prefix("--"));
        let known = long.and_then(|long| known_flag(command, long));
        let has_value = arg.is_some_and(|arg| Takes::of(arg) != Takes::Nothing);
        let (Some(long), true) = (long, has_value || known.is_some()) else {
            items
                .extend(typed.iter().map(|word| Item { is_foreign: arg.is_none(), ..plain(word) }));
            continue;
        };
        let word = OsString::from(format!("--{long}"));
        items.push(Item { known, value: exact_value(flag, typed), ..plain(&word) });
        let is_list = arg.and_then(Arg::get_num_args).is_some_and(|range| range.max_values() > 1);
        while is_list && names.peek().is_none() && texts.get(at).is_some_and(|it| !is_flag(it)) {
            items.push(Item { known, value: Some(words[at].clone()), ..plain(&word) });
            at += 1;
        }
    }
    names.next().is_none().then_some(items)
}

/// Looks up the flag `long` of `command` in [`FLAGS`].
fn known_flag(command: &Command, long: &str) -> Option<(&'static str, Type)> {
    FLAGS.into_iter().find_map(|(known, kind, commands)| {
        (known == long && commands.contains(&command.get_name())).then_some((known, kind))
    })
}

/// What the flag `name` takes in `command`, or else in the tool that it comes from.
fn takes(command: &Command, name: &str) -> Takes {
    let known = name.strip_prefix("--").and_then(|long| known_flag(command, long));
    match (flag_of(command, name), known, name) {
        (Some(arg), ..) => Takes::of(arg),
        (_, Some((_, Type::Idle { has_value: true })), _) | (.., "-o" | "--output") => Takes::Value,
        _ => Takes::Nothing,
    }
}

/// Takes the value of `flag` from its `typed` words, because a path need not be UTF-8.
fn exact_value(flag: &Given, typed: &[OsString]) -> Option<OsString> {
    flag.value.as_ref()?;
    let [word] = typed else { return typed.last().cloned() };
    let rest = word.as_bytes().get(flag.name.len()..)?;
    Some(OsStr::from_bytes(rest.strip_prefix(b"=").unwrap_or(rest)).to_owned())
}

/// Whether `flag` is `-o` or `--output` with a format as its value, and `command` has no other use for that.
fn is_format(flag: &Given, command: &Command) -> bool {
    let ("-o" | "--output", Some(value)) = (flag.name.as_str(), &flag.value) else { return false };
    let refuses = |arg: &Arg| {
        let values = arg.get_possible_values();
        !values.is_empty() && !values.iter().any(|one| one.matches(value, false))
    };
    Format::from_str(value, false).is_ok() && flag_of(command, &flag.name).is_none_or(refuses)
}

impl Item {
    /// Returns one word, so that a flag keeps its value wherever it stands. A wrong value stays, for clap to refuse.
    fn spelled(&self) -> Option<OsString> {
        let text = self.value.as_deref().and_then(OsStr::to_str);
        let value = match (self.known.map(|(_, kind)| kind), text) {
            (Some(Type::Idle { .. }), _) | (Some(Type::Directory), Some("")) => return None,
            (Some(Type::Switch), Some("1" | "t" | "T" | "True" | "TRUE")) => Some("true".into()),
            (Some(Type::Switch), Some("0" | "f" | "F" | "False" | "FALSE")) => Some("false".into()),
            (Some(Type::Number), Some(text)) => number(text).map(|it| it.to_string().into()),
            _ => None,
        };
        let mut word = self.word.clone();
        if let Some(value) = value.as_ref().or(self.value.as_ref()) {
            word.extend([OsStr::new("="), value]);
        }
        Some(word)
    }
}

/// Parses a number in Go's syntax, such as `1_000_000` or `0x40000000`. A leading zero does not make it octal, because
/// clap reads the same word as decimal.
fn number(text: &str) -> Option<u64> {
    let text = text.replace('_', "").to_ascii_lowercase();
    let (digits, radix) = match text.split_at_checked(2) {
        Some(("0x", digits)) => (digits, 16),
        Some(("0o", digits)) => (digits, 8),
        Some(("0b", digits)) => (digits, 2),
        _ => (text.as_str(), 10),
    };
    u64::from_str_radix(digits, radix).ok()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::{super::Arguments, *};

    fn line(given: &str) -> Option<String> {
        let words = ["etcdsnap"].into_iter().chain(given.split(' ')).map(OsString::from);
        let words = respelled(Arguments::command(), words)?;
        Some(words[1..].join(OsStr::new(" ")).into_string().unwrap())
    }

    #[test]
    fn flags_move_behind_the_command_with_their_values() {
        for (given, expected) in [
            ("--data-dir d snapshot restore a", "snapshot restore --data-dir=d a"),
            ("snapshot --name restore restore a", "snapshot restore --name=restore a"),
            ("--name status --dry-run restore a", "restore --name=status --dry-run a"),
            ("--plan-from p restore a", "restore --plan-from=p a"),
            (
                "--compact restore a --plan-from p q",
                "restore --compact a --plan-from=p --plan-from=q",
            ),
            ("-n shop kube -A get a", "kube get --namespace=shop -A a"),
            ("--at -5m get a -- --rev 1", "get --at=-5m a -- --rev 1"),
            ("--data-dir --dry-run restore a", "restore --data-dir --dry-run a"),
        ] {
            assert_eq!(line(given).as_deref(), Some(expected));
        }
        for given in ["--data-dir restore", "snapshot", "frobnicate status", "-- status a"] {
            assert_eq!(line(given), None, "{given}");
        }
    }

    #[test]
    fn a_value_keeps_bytes_that_are_not_utf_8() {
        for given in [&b"e --data-dir \xff restore a"[..], b"e --data-dir=\xff restore a"] {
            let words =
                given.split(|byte| *byte == b' ').map(|it| OsStr::from_bytes(it).to_owned());
            let words = respelled(Arguments::command(), words).unwrap();
            assert_eq!(words[2].as_bytes(), b"--data-dir=\xff");
        }
    }

    #[test]
    fn only_the_flags_of_etcds_tools_follow_the_rules_of_go() {
        for (given, expected) in [
            ("-wjson status a -w=table --hex --timeout 5s", "status a --write-out=table"),
            (
                "restore a --data-dir d --data-dir= --mark-compacted=T",
                "restore a --mark-compacted=true",
            ),
            ("restore a --bump-revision 0x1_0", "restore a --bump-revision=16"),
            ("restore a --manifest m --manifest n", "restore a --manifest=m --manifest=n"),
            ("save --data-dir= --timeout 5s a", "save --data-dir= --timeout 5s a"),
            ("--hex get a k --rev 1 --rev 2", "get --hex a k --rev=1 --rev=2"),
        ] {
            assert_eq!(line(given).as_deref(), Some(expected));
        }
    }
}
