//! `completion`: prints a script for a shell, and computes the completions when that script asks
//! for them.
//!
//! clap finds subcommands, flags and their values. The scripts are our own, because clap's script
//! for bash does not quote what it inserts. An answer has one word on each line, with an optional
//! description after a tab.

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

// Shells become slow with more completions, or with longer ones.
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

/// Lists the completions of the last of `words`. If that word is a path, the answer is a tab
/// followed by `paths`, which tells the script to let the shell complete it.
pub fn answer(context: &Context, words: &[OsString], timeout: Duration) -> Option<String> {
    let typed = words.last()?.to_str()?;
    let candidates =
        complete(&mut with_placeholders(documented()), words.to_vec(), words.len() - 1, None);

    let mut lines = String::new();
    for candidate in candidates.ok()? {
        // For a placeholder, this is the text before the value, such as `--prefix=`.
        let word = candidate.get_value().to_str()?;
        let help = candidate.get_help().map(ToString::to_string).unwrap_or_default();
        match candidate.get_tag().map(ToString::to_string).as_deref() {
            // Offer flags if the user has typed a dash, and everything else if not.
            _ if word.starts_with('-') != typed.starts_with('-') => {}
            Some("paths") => return Some("\tpaths\n".to_owned()),
            Some("keys") => {
                let found = key_completions(context, words, typed.strip_prefix(word)?, timeout)?;
                lines.extend(found.iter().map(|key| format!("{word}{key}\n")));
            }
            _ => lines += &format!("{word}\t{}\n", help.lines().next().unwrap_or_default()),
        }
    }
    Some(lines)
}

/// Makes clap complete every path or key argument with one empty candidate, whose tag is `paths` or
/// `keys`. [`answer`] replaces that placeholder.
fn with_placeholders(command: Command) -> Command {
    command.mut_subcommands(with_placeholders).mut_args(|arg: Arg| {
        let tag = match arg.get_value_names() {
            _ if arg.get_value_hint() == ValueHint::AnyPath => "paths",
            Some([name]) if name == "KEY" || name == "PREFIX" => "keys",
            _ => return arg,
        };
        let placeholder = move |_: &_| vec![CompletionCandidate::new("").tag(Some(tag.into()))];
        arg.add(ArgValueCompleter::new(placeholder))
    })
}

/// Completes `typed` up to the next slash, from the keys of the input that the command line `words`
/// names. Returns `None` after any error, or if reading takes longer than `timeout`.
fn key_completions(
    context: &Context,
    words: &[OsString],
    typed: &str,
    timeout: Duration,
) -> Option<Vec<String>> {
    let matches = Arguments::command().ignore_errors(true).try_get_matches_from(words).ok()?;
    let subcommand_args =
        std::iter::successors(Some(&matches), |outer| Some(outer.subcommand()?.1)).last()?;
    let path = ["path", "before"]
        .iter()
        .find_map(|id| subcommand_args.try_get_one::<PathBuf>(id).ok()?)?;
    // An absolute path means neither standard input nor an object store. The default options cannot
    // prompt.
    let path = path.canonicalize().ok().filter(|path| path.is_file() || path.is_dir())?;

    let mut options = Options::default();
    options.reading.access = input::access(context).ok()?;
    options.reading.skip_hash_check = true;
    options.revision =
        subcommand_args.try_get_one("rev").ok().flatten().copied().unwrap_or_default();
    (options.which, options.keys_only) = (Which::Prefix(typed.into()), true);

    // With a file size limit of zero, an archive that needs a temporary copy fails at its first
    // byte. The handler for `SIGXFSZ` turns that into an error instead of killing the process.
    signal_hook::flag::register(signal_hook::consts::SIGXFSZ, std::sync::Arc::default()).ok()?;
    setrlimit(Resource::Fsize, Rlimit { current: Some(0), maximum: Some(0) }).ok()?;

    let ((sender, receiver), typed_bytes) = (mpsc::channel(), typed.len());
    let cut = move |kv: KeyValue| cut_after_slash(&kv.key, typed_bytes);
    // The process ends without waiting for this thread.
    thread::spawn(move || {
        sender.send(keys(&path, &options, &Silent, cut, |_| Vec::new()).ok()).ok()
    });
    let mut completions =
        Vec::from_iter(receiver.recv_timeout(timeout).ok()??.answer.sink.into_iter().flatten());
    completions.dedup();

    // A shortened list keeps its last word, so that the shell inserts only what all keys have in
    // common.
    let last = completions.pop();
    Some(completions.into_iter().take(MAX_WORDS - 1).chain(last).collect())
}

/// Cuts `key` after the first slash that follows the typed part. Returns `None` if the result is
/// too long, needs escaping on a terminal, or begins with a dash, which clap would take for a flag.
fn cut_after_slash(key: &[u8], typed_bytes: usize) -> Option<String> {
    let slash = key.iter().skip(typed_bytes).position(|byte| *byte == b'/');
    let cut = key.get(..slash.map_or(key.len(), |offset| typed_bytes + offset + 1))?;
    let shown = (cut.len() <= MAX_WORD_BYTES).then(|| visible(cut))?;
    (shown.as_bytes() == cut && !shown.starts_with('-')).then_some(shown)
}
