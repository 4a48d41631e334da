//! Runs the main commands on a crashed member. Scripts rely on its files after `demo --keep`, and on its answers in `demo -w json`.

use std::{fs, io, path::Path};

use crate::{
    args::{
        Doctor, Evidence, Input, InputAt, Inputs, PutBack, Reading, Restore, Save, Verify, When,
    },
    commands::{Context, doctor, info, put_back, restore, save, verify},
    exit::Answer,
};
use anyhow::Result;
use etcdsnap_engine::{
    jobs::{put_back::Target, serve},
    pb::{
        kvpb::{DeleteRangeRequest, PutRequest},
        rpcpb::{LeaseTimeToLiveRequest, StatusResponse, TxnResponse},
        txnpb::TxnRequest,
    },
    serve::Served,
};

/// A member of etcd 3.6 that was killed when its db lacked a third of the WAL entries; see `testdata/README.md`.
pub const FILES: &[u8] = include_bytes!("tour.tar.zst");

/// Runs doctor, info, verify, save, put-back and restore on [`FILES`] in `work`. Returns what they print.
pub fn run(context: &Context, work: &Path) -> Result<String> {
    let data_dir = work.join("data");
    let (snapshot, restored) = (work.join("backup.db"), work.join("restored"));
    let mut text =
        "This is the data dir of an etcd 3.6 member that was killed under load.\n".to_owned();
    let (data, backup) = (data_dir.display(), snapshot.display());
    let now = Reading::default;
    let input = || InputAt {
        input: Input { path: data_dir.clone(), reading: now(), hashing: Default::default() },
        when: When::default(),
    };
    let inputs = |path: &Path| Verify {
        inputs: Inputs { paths: vec![path.to_path_buf()], reading: now() },
        ..Verify::default()
    };
    let evidence = Evidence { paths: vec![data_dir.clone()], ..Evidence::default() };
    let doctor_args = Doctor { evidence, ..Doctor::default() };
    step(&mut text, &format!("etcdsnap doctor {data}"), &doctor::run(context, &doctor_args)?);
    step(&mut text, &format!("etcdsnap info {data}"), &info::run(context, &input())?);
    step(&mut text, &format!("etcdsnap verify {data}"), &verify::run(context, &inputs(&data_dir))?);
    let save = Save { first: data_dir.clone(), second: Some(snapshot.clone()), ..Save::default() };
    step(&mut text, &format!("etcdsnap save {data} {backup}"), &save::run(context, &save, None)?);
    let verified = verify::run(context, &inputs(&snapshot))?;
    step(&mut text, &format!("etcdsnap verify {backup}"), &verified);
    undo(context, &mut text, &snapshot)?;
    step(
        &mut text,
        &format!("etcdsnap restore {backup} --data-dir {}", restored.display()),
        &restore::run(context, &Restore::to(snapshot.clone(), restored.clone()))?,
    );
    text += "\nThe restored data dir contains:\n";
    tree(&mut text, work, &restored)?;
    Ok(text)
}

/// Deletes some keys in a store in memory, writes one of them anew, and puts the others back.
fn undo(context: &Context, text: &mut String, snapshot: &Path) -> Result<()> {
    let (prefix, end, again) = ("/shop/orders/2", "/shop/orders/3", "/shop/orders/21");
    let mut options = serve::Options::default();
    options.scratch = true;
    let store = serve::serve(snapshot, &options, &context.ui)?.answer;
    let deleted = store
        .delete(&DeleteRangeRequest { key: prefix.into(), range_end: end.into(), prev_kv: false })?
        .deleted;
    store.put(&PutRequest {
        key: again.into(),
        value: b"newer".into(),
        ..PutRequest::default()
    })?;
    *text += &format!(
        "\nThe demo simulates an etcd server in memory. A user deletes all {deleted} keys with the prefix\n{prefix}, and then a client recreates {again}.\n"
    );
    let args = PutBack { path: snapshot.into(), prefix: prefix.into(), ..PutBack::default() };
    let command =
        format!("etcdsnap put-back {} --prefix {prefix} --endpoints URL", snapshot.display());
    step(text, &command, &put_back::run(context, &args, &InMemory(store))?);
    Ok(())
}

struct InMemory(Served);

impl Target for InMemory {
    fn statuses(&self) -> io::Result<Vec<StatusResponse>> {
        Ok(vec![StatusResponse { db_size_quota: -1, ..StatusResponse::default() }])
    }

    fn txn(&self, request: &TxnRequest) -> io::Result<TxnResponse> {
        self.0.txn(request).map_err(io::Error::other)
    }

    fn has_lease(&self, id: i64) -> io::Result<bool> {
        Ok(self.0.lease(&LeaseTimeToLiveRequest { id, keys: false }).map_err(io::Error::other)?.ttl
            >= 0)
    }
}

/// Adds a command and its standard output to `text`.
fn step(text: &mut String, command: &str, answer: &Answer) {
    *text += &format!("\n$ {command}\n{}", String::from_utf8_lossy(&answer.text));
}

fn tree(text: &mut String, root: &Path, directory: &Path) -> Result<()> {
    let mut entries: Vec<_> = fs::read_dir(directory)?.collect::<Result<_, _>>()?;
    entries.sort_by_key(fs::DirEntry::path);
    for entry in entries {
        let path = entry.path();
        if path.is_dir() {
            tree(text, root, &path)?;
        } else {
            let shown = path.strip_prefix(root).unwrap_or(&path);
            *text += &format!(
                "{:>10}  {}\n",
                crate::output::size(entry.metadata()?.len()),
                shown.display()
            );
        }
    }
    Ok(())
}
