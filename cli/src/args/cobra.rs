//! Rewrites a command line that cobra, the parser of etcdctl and etcdutl, accepts and clap does
//! not.
//!
//! With cobra, the flags of a command may stand before its name, the last of a repeated flag
//! counts, and values have Go's syntax. Source: `Command.Find` of spf13/cobra, and spf13/pflag. It
//! also turns kubectl's `-o json` into `--write-out`.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
};

use clap::{Arg, Command, ValueEnum as _};

use super::{
    Format,
    line::{GivenFlag, ValueKind, commands, flag_of, is_flag, split},
};

const RESTORE: &[&str] = &["restore"];
const ALL_COMMANDS: &[&str] = &["save", "status", "restore", "hashkv", "defrag"];

/// The flags of etcd's tools, and the commands that have them there. `Connection` follows their
/// rules itself.
const FLAGS: [(&str, FlagType, &[&str]); 15] = [
    ("data-dir", FlagType::Directory, &["restore", "defrag"]),
    ("wal-dir", FlagType::Directory, RESTORE),
    ("name", FlagType::Text, RESTORE),
    ("initial-cluster", FlagType::Text, RESTORE),
    ("initial-cluster-token", FlagType::Text, RESTORE),
    ("initial-advertise-peer-urls", FlagType::Text, RESTORE),
    ("bump-revision", FlagType::Number, RESTORE),
    ("initial-memory-map-size", FlagType::Number, RESTORE),
    ("skip-hash-check", FlagType::Switch, RESTORE),
    ("mark-compacted", FlagType::Switch, RESTORE),
    ("rev", FlagType::Number, &["hashkv"]),
    ("write-out", FlagType::Text, ALL_COMMANDS),
    // etcdctl prints keys in hex with this, and these commands print none.
    ("hex", FlagType::Ignored { has_value: false }, ALL_COMMANDS),
    // How long etcdutl waits for the lock of a db. Only `defrag` takes that lock.
    ("timeout", FlagType::Text, &["defrag"]),
    ("timeout", FlagType::Ignored { has_value: true }, &["status", "restore", "hashkv"]),
];

/// The type of a flag's value, which decides the spellings that cobra accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FlagType {
    Text,
    /// An empty value means the default.
    Directory,
    Number,
    Switch,
    /// The flag has no effect.
    Ignored {
        has_value: bool,
    },
}

