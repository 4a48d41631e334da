//! Uses the names that the engine's README shows in its text and tables, and that none of its programs uses.

use etcdsnap_engine::{
    Error, ErrorKind, KeyValue, Kv, Reader, finding::Code, jobs, member, progress::Silent, source,
};

fn read_keys() -> Result<(), Error> {
    let mut options = member::Options::default();
    options.salvage = true;
    options.skip_hash_check = true;
    options.moment = None;
    let kv: Kv = Reader::open_with("data", &options, &Silent)?.kv()?;

    let _: Option<KeyValue> = kv.get("a")?;
    for item in kv.range("a".."b") {
        let _: KeyValue = item?;
    }
    for event in kv.history("a") {
        event?;
    }
    for item in kv.prefix("a").keys_only().rev() {
        let _: KeyValue = item?;
    }
    let _: usize = kv.prefix("a").try_count()?;
    let _: Option<KeyValue> = kv.range("a".."b").next_back().transpose()?;
    kv.history("a").next_back().transpose()?;
    let _: Kv = kv.at(kv.revision())?;

    fn share(_: impl Clone + Send + Sync) {}
    share(kv);
    Ok(())
}

fn classify(error: &Error) -> [bool; 5] {
    [
        error.is_compacted(),
        error.is_future_revision(),
        error.is_out_of_memory(),
        matches!(error.kind(), ErrorKind::NotEtcd),
        error.next().is_some(),
    ]
}

fn has_findings<T>(answered: &jobs::Answered<T>) -> bool {
    !answered.state.findings().is_empty()
}

fn restore(reader: &Reader) -> Result<bool, Error> {
    let mut options = jobs::restore::Options::default();
    options.skip_hash_check = true;
    options.plan.contents.orphans = None;
    Ok(reader.restore(&options)?.is_suspect)
}

fn receive<T>(_: &mut dyn jobs::Sink<T>) {}

fn download_and_upload(
    download: impl std::io::Read,
    upload: impl std::io::Write + Send,
) -> Result<bool, Error> {
    let mut reading = member::Options::default();
    reading.access = source::Access::Map(source::FaultGuard::install()?);
    let reader = Reader::from_reader(download, &reading, &Silent)?;

    let mut options = jobs::save::Options::default();
    options.packing.level = Some(3);
    reader.save_to(upload, &options)?;
    Ok(reader.verify()?.answer.findings.iter().any(|it| it.code == Code::NoTrailer))
}
