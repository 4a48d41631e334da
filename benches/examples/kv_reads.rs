//! Reads a snapshot through `Kv`, for the scripts in this directory.
//!
//! - `kv_reads SNAPSHOT KEYS` is our side of `library`. The file KEYS has one key a line.
//! - `kv_reads --pages SNAPSHOT` and `kv_reads --all SNAPSHOT` read all values for `compressed-reads`.
//!
//! After each phase, it prints a count and waits for a line, so that the caller can measure it.

use std::{error::Error, fs, io, ops::Bound};

use etcdsnap_engine::Reader;

/// The length of a page that kubectl requests.
const PAGE_LEN: usize = 500;

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    match &args[..] {
        [_, mode, snapshot] if mode == "--pages" => read_pages(snapshot, PAGE_LEN),
        [_, mode, snapshot] if mode == "--all" => read_pages(snapshot, usize::MAX),
        [_, snapshot, keys] => read_keys(snapshot, keys),
        _ => Err("usage: kv_reads SNAPSHOT KEYS | --pages SNAPSHOT | --all SNAPSHOT".into()),
    }
}

/// Opens the snapshot and reads all values in one phase, with a new iterator for each page.
fn read_pages(snapshot: &str, page_len: usize) -> Result<(), Box<dyn Error>> {
    end_phase(0)?;
    let kv = Reader::open_mapped(snapshot)?.kv()?;

    let (mut start, mut bytes) = (Bound::Unbounded, 0);
    loop {
        let mut last_key = None;
        for item in kv.range((start, Bound::Unbounded)).take(page_len) {
            let item = item?;
            bytes += item.value.len();
            last_key = Some(item.key);
        }
        let Some(key) = last_key else { return Ok(end_phase(bytes)?) };
        start = Bound::Excluded(key);
    }
}

fn read_keys(snapshot: &str, keys: &str) -> Result<(), Box<dyn Error>> {
    let keys = fs::read_to_string(keys)?;
    end_phase(keys.lines().count())?;

    let kv = Reader::open_mapped(snapshot)?.kv()?;
    let first_key = keys.lines().next().ok_or("no keys")?;
    end_phase(kv.get(first_key)?.ok_or("an absent key")?.value.len())?;

    let mut bytes = 0;
    for key in keys.lines() {
        bytes += kv.get(key)?.ok_or("an absent key")?.value.len();
    }
    end_phase(bytes)?;

    let mut bytes = 0;
    for item in kv.prefix("") {
        bytes += item?.value.len();
    }
    Ok(end_phase(bytes)?)
}

fn end_phase(count: usize) -> io::Result<()> {
    println!("{count}");
    io::stdin().read_line(&mut String::new()).map(drop)
}
