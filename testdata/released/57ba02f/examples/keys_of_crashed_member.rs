//! Lists the keys with a given prefix, from a crashed member with its log applied, a db file or a snapshot.
//!
//! ```text
//! cargo run -p etcdsnap-engine --example keys_of_crashed_member -- /var/lib/etcd /registry/
//! ```

use std::{error::Error, path::Path};

use etcdsnap_engine::{jobs, member::Options, progress::Silent};

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, path, prefix] = args.as_slice() else {
        return Err("usage: keys_of_crashed_member PATH PREFIX".into());
    };
    let found = jobs::ask(Path::new(path), &Options::default(), &Silent, |input| {
        let mut keys = Vec::new();
        for found in input.view(None, &Silent)?.prefix(prefix.as_bytes()) {
            let (key, record) = found?;
            keys.push((key.to_vec(), record.kv.mod_revision));
        }
        Ok(keys)
    })?;
    for (key, revision) in found.answer {
        println!("{} at revision {revision}", key.escape_ascii());
    }
    Ok(())
}
