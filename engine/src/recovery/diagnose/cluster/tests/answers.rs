//! Tests the answer for artificial members. An error here could print a command that starts a
//! member that must not start, or one that cannot be pasted.

use std::{fs::File, os::unix::fs::symlink, path::Path};

use super::raft_model::intact_member_facts;
use crate::{
    base::ids::{ClusterId, MemberId},
    base::progress::Silent,
    input::clock::Clock,
    input::member::{self, Options},
    keyspace::schema::members::Member,
    recovery::diagnose::cluster::{
        Answer, Examined, RecoverySettings,
        comparison::{
            baseline::Baseline,
            facts::{Conf, Facts, LogFacts, Position, StateFacts},
            log_facts::Mark,
            survey::{Kinship, Survey},
        },
        diagnose_and_choose_state,
    },
    recovery::diagnose::{Verdict, Way},
    recovery::input_index::InputIndex,
};

/// A member of a three-member cluster, whose WAL has one entry for each of `terms`.
fn member(id: u64, terms: &[u64], commit_index: u64) -> Facts {
    let last_index = terms.len() as u64;
    let log = LogFacts {
        first: 1,
        marks: terms.iter().map(|term| Mark { term: *term, digest: *term }).collect(),
        term: terms.last().copied().unwrap_or_default(),
        recorded_commit_index: commit_index,
        is_intact: true,
        conf: Conf { voters: vec![1, 2, 3], learners: Vec::new() },
        ..LogFacts::default()
    };
    let state = StateFacts {
        applied: Some(last_index),
        revision: last_index as i64,
        members: (1..=3).map(|id| member_record(id, "http")).collect(),
        ..StateFacts::default()
    };

    Facts {
        path: format!("it's n{id}").into(),
        cluster: Some(ClusterId(7)),
        state: Some(state),
        ..intact_member_facts(id, log, last_index)
    }
}

fn member_record(id: u64, scheme: &str) -> Member {
    Member {
        id: MemberId(id),
        peer_urls: vec![format!("{scheme}://host-{id}:2380")],
        is_learner: false,
        name: format!("n{id}"),
        client_urls: vec![format!("{scheme}://10.0.0.{id}:2379")],
    }
}

/// Members at revision 2. A store at revision 1 has no keys, so it would not be recovered.
fn members_with_one_key(ids: &[u64]) -> Vec<Facts> {
    ids.iter().map(|id| member(*id, &[1, 1], 2)).collect()
}

fn wal_of(input: &mut Facts) -> &mut LogFacts {
    input.log.as_mut().unwrap()
}

fn db_of(input: &mut Facts) -> &mut StateFacts {
    input.state.as_mut().unwrap()
}

/// Diagnoses inputs that all hold the same data, so that only their `facts` tell them apart.
fn diagnose(facts: &[Facts]) -> Answer {
    diagnose_with_data(facts, &vec!["clean-36"; facts.len()])
}

/// The check for loss reads files, so each input is a link to one of the recorded data dirs.
fn diagnose_with_data(facts: &[Facts], recordings: &[&str]) -> Answer {
    let dir = tempfile::tempdir().unwrap();
    let examine = |(facts, name): (&Facts, &&str)| {
        let unpacked = dir.path().join(name);
        if !unpacked.exists() {
            let root = env!("CARGO_MANIFEST_DIR");
            let file = File::open(format!("{root}/../testdata/members/{name}.tar.zst")).unwrap();
            tar::Archive::new(zstd::Decoder::new(file).unwrap()).unpack(&unpacked).unwrap();
        }

        let path = dir.path().join(&facts.path);
        symlink(unpacked.join("data"), &path).unwrap();
        let opened = member::open(&path, &Options::default(), &Silent).unwrap();
        let facts = Facts { path, ..facts.clone() };
        Examined { opened: Some(opened), verification: None, clock: Clock::default(), facts }
    };
    let examined = Vec::from_iter(facts.iter().zip(recordings).map(examine));

    let settings = RecoverySettings::default();
    let outcome =
        diagnose_and_choose_state(&examined, &settings, &|task| format!("{task:?}"), &Silent);
    outcome.unwrap().answer
}

/// The name of the data dir to recover from.
fn source_name(answer: &Answer) -> Option<&str> {
    Path::new(answer.recover_from.as_ref()?).file_name()?.to_str()
}

