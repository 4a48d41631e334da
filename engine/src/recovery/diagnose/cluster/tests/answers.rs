//! Tests the answer for artificial members. An error here could print a command that starts a member that must not
//! start, or one that cannot be pasted.

use crate::{
    base::ids::{ClusterId, MemberId},
    keyspace::schema::members::Member,
    recovery::diagnose::cluster::{
        Answer, Conf, Contents, Facts, Gathered, Kinship, LogFacts, Mark, Position, StateFacts,
        Survey, judge,
    },
    recovery::diagnose::{Verdict, Way},
};

/// A member of a three-member cluster. Its log has entries of these terms, and the first `known` are known to be
/// committed.
fn member(id: u64, terms: &[u64], known: u64, scheme: &str) -> Facts {
    let listed = |id: u64| Member {
        id: MemberId(id),
        peer_urls: vec![format!("{scheme}://host-{id}:2380")],
        is_learner: false,
        name: format!("n{id}"),
        client_urls: vec![format!("{scheme}://10.0.0.{id}:2379")],
    };
    let last = terms.len() as u64;
    let log = LogFacts {
        first: 1,
        marks: terms.iter().map(|term| Mark { term: *term, digest: *term }).collect(),
        term: terms.last().copied().unwrap_or_default(),
        known,
        whole: true,
        conf: Conf { voters: vec![1, 2, 3], learners: Vec::new() },
        ..LogFacts::default()
    };
    let state = StateFacts {
        applied: Some(last),
        revision: last as i64,
        members: (1..=3).map(listed).collect(),
        ..StateFacts::default()
    };
    Facts {
        path: format!("it's n{id}").into(),
        cluster: Some(ClusterId(7)),
        state: Some(state),
        ..super::simulated_raft::facts(id, log, last)
    }
}

fn answer(facts: &[Facts]) -> Answer {
    let survey = Survey::new(facts);
    let contents = Contents::default();
    judge(&Gathered {
        facts,
        survey: &survey,
        contents: &contents,
        alone: &[],
        paired: None,
        files: &[],
        command: &|task| format!("{task:?}"),
    })
}

fn codes(answer: &Answer) -> Vec<&str> {
    answer.findings.iter().map(|finding| finding.code.as_str()).collect()
}

#[test]
fn members_that_lack_what_was_committed_are_not_started() {
    let long = member(1, &[1, 1, 1, 1, 1], 5, "http");
    let short = |id| member(id, &[1, 1], 2, "http");
    // Entry 5 was committed, but only one of three voters has it, so the two others are older copies.
    let judged = answer(&[short(2), long.clone(), short(3)]);
    assert_eq!(codes(&judged), ["no-majority", "rolled-back", "behind", "rolled-back", "behind"]);
    assert_eq!(judged.recover_from.as_deref(), Some("it's n1"));
    assert!(!judged.sound);
    assert!(judged.next.iter().all(|step| !step.command.starts_with("systemctl")));
    assert!(judged.next[0].command.starts_with("Recover { "));
    // If one of them is missing, that one may have the entry.
    let judged = answer(&[short(2), long]);
    assert_eq!(codes(&judged), ["behind"]);
    assert!(judged.sound && judged.next[0].command == "systemctl start etcd");
}

#[test]
fn tls_needs_files_that_only_the_operator_knows() {
    let judged = answer(&[member(1, &[1], 1, "https"), member(2, &[1], 1, "https")]);
    let commands: Vec<&str> = judged.next.iter().map(|step| step.command.as_str()).collect();
    let remove = commands.iter().find(|command| command.contains("member remove")).unwrap();
    assert!(remove.contains("--cacert=ca.crt --cert=client.crt --key=client.key"), "{remove}");
    let start = commands.iter().rfind(|command| command.starts_with("etcd ")).unwrap();
    // etcd listens on addresses but is reached by names.
    assert!(start.contains("--listen-peer-urls https://0.0.0.0:2380"), "{start}");
    assert!(start.contains("--listen-client-urls https://10.0.0.3:2379"), "{start}");
    assert!(start.contains("--peer-cert-file /path/to/peer.crt"), "{start}");
}

