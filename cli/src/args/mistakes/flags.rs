//! Tips for flags: those of other tools, those of other commands, and invalid values.

use clap::{Error, error::ContextKind};
use strsim::damerau_levenshtein;

use super::{
    super::{
        Connection,
        line::{Line, commands, flag_of, needs_value},
        summary::main_flags,
    },
    is_among, remove_guesses,
};

/// The tip for a retention rule whose number may be an age or a count. Only the user knows which.
const AGE_OR_COUNT: &str = "to keep backups by age, use --keep-within with a unit, such as --keep-within 7d. To keep a number of backups, \
     use --keep-last, or --keep-daily for one per day. Test the rule with --dry-run first";

/// What people call a flag, and our names for it. No flag here removes data or turns off a check.
/// The first of ours that the command has is the answer.
const RENAMED: &[(&str, &str)] = &[
    ("--revision --rev --at-revision --to-revision --to-rev", "--rev --compaction --to"),
    ("--from-revision --from-rev --start-revision --start-rev", "--from"),
    ("--time --timestamp --date --as-of", "--at"),
    ("--until --point-in-time --target-time --to-time", "--before"),
    ("--after --since --since-time --start --start-time --from-time", "--since --from"),
    ("--end --end-time", "--until"),
    ("--limit --lines --last --tail --max --top --head -n", "--limit --tail"),
    ("--datadir --data_dir --data-directory", "--data-dir"),
    ("--keys --key-only --only-keys --name-only", "--keys-only"),
    ("--all", "--all-namespaces"),
    ("--ns", "--namespace"),
    ("--key-prefix --filter --include --prefix", "--prefix"),
    ("--count -c", "--count-only"),
    ("--value-only --values-only --raw", "--print-value-only"),
    ("--show-values --with-values", "--values"),
    ("--gzip --zstd --compression -z", "--compress"),
    ("--recipient --public-key --encrypt-to", "--encrypt"),
    ("--encryption-provider-config --encryption-key --encryption-keys", "--encryption-config"),
    ("--verify", "--read-back"),
    ("--port --addr --address --bind --listen-client-urls", "--listen"),
    ("--dry --simulate --check --plan --preview", "--dry-run"),
    ("--config --config-file", "--manifest"),
    ("--days --expires-within --expiring", "--warn-before"),
    ("--read-data-subset", "--subset"),
    ("--label --labels", "--selector"),
    ("--cluster-token --token", "--initial-cluster-token"),
    ("--peer-url --peer-urls", "--initial-advertise-peer-urls"),
    ("--silent", "--quiet"),
    ("--jobs", "--job"),
    ("--jobs --parallel --workers -j", "--threads"),
    ("--endpoint --host --url --server --address -e", "--endpoints"),
    ("--ca --ca-file --ca-cert --cacert-file --trusted-ca-file", "--cacert"),
    ("--cert-file --client-cert", "--cert"),
    ("--key-file --client-key", "--key"),
    ("--username -u", "--user"),
    ("--timeout", "--command-timeout"),
    ("--key-file --private-key --age-key", "--identity"),
];

/// Flags with which other tools choose their format.
const FORMAT: &str = "--json --yaml --table --wide --jsonl --csv --pretty --format --output-format";
/// Flags with which other tools name their output.
const OUTPUT: &str = "-o --output --out --output-file --output-dir --out-dir --dest --destination --target --target-dir --html --into";

