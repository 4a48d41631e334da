//! Guards against modules that depend on each other in a circle, and against file formats in commands that should
//! only call the engine. Also guards against decisions that depend on the wording of a message.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use crate::support::paths::{modules_used, rooms_used, sources};

const ARCHITECTURE: &str = include_str!("../../../../engine/ARCHITECTURE.md");
const HEADER: &str = "| module of the program | may use |";

/// Parses the table that begins with `header`. Returns each module and the modules that it may use, in the order of
/// the rows.
fn table(text: &str, header: &str) -> Vec<(String, BTreeSet<String>)> {
    let mut rows = Vec::new();
    let lines = text.lines().skip_while(|line| !line.starts_with(header)).skip(2);
    for line in lines.take_while(|line| line.starts_with('|')) {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let used: BTreeSet<String> =
            words(cells[2]).into_iter().filter(|word| word != "nothing").collect();
        rows.extend(words(cells[1]).into_iter().map(|room| (room, used.clone())));
    }
    rows
}

fn words(cell: &str) -> Vec<String> {
    cell.split(',').map(|word| word.trim().trim_matches('`').to_owned()).collect()
}

/// Modules of the engine that know file formats.
const FORMATS: [&str; 4] = ["bolt", "replay", "schema", "wal"];
/// Commands that show file formats.
const SHOW_FORMATS: [&str; 4] = ["buckets", "page", "pages", "wal"];

/// Returns the command that a module belongs to, or its top-level module.
fn owner(module: &[String]) -> &str {
    match module {
        [top, command, ..] if top == "commands" => command,
        [top, ..] => top,
        [] => unreachable!("a file has a module"),
    }
}

#[test]
fn every_module_uses_only_modules_above_it_in_the_table() {
    let table = table(ARCHITECTURE, HEADER);
    let named: BTreeSet<_> = table.iter().map(|(module, _)| module.clone()).collect();
    let exist: BTreeSet<_> = sources().into_iter().map(|(module, _)| module[0].clone()).collect();
    assert_eq!(named, exist);
    let mut above = BTreeSet::new();
    for (module, allowed) in &table {
        assert!(allowed.is_subset(&above), "{module} may use {allowed:?}, of {above:?} above it");
        above.insert(module.clone());
    }
    let table: BTreeMap<_, _> = table.into_iter().collect();
    for (module, path) in sources() {
        let mut used = rooms_used(&fs::read_to_string(&path).unwrap(), module.len());
        used.remove(&module[0]);
        let wrong: Vec<_> = used.difference(&table[&module[0]]).collect();
        assert!(wrong.is_empty(), "{} uses {wrong:?}", path.display());
    }
}

#[test]
fn commands_have_no_circular_dependencies() {
    let mut uses: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (module, path) in sources() {
        if module[0] == "commands" && module.len() > 1 {
            // Relative to `commands`, whose root a chain of `super::` reaches one step earlier.
            let used = rooms_used(&fs::read_to_string(path).unwrap(), module.len() - 1);
            uses.entry(module[1].clone()).or_default().extend(used);
        }
    }
    for (command, used) in &mut uses {
        used.remove(command);
    }
    // Remove commands that use none of the remaining ones, until only a circle is left.
    while let Some(free) = uses
        .iter()
        .find(|(_, used)| !used.iter().any(|used| uses.contains_key(used)))
        .map(|(command, _)| command.clone())
    {
        uses.remove(&free);
    }
    assert!(uses.is_empty(), "in a circle, or using one: {:?}", uses.keys());
}

#[test]
fn only_commands_that_show_file_formats_use_them() {
    let mut found = BTreeSet::new();
    for (module, path) in sources() {
        let used = modules_used(&fs::read_to_string(path).unwrap(), "etcdsnap_engine");
        if FORMATS.iter().any(|format| used.contains(*format)) {
            found.insert(owner(&module).to_owned());
        }
    }
    found.retain(|module| !SHOW_FORMATS.contains(&module.as_str()));
    assert!(found.is_empty(), "{found:?} use the formats of the engine");
}

#[test]
fn no_decision_reads_the_text_of_a_message() {
    /// Modules that recognise the messages of etcd and of the kubelet.
    const READ_OTHER_PROGRAMS: [&str; 3] =
        ["live::client", "node::observe", "node::observe::faults"];
    let texts = ["message", "reason", "sentence", "summary", "why", "problem", "error.to_string()"];
    let methods =
        ["contains(", "starts_with(", "ends_with(", "split", "strip_", "trim_start_matches("];
    for (module, path) in sources() {
        let name = module.join("::");
        if READ_OTHER_PROGRAMS.contains(&name.as_str()) || name.contains("tests") {
            continue;
        }
        let source = fs::read_to_string(path).unwrap();
        let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let code = String::from_iter(code.split_whitespace());
        for text in texts {
            for method in methods {
                assert!(!code.contains(&format!("{text}.{method}")), "{name} has {text}.{method}");
            }
        }
    }
}

#[test]
fn only_one_module_reads_the_verbose_flag() {
    let mut readers = Vec::new();
    for (module, path) in sources() {
        if fs::read_to_string(path).unwrap().contains("global.verbose") {
            readers.push(module.join("::"));
        }
    }
    assert_eq!(readers, ["commands::run"], "all other modules call `output::is_verbose`");
}
