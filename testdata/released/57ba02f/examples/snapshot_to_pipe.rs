//! Writes a snapshot of a crashed member to standard output. It verifies the member first, because output in a pipe cannot
//! be taken back.
//!
//! ```text
//! cargo run -p etcdsnap-engine --example snapshot_to_pipe -- /var/lib/etcd | ssh backup 'cat > night.db'
//! ```

use std::{error::Error, path::Path};

use etcdsnap_engine::{
    jobs::save::{Options, save},
    progress::Silent,
};

fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::args_os().nth(1).ok_or("usage: snapshot_to_pipe PATH")?;
    // The member is verified first: what has gone into a pipe cannot be taken back.
    let saved = save(Path::new(&path), Path::new("-"), &Options::default(), &Silent)?;
    eprintln!("{} bytes at revision {}", saved.bytes, saved.revision);
    Ok(())
}
