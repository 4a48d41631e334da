//! Prints the value of one key: `get_key PATH KEY`.

use etcdsnap_engine::Reader;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, path, key] = &args[..] else { return Err("usage: get_key PATH KEY".into()) };

    let kv = Reader::open(path)?.kv()?;
    let item = kv.get(key)?.ok_or("no such key")?;
    println!("{}", item.value.escape_ascii());
    Ok(())
}
