//! One row for each situation. A row names a file in `testdata/observations`, and may change fields as `/POINTER=JSON`.

use etcdsnap_engine::jobs::{doctor::Server, node::Action};
use serde_json::Value;

use super::request;
use crate::node::{
    Observation,
    observation::LastRefusal,
    plan::{
        CheckResult, Step, advise, checks, confirm, plan,
        staged::{Facts, Loss, LossKind, Verdict, is_choice_to_go_back, judge, uses_own_data},
        undo,
    },
};

fn observed(row: &str) -> Observation {
    let mut words = row.split(' ');
    let file = format!(
        "{}/../testdata/observations/{}.json",
        env!("CARGO_MANIFEST_DIR"),
        words.next().unwrap()
    );
    let mut seen: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
    for (pointer, value) in words.map(|change| change.split_once('=').unwrap()) {
        *seen.pointer_mut(pointer).expect(pointer) = serde_json::from_str(value).unwrap();
    }
    serde_json::from_value(seen).unwrap()
}

/// Checks rows of `OBSERVATION | REQUEST | OUTCOME`. In an outcome, `…` stands for any text.
fn check(table: &str, outcome: impl Fn(&Observation, &str) -> String) {
    let wrong = table.lines().map(str::trim).filter(|row| !row.is_empty()).filter_map(|row| {
        let [seen, line, expected] = Vec::from_iter(row.split(" | "))[..] else { panic!("{row}") };
        let found = format!("^{}$", outcome(&observed(seen), line));
        let rest = format!("^{expected}$")
            .split('…')
            .try_fold(found.as_str(), |rest, part| Some(rest.split_once(part)?.1));
        rest.is_none().then(|| format!("{row}\n    {found}\n"))
    });
    let wrong = String::from_iter(wrong);
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn doctor_names_the_state_and_one_step() {
    let table = r#"
        idle-unit-chosen | doctor | healthy: …
        kubelet-flags-unread | doctor | healthy: …
        idle-unit-chosen /kubelet_runs={"Unknown":"timeout"} | doctor | healthy: …
        healthy-without-pods | doctor | api-server: … => etcdsnap recover --apply
        kubelet-cannot-start | doctor | api-server: … => person: …max-pods…
        kubelet-stopped | doctor | down: … => systemctl start kubelet
        moved-manifest | doctor | api-server: … => mv -n /tmp/kube-scheduler.yaml …
        api-server-typo | doctor | api-server: … => person: …--no-such-flag…kube-apiserver.yaml
        interrupted-early | doctor | unfinished: … => etcdsnap node start
        old-journal | doctor | healthy: …
        other-backup | doctor | unfinished: … => etcdsnap node start
        other-backup /leftovers/has_other_input=false | doctor --unit u | unfinished: … => etcdsnap restore /backup/last.db --apply --unit u
        red-hat-unit | doctor | no-data: … => etcdsnap restore BACKUP --apply
        moved-data | doctor | no-data: … => etcdsnap recover BACKUP /var/lib/etcd.bak --apply
        moved-member | doctor | no-data: … => etcdsnap recover BACKUP /var/lib/etcd/default.etcd/member.bak --apply
        changed-address | doctor | down: … => person: /etc/default/etcd…10.0.0.12…
        failed-start /faults=[{"kind":"Owner","cause":"","remedy":"chown"}] | doctor | down: … => chown
        moved-data /old_dirs=[{"path":"/a","revision":5,"modified":2,"others":[]},{"path":"/b","modified":1,"others":[]}] | doctor | … => etcdsnap recover BACKUP /a --apply
        failed-start /faults=[{"kind":"Owner","cause":"","remedy":"chown"}] /files={"Known":{"damage":"owner","are_sound":true}} | doctor | damaged: … => chown
        failed-start /faults=[{"kind":"Owner","cause":"","remedy":"chown"}] /files={"Known":{"damage":"zeros"}} | doctor | damaged: … => etcdsnap recover BACKUP --apply
        partition | doctor | no-majority: the other members are down or unreachable from this node…
        founded-beside-remains | doctor | damaged: … => etcdsnap recover BACKUP --apply
        etcd-typo | doctor | down: … => person: …snapshot-cont in /etc/default/etcd…
        failed-start | doctor | down: … => person: the last attempt failed…
        dead-member-is-healthy | doctor | healthy: etcd3 is unreachable, and no more can fail…
        doctor-stops-right-cluster | doctor | two-clusters: … => person: …This node has cluster …The other members serve cluster …
        rejoin-drops-newer-writes | doctor | two-clusters: … => person: …
        after-recovery | doctor | left-behind: … => etcdsnap node rejoin
        replacement-at-new-address | doctor | no-data: … => person: …run `etcdsnap doctor` on etcd3 at http://10.0.0.15:2380…
        replacement-at-new-address /settings/name="etcd3" | doctor | no-data: … => etcdsnap node rejoin --replace etcd3
        rejoin-with-auth | doctor --user root:word --cacert /ca | damaged: … => etcdsnap node rejoin --user root --cacert /ca
        unasked-means-no-leader | doctor | certificate: … => person: …--cacert…
        nospace | doctor | alarm: … compact --physical … defrag --cluster && $e alarm disarm)
        corrupt | doctor | … => etcdsnap node rejoin
        no-false-alarm | doctor | healthy: …
        split-members-healthy | doctor | alarm: etcd1, etcd2, etcd3 serve separate clusters… => person: save a snapshot of each…
        stale-copy-named | doctor | alarm: etcd is using /var/lib/etcd, but after a restart it would use…/var/lib/etcd-ssd… => person: …
        stale-copy-named /old_dirs/0/is_running=false /data/isRunning=true | doctor | alarm: … => etcdsnap recover /var/lib/etcd --apply
        stale-copy-named /old_dirs/0/is_running=false /data/isRunning=true /old_dirs/0/relation="forked" | doctor | alarm: … => person: …
        stale-copy-named /old_dirs/0/is_running=false /data/isRunning=true /old_dirs/0/relation="replaced" | doctor | healthy: …
        stale-copy-started | doctor | damaged: /var/lib/etcd-ssd is an outdated copy… => etcdsnap recover /var/lib/etcd --apply
        stale-copy-recovered /local/Status/keys=0 | doctor | healthy: the cluster's only member is empty…
        old-dir-passed-over | doctor | no-data: … => etcdsnap recover BACKUP /var/lib/etcd.bak --apply
        deaf-kubelet-healthy | doctor | api-server: …without a revision bump… => etcdsnap node start
        deaf-kubelet-healthy /restore_after_kubelet/Known/isBumped=true | doctor | healthy: …
        deleted-files | doctor | no-data: … => etcdsnap recover rescued.db --apply
        deleted-files /has_deleted_db=false /client/rescued_revision=9999 | doctor | no-data: … => etcdsnap restore rescued.db --apply
        deleted-files /data/hasDb=true /data/hasLog=true /data/isRunning=true /client/rescued_revision=null | doctor --user root | no-data: …deleted db… => … etcdsnap save rescued.db --user root
        deleted-files /local/Status/details/version="3.4.23" | doctor | no-data: … => etcdsnap recover --apply
        deleted-files /has_deleted_db=false | doctor | no-data: … => person: clients have written…
    "#;
    check(table, |seen, line| {
        let advice = advise(seen, &request(line));
        let step = if let Step::Person(task) = &advice.step {
            format!("person: {task}")
        } else {
            advice.step.command().unwrap_or_default()
        };
        format!("{}: {} => {step}", advice.state.name(), advice.cause)
    });
}

