//! Writes a snapshot of a crashed member to standard output. It verifies the member first, because output in a pipe cannot
//! be taken back.
//!
//! ```text
//! cargo run -p etcdsnap-engine --example snapshot_to_pipe -- /var/lib/etcd | ssh backup 'cat > night.db'
//! ```

use etcdsnap_engine::Reader;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let path = std::env::args_os().nth(1).ok_or("usage: snapshot_to_pipe PATH")?;
    let saved = Reader::open(path)?.save_to(std::io::stdout(), &Default::default())?;
    eprintln!("{} bytes at revision {}", saved.bytes, saved.revision);
    Ok(())
}
