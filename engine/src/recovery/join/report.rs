//! Says what a joined db took from which input, and what it lacks.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    ops::RangeInclusive,
};

use serde::Serialize;

use super::{
    plan::{DbRebuildPlan, MergedDbsAndWals},
    slot::UnverifiedReason,
};
use crate::{
    base::finding::{Code, Finding, Place, comma_list_up_to, counted, join_first_of_total},
    input::member::Proof,
    keyspace::mvcc::KeyName,
    keyspace::schema::Revision,
};

/// Maximum number of keys or ranges that one message lists.
const MAX_LISTED: usize = 20;

/// The data that a joined state took from one input.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Taken {
    /// The input, as it was given.
    pub path: String,
    /// Number of records from its db.
    pub records: u64,
    /// Number of entries from its log that were applied.
    pub entries: u64,
    /// Which of `leases`, `users` and `members` come from its db.
    pub others: Vec<&'static str>,
}

/// The sources of a joined state, and the data that is missing or unverified in it.
#[derive(Clone, Debug, Default)]
pub(crate) struct JoinReport {
    pub contributions: Vec<Taken>,
    /// Number of records that only the WALs had.
    pub records_only_in_wal: u64,
    /// The last revision of the joined records. The later ones come from a replay.
    pub replay_start_revision: i64,
    /// The revision after the last entry that is known to be committed.
    pub revision_committed: i64,
    /// What no input has. With any of these, the cluster may never have had this state.
    pub missing_data: Vec<Finding>,
    /// What comes from an intact source, but is disputed or not fully confirmed.
    pub unverified_data: Vec<Finding>,
    /// The keys that any of the findings name, in order.
    pub unverified_keys: Vec<KeyName>,
    pub unproven_records: BTreeMap<Revision, Proof>,
    /// Whether the replay may have begun at another revision than the member had at that entry.
    pub is_replay_start_assumed: bool,
}

impl JoinReport {
    pub(super) fn for_plan(merged: &MergedDbsAndWals<'_, '_>, plan: &DbRebuildPlan<'_>) -> Self {
        let start = plan.wal_replay_start;
        let mut report = Self {
            replay_start_revision: start.revision,
            is_replay_start_assumed: start.is_revision_guessed || !plan.missing_indexes.is_empty(),
            ..Self::default()
        };
        report.count_contributions(merged, plan);
        report.report_missing_writes(plan);
        report.report_damaged_buckets(plan);

        for (reason, keys) in &plan.records.unverified_keys_by_reason {
            report.report_unverified_keys(*reason, keys);
        }
        let keys = BTreeSet::from_iter(plan.records.unverified_keys_by_reason.values().flatten());
        report.unverified_keys = keys.into_iter().map(|key| KeyName::from(*key)).collect();
        report
    }

    pub(super) fn is_complete(&self) -> bool {
        self.missing_data.is_empty()
    }

    pub(super) fn report_possible_data_loss(&mut self, message: String) {
        self.missing_data.push(Finding::damage(Code::NoIntactCopy, Place::File, message));
    }

    fn report_intact_but_unverified(&mut self, message: String) {
        self.unverified_data.push(Finding::damage(Code::NotSettled, Place::File, message));
    }

    /// Counts what each input gave, and notes the records that are not proven. A record that
    /// several dbs have counts for the first.
    fn count_contributions(&mut self, merged: &MergedDbsAndWals<'_, '_>, plan: &DbRebuildPlan<'_>) {
        for (position, source) in merged.inputs.copies.iter().enumerate() {
            let buckets_from_source = plan
                .non_key_buckets
                .iter()
                .filter(|buckets| buckets.source_copies.contains(position));
            let non_key_bucket_names =
                buckets_from_source.map(|buckets| buckets.group.name()).collect();
            self.contributions.push(Taken {
                path: source.copy.files.path.display().to_string(),
                others: non_key_bucket_names,
                ..Taken::default()
            });
        }

        for item in merged.selected_records(plan) {
            match item.found_in_dbs.first() {
                Some(source_copy) => self.contributions[source_copy].records += 1,
                None => self.records_only_in_wal += 1,
            }
            let proof = merged.proof_of(item);
            if proof != Proof::Proven {
                self.unproven_records.insert(item.revision, proof);
            }
        }

        for source_copy in
            merged.wal.source_copies_between(plan.wal_replay_start.index, plan.last_index)
        {
            self.contributions[usize::from(*source_copy)].entries += 1;
        }

        self.contributions
            .retain(|input| input.records + input.entries > 0 || !input.others.is_empty());
    }

