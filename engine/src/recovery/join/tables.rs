//! Chooses the copies of the buckets other than `key`. Each group of them can come from another
//! raft index.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use prost::Message as _;

use super::{
    chain::JoinedWal,
    family::{CopySet, SameHistoryCopies},
    relation::count_differing_bytes,
};
use crate::{
    forensics::salvage::{SalvagedBucket, SalvagedCommit},
    formats::pb::{authpb::User, entry::Decoded, leasepb::Lease},
    keyspace::rewrite::Records,
    keyspace::schema::small::comparable_ttl,
    keyspace::schema::{auth, bucket},
};

pub(super) const EMPTY_STORE_INDEX: u64 = 0;
const INITIAL_AUTH_REVISION: u64 = 1;

/// Buckets that change together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NonKeyBucketGroup {
    LeasesAndAlarms,
    Auth,
    MembershipAndMeta,
}

impl NonKeyBucketGroup {
    pub const ALL: [Self; 3] = [Self::LeasesAndAlarms, Self::Auth, Self::MembershipAndMeta];

    /// Returns the name of the group in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::LeasesAndAlarms => "leases",
            Self::Auth => "users",
            Self::MembershipAndMeta => "members",
        }
    }

    pub fn bucket_names(self) -> impl Iterator<Item = &'static str> {
        bucket::names(move |known| match known.part {
            bucket::Part::Keys => false,
            // An alarm refuses a grant.
            bucket::Part::Leases | bucket::Part::Alarms => self == Self::LeasesAndAlarms,
            bucket::Part::Auth => self == Self::Auth,
            bucket::Part::Cluster => self == Self::MembershipAndMeta,
        })
    }

    /// Returns the group that `entry` can change, or `None` if it is only about keys.
    pub fn changed_by(entry: &Decoded) -> Option<Self> {
        let Decoded::Request(request) = entry else { return Some(Self::MembershipAndMeta) };
        let is_about_keys = request.put.is_some()
            || request.delete_range.is_some()
            || request.txn.is_some()
            || request.range.is_some();
        let is_about_leases = request.lease_grant.is_some()
            || request.lease_revoke.is_some()
            || request.lease_checkpoint.is_some();
        let is_about_cluster = request.cluster_version_set.is_some()
            || request.cluster_member_attr_set.is_some()
            || request.downgrade_info_set.is_some();

        if is_about_keys {
            None
        } else if is_about_leases || request.alarm.is_some() {
            Some(Self::LeasesAndAlarms)
        } else if is_about_cluster || request.compaction.is_some() {
            Some(Self::MembershipAndMeta)
        } else {
            Some(Self::Auth)
        }
    }
}

/// A bbolt commit, with the position in the family of the copy that has it.
struct CommitInFile<'a> {
    file_index: usize,
    commit: &'a SalvagedCommit,
}

/// The bbolt commits in all dbs that share the raft log of a family.
pub(super) struct BboltCommits<'f, 'a> {
    inputs: &'f SameHistoryCopies<'a>,
    commits: Vec<CommitInFile<'a>>,
    pub cluster_began_empty: bool,
}

impl<'f, 'a> BboltCommits<'f, 'a> {
    /// Collects the commits, except those on free pages that may be from before a restore.
    pub fn collect(inputs: &'f SameHistoryCopies<'a>, wal: &JoinedWal<'a>) -> Self {
        let cluster_began_empty =
            inputs.copies_sharing_raft_log().any(|copy| copy.cluster_began_empty);

        let mut commits = Vec::new();
        for (file_index, copy) in inputs.copies_sharing_raft_log().enumerate() {
            for commit in &copy.db.bolt_commits {
                // A restore keeps the free pages of the snapshot, with commits of the old cluster.
                let is_leftover_on_free_pages = commit.has_freed_root;
                let may_predate_restore = is_leftover_on_free_pages && !cluster_began_empty;
                if !may_predate_restore || is_confirmed_by_wal(commit, wal) {
                    commits.push(CommitInFile { file_index, commit });
                }
            }
        }
        Self { inputs, commits, cluster_began_empty }
    }

