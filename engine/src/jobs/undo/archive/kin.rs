//! Whether a cluster belongs to an archive, and whether a history has the data of the one before it.

use super::{
    Incident,
    about::{About, members_of},
    bases, refused, replay,
    shared::Archiver,
    unanswered,
    watch::Applied,
};
use crate::{
    error::{Error, ErrorKind},
    input::continuous::{BaseSnapshot, WalArchiverRun},
    input::datadir::RaftIdentity,
    jobs::Input,
    keyspace::mvcc::{self, View},
};

/// Refuses the member's cluster, whose id is new to the archive, unless it shares a member or a record with the end of a history.
pub(super) fn admit(
    archiver: &Archiver<'_>,
    owner: RaftIdentity,
    runs: &[WalArchiverRun],
) -> Result<(), Error> {
    let (dest, cluster) = (&archiver.dest, owner.cluster);
    let mut ends: Vec<(&WalArchiverRun, BaseSnapshot)> = Vec::new();
    for run in runs.iter().rev() {
        if ends.last().is_none_or(|(later, _)| later.timeline_number != run.timeline_number) {
            ends.extend(dest.contents(run)?.base_snapshots.pop().map(|base| (run, base)));
        }
    }
    if ends.is_empty() || archiver.options.accepted_cluster == Some(cluster) {
        return Ok(());
    }
    Applied::of(&archiver.member.status().map_err(unanswered)?)?
        .require_owner(owner, archiver.wal_dir)?;
    let snapshot = bases::snapshot(archiver)?;
    let own = members_of(snapshot.db()?)?;
    let is_shared = |members: Vec<String>| members.iter().any(|member| own.contains(member));
    let mut what = "no id, member name or data with the continuous archive";
    for (run, base) in &ends {
        if About::read(archiver, run, base)?.is_some_and(|about| is_shared(about.members)) {
            return Ok(());
        }
        match readable(replay::state(archiver, run, base, None))? {
            Some(end) if is_shared(members_of(end.db()?)?) => return Ok(()),
            Some(end) if overlap(archiver, &end, &snapshot)?.common > 0 => return Ok(()),
            Some(_) => {}
            None => {
                what = "no id, member name or data with the readable part of the continuous archive"
            }
        }
    }
    archiver
        .report(Incident::OtherCluster { cluster }, &format!("cluster {cluster} shares {what}"));
    Err(refused(
        &dest.path,
        "this continuous archive belongs to another cluster: choose another destination",
    ))
}

/// Whether the base `later` is known to have most of the keys with which the run of `end` ends, as after a restore.
pub(super) fn descends(
    archiver: &Archiver<'_>,
    end: (&WalArchiverRun, &BaseSnapshot),
    later: (&WalArchiverRun, &BaseSnapshot),
) -> Result<bool, Error> {
    let compared = replay::state(archiver, end.0, end.1, None).and_then(|end| {
        overlap(archiver, &end, &replay::state(archiver, later.0, later.1, Some(later.1.index))?)
    });
    Ok(readable(compared)?.is_some_and(|Overlap { keys, common }| keys == 0 || 2 * common > keys))
}

/// Returns `None` for a failure that another attempt would repeat.
fn readable<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(error) if error.kind() == ErrorKind::Damage => Ok(None),
        Err(error) if error.archive().is_some_and(|error| error.lacks_key()) => Ok(None),
        read => read.map(Some),
    }
}

struct Overlap {
    keys: u64,
    common: u64,
}

/// Counts the keys of `old`, and those that `new` has from the same write.
fn overlap(archiver: &Archiver<'_>, old: &Input, new: &Input) -> Result<Overlap, Error> {
    let spaces = (old.key_space(archiver)?, new.key_space(archiver)?);
    let count = || -> Result<Overlap, mvcc::Error> {
        let (old, new) = (View::latest(&spaces.0, archiver)?, View::latest(&spaces.1, archiver)?);
        let mut found = Overlap { keys: 0, common: 0 };
        for record in old.all_records() {
            let kv = record?.1.kv;
            let other = new.get(kv.key)?.map(|it| (it.kv.mod_revision, it.kv.value));
            found.keys += 1;
            found.common += u64::from(other == Some((kv.mod_revision, kv.value)));
        }
        Ok(found)
    };
    let found = count()?;
    old.check()?;
    new.check()?;
    Ok(found)
}
