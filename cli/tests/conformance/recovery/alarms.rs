//! A cluster has both the NOSPACE and the CORRUPT alarm.
//!
//! `etcdctl alarm disarm` ends every alarm. Advice about space must not let a member with wrong
//! data serve clients again.

use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::support::{
    advice::doctor,
    fleet::Fleet,
    gateway::{key, list, text},
    peers::{Line, Needs},
    suite::Suite,
};

pub fn trials(suite: &mut Suite) {
    suite.add(
        "alarms::advice_for_one_member_does_not_disarm_corrupt",
        Needs::lines(&[Line::V36]),
        advice_for_one_member_does_not_disarm_corrupt,
    );
}

fn advice_for_one_member_does_not_disarm_corrupt(dir: &Path) -> Result<()> {
    let mut fleet = Fleet::start(Line::V36, dir, 3, &[])?;
    let first_leader = fleet.leader()?;
    fleet.gateway(first_leader).call("kv/put", &json!({"key": key(b"/a"), "value": key(b"1")}))?;

    activate_alarm(&fleet, first_leader, "NOSPACE")?;
    let advice_with_nospace = advice_after_kill(&mut fleet, first_leader)?;
    ensure!(advice_with_nospace.contains(" alarm disarm"), "{advice_with_nospace}");

    let second_leader = fleet.leader()?;
    activate_alarm(&fleet, second_leader, "CORRUPT")?;
    let compaction = fleet.gateway(second_leader).call("kv/compaction", &json!({"revision": 2}));
    ensure!(format!("{compaction:?}").contains("corrupt cluster"), "{compaction:?}");

    let advice_with_both = advice_after_kill(&mut fleet, second_leader)?;
    ensure!(advice_with_both.contains(" endpoint status"), "{advice_with_both}");
    ensure!(!advice_with_both.contains(" compact "), "{advice_with_both}");
    ensure!(!advice_with_both.contains(" alarm disarm"), "{advice_with_both}");
    Ok(())
}

fn activate_alarm(fleet: &Fleet, member: usize, alarm: &str) -> Result<()> {
    let request = json!({"action": "ACTIVATE", "memberID": 1, "alarm": alarm});
    fleet.gateway(member).call("maintenance/alarm", &request)?;
    // A second request puts the commit index of the first one into the WAL.
    fleet.gateway(member).call("maintenance/alarm", &json!({"action": "GET"}))?;
    Ok(())
}

/// Returns the commands that `doctor` advises for the data dir of `member` alone.
fn advice_after_kill(fleet: &mut Fleet, member: usize) -> Result<String> {
    fleet.kill(member)?;
    let advice = doctor(&[&fleet.specs[member].data_dir])?;

    // `Advice::commands` omits the steps for a cluster whose other members still run.
    let answer: Value = serde_json::from_slice(&advice.ran.stdout)?;
    let commands: Vec<String> =
        list(&answer["next"]).iter().map(|step| text(&step["command"])).collect();
    Ok(commands.join("\n"))
}
