//! The programs on the front page of the crate's documentation, without the hidden line that creates `backup.db`.

fn read_keys() -> Result<(), Box<dyn std::error::Error>> {
    use etcdsnap_engine::Reader;

    let kv = Reader::open("backup.db")?.kv()?;

    let colour = kv.get("/app/colour")?.ok_or("no such key")?;
    assert_eq!(colour.value, b"blue");

    for item in kv.at(3)?.prefix("/app/").take(10) {
        let item = item?;
        println!("{} was {}", item.key.escape_ascii(), item.value.escape_ascii());
    }
    Ok(())
}

fn save_verify_and_restore() -> Result<(), Box<dyn std::error::Error>> {
    use etcdsnap_engine::{Reader, jobs, progress::Silent, restore::Options as Plan};

    let mut upload = Vec::new();
    let mut options = jobs::save::Options::default();
    options.packing.level = Some(3); // Compresses with zstd.
    Reader::open("backup.db")?.save_to(&mut upload, &options)?;

    let download = upload.as_slice();
    let backup = Reader::from_reader(download, &Default::default(), &Silent)?;
    let verified = backup.verify()?.answer;
    assert!(verified.sound, "{:?}", verified.findings);

    let mut options = jobs::restore::Options::default();
    options.plan = Plan::one_member("m1", "http://localhost:2380", "restored");
    for member in backup.restore(&options)?.restored {
        println!("start it with: {}", member.start.join(" "));
    }
    Ok(())
}

fn other_tasks() -> Result<(), etcdsnap_engine::Error> {
    use etcdsnap_engine::{jobs::{PlainWords, recover}, progress::Silent};

    let found = recover::find(&["cp1".into(), "cp2".into()], &Default::default(), &Silent, &PlainWords)?;
    let is_whole = found.answer.recovery.as_ref().is_some_and(|recovery| recovery.is_whole());
    let mut cluster = recover::Cluster::default();
    cluster.root = Some("recovered".into());
    let restored = found.data_dirs(&cluster, &Silent)?;
    println!("revision {}, nothing is left out: {is_whole}", restored.revision);
    Ok(())
}
