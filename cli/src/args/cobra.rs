//! Rewrites a command line that cobra, the parser of etcdctl and etcdutl, accepts and clap does not.
//!
//! With cobra, the flags of a command may stand before its name, the last of a repeated flag counts, and values have Go's
//! syntax. Source: `Command.Find` of spf13/cobra, and spf13/pflag. It also turns kubectl's `-o json` into `--write-out`.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
};

use clap::{Arg, Command, ValueEnum as _};

use super::{Format, line::needs_value};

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
    let tries = leaves(&program).into_iter().filter_map(|(names, command)| {
        let items = items(&words, &names, command)?;
        Some((names, items))
    });
    let (names, items) =
        tries.min_by_key(|(_, items)| items.iter().filter(|item| item.is_foreign).count())?;
    line.extend(names.iter().map(OsString::from));
    for (at, item) in items.iter().enumerate() {
        let is_repeated = items.iter().skip(at + 1).any(|later| later.known == item.known);
        if item.known.is_none() || !is_repeated {
            line.extend(item.spelled());
        }
    }
    Some(line)
}

/// Returns the commands that have no subcommands, each with the names that lead to it.
fn leaves(parent: &Command) -> Vec<(Vec<&str>, &Command)> {
    let mut found = Vec::new();
    for command in parent.get_subcommands().filter(|command| command.get_name() != "help") {
        let below =
            if command.has_subcommands() { leaves(command) } else { vec![(Vec::new(), command)] };
        let named = |(names, leaf)| ([vec![command.get_name()], names].concat(), leaf);
        found.extend(below.into_iter().map(named));
    }
    found
}

/// Reads `words` with the flags of `command`. Returns `None` unless the first words that are no flags are its `names`.
fn items(words: &[OsString], names: &[&str], command: &Command) -> Option<Vec<Item>> {
    let plain =
        |word: &OsString| Item { known: None, word: word.clone(), value: None, is_foreign: false };
    let is_flag = |word: &OsString| word.len() > 1 && word.as_bytes().starts_with(b"-");
    let (mut words, mut names, mut items) = (words.iter().peekable(), names.iter(), Vec::new());
    while let Some(word) = words.next() {
        if word == "--" {
            items.extend([word].into_iter().chain(words).map(plain));
            break;
        }
        if !is_flag(word) {
            match names.next() {
                Some(name) if word != name => return None,
                Some(_) => {}
                None => items.push(plain(word)),
            }
            continue;
        }
        let (mut name, joined) = split(word, command);
        if is_format(word, joined.or(words.peek().map(|next| next.as_os_str())), command) {
            name = Some("write-out");
        }
        let arg =
            name.and_then(|name| command.get_arguments().find(|arg| arg.get_long() == Some(name)));
        let known = FLAGS.into_iter().find_map(|(known, kind, commands)| {
            (Some(known) == name && commands.contains(&command.get_name())).then_some((known, kind))
        });
        let has_value = arg.is_some_and(needs_value)
            || matches!(known, Some((_, Type::Idle { has_value: true })));
        let (Some(name), true) = (name, has_value || known.is_some()) else {
            items.push(Item { is_foreign: arg.is_none(), ..plain(word) });
            continue;
        };
        // Unlike cobra, never take `--dry-run` for the name of a directory.
        let may_follow = |next: &&OsString| {
            has_value && (!is_flag(next) || arg.is_some_and(Arg::is_allow_hyphen_values_set))
        };
        let value = joined.map(OsStr::to_owned).or_else(|| words.next_if(may_follow).cloned());
        let is_list = arg.and_then(Arg::get_num_args).is_some_and(|range| range.max_values() > 1);
        let word = OsString::from(format!("--{name}"));
        items.push(Item { known, value, ..plain(&word) });
        while let Some(more) = words.next_if(|next| is_list && names.len() == 0 && !is_flag(next)) {
            items.push(Item { known, value: Some(more.clone()), ..plain(&word) });
        }
    }
    names.next().is_none().then_some(items)
}

/// Whether `word` is `-o` or `--output` with a format as its `value`, and `command` has no other use for that.
fn is_format(word: &OsStr, value: Option<&OsStr>, command: &Command) -> bool {
    let mut args = command.get_arguments();
    let own = match word.as_bytes() {
        [b'-', b'o', ..] => args.find(|arg| arg.get_short() == Some('o')),
        _ if split(word, command).0 == Some("output") => {
            args.find(|arg| arg.get_long() == Some("output"))
        }
        _ => return false,
    };
    let Some(value) = value.and_then(OsStr::to_str) else { return false };
    let refuses = |arg: &Arg| {
        let values = arg.get_possible_values();
        !values.is_empty() && !values.iter().any(|one| one.matches(value, false))
    };
    Format::from_str(value, false).is_ok() && own.is_none_or(refuses)
}

/// Returns the long name of the flag in `word`, and the value that is joined to it.
fn split<'w>(word: &'w OsStr, command: &'w Command) -> (Option<&'w str>, Option<&'w OsStr>) {
    match word.as_bytes() {
        [b'-', b'-', rest @ ..] => {
            let mut parts = rest.splitn(2, |byte| *byte == b'=').map(OsStr::from_bytes);
            (parts.next().and_then(OsStr::to_str), parts.next())
        }
        [b'-', letter, rest @ ..] => {
            let is_it = |arg: &&Arg| arg.get_short() == Some(char::from(*letter));
            let value = OsStr::from_bytes(rest.strip_prefix(b"=").unwrap_or(rest));
            let name = command.get_arguments().find(is_it).and_then(Arg::get_long);
            (name, (!rest.is_empty()).then_some(value))
        }
        _ => (None, None),
    }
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