    pub fn iter(&self) -> impl Iterator<Item = &'a SalvagedCommit> {
        self.commits.iter().map(|in_file| in_file.commit)
    }

    pub fn up_to_index(&self, max_index: u64) -> impl Iterator<Item = &'a SalvagedCommit> {
        self.iter().filter(move |commit| commit.index <= max_index)
    }

    /// Returns the newest intact copy of `group` up to `max_index`, or else what is left of the
    /// newest. It prefers an undisputed one from which the WAL leads to the newest commit without a
    /// gap.
    pub fn choose_buckets(
        &self,
        group: NonKeyBucketGroup,
        max_index: u64,
        wal: &JoinedWal<'_>,
    ) -> MergedBucketCopies {
        let indexes = BTreeSet::from_iter(self.up_to_index(max_index).map(|commit| commit.index));
        let newest_index = indexes.last().copied().unwrap_or_default();
        let can_catch_up_from = |index| wal.last_index_reachable_from(index) >= newest_index;

        let mut newest_complete = None;
        for index in indexes.into_iter().rev().chain([EMPTY_STORE_INDEX]) {
            let buckets = self.merge_buckets_at(group, index);
            if !buckets.is_complete {
                continue;
            }
            if !buckets.copies_differ && can_catch_up_from(index) {
                return buckets;
            }
            let is_unusable_empty_store =
                || index == EMPTY_STORE_INDEX && !can_catch_up_from(index);
            if newest_complete.is_none() && !is_unusable_empty_store() {
                newest_complete = Some(buckets);
            }
        }

        newest_complete.unwrap_or_else(|| self.merge_buckets_at(group, newest_index))
    }

    /// Merges the buckets of `group` from all commits at `applied_index`. Each bucket is chosen by
    /// a vote among its intact copies, or else pieced together from the damaged ones.
    fn merge_buckets_at(&self, group: NonKeyBucketGroup, applied_index: u64) -> MergedBucketCopies {
        let commits = Vec::from_iter(
            self.commits.iter().filter(|in_file| in_file.commit.index == applied_index),
        );
        let is_etcd_3_4 = commits.iter().all(|in_file| in_file.commit.term.is_none());
        // etcd 3.4 does not store its consistent index when only leases change.
        let allow_different_keys = group == NonKeyBucketGroup::LeasesAndAlarms && is_etcd_3_4;

        let mut joined = MergedBucketCopies::empty(group, applied_index);
        for name in group.bucket_names() {
            let copies = Vec::from_iter(commits.iter().filter_map(|in_file| {
                Some(BucketInBboltCommit {
                    file_index: in_file.file_index,
                    table: in_file.commit.non_key_bucket(name)?,
                })
            }));
            let versions = distinct_intact_versions(name, &copies, allow_different_keys);
            let records = match joined.choose_by_vote(versions, self.inputs) {
                Some(records) => records,
                None => joined.merge_damaged_copies(name, &copies, self.inputs),
            };
            joined.buckets.insert(name.as_bytes().to_vec(), records);
        }

        if group == NonKeyBucketGroup::MembershipAndMeta
            && let Some(first) = commits.first()
        {
            joined.add_unknown_buckets(first.commit);
        }

        if applied_index == EMPTY_STORE_INDEX {
            joined.init_as_empty_store(self.cluster_began_empty);
        }
        joined
    }
}

/// Whether `wal` has the last entry of `commit`, or else the next one, with the commit's term if
/// that is known.
fn is_confirmed_by_wal(commit: &SalvagedCommit, wal: &JoinedWal<'_>) -> bool {
    let applied_or_next = wal.entries_between(commit.index - 1, commit.index.saturating_add(1));
    applied_or_next.first().is_some_and(|entry| commit.term.is_none_or(|term| term == entry.term))
}

/// The buckets of one group at one raft index, merged from all copies.
pub(super) struct MergedBucketCopies {
    pub group: NonKeyBucketGroup,
    pub applied_index: u64,
    pub buckets: BTreeMap<Vec<u8>, Records>,
    pub source_copies: CopySet,
    pub is_complete: bool,
    pub copies_differ: bool,
}

impl MergedBucketCopies {
    fn empty(group: NonKeyBucketGroup, applied_index: u64) -> Self {
        Self {
            group,
            applied_index,
            buckets: BTreeMap::new(),
            source_copies: CopySet::EMPTY,
            is_complete: true,
            copies_differ: false,
        }
    }

    /// Gives the buckets the content of a new store. That is only complete if the cluster began
    /// empty, because a restored cluster began with data.
    fn init_as_empty_store(&mut self, cluster_began_empty: bool) {
        self.is_complete = cluster_began_empty;
        if let Some(records) = self.buckets.get_mut(bucket::AUTH.as_bytes()) {
            records.insert(auth::REVISION.into(), INITIAL_AUTH_REVISION.to_be_bytes().into());
        }
    }

    /// Returns the version that the most members have, and notes if it does not outvote the others.
    /// Returns `None` if there is no version apart from one in a file with a bad checksum.
    fn choose_by_vote(
        &mut self,
        mut versions: Vec<BucketVersion<'_>>,
        inputs: &SameHistoryCopies<'_>,
    ) -> Option<Records> {
        let votes = |version: &BucketVersion<'_>| inputs.count_distinct_members(version.found_in);
        versions.retain(|version| !inputs.is_single_corrupt_file(version.found_in));
        versions.sort_by_key(|version| Reverse(votes(version)));
        let (winner, losers) = versions.split_first()?;

        // Releases store members differently, and a new cluster gets its own.
        let must_copies_agree = self.group != NonKeyBucketGroup::MembershipAndMeta;
        if must_copies_agree {
            let is_tie =
                losers.iter().any(|loser| !inputs.outvotes(winner.found_in, loser.found_in));
            self.copies_differ |= is_tie;
        }

        self.source_copies.insert(winner.found_in.first()?);
        Some(winner.records.clone())
    }

