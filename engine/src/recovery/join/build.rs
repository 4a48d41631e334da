//! Creates the db of a plan in memory. The intact leaves of the family's first file stay in place, so only branches and mended
//! leaves are new.

use std::{collections::BTreeMap, io::Cursor};

use super::{
    plan::{Plan, Stock},
    slot::{Body, Slot},
    tables::Group,
};
use crate::{
    base::collections::map_of,
    base::{limits::Limits, progress::Progress, source::Source},
    forensics::salvage::Readable,
    formats::bolt::{
        Db, PageId, TxId, layout,
        salvage::Found,
        write::{BucketOptions, BucketWriter, Options, PageSize, WriteError, Writer},
    },
    formats::pb::{entry::Decoded, raftpb::ConfState},
    input::member,
    input::replay::{self, Line, State},
    keyspace::rewrite::Records,
    keyspace::schema::{RecordKey, Revision, Store, bucket, meta},
};

type Pages = Cursor<Vec<u8>>;

/// The db at the start of `plan`.
pub(super) fn base(stock: &Stock<'_, '_>, plan: &Plan<'_>) -> Result<Source, member::Error> {
    let host = stock.family.0[0].copy;
    let pages = &host.db.pages;
    let page_size =
        PageSize::new(u32::try_from(pages.page_size()).unwrap_or_default()).unwrap_or_default();
    let page_bytes = u64::from(page_size.bytes());
    let leaves =
        if page_bytes == pages.page_size() as u64 { host.db.leaves.as_slice() } else { &[] };
    let last = leaves.iter().max().and_then(|page| pages.leaf(*page, pages.count()));
    let first = last.map_or(2, |leaf| leaf.page.0 + pages.pages_of(leaf.bytes().len()));
    let mut writer =
        Writer::after(Pages::default(), Options { page_size, ..Options::default() }, PageId(first));
    for (name, records) in small_buckets(plan) {
        let mut new = writer.bucket(&name, BucketOptions::default())?;
        records.iter().try_for_each(|(key, value)| new.put(key, value))?;
        if name == bucket::KEY.as_bytes() {
            let kept = Vec::from_iter(plan.cut.kept.iter().map(|at| &stock.slots[*at]));
            put_keys(
                &mut new,
                &kept,
                leaves.iter().filter_map(|page| intact(&host.db, *page, first)),
            )?;
        }
        new.close()?;
    }
    let written = writer.finish()?;
    let ([one, other], offset) = (written.metas(TxId(2))?, first * page_bytes);
    let writes =
        [(offset, written.get_ref().get_ref().as_slice()), (0, &one), (page_bytes, &other)];
    let file = if leaves.is_empty() {
        Ok(Source::from_bytes(Vec::new()))
    } else {
        host.files.db.try_clone()
    };
    let joined = file.and_then(|file| {
        let kept = offset.min(file.len() as u64);
        file.overlaid(kept, &writes)
    });
    joined.map_err(member::Error::Apply)
}

/// All buckets in order, `key` without its records.
fn small_buckets(plan: &Plan<'_>) -> BTreeMap<Vec<u8>, Records> {
    let mut buckets = map_of([(bucket::KEY.into(), Records::new())]);
    buckets.extend(plan.tables.iter().flat_map(|chosen| chosen.buckets.clone()));
    let settings = buckets.entry(bucket::META.into()).or_default();
    // A watcher must get an error, rather than miss a change.
    let scheduled = if plan.cut.has_history { plan.cut.compacted } else { plan.start.revision };
    for (name, main) in
        [(meta::FINISHED_COMPACT, plan.cut.compacted), (meta::SCHEDULED_COMPACT, scheduled)]
    {
        settings.remove(name.as_bytes());
        settings
            .extend((main > 0).then(|| (name.into(), Revision { main, sub: 0 }.encode().to_vec())));
    }
    buckets
}

