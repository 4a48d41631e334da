//! Our side of `benches/library`: `kv_reads SNAPSHOT KEYS`, where the file KEYS has one key a line.
//!
//! After each phase, it prints a count and waits for a line, so that the caller can measure it.

use std::{error::Error, fs, io};

use etcdsnap_engine::Reader;

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, snapshot, keys] = &args[..] else { return Err("usage: kv_reads SNAPSHOT KEYS".into()) };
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
