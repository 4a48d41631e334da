//! Tips for the name of a command: the commands of etcdctl, etcdutl and kubectl, words for a task,
//! and our own commands in the wrong place.

use std::path::Path;

use clap::{
    Error,
    error::{ContextKind, ContextValue},
};

use super::{
    super::line::{Line, commands},
    is_among, nearest_examples, remove_guesses,
};

/// What etcdsnap has for a command of another tool.
enum Counterpart {
    /// This command, with these flags, does the same with a file.
    Use(&'static str),
    /// Nothing does the same. The sentence says what to do.
    Say(&'static str),
}

use Counterpart::{Say, Use};

/// The first word, the second word, and the answer. Spaces separate alternatives, and an empty
/// second word fits any line. The first row that fits counts.
const OF_OTHER_TOOLS: &[(&str, &str, Counterpart)] = &[
    ("endpoint ep", "health", Use("doctor")),
    ("endpoint ep", "hashkv", Use("hashkv")),
    ("endpoint ep", "status", Use("info")),
    ("endpoint ep", "", Use("info")),
    ("cluster node", "health status", Use("doctor")),
    ("cluster-health", "", Use("doctor")),
    (
        "member members",
        "add promote",
        Say(
            "to add a node back to a running cluster, run `etcdsnap node rejoin` on that node. To add a new member, use `etcdctl member add`",
        ),
    ),
    (
        "member members node",
        "remove update",
        Say(
            "use etcdctl to change the members of a running cluster. If the cluster has lost quorum, start with `etcdsnap doctor`",
        ),
    ),
    ("member members node", "list ls", Use("members")),
    ("member", "", Use("members")),
    ("node", "join add", Use("node rejoin")),
    ("node", "restart", Say("run `etcdsnap node stop`, and then `etcdsnap node start`")),
    (
        "alarm alarms",
        "disarm clear",
        Say(
            "for a running cluster, use `etcdctl alarm disarm`. To clear alarms during a restore, use `etcdsnap restore BACKUP --clear-alarms`",
        ),
    ),
    ("alarm alarms", "list ls", Use("alarms")),
    ("alarm", "", Use("alarms")),
    (
        "lease leases",
        "grant revoke keep-alive",
        Say(
            "use etcdctl to manage leases in a running cluster. To list the leases in a file, use `etcdsnap leases FILE`",
        ),
    ),
    ("lease leases", "list ls timetolive", Use("leases")),
    ("lease", "", Use("leases")),
    (
        "user role",
        "add delete passwd grant-role revoke-role grant-permission revoke-permission",
        Say(
            "use etcdctl to manage users and roles in a running cluster. If the root password is lost, use `etcdsnap restore BACKUP --disable-auth`",
        ),
    ),
    ("user role users roles", "list ls", Use("auth")),
    (
        "user role users roles",
        "",
        Say("to list the users, roles and permissions in a file, use `etcdsnap auth FILE`"),
    ),
    ("auth", "status list", Use("auth")),
    (
        "auth",
        "enable disable",
        Say(
            "use etcdctl to enable or disable authentication in a running cluster. If the root password is lost, use `etcdsnap restore BACKUP --disable-auth`",
        ),
    ),
    ("auth", "can-i", Use("kube can-i")),
    (
        "put set txn edit patch",
        "",
        Say(
            "use etcdctl to write to a running cluster. To copy keys from a backup into the cluster, use `etcdsnap put-back BACKUP --prefix PREFIX --endpoints URL`",
        ),
    ),
    (
        "del delete rm",
        "",
        Say(
            "use `etcdctl del` for a running cluster. To exclude keys from a restore, use `etcdsnap restore BACKUP --drop-prefix PREFIX`. To remove old backups, use `etcdsnap prune`",
        ),
    ),
    (
        "watch",
        "",
        Say(
            "to list the changes in a file, use `etcdsnap log FILE PREFIX`. To watch a running cluster, use `etcdctl watch`",
        ),
    ),
    (
        "logs",
        "",
        Say(
            "to list the changes in a file, use `etcdsnap log FILE`. To find known errors in etcd's own log, use `etcdsnap explain LOG-FILE`",
        ),
    ),
    (
        "compaction",
        "",
        Say(
            "to write a compacted copy of a file, use `etcdsnap compact FILE OUT --compaction REVISION`. For a running cluster, use `etcdctl compaction`",
        ),
    ),
    (
        "check",
        "perf datascale",
        Say(
            "to test a running cluster, use `etcdctl check`. To benchmark backups and restores, use `etcdsnap bench FILE`",
        ),
    ),
    (
        "migrate downgrade",
        "",
        Say(
            "to convert the data for an earlier etcd release, use `etcdsnap restore DATA-DIR --for-etcd VERSION --data-dir NEW-DIR`",
        ),
    ),
    (
        "make-mirror",
        "",
        Say(
            "to copy keys from a backup into a running cluster, use `etcdsnap put-back BACKUP --prefix PREFIX --endpoints URL`",
        ),
    ),
    (
        "move-leader lock elect",
        "",
        Say("this operation requires a running cluster; use etcdctl instead"),
    ),
    ("forget cleanup rotate", "", Use("prune --dry-run")),
    (
        "init unlock",
        "",
        Say(
            "backups are ordinary files, so there is no repository to initialise. Create a backup with `etcdsnap save DATA-DIR backup.db`",
        ),
    ),
    (
        "mount browse",
        "",
        Say(
            "to list the keys in a backup, use `etcdsnap keys FILE`. To read the backup with etcdctl, use `etcdsnap serve FILE`",
        ),
    ),
    (
        "copy cp",
        "",
        Say(
            "a backup is an ordinary file, so use cp. To compress or encrypt the copy, use `etcdsnap convert FILE OUT`",
        ),
    ),
    ("count", "", Use("keys --count-only")),
    ("compare", "", Use("diff")),
    ("list-bucket", "", Use("buckets")),
    (
        "iterate-bucket",
        "",
        Say("use `etcdsnap keys`, `members`, `leases`, `auth` or `alarms` followed by a file name"),
    ),
    ("hash", "", Use("hashkv")),
    ("stats size du", "", Use("top")),
    ("cat read", "", Use("get")),
    ("wal", "dump list ls show", Use("wal")),
    ("keys", "list ls", Use("keys")),
    ("list", "keys", Use("keys")),
    ("list", "members", Use("members")),
    ("list", "backups snapshots", Use("list")),
    ("backups snapshots", "", Use("list")),
    ("backup snapshot", "create take", Use("save")),
    ("backup snapshot", "check validate", Use("verify")),
    ("backup snapshot", "ls", Use("list")),
    (
        "backup snapshot",
        "delete rm remove",
        Say("to remove old backups, use `etcdsnap prune DIR --keep-last N --dry-run`"),
    ),
    (
        "etcdctl etcdutl etcdsnap bbolt",
        "",
        Say("remove it, because the command must directly follow `etcdsnap`"),
    ),
    ("kube", "auth", Use("kube can-i")),
    ("kube", "describe", Use("kube get -o yaml")),
    ("kube", "list ls show", Use("kube get")),
    ("kube", "api-resources", Use("kube top")),
    ("kube", "events", Say("use `etcdsnap kube get FILE events -n NAMESPACE`")),
    (
        "kube",
        "logs log exec",
        Say(
            "etcd does not store containers or their logs; use kubectl instead. To see how an object changed, use `etcdsnap kube history FILE TYPE/NAME`",
        ),
    ),
    (
        "kube",
        "restore recover undelete apply create",
        Say(
            "print the objects with `etcdsnap kube get FILE TYPE/NAME --clean` or `etcdsnap kube deleted FILE --clean`, and pass them to `kubectl apply`",
        ),
    ),
    (
        "kube",
        "delete edit patch scale rollout",
        Say(
            "use kubectl for a running cluster. To change the objects in a copy of a backup, use `etcdsnap kube up FILE --scratch --save OUT`",
        ),
    ),
];

/// Words that people type for a task, and the commands that do it. clap only suggests commands with
/// a similar spelling. The words are not aliases, so each of them can still become a command.
const TASKS: &[(&[&str], &[&str])] = &[
    (&["backup", "create"], &["save", "export"]),
    (&["dump"], &["save", "get", "export"]),
    (&["export"], &["save", "get", "kube"]),
    (&["extract", "unpack", "untar", "unzip"], &["restore", "convert", "get", "export"]),
    (&["checkout", "reset", "revert", "rewind", "apply"], &["restore", "put-back"]),
    (&["clone", "sync", "upload", "push"], &["save", "archive"]),
    (&["rebuild", "replay", "merge"], &["recover"]),
    (&["gc", "vacuum", "clean", "purge", "expire"], &["compact", "prune"]),
    (&["blame", "changes", "tail", "events"], &["history", "log"]),
    (&["forensics", "incident", "investigate", "timeline"], &["what-happened"]),
    (&["tree", "head", "contents", "view", "open"], &["keys", "get"]),
    (&["analyze", "analyse", "usage", "summary"], &["info", "top", "report"]),
    (&["anonymize", "sanitize", "mask"], &["redact"]),
    (&["repair", "fix", "rescue"], &["doctor", "recover", "salvage"]),
    (&["diagnose", "health"], &["doctor"]),
    (&["validate", "fsck", "test"], &["verify"]),
    (&["import", "load", "rollback"], &["restore"]),
    (&["undelete", "undo"], &["put-back", "carve", "deleted"]),
    (&["defragment", "shrink"], &["defrag", "compact"]),
    (&["compress", "decompress", "encrypt", "decrypt", "gzip", "zip"], &["convert"]),
    (&["inspect", "describe", "show"], &["info", "get"]),
    (&["grep", "search"], &["find"]),
    (&["ls"], &["keys", "list"]),
    (&["k8s", "kubectl", "kubernetes"], &["kube"]),
];

/// The commands to describe if none is similar to an unknown one.
const COMMON: [&str; 6] = ["doctor", "save", "verify", "restore", "keys", "get"];

/// Finds a command of etcdctl, etcdutl or kubectl.
pub(super) fn of_other_tool(line: &Line<'_>) -> Option<String> {
    let operands = line.operands().into_iter().map(|(_, word)| word);
    let mut words = line.names.iter().map(String::as_str).chain(operands);
    let first = words.next()?;
    // A file may have the name of a subcommand.
    let second =
        words.next().filter(|word| line.command.has_subcommands() || !Path::new(word).exists());
    let (_, seconds, counterpart) = OF_OTHER_TOOLS.iter().find(|(firsts, seconds, _)| {
        is_among(first, firsts)
            && (seconds.is_empty() || second.is_some_and(|word| is_among(word, seconds)))
    })?;

    let name = match second {
        Some(second) if !seconds.is_empty() => format!("{first} {second}"),
        _ => first.to_owned(),
    };
    Some(match counterpart {
        Use(ours) => format!("etcdsnap has no command '{name}': use `etcdsnap {ours}`"),
        Say(advice) => format!("etcdsnap has no command '{name}': {advice}"),
    })
}

/// Returns the tips for the unknown subcommand of `error`, and replaces clap's similar names with
/// better ones.
pub(super) fn unknown(error: &mut Error, line: &Line<'_>) -> Vec<String> {
    let word = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let word = word.unwrap_or_default();
    let for_task = for_task(line, &word.to_lowercase());
    if !for_task.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(for_task));
    } else if let Some(tip) = misplaced(line, &word) {
        remove_guesses(error, line);
        return vec![tip];
    }

