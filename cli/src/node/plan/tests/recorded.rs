//! One row for each situation. A row names a file in `testdata/observations`, and may change fields
//! as `/POINTER=JSON`.

use etcdsnap_engine::{internal::node::Voter, jobs::doctor::Line};
use serde_json::Value;

use super::parse_request;
use crate::node::{
    Action, Observation,
    observation::LastRefusal,
    plan::{
        CheckResult, NextStep, actions_to_undo_stop, advise, plan_request, recheck_after_stop,
        run_health_checks,
        staged::{
            DataLoss, LossAssessment, LossKind, NewDataFacts, assess_losses,
            is_deliberate_rollback, reads_own_data_dir,
        },
    },
};

fn load_observation(name_and_overrides: &str) -> Observation {
    let mut words = name_and_overrides.split(' ');
    let name = words.next().unwrap();
    let path = format!("{}/../testdata/observations/{name}.json", env!("CARGO_MANIFEST_DIR"));
    let mut json: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();

    for field_override in words {
        let (pointer, value) = field_override.split_once('=').unwrap();
        // A field that is newer than the record is added.
        let (parent, name) = pointer.rsplit_once('/').unwrap();
        if let Some(object) = json.pointer_mut(parent).and_then(Value::as_object_mut) {
            object.entry(name).or_insert(Value::Null);
        }
        *json.pointer_mut(pointer).expect(pointer) = serde_json::from_str(value).unwrap();
    }
    serde_json::from_value(json).unwrap()
}

/// Checks rows of `OBSERVATION | COMMAND | OUTCOME`.
fn assert_outcomes(table: &str, outcome_of: impl Fn(&Observation, &str) -> String) {
    let mut mismatches = String::new();
    for row in table.lines().map(str::trim).filter(|row| !row.is_empty()) {
        let [observation, command, expected] = Vec::from_iter(row.split(" | "))[..] else {
            panic!("{row}")
        };

        let actual = outcome_of(&load_observation(observation), command);
        if !matches_pattern(&actual, expected) {
            mismatches += &format!("{row}\n    {actual}\n");
        }
    }

    assert!(mismatches.is_empty(), "{mismatches}");
}

fn matches_pattern(text: &str, pattern: &str) -> bool {
    const WILDCARD: char = '…';

    let anchored_text = format!("^{text}$");
    let mut unmatched_text = anchored_text.as_str();
    for literal in format!("^{pattern}$").split(WILDCARD) {
        let Some((_, rest)) = unmatched_text.split_once(literal) else { return false };
        unmatched_text = rest;
    }
    true
}

