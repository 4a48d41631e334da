//! Clusters after a power failure: the logs of one or two members lack their last records, or end within one.
//!
//! Guards against choosing a log that is not the longest or not intact, and against losing entries because their
//! member does not know that they were committed.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use serde_json::Value;

use crate::{
    inspect::torn::Log,
    support::{
        advice::{Desk, doctor},
        clients::while_writing,
        cluster_death::{Morning, Plan, named, night, served, started},
        dataset::seed,
        fleet::Fleet,
        ledger::{Floor, View},
        ours,
        peers::{Line, Needs},
        records,
        suite::{Suite, is_long},
    },
};

/// Maximum number of records to remove from the end of a log.
const RECORDS: usize = 8;

/// The unit in which a disk writes, in bytes.
const SECTOR: usize = 512;

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        suite.add(
            format!("power_cut::what_{}_synced_is_kept", line.tag()),
            Needs::lines(&[line]).and_bbolt(),
            move |dir| cuts(line, dir),
        );
        if is_long() || line == Line::V36 {
            suite.add(
                format!("power_cut::a_{}_db_that_is_ahead_of_its_log", line.tag()),
                Needs::lines(&[line]),
                move |dir| ahead(line, dir),
            );
        }
    }
}

fn cuts(line: Line, dir: &Path) -> Result<()> {
    let mut rng = Rng::with_seed(seed().wrapping_mul(73).wrapping_add(line as u64));
    for number in 0..if is_long() { 25 } else { 2 } {
        let mut plan = Plan::random(line, number, &mut rng);
        (plan.size, plan.learner) = (3, false);
        let place = dir.join(format!("cut-{number}"));
        fs::create_dir(&place)?;
        let what = || format!("cut {number}, {plan:?}");
        let morning = night(&plan, &place).with_context(what)?;
        cut(line, &morning, &mut rng, &place).with_context(what)?;
        fs::remove_dir_all(&place)?;
    }
    Ok(())
}

/// A log has lost more entries than the db next to it. Disks that keep synced data do not do this, but the db still
/// has everything.
fn ahead(line: Line, dir: &Path) -> Result<()> {
    let mut rng = Rng::with_seed(seed().wrapping_mul(89).wrapping_add(line as u64));
    let mut fleet = Fleet::start(line, dir, 3, &[])?;
    let ledger = while_writing(fleet.urls(&[0, 1, 2]), rng.u64(..), |crowd| {
        crowd.wait_for(rng.u64(20..60))?;
        fleet.kill(2)?;
        crowd.send_to(fleet.urls(&[0, 1]));
        crowd.wait_for(rng.u64(60..100))?;
        crowd.pause();
        // The backend commits ten times per second.
        std::thread::sleep(Duration::from_millis(1000));
        fleet.kill_all()
    })?;
    let morning = Morning::from((fleet, ledger));
    let log = Log::newest(morning.dir(0))?;
    let end = log.starts[log.starts.len() - rng.usize(10..20)];
    fs::write(&log.path, &log.bytes[..end])?;
    let views = [View::torn(morning.dir(0), Some(end as u64))?, View::torn(morning.dir(2), None)?];
    for given in [vec![2, 0], vec![0]] {
        let place = dir.join(format!("given {}", given.len()));
        let paths: Vec<&Path> = given.iter().map(|n| morning.dir(*n)).collect();
        let advice = doctor(&paths)?;
        let what = || format!("given {}, n1 cut at {end}: {}", named(&given), advice.ran);
        ensure!(
            !advice.starts(),
            "its server does not start, or acts as if it never voted: {}",
            what()
        );
        let members = Desk::new(line, &place)?.follow(&advice.recovery()).with_context(what)?;
        for member in &members {
            let floor = Floor::HeldBy(&[&views[0], &views[1]]);
            morning.ledger.check(floor, &served(&member.gateway())?).with_context(what)?;
        }
    }
    Ok(())
}

