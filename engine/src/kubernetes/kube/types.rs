//! The types that API servers store in protobuf: the number, JSON name and format of each field.
//!
//! `testdata/kube/types` generates `types.txt` from the tags of the Go types of Kubernetes and
//! OpenShift. A protobuf descriptor is not sufficient, because it does not say which empty fields
//! Go omits, and which structures are embedded in their parent.

use std::{collections::HashMap, sync::LazyLock};

const TYPES_TXT: &str = include_str!("types.txt");

/// The number of fields that [`Message::find`] tries in order before it uses a binary search.
const LOOKAHEAD: usize = 4;

/// The types of all versions, each in its newest form.
static NEWEST: LazyLock<Types> = LazyLock::new(|| Types::parse(TYPES_TXT, None));

/// All types of one version of Kubernetes.
#[derive(Debug)]
pub(super) struct Types {
    /// The index in `messages` for each API version and kind.
    kinds: HashMap<(&'static str, &'static str), usize>,
    messages: Vec<Message>,
    /// The JSON names of all fields, sorted.
    names: Vec<&'static str>,
}

/// The JSON name of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Name {
    pub(super) text: &'static str,
    /// Position among the sorted names of all fields. It is faster to compare than the text.
    pub(super) order: usize,
}

/// A message with its fields, by number.
#[derive(Debug, Default)]
pub(super) struct Message {
    pub(super) fields: Vec<Field>,
    /// Indexes in `fields` of those that JSON always has, even if protobuf omits them.
    pub(super) always: Vec<usize>,
}

/// A field of a message.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) number: u32,
    /// The name in JSON; `None` if the value is embedded in its parent.
    pub(super) name: Option<Name>,
    /// How JSON treats an empty value.
    pub(super) empty: Empty,
    pub(super) count: Count,
    pub(super) kind: Kind,
    /// Whether JSON has the field even if it is not stored.
    always: bool,
}

/// How JSON treats an empty value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Empty {
    /// Shows it.
    Shown,
    /// Omits it, unless it is a structure, like Go's `omitempty`.
    Omitted,
    /// Omits it, even if it is a structure, like Go's `omitzero`.
    Absent,
}

/// The number of values in a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Count {
    /// Always one, because Kubernetes writes the field even if it is empty.
    One,
    /// At most one.
    Optional,
    List,
    /// A map of values by name.
    Map,
}

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Bool,
    Integer,
    Text,
    Bytes,
    /// A message, by its index in `messages`.
    Message(usize),
    /// A message that contains only a list or a map, by its index in `messages`. JSON has just the
    /// content.
    Wrapped(usize),
    Time,
    MicroTime,
    Quantity,
    IntOrString,
    /// A message that contains only JSON, such as `RawExtension` or `FieldsV1`. JSON has just the
    /// content.
    Json,
}

/// Returns the names of the fields of all built-in types. Protobuf stores numbers in their place.
#[cfg(feature = "search")]
pub(crate) fn field_names() -> &'static [&'static str] {
    &Types::newest().names
}

