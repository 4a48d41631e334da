//! Finds records that are in the file but no longer in its database: deleted, compacted or
//! overwritten ones.
//!
//! The search covers every page that the newest tree does not reach, and the slack after the last
//! element of every page that it does. Leaf pages give complete records. In slack, and in pages
//! that are not leaves, a record is recognised by a revision that is followed by a message with the
//! same revision.

use std::collections::HashMap;

use super::{
    Error,
    fragment::{decode_partial, fragments},
    record::{offset_of, record, revision, user_key},
};
use crate::{
    base::parallel,
    base::{limits::Limits, progress::Progress},
    formats::bolt::{
        self, Bucket, Db, Error as BoltError, Item, PageId,
        map::PageMap,
        page_set::PageSet,
        salvage::{Budget, Candidate, NodeAt, Pages, Piece, scan, walk},
    },
    formats::pb::wire::KeyValueRef,
    keyspace::schema::{RecordKey, Store, bucket},
};

/// Number of pages whose records are collected before the caller gets them.
const CHUNK_PAGES: u64 = 2048;
/// Number of chunks that each thread works on at the same time.
const CHUNKS_PER_THREAD: usize = 4;

/// The place where a record was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// The page belongs to the tree of the older meta, but not to the newest tree.
    OlderTree,
    /// The record is in a leaf that no tree reaches, which is a free page.
    FreePage,
    /// The record is inside a page that is not a leaf any more, for example one whose beginning was
    /// overwritten.
    Fragment,
    /// The record lies after the last element of a page in use.
    Slack,
    /// The record lies after the last page of the database.
    Tail,
}

impl Origin {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Origin::OlderTree => "older-tree",
            Origin::FreePage => "free-page",
            Origin::Fragment => "fragment",
            Origin::Slack => "slack",
            Origin::Tail => "tail",
        }
    }
}

/// Describes how likely it is that a server wrote a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Certainty {
    /// The leaf is intact and in its place, and the record is consistent.
    High,
    /// The record is consistent.
    Medium,
    /// Part of the record is missing.
    Low,
}

impl Certainty {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Certainty::High => "high",
            Certainty::Medium => "medium",
            Certainty::Low => "low",
        }
    }
}

/// A record that the tree of the database does not lead to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Carved<'a> {
    /// The revision, and whether the record is a deletion.
    pub revision: RecordKey,
    /// The key that the client wrote.
    pub key: Vec<u8>,
    /// The client's value, or the part of it that was found.
    pub value: &'a [u8],
    /// The whole message as it is stored, or the part of it that was found.
    pub message: &'a [u8],
    /// Create revision, version and lease, if the record still has them.
    pub fields: Option<(i64, i64, i64)>,
    /// The page in which the record begins.
    pub page: PageId,
    /// Index of the element in its leaf; `None` if the record was found without one.
    pub index: Option<usize>,
    /// Offset of the record's revision in the file.
    pub offset: u64,
    /// Where it was found.
    pub origin: Origin,
    /// Whether the record is complete.
    pub complete: bool,
    /// How likely it is that a server wrote the record.
    pub certainty: Certainty,
    /// Whether the database has a different record at this revision, because of another history or
    /// damage.
    pub conflicts: bool,
}

/// Finds records that are not in the database.
pub struct Carver<'a> {
    pages: Pages<'a>,
    /// The pages that the newest tree reaches.
    live: PageSet,
    /// The pages that the older tree or the newest tree reaches.
    older: PageSet,
    candidates: Vec<Candidate>,
    /// The bucket `key`, if the database can be opened.
    keys: Option<Bucket<'a>>,
    high_water_mark: u64,
}

impl std::fmt::Debug for Carver<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Carver").field("candidates", &self.candidates.len()).finish_non_exhaustive()
    }
}

