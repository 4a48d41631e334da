//! Slow links, strict buckets and the settings of the AWS CLI, with a real S3 server behind a proxy.
//!
//! Guards against a nightly backup that fails for a reason that is no fault of the store.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::{
    backup::live_flags::CERTIFICATES,
    support::{
        meddler::{self, Request},
        proxy,
        server::free_url,
        store_servers::{SECRET, Store, s3_servers},
        suite::Suite,
        workdir::Desk,
    },
};

/// One fits into a single request, and the other needs two parts.
const BOTH: [&str; 2] = ["small.db", "big.db"];

type Night = fn(&Bucket) -> Result<()>;

pub fn trials(suite: &mut Suite) {
    let nights: &[(&str, Night)] = &[
        ("a_signal_ends_and_aborts_an_upload", terminated),
        ("object_lock_gets_checksums", locked),
        ("a_lost_answer_is_a_success", lost_answer),
        ("a_timeout_or_a_conflict_is_retried", transient),
        ("empty_variables_count_as_unset", empty_variables),
        ("a_name_whose_object_was_pruned_is_skipped", name_of_pruned_object),
        ("profiles_work_or_are_refused_by_name", profiles),
        ("another_region_is_named", region),
        ("mistakes_are_named_before_any_work", mistakes),
        ("a_link_of_3_mbit_finishes", slow),
        ("a_silent_store_is_asked_again", silent),
        ("credentials_that_only_write_save", write_only),
        ("a_store_without_conditions_saves_and_warns", unconditional),
        ("a_key_with_two_slashes_is_skipped", odd_key),
        ("prune_goes_on_after_an_archived_object", archived),
    ];
    for (server, needs) in s3_servers() {
        for &(name, night) in nights {
            let name = format!("buckets::{name}_in_{server}");
            suite.add(name, needs.clone(), move |dir| night(&Bucket::new(server, dir, false)?));
        }
        suite.add(format!("buckets::a_ca_bundle_is_trusted_in_{server}"), needs, move |dir| {
            Desk::new(dir).ok(CERTIFICATES)?;
            bundle(&Bucket::new(server, dir, true)?)
        });
    }
}

struct Bucket {
    store: Store,
    desk: Desk,
}

impl Bucket {
    fn new(server: &str, dir: &Path, tls: bool) -> Result<Self> {
        let (store, desk) = Store::s3(server, dir, tls)?;
        desk.ok("etcdsnap bench --make small.db --size 1MiB; etcdsnap bench --make big.db --size 18MiB; test $(stat -c %s big.db) -gt 16777216")?;
        Ok(Self { store, desk })
    }

    /// Returns the command for a program whose requests get their answers from `answer`.
    fn through(
        &self,
        answer: impl Fn(&Request) -> io::Result<Vec<u8>> + Send + Sync + 'static,
    ) -> Result<String> {
        Ok(format!("AWS_ENDPOINT_URL={} etcdsnap", meddler::start(&self.store.url, answer)?))
    }

    /// Checks that `program` saves `file` under its name, and returns the warnings.
    fn saves(&self, program: &str, file: &str) -> Result<String> {
        let said = self.desk.ok(&format!("{program} save {file} s3://bucket/{file} --metrics metrics 2>&1 > answer; grep -qx 'etcdsnap_save_success 1' metrics"))?;
        self.desk
            .ok(&format!("etcdsnap convert s3://bucket/{file} - | cmp - <(etcdsnap save {file} -)"))
            .map(|_| said)
    }

    fn has_no_parts(&self) -> Result<()> {
        let unfinished = self.desk.ok(&self.store.curl("bucket?uploads="))?;
        ensure!(!unfinished.contains("<UploadId>"), "parts stay: {unfinished}");
        Ok(())
    }

    /// Saves three backups of one cluster, a day apart.
    fn shelf(&self) -> Result<()> {
        let save = "etcdsnap save small.db s3://bucket/shelf/$day.zst --created $((1700000000 + day * 86400))";
        self.desk.ok(&format!("for day in 1 2 3; do {save}; done")).map(drop)
    }
}