    fn report_missing_writes(&mut self, plan: &DbRebuildPlan<'_>) {
        if !plan.records.incomplete_revisions.is_empty() {
            let revisions =
                describe_ranges("revision", "revisions", &plan.records.incomplete_revisions);
            self.report_possible_data_loss(format!(
                "no input contains all records for {revisions}, so some keys may be missing"
            ));
        }

        if !plan.missing_indexes.is_empty() {
            let entries = describe_ranges("entry", "entries", &plan.missing_indexes);
            self.report_possible_data_loss(format!(
                "no WAL contains {entries}: the corresponding writes may be missing, and later \
                 transactions may take the wrong branch"
            ));
        }

        if plan.wal_replay_start.is_revision_guessed {
            self.report_possible_data_loss(format!(
                "cannot determine which WAL entry follows revision {}, so later writes may be \
                 missing or applied twice",
                plan.wal_replay_start.revision
            ));
        }
    }

    fn report_damaged_buckets(&mut self, plan: &DbRebuildPlan<'_>) {
        for buckets in &plan.non_key_buckets {
            let name = buckets.group.name();
            if !buckets.is_complete {
                self.report_possible_data_loss(format!(
                    "no input contains an intact copy of the {name}"
                ));
            }
            if buckets.copies_differ {
                self.report_intact_but_unverified(format!("the copies of the {name} differ"));
            }
        }
    }

    fn report_unverified_keys(&mut self, reason: UnverifiedReason, keys: &BTreeSet<&[u8]>) {
        let explanation = describe_unverified_reason(reason);
        let count = keys.len() as u64;
        let first_keys =
            Vec::from_iter(keys.iter().take(MAX_LISTED).map(|key| key.escape_ascii().to_string()));
        let message = format!(
            "{explanation}: {} ({})",
            counted(count, "key", "keys"),
            join_first_of_total(count, &first_keys)
        );

        if reason.has_value_from_intact_source() {
            self.report_intact_but_unverified(message);
        } else {
            self.report_possible_data_loss(message);
        }
    }
}

fn describe_unverified_reason(reason: UnverifiedReason) -> &'static str {
    match reason {
        UnverifiedReason::KeyVersionUnproven => {
            "the WAL confirms the value, but not the version or the create revision"
        }
        UnverifiedReason::IntactCopiesDiffer => {
            "intact copies differ, and neither a WAL nor a quorum of members shows which is correct"
        }
        UnverifiedReason::ValueDamagedInAllCopies => {
            "every copy of the value appears to be damaged"
        }
        UnverifiedReason::OnlyInFileWithBadChecksum => {
            "the record exists only in a file whose checksum does not match"
        }
        UnverifiedReason::ContradictsWal => {
            "the record stored for the key is inconsistent with the writes in the WAL"
        }
        UnverifiedReason::RecordIsGuessed | UnverifiedReason::UnreportedGuess => {
            "etcdsnap inferred the last change to the key but could not confirm it"
        }
        UnverifiedReason::LaterWriteMayBeLost => "a later change or deletion may be lost",
    }
}

/// Formats `ranges` for a message, such as `revisions 3 to 5`.
fn describe_ranges<T: PartialEq + Display>(
    singular: &str,
    plural: &str,
    ranges: &[RangeInclusive<T>],
) -> String {
    let is_single_number = matches!(ranges, [range] if range.start() == range.end());
    let noun = if is_single_number { singular } else { plural };

    let descriptions = ranges.iter().map(|range| {
        let first = range.start();
        let last = range.end();
        if first == last { first.to_string() } else { format!("{first} to {last}") }
    });
    format!("{noun} {}", comma_list_up_to(descriptions, MAX_LISTED))
}
