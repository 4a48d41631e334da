//! Summarises a record in eight bytes, which are enough to check most successive records without
//! reading them again.

use super::{Record, index::Words};

/// The version and create revision of a record. This is enough to see that the next record of the
/// same key is a valid successor. If a value is too large, or the record is inconsistent, it counts
/// as unknown.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RecordSummary {
    /// The create revision, for a put.
    create: u32,
    /// The version for a put, [`RecordSummary::DELETED`] for a deletion, or 0 if unknown.
    /// [`RecordSummary::COMPACTED`] is set if the record is not above the compaction mark.
    version: u32,
}

/// The kind of record that a summary describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Unknown,
    Deletion,
    Put { create: u32, version: u32 },
}

impl Words for RecordSummary {
    fn words(self) -> [u32; 2] {
        [self.create, self.version]
    }

    fn of_words([create, version]: [u32; 2]) -> Self {
        Self { create, version }
    }
}

impl RecordSummary {
    const COMPACTED: u32 = 1 << 31;
    const DELETED: u32 = Self::COMPACTED - 1;

    /// Summarises `record` of a store that is compacted to revision `compact`.
    pub(super) fn of(record: &Record<'_>, compact: i64) -> Self {
        let (main, kv) = (record.key.revision.main, &record.kv);
        let compacted_flag = if main <= compact { Self::COMPACTED } else { 0 };
        if record.key.tombstone {
            return Self { create: 0, version: Self::DELETED | compacted_flag };
        }

        let is_consistent =
            kv.create_revision <= main && (kv.version != 1 || kv.create_revision == main);
        let version = u32::try_from(kv.version).ok().filter(|version| *version < Self::DELETED);
        match (u32::try_from(kv.create_revision), version) {
            (Ok(create), Some(version)) if is_consistent => {
                Self { create, version: version | compacted_flag }
            }
            _ => Self { create: 0, version: compacted_flag },
        }
    }

    /// Whether this record is a valid successor of `previous`, the previous record of the same key.
    /// If this returns false, the records themselves must be checked.
    pub(super) fn follows(self, previous: Option<Self>) -> bool {
        match (previous.map(RecordSummary::kind), self.kind()) {
            (None, Kind::Put { version: 1, .. }) => true,
            (None, _) => self.is_compacted(),
            (Some(Kind::Unknown), _) | (_, Kind::Unknown) => false,
            (Some(Kind::Deletion), Kind::Deletion) => self.is_compacted(),
            (Some(Kind::Put { .. }), Kind::Deletion) => true,
            (Some(Kind::Deletion), Kind::Put { version, .. }) => version == 1,
            (
                Some(Kind::Put { create: previous_create, version: previous_version }),
                Kind::Put { create, version },
            ) => previous_create == create && previous_version + 1 == version,
        }
    }

    /// Whether the record is at or below the compaction mark, so that earlier ones may be missing.
    fn is_compacted(self) -> bool {
        self.version & Self::COMPACTED != 0
    }

    fn kind(self) -> Kind {
        match self.version & !Self::COMPACTED {
            0 => Kind::Unknown,
            Self::DELETED => Kind::Deletion,
            version => Kind::Put { create: self.create, version },
        }
    }
}
