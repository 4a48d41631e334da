//! Guards against an install command whose program cannot follow the manual. `.ci/package` runs this with the default features.

use std::path::Path;

use anyhow::Result;

use crate::support::{peers::Needs, store_servers::Store, suite::Suite};

pub fn trials(suite: &mut Suite) {
    let needs = Needs { stores: true, ..Needs::default() };
    let needs = needs.and_tools(&["moto_server", "curl", "ssh-keygen", "age", "zstd"]);
    suite.add("deploy::the_installed_program_saves_to_a_bucket_for_an_ssh_key", needs, saves);
}

fn saves(dir: &Path) -> Result<()> {
    let (store, desk) = Store::s3("moto_server", dir, false)?;
    desk.ok(&format!(
        "etcdsnap bench --make plain.db --size 1MiB
        ssh-keygen -q -t ed25519 -N '' -f id
        etcdsnap save plain.db s3://bucket/night.age --encrypt id.pub
        etcdsnap verify s3://bucket/night.age --identity id
        {} | age -d -i id | zstd -d > back.db
        etcdsnap diff plain.db back.db",
        store.curl("bucket/night.age")
    ))
    .map(drop)
}
