//! Asks one crashed data dir three questions, and applies its log once: `three_questions PATH`.

use etcdsnap_engine::{Error, Reader};

fn main() -> Result<(), Error> {
    let member = Reader::open(std::env::args_os().nth(1).unwrap_or_default())?;
    println!("intact: {}", member.verify()?.answer.sound);
    let top = member.top(&Default::default())?.answer;
    println!("{} keys at revision {}", top.keys, top.revision);
    for kv in member.kv()?.prefix("") {
        let kv = kv?;
        println!("{}: {} bytes", kv.key.escape_ascii(), kv.value.len());
    }
    Ok(())
}
