//! A compressed snapshot: seek table, manifest, index and chunks.

#![no_main]

use etcdsnap_engine::{container::Container, progress::Silent};
use libfuzzer_sys::fuzz_target;

fn read(file: &[u8]) {
    let Ok(Some(container)) = Container::open(std::sync::Arc::new(file.to_vec())) else { return };
    container.check(&Silent).expect("memory can be read");
    let mut records = Vec::new();
    let listed = container.keys(b"", |entry| {
        records.push(entry.record.clone());
        records.len() < 100
    });
    listed.and_then(|_| container.pieces(&records, |_| Some(()))).expect("memory can be read");
}

/// Corrects the checksum of the section at the start of `bytes`. Otherwise no change would reach a parser.
fn seal(bytes: &mut [u8]) -> Option<()> {
    let len = u32::from_le_bytes(*bytes.strip_prefix(b"\x55\x2a\x4d\x18")?.first_chunk()?);
    let (covered, sum) = bytes.get_mut(..8 + len as usize)?.split_last_chunk_mut()?;
    *sum = crc32fast::hash(covered).to_le_bytes();
    Some(())
}

fuzz_target!(|bytes: &[u8]| {
    let mut file = bytes.to_vec();
    read(&file);
    // The marker in the header has no checksum.
    for at in 25..file.len() {
        seal(&mut file[at..]);
    }
    read(&file);
});
