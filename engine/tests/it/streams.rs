//! Guards against a stream whose failure goes unnoticed or leaves a file behind.

use std::{
    fs,
    io::{self, Read},
    path::Path,
};

use etcdsnap_engine::{
    Hint, Reader,
    archive::Recipients,
    jobs::{restore, save},
    member::Options,
    progress::Silent,
    restore::Options as Plan,
};

use crate::{
    kv::all_items,
    members::{case, unpack},
    short_of_memory::in_own_process,
};

pub const RECIPIENT: &str = "age1z0ncryqnxrsfzn3xfxgvahqck7dk58pg7m7x5dw0x54gvq528s4sv8jwhw";
pub const IDENTITY: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../testdata/released/42d8be2/files/identity.txt");
const SNAPSHOT: &[u8] = include_bytes!("../../../testdata/released/42d8be2/files/plain.db");

fn restore_to(data_dir: &Path) -> restore::Options {
    let mut options = restore::Options::default();
    options.plan = Plan::one_member("m1", "http://localhost:2380", data_dir);
    options
}

fn open(bytes: &[u8]) -> Reader<'static> {
    Reader::from_reader(bytes, &Default::default(), &Silent).unwrap()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_crashed_member_survives_an_upload_and_a_download_in_each_format() {
    let dir = unpack("crashed-36");
    let member = Reader::open(dir.path().join("data")).unwrap();
    let expected = all_items(&member.kv().unwrap());
    let [plain, mut compressed, mut encrypted] = <[save::Options; 3]>::default();
    compressed.packing.level = Some(1);
    encrypted.packing.recipients = Some(Recipients::parse(&[RECIPIENT.to_owned()]).unwrap());
    let mut reading = Options::default();
    reading.unpacking.identities.add_file(IDENTITY.as_ref()).unwrap();

    for (options, magic) in [(plain, b"\0\0\0"), (compressed, b"\x28\xb5\x2f"), (encrypted, b"age")]
    {
        let mut upload = Vec::new();
        member.save_to(&mut upload, &options).unwrap();
        assert_eq!(&upload[..3], magic);

        let backup = Reader::from_reader(&upload[..], &reading, &Silent).unwrap();
        let kv = backup.kv().unwrap();
        for bump in [1000, 0] {
            let target = tempfile::tempdir().unwrap();
            let data_dir = target.path().join("new");
            let mut options = restore_to(&data_dir);
            options.plan.bump_revision = bump;
            options.plan.mark_compacted = bump > 0;
            backup.restore(&options).unwrap();
            assert_eq!(all_items(&Reader::open_mapped(data_dir).unwrap().kv().unwrap()), expected);
        }

        assert!(backup.verify().unwrap().answer.sound);
        assert_eq!(all_items(&kv), expected);
    }
}

#[test]
fn two_packed_members_that_are_opened_with_the_same_options_stay_apart() {
    let dir = case("wal-damage-not-in-findings");
    let mut options = Options::default();
    options.accept_loss = true;

    let readers = ["intact", "damaged"].map(|name| {
        let mut tar = tar::Builder::new(Vec::new());
        tar.append_dir_all("data", dir.path().join(name)).unwrap();
        Reader::from_reader(&tar.into_inner().unwrap()[..], &options, &Silent).unwrap()
    });

    assert_eq!(readers.each_ref().map(|reader| reader.keys("").unwrap().answer.len()), [20, 10]);
}

struct FailingStream(io::ErrorKind);

impl Read for FailingStream {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::new(self.0, "the download failed"))
    }
}

#[test]
fn a_stream_that_fails_halfway_gives_an_error_and_leaves_no_file() {
    in_own_process("", || {
        let half = &SNAPSHOT[..SNAPSHOT.len() / 2];
        for kind in [io::ErrorKind::ConnectionReset, io::ErrorKind::WouldBlock] {
            let download = half.chain(FailingStream(kind));
            let error = Reader::from_reader(download, &Default::default(), &Silent).unwrap_err();
            assert!(format!("{error:?}").contains("the download failed"), "{error:?}");
        }

        let temporary = std::env::temp_dir();
        assert!(open(half).kv().unwrap_err().to_string().contains("missing"));
        assert!(open(half).restore(&restore_to(&temporary.join("new"))).is_err());

        for level in [None, Some(1)] {
            let mut options = save::Options::default();
            options.packing.level = level;
            assert!(open(SNAPSHOT).save_to(&mut [0; 1000][..], &options).is_err());
        }

        assert_eq!(fs::read_dir(temporary).unwrap().count(), 0);
    });
}

#[test]
fn a_restore_refuses_a_download_that_ends_before_its_checksum() {
    let dir = tempfile::tempdir().unwrap();
    let backup = open(&SNAPSHOT[..SNAPSHOT.len() - 32]);
    let mut options = restore_to(&dir.path().join("restored"));

    let error = backup.restore(&options).unwrap_err();
    assert_eq!(error.next(), Some(Hint::RecoverOrSkipHashCheck));
    assert!(!dir.path().join("restored").exists());

    options.skip_hash_check = true;
    backup.restore(&options).unwrap();
}

#[test]
fn a_stream_may_be_as_long_as_the_callers_limit() {
    let mut reading = Options::default();
    reading.unpacking.limit(Some(SNAPSHOT.len() as u64));
    assert!(
        Reader::from_reader(SNAPSHOT, &reading, &Silent).unwrap().verify().unwrap().answer.sound
    );

    let mut zeros = io::repeat(0).take(16 << 20);
    let error = Reader::from_reader(SNAPSHOT.chain(&mut zeros), &reading, &Silent).err().unwrap();
    assert_eq!(error.next(), Some(Hint::MostBytes));
    assert!(zeros.limit() > 0);
}
