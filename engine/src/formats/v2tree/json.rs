//! Parses the JSON of a v2 store in a snapfile. It does not recurse, because directories can be
//! nested to any depth.

use std::collections::BTreeMap;

use serde::{Deserialize, de::IgnoredAny};

use super::tree::{Content, NodeId, ROOT, Tree};
use crate::base::time::Time;

/// The reason why the JSON is not a valid v2 store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("at byte {offset} of its JSON: expected {expected}")]
pub struct NotAStore {
    /// Offset of the error from the start of the JSON.
    pub offset: usize,
    /// What a server writes at this place.
    pub expected: &'static str,
}

/// Parses the nodes and the current index of a v2 store, and skips all other fields.
pub fn read(json: &[u8]) -> Result<Tree, NotAStore> {
    let mut reader = Reader { json, offset: 0 };
    let mut tree = Tree::default();
    let mut has_root = false;

    reader.expect(b'{', "an object")?;
    let mut is_first = true;
    while let Some(field) = reader.next_name(&mut is_first)? {
        match field.as_str() {
            "Root" => {
                has_root = true;
                reader.read_root(&mut tree)?;
            }
            "CurrentIndex" => tree.set_index(reader.value("an index")?),
            _ => reader.skip_value()?,
        }
    }
    if has_root { Ok(tree) } else { Err(reader.error("a field Root")) }
}

/// A cursor in the JSON. It parses the nesting of objects itself, and leaves all other values to
/// `serde_json`.
struct Reader<'j> {
    json: &'j [u8],
    offset: usize,
}