/// Removes the end of a log. Returns a description, and the end of the intact part in the newest segment.
fn tear(data_dir: &Path, rng: &mut Rng) -> Result<(u64, String)> {
    let log = Log::newest(data_dir)?;
    let last = log.starts.len() - 1 - rng.usize(..RECORDS.min(log.starts.len()));
    let start = log.starts[last];
    let next = log.starts.get(last + 1).copied().unwrap_or(log.end);
    let inside = start + rng.usize(..next - start);
    let mut bytes = log.bytes.clone();
    let (end, what) = match rng.u32(..5) {
        0 => {
            bytes.truncate(inside);
            (start, format!("cut at {inside}, in the record at {start}"))
        }
        1 => {
            bytes.truncate(start);
            (start, format!("cut at {start}, before a record"))
        }
        2 => {
            bytes[start..].fill(0);
            (start, format!("zeros from {start}, before a record"))
        }
        3 => {
            bytes[inside..].fill(0);
            (start, format!("zeros from {inside}, in the record at {start}"))
        }
        _ => {
            // Whole sectors were never written.
            let sector = inside / SECTOR * SECTOR;
            bytes[sector..].fill(0);
            let whole = log.starts.iter().rfind(|at| **at <= sector).copied().unwrap_or(0);
            (whole, format!("zeros from sector {sector}, in the record at {whole}"))
        }
    };
    fs::write(&log.path, &bytes)?;
    Ok((end as u64, format!("{}: {what}", data_dir.display())))
}

/// Returns whether two of three logs have every acknowledged write and every entry that a member knows to be
/// committed. This is always true if disks keep synced data.
fn is_honest(morning: &Morning, views: &[View]) -> Result<bool> {
    let held = (0..views.len()).all(|away| {
        let pair: Vec<&View> = (0..views.len()).filter(|n| *n != away).map(|n| &views[n]).collect();
        morning.ledger.ensure_held(&pair).is_ok()
    });
    // Not every entry is an acknowledged write: some were rejected, or had no response.
    let ends = (0..views.len()).map(|n| ends(morning.dir(n))).collect::<Result<Vec<_>>>()?;
    let committed = ends.iter().map(|(committed, _)| *committed).max().unwrap_or_default();
    Ok(held && ends.iter().filter(|(_, last)| *last >= committed).count() >= 2)
}

/// Returns the last entry that is committed according to the member's files, and the last entry in its log.
fn ends(data_dir: &Path) -> Result<(u64, u64)> {
    // If the truncation counts as damage, the exit code is 1, but the output is still valid.
    let ran = ours::etcdsnap(&ours::words(&["info", "-w", "json"], data_dir, &[]))?;
    let info: Value = serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))?;
    let number = |field: &str| info[field].as_u64().unwrap_or_default();
    Ok((number("walCommit").max(number("consistentIndex")), number("walLastIndex")))
}

fn entries(data_dir: &Path, types: &str) -> Result<Vec<Value>> {
    let words = ours::words(&["wal", "--type", types, "-w", "json"], data_dir, &[]);
    let ran = ours::etcdsnap(&words)?;
    let mut entries = Vec::new();
    for record in serde_json::Deserializer::from_slice(&ran.stdout).into_iter::<Value>() {
        let record = record.with_context(|| format!("{ran}"))?;
        if record["type"] == "entry" {
            entries.push(record);
        }
    }
    Ok(entries)
}

/// The entries that etcd 3.4 applies without saving its consistent index. If such an entry is in
/// the db but is cut from the WAL, the db contradicts its WAL, which no power cut can cause.
struct EntriesWithoutSavedIndex {
    compactions: usize,
    lease_changes: Vec<Value>,
}

impl EntriesWithoutSavedIndex {
    fn read(line: Line, data_dir: &Path) -> Result<Self> {
        if line != Line::V34 {
            return Ok(Self { compactions: 0, lease_changes: Vec::new() });
        }
        Ok(Self {
            compactions: entries(data_dir, "compaction")?.len(),
            lease_changes: entries(data_dir, "lease-grant,lease-revoke")?,
        })
    }
}

/// Returns whether bbolt's own program shows that the db has applied one of `lease_changes`.
fn has_db_applied_any(data_dir: &Path, lease_changes: &[Value]) -> Result<bool> {
    let leases_in_db = records::lease_ids(&data_dir.join("member/snap/db"))?;
    for change in lease_changes {
        let id = change["request"]["id"].as_str().with_context(|| format!("no id in {change}"))?;
        let is_in_db = leases_in_db.contains(&u64::from_str_radix(id, 16)?);
        if is_in_db == (change["kind"] == "lease-grant") {
            return Ok(true);
        }
    }
    Ok(false)
}

