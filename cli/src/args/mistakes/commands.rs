//! Mistakes in the name of the command: the commands of etcdctl, etcdutl and kubectl, and our own ones in the wrong place.

use std::path::Path;

use super::{
    super::line::{Line, commands},
    Advice, is_among,
    operands::{is_input, likeness},
};

/// What etcdsnap has for a command of another tool.
enum Here {
    /// This command, with these flags, does the same with a file.
    Use(&'static str),
    /// Nothing does the same. The sentence says what to do.
    Say(&'static str),
}

use Here::{Say, Use};

/// The first word, the second word, and the answer. Spaces separate alternatives, and an empty second word fits any line.
/// The first row that fits counts.
const OF_OTHER_TOOLS: &[(&str, &str, Here)] = &[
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

/// Common resources, in the spellings that kubectl accepts, without the final `s`.
const RESOURCES: &str = "pod po deployment deploy service svc secret configmap cm namespace ns node statefulset sts daemonset ds replicaset job \
    cronjob ingress ingresse pv pvc event crd serviceaccount all";

/// Finds a command of etcdctl, etcdutl or kubectl.
pub(super) fn of_other_tool(line: &Line<'_>) -> Option<Advice> {
    let words = line.words();
    let operands = line.operands().into_iter().map(|(at, _)| at + line.names.len());
    let mut places = (0..line.names.len()).chain(operands);
    let (first, second) = (places.next()?, places.next());
    // A file may have the name of a subcommand.
    let is_name = |at: &usize| line.command.has_subcommands() || !Path::new(&words[*at]).exists();
    let second = second.filter(is_name);
    let (_, seconds, here) = OF_OTHER_TOOLS.iter().find(|(firsts, seconds, _)| {
        is_among(&words[first], firsts)
            && (seconds.is_empty() || second.is_some_and(|at| is_among(&words[at], seconds)))
    })?;
    let typed = Vec::from_iter([first].into_iter().chain(second.filter(|_| !seconds.is_empty())));
    let name = Vec::from_iter(typed.iter().map(|at| words[*at].as_str())).join(" ");
    let lead = format!("etcdsnap has no command '{name}'");
    let ours = match here {
        Say(sentence) => return Some(Advice::new(format!("{lead}: {sentence}"))),
        Use(ours) => ours,
    };
    let others = words.iter().enumerate().filter(|(at, _)| !typed.contains(at)).map(|(_, it)| it);
    let added =
        ours.split(' ').filter(|word| !word.starts_with("--") || line.given(&[word]).is_none());
    let corrected = added.map(str::to_owned).chain(others.cloned());
    let corrected = Line::new(line.program, corrected.collect());
    let advice = Advice::new(format!("{lead}: use `etcdsnap {ours}`"));
    Some(match corrected.operands().is_empty() && corrected.given(&["--data-dir"]).is_none() {
        true => advice.with_examples_of(&corrected),
        false => advice.corrected(corrected.words()),
    })
}

/// Finds a flag in the place of the command.
pub(super) fn as_flag(line: &Line<'_>) -> Option<Advice> {
    let first = line.rest.first().filter(|it| line.names.is_empty() && line.flag(it).is_none())?;
    let is_command = |word: &str| line.program.find_subcommand(word).is_some();
    if line.rest.iter().any(|word| is_command(word)) {
        return None;
    }
    let name = first.trim_start_matches('-').to_lowercase();
    let advice = Advice::new(format!("etcdsnap has no command '{first}': use `etcdsnap {name}`"));
    is_command(&name).then(|| advice.respelt(line.replaced(0..1, &[&name])))
}

/// Finds a question about Kubernetes objects in a command that reads etcd's keys.
pub(super) fn for_kubernetes(line: &Line<'_>) -> Option<Advice> {
    let name = line.name();
    let has_resource = line.operands().iter().take(2).any(|(_, word)| is_resource(word));
    // A number after -n is a count, as in `head -n 5`.
    let has_flag =
        line.given(&["-n", "--namespace", "-A", "--all-namespaces"]).is_some_and(|flag| {
            flag.name != "-n" || flag.value.is_none_or(|it| it.parse::<u64>().is_err())
        });
    let has_yaml = line
        .given(&["-o", "--output"])
        .is_some_and(|flag| flag.value.is_some_and(|format| is_among(&format, "yaml wide")));
    let is_meant = match name.as_str() {
        "get" | "history" => {
            has_flag
                || (has_resource
                    && (has_yaml || line.operands().len() > 2 || !starts_with_input(line)))
        }
        "top" | "diff" | "check" => has_flag,
        _ => false,
    };
    is_meant.then(|| {
        let sentence = format!(
            "`etcdsnap {name}` operates on etcd keys. For Kubernetes objects, use `etcdsnap kube {name}`"
        );
        Advice::new(sentence).corrected([vec!["kube".to_owned()], line.words()].concat())
    })
}

fn is_resource(word: &str) -> bool {
    let kind = word.split(['/', '.']).next().unwrap_or_default();
    let is_known = is_among(kind, RESOURCES) || is_among(kind.trim_end_matches('s'), RESOURCES);
    is_known && likeness(word) == 0
}

fn starts_with_input(line: &Line<'_>) -> bool {
    line.operands().first().is_some_and(|(_, first)| likeness(first) > 0)
}

/// Finds one of our commands that has a word too many or too few before it.
pub(super) fn misplaced(line: &Line<'_>) -> Option<Advice> {
    let operands = line.operands();
    let &(at, word) = operands.first()?;
    let second = operands.get(1).map(|(_, second)| *second);
    let is_command = |word: &str| word != "help" && line.program.find_subcommand(word).is_some();
    let with = |names: &str, dropped: usize| {
        let mut rest = line.rest.clone();
        rest.remove(dropped);
        Vec::from_iter(names.split_whitespace().map(str::to_owned).chain(rest))
    };
    let use_ours = |typed: &str, ours: &str| {
        Advice::new(format!("etcdsnap has no command '{typed}': use `etcdsnap {ours}`"))
    };
    if !line.names.is_empty() {
        let typed = format!("{} {word}", line.name());
        return match (line.name().as_str(), word, second) {
            ("kube", "auth", Some("can-i")) => {
                Some(use_ours("kube auth can-i", "kube can-i").corrected(with("kube", at)))
            }
            (parent, _, Some(inner))
                if is_input(word) && line.command.find_subcommand(inner).is_some() =>
            {
                let sentence = "the command and subcommand must come before the file or data dir";
                Some(
                    Advice::new(sentence)
                        .corrected(with(&format!("{parent} {inner}"), operands[1].0)),
                )
            }
            ("kube", ..)
                if operands.iter().take(2).any(|(_, it)| is_resource(it))
                    && (is_resource(word) || is_input(word)) =>
            {
                let advice = Advice::new("to list Kubernetes objects, use `etcdsnap kube get`");
                Some(advice.corrected(line.replaced(0..0, &["get"])))
            }
            _ => is_command(word).then(|| use_ours(&typed, word).corrected(with(word, at))),
        };
    }
    match (word, second) {
        ("etcdctl" | "etcdutl" | "etcdsnap" | "bbolt", Some(_)) => {
            let sentence = format!("remove '{word}': the command must directly follow `etcdsnap`");
            return Some(Advice::new(sentence).corrected(with("", at)));
        }
        ("kubectl" | "k8s" | "kubernetes" | "k", Some(_)) => {
            return Some(use_ours(word, "kube").corrected(with("kube", at)));
        }
        ("describe", Some(second)) if likeness(second) == 0 => {
            let ours = "kube get -o yaml";
            return Some(use_ours(word, ours).corrected(with(ours, at)));
        }
        ("backup" | "db" | "cluster", Some(second)) if is_command(second) && !is_input(second) => {
            return Some(use_ours(&format!("{word} {second}"), second).corrected(with("", at)));
        }
        _ => {}
    }
    let all = commands(line.program);
    if let Some((ours, _)) = all.iter().find(|(_, it)| it.get_name() == word && word != "export") {
        return Some(use_ours(word, ours).corrected(with(ours, at)));
    }
    // A directory may have a name such as `backup`, which is a better guess for the command.
    let is_path = is_input(word) || (likeness(word) > 0 && word.contains(['/', '.']));
    let advice =
        is_path.then(|| Advice::new("the command must come before the file or data dir"))?;
    Some(match operands.get(1).filter(|(_, second)| is_command(second)) {
        Some(&(at, command)) => {
            let mut corrected = with(command, at);
            // The command may have a subcommand, which also comes before the file.
            if let Some(inner) = operands.get(2).map(|(_, inner)| *inner)
                && all.iter().any(|(name, _)| *name == format!("{command} {inner}"))
                && let Some(place) = corrected.iter().position(|word| word == inner)
            {
                corrected[1..=place].rotate_right(1);
            }
            advice.corrected(corrected)
        }
        None => {
            let examples =
                ["info backup.db", "keys backup.db", "verify backup.db", "doctor /var/lib/etcd"];
            let advice = Advice::new("no command was specified before the file or data dir");
            Advice { examples: examples.map(|it| format!("etcdsnap {it}")).into(), ..advice }
        }
    })
}

/// Finds `-v` without a command.
pub(super) fn version(line: &Line<'_>) -> Option<Advice> {
    (line.words() == ["-v"])
        .then(|| Advice::new("-v means --verbose: to print the version, use `etcdsnap --version`"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::{super::super::Arguments, *};

    #[test]
    fn every_command_that_an_answer_names_exists_with_its_flags() {
        let mut program = Arguments::command();
        program.build();
        for (_, _, here) in OF_OTHER_TOOLS {
            let named = match here {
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
}
