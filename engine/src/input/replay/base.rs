//! Creates an empty db, as a server does when it starts for the first time.

use std::io::Cursor;

use crate::{
    formats::bolt::{
        TxId,
        write::{BucketOptions, Options, WriteError, Writer},
    },
    keyspace::schema::{auth, bucket},
};

/// Creates an empty db with all buckets and the first auth revision.
///
/// # Errors
/// This never fails, because all data is fixed.
pub fn empty_db() -> Result<Vec<u8>, WriteError> {
    let mut writer = Writer::new(Cursor::new(Vec::new()), Options::default())?;
    for name in bucket::always_present() {
        let mut records = writer.bucket(name.as_bytes(), BucketOptions::default())?;
        if name == bucket::AUTH {
            records.put(auth::REVISION.as_bytes(), &1_u64.to_be_bytes())?;
        }
    }
    Ok(writer.finish()?.seal(TxId(1))?.0.into_inner())
}
