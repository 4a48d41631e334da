//! Combines etcdctl's flags, its `ETCDCTL_*` variables and its defaults.
//!
//! Source: etcd `etcdctl/ctlv3/command/global.go` and `pkg/flags/flag.go`.

use std::{
    collections::BTreeMap,
    env,
    io::{BufRead, IsTerminal as _},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use etcdsnap_engine::{internal::edited, pb::rpcpb::AuthenticateRequest};

use super::{
    endpoint::{self, Endpoint},
    srv,
};
use crate::args::Connection;

/// Variables that etcdctl knows, but that have no effect on a snapshot.
const IGNORED_VARIABLES: [&str; 6] =
    ["API", "DEBUG", "HEX", "WRITE_OUT", "MAX_REQUEST_BYTES", "MAX_RECV_BYTES"];

const WINDOW_BYTES: u32 = 8 << 20;

/// How to reach a member.
#[derive(Clone)]
pub struct Settings {
    pub endpoints: Vec<String>,
    pub ca: Option<PathBuf>,
    /// The certificate of the client, and its key.
    pub client: Option<(PathBuf, PathBuf)>,
    /// The name that the server's certificate must have, instead of the host of the endpoint.
    pub server_name: Option<String>,
    pub skips_verification: bool,
    /// Whether an address without a scheme uses TLS.
    pub prefers_tls: bool,
    pub user: Option<AuthenticateRequest>,
    pub token: Option<String>,
    pub dial_timeout: Duration,
    /// The time for the whole snapshot. As in etcdctl, there is no limit by default.
    pub command_timeout: Option<Duration>,
    /// How often a silent member is asked whether it is still there, and how long it has to answer.
    pub keepalive: (Duration, Duration),
    /// The flow-control window of HTTP/2. It limits how much unread data this process holds.
    pub window_bytes: u32,
}

impl Settings {
    /// Creates the settings for a server that this program has started. The user's flags and
    /// variables do not apply to it.
    pub fn with_token(token: String) -> Self {
        let keepalive = Duration::from_secs(60);
        Self {
            endpoints: Vec::new(),
            ca: None,
            client: None,
            server_name: None,
            skips_verification: false,
            prefers_tls: false,
            user: None,
            token: Some(token),
            dial_timeout: Duration::from_secs(1),
            command_timeout: None,
            keepalive: (keepalive, keepalive),
            window_bytes: WINDOW_BYTES,
        }
    }

    pub fn parsed_endpoints(&self) -> Result<Vec<Endpoint>> {
        self.endpoints.iter().map(|endpoint| Endpoint::parse(endpoint, self.prefers_tls)).collect()
    }

    /// Reads the flags and the environment. Calls `warn` for each unknown `ETCDCTL_*` variable.
    pub fn new(connection: &Connection, warn: impl Fn(&str)) -> Result<Self> {
        let variables = env::vars_os().filter_map(|(name, value)| {
            let name = name.to_str()?.strip_prefix("ETCDCTL_")?.to_owned();
            Some((name, value.into_string().ok()?))
        });
        let mut sources = SettingSources { connection, variables: variables.collect() };

        let dial_timeout = sources.time("--dial-timeout")?.unwrap_or(Duration::from_secs(2));
        let (endpoints, server_name) = sources.endpoints(dial_timeout)?;
        let ca = sources.file("--cacert")?;
        let client = match (sources.file("--cert")?, sources.file("--key")?) {
            (None, None) => None,
            (certificate, key) => {
                Some(certificate.zip(key).context("pass both --cert and --key, or neither")?)
            }
        };
        let skips_verification = sources.switch("--insecure-skip-tls-verify")?.unwrap_or(false);
        let has_files = ca.is_some() || client.is_some() || server_name.is_some();
        let is_insecure_transport = sources.switch("--insecure-transport")?.unwrap_or(true);
        let settings = Self {
            endpoints,
            ca,
            client,
            server_name,
            skips_verification,
            prefers_tls: has_files || skips_verification || !is_insecure_transport,
            token: sources.text("--auth-jwt-token")?,
            dial_timeout,
            command_timeout: sources.time("--command-timeout")?,
            // gRPC for Go never asks more often than every 10 seconds, and servers drop clients
            // that do.
            keepalive: (
                sources.time("--keepalive-time")?.unwrap_or_default().max(Duration::from_secs(10)),
                sources.time("--keepalive-timeout")?.unwrap_or(Duration::from_secs(6)),
            ),
            window_bytes: WINDOW_BYTES,
            user: sources.user()?,
        };

        for name in
            sources.variables.keys().filter(|name| !IGNORED_VARIABLES.contains(&name.as_str()))
        {
            warn(&format!("warning: unknown variable ETCDCTL_{name}"));
        }
        Ok(settings)
    }
}

/// The name of the variable that stands for `flag`, without `ETCDCTL_`.
pub fn variable_name(flag: &str) -> String {
    flag.trim_start_matches('-').replace('-', "_").to_uppercase()
}

/// The flags, and the `ETCDCTL_*` variables that have not been read yet, named without that prefix.
struct SettingSources<'c> {
    connection: &'c Connection,
    variables: BTreeMap<String, String>,
}