fn slow(bucket: &Bucket) -> Result<()> {
    let link = proxy::start(&bucket.store.url, |piece| {
        sleep(Duration::from_micros(piece.bytes.len() as u64 * 8 / 3));
        true
    })?;
    bucket.saves(&format!("AWS_ENDPOINT_URL={link} etcdsnap"), "big.db").map(drop)
}

/// The store takes the first part and never answers.
fn silent(bucket: &Bucket) -> Result<()> {
    let is_first = AtomicBool::new(true);
    let program = bucket.through(move |request| {
        if request.line.contains("partNumber") && is_first.swap(false, SeqCst) {
            loop {
                std::thread::park();
            }
        }
        request.pass()
    })?;
    bucket.saves(&format!("AWS_TIMEOUT=5s {program}"), "big.db").map(drop)
}

/// The store never answers a part, and the program would wait an hour for it.
fn terminated(bucket: &Bucket) -> Result<()> {
    for part in [1, 2] {
        let sending = bucket.desk.dir.join(format!("sending-{part}"));
        let program = bucket.through(move |request| {
            if request.line.contains(&format!("partNumber={part}")) {
                std::fs::write(&sending, "")?;
                loop {
                    std::thread::park();
                }
            }
            request.pass()
        })?;
        let script = format!(
            "AWS_TIMEOUT=1h {} save big.db s3://bucket/big.db &
            until test -e sending-{part}; do kill -0 $!; sleep 0.1; done
            kill $!; timeout 60 tail --pid $! -s 0.1 -f small.db > tail || kill -KILL $!; wait $!",
            program.replace("etcdsnap", "$PROGRAM")
        );
        let ran = bucket.desk.run(&script)?;
        ensure!(ran.code == Some(2) && ran.stderr_text().contains("interrupted"), "{ran}");
        // The program waits only a moment for the removal, and a busy machine may need longer.
        bucket.desk.ok(&format!(
            "for second in $(seq 30); do {} | grep -q '<UploadId>' || break; sleep 1; done",
            bucket.store.curl("bucket?uploads=")
        ))?;
        bucket.has_no_parts()?;
    }
    bucket.desk.expect("etcdsnap verify s3://bucket/big.db", 2, &["no such object"]).map(drop)
}

fn write_only(bucket: &Bucket) -> Result<()> {
    let refusing = |code| {
        bucket.through(move |request| match request.line.split(' ').next() {
            Some("HEAD" | "GET") => request.refuse(403, code, ""),
            _ => request.pass(),
        })
    };
    let program = refusing("AccessDenied")?;
    for file in BOTH {
        ensure!(bucket.saves(&program, file)?.is_empty(), "a nightly run must not warn");
        bucket.desk.expect(
            &format!("{program} save {file} s3://bucket/{file}"),
            2,
            &["never replaced"],
        )?;
    }
    bucket.desk.ok(&format!("{program} compact small.db s3://bucket/compacted.db"))?;
    bucket.desk.expect(
        &format!("{program} verify s3://bucket/small.db"),
        2,
        &["AccessDenied", "permissions"],
    )?;
    let stranger = refusing("InvalidAccessKeyId")?;
    bucket.desk.expect(
        &format!("{stranger} save small.db s3://bucket/a.db --dry-run"),
        2,
        &["check the credentials"],
    )?;
    bucket.has_no_parts()
}

/// The proxy demands what Amazon demands for a bucket with a default retention. The server checks the checksums.
fn locked(bucket: &Bucket) -> Result<()> {
    let program = bucket.through(|request| {
        match request.line.starts_with("PUT ")
            && !request.has("content-md5")
            && !request.has("x-amz-checksum-")
        {
            true => request.refuse(400, "InvalidRequest", ""),
            false => request.pass(),
        }
    })?;
    BOTH.iter().try_for_each(|file| bucket.saves(&program, file).map(drop))?;
    let rule = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    bucket.desk.ok(&format!(
        "{} -X PUT -H x-amz-bucket-object-lock-enabled:true
        {} -X PUT -H Content-Type:text/xml -H Content-MD5:$(printf '{rule}' | openssl md5 -binary | base64) -d '{rule}'
        for file in small.db big.db; do etcdsnap save $file s3://locked/$file; etcdsnap convert s3://locked/$file - | cmp - <(etcdsnap save $file -); done",
        bucket.store.curl("locked"),
        bucket.store.curl("locked?object-lock=")
    ))?;
    bucket.has_no_parts()
}

