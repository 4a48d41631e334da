//! A script deletes the keys below a prefix one at a time, and the printed command undoes that.

use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    recovery::wiped::put_keys,
    support::{
        gateway::key,
        peers::{Line, Needs},
        server::{Member, Spec, free_url},
        suite::Suite,
        workdir::Desk,
    },
};

pub fn trials(suite: &mut Suite) {
    suite.add("deletion_runs::the_last_run_is_undone", Needs::lines(&[Line::V35]), last_run);
}

fn last_run(dir: &Path) -> Result<()> {
    let member = Member::start(Spec::single(Line::V35, &dir.join("data"), &free_url()?))?;
    for (prefix, count) in [("/svc/old", 3), ("/svc/new", 25)] {
        put_keys(&member, prefix, count)?;
        for number in 0..count {
            let deletion = json!({ "key": key(format!("{prefix}{number}").as_bytes()) });
            member.gateway().call("kv/deleterange", &deletion)?;
            put_keys(&member, "/other/", 1)?;
        }
    }
    let spec = member.sigterm()?;
    let desk = Desk::new(dir);
    let notes = ["deleted 25 keys below /svc/", "leaves out 3 keys"];
    desk.expect("cp -a data copy; etcdsnap get copy /svc/ --prefix 2>&1 | tee said", 0, &notes)?;

    let member = Member::start(spec)?;
    desk.ok(&format!(r#"eval "$(sed -n 's/^undo: //; T; s#URL#{}#p' said)""#, member.client_url))?;

    let range = json!({ "key": key(b"/svc/"), "range_end": key(b"/svc0") });
    ensure!(member.gateway().call("kv/range", &range)?["count"] == "25");
    Ok(())
}
