//! Guards against modules that use others above them. Otherwise no module could be understood alone.
//!
//! Compares the source code with the picture of the layers in `ARCHITECTURE.md`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use crate::paths::{modules_used, rooms_used, sources};

const ARCHITECTURE: &str = include_str!("../../ARCHITECTURE.md");
/// Modules that only exist for the unit tests, all of which may use them.
const TEST_SUPPORT: [&str; 2] = ["cpu_time", "sweep"];

/// The folders in the picture, the lowest first, each with its modules. One without modules is a module itself.
fn folders() -> Vec<(String, Vec<String>)> {
    let picture = ARCHITECTURE.lines().skip_while(|line| *line != "engine/src/").skip(1);
    let rows = picture.take_while(|line| *line != "```").map(|line| {
        let mut words = line.split('#').next().unwrap().split_whitespace();
        let folder = words.next().unwrap().trim_end_matches('/').trim_end_matches(".rs");
        (folder.to_owned(), words.map(str::to_owned).collect())
    });
    rows.collect()
}

#[test]
fn the_picture_has_every_folder_and_module_and_no_folder_uses_a_later_one() {
    let folders = folders();
    let pairs = folders.iter().flat_map(|(folder, modules)| {
        modules.iter().map(move |module| format!("{folder}/{module}")).chain([folder.clone()])
    });
    let mut exist = BTreeSet::new();
    for (module, path) in sources() {
        let at = folders
            .iter()
            .position(|(folder, _)| *folder == module[0])
            .expect("a folder of the picture");
        exist.insert(
            module[..module.len().min(if folders[at].1.is_empty() { 1 } else { 2 })].join("/"),
        );
        for used in rooms_used(&fs::read_to_string(&path).unwrap(), module.len()) {
            assert!(
                TEST_SUPPORT.contains(&used.as_str())
                    || folders[..=at].iter().any(|(folder, _)| *folder == used),
                "{} uses {used}",
                path.display()
            );
        }
    }
    assert_eq!(pairs.collect::<BTreeSet<_>>(), exist);
}

/// The names that `jobs` imports from its folders, each with that folder. Without them, a folder could reach a later one
/// as `jobs::doctor`.
fn reexports_of_jobs() -> Vec<(String, String)> {
    let lines = include_str!("../../src/jobs/mod.rs").lines();
    let code = String::from_iter(lines.filter(|line| !line.starts_with("//")));
    let mut found = Vec::new();
    for statement in code.split(';') {
        let Some((folder, names)) =
            statement.split_once("use ").and_then(|it| it.1.split_once("::"))
        else {
            continue;
        };
        let names = names.split(|c: char| !c.is_alphanumeric() && c != '_');
        found.extend(names.map(|name| (name.to_owned(), folder.to_owned())));
    }
    found
}

#[test]
fn a_reexport_counts_as_a_use_of_its_folder() {
    let module = ["jobs", "reading", "ask"].map(str::to_owned);
    let used = |code| Vec::from_iter(used_by(code, &module));
    assert_eq!(
        used("use crate::jobs::{Input, doctor::Task};"),
        ["jobs::reading", "jobs::recovery"]
    );
    assert_eq!(used("use super::super::what_happened::Event;"), ["jobs::forensics"]);
}

/// The modules of the picture that `code` uses. The code is in the file of `module`.
fn used_by(code: &str, module: &[String]) -> BTreeSet<String> {
    let mut used = BTreeSet::new();
    for (folder, modules) in folders() {
        let mut named = modules_used(code, &folder);
        if folder == module[0] {
            // Paths with `super` reach the modules of the same layer. Those from the root name layers.
            named.extend(&rooms_used(code, module.len() - 1) - &rooms_used(code, module.len()));
        }
        if folder == "jobs" {
            let homes = reexports_of_jobs().into_iter().filter(|(name, _)| named.contains(name));
            named.extend(Vec::from_iter(homes.map(|(_, home)| home)));
        }
        used.extend(
            modules.iter().filter(|it| named.contains(*it)).map(|it| format!("{folder}::{it}")),
        );
    }
    used
}

#[test]
#[ignore = "slow: runs in the gate"]
fn no_module_uses_a_later_one_of_its_layer() {
    let folders = BTreeMap::from_iter(folders());
    for (module, path) in sources().into_iter().filter(|(module, _)| module.len() > 1) {
        let used = used_by(&fs::read_to_string(&path).unwrap(), &module);
        let layer = &module[0];
        let mut later = folders[layer].iter().skip_while(|it| **it != module[1]).skip(1);
        let wrong = later.find(|it| used.contains(&format!("{layer}::{it}")));
        assert_eq!(wrong, None, "{}", path.display());
    }
}

