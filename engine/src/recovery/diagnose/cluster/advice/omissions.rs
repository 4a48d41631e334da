//! Finds the *omissions* of a recovery: what it loses or cannot vouch for, even if it has every
//! write in the inputs' dbs and WALs.

use super::context::{AdviceContext, ComparedInput};
use crate::{
    base::finding::{Code, Finding, Place, Severity},
    base::ids::MemberId,
    formats::pb::etcdserverpb::AlarmType,
    input::member::Opened,
    keyspace::schema::{Store, small},
    recovery::diagnose::Verdict,
    recovery::diagnose::cluster::comparison::{
        examined::Examined,
        facts::{Facts, LogFacts},
    },
};

/// The signs that the member of a data dir had later entries than its WAL shows.
const LOST_WAL_END_CODES: [Code; 4] =
    [Code::NextSegmentMissing, Code::TornWal, Code::WalBehind, Code::WalMissing];

/// Returns warnings about v2 keys that are not recovered, WALs that have lost their end, and a
/// CORRUPT alarm. `recovered` is the data that was chosen among the `examined` inputs.
pub(in crate::recovery::diagnose::cluster) fn find_omissions(
    context: &AdviceContext<'_>,
    examined: &[Examined],
    recovered: Option<&Opened>,
) -> Vec<Finding> {
    let mut omissions = Vec::from_iter(v2_data_omission(examined));
    if !source_has_complete_wal(context) && !complete_wals_cover_quorums(context) {
        omissions.extend(context.data_dirs().filter_map(|dir| {
            let sign = lost_wal_end(dir)?;
            Some(warning(sign.code, format!("{}: {}", dir.path.display(), sign.message)))
        }));
    }
    omissions.extend(recovered.and_then(|recovered| corrupt_alarm_omission(context, recovered)));
    omissions
}

fn warning(code: Code, message: String) -> Finding {
    Finding::warning(code, Place::File, message)
}

/// Returns a warning about the first input with data from the v2 API, which is not recovered.
fn v2_data_omission(examined: &[Examined]) -> Option<Finding> {
    examined.iter().filter(|input| input.facts.has(Code::V2Data)).find_map(|input| {
        let content = input.opened.as_ref()?.v2_summary()?.ok()?.content()?;
        let path = input.facts.path.display();
        let message = format!("the recovered data omits {content} from the v2 API in {path}");
        Some(warning(Code::V2Data, message))
    })
}

/// Returns the finding which shows that the WAL of `dir` has lost its last entries, if there is
/// one. The torn last record of an ordinary crash is only a note, and does not count.
fn lost_wal_end(dir: &Facts) -> Option<&Finding> {
    dir.findings().iter().find(|finding| {
        let is_being_written = dir.running && finding.code != Code::WalMissing;
        let hides_end = LOST_WAL_END_CODES.contains(&finding.code)
            || (finding.code == Code::WalDamaged && wal_ends_before_db(dir));
        hides_end && finding.severity != Severity::Note && !is_being_written
    })
}

/// Whether `dir` has lost data, and the readable part of its WAL ends before the db's last entry.
/// Damage after that entry is left out here, because the replay counts what it loses.
fn wal_ends_before_db(dir: &Facts) -> bool {
    let ends_before_db = |log: &LogFacts| log.first + log.marks.len() as u64 <= log.db.index;
    dir.verdict() == Some(Verdict::RecoverableWithLoss)
        && dir.log.as_ref().is_some_and(ends_before_db)
}

/// Whether the recovery source has a WAL that has not lost its end. If so, a member with a shorter
/// WAL is no worse than one that was not given.
fn source_has_complete_wal(context: &AdviceContext<'_>) -> bool {
    let source = context.recovery_source();
    source.is_some_and(|source| source.log.is_some() && lost_wal_end(source).is_none())
}

/// Whether every possible quorum includes a voter whose complete WAL is among the inputs. If so,
/// the lost end of any other WAL had no acknowledged write of its own.
fn complete_wals_cover_quorums(context: &AdviceContext<'_>) -> bool {
    let Some(quorum) = context.quorum().filter(|quorum| quorum.complete) else { return false };
    let is_complete =
        |input: &ComparedInput<'_>| input.has_trusted_wal() && lost_wal_end(input.facts).is_none();
    let lacks_complete_wal = |voter: &&u64| {
        !context.inputs().filter(is_complete).any(|it| it.belongs_to_one_of(&[MemberId(**voter)]))
    };
    quorum.conf.voters.iter().filter(lacks_complete_wal).count() < quorum.conf.majority()
}

/// Whether a quorum of the voters has the same data as the source of the recovery.
fn agrees_with_quorum(context: &AdviceContext<'_>) -> bool {
    let (Some(quorum), Some(source)) = (context.quorum(), context.source) else {
        return false;
    };

    let mut groups = context.contents.groups.iter();
    let group = groups.find(|group| group.contains(&source)).map_or(&[][..], Vec::as_slice);
    let agrees = |voter: &&u64| {
        let mut dirs = context.inputs().filter(|input| group.contains(&input.index));
        dirs.any(|dir| dir.belongs_to_one_of(&[MemberId(**voter)]))
    };
    quorum.conf.voters.iter().filter(agrees).count() >= quorum.conf.majority()
}

/// Returns a warning if a CORRUPT alarm in the `recovered` db names the member that the data comes
/// from. If it is unclear which member is meant, warns unless a quorum has the same data.
fn corrupt_alarm_omission(context: &AdviceContext<'_>, recovered: &Opened) -> Option<Finding> {
    let source = context.recovery_source()?;
    let alarms = small::alarms(&Store::new(recovered.database().ok()?)).ok()?.records;
    let sender_of_backup = || recovered.unpacked()?.manifest.as_ref()?.facts.member_id;
    let member = source.member.or_else(sender_of_backup);

    // etcd raises the alarm for member 0 if it cannot tell which member is corrupt.
    let is_source = |id: u64| member.is_some_and(|member| member.0 == id);
    let is_unclear = |id: u64| (id == 0 || member.is_none()) && !agrees_with_quorum(context);
    let corrupt_ids =
        alarms.iter().filter(|it| it.alarm() == AlarmType::Corrupt).map(|it| it.member_id);
    let id = corrupt_ids.filter(|id| is_source(*id) || is_unclear(*id)).max()?;

    let message = format!(
        "the data comes from {}, and the CORRUPT alarm {} its member, so keys and values may be \
         wrong. Compare it with the data of the other members",
        source.path.display(),
        if is_source(id) { "is active for" } else { "may be active for" }
    );
    Some(warning(Code::Corrupt, message))
}