fn unconditional(bucket: &Bucket) -> Result<()> {
    let program = bucket.through(|request| match request.has("if-none-match") {
        true => request.refuse(501, "NotImplemented", ""),
        false => request.pass(),
    })?;
    for file in BOTH {
        let said = bucket.saves(&program, file)?;
        ensure!(said.contains("an existing object with the same name could be replaced"), "{said}");
        bucket.desk.expect(
            &format!("{program} save {file} s3://bucket/{file}"),
            2,
            &["never replaced"],
        )?;
    }
    Ok(())
}

/// The store refuses the first name as taken, but has no such object when the program looks for it. This happens if
/// another run saves a backup under that name, and a third run prunes it.
fn name_of_pruned_object(bucket: &Bucket) -> Result<()> {
    let refusing_first_name = || {
        let is_first = AtomicBool::new(true);
        bucket.through(move |request| {
            if request.creates() && is_first.swap(false, SeqCst) {
                return request.refuse(412, "PreconditionFailed", "");
            }
            request.pass()
        })
    };

    // A generated name moves on by one second. It needs a cluster id, which only a data dir has.
    bucket.desk.ok("etcdsnap restore small.db --data-dir data")?;
    let program = refusing_first_name()?;
    let save_into_directory =
        format!("{program} save data s3://bucket/nightly/ --created 1700000000");
    bucket.desk.expect(&save_into_directory, 0, &["nightly/etcd-20231114T221321Z-"])?;
    bucket.desk.ok("etcdsnap verify s3://bucket/nightly/")?;

    // A name that the user chose is not changed, and the advice works.
    let program = refusing_first_name()?;
    let save_as_file = format!("{program} save small.db s3://bucket/chosen.db");
    bucket.desk.expect(&save_as_file, 2, &["run the command again"])?;
    bucket.desk.ok(&save_as_file).map(drop)
}

/// The store takes the object, and then answers 503 or nothing.
fn lost_answer(bucket: &Bucket) -> Result<()> {
    for (file, is_cut) in BOTH.into_iter().flat_map(|file| [(file, false), (file, true)]) {
        let creations = AtomicUsize::new(0);
        let program = bucket.through(move |request| match request.pass() {
            answer if !request.creates() || creations.fetch_add(1, SeqCst) > 0 => answer,
            _ if is_cut => Ok(Vec::new()),
            _ => request.refuse(503, "SlowDown", ""),
        })?;
        bucket.saves(&program, file)?;
        bucket.desk.ok(&format!("{} -X DELETE", bucket.store.curl(&format!("bucket/{file}"))))?;
    }
    bucket.has_no_parts()
}

/// The store refuses one request of an upload twice, with a code for which Amazon says to try again.
fn transient(bucket: &Bucket) -> Result<()> {
    let is_later_part: fn(&Request) -> bool = |request| request.line.contains("partNumber=2");
    for (file, status, code, is_refused) in [
        ("big.db", 400, "RequestTimeout", is_later_part),
        ("big.db", 409, "ConditionalRequestConflict", Request::creates),
        ("small.db", 400, "RequestTimeout", Request::creates),
        ("small.db", 409, "ConditionalRequestConflict", Request::creates),
    ] {
        let attempts = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&attempts);
        let program = bucket.through(move |request| {
            match is_refused(request) && counted.fetch_add(1, SeqCst) < 2 {
                true => request.refuse(status, code, ""),
                false => request.pass(),
            }
        })?;
        let said = bucket.saves(&program, file)?;
        ensure!(said.is_empty() && attempts.load(SeqCst) == 3, "{code}, {attempts:?}: {said}");
        bucket.desk.ok(&format!("{} -X DELETE", bucket.store.curl(&format!("bucket/{file}"))))?;
    }
    bucket.has_no_parts()
}