impl Types {
    /// Returns the types of all versions.
    pub(super) fn newest() -> &'static Self {
        &NEWEST
    }

    /// Returns the types of one minor version of Kubernetes 1, to decode and encode objects as it
    /// does.
    #[cfg(feature = "testkit")]
    pub(super) fn of_version(minor: u32) -> Self {
        Self::parse(TYPES_TXT, Some(minor))
    }

    /// Returns the message for a kind, or `None` if no version has the kind.
    pub(super) fn kind(&self, api_version: &str, kind: &str) -> Option<&Message> {
        self.kinds.get(&(api_version, kind)).map(|index| self.message(*index))
    }

    /// Returns group and name of every kind.
    pub(super) fn kinds(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let group = |api_version: &'static str| api_version.split_once('/').unwrap_or_default().0;
        self.kinds.keys().map(move |(api_version, kind)| (group(api_version), *kind))
    }

    /// Returns the name of a field, or `None` if no type has it.
    pub(super) fn name(&self, text: &str) -> Option<Name> {
        let order = self.names.binary_search(&text).ok()?;
        Some(Name { text: self.names.get(order)?, order })
    }

    /// Returns the names of all fields, sorted.
    #[cfg(test)]
    pub(super) fn names(&self) -> &[&'static str] {
        &self.names
    }

    /// Returns the type of the metadata, which every kind has in field 1.
    pub(super) fn metadata(&self) -> Option<Kind> {
        let pod = self.kind("v1", "Pod")?;
        pod.fields.first().map(|field| field.kind)
    }

    /// Returns the message at `index`, or one without fields if there is none.
    pub(super) fn message(&self, index: usize) -> &Message {
        static EMPTY: Message = Message { fields: Vec::new(), always: Vec::new() };
        self.messages.get(index).unwrap_or(&EMPTY)
    }

    /// Parses `types.txt` for one minor version, or merges all versions if `minor` is `None`. An
    /// unindented line starts a message or the list of kinds, and the indented lines after it are
    /// its fields or the kinds.
    fn parse(text: &'static str, minor: Option<u32>) -> Self {
        let headings = || text.lines().filter(|line| !line.starts_with([' ', '#']));
        let message_indexes: HashMap<&str, usize> =
            headings().enumerate().map(|(index, line)| (first_word(line), index)).collect();
        let mut types = Self { kinds: HashMap::new(), messages: Vec::new(), names: Vec::new() };

        // The newer and the older type of each field whose type has changed.
        let mut changed_types = Vec::new();
        let mut heading = "";
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let Some(line) = line.strip_prefix(' ') else {
                heading = first_word(line);
                types.messages.push(Message::default());
                continue;
            };
            let (line, versions) = VersionRange::split_off(line);
            if minor.is_some_and(|minor| !versions.contains(minor)) {
                continue;
            }

            if heading == "kinds" {
                let (api_version, message) = line.split_once(' ').unwrap_or_default();
                let kind = message.rsplit('.').next().unwrap_or_default();
                let index = message_indexes.get(message).copied().unwrap_or_default();
                types.kinds.insert((api_version, kind), index);
            } else if let (Some(message), Some(mut field)) =
                (types.messages.last_mut(), Field::parse(line, heading, &message_indexes))
            {
                // A field that the newest version no longer has is only shown if it is stored. So
                // is a newer one that Go always stores, because its absence shows that an older
                // version wrote the object.
                let is_always_stored = field.count == Count::One
                    && matches!(field.kind, Kind::Bool | Kind::Integer | Kind::Text);
                let is_newer = versions.first.is_some() && is_always_stored;
                field.always &= minor.is_some() || (versions.last.is_none() && !is_newer);
                changed_types.extend(message.add(field));
            }
        }

        for (newer, older) in changed_types {
            types.inherit(newer, older);
        }

        let fields = types.messages.iter().flat_map(|message| &message.fields);
        types.names = fields.filter_map(|field| Some(field.name?.text)).collect();
        types.names.sort_unstable();
        types.names.dedup();
        for message in &mut types.messages {
            for name in message.fields.iter_mut().filter_map(|field| field.name.as_mut()) {
                name.order = types.names.binary_search(&name.text).unwrap_or_default();
            }
            let always = message.fields.iter().enumerate().filter(|(_, field)| field.always);
            message.always = always.map(|(index, _)| index).collect();
        }
        types
    }

    /// Adds the fields of an older type that the newer one lacks.
    fn inherit(&mut self, newer: usize, older: usize) {
        let known = &self.message(newer).fields;
        let is_missing = |field: &&Field| known.iter().all(|known| known.number != field.number);
        let as_optional = |field: &Field| Field { always: false, ..*field };
        let added: Vec<Field> =
            self.message(older).fields.iter().filter(is_missing).map(as_optional).collect();
        if let Some(message) = self.messages.get_mut(newer) {
            message.fields.extend(added);
            message.fields.sort_by_key(|field| field.number);
        }
    }
}

impl Message {
    /// Returns the field with a number, and its index. The search begins at `start`, because stored
    /// fields are sorted by number.
    pub(super) fn find(&self, number: u32, start: usize) -> Option<(usize, &Field)> {
        let ahead = self.fields.get(start..)?.iter().take(LOOKAHEAD);
        let near = ahead.enumerate().find(|(_, field)| field.number == number);
        if let Some((ahead, field)) = near {
            return Some((start + ahead, field));
        }
        let index = self.fields.binary_search_by_key(&number, |field| field.number).ok()?;
        self.fields.get(index).map(|field| (index, field))
    }

