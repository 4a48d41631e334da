//! Compares the evaluation of roles with the API server's own authorizer. Guards against a wrong answer to "who can
//! read this Secret".
//!
//! `testdata/kube/rbac.json.zst` contains 40 clusters with random roles and bindings, 50 requests for each, and the
//! answers.

use std::{collections::BTreeSet, fs, path::PathBuf, time::Duration};

use etcdsnap_engine::{
    kube::{Object, rbac::Grant},
    testkit::kube::rbac::{Action, Policy, Request, User, list},
};
use serde_json::{Value, json};

use crate::cpu_time::within_cpu_time;

fn vectors() -> Vec<Value> {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../testdata/kube/rbac.json.zst");
    let text = zstd::decode_all(&fs::read(path).unwrap()[..]).unwrap();
    serde_json::from_slice(&text).unwrap()
}

fn policy<'a>(objects: impl IntoIterator<Item = &'a Value>) -> Policy {
    let mut policy = Policy::default();
    for object in objects {
        policy.add(&Object::decode(object.to_string().as_bytes()).unwrap());
    }
    policy
}

fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap()
}

fn texts(value: &Value, name: &str) -> Vec<String> {
    serde_json::from_value(value[name].clone()).unwrap()
}

fn request(asked: &Value) -> Request<'_> {
    let action = match text(asked, "path") {
        "" => Action::Resource {
            group: text(asked, "group"),
            resource: text(asked, "resource"),
            subresource: text(asked, "subresource"),
            namespace: text(asked, "namespace"),
            name: text(asked, "name"),
        },
        path => Action::Url(path),
    };
    Request { verb: text(asked, "verb"), action }
}

/// Returns the users and groups in a list of grants. Service accounts appear with their user name.
fn named(grants: &[Grant]) -> BTreeSet<String> {
    let whole = grants.iter().filter(|grant| grant.resource_names.is_empty());
    let name = |grant: &Grant| match grant.kind.as_str() {
        "ServiceAccount" => format!("system:serviceaccount:{}:{}", grant.namespace, grant.name),
        _ => grant.name.clone(),
    };
    whole.map(name).collect()
}

#[test]
fn random_requests_get_the_same_answers_as_from_the_api_server() {
    let (mut yes, mut no) = (0, 0);
    for cluster in vectors() {
        let policy = policy(cluster["objects"].as_array().unwrap());
        for asked in cluster["requests"].as_array().unwrap() {
            let request = request(asked);
            // These are all groups of the user, because the API server adds none to an authenticated user.
            let groups =
                [texts(asked, "groups"), vec!["system:unauthenticated".to_owned()]].concat();
            let found = policy.can(&User::new(text(asked, "user"), &groups), &request);
            assert_eq!(Value::Bool(found.is_some()), asked["allowed"], "{asked} {found:?}");
            *if found.is_some() { &mut yes } else { &mut no } += 1;

            let found = named(&policy.who_can(&request));
            let universe = [
                "ann",
                "bob",
                "system:serviceaccount:default:a",
                "system:serviceaccount:shop:b",
                "dev",
                "ops",
                "system:serviceaccounts:shop",
            ];
            let expected = [texts(asked, "users"), texts(asked, "teams")].concat();
            for name in universe {
                let is_expected = expected.iter().any(|expected| expected == name);
                assert_eq!(found.contains(name), is_expected, "{name} {asked}");
            }
        }
    }
    assert!(yes > 200 && no > 200, "{yes} {no}");
}

fn get_secret<'a>(namespace: &'a str, name: &'a str) -> Request<'a> {
    let action =
        Action::Resource { group: "", resource: "secrets", subresource: "", namespace, name };
    Request { verb: "get", action }
}

fn role(name: &str, more: Value) -> Value {
    let mut role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": name},
    });
    role.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    role
}

fn binding(name: &str, role: &str, subject: Value) -> Value {
    json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
        "metadata": {"name": name, "namespace": "shop"},
        "roleRef": {"kind": "ClusterRole", "name": role}, "subjects": [subject],
    })
}

