//! Mistakes in the operands: too many, too few, or in the wrong order.

use std::{fs, io, path::Path};

use clap::{
    Arg, Error, ValueHint,
    error::{ContextKind, ContextValue},
};

use super::{
    super::{Connection, line::Line},
    Advice, PLACEHOLDER,
    effects::input_operands,
    flags::AGE_OR_COUNT,
    is_among, may_have_stray_secret,
};

/// The [`likeness`] of a file that exists.
const EXISTS: u8 = 2;

/// How much `word` looks like an input rather than a key or a name: from 0 for not at all, to 3.
pub(super) fn likeness(word: &str) -> u8 {
    let path = Path::new(word);
    let extension = path.extension().and_then(|it| it.to_str()).unwrap_or_default();
    let is_named = is_among(extension, "db zst age gz tgz xz tar zip snap snapshot etcd bak wal")
        || word.starts_with("/var/lib/");
    match fs::metadata(path) {
        _ if word == "-" || word == PLACEHOLDER || (word.contains("://") && !is_url(word)) => 3,
        Ok(_) if is_data_dir(path) => 3,
        // A key may be `/`, and a pattern `.`.
        Ok(found) if found.is_dir() => u8::from(path.file_name().is_some()),
        Ok(_) => EXISTS + u8::from(is_named),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => EXISTS,
        Err(_) => u8::from(is_named),
    }
}

/// Whether `word` is a file or a data dir.
pub(super) fn is_input(word: &str) -> bool {
    likeness(word) >= EXISTS
}

fn is_data_dir(path: &Path) -> bool {
    ["member", "snap/db"].iter().any(|inner| path.join(inner).exists())
}

/// Whether `word` is the address of a server.
fn is_url(word: &str) -> bool {
    word.starts_with("http://") || word.starts_with("https://") || word.ends_with(":2379")
}

pub(super) fn is_path(arg: &Arg) -> bool {
    arg.get_value_hint() == ValueHint::AnyPath
}

/// Whether the command takes an input, and then a key, a name or a number.
fn takes_input_and_text(line: &Line<'_>) -> bool {
    let mut operands = line.command.get_positionals();
    operands.next().is_some_and(is_path) && operands.next().is_some_and(|it| !is_path(it))
}

/// Answers a line that the parser accepts, but whose first operand is no input.
pub(super) fn misplaced(line: &Line<'_>) -> Option<Advice> {
    server_as_input(line).or_else(|| input_last(line)).or_else(|| {
        let advice =
            input_misspelt(line).or_else(|| input_as_id(line)).or_else(|| input_forgotten(line))?;
        Some(Advice { is_guess: true, ..advice })
    })
}

/// Finds the input after the key, as grep and most other tools take it, or after the output.
pub(super) fn input_last(line: &Line<'_>) -> Option<Advice> {
    let operands = line.operands();
    let (&(first_at, first), later) = operands.split_first()?;
    let &(at, input) = later.iter().max_by_key(|(_, word)| likeness(word))?;
    let exists = Path::new(first).exists();
    let sentence = if takes_input_and_text(line) {
        // A directory of backups may be followed by a key that has the name of some file.
        let least = if exists { EXISTS + 1 } else { likeness(first) + 1 };
        (!is_input(first) && likeness(input) >= least)
            .then(|| "the file or data dir must come before the other arguments".to_owned())?
    } else {
        // An output may exist too, unless it is of the wrong kind.
        let is_no_output = match line.verb().as_str() {
            "save" | "compact" | "redact" | "archive" => is_data_dir(Path::new(input)),
            "kube export" => is_input(input),
            _ => false,
        };
        (is_no_output && !exists && !is_input(first))
            .then(|| "the input path must come before the output path".to_owned())?
    };
    let mut corrected = line.clone();
    let input = corrected.rest.remove(at);
    corrected.rest.insert(first_at, input);
    Some(Advice::new(sentence).corrected(corrected.words()))
}

/// Finds the damaged data dir in the place of the output. To merely choose another output would lose its writes.
pub(super) fn data_dir_as_output(line: &Line<'_>) -> Option<Advice> {
    let flag = line.given(&["--data-dir", "--output", "--all-members"])?;
    let dir = flag.value.filter(|dir| is_data_dir(Path::new(dir)))?;
    let is_read = line.operands().iter().any(|(_, input)| Path::new(input) == Path::new(&dir));
    if line.verb() != "recover" || is_read || line.given(&["--apply"]).is_some() {
        return None;
    }

    let advice = Advice::new(format!(
        "{} sets the output, but {dir} is an existing data dir. To recover the writes in {dir}, specify it as an input and choose a new output",
        flag.name
    ));
    Some(Advice { is_guess: true, ..advice.with_examples_of(line) })
}