/// A Secret or a template often sets a variable to nothing.
fn empty_variables(bucket: &Bucket) -> Result<()> {
    let program = bucket.through(|request| {
        let signature = request.header("authorization").unwrap_or_default();
        match signature.contains("/us-east-1/") && !request.has("x-amz-security-token") {
            true => request.pass(),
            false => request.refuse(400, "InvalidToken", ""),
        }
    })?;
    for name in [
        "SESSION_TOKEN",
        "REGION",
        "DEFAULT_REGION",
        "ENDPOINT_URL_S3",
        "TIMEOUT",
        "SKIP_SIGNATURE",
    ] {
        bucket.desk.ok(&format!("AWS_{name}= {program} save small.db s3://bucket/{name}.db"))?;
    }
    Ok(())
}

fn odd_key(bucket: &Bucket) -> Result<()> {
    bucket.shelf()?;
    // A server that keeps its objects in files cannot have such a key, so the proxy adds it.
    let program = bucket.through(|request| {
        let answer = request.pass()?;
        let text = String::from_utf8_lossy(&answer);
        let Some((_, listing)) =
            text.split_once("\r\n\r\n").filter(|_| request.line.contains("list-type"))
        else {
            return Ok(answer);
        };
        let odd = "<CommonPrefixes><Prefix>shelf//</Prefix></CommonPrefixes></ListBucketResult>";
        let listing = listing.replace("</ListBucketResult>", odd);
        Ok(format!(
            "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{listing}",
            listing.len()
        )
        .into_bytes())
    })?;
    for (command, word) in
        [("list", "3.zst"), ("verify", "3.zst"), ("prune --keep-last 2", "removed: 1 of 3")]
    {
        let words = [word, "skipped the objects that begin with s3://bucket/shelf//"];
        bucket.desk.expect(&format!("{program} {command} s3://bucket/shelf"), 0, &words)?;
    }
    Ok(())
}

fn archived(bucket: &Bucket) -> Result<()> {
    bucket.shelf()?;
    let withholding = |name: &'static str| {
        bucket.through(move |request| {
            match request.line.starts_with("GET ") && request.line.ends_with(name) {
                true => request.refuse(403, "InvalidObjectState", ""),
                false => request.pass(),
            }
        })
    };
    let prune = "prune s3://bucket/shelf --keep-last 1";
    bucket.desk.expect(&format!("{} {prune}", withholding(".zst")?), 2, &["removed: 0 of 3"])?;
    let program = withholding("1.zst")?;
    bucket.desk.expect(
        &format!("{program} {prune}"),
        0,
        &["shelf/1.zst", "archived", "removed: 1 of 3"],
    )?;
    bucket.desk.expect(
        &format!("{program} {prune} --by-file-time"),
        0,
        &["archived", "removed: 0 of 2"],
    )?;
    bucket.desk.expect(&format!("{program} verify s3://bucket/shelf"), 2, &["archived"]).map(drop)
}

