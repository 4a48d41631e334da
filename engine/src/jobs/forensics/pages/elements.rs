//! Reads the elements of a page as far as possible.

use serde::Serialize;

use crate::{
    formats::bolt::{
        Bucket, Db, Error, Item, PageId,
        bucket::Root,
        page::{Branch, Leaf, Node},
    },
    jobs::reading::json::{base64, base64_or_null},
    keyspace::{mvcc::Record, schema::RecordKey},
};

/// An element of a branch or leaf page. Fields that do not apply are `None` and missing in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Element {
    /// Index of the element in the page.
    pub index: usize,
    /// The element's key.
    #[serde(rename = "keyBase64", serialize_with = "base64")]
    pub key: Vec<u8>,
    /// For a branch element, the child page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub child: Option<PageId>,
    /// For a leaf element, 1 if it is a bucket and 0 otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flags: Option<u32>,
    /// Length of the value in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_bytes: Option<usize>,
    /// The element's value.
    #[serde(
        rename = "valueBase64",
        skip_serializing_if = "Option::is_none",
        serialize_with = "base64_or_null"
    )]
    pub value: Option<Vec<u8>>,
    /// For a bucket, its root page; 0 if it is inline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket_root: Option<PageId>,
    /// The decoded record, if the element is one of the key space.
    #[serde(skip)]
    pub record: Option<StoredRecord>,
}

/// A record of the key space.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredRecord {
    /// The revision, and whether the record deletes its key.
    pub at: RecordKey,
    /// The key that the client wrote.
    pub key: Vec<u8>,
    /// Length of the client's value in bytes.
    pub value_bytes: usize,
}

/// Reads the elements of `node` and describes what cannot be read. Skips elements that share bytes
/// with earlier ones: their total size could grow with the square of the page size.
pub(super) fn read_elements(
    db: &Db<'_>,
    node: &Result<Node<'_>, Error>,
    may_hold_records: bool,
) -> (Vec<Element>, Vec<String>) {
    let (mut elements, mut problems) = (Vec::new(), Vec::new());
    match node {
        Ok(Node::Branch(branch)) => read_branch(branch, &mut elements, &mut problems),
        Ok(Node::Leaf(leaf)) => {
            read_leaf(db, leaf, may_hold_records, &mut elements, &mut problems);
        }
        Err(error) => problems.push(error.to_string()),
    }
    (elements, problems)
}

/// Adds the readable elements of `branch` to `elements`, and describes the others in `problems`.
fn read_branch(branch: &Branch<'_>, elements: &mut Vec<Element>, problems: &mut Vec<String>) {
    for index in 0..branch.disjoint() {
        match branch.child(index) {
            Ok(child) => {
                let (key, child) = (child.key.to_vec(), Some(child.page));
                elements.push(Element { index, key, child, ..Element::default() });
            }
            Err(error) => problems.push(error.to_string()),
        }
    }
    if branch.disjoint() < branch.count() {
        let (page, index) = (branch.page(), branch.disjoint());
        problems.push(Error::SharedBytes { page, index }.to_string());
    }
}

/// Adds the readable elements of `leaf` to `elements`, and describes the others in `problems`. If
/// the page `may_hold_records`, each element is also decoded as a record of the key space.
fn read_leaf(
    db: &Db<'_>,
    leaf: &Leaf<'_>,
    may_hold_records: bool,
    elements: &mut Vec<Element>,
    problems: &mut Vec<String>,
) {
    for index in 0..leaf.disjoint() {
        match leaf.item(index) {
            Ok(item) => {
                let bucket = item.is_bucket().then(|| Bucket::from_item(*db, &item));
                let root = bucket.transpose().unwrap_or_else(|error| {
                    problems.push(error.to_string());
                    None
                });
                let element = Element::of(&item, index, root.as_ref());
                let record = if may_hold_records { StoredRecord::of(&item) } else { None };
                elements.push(Element { record, ..element });
            }
            Err(error) => problems.push(error.to_string()),
        }
    }
    if leaf.disjoint() < leaf.count() {
        let (page, index) = (leaf.page(), leaf.disjoint());
        problems.push(Error::SharedBytes { page, index }.to_string());
    }
}

impl Element {
    /// Converts an `item` of a leaf; `bucket` is set if the item is one.
    fn of(item: &Item<'_>, index: usize, bucket: Option<&Bucket<'_>>) -> Self {
        Self {
            index,
            key: item.key.to_vec(),
            child: None,
            flags: Some(item.flags),
            value_bytes: Some(item.value.len()),
            value: Some(item.value.to_vec()),
            bucket_root: bucket.map(|bucket| match bucket.root() {
                Root::Page(root) => root,
                Root::Inline(_) => PageId(0),
            }),
            record: None,
        }
    }
}

impl StoredRecord {
    fn of(item: &Item<'_>) -> Option<Self> {
        let record = Record::decode(item).ok()?;
        let (key, value_bytes) = (record.kv.key.to_vec(), record.kv.value.len());
        Some(Self { at: record.key, key, value_bytes })
    }
}
