// The doctests include this expression. It enters a temporary directory that contains `backup.db`.
{
    use etcdsnap_engine::{jobs::serve, pb::kvpb, progress::Silent, replay};

    let dir = tempfile::tempdir()?;
    std::env::set_current_dir(&dir)?;
    std::fs::write("empty.db", replay::empty_db()?)?;

    let mut options = serve::Options::default();
    options.scratch = true;
    let store = serve::serve("empty.db".as_ref(), &options, &Silent)?.answer;
    for (key, value) in
        [("/app/colour", "red"), ("/app/size", "10"), ("/app/colour", "blue"), ("/owner", "ann")]
    {
        store.put(&kvpb::PutRequest { key: key.into(), value: value.into(), ..Default::default() })?;
    }
    store.compact(&kvpb::CompactionRequest { revision: 2, ..Default::default() })?;

    serve::save("empty.db".as_ref(), &options, &store, "backup.db".as_ref(), &Silent)?;
    dir
}
