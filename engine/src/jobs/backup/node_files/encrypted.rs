//! Names the keys with which an API server has encrypted objects.

use std::collections::BTreeSet;

use crate::{
    base::finding::{Code, Finding, Place, comma_list_up_to},
    base::parallel,
    base::progress::Progress,
    formats::bolt::Bucket,
    jobs::Input,
    keyspace::mvcc::{Record, ValueEncoding, abridged::Value},
    keyspace::schema::{Store, bucket},
    kubernetes::kube::Encrypted,
};

/// How many encryption keys the note names.
const MAX_LISTED_KEYS: usize = 8;

/// Returns enough of the value in `field` to tell how it is encrypted. An outline of a compressed
/// snapshot has no values, but notes the start of each encrypted one, and nothing for others.
/// Returns `None` if the outline has other notes, so that the value must be read.
pub(super) fn value_start<'f>(
    input: &Input,
    encoding: ValueEncoding,
    field: &'f [u8],
) -> Option<&'f [u8]> {
    match encoding.decode(field) {
        Value::Bytes(bytes) => Some(bytes),
        Value::Located(locator) => input
            .still_compressed_db()?
            .scan_needs
            .value_annotator
            .is_none()
            .then_some(locator.note),
    }
}

/// Returns a note that names the encryption keys in use, for a verified store whose backup has no
/// node files. Returns `None` if no object is encrypted.
pub(in crate::jobs) fn missing_encryption_keys_note(
    input: &Input,
    progress: &dyn Progress,
) -> Option<Finding> {
    let db = input.db().ok()?;
    let (encoding, records) = (ValueEncoding::of(&db), Store::new(db).bucket(bucket::KEY).ok()??);
    if encoding == ValueEncoding::Bytes && !has_objects(&records) {
        return None;
    }

    let key_of = |value: &[u8]| {
        Encrypted::parse(value).map(|it| (it.provider.to_owned(), it.key.to_owned()))
    };
    let parts = records.subtrees(64);
    let keys = parallel::map(&parts, |part| {
        let (mut keys, mut unread) = (BTreeSet::new(), Vec::new());
        if progress.interrupted() {
            return keys;
        }
        for record in part.items().map_while(|item| Record::decode(&item.ok()?).ok()) {
            match value_start(input, encoding, record.kv.value) {
                Some(start) => keys.extend(key_of(start)),
                None => unread.push(record.kv),
            }
        }
        if !unread.is_empty() {
            let read =
                input.values().map_records_with_values(&unread, progress, |kv| key_of(kv.value));
            keys.extend(read.into_iter().flatten().flatten());
        }
        keys
    });

    let keys: BTreeSet<(String, String)> = keys.into_iter().flatten().collect();
    let names =
        keys.iter().map(|(provider, name)| format!("{} key {name:?}", provider.escape_debug()));
    let message = format!(
        "the backup does not contain {}: keep the node's certificates and configuration with the backup",
        comma_list_up_to(names, MAX_LISTED_KEYS)
    );
    (!keys.is_empty()).then(|| Finding::note(Code::KeyNotKept, Place::File, message))
}

/// Whether an API server wrote one of the oldest or the newest records. This spares other stores a
/// second pass.
fn has_objects(records: &Bucket<'_>) -> bool {
    const SAMPLE: usize = 1024;
    let oldest = records.items().take(SAMPLE).map_while(Result::ok);
    let mut sample = oldest.chain(records.last_items(SAMPLE).unwrap_or_default());
    sample.any(|item| Record::decode(&item).is_ok_and(|it| it.kv.value.starts_with(b"k8s")))
}
