//! Compares the library's `Kv` with the ranges and watches of a real server, at random revisions.

use std::{ops::Bound, path::Path};

use anyhow::{Result, ensure};
use etcdsnap_engine::{ChangeType, KeyValue, KeyValues, Kv, Reader};
use fastrand::Rng;
use serde_json::{Value, json};

use crate::support::{
    dataset::seed,
    facts,
    gateway::{Gateway, int, key, list},
    peers::{Line, Needs, programs},
    server::{Member, Spec, free_url},
    suite::Suite,
    sweep::amount,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let name = format!("kv::random_reads_equal_those_of_{}", line.tag());
        suite.add(name, Needs::lines(&[line]), move |dir| compare_all_inputs(line, dir));
    }
}

fn compare_all_inputs(line: Line, dir: &Path) -> Result<()> {
    let mut rng = Rng::with_seed(seed() ^ line as u64);
    let mut spec = Spec::single(line, &dir.join("data"), &free_url()?);
    spec.extra.push("--backend-batch-interval=1h".to_owned());
    let member = Member::start(spec.clone())?;
    let compacted = write_history(&member.gateway(), &mut rng)?;
    member.sigkill()?;

    let desk = Desk::new(dir);
    desk.ok("cp -a data crashed")?;
    let member = Member::start(spec)?;
    let server = member.gateway();
    let (latest, _) = facts::keys_at(&server, 0)?;
    let events = server.events(compacted + 1, latest)?;
    let etcdctl = programs(line)?.etcdctl.display();
    desk.ok(&format!(
        "{etcdctl} --endpoints {} --dial-timeout 30s snapshot save plain.db",
        member.client_url
    ))?;
    desk.ok("etcdsnap convert plain.db compressed.db.zst")?;

    let pool = rayon::ThreadPoolBuilder::new().num_threads(2).build()?;
    pool.install(|| {
        for name in ["plain.db", "compressed.db.zst", "crashed"] {
            let kv = Reader::open_mapped(dir.join(name))?.kv()?;
            ensure!(kv.revision() == latest, "{kv:?} is not at revision {latest}");
            ensure!((kv.state().entries_applied() > Some(0)) == (name == "crashed"));
            ensure!(kv.at(compacted - 1).is_err_and(|error| error.is_compacted()));
            ensure!(kv.at(latest + 1).is_err_and(|error| error.is_future_revision()));

            let mut revisions = vec![compacted, latest];
            revisions.extend((0..amount(25, 500)).map(|_| rng.i64(compacted..latest)));
            for revision in revisions {
                let kv = kv.at(revision)?;
                compare_ranges(&kv, &server, &mut rng)?;
                compare_history(&kv, &random_key(&mut rng), compacted, &events)?;
            }
        }
        Ok(())
    })
}

/// These keys are often prefixes of each other, and have the bytes that make range ends difficult.
fn random_key(rng: &mut Rng) -> Vec<u8> {
    (0..rng.usize(1..4)).map(|_| [0, b'a', b'b', 0xff][rng.usize(..4)]).collect()
}

/// Returns the compacted revision. A deletion commits the db, so the last requests are puts.
fn write_history(server: &Gateway, rng: &mut Rng) -> Result<i64> {
    server.call("lease/grant", &json!({"ID": "7", "TTL": "9000"}))?;
    let mut compacted = 0;
    for number in 0..400 {
        let name = random_key(rng);
        if number < 380 && rng.u8(..6) == 0 {
            let end = [&name[..], b"b"].concat();
            server.call("kv/deleterange", &json!({"key": key(&name), "range_end": key(&end)}))?;
        }

        let value = vec![rng.u8(..); [0, 10, 100, 9000][rng.usize(..4)]];
        let lease = if rng.bool() { "7" } else { "0" };
        let put = json!({"key": key(&random_key(rng)), "value": key(&value), "lease": lease});
        let answer = server.call("kv/put", &put)?;

        if number == 150 {
            compacted = int(&answer["header"]["revision"])? - 50;
            server.call(
                "kv/compaction",
                &json!({"revision": compacted.to_string(), "physical": true}),
            )?;
        }
    }
    Ok(compacted)
}

fn as_fact(item: &KeyValue) -> facts::Kv {
    facts::Kv {
        key: key(&item.key),
        value: key(&item.value),
        create_revision: item.create_revision,
        mod_revision: item.mod_revision,
        version: item.version,
        lease: item.lease,
    }
}

