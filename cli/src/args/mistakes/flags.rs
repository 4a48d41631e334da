//! Mistakes in flags: those of other tools, those of other commands, and typing errors.

use clap::Arg;
use strsim::damerau_levenshtein;

use super::{
    super::{
        Connection,
        line::{Given, Line, commands, flag_of, is_flag, needs_value},
        summary::main_flags,
        time::time,
    },
    Advice, is_among,
    operands::{is_input, is_path, likeness},
    usage_of,
};

pub(super) const AGE_OR_COUNT: &str = "to keep backups by age, use --keep-within with a unit, such as --keep-within 7d. To keep a number of backups, \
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
    ("--key-file --private-key --decrypt --decryption-key --age-key -i", "--identity"),
];

/// Flags that are not needed here, whether they have a value, and the reason.
const NEEDLESS: &[(&str, bool, &str)] = &[
    (
        "--kubeconfig --context",
        true,
        "etcdsnap reads etcd files directly and does not query an API server",
    ),
    ("--cluster", false, "this command does not discover the endpoints of other cluster members"),
    ("--consistency", true, "the flag only applies to reads from a running cluster"),
    (
        "--color --no-color",
        false,
        "colours are used only on a terminal, and NO_COLOR=1 turns them off",
    ),
    (
        "--prune",
        false,
        "`etcdsnap prune` deletes backup files immediately, so no separate cleanup step is needed",
    ),
    ("--no-pager", false, "etcdsnap uses no pager"),
];

/// Flags for which we have no single counterpart, the commands for which the sentence holds (none for all, `kube-get` for
/// `kube get`), and the sentence.
const EXPLAINED: &[(&str, &str, &str)] = &[
    (
        "--force -f --overwrite --clean",
        "restore recover",
        "etcdsnap never overwrites a data dir. Pass a new directory to --data-dir, or use --apply to replace the data of this node's etcd",
    ),
    (
        "--force -f",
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
    ("--log-level --loglevel", "", "use --verbose for more output, or --quiet for less"),
    ("-p --patch", "log history", "to print the values, use --values"),
    ("--force -f", "put-back", "use --overwrite to replace existing keys"),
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
];

/// Flags with which other tools name their input.
const INPUT: &str = "--data-dir --datadir --input --in --db --db-path --snapshot --snapshot-file --backup --source --src --from --file --path -f -i";
/// Flags with which other tools name their output.
const OUTPUT: &str = "-o --output --out --output-file --output-dir --out-dir --dest --destination --target --target-dir --html --into";
/// The formats of `-w`, and those of kubectl.
const FORMATS: &str = "simple table json fields";
const KUBECTL_FORMATS: &str = "yaml wide jsonl name";

/// Finds a long flag with only one dash, as Go's programs take it.
pub(super) fn with_one_dash(line: &Line<'_>) -> Option<Advice> {
    line.split().0.into_iter().find_map(|flag| {
        let at = flag.words.start;
        let long = format!("-{}", line.rest[at]);
        let name = long.split('=').next()?;
        let corrected = line.replaced(at..at + 1, &[&long]);
        if line.flag(name).is_some() {
            return Some(Advice::new(format!("write {name} with two dashes")).respelt(corrected));
        }
        // Two letters are more likely two short flags, such as -in.
        let typed = name.strip_prefix('-').filter(|typed| typed.len() > "-in".len())?;
        let line = Line::new(line.program, corrected);
        let advice = Typed::new(&line, line.given(&[name])?).of_other_tool()?;
        let sentence = format!("unexpected argument '{typed}': {}", advice.sentence);
        Some(Advice { sentence, ..advice })
    })
}

/// Answers a flag that the command does not have.
pub(super) fn unknown(line: &Line<'_>, name: &str) -> Option<Advice> {
    let advice = line.given(&[name]).and_then(|flag| {
        let typed = Typed::new(line, flag);
        let known = typed.negated().or_else(|| typed.retention()).or_else(|| typed.of_other_tool());
        match (known, typed.misspelt()) {
            (Some(known), Some(respelt)) if known.corrected == respelt.corrected => Some(respelt),
            (known, respelt) => known.or(respelt),
        }
    });
    let advice = advice.or_else(|| elsewhere(line, name))?;
    let sentence = format!("unexpected argument '{name}': {}", advice.sentence);
    Some(Advice { sentence, ..advice })
}

/// Answers a value that the flag `long` refuses, but that is right for another flag.
pub(super) fn wrong_value(line: &Line<'_>, long: &str) -> Option<Advice> {
    let short = line.flag(long)?.get_short().map(|short| format!("-{short}")).unwrap_or_default();
    let typed = Typed::new(line, line.given(&[long, &short])?);
    if typed.flag.name == "-w" && typed.flag.value.is_none() && line.verb() == "kube get" {
        return Some(Advice::new(
            "in etcdsnap, -w sets the output format and does not watch for changes. Remove the flag, or use `etcdsnap kube history` to list changes",
        ));
    }
    let value = typed.flag.value.as_deref()?;
    let is_revision = value.parse::<u32>().is_ok_and(|revision| revision > 0) && value.len() < 10;
    let advice = match long {
        "--write-out" | "--output" if value.contains(['.', '/']) => typed.output(value)?,
        "--write-out" | "--output" if is_among(value, KUBECTL_FORMATS) => typed.format()?,
        "--output" if line.verb() == "kube export" && line.operands().len() == 1 => {
            typed.output(value)?
        }
        "--rev" if time(value).is_ok() => typed.rename("--at")?,
        "--from" if time(value).is_ok() => typed.rename("--since")?,
        "--to" if time(value).is_ok() => {
            typed.rename("--until").or_else(|| typed.rename("--at"))?
        }
        "--at" | "--before" | "--until" if is_revision => typed.rename("--rev")?,
        "--since" if is_revision => typed.rename("--from")?,
        _ => return None,
    };
    let sentence =
        format!("invalid value '{value}' for '{}': {}", typed.flag.name, advice.sentence);
    Some(Advice { sentence, ..advice })
}

/// Says where the flag `name` is valid, or where to find the valid ones.
fn elsewhere(line: &Line<'_>, name: &str) -> Option<Advice> {
    const MAX_LISTED: usize = 8;
    if line.command.has_subcommands() {
        return None;
    }
    let command = line.name();
    let owners = commands(line.program).into_iter().filter(|(owner, it)| {
        flag_of(it, name).is_some_and(|it| !it.is_hide_set()) && !owner.starts_with("snapshot")
    });
    let mut owners = Vec::from_iter(owners.map(|(owner, _)| format!("`{owner}`")));
    if owners.len() > MAX_LISTED {
        owners.truncate(MAX_LISTED);
        owners.push("others".to_owned());
    }
    let takes_text = line
        .command
        .get_positionals()
        .any(|it| is_among(it.get_id().as_str(), "key pattern question"));
    let mut hint = match owners.split_last() {
        Some((last, [])) => format!(" It belongs to {last}."),
        Some((last, others)) => format!(" It belongs to {} and {last}.", others.join(", ")),
        None if takes_text => " If the argument is not a flag, put -- before it.".to_owned(),
        None => String::new(),
    };
    let main = Vec::from_iter(main_flags(line).iter().filter_map(|it| it.get_long()));
    if !main.is_empty() {
        hint += &format!(" Main flags of `{command}`: --{}.", main.join(", --"));
    }

    let advice = Advice::new(format!(
        "`{command}` has no such flag.{hint} For all flags, see `etcdsnap {command} --help`"
    ));
    Some(Advice { usage: usage_of(line), ..advice.with_examples_of(line) })
}

/// A wrong flag in its line.
struct Typed<'l> {
    line: &'l Line<'l>,
    flag: Given,
    /// Its value, or else the word after it, and where the two end.
    value: Option<(String, usize)>,
}