/// Flags for which we have no single counterpart, the commands for which the sentence holds (none
/// for all, `kube-get` for `kube get`), and the sentence. The first row that fits counts.
const EXPLAINED: &[(&str, &str, &str)] = &[
    (
        "--force --overwrite --clean",
        "restore recover",
        "etcdsnap never overwrites a data dir. Pass a new directory to --data-dir, or use --apply to replace the data of this node's etcd",
    ),
    (
        "--force",
        "node-stop node-start node-rejoin",
        "use --yes to skip the confirmation prompt. If the command refuses to continue, the error message says which flag overrides the check",
    ),
    (
        "-n",
        "prune",
        "to preview the result, use --dry-run. To set the number of backups to keep, use --keep-last",
    ),
    ("--list -l", "restore", "to list the contents of a snapshot, use `etcdsnap keys FILE`"),
    (
        "--level --compression-level",
        "save convert",
        "specify the compression level with --compress, such as --compress=3",
    ),
    (
        "--exclude --include --prefix",
        "save",
        "a snapshot always contains all keys. To filter keys during a restore, use `etcdsnap restore` with --keep-prefix or --drop-prefix",
    ),
    (
        "--exclude --exclude-prefix",
        "restore",
        "to leave out the keys with a prefix, use --drop-prefix",
    ),
    (
        "--no-overwrite --no-clobber",
        "save",
        "`save` replaces an existing snapshot. To keep it, choose another name, or name a directory",
    ),
    ("--log-level --loglevel", "", "use --verbose for more output, or --quiet for less"),
    ("-p --patch", "log history", "to print the values, use --values"),
    ("--force", "put-back", "use --overwrite to replace existing keys"),
    (
        "--force-new-cluster",
        "",
        "a restore always creates a new cluster. To keep the latest writes of a member that has lost quorum, use `etcdsnap recover DATA-DIR --data-dir NEW-DIR`",
    ),
    (
        "--follow -f --watch",
        "log wal history get keys kube-get kube-history",
        "etcdsnap does not watch files for changes. To watch a running cluster, use `etcdctl watch` or `kubectl get --watch`",
    ),
    (
        "--force --overwrite --yes -y",
        "",
        "this command does not ask for confirmation, so remove the flag",
    ),
    (
        "--namespace -n --all-namespaces -A",
        "",
        "this command does not filter by namespace. To list the Kubernetes objects in a namespace, use `etcdsnap kube get FILE -n NAMESPACE`. Add --clean to print them for `kubectl apply`",
    ),
    ("--from-key --range-end", "get keys", "to read several keys, use --prefix"),
    (
        "--sort-by --order --sort",
        "get keys",
        "keys are always listed in ascending order. To list them in order of modification, use `etcdsnap log`",
    ),
    ("--all -a", "get", "to read all keys, use --prefix with an empty key ('')"),
    (
        "--fix --repair --auto --auto-fix",
        "doctor verify check",
        "this command never changes anything. For repair instructions, run `etcdsnap doctor`",
    ),
    (
        "--passphrase-file --password-file",
        "",
        "set ETCDSNAP_PASSPHRASE for a backup passphrase, or ETCDCTL_PASSWORD for an etcd user's password",
    ),
    (
        "--s3 --bucket --s3-bucket",
        "",
        "specify a URL in place of the path, for example s3://BUCKET/backup.db.zst",
    ),
    (
        "--read-data --deep --full --checksum --verify-data",
        "check verify status",
        "`etcdsnap verify FILE` reads all data by default, so this flag is not needed",
    ),
    (
        "--tag --tags",
        "",
        "backup tags are not supported. Include the label in the file or directory name instead",
    ),
    (
        "--values --show-values --with-values --print-value-only",
        "keys",
        "to print values, use `etcdsnap get FILE PREFIX --prefix`",
    ),
    (
        "--deleted --show-deleted --include-deleted",
        "get keys kube-get",
        "to list deletions, use `etcdsnap log FILE PREFIX` for keys, or `etcdsnap kube deleted FILE` for Kubernetes objects",
    ),
    (
        "--decode",
        "get",
        "to decode a Kubernetes object, use `etcdsnap kube get FILE TYPE/NAME -n NAMESPACE -o yaml`",
    ),
    (
        "--limit --tail",
        "history",
        "to list only the most recent changes, use `etcdsnap log FILE KEY --tail N`",
    ),
    (
        "--grep --regex --regexp --match --pattern --glob --contains",
        "get keys log",
        "to search keys and values, use `etcdsnap find FILE PATTERN`",
    ),
    (
        "--sort --sort-by --order",
        "top kube-top",
        "the largest entries are always listed first, so remove the flag",
    ),
    (
        "--repo --repository",
        "",
        "etcdsnap has no repository: specify the path of a backup file. `etcdsnap list DIR` shows the backups in a directory",
    ),
    (
        "--name --iname",
        "find",
        "`find` takes a regular expression, like grep. To list the keys that have a match, use `etcdsnap find FILE PATTERN --keys-only`",
    ),
    ("--version -V", "", "to print the version, use `etcdsnap --version`"),
    (
        "--decrypt --decryption-key",
        "",
        "to decrypt a backup, use --identity FILE. To decrypt Secrets in the `kube` commands, use --encryption-config FILE",
    ),
    (
        "--kubeconfig --context",
        "",
        "remove it, because etcdsnap reads etcd files directly and does not query an API server",
    ),
    (
        "--cluster",
        "",
        "remove it, because this command does not discover the endpoints of other cluster members",
    ),
    ("--consistency", "", "remove it, because it only applies to reads from a running cluster"),
    (
        "--color --no-color",
        "",
        "colours are used only on a terminal, and NO_COLOR=1 turns them off",
    ),
    (
        "--prune",
        "prune",
        "`etcdsnap prune` deletes backup files immediately, so no separate cleanup step is needed. Test the rule with --dry-run first",
    ),
    (FORMAT, "kube-get kube-deleted", "use -o, as in kubectl"),
    (FORMAT, "report", "`report` writes only HTML. Specify the output file with --output"),
    (FORMAT, "", "use -w with one of these formats: simple, table, json or fields"),
    (
        OUTPUT,
        "save convert compact redact archive repair-membership kube-export",
        "the output path is the last positional argument, and has no flag",
    ),
    (OUTPUT, "restore", "to specify the new data dir, use --data-dir"),
    (OUTPUT, "recover", "use --output FILE for a snapshot, or --data-dir DIR for a new data dir"),
    (OUTPUT, "salvage report", "use --output"),
    (
        OUTPUT,
        "defrag",
        "defrag works in place. To write a smaller copy, use `etcdsnap compact DATA-DIR OUT`",
    ),
    (
        "-o --output",
        "get history",
        "to choose a format, use -w. For Kubernetes objects, use `etcdsnap kube get FILE TYPE/NAME -o yaml`",
    ),
    (
        "-o --output",
        "",
        "to choose a format, use -w. To save the output, redirect it with `> FILE`",
    ),
    (
        "--data-dir --db --snapshot",
        "status info hashkv verify check doctor keys get members wal",
        "the input is the first positional argument, and has no flag",
    ),
];

