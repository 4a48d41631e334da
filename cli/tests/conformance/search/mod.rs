//! Searching files and shelves that real servers wrote.

mod doubts;
mod habits;
mod planted;
mod shelves;
mod values;

use std::path::Path;

use anyhow::{Result, ensure};

use crate::support::{
    gateway::{list, text},
    peers::{Line, programs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    planted::trials(suite);
    values::trials(suite);
    shelves::trials(suite);
    habits::trials(suite);
    doubts::trials(suite);
}

/// Starts a member on `data`. `$URL` is its address, and `$CTL` an etcdctl for it.
fn serve(dir: &Path) -> Result<(Member, Desk)> {
    let member = Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?;
    let (etcdctl, url) = (programs(Line::V36)?.etcdctl.display(), member.client_url.clone());
    let control = format!("{etcdctl} --endpoints {url} --dial-timeout 60s --command-timeout 60s");
    Ok((member, Desk { dir: dir.to_owned(), variables: vec![("URL", url), ("CTL", control)] }))
}

/// Requires that `find` reports exactly these lines of key and field.
fn finds(desk: &Desk, words: &str, wanted: &str) -> Result<()> {
    let found = desk.json(&format!("find {words}"))?;
    let found = list(&found["matches"])
        .iter()
        .map(|it| format!("{} {}", text(&it["key"]), text(&it["field"])));
    let found = Vec::from_iter(found).join("\n");
    ensure!(found.lines().eq(wanted.trim().lines().map(str::trim)), "find {words}:\n{found}");
    Ok(())
}