impl Reader<'_> {
    /// Parses a node with all its descendants into the root of `tree`.
    fn read_root(&mut self, tree: &mut Tree) -> Result<(), NotAStore> {
        // For each open JSON object: its node, whether it is the node's `Children` map, and whether
        // its first member is still to come.
        let mut open_objects: Vec<(NodeId, bool, bool)> = vec![(ROOT, false, true)];
        self.expect(b'{', "a node")?;
        while let Some((id, in_children, is_first)) = open_objects.last_mut() {
            let (id, in_children) = (*id, *in_children);
            let Some(name) = self.next_name(is_first)? else {
                open_objects.pop();
                continue;
            };
            if in_children {
                self.expect(b'{', "a node")?;
                let child = tree.add_empty_file(id, name.as_bytes());
                open_objects.push((child, false, true));
                continue;
            }

            match name.as_str() {
                "CreatedIndex" => {
                    let index = self.value("an index")?;
                    tree.edit(id, |node| node.created = index);
                }
                "ModifiedIndex" => {
                    let index = self.value("an index")?;
                    tree.edit(id, |node| node.modified = index);
                }
                "ExpireTime" => {
                    let text: String = self.value("a time")?;
                    tree.set_expiry(id, Time::parse(&text).and_then(Time::nanos));
                }
                "Value" => {
                    let text: String = self.value("a string")?;
                    tree.edit(id, |node| {
                        if let Content::File(value) = &mut node.content {
                            *value = text.into_bytes();
                        }
                    });
                }
                // For files, this is `null`.
                "Children" if self.peek() == Some(b'{') => {
                    self.expect(b'{', "nodes")?;
                    tree.edit(id, |node| {
                        if !node.is_dir() {
                            node.content = Content::Dir(BTreeMap::new());
                        }
                    });
                    open_objects.push((id, true, true));
                }
                _ => self.skip_value()?,
            }
        }
        Ok(())
    }

    fn error(&self, expected: &'static str) -> NotAStore {
        NotAStore { offset: self.offset, expected }
    }

    fn rest(&self) -> &[u8] {
        self.json.get(self.offset..).unwrap_or_default()
    }

    /// Skips white space, and returns the next byte without consuming it.
    fn peek(&mut self) -> Option<u8> {
        let rest = self.rest();
        let white_space = rest.iter().take_while(|byte| b" \t\r\n".contains(byte)).count();
        let next = rest.get(white_space).copied();
        self.offset = self.offset.saturating_add(white_space);
        next
    }

    /// Consumes `byte` after any white space. `expected` describes it in the error.
    fn expect(&mut self, byte: u8, expected: &'static str) -> Result<(), NotAStore> {
        if self.peek() != Some(byte) {
            return Err(self.error(expected));
        }
        self.offset = self.offset.saturating_add(1);
        Ok(())
    }

    /// Parses the next name in an object, including the comma before it unless `is_first` is set.
    /// Returns `None` at the end of the object.
    fn next_name(&mut self, is_first: &mut bool) -> Result<Option<String>, NotAStore> {
        if self.peek() == Some(b'}') {
            self.offset = self.offset.saturating_add(1);
            return Ok(None);
        }
        if !std::mem::replace(is_first, false) {
            self.expect(b',', "a comma or the end of the object")?;
        }
        let name = self.value("a name")?;
        self.expect(b':', "a colon")?;
        Ok(Some(name))
    }

    fn skip_value(&mut self) -> Result<(), NotAStore> {
        // serde_json skips ignored values without recursion.
        self.value::<IgnoredAny>("a value").map(|_| ())
    }

    /// Parses the next value as a `T`. `expected` describes it in the error.
    fn value<T: for<'de> Deserialize<'de>>(
        &mut self,
        expected: &'static str,
    ) -> Result<T, NotAStore> {
        let mut values = serde_json::Deserializer::from_slice(self.rest()).into_iter::<T>();
        let Some(Ok(value)) = values.next() else { return Err(self.error(expected)) };
        self.offset = self.offset.saturating_add(values.byte_offset());
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_read_as_a_server_wrote_it() {
        let json = br#"{"Root":{"Path":"/","CreatedIndex":0,"ModifiedIndex":0,"ExpireTime":"0001-01-01T00:00:00Z",
            "Value":"","Children":{"1":{"Path":"/1","CreatedIndex":0,"ModifiedIndex":0,
            "ExpireTime":"0001-01-01T00:00:00Z","Value":"","Children":{
            "empty":{"CreatedIndex":4,"ModifiedIndex":4,"ExpireTime":"0001-01-01T00:00:00Z","Value":"","Children":{}},
            "k":{"CreatedIndex":5,"ModifiedIndex":6,"ExpireTime":"2026-11-28T07:15:02.5+01:00","Value":"\u003cv\u003e","Children":null}}}}},
            "WatcherHub":{"EventHistory":{"Queue":{"Events":[null,[[]]]}}},"CurrentIndex":9,"Stats":{},"CurrentVersion":2}"#;
        let mut tree = read(json).unwrap();
        assert_eq!((tree.index(), tree.value(b"/1/k")), (9, Some(b"<v>".as_slice())));
        assert!(tree.get(b"/1/empty").unwrap().is_dir());
        assert!(tree.get(b"/0").unwrap().is_dir(), "a server has it, whatever it reads");
        let node = tree.get(b"/1/k").unwrap();
        assert_eq!((node.created, node.modified), (5, 6));
        assert_eq!(Time::from_nanos(node.expires.unwrap()).to_string(), "2026-11-28T06:15:02.5Z");
        tree.expire(node.expires.unwrap());
        assert!(tree.get(b"/1/k").is_none());
    }

    #[test]
    fn what_is_no_store_is_told() {
        let expected = |json: &[u8]| read(json).unwrap_err().expected;
        assert_eq!(expected(b""), "an object");
        assert_eq!(expected(b"{}"), "a field Root");
        assert_eq!(expected(b"[1]"), "an object");
        assert_eq!(expected(br#"{"Root":7}"#), "a node");
        assert_eq!(expected(br#"{"Root":{"Children":{"1":null}}}"#), "a node");
        assert_eq!(expected(br#"{"Root":{"Value":{}}}"#), "a string");
        assert_eq!(expected(br#"{"Root":{"CreatedIndex":-1}}"#), "an index");
        assert_eq!(expected(br#"{"Root":{"CreatedIndex":1"#), "a comma or the end of the object");
        assert_eq!(expected(br#"{"Root":{},}"#), "a name");
    }

    #[test]
    fn directories_nest_to_any_depth() {
        let depth = 200_000;
        let json = [
            r#"{"Root":{"Children":{"1":"#,
            &r#"{"Children":{"d":"#.repeat(depth),
            "{}",
            &"}}".repeat(depth),
            "}}}",
        ]
        .concat();
        let tree = read(json.as_bytes()).unwrap();
        let mut deepest = 0;
        tree.walk(b"/1", |path, _| -> Result<(), ()> {
            deepest = deepest.max(path.len());
            Ok(())
        })
        .unwrap();
        assert_eq!(deepest, 2 * depth);
    }

    /// As in Go, if a name occurs twice, the last value replaces the first one completely.
    #[test]
    fn of_two_nodes_of_one_name_the_last_one_counts() {
        let ending = r#"{"Value":"old","ExpireTime":"2026-11-28T07:15:02Z","Children":null}"#;
        let json = format!(
            r#"{{"Root":{{"Children":{{"1":{{"Children":{{"k":{ending},"k":{{"Value":"new"}}}}}}}}}}}}"#
        );
        let mut tree = read(json.as_bytes()).unwrap();
        tree.expire(i64::MAX);
        assert_eq!(tree.value(b"/1/k"), Some(b"new".as_slice()));
    }
}