impl<'a> Carver<'a> {
    /// Determines which pages of `bytes` are in use, within `limits`. The database may be damaged:
    /// every page that its tree reaches counts as used.
    ///
    /// # Errors
    /// [`Error::Bolt`] for a big-endian file or if the work was interrupted.
    pub fn new(bytes: &'a [u8], limits: Limits, progress: &dyn Progress) -> Result<Self, Error> {
        if let Err(error @ BoltError::BigEndian { .. }) =
            bolt::meta::choose(crate::base::raw::Raw::new(bytes))
        {
            return Err(error.into());
        }

        let pages = Pages::open(bytes);
        let metas = pages.metas().to_vec();
        let db = Db::from_bytes(bytes, limits).ok();
        let live = PageSet::new(pages.count());
        let is_whole = match &db {
            Some(db) => mark_intact_trees(db, &live, progress)?,
            None => false,
        };
        if let Some(meta) = metas.first().filter(|_| !is_whole) {
            mark_reachable(&pages, meta.root, meta.high_water_mark.0, &live, progress)?;
        }
        // If both trees share a page, they also share everything below it, so it is not followed
        // twice.
        let older = live.clone();
        if let Some(meta) = metas.get(1) {
            mark_reachable(&pages, meta.root, meta.high_water_mark.0, &older, progress)?;
        }

        let keys = db.and_then(|db| Store::new(db).bucket(bucket::KEY).ok().flatten());
        let high_water_mark =
            metas.first().map_or(pages.count(), |meta| meta.high_water_mark.0).min(pages.count());
        let candidates = scan(&pages, &live, progress)?;
        Ok(Self { pages, live, older, candidates, keys, high_water_mark })
    }

    /// Makes the carver also find the copies of records that the database has.
    #[cfg(feature = "search")]
    pub(crate) fn with_copies(self) -> Self {
        Self { keys: None, ..self }
    }

