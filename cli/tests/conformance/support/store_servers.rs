//! Real object stores on loopback.
//!
//! The variables name the endpoint and the credentials. They also lead every other address to a closed port, so that no run
//! reaches a metadata service or a provider, whatever the program does.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command};

use anyhow::Result;

use crate::support::{
    peers::{Needs, tool},
    server::{free_url, tied},
    suite::is_long,
    workdir::Desk,
};

/// The name and the secret of the credentials.
pub const SECRET: &str = "conformance";

/// A running server.
pub struct Store {
    child: Child,
    pub url: String,
}

impl Drop for Store {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _ = (self.child.kill(), self.child.wait());
    }
}

/// The S3 servers, and what each needs. versitygw takes minutes to build.
pub fn s3_servers() -> Vec<(&'static str, Needs)> {
    let second = is_long().then_some(&["versitygw", "curl", "openssl"]);
    let all = std::iter::once(&["moto_server", "curl", "openssl"]).chain(second);
    all.map(|tools| (tools[0], Needs { stores: true, ..Needs::default() }.and_tools(tools)))
        .collect()
}

impl Store {
    fn start(command: &mut Command, dir: &Path, url: String) -> Result<Self> {
        let log = File::create(dir.join("server.log"))?;
        Ok(Self {
            child: command.current_dir(dir).stdout(log.try_clone()?).stderr(log).spawn()?,
            url,
        })
    }

    /// Starts an S3 server with the bucket `bucket`. With `tls`, it shows `good.crt` in `dir`, which `ca.crt` has signed.
    pub fn s3(name: &str, dir: &Path, tls: bool) -> Result<(Self, Desk)> {
        let url = free_url()?;
        let address = url.trim_start_matches("http://");
        let words = match name {
            "versitygw" => {
                // versitygw changes its working directory before it reads these files.
                let tls = if tls {
                    format!("--cert {0}/good.crt --key {0}/good.key", dir.display())
                } else {
                    String::new()
                };
                format!(
                    "--access {SECRET} --secret {SECRET} --port {address} {tls} posix --versioning-dir {} objects",
                    dir.join("versions").display()
                )
            }
            _ => format!(
                "--host {} {}",
                address.replace(':', " --port "),
                if tls { "-c good.crt -k good.key" } else { "" }
            ),
        };
        let url = if tls { format!("https://{address}") } else { url.clone() };
        let mut desk = shut_in(dir, "AWS")?;
        desk.ok("mkdir objects versions")?;
        let store = Self::start(tied(&tool(name)?).args(words.split_whitespace()), dir, url)?;
        let variables = [
            ("AWS_ACCESS_KEY_ID", SECRET),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ENDPOINT_URL", &store.url),
        ];
        desk.variables.extend(variables.map(|(name, value)| (name, value.to_owned())));
        desk.ok(&format!("{} -X PUT", store.curl("bucket")))?;
        Ok((store, desk))
    }

    /// A command that sends a signed request for `path` to an S3 server.
    pub fn curl(&self, path: &str) -> String {
        let ca = if self.url.starts_with("https") { "--cacert ca.crt" } else { "" };
        format!(
            "curl -sSf --retry 60 --retry-delay 1 --retry-connrefused --aws-sigv4 aws:amz:us-east-1:s3 -u {SECRET}:{SECRET} \
             -H x-amz-content-sha256:UNSIGNED-PAYLOAD --path-as-is {ca} '{}/{path}'",
            self.url
        )
    }

    /// Starts Azurite with the account [`SECRET`], which has the key `key` in base64, and the container `bucket`. The desk's last
    /// variable is the connection string.
    pub fn azure(dir: &Path, key: &str) -> Result<(Self, Desk)> {
        let url = free_url()?;
        let words = format!(
            "--blobHost {} --disableTelemetry --skipApiVersionCheck --silent --location .",
            url.trim_start_matches("http://").replace(':', " --blobPort ")
        );
        let mut command = tied(&tool("azurite")?);
        let store = Self::start(
            command.args(words.split(' ')).env("AZURITE_ACCOUNTS", format!("{SECRET}:{key}")),
            dir,
            format!("{url}/{SECRET}"),
        )?;
        let mut desk = shut_in(dir, "AZURE")?;
        let connection = format!(
            "DefaultEndpointsProtocol=http;AccountName={SECRET};AccountKey={key};BlobEndpoint={};",
            store.url
        );
        desk.variables.push(("AZURE_STORAGE_CONNECTION_STRING", connection));
        // Source: "Authorize with Shared Key" in the documentation of Azure Storage.
        desk.ok(&format!(
            r#"date=$(LC_ALL=C date -u '+%a, %d %b %Y %T GMT')
            signature=$(printf 'PUT\n\n\n\n\n\n\n\n\n\n\n\nx-ms-date:%s\nx-ms-version:2021-08-06\n/{SECRET}/{SECRET}/bucket\nrestype:container' "$date" |
              openssl dgst -sha256 -hmac "$(base64 -d <<< {key})" -binary | base64)
            curl -sSf --retry 120 --retry-delay 1 --retry-connrefused -X PUT -H "x-ms-date: $date" -H 'x-ms-version: 2021-08-06' \
              -H "Authorization: SharedKey {SECRET}:$signature" '{}/bucket?restype=container'"#,
            store.url
        ))?;
        Ok((store, desk))
    }
}

/// A desk without the user's files, whose requests to `provider` stay on loopback.
fn shut_in(dir: &Path, provider: &str) -> Result<Desk> {
    let names = match provider {
        "AWS" => ["AWS_METADATA_ENDPOINT", "AWS_PROXY_URL", "AWS_PROXY_EXCLUDES"],
        _ => ["AZURE_MSI_ENDPOINT", "AZURE_PROXY_URL", "AZURE_PROXY_EXCLUDES"],
    };
    let (closed, mut desk) = (free_url()?, Desk::new(dir));
    desk.variables.extend(names.into_iter().zip([closed.clone(), closed, "127.0.0.1".to_owned()]));
    desk.variables.push(("HOME", dir.display().to_string()));
    desk.variables.extend(
        ["AWS_PROFILE", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CA_BUNDLE"]
            .map(|name| (name, String::new())),
    );
    Ok(desk)
}
