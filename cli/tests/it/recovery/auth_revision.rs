//! A member with another auth revision rejects writes that the others accept. Guards against a
//! diagnosis that shows the missing writes and hides their cause.

use std::{fs, path::Path};

use crate::{inspect::facts::case, recovery::recover::said};

const KEY: &[u8] = b"authRevision";

/// Adds one to every copy of the record, whose big-endian value follows its key.
fn raise_auth_revision(db: &Path) {
    let mut bytes = fs::read(db).unwrap();
    for start in 0..bytes.len() {
        if bytes[start..].starts_with(KEY) {
            bytes[start + KEY.len() + 7] += 1;
        }
    }
    fs::write(db, bytes).unwrap();
}

#[test]
fn diverged_members_are_shown_with_their_auth_revisions() {
    let dir = case("other-role-in-one-member");
    let diagnosis = || said(dir.path(), "doctor m0 m1 m2", 1).to_string();
    assert!(!diagnosis().contains("auth revision"));

    raise_auth_revision(&dir.path().join("m1/member/snap/db"));
    let told = diagnosis();
    let cause = "The auth revision is 8 in m0 and 9 in m1, so they may accept different writes";
    assert!(told.contains(cause), "{told}");
}

#[test]
fn a_db_that_lost_writes_is_shown_with_its_auth_revision() {
    let dir = case("db-lacks-logged-transactions");
    let diagnosis = || said(dir.path(), "doctor cp1 last.db", 1).to_string();
    assert!(!diagnosis().contains("auth revision"));

    raise_auth_revision(&dir.path().join("cp1/member/snap/db"));
    let told = diagnosis();
    assert!(told.contains("in the auth revision (19 instead of 18), the revision ("), "{told}");
}
