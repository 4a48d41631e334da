//! The most up-to-date member has lost its db, and its log begins after entry 1. Another member's db, with or without
//! its log, or a snapshot replaces the lost db.
//!
//! Guards against losing entries that exist in a log, because no single dir has everything.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;

use crate::support::{
    advice::{Desk, doctor},
    clients::while_writing,
    cluster_death::served,
    dataset::seed,
    fleet::Fleet,
    ledger::{Floor, View},
    peers::{Line, Needs, etcdctl},
    suite::{Suite, is_long},
};

/// What replaces the lost db.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum On {
    /// Another member's db.
    Db,
    /// An older copy of another member's db, together with that member's log.
    DbAndItsLog,
    /// A snapshot that is recent enough.
    Snapshot,
}

pub fn trials(suite: &mut Suite) {
    // 3.4 keeps 5,000 entries for members that are behind, and only sends a snapshot after that.
    for line in [Line::V35, Line::V36, Line::V37] {
        for (what, on) in [
            ("the_db_of_another", On::Db),
            ("the_db_and_log_of_another", On::DbAndItsLog),
            ("a_snapshot", On::Snapshot),
        ] {
            suite.add(
                format!("lent::the_log_of_one_{}_member_on_{what}", line.tag()),
                Needs::lines(&[line]),
                move |dir| rounds(line, on, dir),
            );
        }
    }
}

fn rounds(line: Line, on: On, dir: &Path) -> Result<()> {
    let mut rng = Rng::with_seed(seed().wrapping_mul(97).wrapping_add(line as u64));
    let rounds = if is_long() { 6 } else { 1 };
    for number in 0..rounds {
        let place = dir.join(format!("round {number}"));
        fs::create_dir(&place)?;
        round(line, on, &mut rng, &place).with_context(|| format!("round {number}"))?;
        fs::remove_dir_all(&place)?;
    }
    Ok(())
}

fn round(line: Line, on: On, rng: &mut Rng, dir: &Path) -> Result<()> {
    let catchup = match line {
        Line::V34 | Line::V35 => "--experimental-snapshot-catchup-entries=5",
        Line::V36 | Line::V37 => "--snapshot-catchup-entries=5",
    };
    let flags = [format!("--snapshot-count={}", rng.u32(10..40)), catchup.to_owned()];
    let mut fleet = Fleet::start(line, dir, 3, &flags)?;
    let leader = fleet.leader()?;
    let best = (leader + 1) % 3;
    // A member that sends a snapshot commits its db first.
    let (first, third) = match on {
        On::DbAndItsLog => ((leader + 2) % 3, leader),
        On::Db | On::Snapshot => (leader, (leader + 2) % 3),
    };
    let old = dir.join("old.db");
    let db_of = |fleet: &Fleet, n: usize| fleet.specs[n].data_dir.join("member/snap/db");
    if on == On::DbAndItsLog {
        // Without snapfiles, its log keeps every entry.
        fleet.kill(first)?;
        fs::copy(db_of(&fleet, first), &old)?;
        fleet.specs[first].extra.push("--snapshot-count=100000".to_owned());
        fleet.start_again(&[first])?;
    }
    let snapshot = dir.join("snapshot.db");
    let ledger = while_writing(fleet.urls(&[0, 1, 2]), rng.u64(..), |crowd| {
        crowd.wait_for(rng.u64(20..60))?;
        // It returns so late that the leader sends it a snapshot, after which its log continues.
        fleet.kill(best)?;
        crowd.send_to(fleet.urls(&[first, third]));
        crowd.wait_for(rng.u64(80..160))?;
        fleet.start_again(&[best])?;
        crowd.send_to(fleet.urls(&[0, 1, 2]));
        crowd.wait_for(rng.u64(10..40))?;
        std::thread::sleep(Duration::from_millis(rng.u64(..300)));
        if on == On::Snapshot {
            let args = ["snapshot".as_ref(), "save".as_ref(), snapshot.as_os_str()];
            etcdctl(line, &fleet.urls(&[first])[0], None, &args)?;
            crowd.wait_for(rng.u64(..40))?;
        }
        fleet.kill(first)?;
        crowd.send_to(fleet.urls(&[best, third]));
        crowd.wait_for(rng.u64(10..60))?;
        fleet.kill_all()
    })?;
    if on == On::DbAndItsLog {
        fs::copy(&old, db_of(&fleet, first))?;
    }
    let dir_of = |n: usize| fleet.specs[n].data_dir.as_path();
    let mut views = vec![View::of(dir_of(best), None)?];
    let other = if on == On::Snapshot {
        fs::rename(dir_of(first), dir.join("lost too"))?;
        snapshot.as_path()
    } else {
        views.push(View::of(dir_of(first), None)?);
        dir_of(first)
    };
    fs::rename(dir_of(third), dir.join("lost"))?;
    let db = db_of(&fleet, best);
    let how = rng.u32(..3);
    match how {
        0 => fs::remove_file(&db)?,
        1 => fs::write(&db, b"")?,
        _ => fs::write(&db, vec![0; usize::try_from(fs::metadata(&db)?.len())?])?,
    }
    for (number, given) in [[dir_of(best), other], [other, dir_of(best)]].into_iter().enumerate() {
        let advice = doctor(&given)?;
        let said = || format!("{how}, {:?}: {}", given, advice.ran);
        ensure!(advice.recover_from.as_deref() == Some(dir_of(best)), "{}", said());
        ensure!(advice.recovers() && advice.ran.code == Some(1), "{}", said());
        let place = dir.join(format!("given {number}"));
        let members = Desk::new(line, &place)?.follow(&advice.recovery()).with_context(said)?;

        let views: Vec<&View> = views.iter().collect();
        for member in &members {
            let floor = Floor::HeldBy(&views);
            ledger.check(floor, &served(&member.gateway())?).with_context(said)?;
        }
    }
    Ok(())
}
