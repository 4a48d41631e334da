//! Compares the results of faults with the tables in `tables/`. They record how the commands keep the promises of the manual.
//!
//! An ordinary run tries a few faults for each cell. `ETCDSNAP_LONG=1` tries all of them, and with `ETCDSNAP_BLESS=1` it also
//! rewrites the table. The filters are `faults::`, `power_loss::`, `read_faults::` and `real_disks::`. They need Linux on x86-64.
//!
//! The module with the name of a table explains its columns. A cell lists all the results that occur:
//!
//! - `N`: nothing changed. The command stopped, and the old state is still there.
//! - `L`: the command stopped late. Some or all outputs have their names, and each of those is complete. For `prune`, some of the
//!   backups that it should remove are gone.
//! - `S`: the exit code and the answer, or the written files, are the same as without the fault.
//! - `C`: they are those of the changed input, as if the command had started later.
//! - `W`: the backup was written, and a warning says why its metrics were not.
//! - `E`: exit code 2, and nothing was written. The error names the file, and says what happened and what to do.
//! - `P`: the command says the same about one input, and goes on with the others. `list` then exits with 0, and `doctor` with 1.
//! - `–`: the command makes no such call.
//!
//! The inputs are small, so that the tests can try every call. `killed` kills `save` and `restore` of a larger one at random times.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Mutex;

use anyhow::{Result, ensure};

use crate::{
    faults::writing_commands::ALL,
    support::{
        markdown::repository,
        suite::{flag, is_long},
    },
};

pub const NO_CALL: &str = "–";

/// Lists the results that occurred, in the order of the legend above.
pub fn cell(results: &BTreeSet<&str>) -> String {
    let letters =
        ["N", "L", "S", "W", "C", "E", "P"].into_iter().filter(|one| results.contains(one));
    if results.is_empty() { NO_CALL.to_owned() } else { Vec::from_iter(letters).join(" ") }
}

/// A table with a row for each command.
pub struct Table {
    pub name: &'static str,
    pub columns: Vec<&'static str>,
    pub rows: Vec<&'static str>,
}

impl Table {
    pub fn of_writing(name: &'static str, columns: &[&'static str]) -> Self {
        Self { name, columns: columns.into(), rows: ALL.iter().map(|one| one.title).collect() }
    }

    /// Compares a row with the file. A short run sees only some of the results.
    pub fn compare(&self, title: &str, cells: &[String]) -> Result<()> {
        static EDITING: Mutex<()> = Mutex::new(());
        let _editing = EDITING.lock();
        let file = format!("cli/tests/conformance/faults/tables/{}.tsv", self.name);
        let path = repository().join(&file);
        let old = fs::read_to_string(&path)?;
        let row_of = |title| old.lines().find(|line| line.starts_with(&format!("{title}\t")));
        let head = format!("command\t{}\n", self.columns.join("\t"));
        let found = format!("{title}\t{}", cells.join("\t"));
        if is_long() && flag("ETCDSNAP_BLESS") {
            let rows = self.rows.iter();
            let rows =
                rows.filter_map(|&one| if one == title { Some(&*found) } else { row_of(one) });
            return Ok(fs::write(path, head + &Vec::from_iter(rows).join("\n") + "\n")?);
        }
        let row = row_of(title).filter(|_| old.starts_with(&head)).unwrap_or_default();
        let written: Vec<_> = row.split('\t').skip(1).collect();
        let has = |(written, cell): (&&str, &String)| {
            cell.split(' ').all(|one| written.split(' ').any(|word| word == one))
        };
        let is_part = written.len() == cells.len() && written.iter().zip(cells).all(has);
        ensure!(
            row == found || !is_long() && is_part,
            "{file} has\n{row}\nbut the result is\n{found}"
        );
        Ok(())
    }
}
