//! Guards against dependencies that nothing uses, or that need a newer compiler than we promise. `.ci/deny` checks their licences.

use std::{collections::BTreeSet, fs, path::Path};

use serde_json::Value;

use crate::support::program::guarded_command;

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

fn packages() -> Vec<Value> {
    let mut cargo = guarded_command(env!("CARGO"));
    cargo
        .args(["metadata", "--format-version", "1", "--locked", "--all-features"])
        .current_dir(root());
    let output = cargo.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

fn version(text: &str) -> Vec<u64> {
    text.split('.').map(|part| part.parse().unwrap()).collect()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn no_dependency_needs_a_newer_compiler() {
    let packages = packages();
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let promised = manifest.lines().find_map(|line| line.strip_prefix("rust-version = ")).unwrap();
    let promised = version(promised.trim_matches('"'));
    for package in &packages {
        let name = package["name"].as_str().unwrap();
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
fn every_dependency_is_used() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let (_, dependencies) = manifest.split_once("[workspace.dependencies]\n").unwrap();
    let (dependencies, _) = dependencies.split_once("\n[").unwrap();
    let lines = dependencies.lines().filter(|line| !line.starts_with('#'));
    let names = BTreeSet::from_iter(lines.filter_map(|line| Some(line.split_once(" = ")?.0)));
    assert!(names.contains("clap"));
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
