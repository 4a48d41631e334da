//! Targets for raft's files.

use etcdsnap_engine::{
    bolt::write::FreelistKind,
    member::Base,
    pb::{raftpb::ConfState, snappb},
    progress::Silent,
    replay::{self, Boot, Line, Until},
    snapfile,
    testkit::crc32c::crc32c,
    wal::{Log, Segment, SegmentName},
};
use prost::Message as _;

use super::{
    bolt::open,
    recipe::{Recipe, SEGMENT},
};

pub fn wal(bytes: &[u8]) {
    let first = |bytes| Segment { name: SEGMENT, bytes };
    // The last crc record, if there is one, begins a second segment.
    let split = bytes
        .chunks(8)
        .rposition(|word| word.starts_with(b"\x08\x04\x10"))
        .filter(|word| *word > 1);
    let segments = match split.map(|word| bytes.split_at((word - 1) * 8)) {
        Some((older, bytes)) => {
            vec![first(older), Segment { name: SegmentName { sequence: 1, index: 8 }, bytes }]
        }
        None => vec![first(bytes)],
    };
    let log = Log::read(&segments);
    for log in [log.clone().rejoined(), log.clone().bridged(8), log] {
        assert!(log.effective().is_sorted_by(|one, next| one.entry.index < next.entry.index));
        let _read = (log.summary(), log.entries_behind(0), log.unbroken_to(8));
    }
}

pub fn snapfile(bytes: &[u8]) {
    let sealed = snappb::Snapshot { crc: Some(crc32c(bytes)), data: Some(bytes.to_vec()) };
    for file in [bytes, &sealed.encode_to_vec()] {
        if let Ok(snapshot) = snapfile::decode(file)
            && let Ok(again) = snapfile::decode(&snapfile::encode(&snapshot))
        {
            assert_eq!(snapshot, again);
        }
    }
}

pub fn replay(bytes: &[u8]) {
    let Ok(recipe) = Recipe::decode(bytes) else { return };
    let segment = recipe.segment();
    let log = Log::read(&[Segment { name: SEGMENT, bytes: &segment }]);
    let (Ok(entries), Some(file)) = (log.entries_behind(0), recipe.db(FreelistKind::Absent)) else {
        return;
    };
    let db = open(&file).expect("the writer's db opens");
    for line in [Line::V3_4, Line::V3_5, Line::V3_6, Line::V3_7] {
        let boot = Boot {
            line,
            base: Base::Empty,
            start: 0,
            snapshot: 0,
            start_conf: ConfState { voters: vec![1], ..ConfState::default() },
            v2_store: None,
            entries: entries.clone(),
            broken: None,
            without_snapfile: false,
        };
        let _replayed = replay::replay(&db, &log, &boot, Until::default(), &Silent);
    }
}
