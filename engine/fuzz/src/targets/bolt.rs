//! Targets for the db file.

use std::io::Cursor;

use etcdsnap_engine::{
    bolt::{
        self, Bucket, Db, PageId, Raw,
        bucket::Root,
        freelist::Freelist,
        map::{PageMap, PageUse},
        page::{Node, Page},
        walk::Subtree,
    },
    limits::Limits,
    mvcc::{KeySpace, hash_kv},
    progress::Silent,
    salvage::{Carver, Fates, Options, Plan, Survey},
    schema::Store,
    snapshot::{self, Image, Verification},
};

pub fn open(bytes: &[u8]) -> Option<Db<'_>> {
    Image::split(bytes).db(Limits::default()).ok()
}

pub fn verify(bytes: &[u8]) -> Option<Verification> {
    snapshot::verify(&Image::split(bytes), Limits::default(), &Silent).ok()
}

pub fn page(bytes: &[u8]) {
    let Some(page) = Page::claimed(PageId(3), bytes) else { return };
    match page.node() {
        Ok(Node::Branch(branch)) => branch.children().for_each(drop),
        Ok(Node::Leaf(leaf)) => leaf.items().for_each(drop),
        Err(_) => {}
    }
}

pub fn meta(bytes: &[u8]) {
    match bolt::meta::choose(Raw::new(bytes)) {
        Ok(metas) => {
            assert!(metas.slots.iter().flatten().all(|meta| meta.txid <= metas.active.txid));
            let _tail = open(bytes).map(|db| db.missing_tail());
        }
        Err(why) => {
            let _map = Db::without_meta(bytes, Limits::default(), &why)
                .map(|db| PageMap::by_headers(&db, why));
        }
    }
}

pub fn freelist(bytes: &[u8]) {
    let Some(db) = open(bytes) else { return };
    if let Ok(Some(list)) = Freelist::read(&db) {
        assert!(list.ids.len() * 8 <= bytes.len());
        let _runs = PageMap::read(&db, &Silent).unwrap().runs().count();
    }
}

pub fn check(bytes: &[u8]) {
    let Some(db) = open(bytes) else { return };
    let findings = bolt::check::check(&db, &Silent).unwrap();
    assert_eq!(findings, bolt::check::check_sequential(&db));
    let scan = |db: &Db<'_>| {
        let parts = db.root().bucket(b"key").ok()??.subtrees(7);
        Some(parts.iter().flat_map(Subtree::items).map(|item| item.map(|it| it.flags)).collect())
    };
    let Some(regular) = bolt::check::check_during(&db, b"key", &Default::default(), &Silent, scan)
    else {
        let has_pages = |key: Bucket<'_>| matches!(key.root(), Root::Page(_));
        let is_usual = findings.is_empty()
            && db.root().bucket(b"key").unwrap().is_some_and(has_pages)
            && scan(&db).is_some_and(|flags: Vec<_>| flags.iter().all(|flags| *flags == Ok(0)));
        return assert!(!is_usual, "the check during a scan refuses a sound db");
    };
    let map = PageMap::read(&db, &Silent).unwrap();
    assert_eq!((regular.result, regular.findings), (scan(&db), findings));
    assert_eq!(regular.totals, map.totals());
    let free = map.runs().filter(|run| run.usage == PageUse::Free);
    assert!(free.map(|run| run.first.0..run.first.0 + run.pages).eq(regular.used.gaps()));
}

pub fn db(bytes: &[u8]) {
    let (Some(db), Some(verified)) = (open(bytes), verify(bytes)) else { return };
    let pages = bolt::check::check(&db, &Silent).unwrap();
    assert!(pages.is_empty() || !verified.findings.is_empty(), "verify misses {pages:?}");
    if !verified.is_sound() {
        return;
    }
    let status = snapshot::status(&db, &Silent).expect("a sound db has a status");
    assert!(verified.live_keys.is_none_or(|keys| keys == status.live_keys));
    let space = KeySpace::open(&Store::new(db)).expect("a sound db has keys");
    let hash = hash_kv(&space, None, &Silent);
    assert!(!hash.as_ref().is_err_and(|error| error.is_damage()), "{hash:?}");
}

pub fn salvage(bytes: &[u8]) {
    for include_freed in [false, true] {
        let Ok(survey) = Survey::read(bytes, &Silent) else { return };
        let Ok(plan) = Plan::new(survey, Options { include_freed, ..Options::default() }, &Silent)
        else {
            continue;
        };
        let txid = plan.txid();
        let Ok((unsealed, _report)) = plan.write(Cursor::new(Vec::new()), &Silent) else {
            continue;
        };
        let saved = unsealed.seal(txid).unwrap().0.into_inner();
        let db = open(&saved).expect("salvage writes a db");
        assert_eq!(bolt::check::check(&db, &Silent).unwrap(), []);
        snapshot::status(&db, &Silent).expect("the saved records can be read");
    }
}

pub fn carve(bytes: &[u8]) {
    let Ok(carver) = Carver::new(bytes, Limits::default(), &Silent) else { return };
    let mut records = Vec::new();
    let _done = carver.run(&Silent, &mut |record| {
        assert!(record.offset < bytes.len() as u64);
        records.push(record.clone());
        true
    });
    let keys = records.iter().map(|record| record.key.clone());
    let Ok(fates) = Fates::read(bytes, keys, Limits::default(), &Silent) else { return };
    for record in &records {
        fates.of(record);
    }
}