/// Finds the only file whose name differs from that of the missing input by one typing error or by an extension. It does not correct the line, because
/// the names of two backups may differ as little.
pub(super) fn input_misspelt(line: &Line<'_>) -> Option<Advice> {
    let inputs = Vec::from_iter(input_operands(line).into_iter().map(Path::new));
    let path = inputs.iter().find(|path| !path.exists())?;
    let name = path.file_name()?.to_str().filter(|name| name.len() > 3)?;
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let names = dir.read_dir().ok()?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let unused = names.filter(|other| !inputs.contains(&path.with_file_name(other).as_path()));
    let similar = Vec::from_iter(unused.filter(|other| {
        strsim::damerau_levenshtein(name, other) == 1
            || other.strip_prefix(name).is_some_and(|rest| rest.starts_with('.'))
    }));
    let [similar] = similar.as_slice() else { return None };
    Some(Advice::new(format!("did you mean {}?", path.with_file_name(similar).display())))
}

/// Finds restic's `latest`, or something that the shell has not expanded, in the place of the input.
fn input_as_id(line: &Line<'_>) -> Option<Advice> {
    line.command.get_positionals().next().filter(|it| is_path(it))?;
    let first = *input_operands(line).first().filter(|it| !Path::new(it).exists())?;
    Some(Advice::new(if first == "latest" || first.ends_with("/latest") || first.contains("::") {
        "pass the path of a backup file. `etcdsnap list DIR` shows the backups in a directory with their timestamps"
    } else if first.starts_with('~') || (first.contains('*') && likeness(first) > 0) {
        "etcdsnap does not expand * or ~ in a path. Pass the full path, or remove the quotes so that the shell expands the path"
    } else {
        return None;
    }))
}

/// Finds a key or a name in the place of the input.
fn input_forgotten(line: &Line<'_>) -> Option<Advice> {
    let operands = line.operands();
    let &(at, first) = operands.first()?;
    // A missing file in a directory that exists is more likely a typing error.
    let has_parent =
        Path::new(first).parent().is_some_and(|it| likeness(&it.to_string_lossy()) > 0);
    let has_room = operands.len() < line.command.get_positionals().count()
        || line.command.get_positionals().any(|it| it.get_id() == "asked");
    let is_forgotten =
        takes_input_and_text(line) && has_room && likeness(first) == 0 && !has_parent;
    is_forgotten.then(|| {
        Advice::new("the first argument must be the snapshot or data dir to read")
            .corrected(line.replaced(at..at, &[PLACEHOLDER]))
    })
}

fn server_as_input(line: &Line<'_>) -> Option<Advice> {
    let &(at, url) = line.operands().first().filter(|(_, first)| is_url(first))?;
    line.command.get_positionals().next().filter(|it| is_path(it))?;
    let advice = match line.verb().as_str() {
        "save" | "doctor" | "bench" => {
            Advice::new("pass the address of a running member with --endpoints")
                .corrected(line.replaced(at..at + 1, &["--endpoints", url]))
        }
        _ => Advice::new(format!(
            "this command does not connect to servers: {}",
            Connection::SAVE_FIRST
        )),
    };
    Some(Advice { is_guess: true, ..advice })
}

