//! Deletes objects, and repeats the deletions that have failed with a temporary error.
//!
//! S3 and Azure get deletions in batches. A batch succeeds as a whole and has a result for each
//! object, so the library, which repeats only whole requests, does not repeat a failed part.

use std::{
    io,
    time::{Duration, Instant},
};

use object_store::{RetryConfig, path::Path as Key};
use tokio_stream::StreamExt as _;

use super::bucket::Bucket;

/// The codes of a temporary error in a part of a batch. S3 gives a name, and Azure an HTTP status.
const TRANSIENT: [&str; 11] = [
    "InternalError",
    "OperationAborted",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
    "408",
    "429",
    "500",
    "502",
    "503",
    "504",
];

/// Deletes `keys`, within the library's limits for retries. An object that does not exist counts as
/// deleted, because an earlier attempt may have succeeded without an answer.
pub fn delete(bucket: &Bucket, mut keys: Vec<Key>) -> io::Result<()> {
    let RetryConfig { backoff, max_retries, retry_timeout } = RetryConfig::default();
    let (began, mut pause, mut retries) = (Instant::now(), backoff.init_backoff, 0);
    loop {
        let may_retry = retries < max_retries && began.elapsed() < retry_timeout;
        keys = attempt(bucket, keys, may_retry)?;
        if keys.is_empty() {
            return Ok(());
        }
        sleep(bucket, pause)?;
        (pause, retries) = (backoff.max_backoff.min(2 * pause), retries + 1);
    }
}

/// Sends each deletion once, and returns the keys to send again.
fn attempt(bucket: &Bucket, keys: Vec<Key>, may_retry: bool) -> io::Result<Vec<Key>> {
    let mut results =
        bucket.store.delete_stream(Box::pin(tokio_stream::iter(keys.clone()).map(Ok)));
    let mut remaining = Vec::new();
    // The results come in the order of the keys. A whole batch that fails has only one.
    for key in keys {
        let result = bucket.wait(async { Ok(results.next().await) })?;
        match result.ok_or_else(|| io::Error::other("the store has not confirmed a deletion"))? {
            Ok(_) => {}
            Err(error) if may_retry && is_transient_part(&error) => remaining.push(key),
            Err(error) => {
                let error = bucket.explain_error(&error);
                if error.kind() != io::ErrorKind::NotFound {
                    return Err(error);
                }
            }
        }
    }
    Ok(remaining)
}

fn sleep(bucket: &Bucket, pause: Duration) -> io::Result<()> {
    bucket.wait(async {
        tokio::time::sleep(pause).await;
        Ok(())
    })
}

