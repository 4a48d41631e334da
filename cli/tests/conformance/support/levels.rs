//! Reads `levels.txt`, which says in which runs each slow test takes part.

use std::sync::LazyLock;

use anyhow::{Result, ensure};
use glob::Pattern;

use crate::support::sweep::TestLevel;

/// The patterns with their levels, in the order of the file.
static PATTERNS: LazyLock<Vec<(Pattern, TestLevel)>> = LazyLock::new(|| {
    let (mut patterns, mut level) = (Vec::new(), TestLevel::Sample);
    for line in include_str!("../levels.txt").lines().map(str::trim) {
        match line {
            "gate:" => level = TestLevel::Gate,
            "extended:" => level = TestLevel::Extended,
            "release:" => level = TestLevel::Release,
            _ if line.is_empty() || line.starts_with('#') => {}
            _ => patterns.push((Pattern::new(line).expect(line), level)),
        }
    }
    patterns
});

/// Returns the lowest level at which the test `name` runs.
pub fn level_of(name: &str) -> TestLevel {
    let last_match = PATTERNS.iter().rfind(|(pattern, _)| pattern.matches(name));
    last_match.map_or(TestLevel::Sample, |(_, level)| *level)
}

/// Fails if a pattern matches none of `names`. A slow test that was renamed would otherwise join every run.
pub fn require_no_unused_pattern(names: &[String]) -> Result<()> {
    let patterns = PATTERNS.iter().map(|(pattern, _)| pattern);
    let unused = patterns.filter(|pattern| !names.iter().any(|name| pattern.matches(name)));
    let unused = Vec::from_iter(unused.map(Pattern::as_str));
    ensure!(unused.is_empty(), "these lines of levels.txt match no test: {unused:#?}");
    Ok(())
}
