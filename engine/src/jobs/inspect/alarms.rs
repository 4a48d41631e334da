//! Lists the alarms, which stop a cluster from accepting writes.

use std::path::Path;

use serde::Serialize;

use crate::{
    base::{finding::Finding, ids::MemberId, progress::Progress},
    error::Error,
    formats::pb::etcdserverpb::AlarmType,
    input::member::Options,
    jobs::{Answered, Input, ask_about_few},
    keyspace::schema::{Store, small},
};

/// The active alarms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Alarms {
    /// The alarms, in the order of the `alarm` bucket.
    pub alarms: Vec<Alarm>,
    /// Records that cannot be decoded.
    #[serde(skip)]
    pub findings: Vec<Finding>,
}

/// An alarm that a member raised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Alarm {
    /// The member that raised the alarm.
    pub member_id: MemberId,
    /// etcd's name of the alarm, such as `NOSPACE`, or its number if etcd has no name for it.
    pub alarm: String,
}

/// Lists the alarms.
///
/// # Errors
/// If the input cannot be read or a page is damaged.
pub fn alarms(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Alarms>, Error> {
    let question = |input: &Input| {
        let listed = small::alarms(&Store::new(input.sound_db(progress)?))?;
        let alarms = listed
            .records
            .iter()
            .map(|record| Alarm {
                member_id: MemberId(record.member_id),
                alarm: alarm_name(record.alarm),
            })
            .collect();
        Ok(Alarms { alarms, findings: listed.findings })
    };
    ask_about_few(
        path,
        &super::at::options_for_unversioned(path, reading, progress)?,
        progress,
        question,
        |_| false,
    )
}

/// Returns etcd's name for an alarm type, or the number if the type is unknown.
fn alarm_name(alarm: i32) -> String {
    match AlarmType::try_from(alarm) {
        Ok(known) => known.name().to_owned(),
        Err(_) => alarm.to_string(),
    }
}