impl<'l> Typed<'l> {
    fn new(line: &'l Line<'l>, flag: Given) -> Self {
        let end = flag.words.end;
        let next = line.rest.get(end).filter(|next| !is_flag(next)).map(|it| (it.clone(), end + 1));
        let value = flag.value.clone().map(|value| (value, end)).or(next);
        Self { line, flag, value }
    }

    fn is_among(&self, names: &str) -> bool {
        is_among(&self.flag.name, names)
    }

    fn value(&self) -> Option<&str> {
        self.value.as_ref().map(|(value, _)| value.as_str())
    }

    /// The line with `new` in place of the flag and its value.
    fn replaced(&self, new: &[&str]) -> Vec<String> {
        let end = self.value.as_ref().map_or(self.flag.words.end, |(_, end)| *end);
        self.line.replaced(self.flag.words.start..end, new)
    }

    /// The line with `new` in place of the flag's own word.
    fn word_replaced(&self, new: &[&str]) -> Vec<String> {
        let at = self.flag.words.start;
        self.line.replaced(at..at + 1, new)
    }

    /// Suggests the flag `ours`, if the command has a use for it.
    fn rename(&self, ours: &str) -> Option<Advice> {
        let is_useful = !Connection::has_flag(ours) || Connection::is_used_by(&self.line.verb());
        let definition = self.line.flag(ours).filter(|_| is_useful)?;
        let corrected = match (self.value(), &self.flag.value) {
            (Some(value), _) if needs_value(definition) => self.replaced(&[ours, value]),
            (_, Some(value)) if self.flag.words.len() == 1 => {
                self.word_replaced(&[&format!("{ours}={value}")])
            }
            _ => self.word_replaced(&[ours]),
        };
        Some(Advice::new(format!("use {ours}")).corrected(corrected))
    }