fn loss_of_kind(kind: LossKind) -> DataLoss {
    DataLoss { kind, text: String::new() }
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
        deleted-files /served_db="NotFound" /rescue/snapshot_revision=9999 | doctor | no-data: … => etcdsnap restore rescued.db --apply
        deleted-files /data/hasDb=true /data/hasLog=true /data/isRunning=true /rescue/snapshot_revision=null | doctor --user root | no-data: …deleted db… => … etcdsnap save rescued.db --user root
        deleted-files /local/Status/details/version="3.4.23" | doctor | no-data: … => etcdsnap recover --apply
        deleted-files /served_db="NotFound" | doctor | no-data: … => person: clients have written…
        deleted-files /faults=[{"kind":"DiskFull","cause":"full"}] /rescue/snapshot_revision=null /rescue/place/dir="/spare" | doctor | disk-full: etcd is using a deleted db…full => … etcdsnap save /spare/rescued.db
        deleted-files /faults=[{"kind":"DiskFull","cause":"full"}] /rescue/snapshot_revision=null /local/Status/details/version="3.4.23" | doctor | disk-full: … => etcdsnap save /proc/7/fd/9 rescued.db
        deleted-files /faults=[{"kind":"DiskFull","cause":"full"}] /rescue/snapshot_revision=null /rescue/place=null | doctor | disk-full: … => person: no disk has room…
        deleted-files /faults=[{"kind":"DiskFull","cause":"full"}] | doctor | disk-full: etcd is using a deleted db… => person: full
        idle-unit-chosen /served_db="Hidden" | doctor | alarm: …mount… => etcdsnap node stop
        idle-unit-chosen /served_db="NotFound" /rescue={"place":{"dir":".","is_in_memory":false}} | doctor | no-data: … => … etcdsnap save rescued.db
        idle-unit-chosen /served_db="NotFound" /data/isRunning=false /rescue={"place":{"dir":"/run","is_in_memory":true}} | doctor | alarm: …in memory… => … etcdsnap save /run/rescued.db
        idle-unit-chosen /served_db="NotFound" /data/isRunning=false /rescue={"snapshot_revision":99999999999999} | doctor | alarm: … => etcdsnap node stop
        idle-unit-chosen /served_db="AheadOfFile" | doctor | alarm: …has not reached… => person: …
        partition /lacks_listed_address=true /data/peerUrls=["http://10.9.9.9:2380"] | doctor | no-majority: the addresses have changed… => person: add the present addresses…
        partition /peers/0/peer_port="Silent" /peers/1/peer_port="Refused" | doctor | no-majority: … => ansible-playbook …
        partition /peers/0/peer_port="Filtered" | doctor | no-majority: the machine of etcd3 is up, but a firewall blocks https://10.0.0.13:2380… => person: allow connections…again
        partition /peers/0/peer_port="ClosedWhileRunning" /peers/0/reply={"Silent":"Listening"} | doctor | no-majority: etcd3 is running, but accepts no connection… => person: allow connections…
        partition /peers/0/peer_port="Unresolved" | doctor | no-majority: …does not resolve… => person: correct the DNS…no longer exists, run `ansible-playbook …
        partition /peers/0/peer_port="Unresolved" /peers/1/peer_port="OtherScheme" | doctor | no-majority: …etcd2…listens without TLS… => person: …member update…again
        partition /peers/1/peer_port={"RejectsCertificate":"UnknownCA"} | doctor | no-majority: etcd2 rejects this node's peer certificate… => person: …--peer-trusted-ca-file…
        partition /local={"Silent":"Closed"} /data/isRunning=false /peers/1/is_listening=true /peers/1/peer_port={"Answers":{"has_cluster_version":true}} | doctor | down: … => etcdsnap node start
        partition /local={"Silent":"Closed"} /data/isRunning=false /peers/1/is_listening=true /peers/1/peer_port={"Answers":{"has_cluster_version":false}} | doctor | no-majority: a start would form a quorum with etcd2… => ansible-playbook …
        partition /local={"Silent":"Closed"} /data/isRunning=false /data/isOnlyBootstrapped=true | doctor | no-majority: …only the entries of its bootstrap… => ansible-playbook …
        rejoin-takes-majority /local={"Silent":"Closed"} /data/isRunning=false /data/isOnlyBootstrapped=true | doctor | damaged: …only the entries of its bootstrap… => etcdsnap node rejoin
        rejoin-takes-majority /served_db="Deleted" /data/hasDb=false /data/hasWalStart=true | doctor | no-data: … => etcdsnap node start
        rejoin-takes-majority /served_db="Deleted" /data/hasDb=false /data/hasLog=false | doctor | no-data: … => etcdsnap node rejoin
        rejoin-takes-majority /served_db="Deleted" /data/hasDb=false /data/hasLog=false /peers/0/snapshot_fault={"Known":"empty"} | doctor | no-data: …cannot send a snapshot… => etcdsnap node stop
        rejoin-takes-majority /served_before_bootstrap=5 /founding={"followsOldDir":false,"isUsed":true,"lacksKubeadmConfig":true,"keys":[],"recentStart":9} | doctor | two-clusters: …bootstrapped an empty cluster… => person: …`etcdsnap node start --accept-loss`
        rejoin-takes-majority /served_before_bootstrap=5 /founding={"followsOldDir":false,"isUsed":true,"lacksKubeadmConfig":true,"keys":[],"recentStart":9} /dropped_dirs=[{"clusterId":"3c95f3b46887416b","lastIndex":0,"modified":9}] | doctor | healthy: …
        no-false-alarm /files={"Unknown":"busy"} | doctor | healthy: …its files were not checked: busy…
    "#;

    assert_outcomes(table, |node, command| {
        let advice = advise(node, &parse_request(command));
        let step = match &advice.step {
            NextStep::Manual(task) => format!("person: {task}"),
            step => step.command().unwrap_or_default(),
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
        kubelet-cannot-start | restore /b --apply | Fault(UnitCannotStart): …
        kubelet-cannot-start /faults/0/kind="Certificate" | restore /b --apply | Fault(Certificate): …
        kubelet-cannot-start /faults/0/kind="Unmovable" | restore /b --apply | Fault(DataDirUnmovable): …
        kubelet-cannot-start | node stop | begins [Hold("kubelet"), StopContainers] []
        kubelet-stopped | restore /b --apply | begins …
        kubelet-stopped | node start | begins [Hold("kubelet"), Start("kubelet"), CheckEtcd…
        copy-of-api-manifest | recover --apply | Fault(BrokenControlPlaneManifest): …kube-apiserver.yaml.bak…
        healthy-without-pods | node start | begins [RestartClients, CheckEtcd…
        idle-unit-chosen /served_db="NotFound" | node stop | DataLoss: …
        idle-unit-chosen /inputs/from={"Known":["1",5]} | node start --from /d | NotStopped: …
        old-journal | restore /backup/last.db --apply | ends the last, begins …
        deleted-files /data/hasDb=true | node stop | DataLoss: …deleted db…
        idle-unit-chosen /served_db="Hidden" | recover --apply | NotStopped: …Stop etcd first…
        dead-member-is-healthy /served_db="NotFound" | node stop | DataLoss: …
        dead-member-is-healthy /served_db="Deleted" /rescue={"is_data_dir_full":true} | node stop | DataLoss: …no disk has room…
        deleted-files /data/hasDb=true | node stop --accept-loss | begins …
        deleted-files /data/hasLog=true /is_held=true | node start | DataLoss: …deleted db…
        old-journal | node stop | ends the last, begins …
        interrupted-early /local={"Silent":"Closed"} | restore /backup/last.db --apply | resumes …
        interrupted-early /local={"Silent":"Closed"} /leftovers/has_other_input=true | restore /backup/last.db --apply | ends the last, begins …
        api-server-typo | restore /backup/last.db --apply | resumes [CheckEtcd…
        api-server-typo /now=9000000000 | restore /backup/last.db --apply | ends the last, begins …
        api-server-typo /files={"Known":{"damage":"zeros"}} | restore /backup/last.db --apply | ends the last, begins …
        other-backup | restore /backup/last.db --apply | InterruptedSwap: …
        other-backup | node start | resumes [Hold("etcd"), MoveIn…
        other-backup /journal/goal="given-data" /peers=[{"name":"n","source":"Voter","url":"u","peer_urls":[],"is_listening":true,"comparison":"Skipped","reply":{"Status":{"url":"u","cluster":"1","member":"1","revision":1,"has_leader":true,"lacks_kubeadm_config":true}}}] | node start | SecondCluster: u still serves…
        rejoin-takes-majority /peers/0/reply={"Silent":"Closed"} | node rejoin | QueryFailed: …
        node-joined-since | restore /backup/last.db --apply | begins …CheckControlPlane] []
        empty-majority-wins | node rejoin | DataLoss: …
        v2-keys-vanish | recover --apply | OthersMayRun: …
        dead-member-is-healthy | restore /b --apply --others-stopped | SecondCluster: …
        dead-member-is-healthy | node stop | begins …breaks quorum…
        dead-member-is-healthy | node rejoin | NoQuorum: …
        rejoin-takes-majority | node stop | begins [Hold("etcd")] []
        rejoin-takes-majority | node rejoin | begins [RemoveMember, Hold("etcd"), AddLearner…
        rejoin-takes-majority /faults=[{"kind":"NoRoom","cause":""}] | node rejoin | Fault(NoRoomForNewData): …
        rejoin-takes-majority /settings/release="3.4.1" /peers/0/reply/Status/details/version="3.6.1" /peers/1/reply/Status/details/version="3.6.1" | node rejoin | IncompatibleVersion: …
        rejoin-takes-majority /settings/release="3.7.0" /peers/0/reply/Status/details/version="3.8.0" /peers/1/reply/Status/details/version="3.10.0" | node rejoin | IncompatibleVersion: …run etcd 3.8.0,…
        rejoin-takes-majority /peers/0/reply/Status/details/version="3.3.25" | node rejoin | IncompatibleVersion: …
        rejoin-takes-majority /settings/release="3.4.1" /peers/0/reply/Status/details/version="3.10.0" /peers/1/reply/Status/details/version="3.6.1" | node rejoin | IncompatibleVersion: …run etcd 3.6.1,…
        rejoin-takes-majority /peers/0/reply/Status/cluster="1" | node rejoin | SecondCluster: …
        rejoin-takes-majority /local={"Silent":{"Certificates":"refused"}} | node rejoin | Fault(Certificate): …
        rejoin-removes-first | node rejoin | CannotJoin: …--replace…
        rejoin-removes-first /local={"Silent":"Closed"} | node rejoin | begins [Hold("etcd"), RemoveMember…
        rejoin-drops-newer-writes | node rejoin | DataLoss: …6 keys: ack/…
        rejoin-drops-newer-writes | node rejoin --accept-loss | begins …
        rejoin-drops-newer-writes /peers/0/comparison/Known/origin="Unmarked" | node rejoin | DataLoss: …6 keys: ack/…
        rejoin-drops-newer-writes /peers/0/comparison/Known/origin="Restored" | node rejoin | begins …6 keys: ack/…
        rejoin-drops-newer-writes | node start | SecondCluster: …
        rejoin-drops-newer-writes /inputs/from={"Known":["1",5]} | node start --from /d | SecondCluster: …
        after-recovery | node rejoin | begins …] []
        after-recovery /peers/0/comparison/Known/unread="timeout" | node rejoin | DataLoss: …
        after-recovery /peers/0/comparison={"Unknown":"gone"} | node rejoin | QueryFailed: gone
        after-recovery /peers/0/comparison={"Known":{"lacks_history":true}} | node rejoin | begins …no write history could be read…
        after-recovery /peers/0/comparison={"Known":{"lacks_history":true}} /data/hasLog=false /data/revision=1 | node rejoin | begins …] []
        after-recovery /peers/0/reply/Status/members/0/peer_urls=["http://localhost:2380"] | node rejoin | CannotJoin: …etcdctl member update…
        after-restore | node rejoin | begins …
        wrote-after-restore | node rejoin | DataLoss: …written-afterwards…
        doctor-stops-right-cluster | node rejoin | DataLoss: …
        replacement-at-new-address | node rejoin | CannotJoin: …--replace etcd3…
        replacement-at-new-address | node rejoin --replace etcd2 | CannotJoin: …is still running…
        replacement-at-new-address | node rejoin --replace etcd3 | begins …
        rejoin-with-auth /peers/0/reply/Status/denial="denied" | node rejoin | NeedsLogin: denied
        unasked-means-no-leader | node rejoin | Fault(Certificate): …
        red-hat-unit | node rejoin | NoQuorum: …do not list any other members…
        advised-restore-drops-writes | node rejoin | DataLoss: …1 key: later…
        advised-restore-drops-writes /peers/0/comparison={"Known":{"hidden":1,"hidden_keys":["later"]}} | node rejoin | DataLoss: …may be missing…later…
        split-members-healthy | node rejoin | SecondCluster: …
        after-two-old-dirs | node rejoin | DataLoss: /var/lib/etcd.bak/member is an old data dir…
        after-two-old-dirs /old_dirs/0/has_successor=true | node rejoin | begins …/var/lib/etcd.bak/member is an old data dir…
        stale-copy-started | node start | DataLoss: /var/lib/etcd was used more recently than /var/lib/etcd-ssd…
        stale-copy-started | node start --accept-loss | begins …] []
        stale-copy-started /old_dirs/0/relation="forked" | node start | begins …/var/lib/etcd/member is an old data dir…
        stale-copy-started /old_dirs/0/relation="behind" | node start | begins …] []
        stale-copy-recovered | node start | begins …] []
        deaf-kubelet-healthy | node start | begins [RestartClients, CheckEtcd…
        partition /local={"Silent":"Closed"} /peers/1/is_listening=true /peers/1/peer_port={"Answers":{"has_cluster_version":false}} | node start | DataLoss: a start would form a quorum with etcd2…
        partition /local={"Silent":"Closed"} /peers/1/is_listening=true /peers/1/peer_port={"Answers":{"has_cluster_version":false}} | node start --accept-loss | begins …
        partition /local={"Silent":"Closed"} /peers/1/is_listening=true /peers/1/peer_port={"Answers":{"has_cluster_version":false}} /peers/0/is_listening=true | node start | begins …
        partition /local={"Silent":"Closed"} /peers/1/is_listening=true /peers/1/peer_port={"Answers":{"has_cluster_version":false}} /data/others/1/clientUrls=[] | node start | begins …
        partition /local={"Silent":"Closed"} /data/isOnlyBootstrapped=true | node start | DataLoss: this member has only the entries of its bootstrap…
        partition /local={"Silent":"Closed"} /data/isOnlyBootstrapped=true /data/others=[] | node start | begins …
        rejoin-takes-majority /served_db="Deleted" /data/hasWalStart=true | node start | begins [Hold("etcd"), ReturnDb, Start("etcd"), CheckEtcd…
        rejoin-takes-majority /peers/0/snapshot_fault={"Known":"empty"} | node rejoin | CannotJoin: etcd1 cannot send the data to a new member, because empty…
        rejoin-takes-majority /peers/0/snapshot_fault={"Unknown":"full"} | node rejoin | CannotJoin: cannot check that etcd1 can send the data to a new member: full…
        rejoin-takes-majority /peers/0/peer_port="Filtered" | node rejoin | begins …
        rejoin-takes-majority /peers/0/peer_port="Filtered" /peers/1/peer_port="OtherScheme" | node rejoin | CannotJoin: this node cannot join yet…
    "#;

    assert_outcomes(table, |node, command| match plan_request(node, &parse_request(command)) {
        Ok(plan) => {
            let prefix = if plan.abandoned_journal.is_some() { "ends the last, " } else { "" };
            let verb = if plan.is_resumed { "resumes" } else { "begins" };
            format!("{prefix}{verb} {:?} {:?}", plan.actions, plan.warnings)
        }
        Err(refusal) => format!("{:?}: {}", refusal.kind, refusal.message),
    });
}

fn other_voter() -> Voter {
    let voter = r#"{"name": "other", "peerUrls": ["https://10.0.0.19:2380"], "clientUrls": []}"#;
    serde_json::from_str(voter).unwrap()
}

fn fake_facts_for_input_of(command: &str) -> NewDataFacts {
    let mut facts =
        NewDataFacts { has_kubernetes: true, release: Some(Line::V3_4), ..NewDataFacts::default() };

    if command.contains("/app") {
        facts.has_kubernetes = false;
        facts.other_voters.push(other_voter());
    }
    if command.contains("/v2") {
        facts.v2_content = Some("1 key".to_owned());
    }
    if command.contains("/closed") {
        facts.losses.push(loss_of_kind(LossKind::KeyFileMismatch));
    }
    facts
}

#[test]
fn the_next_data_needs_the_users_word_for_what_it_lacks() {
    let table = "
        other-etcd-replaces-kubernetes | restore /app --apply | [NoKubernetes] refused…
        other-etcd-replaces-kubernetes | restore /app --apply --accept-loss | OthersMayRun
        other-etcd-replaces-kubernetes | restore /app --apply --accept-loss --others-stopped | [NoKubernetes] accepted…
        red-hat-unit | restore /app --apply | OthersMayRun
        red-hat-unit | restore /app --apply --others-stopped | [] accepted []
        plain-secrets-closed | restore /closed --apply | [KeyFileMismatch] refused…
        v2-keys-vanish | recover /v2 --apply | [V2] refused…
        v2-keys-vanish | recover /app --apply --others-stopped | [] accepted …so that they can rejoin…
        moved-data | recover /b /var/lib/etcd.bak --apply | [] accepted []
        moved-data | recover /b --apply | [OldDir(\"/var/lib/etcd.bak\")] refused…
        moved-data | restore /b --apply | [] accepted …/var/lib/etcd.bak…
        moved-data /inputs/modified=999999 /old_dirs=[{\"path\":\"/a\",\"modified\":2,\"others\":[]},{\"path\":\"/b\",\"modified\":1,\"others\":[]}] | recover /a --apply | [] accepted …/b is an old data dir…
        moved-data-and-wrote | recover /b /var/lib/etcd.bak --apply | [WritesSinceBootstrap] refused…
        idle-unit-chosen /served_db=\"NotFound\" | restore /b --apply | [UnsavedWrites] refused…
        old-dir-passed-over | recover /b /var/lib/etcd.second --apply | [OldDir(\"/var/lib/etcd.bak\")] refused…
        old-dir-passed-over | recover /b /var/lib/etcd.bak --apply | [] accepted …etcd.second…
        old-dir-passed-over | recover /b --apply --rev 5 | [] accepted …etcd.bak…
        stale-copy-recovered /old_dirs/0/relation=\"replaced\" | recover --apply | [] accepted …/var/lib/etcd/member…
        stale-copy-recovered /old_dirs/0/relation=\"replaced\" /old_dirs/0/revision=null | recover --apply | [OldDir(\"/var/lib/etcd\")] refused…
        stale-copy-started /old_dirs/0/relation=\"forked\" | recover --apply | [ForkedDir] refused…
        deleted-files | restore /b --apply | [UnsavedWrites] refused…
        deleted-files | recover /b --apply | [] accepted []
    ";

    assert_outcomes(table, |node, command| {
        let request = parse_request(command);
        let assessment = match assess_losses(node, &request, &fake_facts_for_input_of(command)) {
            Ok(assessment) => assessment,
            Err(refusal) => return format!("{:?}", refusal.kind),
        };

        let loss_kinds = Vec::from_iter(assessment.losses.iter().map(|loss| &loss.kind));
        let is_accepted = assessment.require_accepted(node, &request).is_ok();
        let decision = if is_accepted { "accepted" } else { "refused" };
        format!("{loss_kinds:?} {decision} {:?}", assessment.warnings)
    });

    let recover = parse_request("recover /b --apply");
    assert!(!reads_own_data_dir(&load_observation("moved-data"), &recover));
    assert!(reads_own_data_dir(&load_observation("idle-unit-chosen"), &recover));
}

#[test]
fn an_earlier_copy_counts_only_if_the_present_data_is_not_fully_recovered() {
    let node = load_observation(r#"stale-copy-started /old_dirs/0/relation="behind""#);
    let request = parse_request("recover /b --apply");
    let count_dropped_dirs = |losses| {
        let new_data = NewDataFacts { losses, ..NewDataFacts::default() };
        assess_losses(&node, &request, &new_data).unwrap().dirs_to_ignore_after_consent.len()
    };

    assert_eq!(count_dropped_dirs(Vec::new()), 0);
    assert_eq!(
        count_dropped_dirs(vec![loss_of_kind(LossKind::IncompleteRecovery("WAL".into()))]),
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

    assert_outcomes(table, |node, command| {
        is_deliberate_rollback(node, &parse_request(command)).to_string()
    });
}

#[test]
fn a_check_that_cannot_be_made_is_named_and_fails_nothing() {
    let table = r#"
        no-false-alarm /files={"Known":{}} | doctor | healthy []
        no-false-alarm /files={"Unknown":"busy"} | doctor | healthy ["files"]
        no-false-alarm /files={"Known":{}} /rounds/0/1/reading=null | doctor | healthy ["revisions"]
        no-false-alarm /files={"Known":{}} /local/Status/details=null /data/isRunning=false | doctor | healthy ["data-dir", "alarms"]
    "#;

    assert_outcomes(table, |node, command| {
        let request = parse_request(command);
        let checks = run_health_checks(node, &request);
        let skipped_checks = checks.iter().filter(|check| check.result == CheckResult::NotChecked);
        let skipped_names = Vec::from_iter(skipped_checks.map(|check| check.name));
        format!("{} {skipped_names:?}", advise(node, &request).state.name())
    });
}

#[test]
fn what_changes_before_the_stop_is_decided_again() {
    let node = load_observation("healthy-without-pods");
    let request = parse_request("recover --apply --yes --others-stopped");
    let mut journal = plan_request(&node, &request).unwrap().data_dir_swap.unwrap();
    assert!(Some(journal.highest_old_revision) >= node.control_plane.revision);

    assert!(recheck_after_stop(&node, &request, &mut journal).is_err());
    journal.new_revision = 1_000_000_000;
    assert!(recheck_after_stop(&node, &request, &mut journal).is_ok());

    let node_with_running_peer = load_observation("dead-member-is-healthy");
    assert!(recheck_after_stop(&node_with_running_peer, &request, &mut journal).is_err());

    let node_without_data = load_observation("red-hat-unit");
    assert!(actions_to_undo_stop(&node, &journal).contains(&Action::StartControllers));
    assert_eq!(actions_to_undo_stop(&node_without_data, &journal), []);

    let assessment =
        LossAssessment { losses: vec![loss_of_kind(LossKind::V2)], ..LossAssessment::default() };
    let request_accepting_loss = request.command_line.clone().with_flag("--accept-loss").into();
    assert!(assessment.has_new_losses_to_show(Some(&[]), &request_accepting_loss).is_err());
    assert!(!assessment.has_new_losses_to_show(Some(&assessment.losses), &request).unwrap());
}

#[test]
fn doctor_does_not_repeat_a_command_that_was_refused() {
    let mut node = load_observation("red-hat-unit");
    let mut step_after_refusal_of = |command: &str| {
        let command_words = command.split(' ').map(str::to_owned).collect();
        node.last_refusal = Some(LastRefusal { command_words, ..LastRefusal::default() });
        advise(&node, &parse_request("doctor")).step
    };

    assert!(matches!(step_after_refusal_of("restore /b --apply"), NextStep::Manual(_)));
    assert!(matches!(step_after_refusal_of("recover /b --apply"), NextStep::Run(_)));
    assert!(matches!(step_after_refusal_of("restore /b --apply --rev=5"), NextStep::Run(_)));
}

#[test]
fn an_empty_node_is_sent_to_the_voters_of_its_backup() {
    let mut node = load_observation("red-hat-unit");
    let command_words = ["restore", "/b", "--apply"].map(str::to_owned).into();
    let other_voters = vec![other_voter()];
    node.last_refusal = Some(LastRefusal { command_words, other_voters, ..LastRefusal::default() });

    let step = advise(&node, &parse_request("doctor")).step;

    assert!(matches!(&step, NextStep::Playbook(line) if line.contains("10.0.0.19,")), "{step:?}");
}

#[test]
fn a_directory_that_cannot_be_listed_does_not_pass() {
    let mut node = load_observation("no-false-alarm");
    node.unlistable_dirs.push("/var/lib/etcd-ssd".into());

    let checks = run_health_checks(&node, &parse_request("doctor"));

    let check = checks.iter().find(|check| check.name == "old-dirs").unwrap();
    assert_eq!(check.result, CheckResult::NotChecked);
}