/// Finds a flag of the command with only one dash, as Go's programs take it. clap reads such a word
/// as short flags, so `-data-dir` becomes `-d ata-dir`.
pub(in super::super) fn with_one_dash(line: &Line<'_>) -> Option<String> {
    let (flags, _) = line.split();
    let mut names = flags.iter().map(|flag| add_dash(&line.rest[flag.words.start]));
    let name = names.find(|name| line.flag(name).is_some())?;
    Some(format!("write {name} with two dashes"))
}

/// Returns the flag in `word` with one more dash, and without its value.
fn add_dash(word: &str) -> String {
    format!("-{}", word.split_once('=').map_or(word, |(name, _)| name))
}

/// Returns the tip for `culprit`, a flag that the command does not have.
///
/// The similar flag that clap has put into `error` stays only for a typing error. clap also finds
/// `--overwrite` for `--no-overwrite`, and `--apply` for `--reply`.
pub(super) fn unknown(error: &mut Error, line: &Line<'_>, culprit: &str) -> Option<String> {
    // Of `-json`, clap reports only `-j`. Two letters are more likely two short flags, such as
    // `-in`.
    let go_style = line.rest.iter().find(|word| {
        !word.starts_with("--") && word.starts_with(culprit) && word.len() > "-in".len()
    });
    let name = go_style.map_or_else(|| culprit.to_owned(), |word| add_dash(word));
    let tip = negative_number(line, culprit)
        .or_else(|| negated_switch(line, &name))
        .or_else(|| retention(line, &name))
        .or_else(|| renamed(line, &name))
        .or_else(|| explained(line, &name));

    let similar = error.get(ContextKind::SuggestedArg).map(ToString::to_string);
    if tip.is_none() && similar.is_some_and(|similar| is_typo(line, &name, &similar)) {
        error.remove(ContextKind::Suggested);
        return None;
    }
    remove_guesses(error, line);
    tip.or_else(|| valid_flags(line, &name))
}

