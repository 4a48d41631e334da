//! Backups in real object stores. Guards against half an object, a replaced one, and downloads that nobody needs.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use anyhow::{Result, ensure};

use crate::support::{
    api_server::case,
    meddler,
    peers::Needs,
    proxy,
    server::free_url,
    store_servers::{SECRET, Store, s3_servers},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    for (name, needs) in s3_servers() {
        // versitygw keeps its objects in files, so a key cannot also be a prefix there.
        if name != "versitygw" {
            suite.add(
                format!("stores::chunks_and_tags_of_gardener_in_{name}"),
                needs.clone().and_tools(&["zstd"]),
                move |dir| chunks(name, dir),
            );
        }
        suite.add(format!("stores::a_shelf_in_{name}"), needs, move |dir| in_server(name, dir));
    }
    let needs =
        Needs { stores: true, ..Needs::default() }.and_tools(&["azurite", "curl", "openssl"]);
    suite.add("stores::a_shelf_in_azurite", needs.clone(), in_azure);
    suite.add("stores::empty_variables_count_as_unset_in_azurite", needs, empty_in_azure);
    let needs = Needs { stores: true, ..Needs::default() };
    suite.add("stores::empty_variables_count_as_unset_for_google", needs, empty_for_google);
    suite.add("stores::a_shelf_in_files", Needs { stores: true, ..Needs::default() }, |dir| {
        let desk = Desk::new(dir);
        shelf(&desk, "file://$PWD/shelf")?;
        desk.ok("test -z \"$(find shelf -perm /077)\"").map(drop)
    });
}

fn in_azure(dir: &Path) -> Result<()> {
    const KEY: &str = "YSBrZXkgb2YgYSB0ZXN0";
    let (store, mut desk) = Store::azure(dir, KEY)?;
    let (url, list) = (&store.url, "etcdsnap list az://bucket/shelf");
    shelf(&desk, "az://bucket/shelf")?;
    desk.variables.pop();
    for variables in [
        format!(
            "AZURE_STORAGE_ACCOUNT={SECRET} AZURE_STORAGE_KEY={KEY} AZURE_STORAGE_SERVICE_ENDPOINT={url}"
        ),
        format!(
            "AZURE_STORAGE_ACCOUNT_NAME={SECRET} AZURE_STORAGE_ACCOUNT_KEY={KEY} AZURE_STORAGE_ENDPOINT={url} AZURE_ALLOW_HTTP=true"
        ),
    ] {
        desk.expect(&format!("{variables} {list}"), 0, &["3.zst"])?;
        desk.expect(&format!("{} {list}", variables.replace(KEY, "b3RoZXI=")), 2, &["403"])?;
    }
    desk.expect(
        &format!("AZURE_STORAGE_KEY={KEY} AZURE_STORAGE_SERVICE_ENDPOINT={url} {list}"),
        2,
        &["set AZURE_STORAGE_ACCOUNT"],
    )
    .map(drop)
}

fn empty_in_azure(dir: &Path) -> Result<()> {
    let (_store, desk) = Store::azure(dir, "YSBrZXkgb2YgYSB0ZXN0")?;
    let empty =
        "AZURE_STORAGE_ACCOUNT_KEY= AZURE_STORAGE_SAS_TOKEN= AZURE_STORAGE_TOKEN= AZURE_TIMEOUT=";
    desk.ok(&format!(
        "etcdsnap bench --make small.db --size 1MiB; {empty} etcdsnap save small.db az://bucket/a.db
        etcdsnap verify az://bucket/a.db"
    ))
    .map(drop)
}

