//! Verifies a data dir, a db file or a snapshot after a backup. Exits with 1 if it is damaged.
//!
//! ```text
//! cargo run -p etcdsnap-engine --example verify -- backup.db
//! ```

use std::{error::Error, process::ExitCode};

use etcdsnap_engine::Reader;

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let path = std::env::args_os().nth(1).ok_or("usage: verify PATH")?;
    let verified = Reader::open(path)?.verify()?.answer;
    for finding in &verified.findings {
        println!("{}: {}: {}", finding.severity, finding.place, finding.message);
    }
    println!("{}: {}", verified.path.display(), if verified.sound { "intact" } else { "damaged" });
    Ok(if verified.sound { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