/// Answers an operand for which the command has no place.
pub(super) fn surplus(line: &Line<'_>) -> Option<Advice> {
    let (name, places) =
        (line.name(), line.command.get_positionals().filter(|it| !it.is_hide_set()).count());
    if may_have_stray_secret(line) {
        return Some(Advice::new(
            "too many arguments: specify a password with --user NAME:PASSWORD or --password, and quote it if it contains spaces",
        ));
    }
    let (flags, operands) = line.split();
    let lead = |word: &str| format!("unexpected argument '{word}'");
    // The value of such a flag is optional, so the parser takes it for an operand.
    for flag in flags.iter().filter(|flag| flag.value.is_none()) {
        if line.flag(&flag.name).is_some_and(Arg::is_require_equals_set)
            && let Some(value) = line.rest.get(flag.words.end)
            && (value.parse::<u8>().is_ok() || value.parse::<bool>().is_ok())
        {
            let joined = format!("{}={value}", flag.name);
            let corrected = line.replaced(flag.words.start..flag.words.end + 1, &[&joined]);
            return Some(
                Advice::new(format!("{}: write {joined}", lead(value))).respelt(corrected),
            );
        }
    }
    if let [_, (first, from), (last, to)] = operands[..]
        && line.command.get_name() == "diff"
        && last == first + 1
        && [from, to].iter().all(|it| it.parse::<u64>().is_ok())
    {
        let corrected = line.replaced(first..last + 1, &["--from", from, "--to", to]);
        return Some(Advice::new("pass two revisions with --from and --to").corrected(corrected));
    }
    let &(at, word) = operands.get(places)?;
    let is_only_surplus = operands.len() == places + 1;
    if let [(first_at, first), _] = operands[..]
        && places == 1
        && line.command.get_positionals().all(is_path)
        && line.verb() != "explain"
        && likeness(first) == 0
        && is_input(word)
    {
        let mut swapped = line.clone();
        swapped.rest.swap(first_at, at);
        let advice = Advice::new("the file or data dir must come before the other arguments");
        return Some(advice.corrected(swapped.words()));
    }
    if let Some((long, _)) = word.split_once('=')
        && line.flag(&format!("--{long}")).is_some()
    {
        let advice = Advice::new(format!("write --{long} with two dashes"));
        return Some(advice.respelt(line.replaced(at..at + 1, &[&format!("--{word}")])));
    }
    let is_number = word.parse::<u64>().is_ok();
    let flag = match line.verb().as_str() {
        "restore" if word == "latest" => "",
        "defrag" if Path::new(word).is_file() => "",
        "restore" | "defrag" => "--data-dir",
        "salvage" => "--output",
        "top" if is_number && line.flag("--limit").is_some() => "--limit",
        "top" | "diff" | "put-back" | "wal" if likeness(word) == 0 => "--prefix",
        "hashkv" if is_number => "--rev",
        "demo" => "--keep",
        _ => "",
    };
    // A second backup is not meant as the output.
    let is_free = line.given(&[flag]).is_none() && !(places > 0 && Path::new(word).is_file());
    if !flag.is_empty() && is_free && is_only_surplus {
        let advice = Advice::new(format!("{}: pass it with {flag}", lead(word)));
        return Some(advice.corrected(line.replaced(at..at + 1, &[flag, word])));
    }
    let fix = match line.verb().as_str() {
        "get" | "history" => {
            "this command accepts only one KEY. To read several keys, use --prefix".to_owned()
        }
        "restore" if operands.iter().any(|(_, it)| *it == "latest") => {
            "pass the path of a single backup file. `etcdsnap list DIR` shows the backups in a directory"
                .to_owned()
        }
        "defrag" if Path::new(word).is_file() => "defrag requires a data dir. To write a smaller copy of a file, use `etcdsnap compact FILE OUT`".to_owned(),
        _ if line.given(&["--compress"]).is_some_and(|flag| flag.words.end == at) => "snapshots are always compressed with zstd, so use --compress without a value".to_owned(),
        "hashkv" | "info" | "members" if is_input(word) => format!("`{name}` accepts only one input; run the command separately for each input"),
        "prune" if is_number => AGE_OR_COUNT.to_owned(),
        "explain" => "put the whole message in quotes".to_owned(),
        "find" => {
            "find accepts only one PATH and one PATTERN. Quote the pattern if it contains spaces".to_owned()
        }
        "restore" if is_input(word) => {
            "restore accepts only one input. To combine multiple inputs, use `etcdsnap recover`".to_owned()
        }
        "status" | "check" if is_input(word) => {
            format!("`{name}` accepts only one input. To check multiple inputs, use `etcdsnap verify`")
        }
        _ if places == 0 => format!("`{name}` takes only flags"),
        _ => {
            let operands = line.command.get_positionals().filter(|it| !it.is_hide_set());
            format!(
                "`{name}` takes only {}",
                Vec::from_iter(operands.map(Arg::to_string)).join(" ")
            )
        }
    };
    Some(Advice::new(format!("{}: {fix}", lead(word))).with_examples_of(line))
}

