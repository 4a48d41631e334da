//! Decides whether a cluster belongs to an archive, and whether a history has the data of the one
//! before it.

use super::{
    Incident,
    about::{BaseNote, member_hashes},
    bases, member_error, refusal, replay,
    shared::Archiver,
    watch::AppliedEntry,
};
use crate::{
    error::{Error, ErrorKind},
    input::continuous::{BaseSnapshot, WalArchiverRun},
    input::datadir::RaftIdentity,
    jobs::Input,
    keyspace::mvcc::{self, View},
};

/// Refuses the member's cluster, whose id is new to the archive, unless it shares a member or a
/// record with the end of a history.
pub(super) fn require_related_cluster(
    archiver: &Archiver<'_>,
    owner: RaftIdentity,
    runs: &[WalArchiverRun],
) -> Result<(), Error> {
    let (dest, cluster) = (&archiver.dest, owner.cluster);
    // The last base of each history, the newest first.
    let mut ends: Vec<(&WalArchiverRun, BaseSnapshot)> = Vec::new();
    for run in runs.iter().rev() {
        if ends.last().is_none_or(|(later, _)| later.timeline_number != run.timeline_number) {
            ends.extend(dest.contents(run)?.base_snapshots.pop().map(|base| (run, base)));
        }
    }
    if ends.is_empty() || archiver.options.accepted_cluster == Some(cluster) {
        return Ok(());
    }

    AppliedEntry::of(&archiver.member.status().map_err(member_error)?)?
        .require_owner(owner, archiver.wal_dir)?;
    let snapshot = bases::member_snapshot(archiver)?;
    let own_members = member_hashes(snapshot.db()?)?;
    let is_shared =
        |members: Vec<String>| members.iter().any(|member| own_members.contains(member));
    let mut shared_description = "no id, member name or data with the continuous archive";
    for (run, base) in &ends {
        if BaseNote::read(archiver, run, base)?.is_some_and(|about| is_shared(about.members)) {
            return Ok(());
        }
        match none_if_unreadable(replay::state_at(archiver, run, base, None))? {
            Some(end) if is_shared(member_hashes(end.db()?)?) => return Ok(()),
            Some(end) if overlap(archiver, &end, &snapshot)?.common > 0 => return Ok(()),
            Some(_) => {}
            None => {
                shared_description =
                    "no id, member name or data with the readable part of the continuous archive"
            }
        }
    }

    archiver.report(
        Incident::OtherCluster { cluster },
        &format!("cluster {cluster} shares {shared_description}"),
    );
    Err(refusal(
        &dest.path,
        "this continuous archive belongs to another cluster: choose another destination",
    ))
}

/// Returns whether the base `later` is known to have most of the keys with which the run of `end`
/// ends, as after a restore.
pub(super) fn continues_history(
    archiver: &Archiver<'_>,
    end: (&WalArchiverRun, &BaseSnapshot),
    later: (&WalArchiverRun, &BaseSnapshot),
) -> Result<bool, Error> {
    let compared = replay::state_at(archiver, end.0, end.1, None).and_then(|end| {
        overlap(archiver, &end, &replay::state_at(archiver, later.0, later.1, Some(later.1.index))?)
    });
    Ok(none_if_unreadable(compared)?
        .is_some_and(|Overlap { keys, common }| keys == 0 || 2 * common > keys))
}

/// Turns damage or a missing decryption key into `None`, because another attempt would fail in the
/// same way.
fn none_if_unreadable<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(error) if error.kind() == ErrorKind::Damage => Ok(None),
        Err(error) if error.archive().is_some_and(|error| error.lacks_key()) => Ok(None),
        read => read.map(Some),
    }
}

/// The number of keys in one state, and how many of them another state has too.
struct Overlap {
    keys: u64,
    common: u64,
}

/// Counts the keys of `old`, and those that `new` has from the same write.
fn overlap(archiver: &Archiver<'_>, old: &Input, new: &Input) -> Result<Overlap, Error> {
    let spaces = (old.key_space(archiver)?, new.key_space(archiver)?);
    let count = || -> Result<Overlap, mvcc::Error> {
        let (old, new) = (View::latest(&spaces.0, archiver)?, View::latest(&spaces.1, archiver)?);
        let mut overlap = Overlap { keys: 0, common: 0 };
        for record in old.all_records() {
            let kv = record?.1.kv;
            let other = new.get(kv.key)?.map(|it| (it.kv.mod_revision, it.kv.value));
            overlap.keys += 1;
            overlap.common += u64::from(other == Some((kv.mod_revision, kv.value)));
        }
        Ok(overlap)
    };
    let overlap = count()?;
    old.check()?;
    new.check()?;
    Ok(overlap)
}