/// Whether `error` is a temporary error in a part of a batch. The library shows its code only in
/// the text.
fn is_transient_part(error: &object_store::Error) -> bool {
    let text = error.to_string();
    let code = text.strip_suffix(')').and_then(|text| text.rsplit_once("(code: "));
    code.is_some_and(|(_, code)| TRANSIENT.contains(&code))
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead as _, BufReader, Read as _, Write as _},
        net::{TcpListener, TcpStream},
        sync::{Arc, Mutex},
    };

    use object_store::{
        ClientOptions, ObjectStore, aws::AmazonS3Builder, azure::MicrosoftAzureBuilder,
    };
    use tokio::runtime::Runtime;

    use super::*;
    use crate::stores::{User, bucket::Kind, google, link::Connector};

    const KEYS: [&str; 3] = ["first-object", "second-object", "third-object"];

    /// An HTTP status, and the code that S3 uses for it.
    type Failure = (u16, &'static str);

    fn read_request(client: &TcpStream) -> String {
        let (mut reader, mut head) = (BufReader::new(client), String::new());
        while !head.ends_with("\r\n\r\n") {
            assert!(reader.read_line(&mut head).unwrap() > 0);
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body).unwrap();
        head + &String::from_utf8(body).unwrap()
    }

    /// Answers the deletions in `request` in the protocol of its store.
    fn answer(request: &str, results: &[(&str, Option<Failure>)]) -> String {
        let status = |failure: &Option<Failure>| failure.map_or(202, |(status, _)| status);
        let (status, body) = if request.starts_with("DELETE ") {
            (status(&results[0].1), String::new())
        } else if request.contains("<Delete") {
            let parts = results.iter().map(|(key, failure)| match failure {
                None | Some((404, _)) => format!("<Deleted><Key>{key}</Key></Deleted>"),
                Some((_, code)) => {
                    format!(
                        "<Error><Key>{key}</Key><Code>{code}</Code><Message>No</Message></Error>"
                    )
                }
            });
            (200, format!("<DeleteResult>{}</DeleteResult>", String::from_iter(parts)))
        } else {
            let parts = results.iter().enumerate().map(|(id, (_, failure))| {
                format!(
                    "--part\r\nContent-Type: application/http\r\nContent-ID: {id}\r\n\r\nHTTP/1.1 {} Reason\r\nContent-Length: 0\r\n\r\n\r\n",
                    status(failure)
                )
            });
            (202, String::from_iter(parts) + "--part--\r\n")
        };
        format!(
            "HTTP/1.1 {status} Reason\r\nConnection: close\r\nContent-Type: multipart/mixed; boundary=part\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
    }

    fn connect(scheme: &str, url: &str) -> Arc<dyn ObjectStore> {
        let _ = Arc::unwrap_or_clone(crate::tls::provider()).install_default();
        let (connector, options) =
            (Connector::new(url, |_| {}), ClientOptions::new().with_allow_http(true));
        let options = options.with_proxy_url(url).with_proxy_excludes("127.0.0.1");
        // A minimal system has no CA certificates.
        let options = options.with_no_system_certificates(true);
        let bucket = format!("{scheme}://bucket");
        match scheme {
            "s3" => {
                let builder = AmazonS3Builder::new().with_endpoint(url).with_url(bucket);
                let builder = builder.with_access_key_id("id").with_secret_access_key("secret");
                let builder = builder.with_client_options(options).with_http_connector(connector);
                Arc::new(builder.build().unwrap())
            }
            "az" => {
                let builder = MicrosoftAzureBuilder::new().with_endpoint(url.into());
                let builder = builder.with_url(bucket).with_account("a").with_access_key("a2V5");
                let builder = builder.with_client_options(options).with_http_connector(connector);
                Arc::new(builder.build().unwrap())
            }
            _ => {
                let key = serde_json::json!({
                    "gcs_base_url": url, "disable_oauth": true, "client_email": "", "private_key": "", "private_key_id": ""
                });
                let builder = google::builder().with_service_account_key(key.to_string());
                let builder = builder.with_client_options(options).with_http_connector(connector);
                Arc::new(builder.with_url(bucket).build().unwrap())
            }
        }
    }

    /// Deletes [`KEYS`] in a store that answers the deletions of the second one with `failures`
    /// first. Returns whether that succeeded, and how often each deletion was sent.
    fn delete_in(scheme: &str, failures: &[Failure]) -> (bool, [usize; 3]) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let store = connect(scheme, &format!("http://{}", listener.local_addr().unwrap()));
        let sent = Arc::new(Mutex::new([0; 3]));
        let (counts, mut failures) = (Arc::clone(&sent), Vec::from(failures).into_iter());
        std::thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                // The client for Google escapes the hyphens.
                let (request, mut results) =
                    (read_request(&client).replace("%2D", "-"), Vec::new());
                for (index, key) in KEYS.into_iter().enumerate() {
                    if request.contains(key) {
                        counts.lock().unwrap()[index] += 1;
                        results.push((key, (index == 1).then(|| failures.next()).flatten()));
                    }
                }
                let _may_be_closed = client.write_all(answer(&request, &results).as_bytes());
            }
        });

        let user = User { has_stopped: Arc::default(), warn: |_| {} };
        let bucket = Bucket { kind: Kind::Files, store, runtime: Runtime::new().unwrap(), user };
        let is_deleted = delete(&bucket, KEYS.map(Key::from).into()).is_ok();
        (is_deleted, *sent.lock().unwrap())
    }

    #[test]
    fn a_temporary_error_is_retried_and_a_refusal_fails() {
        for scheme in ["s3", "gs", "az"] {
            assert_eq!(delete_in(scheme, &[]), (true, [1, 1, 1]), "{scheme}");
            let temporary = [(503, "ServiceUnavailable"), (429, "SlowDown")];
            assert_eq!(delete_in(scheme, &temporary), (true, [1, 3, 1]), "{scheme}");
            let done_all_the_same = [(500, "InternalError"), (404, "")];
            assert_eq!(delete_in(scheme, &done_all_the_same), (true, [1, 2, 1]), "{scheme}");
            let (is_deleted, [_, attempts, _]) = delete_in(scheme, &[(403, "AccessDenied")]);
            assert_eq!((is_deleted, attempts), (false, 1), "{scheme}");
        }
    }
}
