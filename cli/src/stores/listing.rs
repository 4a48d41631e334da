//! Removes the keys that the library cannot name from a listing. It would refuse the whole listing
//! for one of them.

use object_store::path::Path as Key;

/// Why a key cannot be used.
pub const UNUSABLE_KEY: &str = "the object name contains `//`, `/./`, `/../` or a control character, which etcdsnap does not support: rename the object";

/// The XML elements of a listing's entries, each with the child that holds its name. The first two
/// are those of S3 and Google, and the others those of Azure.
const ENTRY_ELEMENTS: [(&str, &str); 4] =
    [("Contents", "Key"), ("CommonPrefixes", "Prefix"), ("Blob", "Name"), ("BlobPrefix", "Name")];

/// Returns the XML `listing` without the entries whose names the library cannot parse, and the
/// names of those entries.
pub fn remove_unusable(listing: &str) -> (String, Vec<String>) {
    let (mut kept, mut skipped) = (listing.to_owned(), Vec::new());
    for (entry, name) in ENTRY_ELEMENTS {
        // XML escapes `<` in text, so only tags can match.
        let (open, close) = (format!("<{entry}>"), format!("</{entry}>"));
        let pieces = kept.split_inclusive(&close).map(|piece| {
            let Some((before, inside)) = piece.split_once(&open) else { return piece };
            let key = element_text(inside, name)
                .filter(|key| key.starts_with('/') || Key::parse(key).is_err());
            key.map(|key| skipped.push(key)).map_or(piece, |()| before)
        });
        kept = pieces.collect();
    }
    (kept, skipped)
}

/// The text of the first element of this name.
pub fn element_text(xml: &str, element: &str) -> Option<String> {
    let (_, rest) = xml.split_once(&format!("<{element}>"))?;
    let (text, _) = rest.split_once(&format!("</{element}>"))?;
    Some(quick_xml::escape::unescape(text).map_or_else(|_| text.to_owned(), Into::into))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_with_unusable_names_go() {
        let object = |key| format!("<Contents><Key>{key}</Key><Size>1</Size></Contents>");
        let folder = |key| format!("<BlobPrefix><Name>{key}</Name></BlobPrefix>");
        let good = object("a/x&amp;y") + &folder("a/b/");
        let bad = object("a/..") + &folder("a//") + &object("a/x&#9;y");
        let (kept, skipped) =
            remove_unusable(&format!("<List><Prefix>a/</Prefix>{bad}{good}</List>"));
        assert_eq!(kept, format!("<List><Prefix>a/</Prefix>{good}</List>"));
        assert_eq!(skipped, ["a/..", "a/x\ty", "a//"]);
    }
}
