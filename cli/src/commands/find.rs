//! `find`: searches keys and values.

use std::{collections::BTreeSet, os::unix::ffi::OsStrExt as _};

use anyhow::{Result, anyhow, ensure};
use etcdsnap_engine::{
    finding::counted,
    jobs::{
        find::{Location, Match, Options, Place, Unopened, find},
        trace::{self, Matches, Shelf},
        wal::Outcome,
    },
};

use super::{Context, traced};
use crate::{
    args::{Find, Format},
    exit::{Answer, Exit, fail_code, say, sentence},
    input,
    output::{self, LongText, Piece, Table, visible},
};

const HEADERS: [&str; 4] = ["KEY", "PLACE", "FIELD", "TEXT"];

/// Prints the matches. As in grep, exit code 1 means that there is no match, so an error about
/// damage is converted to one with exit code 2.
pub fn run(context: &Context, args: &Find) -> Result<Answer> {
    search(context, args).map_err(|error| match fail_code(&error) {
        Exit::Damage => match crate::suggest::after_damage(&error) {
            Some(command) => crate::suggest::Next { message: format!("{error:#}"), command }.into(),
            None => anyhow!(sentence(&error)),
        },
        _ => error,
    })
}

/// Searches a directory of backups or a single input, depending on the path.
fn search(context: &Context, args: &Find) -> Result<Answer> {
    let mut options = Options::default();
    options.reading = input::options(context, &args.reading)?;
    (options.pattern, options.namespace) = (args.pattern.clone(), args.namespace.clone());
    (options.fixed, options.ignore_case) = (args.fixed_strings, args.ignore_case);
    (options.past, options.show_secrets) = (args.past, args.show_secrets);
    (options.prefix, options.first_only) = (args.prefix.as_bytes().to_vec(), args.keys_only);
    options.encryption_config.clone_from(&args.encryption_config);
    match traced::shelf(context, &args.path, &args.reading, (args.when, args.period), args.past)? {
        Some(shelf) => search_backups(context, args, &shelf, &options),
        None => search_input(context, args, options),
    }
}

/// Searches a single input. If its data is damaged or unreliable, the exit code is 2 even if there
/// are matches.
fn search_input(context: &Context, args: &Find, mut options: Options) -> Result<Answer> {
    let (since, at) = input::period(context, args.period, args.when.at)?;
    ensure!(
        since.is_none(),
        "--since requires a directory of backups; to search old revisions of this input, pass --past"
    );
    options.revision =
        input::select_revision(context, &args.path, &mut options.reading, (args.when.rev, at))?;

    let format = context.global.format;
    let render = |found: Match| match format {
        Format::Json => Piece::json(&found),
        Format::Simple if args.keys_only && found.key.is_some() => Piece::text(key(&found) + "\n"),
        Format::Simple if args.keys_only => Piece::text(format!("({})\n", place(&found.location))),
        Format::Simple => Piece::text(line(&key(&found), &found) + "\n"),
        Format::Table => Piece::Row(cells(&found).into()),
        Format::Fields => {
            let pairs = ["Key", "Place", "Field", "Text"].into_iter().zip(cells(&found));
            Piece::text(output::fields(&Vec::from_iter(pairs)) + "\n")
        }
    };
    let begin = || match format {
        Format::Json => LongText::list(&serde_json::json!({ "past": args.past }), "matches"),
        Format::Table => {
            LongText::table(Table::new(&HEADERS).left_aligned().with_essential_columns(&["TEXT"]))
        }
        _ => LongText::lines(),
    };
    let answered =
        context.with_input_notes_printed(find(&args.path, &options, &context.ui, render, begin)?);
    let tail = if format == Format::Json { output::json(&answered)? } else { String::new() };

    let (found, state) = (answered.answer, answered.state);
    found.unopened.iter().for_each(|unopened| warn_not_searched("", unopened));
    suggest_flags(context, args, found.hidden > 0, found.unopened.iter());
    warn_missing_namespace(args, found.lacks_namespace);

    // As in grep, 1 means that nothing matches, so damage needs another exit code.
    let exit = if !state.integrity().is_intact() {
        Exit::Failure
    } else {
        Exit::of_search(found.count > 0, found.has_searched_everything(&state))
    };
    if found.count == 0 && exit == Exit::Damage {
        super::no_match::say_no_text(context, args);
    }
    Ok(Answer::long(found.sink.finish(&tail, true)?, exit))
}

