//! Guards against a job that returns `Ok` for a result that may lack data, unless its caller has
//! accepted that.

use std::path::Path;

use etcdsnap_engine::{
    Error, Hint,
    finding::Integrity,
    jobs::{PlainWords, doctor, recover, restore, save},
    member::Options,
    progress::Silent,
    restore as plan,
};

use crate::members::case;

fn accepting() -> Options {
    let mut options = Options::default();
    options.accept_loss = true;
    options
}

fn restore_to(input: &Path, data_dir: &Path, reading: Options) -> Result<restore::Restored, Error> {
    let mut options = restore::Options::default();
    options.plan = plan::Options::one_member("m1", "http://localhost:2380", data_dir);
    options.reading = reading;
    restore::restore(input, &options, &Silent)
}

#[test]
fn a_suspect_copy_is_only_written_if_the_caller_accepts_it() {
    for (name, input, integrity) in [
        ("v2store-35", "d", Integrity::Incomplete),
        ("corrupt-alarm-stays", "cp1", Integrity::Unverified),
    ] {
        let dir = case(name);
        let (input, data_dir) = (dir.path().join(input), dir.path().join("restored"));
        let error = restore_to(&input, &data_dir, Options::default()).unwrap_err();
        assert_eq!(error.next(), Some(Hint::AcceptLoss), "{error:?}");
        assert!(!data_dir.exists());

        let restored = restore_to(&input, &data_dir, accepting()).unwrap();
        assert!(restored.is_suspect && data_dir.exists());
        assert_eq!(restored.state.integrity(), integrity);
    }

    let dir = case("v2store-35");
    let out = dir.path().join("saved.db");
    let error =
        save::save(&dir.path().join("d"), &out, &save::Options::default(), &Silent).unwrap_err();
    assert!(error.to_string().contains("v2 API") && !out.exists(), "{error:?}");
}

#[test]
fn the_data_of_too_few_members_is_only_written_if_the_caller_accepts_it() {
    let dir = case("one-behind-35");
    let (paths, out) = ([dir.path().join("n3")], dir.path().join("recovered.db"));
    let write = |options: &doctor::Options| {
        let found = recover::find(&paths, options, &Silent, &PlainWords).unwrap();
        found.snapshot(&out, &save::Options::default(), 0, &Silent)
    };

    let mut options = doctor::Options::default();
    let error = write(&options).unwrap_err();
    assert!(error.to_string().contains("only 1 of 3 voting members") && !out.exists(), "{error:?}");
    options.reading = accepting();
    assert_eq!(write(&options).unwrap().state.integrity(), Integrity::Incomplete);
}