#[test]
fn a_request_gets_its_actions_or_its_refusal() {
    let table = r#"
        kubelet-flags-unread | restore /b --apply | begins …StartControllers, CheckControlPlane]…
        red-hat-unit | restore /b --apply | begins …StartDependents]…
        red-hat-unit | node start | NoData: …
        red-hat-unit /local={"Silent":{"Certificates":"refused"}} | restore /b --apply | Fault(Certificate): …
        kubelet-cannot-start | restore /b --apply | Fault(Unstartable): …
        kubelet-cannot-start /faults/0/kind="Certificate" | restore /b --apply | Fault(Certificate): …
        kubelet-cannot-start /faults/0/kind="Unmovable" | restore /b --apply | Fault(Unmovable): …
        kubelet-cannot-start | node stop | begins [Hold("kubelet"), StopContainers] []
        kubelet-stopped | restore /b --apply | begins …
        kubelet-stopped | node start | begins [Hold("kubelet"), Start("kubelet"), CheckEtcd…
        copy-of-api-manifest | recover --apply | Fault(Manifest): …kube-apiserver.yaml.bak…
        healthy-without-pods | node start | begins [RestartClients, CheckEtcd…
        idle-unit-chosen /data/hasDb=false /files="Skipped" | node stop | Loss: …
        idle-unit-chosen /inputs/from={"Known":["1",5]} | node start --from /d | NotStopped: …
        old-journal | restore /backup/last.db --apply | ends the last, begins …
        deleted-files /data/hasDb=true | node stop | Loss: …no other member has a copy…
        deleted-files /data/hasDb=true | node stop --accept-loss | begins …
        deleted-files /data/hasLog=true /is_held=true | node start | Loss: …deleted db…
        old-journal | node stop | ends the last, begins …
        interrupted-early /local={"Silent":"Closed"} | restore /backup/last.db --apply | resumes …
        interrupted-early /local={"Silent":"Closed"} /leftovers/has_other_input=true | restore /backup/last.db --apply | ends the last, begins …
        api-server-typo | restore /backup/last.db --apply | resumes [CheckEtcd…
        api-server-typo /now=9000000000 | restore /backup/last.db --apply | ends the last, begins …
        api-server-typo /files={"Known":{"damage":"zeros"}} | restore /backup/last.db --apply | ends the last, begins …
        other-backup | restore /backup/last.db --apply | HalfMoved: …
        other-backup | node start | resumes [Hold("etcd"), MoveIn…
        other-backup /journal/goal="given-data" /peers=[{"name":"n","source":"Voter","url":"u","peer_urls":[],"is_listening":true,"comparison":"Skipped","reply":{"Status":{"url":"u","cluster":"1","member":"1","revision":1,"has_leader":true,"lacks_kubeadm_config":true}}}] | node start | SecondCluster: u still serves…
        rejoin-takes-majority /peers/0/reply={"Silent":"Closed"} | node rejoin | Unasked: …
        node-joined-since | restore /backup/last.db --apply | begins …CheckControlPlane] []
        empty-majority-wins | node rejoin | Loss: …
        v2-keys-vanish | recover --apply | Unvouched: …
        dead-member-is-healthy | restore /b --apply --others-stopped | SecondCluster: …
        dead-member-is-healthy | node stop | begins …breaks quorum…
        dead-member-is-healthy | node rejoin | NoMajority: …
        rejoin-takes-majority | node stop | begins [Hold("etcd")] []
        rejoin-takes-majority | node rejoin | begins [RemoveMember, Hold("etcd"), AddLearner…
        rejoin-takes-majority /faults=[{"kind":"NoRoom","cause":""}] | node rejoin | Fault(NoRoom): …
        rejoin-takes-majority /settings/release="3.4.1" /peers/0/reply/Status/details/version="3.6.1" /peers/1/reply/Status/details/version="3.6.1" | node rejoin | Release: …
        rejoin-takes-majority /peers/0/reply/Status/details/version="3.3.25" | node rejoin | Release: …
        rejoin-takes-majority /peers/0/reply/Status/cluster="1" | node rejoin | SecondCluster: …
        rejoin-takes-majority /local={"Silent":{"Certificates":"refused"}} | node rejoin | Fault(Certificate): …
        rejoin-removes-first | node rejoin | Obstacle: …--replace…
        rejoin-removes-first /local={"Silent":"Closed"} | node rejoin | begins [Hold("etcd"), RemoveMember…
        rejoin-drops-newer-writes | node rejoin | Loss: …6 keys: ack/…
        rejoin-drops-newer-writes | node rejoin --accept-loss | begins …
        rejoin-drops-newer-writes /peers/0/comparison/Known/origin="Unmarked" | node rejoin | Loss: …6 keys: ack/…
        rejoin-drops-newer-writes /peers/0/comparison/Known/origin="Restored" | node rejoin | begins …6 keys: ack/…
        rejoin-drops-newer-writes | node start | SecondCluster: …
        rejoin-drops-newer-writes /inputs/from={"Known":["1",5]} | node start --from /d | SecondCluster: …
        after-recovery | node rejoin | begins …] []
        after-recovery /peers/0/comparison/Known/unread="timeout" | node rejoin | Loss: …
        after-recovery /peers/0/comparison={"Unknown":"gone"} | node rejoin | Unasked: gone
        after-recovery /peers/0/comparison={"Known":{"lacks_history":true}} | node rejoin | begins …no write history could be read…
        after-recovery /peers/0/comparison={"Known":{"lacks_history":true}} /data/hasLog=false /data/revision=1 | node rejoin | begins …] []
        after-recovery /peers/0/reply/Status/members/0/peer_urls=["http://localhost:2380"] | node rejoin | Obstacle: …etcdctl member update…
        after-restore | node rejoin | begins …
        wrote-after-restore | node rejoin | Loss: …written-afterwards…
        doctor-stops-right-cluster | node rejoin | Loss: …
        replacement-at-new-address | node rejoin | Obstacle: …--replace etcd3…
        replacement-at-new-address | node rejoin --replace etcd2 | Obstacle: …is still running…
        replacement-at-new-address | node rejoin --replace etcd3 | begins …
        rejoin-with-auth /peers/0/reply/Status/denial="denied" | node rejoin | NeedsUser: denied
        unasked-means-no-leader | node rejoin | Fault(Certificate): …
        red-hat-unit | node rejoin | NoMajority: …do not list any other members…
        advised-restore-drops-writes | node rejoin | Loss: …1 key: later…
        advised-restore-drops-writes /peers/0/comparison={"Known":{"hidden":1,"hidden_keys":["later"]}} | node rejoin | Loss: …may be missing…later…
        split-members-healthy | node rejoin | SecondCluster: …
        after-two-old-dirs | node rejoin | Loss: /var/lib/etcd.bak/member is an old data dir…
        after-two-old-dirs /old_dirs/0/has_successor=true | node rejoin | begins …/var/lib/etcd.bak/member is an old data dir…
        stale-copy-started | node start | Loss: /var/lib/etcd was used more recently than /var/lib/etcd-ssd…
        stale-copy-started | node start --accept-loss | begins …] []
        stale-copy-started /old_dirs/0/relation="forked" | node start | begins …/var/lib/etcd/member is an old data dir…
        stale-copy-started /old_dirs/0/relation="behind" | node start | begins …] []
        stale-copy-recovered | node start | begins …] []
        deaf-kubelet-healthy | node start | begins [RestartClients, CheckEtcd…
    "#;
    check(table, |seen, line| match plan(seen, &request(line)) {
        Ok(it) => {
            let (ends, verb) = (
                if it.ended.is_some() { "ends the last, " } else { "" },
                if it.is_resumed { "resumes" } else { "begins" },
            );
            format!("{ends}{verb} {:?} {:?}", it.actions, it.warnings)
        }
        Err(refusal) => format!("{:?}: {}", refusal.guard, refusal.message),
    });
}