/// The modules of the picture that the files below `prefix` use.
fn used_below(prefix: &str) -> BTreeSet<String> {
    let sources = sources().into_iter().filter(|(module, _)| module.join("::").starts_with(prefix));
    sources
        .flat_map(|(module, path)| used_by(&fs::read_to_string(path).unwrap(), &module))
        .collect()
}

#[test]
fn the_kubernetes_layer_knows_nothing_about_etcd() {
    let mut used = used_below("kubernetes");
    used.retain(|it| !it.starts_with("base::") && !it.starts_with("kubernetes::"));
    assert_eq!(Vec::from_iter(used), ["formats::magic", "formats::protobuf"]);
}

#[test]
fn the_ledger_uses_none_of_the_code_that_it_checks() {
    let used = used_below("recovery::ledger");
    assert!(used.contains("formats::wal"));
    for checked in ["replay", "clock", "wal_changes", "salvage", "join", "diagnose"] {
        assert!(!used.iter().any(|it| it.ends_with(&format!("::{checked}"))), "{checked}");
    }
}

/// The code of the modules whose paths begin with `prefix`, without their unit tests.
fn code_below(prefix: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (module, path) in sources() {
        let name = module.join("::");
        if name.starts_with(prefix) && !module.contains(&"tests".to_owned()) {
            let code = fs::read_to_string(&path).unwrap();
            found.push((name, code.split("#[cfg(test)]\nmod ").next().unwrap().to_owned()));
        }
    }
    assert!(!found.is_empty(), "no module begins with {prefix}");
    found
}

#[test]
fn code_that_decides_does_not_use_code_that_words() {
    for (folder, allowed) in [("comparison", &[][..]), ("choice", &["comparison"])] {
        for (name, code) in code_below(&format!("recovery::diagnose::cluster::{folder}")) {
            let mut used = modules_used(&code, "cluster");
            used.retain(|used| !allowed.contains(&used.as_str()));
            assert!(used.is_empty() && !code.contains("super::super"), "{name} uses {used:?}");
        }
    }
    // Only a line may ask for its sentence.
    for (name, code) in code_below("recovery::ledger::") {
        assert!(name.ends_with("::line") || !code.contains("sentences::"), "{name}");
    }
}

#[test]
fn no_decision_of_a_recovery_reads_the_text_of_a_message() {
    let texts = [".reason", ".message", ".summary", ".why"];
    let tests = [" ==", " !=", ".contains(", ".starts_with(", ".ends_with("];
    let jobs = ["backup_folder", "several_inputs", "recover", "doctor"];
    let mut modules = [code_below("recovery::ledger"), code_below("recovery::diagnose")].concat();
    modules.extend(jobs.iter().flat_map(|job| code_below(&format!("jobs::recovery::{job}"))));
    for (name, code) in modules {
        for (text, test) in texts.iter().flat_map(|text| tests.map(|test| (text, test))) {
            assert!(!code.contains(&format!("{text}{test}")), "{name} has {text}{test}");
        }
    }
}

/// Modules whose texts may contain flags of other programs, such as etcd.
const WITH_FLAGS: [&str; 21] = [
    "backup::node_files::files",
    "backup::node_files::settings",
    "datadir::foreign",
    "diagnose::cluster::advice::cluster_findings",
    "diagnose::cluster::advice::distribution_steps",
    "diagnose::cluster::advice::etcdctl",
    "diagnose::cluster::advice::input_findings",
    "diagnose::cluster::advice::node_commands",
    "diagnose::cluster::advice::nospace_steps",
    "diagnose::cluster::advice::rejoin_steps",
    "diagnose::cluster::advice::replace_steps",
    "diagnose::cluster::advice::returning_member",
    "diagnose::cluster::advice::start_steps",
    "diagnose::cluster::advice::wal_dir_steps",
    "diagnose::cluster::tests",
    "diagnose::server_start",
    "recovery::doctor_launch",
    "recovery::node",
    "recovery::restore_nodes",
    "manifest",
    "start_command::line",
];

#[test]
fn no_message_names_a_flag_or_command_of_the_program() {
    let mut wrong = Vec::new();
    for (module, path) in sources() {
        let module = module[1..].join("::");
        if WITH_FLAGS.iter().any(|allowed| module.starts_with(allowed)) {
            continue;
        }
        let code = fs::read_to_string(&path).unwrap();
        let code = code.split("#[cfg(test)]").next().unwrap();
        let lines = code.lines().map(str::trim).filter(|line| !line.starts_with("//"));
        for line in lines {
            let flag = line.match_indices("--").any(|(at, dashes)| {
                let next = line[at + dashes.len()..].chars().next();
                next.is_some_and(|next| next.is_ascii_lowercase())
            });
            if flag || line.contains("`etcdsnap ") {
                wrong.push(format!("{}: {line}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "use a `Hint` or an `Action` instead:\n{}", wrong.join("\n"));
}
