//! Lists the keys that differ between two data dirs, db files or snapshots.
//!
//! ```text
//! cargo run -p etcdsnap-engine --example diff -- yesterday.db /var/lib/etcd
//! ```

use std::{error::Error, path::Path};

use etcdsnap_engine::{jobs::diff, progress::Silent};

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, before, after] = args.as_slice() else { return Err("usage: diff BEFORE AFTER".into()) };
    let (before, after) = (Path::new(before), Some(Path::new(after)));
    let line = |one: diff::Difference| format!("{} {:?}", one.change.as_str(), one.key);
    let found =
        diff::diff(before, after, &diff::Options::default(), &Silent, line, |_| Vec::new())?;
    let diff::Head { added, changed, removed, .. } = found.answer.head;
    println!("{added} added, {changed} changed, {removed} removed");
    found.answer.sink.iter().for_each(|line| println!("{line}"));
    Ok(())
}
