//! Looks for retired words in the manual and in the golden outputs, which include the help. Guards against a private dialect.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Each retired word or phrase, with what to write in its place.
const RETIRED: [(&[&str], &str); 19] = [
    (&["sound"], "intact"),
    (&["doubt", "doubts", "doubtful"], "possible data loss, or unverified"),
    (&["settle it"], "resolve this"),
    (&["ledger"], "per-file summary"),
    (&["best state"], "recovered data"),
    (&["only voter"], "only member"),
    (&["majority"], "quorum"),
    (&["not known to be committed"], "possibly uncommitted"),
    (&["trailer", "digest", "digests"], "SHA-256 checksum"),
    (&["snapfile", "snapfiles"], "raft snapshot"),
    (&["another history", "different histories"], "diverged timeline"),
    (&["rehearsal", "rehearsals"], "test restore"),
    (&["node files"], "certificates and configuration"),
    (&["set aside", "sets aside"], "move to a path"),
    (&["stray", "strays", "companion", "companions"], "unused file, or sidecar file"),
    (&["founded"], "bootstrapped"),
    (&["mend", "mends", "mended"], "fix"),
    (&["folder", "folders", "shelf"], "directory"),
    (&["processor", "processors"], "CPU"),
];

/// The retired phrases in `text`. Flags, finding codes, link targets and names in backquotes are no prose, so they do not count.
fn retired_in(text: &str) -> Vec<String> {
    // Fenced blocks stay in, because they show what etcdsnap prints.
    let lower_case = text.to_lowercase().replace("```", "");
    let lower_case = Vec::from_iter(lower_case.split('`').step_by(2)).join(" ` ");
    let punctuation = [',', '.', ':', ';', '(', ')', '*', '?'];
    let words = lower_case.split_whitespace().map(|word| word.trim_matches(punctuation));
    let prose = format!(" {} ", Vec::from_iter(words).join(" "));
    let mut found = Vec::new();
    for (phrases, better) in RETIRED {
        for phrase in phrases.iter().filter(|phrase| prose.contains(&format!(" {phrase} "))) {
            found.push(format!("{phrase:?}: write {better}"));
        }
    }
    found
}

fn files_below(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        files.extend(if path.is_dir() { files_below(&path) } else { vec![path] });
    }
    files
}

#[test]
fn the_search_finds_prose_and_leaves_out_identifiers() {
    assert_eq!(retired_in("The file is\nSound. No majority, (doubt)").len(), 3);
    assert_eq!(retired_in("`sound` [no-majority] --node-files resounds"), [""; 0]);
}

#[test]
fn the_manual_and_the_golden_outputs_have_no_retired_word() {
    let cli = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut files =
        [files_below(&cli.join("docs")), files_below(&cli.join("tests/golden"))].concat();
    files.extend([cli.join("../README.md"), cli.join("dist/deploy/README.md")]);
    // It has only the identifiers of JSON answers.
    files.retain(|path| !path.ends_with("answers.txt"));
    assert!(files.len() > 80, "{files:?}");
    let mut found = Vec::new();
    for path in files {
        let words = retired_in(&fs::read_to_string(&path).unwrap());
        found.extend(words.iter().map(|word| format!("{}: {word}", path.display())));
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}
