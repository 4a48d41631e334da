//! What brings a namespace back. Guards against data that stays lost, and against reviving what was deleted on purpose.

use std::{io, path::Path};

use etcdsnap_engine::{
    Hint,
    jobs::{keys::Which, put_back},
    kube::Object,
    pb::{
        rpcpb::{RangeResponse, Response, ResponseOp, StatusResponse, TxnResponse},
        txnpb::TxnRequest,
    },
    progress::Silent,
};
use serde_json::{Value, json};

use crate::{
    inspect::facts::case,
    recovery::recover::{run, said, shown},
};

/// The objects that a `kube` command prints for kubectl, their names, and its notes.
fn clean(dir: &Path, words: &str, code: i32) -> (Vec<Value>, Vec<String>, String) {
    let output = run(dir, &format!("kube {words} --clean -o json --encryption-config enc.json"));
    assert_eq!(output.status.code(), Some(code), "{words}: {output:?}");
    let list: Value = serde_json::from_slice(&output.stdout).unwrap();
    let objects = list["items"].as_array().unwrap().clone();
    let names =
        objects.iter().map(|it| it["metadata"]["name"].as_str().unwrap().to_owned()).collect();
    (objects, names, String::from_utf8(output.stderr).unwrap())
}

#[test]
fn owned_data_comes_back_before_its_owner_with_notes_on_helm_and_addresses() {
    let dir = case("namespace-owned-data-left-out");
    let (objects, names, notes) = clean(dir.path(), "get backup.db.zst all -n shop", 0);
    let place = |name: &str| names.iter().position(|one| one == name).unwrap();
    assert_eq!(objects[place("books-password")]["data"]["password"], "Z2VuZXJhdGVkLW9uY2U=");
    for (claim, volume) in [("books-data", "vol2"), ("data-queue-0", "vol1")] {
        assert_eq!(objects[place(claim)]["spec"]["volumeName"], volume);
        assert!(notes.contains(&format!("claim {claim} needs volume {volume}")), "{notes}");
    }
    assert!(
        ["books-password", "books-data", "books-notes"].iter().all(|it| place(it) < place("books"))
    );
    assert!(place("data-queue-0") < place("queue"));
    for words in [
        "10 objects are omitted",
        "(ConfigMap, ControllerRevision, EndpointSlice, Endpoints, Pod, ReplicaSet)",
        "Secret shop/books-password",
        "Helm release shop/web",
        "helm upgrade --force-conflicts",
        "clusterIP: 10.96.0.10",
    ] {
        assert!(notes.contains(words), "{words}: {notes}");
    }
    let export = said(
        dir.path(),
        "kube export backup.db.zst out -n shop --clean --encryption-config enc.json",
        0,
    );
    assert_eq!(export["chosenAddresses"], json!({"shop/fixed": "10.96.0.10"}));
}

#[test]
fn only_a_built_in_controller_is_trusted_to_make_an_object_again() {
    for (kind, version, owner, right) in [
        ("Pod", "apps/v1", "StatefulSet", true),
        ("Pod", "v1", "ReplicationController", true),
        ("Job", "batch/v1", "CronJob", true),
        ("Pod", "apps.example.com/v1", "StatefulSet", false),
        ("Secret", "apps/v1", "Deployment", false),
        ("PersistentVolumeClaim", "v1", "Pod", false),
        ("EndpointSlice", "v1", "Service", false),
    ] {
        let owners = json!([{"apiVersion": version, "kind": owner, "controller": true}]);
        let object =
            json!({"apiVersion": "v1", "kind": kind, "metadata": {"ownerReferences": owners}});
        assert_eq!(
            Object::decode(object.to_string().as_bytes()).unwrap().is_remade(),
            right,
            "{object}"
        );
    }
}