#[test]
fn subjects_with_limited_access_are_listed_with_their_objects() {
    let rule = json!({"rules": [{"verbs": ["get"], "apiGroups": [""], "resources": ["secrets"], "resourceNames": ["b", "a"]}]});
    let account = json!({"kind": "ServiceAccount", "name": "robot"});
    let policy = policy(&[role("some", rule), binding("robots", "some", account)]);
    let found = policy.who_can(&get_secret("shop", ""));
    assert_eq!(found.len(), 2);
    let robot = &found[1];
    assert_eq!(
        (&*robot.namespace, &*robot.name, &robot.resource_names[..]),
        ("shop", "robot", &["a".to_owned(), "b".to_owned()][..])
    );
    assert_eq!(robot.binding.as_deref(), Some("RoleBinding/shop/robots"));
    let user = User::new("system:serviceaccount:shop:robot", &[]);
    assert_eq!(policy.can(&user, &get_secret("shop", "")), None);
    assert!(policy.can(&user, &get_secret("shop", "a")).is_some());
    assert_eq!(policy.can(&user, &get_secret("", "a")), None);
}

#[test]
fn masters_may_do_everything_and_default_groups_equal_kubectls() {
    let policy = policy(&[
        role("all", json!({"rules": [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}]})),
        binding("a", "all", json!({"kind": "Group", "name": "system:serviceaccounts:shop"})),
        binding("b", "all", json!({"kind": "Group", "name": "system:unauthenticated"})),
    ]);
    let may = |name: &str, groups: &[&str]| {
        let groups: Vec<_> = groups.iter().map(|group| (*group).to_owned()).collect();
        policy.can(&User::new(name, &groups), &get_secret("shop", "")).is_some()
    };
    assert!(may("ann", &["system:masters"]));
    assert!(may("system:serviceaccount:shop:robot", &[]));
    assert!(!may("system:serviceaccount:shop:robot", &["dev"]));
    assert!(!may("system:serviceaccount:else:robot", &[]));
    assert!(may("system:anonymous", &[]));
    assert!(!may("ann", &[]));
}

#[test]
fn an_aggregated_role_is_outdated_after_its_parts_change() {
    let rules = json!([{"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}]);
    let selector = json!({"clusterRoleSelectors": [{"matchLabels": {"to": "view"}}]});
    let part = json!({"metadata": {"name": "part", "labels": {"to": "view"}}, "rules": rules});
    let whole = |rules: &Value| role("view", json!({"aggregationRule": selector, "rules": rules}));
    assert_eq!(policy(&[role("", part.clone()), whole(&rules)]).outdated_roles(), [""; 0]);
    assert_eq!(policy(&[role("", part), whole(&json!(null))]).outdated_roles(), ["view"]);
}

#[test]
fn the_list_has_one_rule_for_each_resource() {
    let rules = json!([
        {"verbs": ["list", "get"], "apiGroups": ["", "apps"], "resources": ["pods"]},
        {"verbs": ["delete"], "apiGroups": ["apps"], "resources": ["pods"]},
        {"verbs": ["get"], "nonResourceURLs": ["/healthz", "/livez"]},
    ]);
    let policy = policy(&[
        role("some", json!({"rules": rules})),
        binding("a", "some", json!({"kind": "User", "name": "ann"})),
    ]);
    let found = serde_json::to_value(list(&policy, &User::new("ann", &[]), "shop")).unwrap();
    let expected = json!([
        {"verbs": ["get"], "nonResourceURLs": ["/healthz"]},
        {"verbs": ["get"], "nonResourceURLs": ["/livez"]},
        {"verbs": ["get", "list"], "apiGroups": [""], "resources": ["pods"]},
        {"verbs": ["delete", "get", "list"], "apiGroups": ["apps"], "resources": ["pods"]},
    ]);
    assert_eq!(found, expected);
    assert_eq!(list(&policy, &User::new("ann", &[]), "else"), []);
}

#[test]
fn huge_roles_are_evaluated_in_linear_time() {
    let many: Vec<_> = (0..20_000).map(|number| format!("r{number}")).collect();
    let rule = json!({"verbs": many, "apiGroups": many, "resources": many, "resourceNames": many});
    let mut objects = vec![role("huge", json!({"rules": [rule]}))];
    for number in 0..5_000 {
        let subject = json!({"kind": "User", "name": "ann"});
        objects.push(binding(&number.to_string(), "huge", subject));
    }
    let policy = policy(&objects);
    within_cpu_time(Duration::from_secs(20), || {
        let action = Action::Resource {
            group: "r1",
            resource: "r2",
            subresource: "",
            namespace: "shop",
            name: "r3",
        };
        let request = Request { verb: "r4", action };
        assert_eq!(policy.who_can(&request).len(), 5_001);
        assert!(policy.can(&User::new("ann", &[]), &request).is_some());
        assert_eq!(list(&policy, &User::new("ann", &[]), "shop").len(), 1);
    });
}
