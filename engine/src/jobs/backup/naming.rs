//! Gives a snapshot a name of its own in a folder that other runs write to as well.

use std::{error::Error as _, io, iter::successors, time::Duration};

use super::save::{SaveJob, Saved};
use crate::{
    base::ids::{ClusterId, MemberId},
    base::time::Time,
    error::Error,
    formats::pb::etcdserverpb::AlarmType,
    input::archive::{self, is_url},
    input::shelf::{GeneratedName, Suspect},
    jobs::Input,
    keyspace::schema::{Store, small::alarms},
};

/// How many names a run tries, and how often it writes the snapshot.
const NAMES: u64 = 30;
const WRITES: u32 = 7;

impl SaveJob<'_> {
    pub(super) fn generate_file_name(
        &self,
        input: &Input,
        time: Time,
        cluster: ClusterId,
        suspect: Option<Suspect>,
    ) -> Result<GeneratedName, Error> {
        let is_encrypted = self.options.packing.recipients.is_some();
        Ok(GeneratedName {
            time,
            cluster,
            revision: input.revisions()?.current,
            suspect,
            is_encrypted,
        })
    }

    /// The order for a file in this folder.
    pub(super) fn with_file_name(&self, name: GeneratedName) -> Result<Self, Error> {
        let out = self.destination.output.path.join(name.to_string());
        Ok(Self {
            reason_to_distrust_backup: name.suspect,
            ..Self::new(&[], &out, self.options, self.progress)?
        })
    }

    /// Lets `write` save the snapshot as `name`. If that is taken, it dates the snapshot a second later: the other file may be
    /// encrypted to another key, or have the files of another node beside it.
    pub(super) fn write_under_unused_name(
        &self,
        mut name: GeneratedName,
        write: impl Fn(&Self, Time) -> Result<Saved, Error>,
    ) -> Result<Saved, Error> {
        let mut writes = 0;
        for _ in 1..NAMES {
            let path = self.destination.output.path.join(name.to_string());
            let is_in_store = || {
                is_url(&path)
                    && matches!(self.options.reading.unpacking.file_metadata(&path), Ok(Some(_)))
            };
            match self.with_file_name(name) {
                Ok(order) if order.destination.output.replaced => {}
                Ok(order) => {
                    writes += 1;
                    match write(&order, name.time) {
                        Err(error) if writes < WRITES && (is_taken(&error) || is_in_store()) => {}
                        written => return written,
                    }
                }
                Err(error) if is_taken(&error) || is_in_store() => {}
                Err(error) => return Err(error),
            }
            name.time = name.time.plus(Duration::from_secs(1));
        }
        write(&self.with_file_name(name)?, name.time)
    }
}

fn is_taken(error: &Error) -> bool {
    let cause = match error.archive() {
        Some(archive::Error::Io(error) | archive::Error::Store(error)) => Some(error),
        _ => successors(error.source(), |it| (*it).source()).find_map(|it| it.downcast_ref()),
    };
    cause.is_some_and(|it| it.kind() == io::ErrorKind::AlreadyExists)
}

/// Whether `input` has the alarm CORRUPT for `member`. etcd names member 0 if it cannot tell which one is wrong.
pub(super) fn has_corrupt_alarm(input: &Input, member: Option<MemberId>) -> bool {
    // The verification reports a damaged db.
    let listed = input.db().ok().and_then(|db| alarms(&Store::new(db)).ok());
    listed.into_iter().flat_map(|it| it.records).any(|one| {
        one.alarm == AlarmType::Corrupt as i32
            && (one.member_id == 0 || Some(MemberId(one.member_id)) == member)
    })
}
