//! Compares the catalogue of findings with the source code: every code must be used, and only the engine may create
//! findings.

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

use etcdsnap_engine::finding::{Area, Code};

/// Returns the Rust files in `directory` with their text, without their unit tests.
fn sources(directory: &Path) -> Vec<(PathBuf, String)> {
    let mut pending = vec![directory.to_path_buf()];
    let mut found = Vec::new();
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                pending.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = fs::read_to_string(&path).unwrap();
                let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
                found.push((path, code.to_owned()));
            }
        }
    }
    found
}

/// Returns whether `text` uses the variant as a value, and not only in a comparison or a pattern.
fn makes(text: &str, variant: &str) -> bool {
    let wanted = format!("Code::{variant}");
    text.match_indices(&wanted).any(|(at, _)| {
        let (before, after) = (text[..at].trim_end(), &text[at + wanted.len()..]);
        let whole = !after.starts_with(|next: char| next.is_alphanumeric());
        let compared = ["==", "!=", "["].iter().any(|sign| before.ends_with(sign));
        let pattern = ["=>", "|", "if"].iter().any(|sign| after.trim_start().starts_with(sign));
        whole && !compared && !pattern
    })
}

#[test]
fn every_code_is_used_by_some_module() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let modules: Vec<(PathBuf, String)> = sources(&root)
        .into_iter()
        .filter(|(path, _)| !path.starts_with(root.join("base/finding")))
        .collect();
    for code in Code::ALL.iter().filter(|code| **code != Code::Unreadable) {
        let variant = format!("{code:?}");
        assert!(modules.iter().any(|(_, text)| makes(text, &variant)), "no module finds {code}");
    }
    // This code has its own function.
    assert!(modules.iter().any(|(_, text)| text.contains("Finding::unreadable(")));
}

#[test]
fn only_the_engine_creates_findings() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../cli/src");
    for (path, text) in sources(&root) {
        for made in ["Finding::new(", "Finding::damage(", "Finding::warning(", "Finding::note("] {
            assert!(!text.contains(made), "{} makes a finding: {made}…)", path.display());
        }
    }
}

/// Formats the catalogue as a document.
fn document() -> String {
    let mut text = String::from(
        "# Findings\n\n\
         This page lists every kind of finding, with its code, its meaning and what to do about it. `etcdsnap explain CODE` prints the \
         same\ntext in a terminal, together with the commands to run.\n\n\
         A finding has one of three severities:\n\n\
         - `damage`: data is wrong or missing, or etcd would refuse the files.\n\
         - `warning`: the data can be used, but something needs your attention.\n\
         - `note`: something is worth knowing.\n\n\
         Its consequence says what it means for the data that is read. A command does not exit with 0 while a finding may affect\n\
         its result, unless the other files prove that nothing is lost.\n\n\
         This page is generated from `src/base/finding/catalogue.rs`.\n",
    );
    for area in Area::ALL {
        let modules: Vec<String> =
            area.modules().iter().map(|module| format!("`{module}`")).collect();
        let modules = modules.join(" and ");
        let _ = write!(
            text,
            "\n## {}\n\nThese findings come from {modules} in the engine.\n",
            area.title()
        );
        for code in Code::ALL.iter().filter(|code| code.entry().area == area) {
            let entry = code.entry();
            let severities: Vec<String> =
                entry.severities.iter().map(ToString::to_string).collect();
            let _ = write!(
                text,
                "\n### {code}\n\n{} Severity: {}. Consequence: {}.\n\n{}\n\n**What to do:** {}\n",
                entry.summary,
                severities.join(" or "),
                entry.describe_consequences(),
                entry.meaning,
                entry.advice
            );
        }
    }
    text
}

#[test]
fn the_document_equals_the_catalogue() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/findings.md");
    let text = document();
    if std::env::var_os("ETCDSNAP_BLESS").is_some() {
        fs::write(&path, &text).unwrap();
    }
    let written = fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(written, text, "run with ETCDSNAP_BLESS=1 to update it");
    // Every code belongs to an area in the list.
    assert_eq!(text.matches("\n### ").count(), Code::ALL.len());
}