/// Whether the flag `typed` is a typing error for the flag `similar`.
fn is_typo(line: &Line<'_>, typed: &str, similar: &str) -> bool {
    /// Two edits can turn a shorter name into another word, such as `reply` into `apply`.
    const MIN_LEN_FOR_TWO_EDITS: usize = 9;

    let is_flag_of_other_command =
        commands(line.program).iter().any(|(_, command)| flag_of(command, typed).is_some());
    let (typed, similar) = (typed.trim_start_matches('-'), similar.trim_start_matches('-'));
    let is_opposite =
        ["de", "un", "no"].iter().any(|negation| typed.strip_prefix(negation) == Some(similar));
    let max_edits = if typed.len() >= MIN_LEN_FOR_TWO_EDITS { 2 } else { 1 };

    !is_flag_of_other_command && !is_opposite && damerau_levenshtein(typed, similar) <= max_edits
}

/// Recognises a negative number after a flag. clap takes its beginning for the flag `culprit`.
fn negative_number(line: &Line<'_>, culprit: &str) -> Option<String> {
    culprit.parse::<i64>().ok()?;
    let index = line.rest.iter().position(|word| word.starts_with(culprit))?;
    let flag = line.rest.get(index.checked_sub(1)?)?;
    line.flag(flag).is_some_and(needs_value).then(|| {
        format!(
            "a number must not be negative. To pass a name that begins with a dash, use {flag}=VALUE"
        )
    })
}

/// Recognises the opposite of a switch that is off by default, such as `--no-overwrite`.
fn negated_switch(line: &Line<'_>, name: &str) -> Option<String> {
    let negations = ["no", "not", "dont", "never", "without", "hide", "mask", "redact"];
    let typed = name.strip_prefix("--")?;
    let subjects = negations.iter().filter_map(|negation| typed.strip_prefix(negation));

    let mut switches = subjects.flat_map(|subject| {
        ["--", "--show-"].map(|prefix| prefix.to_owned() + subject.trim_start_matches('-'))
    });
    let is_switch =
        |name: String| line.flag(&name).is_some_and(|it| !it.get_action().takes_values());
    switches.any(is_switch).then(|| "this is already the default, so remove the flag".to_owned())
}

/// Recognises a retention rule by age. The most similar flag takes a count, and could remove
/// backups that the user wants to keep.
fn retention(line: &Line<'_>, name: &str) -> Option<String> {
    line.flag("--keep-within")?;
    let ages = "older newer age retain retention expire ttl hour day week month year";
    let is_age = name.split('-').any(|word| is_among(word.trim_end_matches('s'), ages));
    (is_age || name == "--keep").then(|| AGE_OR_COUNT.to_owned())
}