/// No server for this store is among the peers, so the test only expects that the request arrives.
fn empty_for_google(dir: &Path) -> Result<()> {
    let closed = free_url()?;
    let url = meddler::start(&closed, |request| request.refuse(404, "NoSuchBucket", ""))?;
    let key = serde_json::json!({
        "gcs_base_url": url, "disable_oauth": true, "client_email": "", "private_key": "", "private_key_id": ""
    });
    let mut desk = Desk::new(dir);
    desk.variables = vec![
        ("HOME", dir.display().to_string()),
        ("GOOGLE_SERVICE_ACCOUNT_KEY", key.to_string()),
        ("GOOGLE_ALLOW_HTTP", "true".to_owned()),
        ("GOOGLE_PROXY_URL", closed),
        ("GOOGLE_PROXY_EXCLUDES", "127.0.0.1".to_owned()),
    ];
    let empty =
        "SERVICE_ACCOUNT= GOOGLE_SERVICE_ACCOUNT= GOOGLE_APPLICATION_CREDENTIALS= GOOGLE_TIMEOUT=";
    desk.expect(&format!("{empty} etcdsnap status gs://bucket/a.db"), 2, &["NoSuchBucket"])
        .map(drop)
}

fn in_server(name: &str, dir: &Path) -> Result<()> {
    let (store, mut desk) = Store::s3(name, dir, false)?;
    let url = store.url.clone();
    let read = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&read);
    let counting = proxy::start(&url, move |piece| {
        counter.fetch_add(piece.bytes.len(), SeqCst);
        true
    })?;
    desk.variables.push(("AWS_ENDPOINT_URL", counting));
    shelf(&desk, "s3://bucket/shelf")?;
    for (command, most) in
        [("status", 30 << 10), ("keys --limit 1", 3 << 20), ("verify --subset 5%", 12 << 20)]
    {
        read.store(0, SeqCst);
        desk.ok(&format!("etcdsnap {command} s3://bucket/shelf/3.zst"))?;
        ensure!(read.load(SeqCst) < most, "{command} transferred {read:?} bytes");
    }
    failing(&desk, &url)?;
    overtaken(&desk, &url)?;
    served(&desk)?;
    let unfinished = desk.ok(&store.curl("bucket?uploads="))?;
    ensure!(!unfinished.contains("refused.zst"), "the parts of a failed upload stay: {unfinished}");
    Ok(())
}

/// Only a bucket can have an object and a prefix of the same name.
fn chunks(name: &str, dir: &Path) -> Result<()> {
    let (store, desk) = Store::s3(name, dir, false)?;
    case("gardener-chunks", dir)?;
    for file in std::fs::read_dir(dir.join("objects"))? {
        let file = file?.file_name().display().to_string();
        let upload = store.curl(&format!("bucket/main/v2/{}", file.replace('%', "/")));
        desk.ok(&format!("{upload} -T objects/{file}"))?;
    }
    desk.expect(
        "etcdsnap verify s3://bucket/main/ --verbose",
        0,
        &["the chunks of an upload", "to 31"],
    )?;
    let status = desk.json("status s3://bucket/main")?;
    let findings = &status["inputFindings"];
    ensure!(
        status["revision"] == 31 && findings[0]["code"] == "tags-unread" && findings[1].is_null(),
        "{status}"
    );
    Ok(())
}

fn shelf(desk: &Desk, url: &str) -> Result<()> {
    desk.ok(&format!(
        "etcdsnap bench --make small.db --size 1MiB; etcdsnap bench --make big.db --size 40MiB
        etcdsnap save small.db {url}/1.zst; etcdsnap convert small.db {url}/2.db
        etcdsnap save big.db {url}/3.zst; etcdsnap convert {url}/2.db - | cmp - small.db
        etcdsnap restore {url}/3.zst --data-dir restored; etcdsnap diff restored big.db
        etcdsnap verify {url} --state state"
    ))?;
    desk.expect(&format!("etcdsnap save big.db {url}/1.zst"), 2, &["never replaced"])?;
    desk.expect(&format!("etcdsnap verify {url}/none"), 2, &["no such object"])?;
    desk.expect(&format!("etcdsnap prune {url}/ --keep-last 1"), 0, &["removed: 1 of 3"])?;
    let listed = desk.json(&format!("list {url} --state state"))?;
    let listed = crate::support::gateway::list(&listed["backups"]);
    ensure!(
        listed.len() == 2 && listed.iter().all(|one| one["verified"].is_string()),
        "{listed:?}"
    );
    desk.ok(&format!(
        "mkdir tmp; export TMPDIR=$PWD/tmp
        for words in 'compact small.db' 'redact small.db --seed a' 'salvage small.db --output'; do
          object={url}/other/${{words%% *}}.db
          etcdsnap $words $object --dry-run; etcdsnap $words here.db; etcdsnap $words $object | grep -F $object
          cmp <(etcdsnap status $object) <(etcdsnap status here.db); rm here.db
        done
        cmp <(etcdsnap get {url}/3.zst '' --prefix --rev 99) <(etcdsnap get big.db '' --prefix --rev 99); rmdir tmp"
    ))?;
    desk.expect(&format!("etcdsnap compact big.db {url}/other/compact.db"), 2, &["never replaced"])
        .map(drop)
}

