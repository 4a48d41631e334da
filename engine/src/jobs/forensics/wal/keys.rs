//! Names the keys of a request in a few words.

use crate::{
    base::text::visible,
    input::wal_changes::{EffectOnKeys, Request, WriteKind},
};

/// Describes the first write of the branch that ran, such as `put /a and 2 more`. If that branch
/// has no write, returns only the key that the other one would have written. The result is empty
/// for a request without writes.
pub(super) fn written_keys(request: &Request<'_>) -> String {
    let may_have_run =
        request.writes.iter().filter(|it| request.branch.is_none_or(|ran| it.branch == Some(ran)));
    let mut writes = Vec::from_iter(may_have_run);
    writes.sort_by_key(|write| write.effect == EffectOnKeys::Unchanged);
    let Some(first) = writes.first() else {
        return request.writes.first().map(|write| visible(write.key)).unwrap_or_default();
    };

    let key = visible(first.key);
    let (operation, keys) = match first.kind {
        WriteKind::Put => ("put", key),
        WriteKind::Delete => ("delete", key),
        WriteKind::DeleteRange if first.range_end == [0] => ("delete", format!("all from {key}")),
        WriteKind::DeleteRange => ("delete", format!("{key} up to {}", visible(first.range_end))),
        WriteKind::RevokeLease => {
            let Some(removed) = first.removed.first() else { return String::new() };
            return with_more(format!("delete {}", visible(removed.key)), first.removed.len());
        }
    };
    // Outside a transaction, the type of the request already names the operation.
    with_more(
        if first.branch.is_some() { format!("{operation} {keys}") } else { keys },
        writes.len(),
    )
}

/// Appends to the `first` of `count` items how many others there are.
fn with_more(first: String, count: usize) -> String {
    if count > 1 { format!("{first} and {} more", count - 1) } else { first }
}