#[test]
fn a_namespace_comes_back_as_it_was_when_its_deletion_began() {
    let dir = case("namespace-older-deletions");
    let dir = dir.path();
    assert!(
        shown(dir, "kube deleted a -n team --encryption-config enc.json", 0).contains("--rev 615")
    );
    let (then, names, _) = clean(dir, "get a all -n team --rev 615", 0);
    assert_eq!(names, ["team", "default", "cfg", "later"]);
    assert_eq!(then[2]["data"]["v"], "2");
    // The history does not reach the start of the deletion of the other namespace.
    for (words, code) in [("deleted a -n team", 0), ("deleted a all -n team", 0), ("deleted a", 1)]
    {
        let (objects, _, notes) = clean(dir, words, code);
        assert_eq!(objects, then, "{words}");
        assert!(notes.contains("team started terminating at 2026-12-28T04:24:38Z"), "{notes}");
        assert!(
            notes
                .contains("started terminating: rolebindings.rbac.authorization.k8s.io/contractor"),
            "{notes}"
        );
    }
    assert_eq!(clean(dir, "deleted a rolebindings -n team", 0).1, ["contractor"]);
}

#[test]
fn a_moment_within_the_termination_gives_exit_code_1() {
    let dir = case("namespace-older-deletions");
    let dir = dir.path();
    let (_, names, notes) = clean(dir, "deleted a -n team --rev 622", 1);
    assert!(names == ["later"] && notes.contains("still terminating"), "{names:?} {notes}");
    assert!(clean(dir, "get a all -n team --rev 622", 1).2.contains("has been terminating since"));
    assert!(
        clean(dir, "deleted a -n team --since 2026-12-28T04:24:43Z", 1)
            .2
            .contains("an earlier --since")
    );
}

#[test]
fn the_library_guards_the_objects_of_kubernetes() {
    for (name, file, right) in [
        ("namespace-older-deletions", "a", Some(Hint::ApiServer)),
        ("put-back-learner", "backup.db", None),
    ] {
        let (dir, mut options) = (case(name), put_back::Options::default());
        options.which = Which::Prefix(b"/".to_vec());
        let taken = put_back::take(&dir.path().join(file), &options, &Silent).unwrap().answer;
        let mut refusal = |bypass_api_server| {
            options.bypass_api_server = bypass_api_server;
            let ended = taken.put_back(&Members(Vec::new()), &options, &Silent, &mut |_| {});
            ended.err().and_then(|error| error.next()).filter(|hint| *hint == Hint::ApiServer)
        };
        assert_eq!([false, true].map(&mut refusal), [right, None], "{name}");
    }
}

/// Members of these sizes and quotas, without keys.
struct Members(Vec<(i64, i64)>);

impl put_back::Target for Members {
    fn txn(&self, _: &TxnRequest) -> io::Result<TxnResponse> {
        let absent = ResponseOp { response: Some(Response::Range(RangeResponse::default())) };
        Ok(TxnResponse { succeeded: true, responses: vec![absent], ..TxnResponse::default() })
    }

    fn has_lease(&self, _: i64) -> io::Result<bool> {
        Ok(false)
    }

    fn statuses(&self) -> io::Result<Vec<StatusResponse>> {
        Ok(self
            .0
            .iter()
            .map(|&(db_size, db_size_quota)| StatusResponse {
                db_size,
                db_size_quota,
                ..StatusResponse::default()
            })
            .collect())
    }
}

#[test]
fn the_fullest_member_decides_and_an_unknown_quota_gets_a_warning() {
    let (dir, mut options) = (case("put-back-learner"), put_back::Options::default());
    options.which = Which::Prefix(b"/".to_vec());
    let taken = put_back::take(&dir.path().join("backup.db"), &options, &Silent).unwrap().answer;
    for (members, right) in [
        (vec![(1 << 30, 0)], (true, 0, 1)),
        (vec![(2000 << 20, 0)], (true, 1, 1)),
        (vec![(3 << 30, -1)], (true, 0, 1)),
        (vec![], (true, 1, 1)),
        (vec![(1 << 20, 1 << 30), (1 << 30, 1 << 30)], (false, 0, 0)),
    ] {
        let (target, mut warnings, mut keys) = (Members(members), 0, 0);
        let ended = taken.put_back_with_warning(
            &target,
            &options,
            &Silent,
            &mut |_| warnings += 1,
            &mut |_| keys += 1,
        );
        assert_eq!((ended.is_ok(), warnings, keys), right, "{:?}", target.0);
    }
}