    /// Calls `on_record` for every record, in file order, until it returns false.
    ///
    /// # Errors
    /// If the work was interrupted.
    pub fn run(
        &self,
        progress: &dyn Progress,
        on_record: &mut dyn FnMut(&Carved<'a>) -> bool,
    ) -> Result<(), Error> {
        progress.begin("carve", self.pages.bytes().len() as u64);
        let chunks: Vec<u64> = (0..self.pages.count().div_ceil(CHUNK_PAGES)).collect();
        let batch_len = rayon::current_num_threads().max(1) * CHUNKS_PER_THREAD;
        for batch in chunks.chunks(batch_len) {
            let found: Vec<Vec<Carved<'a>>> =
                parallel::map(batch, |chunk| self.carve_chunk(*chunk, progress));
            progress.go_on()?;
            if !found.iter().flatten().all(&mut *on_record) {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Returns the records that begin in the pages of a chunk, in page order.
    fn carve_chunk(&self, chunk: u64, progress: &dyn Progress) -> Vec<Carved<'a>> {
        let (from, to) = (chunk * CHUNK_PAGES, ((chunk + 1) * CHUNK_PAGES).min(self.pages.count()));
        progress.advance((to - from) * self.pages.page_size() as u64);
        let mut found = Vec::new();

        let first = self.candidates.partition_point(|candidate| candidate.page.0 < from);
        // A leaf that begins in the previous chunk may extend into this one.
        let mut leaf_end = first
            .checked_sub(1)
            .and_then(|before| self.candidates.get(before))
            .map_or(0, |before| before.page.0 + u64::from(before.pages));
        let mut candidates = self.candidates.iter().skip(first).peekable();

        let mut page = from;
        while page < to && !progress.interrupted() {
            let id = PageId(page);
            if let Some(candidate) = candidates.next_if(|candidate| candidate.page == id) {
                self.carve_leaf(candidate, &mut found);
                leaf_end = page + u64::from(candidate.pages);
            } else if self.live.contains(id) {
                if let Some(slack) = self.slack(id) {
                    self.carve_fragments(slack, slack.len(), Origin::Slack, &mut found);
                }
            } else if page >= leaf_end && page >= 2 {
                // Search up to the next page with a known use, even in the next chunk, because a
                // record can extend over the end of a page.
                let search_limit = (to + CHUNK_PAGES).min(self.pages.count());
                let next =
                    candidates.peek().map_or(search_limit, |next| next.page.0).min(search_limit);
                let end =
                    (page..next).find(|page| self.live.contains(PageId(*page))).unwrap_or(next);
                let bytes = self.pages.from(id, end - page);
                let origin =
                    if page >= self.high_water_mark { Origin::Tail } else { Origin::Fragment };
                let bytes_in_chunk = (end.min(to) - page) * self.pages.page_size() as u64;
                self.carve_fragments(
                    bytes,
                    usize::try_from(bytes_in_chunk).unwrap_or(usize::MAX),
                    origin,
                    &mut found,
                );
                page = end.max(page + 1);
                continue;
            }
            page += 1;
        }
        found
    }

    /// Returns the bytes after the last element of a page in use.
    fn slack(&self, page: PageId) -> Option<&'a [u8]> {
        let header = self.pages.header(page)?;
        if header.id != page.0 || header.flags.0 != bolt::layout::FLAG_LEAF {
            return None;
        }
        let NodeAt::Leaf(leaf) = self.pages.node(page, self.high_water_mark)? else { return None };
        let pages = u64::from(header.overflow).saturating_add(1);
        let bytes = self.pages.from(page, pages.min(self.high_water_mark - page.0));
        bytes.get(leaf.end()..)
    }

    /// Returns the origin of the records in a leaf at `page` that the newest tree does not reach.
    fn origin(&self, page: PageId) -> Origin {
        if page.0 >= self.high_water_mark {
            Origin::Tail
        } else if self.older.contains(page) {
            Origin::OlderTree
        } else {
            Origin::FreePage
        }
    }

    /// Adds the records of a leaf that the newest tree does not reach, and those in its slack.
    /// Exact copies of the database's records are skipped.
    fn carve_leaf(&self, candidate: &Candidate, found: &mut Vec<Carved<'a>>) {
        let leaf = candidate.open(&self.pages);
        let is_intact = leaf.own_id && leaf.is_whole();
        let origin = self.origin(candidate.page);
        let mut live = LiveRecords::new(self.keys);
        for piece in leaf.pieces() {
            match piece {
                Piece::Whole(item) => {
                    let Some((revision, kv)) = record(&item) else { continue };
                    let live_value = live.get(item.key);
                    if live_value == Some(item.value) {
                        continue;
                    }
                    found.push(Carved {
                        revision,
                        key: kv.key.to_vec(),
                        value: kv.value,
                        message: item.value,
                        fields: key_fields(revision, &kv),
                        page: candidate.page,
                        index: Some(item.index),
                        offset: offset_of(self.pages.bytes(), item.key),
                        origin,
                        complete: true,
                        certainty: if is_intact { Certainty::High } else { Certainty::Medium },
                        conflicts: live_value.is_some(),
                    });
                }
                Piece::Cut(item) => self.carve_cut_record(&item, origin, &mut live, found),
                Piece::Lost { .. } => {}
            }
        }

        let slack = leaf.bytes().get(leaf.end()..).unwrap_or_default();
        self.carve_fragments(slack, slack.len(), origin_of_slack(origin), found);
    }

    /// Adds a record whose value is cut off, if its key is readable and the database has no record
    /// with its revision.
    fn carve_cut_record(
        &self,
        item: &Item<'a>,
        origin: Origin,
        live: &mut LiveRecords<'a>,
        found: &mut Vec<Carved<'a>>,
    ) {
        let Some(revision) = revision(item.key) else { return };
        let Some(key) = user_key(item.value) else { return };
        if live.get(item.key).is_some() {
            return;
        }
        let value = decode_partial(item.value).map_or(&[][..], |partial| partial.kv.value);
        found.push(Carved {
            revision,
            key,
            value,
            message: item.value,
            fields: decode_partial(item.value)
                .and_then(|partial| key_fields(revision, &partial.kv)),
            page: item.page,
            index: Some(item.index),
            offset: offset_of(self.pages.bytes(), item.key),
            origin,
            complete: false,
            certainty: Certainty::Low,
            conflicts: false,
        });
    }

    /// Finds records in bytes without an element table. Only returns those that begin before the
    /// offset `before`.
    fn carve_fragments(
        &self,
        bytes: &'a [u8],
        before: usize,
        origin: Origin,
        found: &mut Vec<Carved<'a>>,
    ) {
        let mut live = LiveRecords::new(self.keys);
        for (start, revision, revision_len, partial) in
            fragments(bytes).take_while(|(start, ..)| *start < before)
        {
            let rest = bytes.get(start..).unwrap_or_default();
            let revision_bytes = rest.get(..revision_len).unwrap_or_default();
            let live_value = live.get(revision_bytes);
            if live_value.is_some_and(|live_value| {
                !partial.complete
                    || rest.get(revision_len..revision_len + live_value.len()) == Some(live_value)
            }) {
                continue;
            }
            let offset = offset_of(self.pages.bytes(), bytes) + start as u64;
            found.push(Carved {
                revision,
                key: partial.kv.key.to_vec(),
                value: partial.kv.value,
                message: rest.get(revision_len..revision_len + partial.len).unwrap_or_default(),
                fields: key_fields(revision, &partial.kv),
                page: PageId(offset / self.pages.page_size() as u64),
                index: None,
                offset,
                origin,
                complete: partial.complete,
                certainty: if partial.complete { Certainty::Medium } else { Certainty::Low },
                conflicts: live_value.is_some(),
            });
        }
    }
}

/// Returns the origin of the records in the slack of a leaf with this `origin`.
fn origin_of_slack(origin: Origin) -> Origin {
    if origin == Origin::Tail { Origin::Tail } else { Origin::Fragment }
}

/// Returns the create revision, version and lease of a put, unless it was cut off before its
/// version.
fn key_fields(revision: RecordKey, kv: &KeyValueRef<'_>) -> Option<(i64, i64, i64)> {
    (!revision.tombstone && kv.version > 0).then_some((kv.create_revision, kv.version, kv.lease))
}

/// Adds all pages of the trees of `db` to `reached` and returns true. Returns false if the trees
/// are damaged: then only the keys tell which records are in the database.
fn mark_intact_trees(
    db: &Db<'_>,
    reached: &PageSet,
    progress: &dyn Progress,
) -> Result<bool, Error> {
    let map = PageMap::read(db, progress)?;
    if !map.is_whole() {
        return Ok(false);
    }
    for run in map.runs().filter(|run| run.usage.bucket().is_some()) {
        (0..run.pages).for_each(|offset| {
            reached.insert(PageId(run.first.0 + offset));
        });
    }
    Ok(true)
}

/// Adds all pages below `root`, including those of every bucket, to `reached`.
fn mark_reachable(
    pages: &Pages<'_>,
    root: PageId,
    high_water_mark: u64,
    reached: &PageSet,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let budget = Budget::of(pages);
    let mut roots = vec![root];
    let mut seen: HashMap<u64, ()> = HashMap::new();
    while let Some(root) = roots.pop() {
        if seen.insert(root.0, ()).is_some() {
            continue;
        }
        let tree = walk(pages, root, high_water_mark, (&[], None), reached, &budget, progress)?;
        // The buckets are listed in the few leaves of the root, so the leaves of the key space need
        // not be opened.
        for leaf in tree.leaves.iter().take(MAX_ROOT_LEAVES) {
            let Some(NodeAt::Leaf(leaf)) = pages.node(*leaf, high_water_mark) else { continue };
            roots.extend(leaf.pieces().filter_map(bucket_root));
        }
    }
    Ok(())
}

/// Maximum number of leaves to search for buckets.
const MAX_ROOT_LEAVES: usize = 8;

/// Returns the root page of the bucket in `piece`, unless it is inline or no bucket.
fn bucket_root(piece: Piece<'_>) -> Option<PageId> {
    let Piece::Whole(item) = piece else { return None };
    let root = crate::base::raw::Raw::new(item.value).u64_le(bolt::layout::BUCKET_ROOT)?;
    (item.is_bucket() && root != 0).then_some(PageId(root))
}

/// Looks up the records that the database has.
struct LiveRecords<'a> {
    keys: Option<Bucket<'a>>,
}

impl<'a> LiveRecords<'a> {
    fn new(keys: Option<Bucket<'a>>) -> Self {
        Self { keys }
    }