    /// Answers the opposite of a switch that is off by default, such as `--no-overwrite`.
    fn negated(&self) -> Option<Advice> {
        let negations = ["no", "not", "dont", "never", "without", "hide", "mask", "redact"];
        let typed = self.flag.name.strip_prefix("--")?;
        let subjects = negations.iter().filter_map(|negation| typed.strip_prefix(negation));

        let mut switches = subjects.flat_map(|subject| {
            ["--", "--show-"].map(|lead| lead.to_owned() + subject.trim_start_matches('-'))
        });
        let is_switch =
            |name: String| self.line.flag(&name).is_some_and(|it| !it.get_action().takes_values());
        switches
            .any(is_switch)
            .then(|| Advice::new("this is already the default, so remove the flag"))
    }

    /// Answers a rule whose number may be an age or a count. Only the user knows which.
    fn retention(&self) -> Option<Advice> {
        self.line.flag("--keep-within")?;
        let ages = "older newer age retain retention expire ttl hour day week month year";
        let is_age =
            self.flag.name.split('-').any(|word| is_among(word.trim_end_matches('s'), ages));
        (is_age || self.flag.name == "--keep").then(|| Advice::new(AGE_OR_COUNT))
    }

    /// Answers a flag that people know from another tool.
    fn of_other_tool(&self) -> Option<Advice> {
        self.format()
            .or_else(|| self.renamed())
            .or_else(|| self.explained())
            .or_else(|| self.path())
            .or_else(|| self.needless())
    }

    /// Answers `--json`, `--format json` and the like.
    fn format(&self) -> Option<Advice> {
        let is_format = |word: &&str| is_among(word, FORMATS) || is_among(word, KUBECTL_FORMATS);
        let is_switch = self.is_among("--json --yaml --table --wide --jsonl");
        let format = match self.value().filter(is_format) {
            _ if is_switch => self.flag.name.trim_start_matches('-'),
            Some(format)
                if self
                    .is_among("--format --output-format --fmt -f -o --output -w --write-out") =>
            {
                format
            }
            _ if self.is_among("--format --output-format --csv --pretty") => "",
            _ => return None,
        };
        let has_kubectl_formats = is_among(&self.line.names.join("-"), "kube-get kube-deleted");
        let ours = match format {
            "" if has_kubectl_formats => return Some(Advice::new("use -o, as in kubectl")),
            "json" | "table" | "yaml" | "wide" | "jsonl" | "name" if has_kubectl_formats => "-o",
            _ if is_among(format, FORMATS) => "-w",
            _ if self.line.verb() == "report" => {
                return Some(
                    Advice::new("`report` writes only HTML. Specify the output file with --output")
                        .with_examples_of(self.line),
                );
            }
            _ => {
                return Some(Advice::new(
                    "use -w with one of these formats: simple, table, json or fields",
                ));
            }
        };
        // The flag is already the right one, and refuses this format.
        if self.line.flag(&self.flag.name).is_some_and(|it| it.get_short() == ours.chars().last()) {
            return None;
        }
        let new = [ours, format];
        let corrected = if is_switch { self.word_replaced(&new) } else { self.replaced(&new) };
        Some(Advice::new(format!("use {ours} {format}")).respelt(corrected))
    }

    fn explained(&self) -> Option<Advice> {
        let command = &self.line.verb().replace(' ', "-");
        // As in kubectl, -f may also name the input.
        let names_input = self.flag.name == "-f"
            && !is_among(command, "log wal")
            && self.value().is_some_and(|value| likeness(value) > 0);
        let (.., sentence) = EXPLAINED.iter().find(|(names, commands, _)| {
            self.is_among(names) && (commands.is_empty() || is_among(command, commands))
        })?;
        (!names_input).then(|| Advice::new(*sentence))
    }

    fn renamed(&self) -> Option<Advice> {
        let is_number = self.value().is_some_and(|value| value.parse::<u64>().is_ok());
        if (self.flag.name == "-n" && !is_number)
            || self.value().is_some_and(is_input) && self.flag.name == "-i"
        {
            return None;
        }
        if self.is_among("--decrypt --decryption-key")
            && self.line.flag("--encryption-config").is_some()
        {
            return Some(Advice::new(
                "to decrypt Kubernetes Secrets, use --encryption-config FILE. To decrypt a backup, use --identity FILE",
            ));
        }
        let rows = RENAMED.iter().filter(|(names, _)| self.is_among(names));
        rows.flat_map(|(_, ours)| ours.split(' ')).find_map(|ours| self.rename(ours))
    }

