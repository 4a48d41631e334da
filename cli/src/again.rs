//! Suggests a corrected command line: the same one with another path or an additional flag.

use std::{
    env,
    ffi::OsString,
    path::{Path, PathBuf},
};

use etcdsnap_engine::{Cause, Error, Hint, datadir, shell};

use crate::secret;

/// An error that brings its own command.
#[derive(Debug)]
pub struct Next {
    /// What failed.
    pub message: String,
    /// What to try instead.
    pub command: String,
}

impl std::fmt::Display for Next {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Next {}

/// Returns the command to try after `error`, if there is one. It corrects a path that is one level off, stops at the intact
/// part of a WAL, recovers the input, or comes from a [`Next`].
pub fn command(error: &anyhow::Error) -> Option<String> {
    let engine = error.chain().find_map(|cause| cause.downcast_ref::<Error>());
    let words: Vec<OsString> = env::args_os().skip(1).collect();
    let makes_a_copy = words.iter().any(|word| word == "save" || word == "restore");
    match engine.and_then(Error::next) {
        Some(Hint::GoOnTo(to)) if !makes_a_copy => up_to(words.into_iter(), to),
        Some(Hint::PiecesTo(to)) => up_to(words.into_iter(), to),
        Some(Hint::DeltasTo(to)) if makes_a_copy => up_to(words.into_iter(), to.unsigned_abs()),
        Some(Hint::GoOnTo(_) | Hint::Recover) => Some(recover(&words, engine?.path()?)),
        _ => elsewhere(error).or_else(|| Some(error.downcast_ref::<Next>()?.command.clone())),
    }
}

/// The `recover` command for the input at `path`, with the target and the other flags of `words` that it needs.
fn recover(words: &[OsString], path: &Path) -> String {
    let value = |flag: &str| {
        let joined =
            words.iter().find_map(|word| word.to_str()?.strip_prefix(flag)?.strip_prefix('='));
        joined
            .map(OsString::from)
            .or_else(|| words.iter().skip_while(|word| *word != flag).nth(1).cloned())
    };
    let restores = words.iter().any(|word| word == "restore");
    let kept: &[(&str, &str)] = match restores {
        false => &[("--wal-dir", "--wal-dir")],
        true => &[
            ("--source-wal-dir", "--wal-dir"),
            ("--wal-dir", "--new-wal-dir"),
            ("--data-dir", "--data-dir"),
            ("--all-members", "--all-members"),
            ("--manifest", "--manifest"),
            ("--name", "--name"),
            ("--initial-cluster", "--initial-cluster"),
            ("--initial-advertise-peer-urls", "--initial-advertise-peer-urls"),
            ("--owner", "--owner"),
        ],
    };
    let mut line: Vec<OsString> =
        vec!["etcdsnap".into(), "recover".into(), shell::operand(path).into_owned()];
    line.extend(kept.iter().filter_map(|(old, new)| Some([(*new).into(), value(old)?])).flatten());
    let opening = ["--identity", "--entry", "--max-unpacked"];
    line.extend(opening.iter().filter_map(|flag| Some([(*flag).into(), value(flag)?])).flatten());
    let has_target =
        ["--data-dir", "--all-members", "--manifest"].iter().any(|flag| value(flag).is_some());
    match (restores, has_target) {
        _ if words.iter().any(|word| word == "--apply") => line.push("--apply".into()),
        (false, _) => line.extend(["--output", "recovered.db"].map(OsString::from)),
        (true, false) => line.extend(["--all-members", "recovered"].map(OsString::from)),
        (true, true) => {}
    }
    without_secrets(line)
}

/// Adds an end for the WAL to the command line. Arguments after `--` are not flags.
fn up_to(words: impl Iterator<Item = OsString>, to: u64) -> Option<String> {
    let words: Vec<OsString> = words.collect();
    if words.iter().any(|word| word == "--") {
        return None;
    }
    let ends = ["--to".into(), to.to_string().into()];
    Some(without_secrets(["etcdsnap".into()].into_iter().chain(words).chain(ends)))
}

/// Quotes `words` for a shell. Hides their secrets first, because quoting changes them.
pub fn without_secrets(words: impl IntoIterator<Item = OsString>) -> String {
    shell::line(words.into_iter().map(|word| {
        let hidden = secret::hidden(&word.to_string_lossy());
        // A path need not be UTF-8.
        if hidden == word.to_string_lossy() { word } else { hidden.into() }
    }))
}

/// Those of the flags `valued` and `switches` that this command line has, each as one word, sorted.
#[cfg(feature = "live")]
pub fn given(valued: &[&str], switches: &[&str]) -> Vec<String> {
    let mut words = env::args_os().map(|word| word.to_string_lossy().into_owned());
    let mut found = Vec::new();
    while let Some(word) = words.next() {
        let name = word.split('=').next().unwrap_or_default();
        if valued.contains(&word.as_str()) {
            found.push(format!("{word}={}", words.next().unwrap_or_default()));
        } else if valued.contains(&name) || switches.contains(&name) {
            found.push(word);
        }
    }
    // The values of a repeated flag keep their order.
    found.sort_by_key(|word| word.split('=').next().map(str::to_owned));
    found
}

/// This command line with `flags` instead of `--plan-from` and its `manifests`.
pub fn on_node(manifests: &[PathBuf], flags: &[&str]) -> String {
    shell::line(instead_of_plan(env::args_os().skip(1), manifests, flags))
}

fn instead_of_plan(
    words: impl Iterator<Item = OsString>,
    manifests: &[PathBuf],
    flags: &[&str],
) -> Vec<OsString> {
    const PLAN: &str = "--plan-from";
    let mut words = words.peekable();
    let mut new = vec![OsString::from("etcdsnap")];
    let mut flags = flags.iter().map(OsString::from);
    while let Some(word) = words.next() {
        let joined = word.to_str().and_then(|word| word.strip_prefix(PLAN)?.strip_prefix('='));
        if word != PLAN && joined.is_none() {
            new.push(word);
            continue;
        }
        while words.next_if(|value| manifests.iter().any(|path| path == value)).is_some() {}
        new.extend(flags.by_ref());
    }
    new
}

fn elsewhere(error: &anyhow::Error) -> Option<String> {
    let located = error.chain().find_map(|cause| match cause.downcast_ref::<Error>() {
        Some(error) => match error.cause() {
            Cause::Locate(error) => Some(error),
            _ => None,
        },
        None => cause.downcast_ref(),
    });
    let Some(datadir::Error::NoDatabase { path, nearby }) = located else { return None };
    let meant = nearby.meant()?;
    let (mut replaced, mut words) = (false, vec![OsString::from("etcdsnap")]);
    for word in env::args_os().skip(1) {
        let new = with(&word, path, meant);
        replaced |= new.is_some();
        words.push(new.unwrap_or(word));
    }
    replaced.then(|| without_secrets(words))
}

/// Replaces `path` by `meant` in `word`, which is the path itself or a flag with the path as its value.
fn with(word: &OsString, path: &Path, meant: &Path) -> Option<OsString> {
    if Path::new(word) == path {
        return Some(meant.into());
    }
    let (flag, value) = word.to_str()?.split_once('=')?;
    if !flag.starts_with("--") || Path::new(value) != path {
        return None;
    }
    let mut new = OsString::from(format!("{flag}="));
    new.push(meant);
    Some(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_for_the_log_is_added_where_flags_are_read() {
        let words = |line: &[&str]| up_to(line.iter().map(OsString::from), 35);
        let next = "etcdsnap save 'a b' out.db --to 35";
        assert_eq!(words(&["save", "a b", "out.db"]).as_deref(), Some(next));
        assert_eq!(words(&["save", "--", "a", "out.db"]), None);
    }

    #[test]
    fn flags_of_one_node_take_the_place_of_the_plan() {
        let manifests = ["a.yaml", "b.yaml"].map(PathBuf::from);
        let expected = "etcdsnap restore x.db --name a --compact";
        for line in [
            "restore x.db --plan-from a.yaml b.yaml --compact",
            "restore x.db --plan-from=a.yaml --plan-from b.yaml --compact",
        ] {
            let words = line.split(' ').map(OsString::from);
            let new = instead_of_plan(words, &manifests, &["--name", "a"]);
            assert_eq!(new.join(" ".as_ref()), expected);
        }
    }

    #[test]
    fn the_path_is_replaced_where_it_stands_and_nowhere_else() {
        let replaced = |word: &str| {
            let new = with(&word.into(), Path::new("/a/b"), Path::new("/a/b/etcd"));
            new.map(|new| new.into_string().unwrap())
        };
        assert_eq!(replaced("/a/b").as_deref(), Some("/a/b/etcd"));
        assert_eq!(replaced("/a/b/").as_deref(), Some("/a/b/etcd"));
        assert_eq!(replaced("--data-dir=/a/b").as_deref(), Some("--data-dir=/a/b/etcd"));
        assert_eq!(replaced("/a/b/c"), None);
        assert_eq!(replaced("key=/a/b"), None);
    }
}