    /// Adds a field. The first one with a number is the newest and wins. If the two have different
    /// message types, returns the indexes of the newer and the older type.
    fn add(&mut self, field: Field) -> Option<(usize, usize)> {
        match self.fields.last() {
            Some(newer) if newer.number == field.number => match (newer.kind, field.kind) {
                (Kind::Message(newer), Kind::Message(older)) if newer != older => {
                    Some((newer, older))
                }
                _ => None,
            },
            _ => {
                self.fields.push(field);
                None
            }
        }
    }
}

impl Field {
    /// Parses the line `NAME NUMBER FORM` of a field in the message `owner`. The last character of
    /// the name gives its [`Empty`], and the first character of the form gives its [`Count`].
    fn parse(
        line: &'static str,
        owner: &str,
        message_indexes: &HashMap<&str, usize>,
    ) -> Option<Self> {
        let mut words = line.split(' ');
        let (name, number, form) = (words.next()?, words.next()?.parse().ok()?, words.next()?);
        let empty = match name.as_bytes().last() {
            Some(b'?') => Empty::Omitted,
            Some(b'!') => Empty::Absent,
            _ => Empty::Shown,
        };
        let name = name.trim_end_matches(['?', '!']);

        let count = match form.as_bytes().first() {
            Some(b'*') => Count::Optional,
            Some(b'[') => Count::List,
            Some(b'{') => Count::Map,
            _ => Count::One,
        };
        let form = form.trim_start_matches(['*', '[', ']', '{', '}']);

        let message = |name: &str| {
            // A name that begins with a dot is in the same package as its owner.
            let package = owner.split('.').next().filter(|_| name.starts_with('.'));
            message_indexes.get(format!("{}{name}", package.unwrap_or_default()).as_str()).copied()
        };
        let kind = match form {
            "bool" => Kind::Bool,
            "int32" | "uint32" | "int64" => Kind::Integer,
            "string" => Kind::Text,
            "bytes" => Kind::Bytes,
            "Time" => Kind::Time,
            "MicroTime" => Kind::MicroTime,
            "Quantity" => Kind::Quantity,
            "IntOrString" => Kind::IntOrString,
            "RawExtension" | "FieldsV1" => Kind::Json,
            other => match other.strip_prefix('~') {
                Some(wrapped) => Kind::Wrapped(message(wrapped)?),
                None => Kind::Message(message(other)?),
            },
        };

        let always = match (empty, count) {
            (Empty::Shown, _) => true,
            // Go never omits a structure.
            (Empty::Omitted, Count::One) => kind.is_structure(),
            _ => false,
        };
        // The order is only known after all names.
        let name = (name != "-").then_some(Name { text: name, order: 0 });
        Some(Self { number, name, empty, count, kind, always })
    }
}

impl Kind {
    /// Returns whether this is a structure in Go.
    fn is_structure(self) -> bool {
        !matches!(self, Kind::Bool | Kind::Integer | Kind::Text | Kind::Bytes | Kind::Wrapped(_))
    }
}

/// The range of minor versions to which a line applies. It may be open on either side.
#[derive(Clone, Copy, Debug, Default)]
struct VersionRange {
    first: Option<u32>,
    last: Option<u32>,
}

impl VersionRange {
    /// Splits the versions off the end of a line, such as `19-24`, `19-` or `-24`.
    fn split_off(line: &'static str) -> (&'static str, Self) {
        let (rest, word) = line.rsplit_once(' ').unwrap_or_default();
        match word.split_once('-') {
            Some((first, last)) if !word.contains(['/', '.']) => {
                (rest, Self { first: first.parse().ok(), last: last.parse().ok() })
            }
            _ => (line, Self::default()),
        }
    }

    fn contains(self, minor: u32) -> bool {
        self.first.is_none_or(|first| first <= minor) && self.last.is_none_or(|last| minor <= last)
    }
}

fn first_word(line: &str) -> &str {
    line.split(' ').next().unwrap_or_default()
}
