//! Checks the dependencies. Guards against incompatible licences, unknown sources, and crates that need a newer
//! compiler than we promise.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use serde_json::Value;

/// Licences that are compatible with Apache-2.0. For `OR`, one of them is sufficient; for `AND`, all are needed.
const LICENCES: [&str; 11] = [
    "Apache-2.0",
    "Apache-2.0 WITH LLVM-exception",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "BlueOak-1.0.0",
    "ISC",
    "MIT",
    "Unicode-3.0",
    "Unlicense",
    "Zlib",
    "bzip2-1.0.6",
];

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

fn packages() -> Vec<Value> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--format-version", "1", "--locked"]).current_dir(root());
    let output = cargo.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

fn is_accepted(licence: &str) -> bool {
    let licence = licence.replace(" / ", "/").replace('/', " OR ");
    let part = |part: &str| part.trim_matches(['(', ')', ' ']).to_owned();
    let one = |choice: &str| choice.split(" OR ").any(|one| LICENCES.contains(&part(one).as_str()));
    licence.split(" AND ").all(one)
}

fn version(text: &str) -> Vec<u64> {
    text.split('.').map(|part| part.parse().unwrap()).collect()
}

#[test]
fn dependencies_have_allowed_licences_sources_and_compilers() {
    let packages = packages();
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let promised = manifest.lines().find_map(|line| line.strip_prefix("rust-version = ")).unwrap();
    let promised = version(promised.trim_matches('"'));
    for package in &packages {
        let name = package["name"].as_str().unwrap();
        let licence = package["license"].as_str().unwrap_or_default();
        assert!(is_accepted(licence), "{name}: licence {licence:?}");
        let source = package["source"].as_str();
        let own = name.starts_with("etcdsnap");
        let registry = "registry+https://github.com/rust-lang/crates.io-index";
        assert!(own || source == Some(registry), "{name}: {source:?}");
        if let Some(needed) = package["rust_version"].as_str() {
            assert!(
                version(needed) <= [&promised[..], &[0]].concat(),
                "{name} needs Rust {needed}"
            );
        }
    }
    assert!(packages.len() > 50);
}

#[test]
fn every_dependency_has_its_reason_and_is_used() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let (_, dependencies) = manifest.split_once("[workspace.dependencies]\n").unwrap();
    let (dependencies, _) = dependencies.split_once("\n[").unwrap();
    let (mut before, mut names) = ("", BTreeSet::new());
    for line in dependencies.lines().filter(|line| !line.is_empty()) {
        if let Some((name, _)) = line.split_once(" = ").filter(|_| !line.starts_with('#')) {
            let reason =
                before.starts_with('#') || matches!(name, "etcdsnap-engine" | "serde_json");
            assert!(reason, "{name} has no reason");
            names.insert(name.to_owned());
        }
        before = line;
    }
    let manifests = ["engine", "cli", "benches"]
        .map(|room| fs::read_to_string(root().join(room).join("Cargo.toml")).unwrap());
    for name in names {
        let uses = |manifest: &String| {
            manifest.lines().any(|line| {
                line.starts_with(&format!("{name}.workspace"))
                    || line.starts_with(&format!("{name} = "))
            })
        };
        assert!(manifests.iter().any(uses), "nothing uses {name}");
    }
}