    fn get(&mut self, key: &[u8]) -> Option<&'a [u8]> {
        self.keys.as_ref()?.get(key).ok().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::progress::Silent;

    /// The db of a real member.
    fn member(name: &str) -> Vec<u8> {
        use std::io::Read as _;
        let root = env!("CARGO_MANIFEST_DIR");
        let file =
            std::fs::File::open(format!("{root}/../testdata/members/{name}.tar.zst")).unwrap();
        let mut archive = tar::Archive::new(zstd::Decoder::new(file).unwrap());
        let is_db = |entry: &tar::Entry<'_, _>| entry.path().unwrap().ends_with("snap/db");
        let mut entry = archive.entries().unwrap().map(Result::unwrap).find(is_db).unwrap();
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).unwrap();
        bytes
    }

    fn members(set: &PageSet, pages: &Pages<'_>) -> Vec<u64> {
        (0..pages.count()).filter(|page| set.contains(PageId(*page))).collect()
    }

    /// A walk over intact trees serves as the oracle.
    #[test]
    fn the_pages_of_whole_trees_are_those_that_a_walk_reaches() {
        let mut older_differs = false;
        for name in ["clean-34", "clean-37", "crashed-35", "crashed-36", "kube-36", "authon-36"] {
            let bytes = member(name);
            let pages = Pages::open(&bytes);
            let db = Db::from_bytes(&bytes, Limits::default()).unwrap();
            let mapped = PageSet::new(pages.count());
            assert!(mark_intact_trees(&db, &mapped, &Silent).unwrap(), "{name}");
            let walked = PageSet::new(pages.count());
            let [newest, older] = pages.metas() else { panic!("{name} has two metas") };
            let high = newest.high_water_mark.0;
            mark_reachable(&pages, newest.root, high, &walked, &Silent).unwrap();
            assert_eq!(members(&mapped, &pages), members(&walked, &pages), "{name}");
            // Start with an empty set, so that pages that both trees share are followed in both.
            let alone = PageSet::new(pages.count());
            mark_reachable(&pages, older.root, older.high_water_mark.0, &alone, &Silent).unwrap();
            let of_older = members(&alone, &pages);
            let mut both = [members(&walked, &pages), of_older.clone()].concat();
            both.sort_unstable();
            both.dedup();
            let carver = Carver::new(&bytes, Limits::default(), &Silent).unwrap();
            assert_eq!(members(&carver.live, &pages), members(&walked, &pages), "{name}");
            assert_eq!(members(&carver.older, &pages), both, "{name}");
            older_differs |= of_older.iter().any(|page| !walked.contains(PageId(*page)));
        }
        assert!(older_differs, "one of them has an older tree of its own");
    }

    #[test]
    fn of_damaged_trees_the_map_takes_no_page() {
        let mut bytes = member("crashed-36");
        let db = Db::from_bytes(&bytes, Limits::default()).unwrap();
        let keys = db.root().bucket(bucket::KEY.as_bytes()).unwrap().unwrap();
        let leaf = keys.leaves().next().unwrap().unwrap().page().0 as usize * 4096;
        bytes[leaf..leaf + 4096].fill(0x55);
        let db = Db::from_bytes(&bytes, Limits::default()).unwrap();
        let live = PageSet::new(Pages::open(&bytes).count());
        assert!(!mark_intact_trees(&db, &live, &Silent).unwrap());
        assert!(live.is_empty());
    }
}