    let names = match error.get(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::Strings(names)) if !names.is_empty() => names.clone(),
        _ => Vec::from(COMMON.map(str::to_owned)),
    };
    let overview =
        "`etcdsnap -h` lists the main commands, and `etcdsnap --help` lists all commands";
    names.iter().filter_map(|name| describe(line, name)).chain([overview.to_owned()]).collect()
}

/// Returns the commands that do the task `word` and can take its place in `line`.
fn for_task(line: &Line<'_>, word: &str) -> Vec<String> {
    let rows = TASKS.iter().filter(|(words, _)| words.contains(&word));
    let names = rows.flat_map(|(_, names)| names.iter().copied());
    names.filter(|name| line.command.find_subcommand(name).is_some()).map(str::to_owned).collect()
}

/// Returns the tip if `word` is a command on another level, such as `deleted` without `kube`, or
/// the path of an input.
fn misplaced(line: &Line<'_>, word: &str) -> Option<String> {
    let all_commands = commands(line.program);
    if let Some((ours, _)) = all_commands.iter().find(|(_, command)| command.get_name() == word) {
        return Some(format!("use `etcdsnap {ours}`"));
    }
    word.contains(['/', '.'])
        .then(|| "the command and subcommand must come before the file or data dir".to_owned())
}

/// Describes the subcommand `name` of the command in `line`, with an example.
fn describe(line: &Line<'_>, name: &str) -> Option<String> {
    let command = line.command.find_subcommand(name)?;
    let about = command.get_about()?;
    Some(match nearest_examples(&Line { command, ..line.clone() }).first() {
        Some(example) => format!("{name}: {about}\n       example: {example}"),
        None => format!("{name}: {about}"),
    })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::{super::super::Arguments, *};

    #[test]
    fn every_command_that_an_answer_names_exists_with_its_flags() {
        let mut program = Arguments::command();
        program.build();
        for (_, _, counterpart) in OF_OTHER_TOOLS {
            let named = match counterpart {
                Use(ours) => vec![*ours],
                Say(text) => {
                    text.split('`').filter_map(|it| it.strip_prefix("etcdsnap ")).collect()
                }
            };
            for ours in named.iter().filter(|it| {
                cfg!(feature = "serve") || !(it.contains(" up ") || it.starts_with("serve "))
            }) {
                let line = Line::new(&program, ours.split(' ').map(str::to_owned).collect());
                let has_flags = line.split().0.iter().all(|flag| line.flag(&flag.name).is_some());
                assert!(has_flags && !line.command.has_subcommands(), "{ours}");
            }
        }
    }

    #[test]
    fn every_suggestion_is_a_command() {
        let program = Arguments::command();
        for name in TASKS.iter().flat_map(|(_, commands)| *commands) {
            let mut parents = program.get_subcommands().chain([&program]);
            assert!(parents.any(|parent| parent.find_subcommand(name).is_some()), "{name}");
        }
    }
}