/// The commands if `change` was applied to each of these facts, and no other member runs.
fn commands(mut facts: Vec<Facts>, change: impl Fn(&mut Facts)) -> Vec<String> {
    facts.iter_mut().for_each(change);
    let others_run = |only_if: &String| only_if.contains("other members still run");
    let steps = answer(&facts).next.into_iter();
    steps
        .filter(|step| !step.only_if.as_ref().is_some_and(others_run))
        .map(|step| step.command)
        .collect()
}

#[test]
fn members_with_the_same_name_get_different_ones() {
    let same = |one: &mut Facts| {
        let members = one.state.iter_mut().flat_map(|state| &mut state.members);
        members.for_each(|member| member.name = "etcd".into());
    };
    // With the same name they would be one member with three URLs, and each node would have a cluster of its own.
    let pairs = "etcd=http://host-1:2380,etcd-2=http://host-2:2380,etcd-3=http://host-3:2380";
    let commands = commands(vec![member(1, &[1], 1, "http")], same);
    assert!(commands[1].contains(pairs), "{commands:?}");
    for name in ["etcd", "etcd-2", "etcd-3"] {
        let start = format!("etcd --name {name} ");
        assert_eq!(commands.iter().filter(|command| command.starts_with(&start)).count(), 1);
    }
}

#[test]
fn a_name_that_the_flags_of_etcd_cannot_contain_is_replaced() {
    for name in ["a,b", "a=b", "../a", ".."] {
        let commands = printed(1, |member| member.name = name.to_owned());
        assert!(commands[2].contains(" member-1=http://host-1:2380"), "{commands:?}");
    }
}

#[test]
fn next_to_a_learner_a_lost_voter_returns_as_a_voter() {
    let learner = |one: &mut Facts| {
        if let Some(log) = &mut one.log {
            log.conf.learners = vec![4];
        }
        let members = one.state.iter_mut().map(|state| &mut state.members);
        members.for_each(|members| {
            let peer_urls = vec!["http://host-4:2380".to_owned()];
            let one =
                Member { id: MemberId(4), name: "n4".into(), peer_urls, ..members[0].clone() };
            members.push(one);
        });
    };
    let facts = [1, 2, 4].map(|id| member(id, &[1], 1, "http")).to_vec();
    let commands = commands(facts, learner);
    // The learner is started too.
    let started = commands.iter().take_while(|command| *command == "systemctl start etcd");
    assert_eq!(started.count(), 3, "{commands:?}");
    let add = "member add n3 --peer-urls=http://host-3:2380";
    assert!(commands[4].contains(add), "{commands:?}");
    // etcd compares all members with `--initial-cluster`.
    assert!(commands[5].contains("n4=http://host-4:2380"), "{commands:?}");
    assert!(commands.iter().all(|command| !command.contains("promote")), "{commands:?}");
}

#[test]
fn all_lost_members_are_removed_before_one_is_added() {
    let five = |one: &mut Facts| {
        if let Some(log) = &mut one.log {
            log.conf.voters = (1..=5).collect();
        }
        let state = one.state.as_mut().unwrap();
        let like = state.members[0].clone();
        state.members = (1..=5)
            .map(|id| Member {
                id: MemberId(id),
                name: format!("n{id}"),
                peer_urls: vec![format!("http://host-{id}:2380")],
                ..like.clone()
            })
            .collect();
    };
    let facts = [1, 2, 3].map(|id| member(id, &[1], 1, "http")).to_vec();
    let commands = commands(facts, five);
    assert!(commands[3].contains("member remove 4"), "{commands:?}");
    assert!(commands[4].contains("member remove 5"), "{commands:?}");
    assert!(commands[5].contains("member add n4"), "{commands:?}");
    // By then, n5 is not a member.
    assert!(!commands[6].contains("n5=") && commands[6].contains("n4="), "{commands:?}");
}

