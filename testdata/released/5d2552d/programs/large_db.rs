//! Adds up the values of a db that does not fit into memory: `large_db PATH`.

use etcdsnap_engine::Reader;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let path = std::env::args_os().nth(1).ok_or("usage: large_db PATH")?;

    let mut total = 0;
    for item in Reader::open_mapped(path)?.kv()?.prefix("") {
        total += item?.value.len();
    }
    println!("{total} bytes in current values");
    Ok(())
}
