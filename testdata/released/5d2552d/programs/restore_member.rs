//! Restores a snapshot as the only member of a new cluster.
//!
//! ```text
//! cargo run -p etcdsnap-engine --example restore_member -- backup.db new-data-dir
//! ```

use std::{error::Error, path::PathBuf};

use etcdsnap_engine::{Reader, jobs::restore::Options, restore as plan};

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args_os().skip(1).map(PathBuf::from);
    let (Some(snapshot), Some(data_dir)) = (args.next(), args.next()) else {
        return Err("usage: restore_member SNAPSHOT DATA-DIR".into());
    };
    let mut options = Options::default();
    options.plan = plan::Options::one_member("m1", "http://localhost:2380", data_dir);
    let restored = Reader::open_mapped(snapshot)?.restore(&options)?;
    for finding in &restored.findings {
        eprintln!("{}: {}", finding.severity, finding.message);
    }
    for member in &restored.restored {
        println!("start it with: {}", member.start.join(" "));
    }
    Ok(())
}