/// What clients have written must survive an upload that fails.
fn served(desk: &Desk) -> Result<()> {
    let serve = "$PROGRAM serve small.db --listen 127.0.0.1:0 --scratch --save";
    desk.expect(&format!("timeout 60 {serve} s3://missing/a.db"), 2, &["NoSuchBucket"])?;
    let script = |name: &str, meanwhile: &str| {
        format!(
            "TMPDIR=$PWD {serve} s3://bucket/{name} > {name}.log &
        until test -s {name}.log; do kill -0 $!; sleep 0.1; done; {meanwhile}; kill $!; wait $!"
        )
    };
    desk.ok(&script("a.db", "true"))?;
    desk.expect(
        &script("b.db", "etcdsnap save small.db s3://bucket/b.db"),
        2,
        &["snapshot.db instead"],
    )?;
    desk.ok("etcdsnap diff s3://bucket/a.db etcdsnap-saved-*/snapshot.db").map(drop)
}

/// Another run creates the object right before the last request of a multipart upload.
fn overtaken(desk: &Desk, url: &str) -> Result<()> {
    let other = Desk { dir: desk.dir.clone(), variables: desk.variables.clone() };
    let slow = proxy::start(url, move |piece| {
        !piece.bytes.starts_with(b"POST /bucket/same.zst?uploadId")
            || other.ok("etcdsnap convert small.db s3://bucket/same.zst").is_ok()
    })?;
    desk.expect(
        &format!("AWS_ENDPOINT_URL={slow} etcdsnap save big.db s3://bucket/same.zst"),
        2,
        &[],
    )?;
    desk.ok("etcdsnap convert s3://bucket/same.zst - | cmp - small.db").map(drop)
}

/// A store that fails every n-th request, and one that refuses the second part of an upload.
fn failing(desk: &Desk, url: &str) -> Result<()> {
    for every in [2, 3, 5] {
        let requests = AtomicUsize::new(1);
        let flaky = proxy::start(url, move |piece| {
            let is_request = ["GET /", "PUT /", "POST /", "HEAD /"]
                .iter()
                .any(|one| piece.bytes.starts_with(one.as_bytes()));
            !is_request || !requests.fetch_add(1, SeqCst).is_multiple_of(every)
        })?;
        let (flaky, object) =
            (format!("AWS_ENDPOINT_URL={flaky} etcdsnap"), format!("s3://bucket/{every}.zst"));
        match desk.run(&format!("{flaky} save big.db {object}"))?.code {
            Some(0) => desk.ok(&format!("{flaky} verify {object}"))?,
            _ => desk.expect(&format!("etcdsnap verify {object}"), 2, &["no such object"])?,
        };
    }
    let refusing = proxy::start(url, |piece| {
        !piece.bytes.starts_with(b"PUT /bucket/refused.zst?partNumber=2")
    })?;
    desk.expect(
        &format!("AWS_ENDPOINT_URL={refusing} etcdsnap save big.db s3://bucket/refused.zst"),
        2,
        &[],
    )?;
    desk.expect("etcdsnap verify s3://bucket/refused.zst", 2, &["no such object"]).map(drop)
}
