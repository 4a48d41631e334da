//! Adds tips to clap's errors, and removes those of clap's own guesses that could mislead.
//!
//! Start reading at [`with_tips`]. `commands` and `flags` have the tables of what people know from
//! etcdctl, kubectl and other tools. A tip is plain text. It never offers a rewritten command line
//! to paste, because a wrong guess could remove or overwrite data.

mod commands;
mod examples;
mod flags;
mod misplaced;

use std::path::Path;

use clap::{
    Error,
    builder::StyledStr,
    error::{ContextKind, ContextValue, ErrorKind},
};

use self::{examples::nearest_examples, misplaced::may_have_stray_password};
pub(super) use self::{flags::with_one_dash, misplaced::misplaced_secret};
use super::{
    Connection,
    line::{Line, is_flag},
};

/// Returns clap's `error` about `line` with our tips and the nearest example from the help.
pub(super) fn with_tips(mut error: Error, line: &Line<'_>) -> Error {
    let culprit = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let kind = error.kind();
    let is_stray_word = match kind {
        ErrorKind::UnknownArgument => !is_flag(&culprit),
        ErrorKind::InvalidSubcommand => true,
        _ => false,
    };
    if is_stray_word && may_have_stray_password(line) {
        return Error::raw(
            kind,
            "too many arguments: specify a password with --user NAME:PASSWORD or --password, and quote it if it contains spaces\n",
        );
    }

    let mut tips = Vec::new();
    if let Some(tip) = misunderstanding(line) {
        remove_guesses(&mut error, line);
        tips.push(tip);
    } else {
        match kind {
            ErrorKind::InvalidSubcommand => tips.extend(commands::unknown(&mut error, line)),
            ErrorKind::UnknownArgument if is_flag(&culprit) => {
                tips.extend(flags::unknown(&mut error, line, &culprit));
            }
            ErrorKind::MissingRequiredArgument => tips.extend(missing_argument(line, &culprit)),
            ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
                tips.extend(flags::invalid_value(&error, line, &culprit));
            }
            _ => {}
        }
    }
    if !line.command.has_subcommands() {
        tips.extend(nearest_examples(line).first().map(|example| format!("example: {example}")));
    }

    let mut all_tips = match error.remove(ContextKind::Suggested) {
        Some(ContextValue::StyledStrs(own_tips)) => own_tips,
        _ => Vec::new(),
    };
    all_tips.extend(tips.into_iter().map(StyledStr::from));
    if !all_tips.is_empty() {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(all_tips));
    }
    error
}

/// Finds a mistake that makes clap read `line` in another way than it was meant. clap may even
/// accept such a line, so that only the command fails.
pub(super) fn misunderstanding(line: &Line<'_>) -> Option<String> {
    data_dir_as_output(line)
        .or_else(|| with_one_dash(line))
        .or_else(|| commands::of_other_tool(line))
}

/// Recognises a `kube` command that was typed as for kubectl, without the input. clap then takes
/// the resource type for the path.
pub(super) fn missing_kube_input(line: &Line<'_>) -> Option<String> {
    let (_, first) = *line.operands().first()?;
    let is_type = first.bytes().all(|byte| byte.is_ascii_lowercase()) && !Path::new(first).exists();
    let command = line.verb();
    (command.starts_with("kube ") && is_type).then(|| {
        format!("the first argument is the snapshot or data dir to read, as in `etcdsnap {command} FILE ...`")
    })
}

/// Recognises a key in the place of the input, which follows it as in `keys /app/ backup.db`.
pub(super) fn input_after_key(line: &Line<'_>) -> Option<String> {
    let takes_key = ["get", "keys", "history"].iter().any(|verb| *verb == line.verb());
    let operands = line.operands();
    let [(_, first), .., (_, last)] = operands.as_slice() else { return None };
    let is_input = Path::new(last).is_file() || Path::new(last).join("member").is_dir();
    (takes_key && !Path::new(first).exists() && is_input).then(|| {
        format!("the snapshot or data dir comes first, as in `etcdsnap {} FILE KEY`", line.verb())
    })
}

/// Removes the similar names that clap has found, and its tip to pass a flag as a value after `--`.
fn remove_guesses(error: &mut Error, line: &Line<'_>) {
    error.remove(ContextKind::Suggested);
    error.remove(ContextKind::SuggestedSubcommand);
    // clap also puts the similar flag into the usage.
    if error.remove(ContextKind::SuggestedArg).is_some() {
        let usage = line.command.clone().render_usage();
        error.insert(ContextKind::Usage, ContextValue::StyledStr(usage));
    }
}

/// Finds the damaged data dir in the place of the output of `recover`. A user who merely chose
/// another output would lose its writes.
fn data_dir_as_output(line: &Line<'_>) -> Option<String> {
    let flag = line.given(&["--data-dir", "--output", "--all-members"])?;
    let dir = flag.value?;
    let path = Path::new(&dir);
    let is_data_dir = ["member", "snap/db"].iter().any(|inner| path.join(inner).exists());
    let is_input = line.operands().iter().any(|(_, input)| Path::new(input) == path);
    if line.verb() != "recover" || !is_data_dir || is_input || line.given(&["--apply"]).is_some() {
        return None;
    }

    Some(format!(
        "{} sets the output, but {dir} is an existing data dir. To recover the writes in {dir}, specify it as an input and choose a new output",
        flag.name
    ))
}

/// Returns the tip for the `missing` arguments, which are separated by commas. clap asks for
/// `--apply` as for any other flag, so the tip says what it does.
fn missing_argument(line: &Line<'_>, missing: &str) -> Option<String> {
    let verb = line.verb();
    let has_endpoints = line.given(&["--endpoints"]).is_some();
    let tip = match verb.as_str() {
        _ if missing.split(", ").any(|name| name == "--apply") => {
            "one of the specified flags only works with --apply, which stops this node's etcd and replaces its data. If you only want to write files, remove that flag"
        }
        "recover" if missing.contains("--all-members") => {
            "pass --output FILE for a snapshot, --data-dir DIR for one member, --all-members ROOT for every member, or --apply to replace the data of this node's etcd"
        }
        "defrag" if has_endpoints => "for a running member, use `etcdctl defrag`",
        "compact" => {
            "`compact` writes a smaller copy of a file. For a running cluster, use `etcdctl compaction`"
        }
        _ if has_endpoints && !Connection::is_used_by(&verb) => {
            let advice = Connection::SAVE_FIRST;
            return Some(format!("this command does not connect to servers: {advice}"));
        }
        "kube can-i" if line.given(&["--as"]).is_none() => {
            "there is no default user: name the user before the verb, or pass --as USER"
        }
        _ => return None,
    };
    Some(tip.to_owned())
}

/// Whether the list of `words`, which are separated by spaces, contains `word`.
fn is_among(word: &str, words: &str) -> bool {
    words.split(' ').any(|listed| listed == word)
}
