//! Follows keys through a shelf.

use super::{
    Shelf, Traced,
    follow::follow,
    records::{KeyReader, value},
};
use crate::{
    base::progress::Progress,
    error::Error,
    jobs::{Record, ShownValues, keys::Which},
    kubernetes::kube::ObjectKey,
};

/// Follows a key, or all keys with a prefix. Of a compressed snapshot, this only reads the chunks
/// that hold them.
///
/// # Errors
/// If the work was interrupted. A backup that cannot be read is a gap in the answer.
pub fn keys(
    shelf: &Shelf,
    which: &Which,
    shown: ShownValues,
    progress: &dyn Progress,
) -> Result<Traced<Record>, Error> {
    let reader = KeyReader {
        which,
        choose: &|keys| Ok(keys.sorted.iter().map(|key| (*key, None)).collect()),
        past: shelf.options.past,
        progress,
    };
    follow(
        shelf,
        progress,
        |path, reading| {
            let mut answered = reader.read(path, reading)?;
            for (key, key_writes) in &mut answered.answer.keys {
                let put = key_writes.writes.iter().find_map(|(_, record)| record.as_ref());
                let object = put.and_then(|put| ObjectKey::of_record(&key.0, value(put)));
                key_writes.object = object.as_ref().filter(|it| !it.is_internal()).map(Into::into);
            }
            Ok(answered)
        },
        &|key, before, current: &Record| {
            (before != Some(current)).then(|| {
                let mut record = current.clone();
                record.keep_shown_value(&key.0, shown);
                record
            })
        },
    )
}