fn compare_ranges(kv: &Kv, server: &Gateway, rng: &mut Rng) -> Result<()> {
    let request = |start: &[u8], end: &[u8]| json!({"key": key(start), "range_end": key(end), "revision": kv.revision().to_string()});
    let served = |start: &[u8], end: &[u8]| range_items(server, &request(start, end));
    let mut variant_rng = rng.fork();
    let mut compare = |ours: KeyValues, start: &[u8], end: &[u8]| -> Result<()> {
        let items = ours.clone().collect::<Result<Vec<_>, _>>()?;
        ensure!(items.iter().map(as_fact).eq(served(start, end)?), "{ours:?}");
        compare_variant(ours, server, request(start, end), &mut variant_rng)
    };
    let start = random_key(rng);
    // As a range end, a single zero byte would mean all keys to the server.
    let end = Some(random_key(rng)).filter(|end| end != b"\0").unwrap_or(vec![1]);
    let extended = |key: &[u8], suffix: &[u8]| [key, suffix].concat();

    let found = kv.get(&start)?;
    ensure!(found.iter().map(as_fact).eq(served(&start, b"")?), "{start:?} in {kv:?}");
    compare(kv.prefix(&start), &start, &extended(&start, &[0xff; 4]))?;
    compare(kv.range(start.clone()..end.clone()), &start, &end)?;
    compare(kv.range(start.clone()..), &start, b"\0")?;
    compare(kv.range(..=end.clone()), b"\0", &extended(&end, b"\0"))?;
    compare(
        kv.range((Bound::Excluded(start.clone()), Bound::Excluded(end.clone()))),
        &extended(&start, b"\0"),
        &end,
    )
}

fn range_items(server: &Gateway, request: &Value) -> Result<Vec<facts::Kv>> {
    list(&server.call("kv/range", request)?["kvs"]).iter().map(facts::kv).collect()
}

/// Compares the count of a range, and its keys with a random order, limit and choice of values.
fn compare_variant(
    ours: KeyValues,
    server: &Gateway,
    mut request: Value,
    rng: &mut Rng,
) -> Result<()> {
    let (is_descending, is_keys_only) = (rng.bool(), rng.bool());
    let limit = [1, rng.usize(2..30), 1000][rng.usize(..3)];
    request["sort_order"] = json!(if is_descending { "DESCEND" } else { "ASCEND" });
    request["limit"] = json!(limit.to_string());
    let with_values = range_items(server, &request)?;
    request["keys_only"] = json!(is_keys_only);
    let answer = server.call("kv/range", &request)?;
    let mut served = list(&answer["kvs"]).iter().map(facts::kv).collect::<Result<Vec<_>>>()?;
    // etcd 3.7 leaves out the lease together with the value. Earlier versions keep it, as we do.
    served.iter_mut().zip(with_values).for_each(|(item, whole)| item.lease = whole.lease);

    let ours = if is_keys_only { ours.keys_only() } else { ours };
    ensure!(ours.try_count()? as i64 == int(&answer["count"])?, "the count of {request}");
    let items: Result<Vec<_>, _> = match is_descending {
        true => ours.clone().rev().take(limit).collect(),
        false => ours.clone().take(limit).collect(),
    };
    ensure!(items?.iter().map(as_fact).eq(served.iter().cloned()), "{request} in {ours:?}");
    if is_descending {
        let last = ours.last().transpose()?;
        ensure!(last.as_ref().map(as_fact).as_ref() == served.first(), "the last of {request}");
    }
    Ok(())
}

fn compare_history(kv: &Kv, name: &[u8], compacted: i64, events: &[Value]) -> Result<()> {
    let mut watched = Vec::new();
    for event in events {
        let change = if event["type"] == "DELETE" { ChangeType::Delete } else { ChangeType::Put };
        watched.push((change, facts::kv(&event["kv"])?));
    }
    watched.retain(|(_, item)| item.key == key(name) && item.mod_revision <= kv.revision());

    let mut ours = kv.history(name).collect::<Result<Vec<_>, _>>()?;
    let newest_first = kv.history(name).rev().collect::<Result<Vec<_>, _>>()?;
    ensure!(newest_first.iter().rev().eq(&ours), "{name:?} backwards in {kv:?}");
    ours.retain(|(_, item)| item.mod_revision > compacted);

    ensure!(
        ours.iter().map(|(change, item)| (*change, as_fact(item))).eq(watched),
        "{name:?} in {kv:?}"
    );
    Ok(())
}