#[test]
fn etcdctl_gets_a_user_if_authentication_is_on() {
    let facts = || vec![member(1, &[1], 1, "http"), member(2, &[1], 1, "http")];
    let auth = |one: &mut Facts| one.state.as_mut().unwrap().auth = true;
    let calls = |commands: Vec<String>| {
        let all = commands.concat();
        (all.matches("etcdctl ").count(), all.matches("--user=root:PASSWORD ").count())
    };
    assert_eq!(calls(commands(facts(), auth)), (4, 4));
    assert_eq!(calls(commands(facts(), |_| ())), (4, 0));
    let mut facts = facts();
    facts.iter_mut().for_each(auth);
    let remove = answer(&facts).next.into_iter().find(|step| step.command.contains("remove"));
    assert!(remove.unwrap().why.contains("replace PASSWORD"));
}

#[test]
fn a_cluster_without_space_is_made_writable() {
    let full = |one: &mut Facts| one.state.as_mut().unwrap().nospace = true;
    let facts = || [1, 2, 3].map(|id| member(id, &[1, 1], 2, "http")).to_vec();
    let called = |commands: Vec<String>| {
        let words = ["systemctl start", " compact ", " defrag ", " alarm disarm ", "Recover "];
        let order = |command: &String| words.iter().position(|word| command.contains(word));
        commands.iter().filter_map(order).collect::<Vec<usize>>()
    };
    assert_eq!(called(commands(facts(), full)), [0, 0, 0, 1, 2, 3, 4]);
    assert_eq!(called(commands(facts(), |_| ())), [0, 0, 0, 4]);
    // etcd refuses to compact the same revision again.
    let compacted = |one: &mut Facts| {
        full(one);
        one.state.as_mut().unwrap().compact_revision = 2;
    };
    assert_eq!(called(commands(facts(), compacted)), [0, 0, 0, 2, 3, 4]);
}

#[test]
fn a_majority_of_an_even_number_and_what_covers_it_are_told_apart() {
    let mut one = member(1, &[1, 1], 2, "http");
    if let Some(log) = &mut one.log {
        log.conf.voters = vec![1, 2];
    }
    // Both voters acknowledged every write, so nothing is lost, although one voter alone cannot elect itself.
    let judged = answer(&[one]);
    let quorum = judged.quorum.as_ref().unwrap();
    assert_eq!((quorum.voters, quorum.intact, quorum.needed), (2, 1, 2));
    assert!(quorum.complete && judged.sound);
    assert!(judged.next[0].why.contains("No acknowledged write is lost"));
}

/// The commands for a single member, after `change` was applied to all members in its db.
fn printed(count: u64, change: impl Fn(&mut Member)) -> Vec<String> {
    let mut one = member(1, &[1], 1, "http");
    let state = one.state.as_mut().unwrap();
    let like = state.members[0].clone();
    let urls = |id: u64| vec![format!("http://host-{id}:2380")];
    let listed = |id| Member { id: MemberId(id), peer_urls: urls(id), ..like.clone() };
    state.members = (1..=count).map(listed).collect();
    state.members.iter_mut().for_each(change);
    one.log.as_mut().unwrap().conf.voters = (1..=count).collect();
    answer(&[one]).next.into_iter().map(|step| step.command).collect()
}

#[test]
fn commands_that_cannot_be_run_fill_no_memory() {
    let long = "n".repeat(1 << 20);
    let commands = printed(3, |member| member.name.clone_from(&long));
    let pairs = "member-1=http://host-1:2380,member-2=http://host-2:2380";
    assert!(commands.iter().any(|command| command.contains(pairs)), "{commands:?}");
    let commands = printed(3, |member| member.peer_urls.push(long.clone()));
    assert!(commands.iter().all(|command| command.len() < 1000), "{commands:?}");
    // Each of 1,000 command lines would contain all 1,000 members.
    let commands = printed(1000, |member| member.name = format!("n{}", member.id));
    assert!(commands.iter().any(|command| command.starts_with("Recover ")));
    assert!(commands.concat().len() < 1000, "{commands:?}");
    let url = "http://127.0.0.1:2380";
    let commands = printed(3, |member| member.peer_urls = vec![url.to_owned(); 10_000]);
    assert!(commands.concat().len() < 1000, "{}", commands.concat().len());
}

