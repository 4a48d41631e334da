//! The answers of the `kube` commands to an investigator.
//!
//! The danger: an answer looks complete, or blames the wrong client, or a hint leads nowhere.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::kube_stores::store;
use crate::support::{
    api_server::case,
    gateway::{list, text},
    peers::{Line, Needs},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let plain = || Needs::default().and_tools(&["zstd"]);
    suite.add("kube_answers::writers_and_times_are_those_of_the_history", plain(), writers);
    suite.add("kube_answers::each_hint_prints_the_deleted_object", plain(), hints);
    suite.add("kube_answers::unread_secrets_are_told_and_can_fail", plain(), unread);
    suite.add("kube_answers::jsonl_has_the_items_of_the_list", plain(), rows);
    suite.add("kube_answers::the_flags_of_kubectl_work_everywhere", plain(), habits);
    let needs = Needs::lines(&[Line::V36]).and_tools(&["openssl"]);
    suite.add("kube_answers::an_unchecked_signer_is_not_called_absent", needs, signer);
}

fn writers(dir: &Path) -> Result<()> {
    let desk = case("report-writers-and-times", dir)?;
    desk.expect(
        "etcdsnap report last.db -o - | sed 's/<[^>]*>/ /g' | tr -s ' '",
        0,
        &["kubectl-set 1 "],
    )?;
    desk.expect("etcdsnap report from-a.db -o -", 0, &[">2026-12-28T04:18:10Z or later</td>"])?;
    let history = desk.run("etcdsnap kube history last.db all -A --all-fields -o json")?;
    let history: Value = serde_json::from_slice(&history.stdout)?;
    let mut expected = BTreeMap::<String, u64>::new();
    for version in list(&history["versions"]) {
        if version["revision"].as_i64() > history["compactRevision"].as_i64()
            && version["author"].is_object()
        {
            *expected.entry(text(&version["author"]["manager"])).or_default() += 1;
        }
    }
    let top = desk.json("kube top last.db")?;
    let found = list(&top["writers"])
        .iter()
        .filter_map(|one| Some((text(&one["manager"]), one["writes"].as_u64()?)));
    let found = Vec::from_iter(found.filter(|(name, _)| !name.starts_with('(')));
    ensure!(found.is_sorted_by(|a, b| a.1 >= b.1), "{found:?}");
    ensure!(BTreeMap::from_iter(found.clone()) == expected, "{found:?}, not {expected:?}");
    desk.expect("etcdsnap kube top last.db", 0, &[" 1  kubectl-set, most often deployments.apps"])
        .map(drop)
}

fn hints(dir: &Path) -> Result<()> {
    let desk = case("deleted-object-hints", dir)?;
    for question in [
        "kube get dead cm/rates -n billing",
        "kube history dead cm rates -n billing",
        "get dead /registry/configmaps/billing/rates",
        "history dead /registry/configmaps/billing/rates",
    ] {
        let said = desk.run(&format!("etcdsnap {question}"))?.stderr_text();
        let hint = said.split_once("etcdsnap kube deleted").context(said.clone())?.1;
        let hint = hint.split(['|', '\n']).next().unwrap_or_default();
        desk.expect(&format!("etcdsnap kube deleted {hint}"), 0, &["eur: \"1.09\""])?;
        ensure!(!said.contains("put-back"), "{said}");
    }
    Ok(())
}

/// The namespace has no certificate that could expire, once its ConfigMaps are gone.
fn unread(dir: &Path) -> Result<()> {
    let desk = case("certs-unread", dir)?;
    desk.ok("etcdsnap restore from-a.db --data-dir data --drop-prefix /registry/configmaps/")?;
    let certs = "etcdsnap kube certs data -n shop -q --warn-before 36500d";
    desk.expect(certs, 1, &["not read, so an expiring certificate may be missing"])?;
    desk.expect(&format!("{certs} --strict"), 1, &["not read"])?;
    desk.expect(&format!("{certs} --encryption-config enc.yaml"), 1, &["shop/web-tls"])?;
    desk.ok("etcdsnap kube certs data -n kube-public --strict").map(drop)
}

fn rows(dir: &Path) -> Result<()> {
    let desk = case("deleted-object-hints", dir)?;
    for asked in
        ["get dead pods,cm -A", "get dead pods -A --show-managed-fields", "deleted dead cm"]
    {
        let whole: Value =
            serde_json::from_str(&desk.ok(&format!("etcdsnap kube {asked} -o json"))?)?;
        let lines = desk.ok(&format!("etcdsnap kube {asked} -o jsonl"))?;
        let rows = lines.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        ensure!(!rows.is_empty() && rows == list(&whole["items"]), "{asked}: {lines}");
    }
    ensure!(desk.ok("etcdsnap kube get dead pods -n none -o jsonl")?.is_empty());
    Ok(())
}

fn habits(dir: &Path) -> Result<()> {
    let desk = case("certs-unread", dir)?;
    let ask = |command: &str, words: &str| {
        let ran = desk.run(&format!(
            "etcdsnap kube {command} from-a.db {words} --encryption-config enc.yaml"
        ))?;
        ensure!(ran.code != Some(2), "{ran}");
        Ok(ran.stdout_text())
    };
    for (command, words) in [
        ("top", ""),
        ("certs", ""),
        ("check", ""),
        ("encryption", ""),
        ("audit", ""),
        ("export", "out --dry-run"),
    ] {
        let all = ask(command, &format!("{words} -w json"))?;
        ensure!(ask(command, &format!("{words} -o json -A"))? == all, "{command}");
        let one = ask(command, &format!("{words} -o json -n shop"))?;
        ensure!(
            one.starts_with('{') && one != all && !one.contains("kube-system"),
            "{command}: {one}"
        );
    }
    for (command, new, old) in [
        ("diff", "from-a.db -A", "from-a.db"),
        ("who-can", "get pods -o json", "get pods -w json"),
        (
            "can-i",
            "get pods --as ann --as-group system:masters -o json",
            "ann get pods --group system:masters -w json",
        ),
        ("can-i", "--list --as system:kube-scheduler", "system:kube-scheduler --list"),
    ] {
        ensure!(ask(command, new)? == ask(command, old)?, "{command} {new}");
    }
    for wrong in ["bob get pods --as ann", "bob --list --as ann", "get --as ann", "get pods"] {
        desk.expect(&format!("etcdsnap kube can-i from-a.db {wrong}"), 2, &[])?;
    }
    Ok(())
}

fn signer(dir: &Path) -> Result<()> {
    let pem = Desk::new(dir).ok(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -nodes -keyout ca.key -subj /CN=big -days 9",
    )?;
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "ca"}, "data": {"ca.crt": pem}});
    let desk = store(dir, &[("/registry/configmaps/default/ca", map.to_string())])?;
    desk.expect("etcdsnap kube certs data", 0, &["signed by: itself", "not verified"])?;
    let found = &desk.json("kube certs data")?["certificates"][0];
    ensure!(
        found["signedBy"].is_null() && found["uncheckedSigner"] == found["fingerprint"],
        "{found}"
    );
    Ok(())
}
