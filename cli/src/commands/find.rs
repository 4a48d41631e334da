//! `find`: searches keys and values.

use std::{collections::BTreeSet, os::unix::ffi::OsStrExt as _};

use anyhow::{Result, anyhow, ensure};
use etcdsnap_engine::{
    finding::{Code, counted},
    jobs::{
        Topic,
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

/// Prints the matches. Exit code 1 says that the text is absent, so damage gives 2 here.
pub fn run(context: &Context, args: &Find) -> Result<Answer> {
    search(context, args).map_err(|error| match fail_code(&error) {
        Exit::Damage => match crate::suggest::after_damage(&error) {
            Some(command) => crate::suggest::Next { message: format!("{error:#}"), command }.into(),
            None => anyhow!(sentence(&error)),
        },
        _ => error,
    })
}

fn search(context: &Context, args: &Find) -> Result<Answer> {
    let mut options = Options::default();
    options.reading = input::options(context, &args.reading)?;
    (options.pattern, options.namespace) = (args.pattern.clone(), args.namespace.clone());
    (options.fixed, options.ignore_case) = (args.fixed_strings, args.ignore_case);
    (options.past, options.show_secrets) = (args.past, args.show_secrets);
    (options.prefix, options.first_only) = (args.prefix.as_bytes().to_vec(), args.keys_only);
    options.encryption_config.clone_from(&args.encryption_config);
    match traced::shelf(context, &args.path, &args.reading, (args.when, args.period), args.past)? {
        Some(shelf) => on_shelf(context, args, &shelf, &options),
        None => in_one(context, args, options),
    }
}

fn in_one(context: &Context, args: &Find, mut options: Options) -> Result<Answer> {
    let (since, at) = input::period(context, args.period, args.when.at)?;
    ensure!(
        since.is_none(),
        "--since requires a directory of backups; to search old revisions of this input, pass --past"
    );
    options.revision =
        input::select_revision(context, &args.path, &mut options.reading, (args.when.rev, at))?;
    let format = context.global.format;
    let render = |one: Match| match format {
        Format::Json => Piece::json(&one),
        Format::Simple if args.keys_only && one.key.is_some() => Piece::text(key(&one) + "\n"),
        Format::Simple if args.keys_only => Piece::text(format!("({})\n", place(&one.location))),
        Format::Simple => Piece::text(line(&key(&one), &one) + "\n"),
        Format::Table => Piece::Row(cells(&one).into()),
        Format::Fields => {
            let pairs = ["Key", "Place", "Field", "Text"].into_iter().zip(cells(&one));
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
    found.unopened.iter().for_each(|unopened| say_unopened("", unopened));
    say_flags(context, args, found.hidden > 0, found.unopened.iter());
    say_namespace(args, found.lacks_namespace);
    let unusable_db = [Code::DbMissing, Code::DbBlank, Code::DbUnreadable, Code::DbDamaged];
    let has_skipped_db = state.findings_about(Topic::Data).any(|it| unusable_db.contains(&it.code));
    let is_salvaged = context.salvage && context.exit(Exit::Success) == Exit::Damage;
    let unreliable = [Code::Digest, Code::DigestCut, Code::Replay];
    let is_unreliable = state.findings_about(Topic::Data).any(|it| unreliable.contains(&it.code));
    let exit = if has_skipped_db || is_salvaged || is_unreliable {
        Exit::Failure
    } else {
        Exit::of_search(found.count > 0, found.has_searched_everything(&state))
    };
    if found.count == 0 && exit == Exit::Damage {
        super::no_match::say_no_text(context, args);
    }
    Ok(Answer::long(found.sink.finish(&tail, true)?, exit))
}

fn on_shelf(context: &Context, args: &Find, shelf: &Shelf, options: &Options) -> Result<Answer> {
    let found = trace::matches(shelf, options, &context.ui)?;
    let words = traced::Words {
        gone: "no match",
        details: &|it: &Matches| it.matches.iter().map(|one| line("", one)).collect(),
        is_restorable: |it| it.matches.iter().any(|one| one.location.place == Place::Current),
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
        backup.unopened.iter().for_each(|unopened| say_unopened(&name, unopened));
    }
    let mut unopened = found.backups.iter().flat_map(|backup| &backup.unopened);
    let versions = found.traces.iter().flat_map(|trace| &trace.versions);
    let hides = versions.flat_map(|it| &it.content.matches).any(|one| one.text.is_none());
    say_flags(context, args, hides, unopened.clone());
    say_namespace(args, found.backups.iter().all(|it| it.lacks_namespace || it.gap.is_some()));
    let is_whole = !has_gap && unopened.next().is_none();
    Ok(Answer::new(text, Exit::of_search(!found.traces.is_empty(), is_whole)))
}

/// Also with `--quiet`, because it changes what the answer means.
fn say_unopened(input: &str, Unopened { reason, values, first, file, .. }: &Unopened) {
    let values = file.clone().unwrap_or_else(|| counted(*values, "value", "values"));
    let first = first.as_ref().map(|key| format!("; the first is {}", visible(&key.0)));
    let line =
        format!("warning: {input}{values} not searched: {reason}{}", first.unwrap_or_default());
    say(&visible(line.as_bytes()));
}

/// Also with `--quiet`, because a misspelt namespace has no match either.
fn say_namespace(args: &Find, is_lacking: bool) {
    if let Some(name) = args.namespace.as_ref().filter(|_| is_lacking) {
        say(&format!("warning: there is no namespace {name:?} in the revisions that were read"));
    }
}

/// Names the flags that would show more.
fn say_flags<'u>(
    context: &Context,
    args: &Find,
    hides: bool,
    mut unopened: impl Iterator<Item = &'u Unopened>,
) {
    if args.encryption_config.is_none() && unopened.any(|it| it.is_encrypted) {
        context.warn("note: use --encryption-config to read objects encrypted by the API server");
    }
    if hides && !args.keys_only {
        context.warn("note: pass --show-secrets to display the hidden text");
    }
}

fn key(one: &Match) -> String {
    one.key.as_ref().map(|key| visible(&key.0)).unwrap_or_default()
}

fn text(one: &Match) -> &str {
    one.text.as_deref().unwrap_or("<hidden>")
}

fn cells(one: &Match) -> [String; 4] {
    [key(one), place(&one.location), one.field.clone(), text(one).to_owned()]
}

fn line(key: &str, one: &Match) -> String {
    let at = match one.location.place {
        Place::Current => key.to_owned(),
        _ => format!("{key} ({})", place(&one.location)),
    };
    let parts = [at.trim_start(), &one.field, text(one)];
    Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(": ")
}

fn place(at: &Location) -> String {
    let file = visible(at.file.as_deref().unwrap_or_default().as_bytes());
    let revision = output::or_dash(at.revision);
    match at.place {
        Place::Current => "current".to_owned(),
        Place::History if file.is_empty() => format!("revision {revision}"),
        Place::History => format!("revision {revision} in {file}"),
        Place::Wal => match at.outcome {
            None | Some(Outcome::Applied) => {
                format!("WAL entry {}", output::or_dash(at.raft_index))
            }
            Some(Outcome::Unknown) => {
                format!("WAL entry {}, outcome unknown", output::or_dash(at.raft_index))
            }
            Some(outcome) => format!("WAL entry {}, {outcome}", output::or_dash(at.raft_index)),
        },
        Place::FreePages => format!("revision {revision} on a free page of {file}"),
        _ => format!("byte {} of {file}", output::or_dash(at.offset)),
    }
}