/// A flag with its value, or any other word.
struct Item {
    /// The name of a flag in [`FLAGS`], and its type.
    known: Option<(&'static str, FlagType)>,
    /// The word, without the value.
    word: OsString,
    value: Option<OsString>,
    /// Whether it is a flag that the command does not have.
    is_unknown_flag: bool,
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

    // Only the command knows whether a word is the value of a flag, or its own name. So the line is
    // read once for each command, and the one with the fewest unknown flags wins.
    let leaves = commands(&program).into_iter().filter(|(_, it)| !it.has_subcommands());
    let candidates = leaves.filter_map(|(names, command)| {
        let items = read_items(&words, &names, command)?;
        Some((names, items))
    });
    let (names, items) = candidates
        .min_by_key(|(_, items)| items.iter().filter(|item| item.is_unknown_flag).count())?;

    // Of a repeated flag of etcd's tools, only the last use counts.
    line.extend(names.split(' ').map(OsString::from));
    for (index, item) in items.iter().enumerate() {
        let is_repeated = items.iter().skip(index + 1).any(|later| later.known == item.known);
        if item.known.is_none() || !is_repeated {
            line.extend(item.to_word());
        }
    }
    Some(line)
}

/// Reads `words` with the flags of `command`. Returns `None` unless the first operands are its
/// `names`, which are left out of the result.
fn read_items(words: &[OsString], names: &str, command: &Command) -> Option<Vec<Item>> {
    let plain_item = |word: &OsString| Item {
        known: None,
        word: word.clone(),
        value: None,
        is_unknown_flag: false,
    };
    let texts = Vec::from_iter(words.iter().map(|word| word.to_string_lossy().into_owned()));
    let (flags, _) = split(&texts, |name| value_kind(command, name));
    let (mut index, mut names, mut items) = (0, names.split(' ').peekable(), Vec::new());
    while let Some(word) = words.get(index) {
        if word == "--" {
            items.extend(words[index..].iter().map(plain_item));
            break;
        }
        let Some(flag) = flags.iter().find(|flag| flag.words.start == index) else {
            match names.next() {
                Some(name) if word != name => return None,
                Some(_) => {}
                None => items.push(plain_item(word)),
            }
            index += 1;
            continue;
        };

        index = flag.words.end;
        let typed = &words[flag.words.clone()];
        let name = if is_format(flag, command) { "--write-out" } else { flag.name.as_str() };
        let arg = flag_of(command, name);
        let long = arg.and_then(Arg::get_long).or(name.strip_prefix("--"));
        let known = long.and_then(|long| known_flag(command, long));
        let has_value = arg.is_some_and(|arg| ValueKind::of(arg) != ValueKind::Absent);
        let (Some(long), true) = (long, has_value || known.is_some()) else {
            items.extend(
                typed
                    .iter()
                    .map(|word| Item { is_unknown_flag: arg.is_none(), ..plain_item(word) }),
            );
            continue;
        };

        let word = OsString::from(format!("--{long}"));
        items.push(Item { known, value: exact_value(flag, typed), ..plain_item(&word) });

        // Each further value of a list gets its own flag. Before the command, the next word is its
        // name.
        let is_list = arg.and_then(Arg::get_num_args).is_some_and(|range| range.max_values() > 1);
        while is_list && names.peek().is_none() && texts.get(index).is_some_and(|it| !is_flag(it)) {
            items.push(Item { known, value: Some(words[index].clone()), ..plain_item(&word) });
            index += 1;
        }
    }
    names.next().is_none().then_some(items)
}

/// Looks up the flag `long` of `command` in [`FLAGS`].
fn known_flag(command: &Command, long: &str) -> Option<(&'static str, FlagType)> {
    FLAGS.into_iter().find_map(|(known, kind, commands)| {
        (known == long && commands.contains(&command.get_name())).then_some((known, kind))
    })
}

/// Returns the kind of value that the flag `name` takes in `command`, or else in the tool that it
/// comes from.
fn value_kind(command: &Command, name: &str) -> ValueKind {
    let known = name.strip_prefix("--").and_then(|long| known_flag(command, long));
    match (flag_of(command, name), known, name) {
        (Some(arg), ..) => ValueKind::of(arg),
        (_, Some((_, FlagType::Ignored { has_value: true })), _) | (.., "-o" | "--output") => {
            ValueKind::PlainWord
        }
        _ => ValueKind::Absent,
    }
}

/// Takes the value of `flag` from its `typed` words, because a path need not be UTF-8.
fn exact_value(flag: &GivenFlag, typed: &[OsString]) -> Option<OsString> {
    flag.value.as_ref()?;
    let [word] = typed else { return typed.last().cloned() };
    let rest = word.as_bytes().get(flag.name.len()..)?;
    Some(OsStr::from_bytes(rest.trim_prefix(b"=")).to_owned())
}

/// Whether `flag` is `-o` or `--output` with a format as its value, and `command` has no other use
/// for that.
fn is_format(flag: &GivenFlag, command: &Command) -> bool {
    let ("-o" | "--output", Some(value)) = (flag.name.as_str(), &flag.value) else { return false };
    let refuses = |arg: &Arg| {
        let values = arg.get_possible_values();
        !values.is_empty() && !values.iter().any(|known| known.matches(value, false))
    };
    Format::from_str(value, false).is_ok() && flag_of(command, &flag.name).is_none_or(refuses)
}

impl Item {
    /// Formats the item as one word, so that a flag keeps its value wherever it stands. Returns
    /// `None` for a flag without an effect. An invalid value stays, for clap to refuse.
    fn to_word(&self) -> Option<OsString> {
        let text = self.value.as_deref().and_then(OsStr::to_str);
        let value = match (self.known.map(|(_, kind)| kind), text) {
            (Some(FlagType::Ignored { .. }), _) | (Some(FlagType::Directory), Some("")) => {
                return None;
            }
            (Some(FlagType::Switch), Some("1" | "t" | "T" | "True" | "TRUE")) => {
                Some("true".into())
            }
            (Some(FlagType::Switch), Some("0" | "f" | "F" | "False" | "FALSE")) => {
                Some("false".into())
            }
            (Some(FlagType::Number), Some(text)) => {
                parse_go_number(text).map(|it| it.to_string().into())
            }
            _ => None,
        };
        let mut word = self.word.clone();
        if let Some(value) = value.as_ref().or(self.value.as_ref()) {
            word.extend([OsStr::new("="), value]);
        }
        Some(word)
    }
}

/// Parses a number in Go's syntax, such as `1_000_000` or `0x40000000`. A leading zero does not
/// make it octal, because clap reads the same word as decimal.
fn parse_go_number(text: &str) -> Option<u64> {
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