/// Searches a directory of backups, and shows how the matches of each key changed between them.
fn search_backups(
    context: &Context,
    args: &Find,
    shelf: &Shelf,
    options: &Options,
) -> Result<Answer> {
    let found = trace::matches(shelf, options, &context.ui)?;
    let words = traced::Words {
        gone: "no match",
        details: &|it: &Matches| it.matches.iter().map(|hit| line("", hit)).collect(),
        is_restorable: |it| it.matches.iter().any(|hit| hit.location.place == Place::Current),
        may_exist: true,
        encryption_config: args.encryption_config.as_deref(),
        etcd_prefix: None,
    };
    let text = match context.global.format {
        Format::Simple if args.keys_only => {
            let keys = found.traces.iter().map(|trace| traced::key(trace) + "\n");
            BTreeSet::from_iter(keys).into_iter().collect()
        }
        format => traced::render(context, format, &found, &words)?,
    };

    let has_gap = traced::say_backups(context, &found);
    for backup in &found.backups {
        let name = format!("{}: ", backup.path.display());
        backup.unopened.iter().for_each(|unopened| warn_not_searched(&name, unopened));
    }
    let mut unopened = found.backups.iter().flat_map(|backup| &backup.unopened);
    let versions = found.traces.iter().flat_map(|trace| &trace.versions);
    let has_hidden_text = versions.flat_map(|it| &it.content.matches).any(|hit| hit.text.is_none());
    suggest_flags(context, args, has_hidden_text, unopened.clone());
    warn_missing_namespace(
        args,
        found.backups.iter().all(|it| it.lacks_namespace || it.gap.is_some()),
    );

    let has_searched_everything = !has_gap && unopened.next().is_none();
    Ok(Answer::new(text, Exit::of_search(!found.traces.is_empty(), has_searched_everything)))
}

/// Warns about values or a file that could not be searched. `--quiet` does not hide this, because
/// it changes what the answer means.
fn warn_not_searched(input: &str, Unopened { reason, values, first, file, .. }: &Unopened) {
    let values = file.clone().unwrap_or_else(|| counted(*values, "value", "values"));
    let first = first.as_ref().map(|key| format!("; the first is {}", visible(&key.0)));
    let line =
        format!("warning: {input}{values} not searched: {reason}{}", first.unwrap_or_default());
    say(&visible(line.as_bytes()));
}

/// Warns that the requested namespace does not exist. `--quiet` does not hide this, because a
/// misspelt namespace would look like a search without a match.
fn warn_missing_namespace(args: &Find, is_lacking: bool) {
    if let Some(name) = args.namespace.as_ref().filter(|_| is_lacking) {
        say(&format!("warning: there is no namespace {name:?} in the revisions that were read"));
    }
}

/// Suggests the flags that would decrypt objects or show hidden text.
fn suggest_flags<'u>(
    context: &Context,
    args: &Find,
    has_hidden_text: bool,
    mut unopened: impl Iterator<Item = &'u Unopened>,
) {
    if args.encryption_config.is_none() && unopened.any(|it| it.is_encrypted) {
        context.warn("note: use --encryption-config to read objects encrypted by the API server");
    }
    if has_hidden_text && !args.keys_only {
        context.warn("note: pass --show-secrets to display the hidden text");
    }
}

fn key(found: &Match) -> String {
    found.key.as_ref().map(|key| visible(&key.0)).unwrap_or_default()
}

fn text(found: &Match) -> &str {
    found.text.as_deref().unwrap_or("<hidden>")
}

fn cells(found: &Match) -> [String; 4] {
    [key(found), place(&found.location), found.field.clone(), text(found).to_owned()]
}

/// Formats a match as `KEY (PLACE): FIELD: TEXT`. Omits empty parts, and the place of a current
/// value.
fn line(key: &str, found: &Match) -> String {
    let key_and_place = match found.location.place {
        Place::Current => key.to_owned(),
        _ => format!("{key} ({})", place(&found.location)),
    };
    let parts = [key_and_place.trim_start(), &found.field, text(found)];
    Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(": ")
}

/// Describes where in the input a match was found.
fn place(location: &Location) -> String {
    let file = visible(location.file.as_deref().unwrap_or_default().as_bytes());
    let revision = output::or_dash(location.revision);
    match location.place {
        Place::Current => "current".to_owned(),
        Place::History if file.is_empty() => format!("revision {revision}"),
        Place::History => format!("revision {revision} in {file}"),
        Place::Wal => match location.outcome {
            None | Some(Outcome::Applied) => {
                format!("WAL entry {}", output::or_dash(location.raft_index))
            }
            Some(Outcome::Unknown) => {
                format!("WAL entry {}, outcome unknown", output::or_dash(location.raft_index))
            }
            Some(outcome) => {
                format!("WAL entry {}, {outcome}", output::or_dash(location.raft_index))
            }
        },
        Place::FreePages => format!("revision {revision} on a free page of {file}"),
        _ => format!("byte {} of {file}", output::or_dash(location.offset)),
    }
}
