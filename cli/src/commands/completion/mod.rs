//! `completion`: prints a script for a shell, and answers when that script asks how a command line can continue.
//!
//! clap finds subcommands, flags and their values. The scripts are our own, because clap's script for bash does not
//! quote what it inserts. An answer has one word on each line, with an optional description after a tab.

use std::{ffi::OsString, path::PathBuf, sync::mpsc, thread, time::Duration};

use clap::{Arg, Command, CommandFactory as _, ValueHint};
use clap_complete::{ArgValueCompleter, CompletionCandidate, Shell, engine::complete};
use etcdsnap_engine::{
    jobs::keys::{KeyValue, Options, Which, keys},
    progress::Silent,
};
use rustix::process::{Resource, Rlimit, setrlimit};

use super::Context;
use crate::{
    args::{Arguments, documented},
    input,
    output::visible,
};

/// Shells become slow with more words, or with longer ones.
const MAX_WORDS: usize = 1000;
const MAX_WORD_BYTES: usize = 1024;

/// Returns the script for `shell`.
pub fn script(shell: Shell) -> Vec<u8> {
    let mut script = Vec::new();
    match shell {
        Shell::Bash => script.extend(include_bytes!("etcdsnap.bash")),
        Shell::Zsh => script.extend(include_bytes!("etcdsnap.zsh")),
        Shell::Fish => script.extend(include_bytes!("etcdsnap.fish")),
        _ => clap_complete::generate(shell, &mut documented(), "etcdsnap", &mut script),
    }
    script
}

/// Lists the words that can replace the last of `words`. A tab followed by `paths` leaves that to the shell.
pub fn answer(context: &Context, words: &[OsString], timeout: Duration) -> Option<String> {
    let typed = words.last()?.to_str()?;
    let found = complete(&mut marked(documented()), words.to_vec(), words.len() - 1, None);
    let mut lines = String::new();
    for candidate in found.ok()? {
        // The word of a mark is what stands before the value, such as `--prefix=`.
        let word = candidate.get_value().to_str()?;
        let help = candidate.get_help().map(ToString::to_string).unwrap_or_default();
        match candidate.get_tag().map(ToString::to_string).as_deref() {
            _ if word.starts_with('-') != typed.starts_with('-') => {}
            Some("paths") => return Some("\tpaths\n".to_owned()),
            Some("keys") => {
                let found = segments(context, words, typed.strip_prefix(word)?, timeout)?;
                lines.extend(found.iter().map(|key| format!("{word}{key}\n")));
            }
            _ => lines += &format!("{word}\t{}\n", help.lines().next().unwrap_or_default()),
        }
    }
    Some(lines)
}

/// Makes clap answer with a mark for every argument that is a path or a key.
fn marked(command: Command) -> Command {
    command.mut_subcommands(marked).mut_args(|arg: Arg| {
        let tag = match arg.get_value_names() {
            _ if arg.get_value_hint() == ValueHint::AnyPath => "paths",
            Some([name]) if name == "KEY" || name == "PREFIX" => "keys",
            _ => return arg,
        };
        let mark = move |_: &_| vec![CompletionCandidate::new("").tag(Some(tag.into()))];
        arg.add(ArgValueCompleter::new(mark))
    })
}

/// Continues `typed` up to the next slash, with the keys of the file that `words` name.
fn segments(
    context: &Context,
    words: &[OsString],
    typed: &str,
    timeout: Duration,
) -> Option<Vec<String>> {
    let all = Arguments::command().ignore_errors(true).try_get_matches_from(words).ok()?;
    let given = std::iter::successors(Some(&all), |outer| Some(outer.subcommand()?.1)).last()?;
    let path = ["path", "before"].iter().find_map(|id| given.try_get_one::<PathBuf>(id).ok()?)?;
    // An absolute path means neither standard input nor an object store. The default options cannot prompt.
    let path = path.canonicalize().ok().filter(|path| path.is_file() || path.is_dir())?;
    let mut options = Options::default();
    options.reading.access = input::access(context).ok()?;
    options.reading.skip_hash_check = true;
    options.revision = given.try_get_one("rev").ok().flatten().copied().unwrap_or_default();
    (options.which, options.keys_only) = (Which::Prefix(typed.into()), true);
    // An archive that needs a temporary copy fails at its first byte. The handler makes that an error.
    signal_hook::flag::register(signal_hook::consts::SIGXFSZ, std::sync::Arc::default()).ok()?;
    setrlimit(Resource::Fsize, Rlimit { current: Some(0), maximum: Some(0) }).ok()?;
    let ((sender, receiver), typed_bytes) = (mpsc::channel(), typed.len());
    let cut = move |kv: KeyValue| segment(&kv.key, typed_bytes);
    // The process ends without waiting for this thread.
    thread::spawn(move || {
        sender.send(keys(&path, &options, &Silent, cut, |_| Vec::new()).ok()).ok()
    });
    let mut found =
        Vec::from_iter(receiver.recv_timeout(timeout).ok()??.answer.sink.into_iter().flatten());
    found.dedup();
    // The last word stays, so that the shell inserts only what all keys have in common.
    let last = found.pop();
    Some(found.into_iter().take(MAX_WORDS - 1).chain(last).collect())
}

/// Cuts `key` after the next slash. Returns `None` if a terminal would obey the result, or clap take it for a flag.
fn segment(key: &[u8], typed_bytes: usize) -> Option<String> {
    let slash = key.iter().skip(typed_bytes).position(|byte| *byte == b'/');
    let cut = key.get(..slash.map_or(key.len(), |at| typed_bytes + at + 1))?;
    let shown = (cut.len() <= MAX_WORD_BYTES).then(|| visible(cut))?;
    (shown.as_bytes() == cut && !shown.starts_with('-')).then_some(shown)
}
