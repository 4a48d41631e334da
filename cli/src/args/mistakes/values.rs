//! Mistakes with flags that exist: wrong values, and flags that exclude each other.

use std::{
    error::Error as _,
    num::{IntErrorKind, ParseIntError},
};

use clap::{
    Error,
    error::{ContextKind, ContextValue},
};

use super::{
    super::line::{Line, needs_value},
    Advice, is_among,
};

/// Answers a value of the argument `name` that should have been a number.
pub(super) fn not_a_number(line: &Line<'_>, name: &str, error: &Error) -> Option<Advice> {
    let cause = error.source()?.downcast_ref::<ParseIntError>()?;
    if *cause.kind() != IntErrorKind::InvalidDigit {
        return None;
    }
    let value = error.get(ContextKind::InvalidValue)?.to_string();
    let is_latest = is_among(&value.to_lowercase(), "latest last head current newest");
    let for_time = match name {
        "--rev" => "--at",
        "--from" => "--since",
        "--to" if line.flag("--until").is_some() => "--until",
        "--to" => "--at",
        _ => "",
    };
    if !is_latest && line.flag(for_time).is_some() {
        let mut advice = Advice::new(format!(
            "invalid value '{value}' for '{name}': specify a whole number. To select by time, use {for_time}, such as {for_time} 24h (24 hours ago) or {for_time} '2026-11-23 21:25'"
        ));
        if name == "--to" && line.verb() == "restore" {
            advice.notes.push("to specify the output directory, use --data-dir".to_owned());
        }
        return Some(advice);
    }
    let fix = match name {
        "--rev" | "--to" if is_latest => {
            "leave out the flag; the latest revision is used by default"
        }
        "--compress" => {
            "snapshots are always compressed with zstd: use --compress with an optional level, such as --compress=3"
        }
        "--bump-revision" => "specify a whole number using only digits, such as 1000000000",
        "--compaction" => {
            "specify the revision as a number; `etcdsnap info FILE` shows the latest revision"
        }
        _ if name.starts_with("--keep-") && line.flag("--keep-within").is_some() => {
            "specify a whole number, such as 7. To keep backups by age, use --keep-within with a duration, such as 7d"
        }
        _ => "specify a whole number using only digits, such as 1000",
    };
    Some(Advice::new(format!("invalid value '{value}' for '{name}': {fix}")))
}

/// Answers a negative number after a flag. The parser takes its beginning for the flag `culprit`.
pub(super) fn negative(line: &Line<'_>, culprit: &str) -> Option<Advice> {
    culprit.parse::<i64>().ok()?;
    let (flags, _) = line.split();
    let number = flags.iter().find(|flag| flag.name.starts_with(culprit))?;
    let owner = flags.iter().find(|flag| {
        flag.words.end == number.words.start
            && flag.value.is_none()
            && line.flag(&flag.name).is_some_and(needs_value)
    });
    let Some(owner) = owner else {
        // As in `git log -5` and `head -5`.
        let count = number.name.strip_prefix('-').filter(|it| it.parse::<u64>().is_ok())?;
        let ours = ["--tail", "--limit"].into_iter().find(|ours| line.flag(ours).is_some())?;
        let advice = Advice::new(format!("unexpected argument '{}': use {ours}", number.name));
        return Some(advice.corrected(line.replaced(number.words.clone(), &[ours, count])));
    };
    let name = &owner.name;
    Some(Advice::new(match name.as_str() {
        "--rev" | "--from" | "--to" | "--compaction" => format!(
            "{name} does not support negative offsets: pass a positive number. `etcdsnap info FILE` shows the latest revision and raft index"
        ),
        _ => format!(
            "the value of {name} begins with a dash. A number must not be negative. To pass a name that begins with a dash, use {name}=VALUE"
        ),
    }))
}

/// Answers a value for the flag `name`, which takes none.
pub(super) fn of_switch(line: &Line<'_>, name: &str) -> Option<Advice> {
    let flag = line.given(&[name])?;
    let advice = Advice::new(format!(
        "{name} does not take a value: specify the flag by itself to enable it, or omit the flag"
    ));
    Some(match (name, flag.value.as_deref()?) {
        (_, "true") | ("--dry-run", "client" | "server") => {
            advice.respelt(line.replaced(flag.words.clone(), &[name]))
        }
        ("--prefix", prefix) if line.operands().len() == 1 => {
            let corrected =
                [line.replaced(flag.words.clone(), &[]), vec![prefix.to_owned(), name.to_owned()]];
            Advice::new("--prefix does not take a value in this command: specify the prefix as the key argument")
                .corrected(corrected.concat())
        }
        _ => advice,
    })
}

/// Answers flags that exclude each other. Only the user can choose, so it says what each of them does.
pub(super) fn conflict(line: &Line<'_>, error: &Error) -> Option<Advice> {
    let second = match error.get(ContextKind::PriorArg)? {
        ContextValue::Strings(several) => several.clone(),
        one => vec![one.to_string()],
    };
    let find = |shown: &String| line.command.get_arguments().find(|arg| arg.to_string() == *shown);
    let typed = Vec::from_iter(line.split().0.iter().filter_map(|flag| line.flag(&flag.name)));
    let first = find(&error.get(ContextKind::InvalidArg)?.to_string())?;
    let second = second.iter().filter_map(find).find(|arg| typed.contains(arg))?;
    let (one, other) = (first.get_long()?, second.get_long()?);
    if one == other {
        return Some(Advice::new(format!(
            "--{one} cannot be used multiple times: pass it only once"
        )));
    }
    let notes = [(one, first), (other, second)]
        .into_iter()
        .filter_map(|(name, arg)| Some(format!("--{name}: {}", arg.get_help()?)));
    let advice = Advice::new(format!("--{one} cannot be used with --{other}: remove one of them"));
    Some(Advice { notes: notes.collect(), ..advice })
}