/// The leaf at `page`, if bbolt reads it as we do, and it ends before the page `end`.
fn intact<'a>(file: &Readable<'a>, page: PageId, end: u64) -> Option<Found<'a>> {
    let (leaf, header) = (file.pages.leaf(page, end)?, file.pages.header(page)?);
    let stated = (header.flags.0, usize::from(header.count), u64::from(header.overflow) + 1);
    let found = (layout::FLAG_LEAF, leaf.count(), file.pages.pages_of(leaf.end()));
    (leaf.own_id && leaf.is_whole() && stated == found).then_some(leaf)
}

fn put_keys<'a>(
    new: &mut BucketWriter<'_, Pages>,
    mut rest: &[&Slot<'a>],
    leaves: impl Iterator<Item = Found<'a>>,
) -> Result<(), WriteError> {
    let key = |slot: &Slot<'_>| RecordKey { revision: slot.at, tombstone: slot.tombstone };
    let starts = leaves.filter_map(|leaf| Some((RecordKey::parse(leaf.ends()?.0).ok()?, leaf)));
    let mut leaves = starts.peekable();
    while let Some(next) = rest.first() {
        while leaves.next_if(|(first, _)| *first < key(next)).is_some() {}
        let leaf = leaves.next_if(|(first, _)| *first == key(next)).map(|(_, leaf)| leaf);
        let is_wanted = |leaf: &Found<'_>| {
            let pairs = leaf.items().zip(rest);
            let same = pairs.filter(|(item, slot)| matches!(slot.body, Body::Stored(it) if std::ptr::eq(it, item.value)));
            same.count() == leaf.count()
        };
        let count = match leaf.filter(is_wanted).and_then(|leaf| Some((leaf, leaf.ends()?))) {
            Some((leaf, ends)) => new.adopt(leaf.page, ends).map(|()| leaf.count())?,
            None => new.put(&key(next).encode(), &next.message()).map(|()| 1)?,
        };
        rest = &rest[count..];
    }
    Ok(())
}

/// Brings each part of `base` to the end of `plan`. Also returns whether the keys held still while the other parts caught up,
/// and the last revision that is known to be committed.
pub(super) fn replayed(
    base: &Source,
    stock: &Stock<'_, '_>,
    plan: &Plan<'_>,
    progress: &dyn Progress,
) -> Result<(crate::formats::bolt::patch::Patched, bool, i64), replay::Error> {
    let db = Db::from_bytes(base.bytes(), Limits::default())?;
    let newest = stock.family.tied().max_by_key(|(_, copy)| (copy.reach(), copy.line));
    let mut state =
        State::load(&Store::new(db), newest.map_or(Line::V3_4, |(_, copy)| copy.line), progress)?;
    let ids = |is_learner| {
        state
            .membership()
            .members()
            .filter(|it| it.is_learner == is_learner)
            .map(|it| it.id.0)
            .collect()
    };
    let conf = ConfState { voters: ids(false), learners: ids(true), ..ConfState::default() };
    state.membership_mut().begin(None, &conf);
    let first = plan.tables.iter().map(|chosen| chosen.index).fold(plan.start.index, u64::min);
    let terms = stock
        .commits
        .all
        .iter()
        .filter(|(_, it)| it.index <= plan.end)
        .filter_map(|(_, it)| it.term);
    let (mut term, mut held_still) = (terms.fold(0, u64::max), true);
    let known = stock.family.tied().map(|(_, copy)| copy.known()).fold(0, u64::max);
    let mut committed = state.keys().revision();
    for entry in stock.chain.between(first, plan.end) {
        progress.go_on()?;
        let decoded = Decoded::new(entry.r#type.unwrap_or_default(), entry.data);
        let chosen = plan.tables.iter().find(|chosen| Some(chosen.group) == Group::of(&decoded));
        if entry.index > chosen.map_or(plan.start.index, |chosen| chosen.index) {
            state.apply(entry.index, entry.term, &decoded)?;
        }
        held_still &=
            entry.index > plan.start.index || state.keys().revision() == plan.start.revision;
        if entry.index <= known {
            committed = state.keys().revision();
        }
        term = term.max(entry.term);
    }
    state.apply(plan.end, term, &Decoded::Empty)?;
    Ok((replay::patch(&db, state)?, held_still, committed))
}
