//! Reads records and compaction revisions from a database with bbolt's own program, and compacts databases with it.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::support::{
    peers::{bbolt, own_copy},
    run::{Ran, run},
};

/// Runs `bbolt WORDS COPY MORE…` with a copy of `file`.
fn ask(file: &Path, word: &str, more: &[&str]) -> Result<Ran> {
    let dir = own_copy(file)?;
    run(Command::new(bbolt()?).arg(word).arg(dir.path().join("copy.db")).args(more))
}

fn keys_in_hex(file: &Path, bucket: &str) -> Result<Vec<String>> {
    let ran = ask(file, "keys", &[bucket, "--format", "hex"])?;
    ensure!(ran.code == Some(0), "{ran}");
    Ok(ran.stdout_text().lines().map(str::to_owned).collect())
}

/// Returns the keys of the bucket `key`, in hex and in order: main revision, `5f`, sub revision, and `74` for a
/// tombstone.
pub fn of(file: &Path) -> Result<Vec<String>> {
    keys_in_hex(file, "key")
}

/// Returns the ids in the bucket `lease`.
pub fn lease_ids(file: &Path) -> Result<Vec<u64>> {
    keys_in_hex(file, "lease")?.iter().map(|id| Ok(u64::from_str_radix(id, 16)?)).collect()
}

/// Returns the number of records in the bucket `key`.
pub fn count(file: &Path) -> Result<i64> {
    Ok(i64::try_from(of(file)?.len())?)
}

/// Returns the revisions of the scheduled and the finished compaction; `None` if a record is missing.
pub fn marks(file: &Path) -> Result<[Option<i64>; 2]> {
    let mark = |name: &str| -> Result<Option<i64>> {
        let ran = ask(file, "get", &["meta", name, "--format", "hex"])?;
        if ran.code != Some(0) {
            let said = ran.stdout_text() + &ran.stderr_text();
            ensure!(said.contains("key not found"), "{ran}");
            return Ok(None);
        }
        let hex = ran.stdout_text();
        let hex = hex.trim();
        ensure!(hex.len() == 34 && hex.ends_with("5f0000000000000000"), "{name} is {hex:?}");
        Ok(Some(i64::from_str_radix(&hex[..16], 16)?))
    };
    Ok([mark("scheduledCompactRev")?, mark("finishedCompactRev")?])
}

/// Returns the size of the result of `bbolt compact`.
pub fn compacted_len(file: &Path) -> Result<u64> {
    let dir = own_copy(file)?;
    let out = dir.path().join("out.db");
    let ran = run(Command::new(bbolt()?)
        .args(["compact", "-o"])
        .arg(&out)
        .arg(dir.path().join("copy.db")))?;
    ensure!(ran.code == Some(0), "{ran}");
    Ok(fs::metadata(&out).with_context(|| format!("{ran}"))?.len())
}
