//! Compares the results of faults with the tables in `faults.md`, or rewrites the tables.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Mutex;

use anyhow::{Context, Result, ensure};

use crate::{
    faults::writing_commands::ALL,
    support::{
        markdown::repository,
        suite::{flag, is_long},
    },
};

pub const CHAPTER: &str = "cli/tests/conformance/faults/faults.md";
pub const NO_CALL: &str = "–";

/// Lists the results that occurred, in the order in which `faults.md` explains them.
pub fn cell(results: &BTreeSet<&str>) -> String {
    let letters = ["N", "L", "S", "C", "E", "P"].into_iter().filter(|one| results.contains(one));
    if results.is_empty() { NO_CALL.to_owned() } else { Vec::from_iter(letters).join(" ") }
}

/// A table with a row for each command. Its first columns identify it.
pub struct Table {
    pub columns: Vec<&'static str>,
    pub rows: Vec<&'static str>,
}

impl Table {
    pub fn of_writing(columns: &[&'static str]) -> Self {
        Self { columns: columns.into(), rows: ALL.iter().map(|one| one.title).collect() }
    }

    /// Compares a row with `faults.md`. A short run sees only some of the results.
    pub fn compare(&self, title: &str, cells: &[String]) -> Result<()> {
        static EDITING: Mutex<()> = Mutex::new(());
        let _editing = EDITING.lock();
        let path = repository().join(CHAPTER);
        let text = fs::read_to_string(&path)?;
        let start = format!("| command | {} |", self.columns[0]);
        let old = text.split("\n\n").find(|part| part.starts_with(&start)).context("no table")?;
        let row_of = |title| old.lines().find(|line| line.starts_with(&format!("| {title} |")));
        let head = format!("| command | {} |", self.columns.join(" | "));
        let found = format!("| {title} | {} |", cells.join(" | "));
        if is_long() && flag("ETCDSNAP_BLESS") {
            let rows = self.rows.iter();
            let rows =
                rows.filter_map(|&one| if one == title { Some(&*found) } else { row_of(one) });
            let rule = " --- |".repeat(self.columns.len() + 1);
            let new = format!("{head}\n|{rule}\n{}", Vec::from_iter(rows).join("\n"));
            return Ok(fs::write(path, text.replace(old, &new))?);
        }
        let row = row_of(title).filter(|_| old.starts_with(&head)).unwrap_or_default();
        let written: Vec<_> = row.split(" | ").skip(1).collect();
        let has = |(written, cell): (&&str, &String)| {
            cell.split(' ').all(|one| written.split(' ').any(|word| word == one))
        };
        let is_part = written.len() == cells.len() && written.iter().zip(cells).all(has);
        ensure!(
            row == found || !is_long() && is_part,
            "{CHAPTER} has\n{row}\nbut the result is\n{found}"
        );
        Ok(())
    }
}
