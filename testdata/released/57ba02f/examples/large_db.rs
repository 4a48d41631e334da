//! Reads a db that is larger than the memory: `large_db PATH`.

use std::{error::Error, io};

use etcdsnap_engine::{
    jobs::{Sink, keys},
    progress::Silent,
    source::{Access, FaultGuard},
};

struct Total(usize);

impl Sink<usize> for Total {
    fn push(&mut self, bytes: usize) -> io::Result<()> {
        self.0 += bytes;
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::args_os().nth(1).ok_or("usage: large_db PATH")?;
    let mut options = keys::Options::default();
    options.reading.access = Access::Map(FaultGuard::install()?);
    let found = keys::keys(path.as_ref(), &options, &Silent, |kv| kv.value.len(), |_| Total(0))?;
    println!("{} bytes in current values", found.answer.sink.0);
    Ok(())
}