    /// Pieces a bucket together from damaged copies. It is complete if each range of keys survives
    /// in some file whose checksum does not fail.
    fn merge_damaged_copies(
        &mut self,
        bucket_name: &str,
        copies: &[BucketInBboltCommit<'_>],
        inputs: &SameHistoryCopies<'_>,
    ) -> Records {
        let mut trusted = copies.to_vec();
        trusted.retain(|copy| !inputs.is_single_corrupt_file(CopySet::only(copy.file_index)));
        self.is_complete &= !trusted.is_empty() && !is_range_lost_everywhere(&trusted);
        let sources = if self.is_complete { trusted.as_slice() } else { copies };

        let mut merged = Records::new();
        for copy in sources {
            self.source_copies.insert(copy.file_index);
            for (key, value) in &copy.table.records {
                let has_better_source = self.is_complete && copy.is_in_damaged_key_range(key);
                if has_better_source {
                    continue;
                }
                let merged_value = merged.entry(key.clone()).or_insert_with(|| value.clone());
                self.copies_differ |= !are_values_equivalent(bucket_name, merged_value, value);
            }
        }
        merged
    }

    /// Copies the buckets that etcd is not known to have. They come from a later release or another
    /// program.
    fn add_unknown_buckets(&mut self, commit: &SalvagedCommit) {
        for (name, table) in &commit.non_key_buckets {
            if bucket::find(name).is_none() {
                self.is_complete &= table.lost_key_ranges.is_empty();
                self.buckets.insert(name.clone(), table.records.clone());
            }
        }
    }
}

/// One copy of a bucket, with the position in the family of the copy that has it.
#[derive(Clone, Copy)]
struct BucketInBboltCommit<'a> {
    file_index: usize,
    table: &'a SalvagedBucket,
}

impl BucketInBboltCommit<'_> {
    fn is_in_damaged_key_range(&self, key: &[u8]) -> bool {
        let mut gaps = self.table.lost_key_ranges.iter();
        gaps.any(|(start, end)| {
            start.as_slice() <= key && end.as_deref().is_none_or(|end| key < end)
        })
    }
}

/// Whether some key lies in a lost range of every copy. It suffices to test the starts of the
/// ranges: if ranges overlap, the start of one lies in all of them.
fn is_range_lost_everywhere(copies: &[BucketInBboltCommit<'_>]) -> bool {
    let mut gap_starts =
        copies.iter().flat_map(|copy| &copy.table.lost_key_ranges).map(|(start, _)| start);
    gap_starts.any(|key| copies.iter().all(|copy| copy.is_in_damaged_key_range(key)))
}

/// The content on which some copies of a bucket agree.
struct BucketVersion<'a> {
    records: &'a Records,
    found_in: CopySet,
}

/// Groups the intact `copies` of a bucket by their content. The newest commit of each file must
/// come first. With `allow_different_keys`, only the keys that two copies both have must agree.
fn distinct_intact_versions<'a>(
    bucket_name: &str,
    copies: &[BucketInBboltCommit<'a>],
    allow_different_keys: bool,
) -> Vec<BucketVersion<'a>> {
    let mut versions: Vec<BucketVersion<'a>> = Vec::new();

    for copy in copies.iter().filter(|copy| copy.table.lost_key_ranges.is_empty()) {
        let records = &copy.table.records;
        // The older commit of a file has no vote of its own.
        let file_already_has_version =
            versions.iter().any(|version| version.found_in.contains(copy.file_index));
        let matching = versions.iter_mut().find(|version| {
            (allow_different_keys || version.records.keys().eq(records.keys()))
                && agree_on_common_keys(bucket_name, version.records, records)
        });

        if let Some(version) = matching {
            version.found_in.insert(copy.file_index);
        } else if !file_already_has_version {
            versions.push(BucketVersion { records, found_in: CopySet::only(copy.file_index) });
        }
    }
    versions
}

fn agree_on_common_keys(bucket_name: &str, left: &Records, right: &Records) -> bool {
    left.iter().all(|(key, value)| {
        right.get(key).is_none_or(|other| are_values_equivalent(bucket_name, value, other))
    })
}

/// Whether two values of a bucket are equal, apart from the ways in which healthy members differ.
fn are_values_equivalent(bucket_name: &str, left: &[u8], right: &[u8]) -> bool {
    if left == right {
        return true;
    }

    match bucket_name {
        // A flag of its server decides whether a member stores the remaining time of a lease.
        bucket::LEASE => {
            let ttl = |value: &[u8]| Lease::decode(value).map(|lease| comparable_ttl(&lease));
            ttl(left) == ttl(right)
        }
        // Each member of etcd 3.4 salts a password itself.
        bucket::AUTH_USERS => {
            let without_password = |value: &[u8]| {
                User::decode(value).map(|user| User { password: Vec::new(), ..user })
            };
            let may_be_bit_flip = count_differing_bytes(left, right) <= 1;
            let may_differ_only_in_salt = || without_password(left) == without_password(right);
            !may_be_bit_flip && may_differ_only_in_salt()
        }
        _ => false,
    }
}