fn profiles(bucket: &Bucket) -> Result<()> {
    let (desk, url) = (&bucket.desk, &bucket.store.url);
    let keys = format!("aws_access_key_id = {SECRET}\r\naws_secret_access_key={SECRET}\r\n");
    desk.ok("mkdir .aws")?;
    std::fs::write(
        desk.dir.join(".aws/credentials"),
        format!("# keys\r\n[default]\r\n{keys}[night]\r\n{keys}"),
    )?;
    let config = format!(
        "[default]\nendpoint_url = {url}\n[profile night]\nregion = us-east-1\nendpoint_url = {url}\ns3 =\n  addressing_style = path\n\
         [profile role]\nendpoint_url = {url}\nrole_arn = arn\nsource_profile = night\n[profile sso]\nendpoint_url = {url}\nsso_session = s\n"
    );
    std::fs::write(desk.dir.join(".aws/config"), config)?;
    let program = "env -u AWS_ACCESS_KEY_ID -u AWS_SECRET_ACCESS_KEY -u AWS_ENDPOINT_URL";
    bucket.saves(&format!("{program} $PROGRAM"), "small.db")?;
    desk.ok("mv .aws elsewhere")?;
    let program = format!(
        "{program} AWS_CONFIG_FILE=elsewhere/config AWS_SHARED_CREDENTIALS_FILE=elsewhere/credentials"
    );
    let status = |profile: &str| {
        format!("{program} AWS_PROFILE={profile} $PROGRAM status s3://bucket/small.db")
    };
    desk.ok(&status("night"))?;
    desk.expect(&status("missing"), 2, &["AWS_PROFILE", "missing", "elsewhere/config"])?;
    desk.expect(&status("role"), 2, &["source_profile", "export-credentials"])?;
    desk.expect(&status("sso"), 2, &["sso_session"])?;
    desk.ok("AWS_PROFILE=missing etcdsnap status s3://bucket/small.db")?;
    desk.expect(
        "env -u AWS_ALLOW_HTTP $PROGRAM status s3://bucket/small.db",
        2,
        &["AWS_ALLOW_HTTP=true"],
    )
    .map(drop)
}

/// Amazon answers in one of two ways, depending on the endpoint.
fn region(bucket: &Bucket) -> Result<()> {
    for (status, code) in [(301, "PermanentRedirect"), (400, "AuthorizationHeaderMalformed")] {
        let program = bucket.through(move |request| {
            request.refuse(status, code, "x-amz-bucket-region: eu-north-1\r\n")
        })?;
        for command in
            ["save small.db s3://bucket/a.db", "list s3://bucket/shelf", "verify s3://bucket/shelf"]
        {
            bucket.desk.expect(&format!("{program} {command}"), 2, &["AWS_REGION=eu-north-1"])?;
        }
    }
    Ok(())
}

fn mistakes(bucket: &Bucket) -> Result<()> {
    let desk = &bucket.desk;
    desk.expect("etcdsnap save small.db s3://missing/a.db --dry-run", 2, &["NoSuchBucket"])?;
    desk.expect("etcdsnap prune s3://bucket/typo --keep-last 1", 0, &["check the prefix"])?;
    desk.expect(
        &format!("AWS_ENDPOINT_URL={} etcdsnap status s3://bucket/a.db", free_url()?),
        2,
        &["refused", "check the endpoint"],
    )?;
    desk.ok("export ETCDSNAP_PASSPHRASE=word; etcdsnap save small.db a.age --passphrase")?;
    for words in ["compact a.age", "serve a.age --listen 127.0.0.1:0 --scratch --save"] {
        let command =
            format!("ETCDSNAP_PASSPHRASE=word timeout 120 $PROGRAM {words} s3://bucket/a.db");
        desk.expect(
            &command,
            2,
            &["always passes through an unencrypted temporary file", "--allow-plaintext-temp"],
        )?;
    }
    for words in ["save a.age s3://bucket/a.db", "convert a.age s3://bucket/a.db"] {
        let command = format!("ETCDSNAP_PASSPHRASE=word etcdsnap {words}");
        desk.expect(&command, 2, &["the input is encrypted, but the object would not be"])?;
    }
    Ok(())
}

fn bundle(bucket: &Bucket) -> Result<()> {
    let save = "etcdsnap save small.db s3://bucket/a.db";
    bucket.desk.expect(
        &format!("AWS_CA_BUNDLE=rogue.crt {save}"),
        2,
        &["unknown issuer", "AWS_CA_BUNDLE"],
    )?;
    bucket.desk.expect(
        &format!("AWS_CA_BUNDLE=small.db {save}"),
        2,
        &["AWS_CA_BUNDLE", "no certificates"],
    )?;
    bucket.desk.ok(&format!("cat rogue.crt ca.crt > bundle; AWS_CA_BUNDLE=bundle {save}")).map(drop)
}