#[test]
fn what_diverged_is_called_overruled_only_where_nobody_missing_can_have_committed_it() {
    let voters = |mut one: Facts, voters: u64| {
        if let Some(log) = &mut one.log {
            log.conf.voters = (1..=voters).collect();
        }
        one
    };
    let pair = |size| {
        [
            voters(member(1, &[1, 1, 3, 3], 2, "http"), size),
            voters(member(2, &[1, 1, 4], 2, "http"), size),
        ]
    };
    // With five voters, the three others may have had a leader of term 5 that committed entries 3 and 4.
    for (size, certain) in [(3, true), (5, false)] {
        let facts = pair(size);
        let survey = Survey::new(&facts);
        assert_eq!(survey.chosen, Some(1));
        assert_eq!(survey.standings[0].diverged, Some((3, 4)));
        assert_eq!(survey.standings[0].overruled.is_some(), certain, "{size}");
        assert_eq!(codes(&answer(&facts)).contains(&"overruled"), certain, "{size}");
    }
}

#[test]
fn revisions_that_were_overruled_make_no_second_history() {
    // n1 was alone and wrote 8 revisions that no other member received. n2 received a snapshot of what came later.
    let mut alone = member(1, &[1; 20], 10, "http");
    if let Some(state) = &mut alone.state {
        (state.revision_committed, state.entries_uncommitted) = (Some(10), 10);
    }
    let mut later = member(2, &[2; 5], 30, "http");
    if let Some(log) = &mut later.log {
        log.start = Position { term: 2, index: 25 };
        log.first = 26;
    }
    if let Some(state) = &mut later.state {
        (state.applied, state.revision) = (Some(30), 12);
    }
    let facts = [alone, later];
    assert_eq!(Survey::new(&facts).kinship, Kinship::One);
}

#[test]
fn dbs_without_a_log_are_not_compared_across_clusters() {
    let db = |id: u64, voters: &[u64]| {
        let mut one = member(id, &[], 0, "http");
        let position = Position { term: 2, index: 10 + id };
        let conf = Conf { voters: voters.to_vec(), learners: Vec::new() };
        (one.member, one.cluster) = (None, None);
        one.log = Some(LogFacts::of_db(position, conf));
        if let Some(state) = &mut one.state {
            (state.applied, state.term) = (Some(10 + id), Some(2));
        }
        one
    };
    let chosen = |facts: &[Facts]| answer(facts).recover_from;
    assert_eq!(chosen(&[db(1, &[1, 2, 3]), db(2, &[1, 2, 3])]).as_deref(), Some("it's n2"));
    assert_eq!(chosen(&[db(1, &[1, 2, 3]), db(2, &[4, 5, 6])]), None);
}

#[test]
fn what_the_db_of_one_member_contains_is_under_every_choice() {
    // n1 lost the end of its log, but its db contains these entries. n2 has a later term but lacks the committed
    // entries.
    let mut ahead = member(1, &[1, 1], 8, "http");
    if let Some(log) = &mut ahead.log {
        (log.db, log.whole) = (Position { term: 2, index: 8 }, false);
    }
    if let Some(state) = &mut ahead.state {
        (state.applied, state.term) = (Some(8), Some(2));
    }
    ahead.starts = None;
    if let Ok(judged) = &mut ahead.judged {
        (judged.verdict, judged.ways) = (Verdict::RecoverableWithLoss, vec![Way::NoWal]);
    }
    let facts = [member(2, &[1, 1, 1, 1, 3], 2, "http"), ahead.clone()];
    let judged = answer(&facts);
    assert_eq!(judged.recover_from.as_deref(), Some("it's n1"));
    assert!(judged.next.iter().any(|step| step.command.starts_with("Recover ")));
    // Two of three members lack entries that a majority must have had, so neither is started.
    let short = |id| member(id, &[1, 1, 1], 2, "http");
    let facts = [short(2), ahead, short(3)];
    let judged = answer(&facts);
    assert_eq!(judged.recover_from.as_deref(), Some("it's n1"));
    assert_eq!(codes(&judged).iter().filter(|code| **code == "rolled-back").count(), 2);
}