#[test]
fn the_next_data_needs_the_users_word_for_what_it_lacks() {
    let table = "
        other-etcd-replaces-kubernetes | restore /app --apply | [NoKubernetes] refused…
        other-etcd-replaces-kubernetes | restore /app --apply --accept-loss | Unvouched
        other-etcd-replaces-kubernetes | restore /app --apply --accept-loss --others-stopped | [NoKubernetes] accepted…
        red-hat-unit | restore /app --apply | Unvouched
        red-hat-unit | restore /app --apply --others-stopped | [] accepted []
        plain-secrets-closed | restore /closed --apply | [Misfit] refused…
        v2-keys-vanish | recover /v2 --apply | [V2] refused…
        v2-keys-vanish | recover /app --apply --others-stopped | [] accepted …so that they can rejoin…
        moved-data | recover /b /var/lib/etcd.bak --apply | [] accepted []
        moved-data | recover /b --apply | [OldDir(\"/var/lib/etcd.bak\")] refused…
        moved-data | restore /b --apply | [] accepted …/var/lib/etcd.bak…
        moved-data /inputs/modified=999999 /old_dirs=[{\"path\":\"/a\",\"modified\":2,\"others\":[]},{\"path\":\"/b\",\"modified\":1,\"others\":[]}] | recover /a --apply | [] accepted …/b is an old data dir…
        moved-data-and-wrote | recover /b /var/lib/etcd.bak --apply | [Founded] refused…
        idle-unit-chosen /data/hasDb=false | restore /b --apply | [Unsaved] refused…
        old-dir-passed-over | recover /b /var/lib/etcd.second --apply | [OldDir(\"/var/lib/etcd.bak\")] refused…
        old-dir-passed-over | recover /b /var/lib/etcd.bak --apply | [] accepted …etcd.second…
        old-dir-passed-over | recover /b --apply --rev 5 | [] accepted …etcd.bak…
        stale-copy-recovered /old_dirs/0/relation=\"replaced\" | recover --apply | [] accepted …/var/lib/etcd/member…
        stale-copy-recovered /old_dirs/0/relation=\"replaced\" /old_dirs/0/revision=null | recover --apply | [OldDir(\"/var/lib/etcd\")] refused…
        stale-copy-started /old_dirs/0/relation=\"forked\" | recover --apply | [ForkedDir] refused…
        deleted-files | restore /b --apply | [Unsaved] refused…
        deleted-files | recover /b --apply | [] accepted []
    ";
    check(table, |seen, line| {
        let (asked, is_app) = (request(line), line.contains("/app"));
        let next = Facts {
            has_kubernetes: !is_app,
            voters: is_app.then(|| "other".to_owned()).into_iter().collect(),
            release: Some(Server::V3_4),
            v2: line.contains("/v2").then(|| "1 key".to_owned()),
            losses: line
                .contains("/closed")
                .then(|| Loss { kind: LossKind::Misfit, text: String::new() })
                .into_iter()
                .collect(),
            ..Facts::default()
        };
        judge(seen, &asked, &next).map_or_else(
            |refusal| format!("{:?}", refusal.guard),
            |it| {
                let word =
                    if it.require_accepted(seen, &asked).is_ok() { "accepted" } else { "refused" };
                format!(
                    "{:?} {word} {:?}",
                    Vec::from_iter(it.losses.iter().map(|it| &it.kind)),
                    it.warnings
                )
            },
        )
    });
    check(
        "moved-data | recover /b --apply | false\nidle-unit-chosen | recover /b --apply | true",
        |seen, line| uses_own_data(seen, &request(line)).to_string(),
    );
}

#[test]
fn an_earlier_copy_counts_only_if_the_present_data_is_not_fully_recovered() {
    let seen = observed(r#"stale-copy-started /old_dirs/0/relation="behind""#);
    let dropped_dirs = |losses| {
        let next = Facts { losses, ..Facts::default() };
        judge(&seen, &request("recover /b --apply"), &next).unwrap().dropped_dirs.len()
    };

    assert_eq!(dropped_dirs(Vec::new()), 0);
    assert_eq!(
        dropped_dirs(vec![Loss { kind: LossKind::Input("WAL".into()), text: String::new() }]),
        1
    );
}

#[test]
fn only_a_real_choice_goes_back() {
    let table = "
        revision-zero | recover --apply | false
        revision-zero | recover --apply --rev 0 | false
        revision-zero | recover --apply --rev 2 | true
        revision-zero | restore /b --apply | true
        blank-node | restore /b --apply | false
        blank-node | restore /b --apply --rev 2 | true
        moved-data | restore /b --apply | false
    ";
    check(table, |seen, line| is_choice_to_go_back(seen, &request(line)).to_string());
}

#[test]
fn a_check_that_cannot_be_made_is_named_and_fails_nothing() {
    let table = r#"
        no-false-alarm /files={"Known":{}} | doctor | healthy []
        no-false-alarm /files={"Unknown":"busy"} | doctor | healthy ["files"]
        no-false-alarm /files={"Known":{}} /rounds/0/1/reading=null | doctor | healthy ["revisions"]
        no-false-alarm /files={"Known":{}} /local/Status/details=null /data/isRunning=false | doctor | healthy ["data-dir", "alarms"]
    "#;
    check(table, |seen, line| {
        let all = checks(seen, &request(line));
        let unchecked = all.iter().filter(|it| it.result == CheckResult::NotChecked);
        let names = Vec::from_iter(unchecked.map(|it| it.name));
        format!("{} {names:?}", advise(seen, &request(line)).state.name())
    });
}

#[test]
fn what_changes_before_the_stop_is_decided_again() {
    let (seen, asked) =
        (observed("healthy-without-pods"), request("recover --apply --yes --others-stopped"));
    let mut journal = plan(&seen, &asked).unwrap().journal.unwrap();
    assert_eq!(
        Some(journal.highest_revision).max(seen.control_plane.revision),
        Some(journal.highest_revision)
    );
    assert!(confirm(&seen, &asked, &mut journal).is_err());
    journal.revision = 1_000_000_000;
    assert!(confirm(&seen, &asked, &mut journal).is_ok());
    assert!(confirm(&observed("dead-member-is-healthy"), &asked, &mut journal).is_err());
    assert!(undo(&seen, &journal).contains(&Action::StartControllers));
    assert_eq!(undo(&observed("red-hat-unit"), &journal), []);
    let verdict = Verdict {
        losses: vec![Loss { kind: LossKind::V2, text: String::new() }],
        ..Verdict::default()
    };
    assert!(
        verdict.is_worse(Some(&[]), &asked.line.clone().switched("--accept-loss").into()).is_err()
    );
    assert!(!verdict.is_worse(Some(&verdict.losses), &asked).unwrap());
}

#[test]
fn doctor_does_not_repeat_a_command_that_was_refused() {
    let mut seen = observed("red-hat-unit");
    let mut step_after = |refused: &str| {
        let words = refused.split(' ').map(str::to_owned).collect();
        seen.last_refusal = Some(LastRefusal { words, ..LastRefusal::default() });
        advise(&seen, &request("doctor")).step
    };

    assert!(matches!(step_after("restore /b --apply"), Step::Person(_)));
    assert!(matches!(step_after("recover /b --apply"), Step::Run(_)));
    assert!(matches!(step_after("restore /b --apply --rev=5"), Step::Run(_)));
}

#[test]
fn a_directory_that_cannot_be_listed_does_not_pass() {
    let mut seen = observed("no-false-alarm");
    seen.unlisted_dirs.push("/var/lib/etcd-ssd".into());

    let all = checks(&seen, &request("doctor"));

    let check = all.iter().find(|check| check.name == "old-dirs").unwrap();
    assert_eq!(check.result, CheckResult::NotChecked);
}