fn cut(line: Line, morning: &Morning, rng: &mut Rng, place: &Path) -> Result<()> {
    let mut victims: Vec<usize> = (0..3).collect();
    rng.shuffle(&mut victims);
    victims.truncate(rng.usize(1..=2));
    let (mut ends, mut whats) = ([None; 3], Vec::new());
    let mut may_be_damage = false;
    let mut victims_with_leases_ahead_of_wal = Vec::new();
    for victim in victims {
        let data_dir = morning.dir(victim);
        let before = EntriesWithoutSavedIndex::read(line, data_dir)?;
        let (end, what) = tear(data_dir, rng)?;
        let after = EntriesWithoutSavedIndex::read(line, data_dir)?;

        may_be_damage |= after.compactions < before.compactions;
        let lost_lease_changes = &before.lease_changes[after.lease_changes.len()..];
        if !lost_lease_changes.is_empty() && has_db_applied_any(data_dir, lost_lease_changes)? {
            victims_with_leases_ahead_of_wal.push(victim);
        }
        ends[victim] = Some(end);
        whats.push(what);
    }
    let views = (0..3).map(|n| View::torn(morning.dir(n), ends[n])).collect::<Result<Vec<_>>>()?;
    let honest = is_honest(morning, &views)?;
    let given = loop {
        let mut given: Vec<usize> = (0..3).filter(|_| rng.u32(..3) > 0).collect();
        rng.shuffle(&mut given);
        // If two of three logs have lost synced entries, their members may elect a leader without these entries.
        if !given.is_empty() && (honest || given.len() < 3) {
            break given;
        }
    };
    let what = format!("{}; honest: {honest}, given {}", whats.join("; "), named(&given));
    eprintln!("conformance: {line} {what}");

    // `doctor` may blame the leases only of a db that really contradicts its WAL. It then leaves
    // the choice to the user, so there is no advice to follow.
    if line == Line::V34 {
        for member in &given {
            let alone = doctor(&[morning.dir(*member)])?.ran;
            if alone.stdout_text().contains(r#""code":"log-differs","where":"bucket lease""#) {
                let is_true_alarm = victims_with_leases_ahead_of_wal.contains(member);
                ensure!(is_true_alarm && alone.code == Some(1), "{what}: {alone}");
                return Ok(());
            }
        }
    }

    for n in (0..3).filter(|n| !given.contains(n)) {
        fs::rename(morning.dir(n), place.join(format!("lost-{n}")))?;
    }
    recovered(line, morning, &views, &given, honest, may_be_damage, place).context(what)
}

fn recovered(
    line: Line,
    morning: &Morning,
    views: &[View],
    given: &[usize],
    honest: bool,
    may_be_damage: bool,
    place: &Path,
) -> Result<()> {
    let paths: Vec<PathBuf> = given.iter().map(|n| morning.dir(*n).to_owned()).collect();
    let held: Vec<&View> = given.iter().map(|n| &views[*n]).collect();
    let advice = doctor(&paths)?;
    let said = || format!("{}", advice.ran);
    ensure!(advice.recover_from.is_some(), "no pick: {}", said());
    let mut intact = Vec::new();
    for n in given {
        let alone = doctor(&[morning.dir(*n)])?;
        if alone.quorum.intact == 1 {
            intact.push(*n);
        }
    }
    // The other logs can show that a member has lost synced entries.
    let ends = given.iter().map(|n| ends(morning.dir(*n))).collect::<Result<Vec<_>>>()?;
    let committed = ends.iter().map(|(committed, _)| *committed).max().unwrap_or_default();
    let short =
        |n: usize| given.iter().zip(&ends).any(|(at, (_, last))| *at == n && *last < committed);
    intact.retain(|n| !short(*n) || advice.counting.iter().any(|path| path == morning.dir(*n)));
    ensure!(advice.quorum.intact == intact.len(), "alone, {intact:?} are intact: {}", said());
    let majority = morning.has_majority(&intact);
    let right = if majority { advice.starts() } else { advice.recovers() };
    ensure!(right, "intact: {}: {}", named(&intact), said());
    let floor = if honest && majority { Floor::Everything } else { Floor::HeldBy(&held) };
    let members = if majority {
        started(morning, &intact)?
    } else {
        Desk::new(line, place)?.follow(&advice.recovery()).with_context(said)?
    };
    for member in &members {
        morning
            .ledger
            .check(floor, &served(&member.gateway())?)
            .with_context(|| format!("{} serves, after {}", member.spec.name, said()))?;
    }
    // A segment that is shorter than etcd allocates it looks like an incomplete copy.
    let is_shortened = advice.ran.stdout_text().contains("If this is an incomplete copy");
    if intact.len() == given.len() && !may_be_damage && !is_shortened {
        ensure!(advice.ran.code == Some(0), "what a power cut leaves is no damage: {}", said());
    }
    Ok(())
}