    /// Answers a flag for a path that the command takes as an operand, or under another name.
    fn path(&self) -> Option<Advice> {
        let (line, value) = (self.line, self.value()?);
        let is_key = |operand: &&Arg| is_among(operand.get_id().as_str(), "key pattern");
        if self.is_among("--pattern --regex --regexp --text -e") {
            line.command.get_positionals().find(is_key)?;
            let advice =
                Advice::new("specify the text as a positional argument after the file name");
            return Some(advice.corrected([self.replaced(&[]), vec![value.to_owned()]].concat()));
        }
        let others = Line::new(line.program, self.replaced(&[]));
        if self.is_among(OUTPUT) {
            return self.output(value);
        }
        // A new first operand would turn the present one into the output.
        let has_input = others.operands().first().is_some_and(|(_, first)| is_input(first))
            || others.given(&["--endpoints"]).is_some();
        if !self.is_among(INPUT) || has_input {
            return None;
        }
        let Some(first) = line.command.get_positionals().next() else {
            return self.rename("--data-dir");
        };
        // A time or a revision after --from is not a path.
        if !is_path(first) || self.flag.name == "--from" && likeness(value) == 0 {
            return None;
        }
        let advice = Advice::new("specify the path as the first positional argument");
        Some(advice.corrected(others.replaced(0..0, &[value])))
    }

    /// Says how the command is told to write to `path`.
    fn output(&self, path: &str) -> Option<Advice> {
        let line = self.line;
        let flags = match self.is_among("--output-dir --out-dir --target-dir --into") {
            true => ["--data-dir", "--output"],
            false => ["--output", "--data-dir"],
        };
        let has_operand =
            line.command.get_positionals().skip(1).any(|it| is_path(it) && it.get_id() != "after");
        if has_operand {
            let advice = Advice::new("specify the output path as the last positional argument");
            return Some(advice.corrected([self.replaced(&[]), vec![path.to_owned()]].concat()));
        }
        match flags.into_iter().find(|flag| line.flag(flag).is_some_and(is_path)) {
            _ if line.verb() == "defrag" => Some(Advice::new(
                "defrag works in place. To write a smaller copy, use `etcdsnap compact DATA-DIR OUT`",
            )),
            Some(flag) => self.rename(flag),
            None if line.command.has_subcommands() => None,
            None => Some(Advice::new(
                "this command prints to standard output. To save the output, redirect it with `> FILE`",
            )),
        }
    }

    fn needless(&self) -> Option<Advice> {
        let reads_input = self.line.command.get_positionals().next().is_some();
        let (has_value, reason) = match NEEDLESS.iter().find(|(names, ..)| self.is_among(names)) {
            Some((_, has_value, reason)) => (*has_value, *reason),
            None if self.flag.name == "--dry-run" && reads_input && self.line.verb() != "man" => {
                // The command may still write elsewhere, so its line without the flag is no safe suggestion.
                return Some(Advice::new(
                    "this command never changes its input and does not support --dry-run. Remove the flag",
                ));
            }
            None if self.is_among("-r -R --recursive") && self.line.verb() == "get" => {
                return self.rename("--prefix");
            }
            None if self.is_among("-r -R --recursive")
                && is_among(&self.line.verb(), "find keys") =>
            {
                (false, "all keys are included by default")
            }
            None => return None,
        };
        let corrected = if has_value { self.replaced(&[]) } else { self.word_replaced(&[]) };
        Some(Advice::new(format!("remove it, because {reason}")).corrected(corrected))
    }

    /// Answers a typing error, if only one flag is that similar.
    fn misspelt(&self) -> Option<Advice> {
        let typed = self.flag.name.strip_prefix("--")?;
        // The flag of another command is spelt as it was meant.
        if commands(self.line.program).iter().any(|(_, it)| flag_of(it, &self.flag.name).is_some())
        {
            return None;
        }
        // Two changes can turn a short word into another, such as --reply into --apply.
        let allowed = if typed.len() > 8 { 2 } else { 1 };
        let mut longs = Vec::from_iter(self.line.command.get_arguments().filter_map(Arg::get_long));
        let opposite = ["de", "un", "no"].iter().find_map(|negation| typed.strip_prefix(negation));
        longs.retain(|long| opposite != Some(long));

        let within = |distance| {
            Vec::from_iter(longs.iter().filter(|long| damerau_levenshtein(typed, long) <= distance))
        };
        match (1..=allowed).map(within).find(|nearest| !nearest.is_empty())?[..] {
            [long] => Some(Advice { is_spelling: true, ..self.rename(&format!("--{long}"))? }),
            _ => None,
        }
    }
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
