//! Builds a small snapshot for your own tests: `make_snapshot OUT KEY=VALUE...`.

use etcdsnap_engine::{Reader, jobs::serve, pb::kvpb::PutRequest, progress::Silent, replay};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let out = std::env::args().nth(1).ok_or("usage: make_snapshot OUT KEY=VALUE...")?;

    let empty = Reader::from_reader(&replay::empty_db()?[..], &Default::default(), &Silent)?;
    let mut options = serve::Options::default();
    options.reading = empty.reading().clone();
    options.scratch = true;
    let store = serve::serve("-".as_ref(), &options, &Silent)?.answer;

    for pair in std::env::args().skip(2) {
        let (key, value) = pair.split_once('=').ok_or("expected KEY=VALUE")?;
        store.put(&PutRequest { key: key.into(), value: value.into(), ..Default::default() })?;
    }

    let saved = serve::save("-".as_ref(), &options, &store, out.as_ref(), &Silent)?;
    println!("{out} is at revision {}", saved.revision);
    Ok(())
}