/// Answers a line that lacks a required operand or flag.
pub(super) fn missing(line: &Line<'_>, error: &Error) -> Option<Advice> {
    let ContextValue::Strings(missing) = error.get(ContextKind::InvalidArg)? else { return None };
    let find = |shown: &String| {
        let bare = |text: &str| text.trim_matches(['<', '>', '[', ']', '.']).to_owned();
        line.command.get_arguments().find(|arg| bare(&arg.to_string()) == bare(shown))
    };
    let operand = missing.iter().filter_map(find).find(|arg| arg.is_positional());
    if let Some(advice) = operand.and_then(|operand| instead_of_operand(line, operand)) {
        return Some(advice);
    }
    let arg = operand.or_else(|| missing.first().and_then(find));
    // The commands that take several inputs accept their output as one more.
    if let [_, .., (at, last)] = line.operands()[..]
        && is_among(&line.verb(), "report recover")
        && arg.is_none_or(|arg| arg.get_long() == Some("output"))
        && last.ends_with(".html")
    {
        let corrected = line.replaced(at..at + 1, &["--output", last]);
        return Some(Advice::new("specify the output file with --output").corrected(corrected));
    }
    let Some(arg) = arg else {
        let advice = Advice::new(
            "recover requires a destination: pass --output FILE for a snapshot, --data-dir DIR for one member, \
             --all-members ROOT for every member, or --apply to replace the data of this node's etcd",
        );
        return (line.verb() == "recover").then(|| advice.with_examples_of(line));
    };
    let plain = |shown: &str| shown.replace(['<', '>', '[', ']'], "").replace("...", "");
    let shown = plain(&arg.to_string());
    Some(match arg.get_long() {
        Some("apply") if missing.len() == 1 => Advice::new(
            "one of the specified flags only works with --apply, which stops this node's etcd and replaces its data. If you only want to write files, remove that flag",
        ),
        Some("data-dir") if line.given(&["--endpoints"]).is_some() => Advice::new(
            "defrag requires the data dir of a stopped member: pass --data-dir DIR. For a running member, use `etcdctl defrag`",
        ),
        Some(_) if !arg.is_required_set() => {
            let needed = plain(&missing.join(" and "));
            Advice::new(format!(
                "one of the specified flags requires {needed}: either add {needed} or remove the flag that requires it"
            ))
        }
        _ => {
            let mut help = arg.get_help().map(ToString::to_string).unwrap_or_default();
            // A placeholder such as RESOURCE keeps its capitals.
            if !help.chars().nth(1).is_some_and(char::is_uppercase)
                && let Some(first) = help.get_mut(..1)
            {
                first.make_ascii_lowercase();
            }
            Advice::new(format!("{shown} is missing: {help}")).with_examples_of(line)
        }
    })
}

/// Finds what the user has typed instead of the missing `operand`.
fn instead_of_operand(line: &Line<'_>, operand: &Arg) -> Option<Advice> {
    let verb = line.verb();
    // The parser accepts the connection flags everywhere.
    if !Connection::is_used_by(&verb) || verb == "restore" {
        if let Some(flag) = line.given(&["-d"]).filter(|_| is_path(operand)) {
            let rest = Line::new(line.program, line.replaced(flag.words, &[]));
            let advice = Advice::new(
                "specify the path as the first positional argument instead of using -d",
            );
            return Some(advice.corrected(rest.replaced(0..0, &[&flag.value?])));
        }
        if let Some(flag) = line.given(&["--key"]).filter(|_| operand.get_id() == "key") {
            let corrected = [line.replaced(flag.words, &[]), vec![flag.value?]].concat();
            return Some(
                Advice::new(
                    "remove --key and specify the key as a positional argument after the file name",
                )
                .corrected(corrected),
            );
        }
        if line.given(&["--endpoints"]).is_some()
            && line.operands().iter().all(|(_, it)| likeness(it) == 0)
            && verb != "restore"
        {
            let sentence = format!(
                "this command does not connect to servers, so it cannot use --endpoints: {}",
                Connection::SAVE_FIRST
            );
            return Some(Advice::new(sentence).with_examples_of(line));
        }
    }
    if operand.get_id() == "key"
        && line.given(&["--prefix"]).is_some()
        && line.operands().iter().any(|(_, it)| is_input(it))
    {
        return Some(Advice::new("KEY is missing: specify the prefix as the key, such as /registry/, or '' for all keys").with_examples_of(line));
    }
    if verb == "kube can-i"
        && line.operands().len() == 3
        && line.given(&["--as"]).is_none()
        && is_among(line.operands()[1].1, "get list watch create update patch delete *")
    {
        return Some(
            Advice::new(
                "etcdsnap does not log in to the cluster, so it has no default user: pass --as USER to specify whose permissions to check",
            )
            .with_examples_of(line),
        );
    }
    if let ("compact", [(_, revision)]) = (verb.as_str(), &line.operands()[..])
        && revision.parse::<u64>().is_ok()
    {
        return Some(Advice::new(format!(
            "compact writes a smaller copy of a file: use `etcdsnap compact FILE OUT --compaction {revision}`. For a running cluster, use `etcdctl compaction`"
        )));
    }
    input_last(line).or_else(|| input_forgotten(line))
}
