//! Follows keys through a shelf.

use super::{
    Shelf, Traced,
    follow::follow,
    records::{Reader, value},
};
use crate::{
    base::progress::Progress,
    error::Error,
    jobs::{Record, ShownValues, keys::Which},
    kubernetes::kube::ObjectKey,
};

/// Follows a key, or all keys with a prefix. Of a compressed snapshot, this only reads the chunks that hold them.
///
/// # Errors
/// If the work was interrupted. A backup that cannot be read is a gap in the answer.
pub fn keys(
    shelf: &Shelf,
    which: &Which,
    shown: ShownValues,
    progress: &dyn Progress,
) -> Result<Traced<Record>, Error> {
    let reader = Reader {
        which,
        choose: &|keys| Ok(keys.sorted.iter().map(|key| (*key, None)).collect()),
        past: shelf.options.past,
        progress,
    };
    follow(
        shelf,
        progress,
        |path, reading| {
            let mut read = reader.read(path, reading)?;
            for (key, seen) in &mut read.answer.keys {
                let put = seen.writes.iter().find_map(|(_, record)| record.as_ref());
                let object = put.and_then(|put| ObjectKey::of_record(&key.0, value(put)));
                seen.object = object.as_ref().filter(|it| !it.is_internal()).map(Into::into);
            }
            Ok(read)
        },
        &|key, before, now: &Record| {
            (before != Some(now)).then(|| {
                let mut record = now.clone();
                record.keep_shown_value(&key.0, shown);
                record
            })
        },
    )
}