/// Looks up the flag `name` in [`RENAMED`].
fn renamed(line: &Line<'_>, name: &str) -> Option<String> {
    // After -n, a number is a count, as in `head -n 5`. Any other word is a namespace.
    if name == "-n" {
        line.given(&[name])?.value?.parse::<u64>().ok()?;
    }
    // Every command accepts the connection flags, but only some use them.
    let is_useful = |ours: &&str| {
        line.flag(ours).is_some()
            && (!Connection::has_flag(ours) || Connection::is_used_by(&line.verb()))
    };
    let rows = RENAMED.iter().filter(|(names, _)| is_among(name, names));
    let ours = rows.flat_map(|(_, ours)| ours.split(' ')).find(is_useful)?;
    Some(format!("use {ours}"))
}

/// Looks up the flag `name` in [`EXPLAINED`].
fn explained(line: &Line<'_>, name: &str) -> Option<String> {
    let command = line.verb().replace(' ', "-");
    let (.., tip) = EXPLAINED.iter().find(|(names, commands, _)| {
        is_among(name, names) && (commands.is_empty() || is_among(&command, commands))
    })?;
    Some((*tip).to_owned())
}

/// Names the commands that have the flag `name`, and the main flags of the command in `line`.
fn valid_flags(line: &Line<'_>, name: &str) -> Option<String> {
    const MAX_LISTED: usize = 8;
    if line.command.has_subcommands() {
        return None;
    }
    let owners = commands(line.program).into_iter().filter(|(owner, command)| {
        flag_of(command, name).is_some_and(|it| !it.is_hide_set()) && !owner.starts_with("snapshot")
    });
    let mut owners = Vec::from_iter(owners.map(|(owner, _)| format!("`{owner}`")));
    if owners.len() > MAX_LISTED {
        owners.truncate(MAX_LISTED);
        owners.push("others".to_owned());
    }

    // In any other command, a flag after `--` would be taken for a path, perhaps that of the
    // output.
    let takes_text = line
        .command
        .get_positionals()
        .any(|operand| is_among(operand.get_id().as_str(), "key pattern question"));
    let mut tip = format!("`{}` has no such flag", line.name());
    tip += &match owners.split_last() {
        Some((last, [])) => format!(". It belongs to {last}"),
        Some((last, others)) => format!(". It belongs to {} and {last}", others.join(", ")),
        None if takes_text => ". If the argument is not a flag, put -- before it".to_owned(),
        None => String::new(),
    };
    let main = Vec::from_iter(main_flags(line).iter().filter_map(|flag| flag.get_long()));
    if !main.is_empty() {
        tip += &format!(". Main flags of `{}`: --{}", line.name(), main.join(", --"));
    }
    Some(tip)
}

/// Returns the tip for an invalid value of the argument `culprit`. By default, this is the help of
/// that argument, unless `error` has its own tips or lists the valid values.
pub(super) fn invalid_value(error: &Error, line: &Line<'_>, culprit: &str) -> Option<String> {
    // A user who only removes the unit of `--keep-last 7d` keeps seven backups, not seven days.
    if culprit.starts_with("--keep-") && culprit.ends_with("<N>") {
        return Some(AGE_OR_COUNT.to_owned());
    }
    if culprit.starts_with("--write-out") && line.verb() == "kube get" {
        let tip = "-w sets the output format and does not watch for changes. For kubectl's formats, use -o";
        return Some(tip.to_owned());
    }

    let has = |kind| error.get(kind).is_some_and(|value| !value.to_string().is_empty());
    if has(ContextKind::Suggested) || has(ContextKind::ValidValue) {
        return None;
    }
    let arg = line.command.get_arguments().find(|arg| arg.to_string() == culprit)?;
    Some(format!("{culprit}: {}", arg.get_help()?))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::{super::super::Arguments, *};

    #[test]
    fn every_flag_that_an_answer_names_exists() {
        let mut program = Arguments::command();
        program.build();
        let renamed = RENAMED.iter().flat_map(|(_, ours)| ours.split(' '));
        for name in renamed.filter(|name| cfg!(feature = "serve") || *name != "--listen") {
            assert!(commands(&program).iter().any(|(_, it)| flag_of(it, name).is_some()), "{name}");
        }
    }
}