impl SettingSources<'_> {
    /// Returns the value of `flag` or of its variable, and marks the variable as read. It is an
    /// error if both are set.
    fn text(&mut self, flag: &str) -> Result<Option<String>> {
        let name = variable_name(flag);
        let flag_value = self.connection.given.iter().find(|(id, _)| *id == flag);
        match (flag_value, self.variables.remove(&name)) {
            (Some(_), Some(_)) => {
                bail!(
                    "{flag} conflicts with the environment variable ETCDCTL_{name}: remove one of them"
                )
            }
            (Some((_, value)), None) => Ok(Some(value.clone())),
            // As in etcdctl, an empty variable sets nothing, although it conflicts with its flag.
            (None, variable) => Ok(variable.filter(|value| !value.is_empty())),
        }
    }

    fn file(&mut self, flag: &str) -> Result<Option<PathBuf>> {
        let text = self.text(flag)?;
        ensure!(text.as_deref() != Some(""), "{flag} is empty");
        Ok(text.map(PathBuf::from))
    }

    /// Reads a boolean, in the spellings that Go's `strconv.ParseBool` accepts.
    fn switch(&mut self, flag: &str) -> Result<Option<bool>> {
        match self.text(flag)?.as_deref() {
            None => Ok(None),
            Some("1" | "t" | "T" | "true" | "True" | "TRUE") => Ok(Some(true)),
            Some("0" | "f" | "F" | "false" | "False" | "FALSE") => Ok(Some(false)),
            Some(other) => bail!("{flag}: expected true or false, found {other:?}"),
        }
    }

    /// Reads a duration. Zero counts as not given.
    fn time(&mut self, flag: &str) -> Result<Option<Duration>> {
        /// Keeps deadlines within the range of the clock.
        const MAX_DURATION: Duration = Duration::from_secs(u32::MAX as u64);
        let time = self.text(flag)?.map(|text| humantime::parse_duration(&text));
        let time = time.transpose().with_context(|| flag.to_owned())?;
        Ok(time.filter(|time| !time.is_zero()).map(|time| time.min(MAX_DURATION)))
    }

    /// Returns the endpoints, and the name that their certificates must have if they come from the
    /// DNS.
    fn endpoints(&mut self, dns_timeout: Duration) -> Result<(Vec<String>, Option<String>)> {
        let named = self.text("--endpoints")?.unwrap_or_else(|| "127.0.0.1:2379".to_owned());
        let service = self.text("--discovery-srv-name")?.unwrap_or_default();
        let is_insecure = self.switch("--insecure-discovery")?.unwrap_or(true);
        let Some(domain) = self.text("--discovery-srv")?.filter(|domain| !domain.is_empty()) else {
            return Ok((endpoint::split(&named), None));
        };
        let mut found = srv::endpoints(&srv::name_servers(), &domain, &service, dns_timeout)?;
        found.retain(|endpoint| is_insecure || endpoint.starts_with("https:"));
        ensure!(!found.is_empty(), "{domain} has no usable SRV records for etcd clients");
        Ok((found, (!is_insecure).then_some(domain)))
    }

    /// Reads the user's name and password. The password comes from `--password`, from
    /// `NAME:PASSWORD`, or else from a prompt or stdin.
    fn user(&mut self) -> Result<Option<AuthenticateRequest>> {
        let password = self.text("--password")?.filter(|password| !password.is_empty());
        let Some(user) = self.text("--user")?.filter(|user| !user.is_empty()) else {
            return Ok(None);
        };
        let (name, password) = match (password, user.split_once(':')) {
            (Some(password), _) => (user, password),
            (None, Some((name, password))) => (name.to_owned(), password.to_owned()),
            (None, None) if std::io::stdin().is_terminal() => {
                (user, rpassword::prompt_password("Password: ")?)
            }
            (None, None) => (user, read_password(std::io::stdin().lock())?),
        };
        Ok(Some(AuthenticateRequest { name, password }))
    }
}

/// Reads the first line of `input`, without waiting for the end of a pipe that stays open.
fn read_password(mut input: impl BufRead) -> Result<String> {
    const MAX_BYTES: usize = 1 << 20;

    let mut bytes = Vec::new();
    std::io::Read::take(&mut input, MAX_BYTES as u64 + 1).read_until(b'\n', &mut bytes)?;
    ensure!(bytes.len() <= MAX_BYTES, "the password on standard input is longer than 1 MiB");
    // In UTF-16, the newline byte is only half of a character.
    if str::from_utf8(&bytes).is_err() {
        bytes.extend_from_slice(input.fill_buf()?);
    }
    let password = edited::lossy_text(&bytes).lines().next().map(str::to_owned);
    password.context("--user requires a password: pass NAME:PASSWORD or --password")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_may_have_a_byte_order_mark() {
        let marked = "\u{feff}pässword\r\nmore\r\n";
        let little_endian = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
        let big_endian = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_be_bytes));
        for bytes in ["pässword".as_bytes(), marked.as_bytes(), &little_endian, &big_endian] {
            assert_eq!(read_password(bytes).unwrap(), "pässword");
        }
        assert!(read_password(std::io::empty()).is_err());
        let endless = std::io::BufReader::new(std::io::repeat(b'a'));
        assert!(read_password(endless).unwrap_err().to_string().contains("longer than 1 MiB"));
    }
}
