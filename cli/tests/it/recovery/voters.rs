//! The members of a recovered cluster. Guards against nodes that each get a cluster of their own, and against a cluster without a
//! majority.

use std::{collections::BTreeMap, fs, path::Path};

use serde_json::Value;

use crate::{
    inspect::facts::case,
    recovery::recover::{TOO_FEW_MEMBERS, said, shown, values},
};

/// The name and the port of each member, by port.
fn members(answer: &Value) -> String {
    let all = answer["members"].as_array().unwrap().iter().map(|one| {
        let port = one["peerURLs"][0].as_str().unwrap().rsplit(':').next().unwrap();
        (port, format!("{}:{port}", one["name"].as_str().unwrap()))
    });
    all.collect::<BTreeMap<_, _>>().into_values().collect::<Vec<_>>().join(" ")
}

fn changes(answer: &Value) -> Vec<&str> {
    let found = answer["findings"].as_array().unwrap().iter();
    let found = found.filter(|it| it["code"].as_str().unwrap().starts_with("members-"));
    found.map(|it| it["message"].as_str().unwrap()).collect()
}

/// Recovers on each node with its changed env file, and returns the last answer. All must name one cluster.
fn on_each(dir: &Path, line: &str, names: [&str; 3], change: impl Fn(String) -> String) -> Value {
    let [first, second, third] = names.map(|name| {
        let text = fs::read_to_string(dir.join(format!("{name}.env"))).unwrap();
        fs::write(dir.join("own.env"), change(text).replace("@DIR@", dir.to_str().unwrap()))
            .unwrap();
        let code = if line.starts_with("cp1 --") { TOO_FEW_MEMBERS } else { 0 };
        said(dir, &format!("recover {line} --manifest own.env"), code)
    });
    assert_eq!([&first["clusterId"], &second["clusterId"]], [&third["clusterId"]; 2]);
    third
}

/// What the client recorded, at `pointer` in `file`.
pub fn record(file: &Path, pointer: &str) -> BTreeMap<String, String> {
    let all: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    serde_json::from_value(all.pointer(pointer).unwrap().clone()).unwrap()
}

#[test]
fn promoted_learners_stay_voters() {
    let dir = case("promoted-voters-dropped");
    let (dir, names) = (dir.path(), ["s1", "s2", "s3"]);
    let all = said(dir, "recover snap.db --all-members all --dry-run", 0);
    assert_eq!(
        members(&all),
        "s1:21130 member-b7c3830b5b6a57e4:21132 member-aa59eed2fe74170a:21134"
    );
    let listed = on_each(dir, "snap.db --dry-run", names, |text| text);
    assert_eq!(members(&listed), "s1:21130 s2:21132 s3:21134");
    // Each node knows only its own name.
    let alone =
        on_each(dir, "snap.db --dry-run", names, |text| text.replace("ETCD_INITIAL_CLUSTER", "#"));
    assert_eq!([&listed["clusterId"], &alone["clusterId"]], [&all["clusterId"]; 2]);
    assert!(shown(dir, "restore snap.db --dry-run", 0).contains("the snapshot has 3 members"));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_files_of_the_nodes_win_over_stored_addresses() {
    let dir = case("moved-cluster");
    let (dir, names) = (dir.path(), ["cp1", "cp2", "cp3"]);
    let renamed = on_each(dir, "cp1 --dry-run", names, |text| text.replace("cp", "new"));
    assert_eq!(members(&renamed), "new1:21220 new2:21222 new3:21224");
    // The list still has a member that was removed.
    let stale = |text: String| text.replace("CLUSTER=", "CLUSTER=gone=http://127.0.0.1:1,");
    let moved = on_each(dir, "cp1 cp2 cp3", names, stale);
    assert_eq!(members(&moved), "cp1:21220 cp2:21222 cp3:21224");
    assert_eq!((changes(&moved).len(), &moved["leftOut"][0]), (3, &"gone".into()));
    assert_eq!(values(&dir.join("cp3-restored")), record(&dir.join("acked.json"), ""));

    let pod = fs::read_to_string(case("kubeadm-old-data-dir").path().join("etcd.yaml")).unwrap();
    let pod = pod.replace("32380", "21210").replace("cluster=", "cluster=cp2=http://127.0.0.1:1,");
    fs::write(dir.join("etcd.yaml"), pod.replace("ROOT", dir.to_str().unwrap())).unwrap();
    assert!(shown(dir, "recover cp1 --manifest etcd.yaml", 2).contains("when this node joined"));
}

#[test]
fn a_node_that_is_listed_twice_is_one_member() {
    let dir = case("zombies-in-snapshot");
    let dir = dir.path();
    assert_eq!(shown(dir, "doctor snap.db --verbose", 0).matches("etcd --name").count(), 3);
    let all = said(dir, "recover snap.db --all-members all", 0);
    assert_eq!((members(&all).as_str(), changes(&all).len()), ("n1:21240 n2:21242 n3:21244", 3));
    assert_eq!(values(&dir.join("all/n1")), record(&dir.join("acked.json"), ""));
}

#[test]
fn a_voter_that_never_started_is_left_out() {
    let dir = case("voter-that-never-started");
    let dir = dir.path();
    shown(dir, "save cp1 s.db", 0);
    for input in ["cp1", "s.db"] {
        let all = said(dir, &format!("recover {input} --all-members {input}.all"), 0);
        assert_eq!(members(&all), "cp1:29292");
        assert!(matches!(changes(&all)[..], [one] if one.contains("a11c18737a107695")), "{all}");
        assert_eq!(
            values(&dir.join(format!("{input}.all/cp1"))),
            record(&dir.join("record.json"), "/keys")
        );
    }
    let second = "--data-dir d --name cp2 --initial-advertise-peer-urls http://127.0.0.1:29293";
    assert!(
        shown(dir, &format!("recover cp1 {second}"), 2).contains("\"cp2\" was not a voting member")
    );
}
