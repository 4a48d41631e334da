//! Lists the keys with a given prefix, from a crashed member with its log applied, a db file or a snapshot.
//!
//! ```text
//! cargo run -p etcdsnap-engine --example keys_of_crashed_member -- /var/lib/etcd /registry/
//! ```

use etcdsnap_engine::Reader;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, path, prefix] = &args[..] else {
        return Err("usage: keys_of_crashed_member PATH PREFIX".into());
    };

    let kv = Reader::open(path)?.kv()?;
    for item in kv.prefix(prefix) {
        let item = item?;
        println!("{} at revision {}", item.key.escape_ascii(), item.mod_revision);
    }
    Ok(())
}