fn finding_codes(answer: &Answer) -> Vec<&str> {
    answer.findings.iter().map(|finding| finding.code.as_str()).collect()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn members_that_lack_what_was_committed_are_not_started() {
    let up_to_date = member(1, &[1, 1, 1, 1, 1], 5);
    let lagging = |id| member(id, &[1, 1], 2);

    // Entry 5 was committed, but only one of three voters has it, so the two others are older
    // copies.
    let answer = diagnose(&[lagging(2), up_to_date.clone(), lagging(3)]);
    assert_eq!(
        finding_codes(&answer),
        ["no-majority", "rolled-back", "behind", "rolled-back", "behind"]
    );
    assert_eq!(source_name(&answer), Some("it's n1"));
    assert!(!answer.sound);
    assert!(answer.next.iter().all(|step| !step.command.starts_with("systemctl")));
    assert!(answer.next[0].command.starts_with("Recover { "));

    // If one of them is missing, that one may have the entry.
    let answer = diagnose(&[lagging(2), up_to_date]);
    assert_eq!(finding_codes(&answer), ["behind"]);
    assert!(answer.sound && answer.next[0].command == "systemctl start etcd");
}

#[test]
fn each_voter_and_learner_that_is_down_is_started() {
    let mut inputs = members_with_one_key(&[1, 2, 3, 4, 5, 6]);
    for (id, input) in (1..).zip(&mut inputs) {
        wal_of(input).conf = Conf { voters: vec![1, 2, 3, 4, 5], learners: vec![6] };
        db_of(input).members = (1..=6).map(|id| member_record(id, "http")).collect();
        input.running = id <= 3;
    }

    let answer = diagnose(&inputs);

    assert_eq!(answer.down.len(), 3);
    for (id, path) in (4..).zip(&answer.down) {
        assert!(path.ends_with(&format!("n{id}")) && answer.summary.contains(path), "{path}");
        let step_with = |words: String| answer.next.iter().find(|it| it.why.contains(&words));
        assert_eq!(step_with(format!("start n{id} ")).unwrap().only_if, None);
        let removal = step_with(format!("remove n{id} ")).unwrap();
        assert_eq!(removal.fallback_if, Some("a member does not start"));
    }
}

/// A member of a three-member cluster that etcd has bootstrapped, and that never had a leader.
fn bootstrapped(id: u64) -> Facts {
    let mut input = member(id, &[1, 1, 1], 3);
    wal_of(&mut input).has_all_records = true;
    db_of(&mut input).revision = 1;
    db_of(&mut input).members.iter_mut().for_each(|it| it.client_urls.clear());
    input
}

fn intact_voters(inputs: &[Facts]) -> Vec<u64> {
    Survey::new(inputs).quorum().unwrap().intact.iter().map(|id| id.0).collect()
}

#[test]
fn a_bootstrapped_voter_does_not_count_if_it_may_have_lost_writes() {
    // These WALs do not show who has proposed their entries, as after a purge.
    let with_data = |id| member(id, &[1, 1, 1, 2, 2], 5);
    assert_eq!(intact_voters(&[with_data(1), bootstrapped(2)]), [1]);
    assert_eq!(intact_voters(&[with_data(1), bootstrapped(2), with_data(3)]), [1, 3]);
    assert_eq!(intact_voters(&[bootstrapped(1), bootstrapped(2)]), [0; 0]);

    // Without pre-vote, it raises its term while it waits.
    let mut candidate = bootstrapped(2);
    (wal_of(&mut candidate).term, wal_of(&mut candidate).votes) = (3, vec![(2, 2), (3, 2)]);
    assert_eq!(intact_voters(&[with_data(1), candidate]), [1]);
}

#[test]
fn a_bootstrapped_voter_counts_if_it_cannot_have_lost_writes() {
    assert_eq!(intact_voters(&[1, 2, 3].map(bootstrapped)), [1, 2, 3]);

    let mut only_voter = bootstrapped(1);
    wal_of(&mut only_voter).conf.voters = vec![1];
    assert_eq!(intact_voters(&[only_voter]), [1]);

    let never_reached_by_n2 = |id| {
        let mut input = member(id, &[1, 1, 1, 2, 2], 5);
        db_of(&mut input).members[1].client_urls.clear();
        input
    };
    let inputs = [never_reached_by_n2(1), bootstrapped(2), never_reached_by_n2(3)];
    assert_eq!(intact_voters(&inputs), [1, 2, 3]);
}

#[test]
fn tls_needs_files_that_only_the_operator_knows() {
    let mut inputs = members_with_one_key(&[1, 2]);
    for input in &mut inputs {
        db_of(input).members = (1..=3).map(|id| member_record(id, "https")).collect();
    }

    let answer = diagnose(&inputs);

    let commands: Vec<&str> = answer.next.iter().map(|step| step.command.as_str()).collect();
    let remove = commands.iter().find(|command| command.contains("member remove")).unwrap();
    assert!(remove.contains("--cacert=ca.crt --cert=client.crt --key=client.key"), "{remove}");
    let start = commands.iter().rfind(|command| command.starts_with("etcd ")).unwrap();
    // etcd listens on addresses but is reached by names.
    assert!(start.contains("--listen-peer-urls https://0.0.0.0:2380"), "{start}");
    assert!(start.contains("--listen-client-urls https://10.0.0.3:2379"), "{start}");
    assert!(start.contains("--peer-cert-file /path/to/peer.crt"), "{start}");
}

fn commands_if_no_other_member_runs(inputs: &[Facts]) -> Vec<String> {
    let mut steps = diagnose(inputs).next;
    steps.retain(|step| {
        step.only_if.as_ref().is_none_or(|condition| !condition.contains("other members still run"))
    });
    steps.into_iter().map(|step| step.command).collect()
}

#[test]
fn members_with_the_same_name_get_different_ones() {
    let mut input = member(1, &[1, 1], 2);
    for record in &mut db_of(&mut input).members {
        record.name = "etcd".into();
    }

    let commands = commands_if_no_other_member_runs(&[input]);

    // With the same name they would be one member with three URLs, and each node would have a
    // cluster of its own.
    let initial_cluster =
        "etcd=http://host-1:2380,etcd-2=http://host-2:2380,etcd-3=http://host-3:2380";
    assert!(commands[1].contains(initial_cluster), "{commands:?}");
    for name in ["etcd", "etcd-2", "etcd-3"] {
        let start = format!("etcd --name {name} ");
        assert_eq!(commands.iter().filter(|command| command.starts_with(&start)).count(), 1);
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_name_that_the_flags_of_etcd_cannot_contain_is_replaced() {
    for name in ["a,b", "a=b", "../a", ".."] {
        let commands = commands_with_edited_members(1, |member| member.name = name.to_owned());
        assert!(commands[2].contains(" member-1=http://host-1:2380"), "{commands:?}");
    }
}

#[test]
fn next_to_a_learner_a_lost_voter_returns_as_a_voter() {
    let mut inputs = members_with_one_key(&[1, 2, 4]);
    for input in &mut inputs {
        wal_of(input).conf.learners = vec![4];
        db_of(input).members.push(member_record(4, "http"));
    }

    let commands = commands_if_no_other_member_runs(&inputs);

    // The learner is started too.
    let started = commands.iter().take_while(|command| *command == "systemctl start etcd");
    assert_eq!(started.count(), 3, "{commands:?}");
    let add_as_voter = "member add n3 --peer-urls=http://host-3:2380";
    assert!(commands[4].contains(add_as_voter), "{commands:?}");
    // etcd compares all members with `--initial-cluster`.
    assert!(commands[5].contains("n4=http://host-4:2380"), "{commands:?}");
    assert!(commands.iter().all(|command| !command.contains("promote")), "{commands:?}");
}

#[test]
fn all_lost_members_are_removed_before_one_is_added() {
    let mut inputs = members_with_one_key(&[1, 2, 3]);
    for input in &mut inputs {
        wal_of(input).conf.voters = (1..=5).collect();
        db_of(input).members = (1..=5).map(|id| member_record(id, "http")).collect();
    }

    let commands = commands_if_no_other_member_runs(&inputs);

    assert!(commands[3].contains("member remove 4"), "{commands:?}");
    assert!(commands[4].contains("member remove 5"), "{commands:?}");
    assert!(commands[5].contains("member add n4"), "{commands:?}");
    // By then, n5 is not a member.
    assert!(!commands[6].contains("n5=") && commands[6].contains("n4="), "{commands:?}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn etcdctl_gets_a_user_if_authentication_is_on() {
    let mut inputs = members_with_one_key(&[1, 2]);
    let without_auth = commands_if_no_other_member_runs(&inputs).concat();
    assert_eq!(without_auth.matches("etcdctl ").count(), 4);
    assert_eq!(without_auth.matches("--user=root:PASSWORD ").count(), 0);

    for input in &mut inputs {
        db_of(input).auth = true;
    }
    let with_auth = commands_if_no_other_member_runs(&inputs).concat();
    assert_eq!(with_auth.matches("etcdctl ").count(), 4);
    assert_eq!(with_auth.matches("--user=root:PASSWORD ").count(), 4);

    let removal_step =
        diagnose(&inputs).next.into_iter().find(|step| step.command.contains("remove"));
    assert!(removal_step.unwrap().why.contains("replace PASSWORD"));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_cluster_without_space_is_made_writable() {
    const START: &str = "systemctl start";
    const COMPACT: &str = " compact ";
    const DEFRAG: &str = " defrag ";
    const DISARM: &str = " alarm disarm ";
    const RECOVER: &str = "Recover ";
    let action_of = |command: &String| {
        [START, COMPACT, DEFRAG, DISARM, RECOVER]
            .into_iter()
            .find(|action| command.contains(action))
    };
    let advised_actions = |inputs: &[Facts]| {
        Vec::from_iter(commands_if_no_other_member_runs(inputs).iter().filter_map(action_of))
    };

    let mut inputs = [1, 2, 3].map(|id| member(id, &[1, 1], 2));
    assert_eq!(advised_actions(&inputs), [START, START, START, RECOVER]);

    for input in &mut inputs {
        db_of(input).nospace = true;
    }
    assert_eq!(advised_actions(&inputs), [START, START, START, COMPACT, DEFRAG, DISARM, RECOVER]);

    // etcd refuses to compact the same revision again.
    for input in &mut inputs {
        db_of(input).compact_revision = 2;
    }
    assert_eq!(advised_actions(&inputs), [START, START, START, DEFRAG, DISARM, RECOVER]);
}

#[test]
fn a_majority_of_an_even_number_and_what_covers_it_are_told_apart() {
    let mut one_of_two_voters = member(1, &[1, 1], 2);
    if let Some(log) = &mut one_of_two_voters.log {
        log.conf.voters = vec![1, 2];
    }

    // Both voters acknowledged every write, so nothing is lost, although one voter alone cannot
    // elect itself.
    let answer = diagnose(&[one_of_two_voters]);
    let quorum = answer.quorum.as_ref().unwrap();
    assert_eq!((quorum.voters, quorum.intact, quorum.needed), (2, 1, 2));
    assert!(quorum.complete && answer.sound);
    // The absent voter may still run, so the steps that keep the cluster come before the recovery.
    let recovery = answer.next.iter().find(|step| step.command.starts_with("Recover "));
    let promises_every_write = |why: &str| why.contains("No acknowledged write is lost");
    assert!(recovery.is_some_and(|step| promises_every_write(&step.why)), "{:#?}", answer.next);
}

/// The commands for a single member, after `edit_member` was applied to all members in its db.
fn commands_with_edited_members(
    voter_count: u64,
    edit_member: impl Fn(&mut Member),
) -> Vec<String> {
    let mut input = member(1, &[1, 1], 2);
    let state = input.state.as_mut().unwrap();
    let template = state.members[0].clone();
    let peer_urls_of = |id: u64| vec![format!("http://host-{id}:2380")];
    let record_with_id =
        |id| Member { id: MemberId(id), peer_urls: peer_urls_of(id), ..template.clone() };
    state.members = (1..=voter_count).map(record_with_id).collect();
    state.members.iter_mut().for_each(edit_member);
    input.log.as_mut().unwrap().conf.voters = (1..=voter_count).collect();

    diagnose(&[input]).next.into_iter().map(|step| step.command).collect()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn commands_that_cannot_be_run_fill_no_memory() {
    let huge_text = "n".repeat(1 << 20);
    let commands = commands_with_edited_members(3, |member| member.name.clone_from(&huge_text));
    let fallback_names = "member-1=http://host-1:2380,member-2=http://host-2:2380";
    assert!(commands.iter().any(|command| command.contains(fallback_names)), "{commands:?}");
    let commands =
        commands_with_edited_members(3, |member| member.peer_urls.push(huge_text.clone()));
    assert!(commands.iter().all(|command| command.len() < 1000), "{commands:?}");

    // Each of 1,000 command lines would contain all 1,000 members.
    let commands =
        commands_with_edited_members(1000, |member| member.name = format!("n{}", member.id));
    assert!(commands.iter().any(|command| command.starts_with("Recover ")));
    assert!(commands.concat().len() < 1000, "{commands:?}");

    let url = "http://127.0.0.1:2380";
    let commands =
        commands_with_edited_members(3, |member| member.peer_urls = vec![url.to_owned(); 10_000]);
    assert!(commands.concat().len() < 1000, "{}", commands.concat().len());
}

#[test]
#[ignore = "slow: runs in the gate"]
fn what_diverged_is_called_overruled_only_where_nobody_missing_can_have_committed_it() {
    // With five voters, the three others may have had a leader of term 5 that committed entries 3
    // and 4.
    for (voter_count, is_overruled) in [(3, true), (5, false)] {
        let mut inputs = [member(1, &[1, 1, 3, 3], 2), member(2, &[1, 1, 4], 2)];
        for input in &mut inputs {
            wal_of(input).conf.voters = (1..=voter_count).collect();
        }

        let baseline = Baseline::new(&Survey::new(&inputs), &inputs);

        assert_eq!(baseline.member, Some(InputIndex::new(1)));
        assert_eq!(baseline.overlaps[0].diverged, Some((3, 4)));
        assert_eq!(baseline.overlaps[0].overruled.is_some(), is_overruled, "{voter_count}");
        assert_eq!(
            finding_codes(&diagnose(&inputs)).contains(&"overruled"),
            is_overruled,
            "{voter_count}"
        );
    }
}

#[test]
fn revisions_that_were_overruled_make_no_second_history() {
    // n1 was alone and wrote 8 revisions that no other member received. n2 received a snapshot of
    // what came later.
    let mut isolated_leader = member(1, &[1; 20], 10);
    if let Some(state) = &mut isolated_leader.state {
        state.revision_committed = Some(10);
        state.entries_uncommitted = 10;
    }

    let mut caught_up_by_snapshot = member(2, &[2; 5], 30);
    if let Some(log) = &mut caught_up_by_snapshot.log {
        log.start = Position { term: 2, index: 25 };
        log.first = 26;
    }
    if let Some(state) = &mut caught_up_by_snapshot.state {
        state.applied = Some(30);
        state.revision = 12;
    }

    let facts = [isolated_leader, caught_up_by_snapshot];
    assert_eq!(*Survey::new(&facts).kinship(), Kinship::One);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn dbs_without_a_log_are_not_compared_across_clusters() {
    let db_without_wal = |id: u64, voters: &[u64]| {
        let mut input = member(id, &[], 0);
        let position = Position { term: 2, index: 10 + id };
        let conf = Conf { voters: voters.to_vec(), learners: Vec::new() };
        input.member = None;
        input.cluster = None;
        input.log = Some(LogFacts::of_db(position, conf));
        if let Some(state) = &mut input.state {
            state.applied = Some(10 + id);
            state.term = Some(2);
        }
        input
    };

    let one_cluster = [db_without_wal(1, &[1, 2, 3]), db_without_wal(2, &[1, 2, 3])];
    assert_eq!(source_name(&diagnose(&one_cluster)), Some("it's n2"));

    let two_clusters = [db_without_wal(1, &[1, 2, 3]), db_without_wal(2, &[4, 5, 6])];
    let answer = diagnose_with_data(&two_clusters, &["clean-36", "kube-36"]);
    assert_eq!(source_name(&answer), None);
    assert!(finding_codes(&answer).contains(&"two-histories"), "{:?}", answer.findings);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn what_the_db_of_one_member_contains_is_under_every_choice() {
    // n1 lost the end of its log, but its db contains these entries. n2 has a later term but lacks
    // the committed entries.
    let mut db_ahead_of_wal = member(1, &[1, 1], 8);
    if let Some(log) = &mut db_ahead_of_wal.log {
        log.db = Position { term: 2, index: 8 };
        log.is_intact = false;
    }
    if let Some(state) = &mut db_ahead_of_wal.state {
        state.applied = Some(8);
        state.term = Some(2);
    }
    db_ahead_of_wal.files_to_move_before_start = None;
    if let Ok(diagnosis) = &mut db_ahead_of_wal.diagnosis {
        diagnosis.verdict = Verdict::RecoverableWithLoss;
        diagnosis.ways = vec![Way::NoWal];
    }

    let facts = [member(2, &[1, 1, 1, 1, 3], 2), db_ahead_of_wal.clone()];
    let answer = diagnose(&facts);
    assert_eq!(source_name(&answer), Some("it's n1"));
    assert!(answer.next.iter().any(|step| step.command.starts_with("Recover ")));

    // Two of three members lack entries that a majority must have had, so neither is started.
    let lagging = |id| member(id, &[1, 1, 1], 2);
    let facts = [lagging(2), db_ahead_of_wal, lagging(3)];
    let answer = diagnose(&facts);
    assert_eq!(source_name(&answer), Some("it's n1"));
    assert_eq!(finding_codes(&answer).iter().filter(|code| **code == "rolled-back").count(), 2);
}
