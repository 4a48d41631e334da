//! A client for etcd's JSON gateway: `POST /v3/…`, without starting a process for each request.
//!
//! This JSON has 64-bit numbers as strings and omits fields that are zero; [`int`] handles both.

use std::io::{BufRead, BufReader};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

/// The response to a request.
#[derive(Clone, Debug)]
pub enum Reply {
    Done(Value),
    /// The server rejected the request, with this message.
    Refused(String),
}

/// A connection to a member.
pub struct Gateway {
    base: String,
    agent: ureq::Agent,
    token: Option<String>,
}

impl Gateway {
    pub fn new(client_url: &str) -> Self {
        Self::with_timeout(client_url, Duration::from_secs(30))
    }

    /// Creates a connection whose requests fail after `timeout`.
    pub fn with_timeout(client_url: &str, timeout: Duration) -> Self {
        let config = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .timeout_global(Some(timeout))
            .build();
        Gateway { base: client_url.to_owned(), agent: config.into(), token: None }
    }

    /// Authenticates. Later requests contain this user's token.
    pub fn log_in(&mut self, user: &str, password: &str) -> Result<()> {
        self.token = None;
        let answer =
            self.call("auth/authenticate", &json!({"name": user, "password": password}))?;
        let token = answer["token"].as_str().context("authenticate answered without a token")?;
        self.token = Some(token.to_owned());
        Ok(())
    }

    /// Like [`Gateway::log_in`], but returns false if the server rejects the credentials.
    pub fn try_log_in(&mut self, user: &str, password: &str) -> Result<bool> {
        self.token = None;
        let who = json!({"name": user, "password": password});
        if let Reply::Done(answer) = self.send("auth/authenticate", &who)? {
            self.token = answer["token"].as_str().map(str::to_owned);
        }
        Ok(self.token.is_some())
    }

    pub fn log_out(&mut self) {
        self.token = None;
    }

    /// Sends `body` to `/v3/{path}`.
    pub fn send(&self, path: &str, body: &Value) -> Result<Reply> {
        let url = format!("{}/v3/{path}", self.base);
        let mut request = self.agent.post(&url);
        if let Some(token) = &self.token {
            request = request.header("Authorization", token);
        }
        let mut response = request.send_json(body).with_context(|| format!("POST {url}"))?;
        let status = response.status().as_u16();
        let text = response
            .body_mut()
            .with_config()
            .limit(1 << 30)
            .read_to_string()
            .with_context(|| format!("reading the answer of {url}"))?;
        // etcd also uses this status, with its own message, if a lease does not exist.
        ensure!(status != 404 || text.contains("etcdserver: "), "{url} is not served");
        let answer: Value = serde_json::from_str(text.trim())
            .with_context(|| format!("{url} answered {status} {text:?}"))?;
        if status == 200 && answer.get("error").is_none() {
            return Ok(Reply::Done(answer));
        }
        let message = answer["message"].as_str().or(answer["error"].as_str());
        Ok(Reply::Refused(message.map_or_else(|| text.clone(), str::to_owned)))
    }

    /// Sends `body`, and returns an error if the server rejects it.
    pub fn call(&self, path: &str, body: &Value) -> Result<Value> {
        match self.send(path, body)? {
            Reply::Done(answer) => Ok(answer),
            Reply::Refused(message) => bail!("/v3/{path} {body}: {message}"),
        }
    }

    /// Watches all keys from `start_revision` on. Returns all responses up to the first that has events or ends the
    /// watch.
    pub fn watch_all_from(&self, start_revision: i64) -> Result<Vec<Value>> {
        let mut answers = Vec::new();
        self.watch(start_revision, |answer| {
            let last = answer["canceled"] == json!(true) || answer["events"].is_array();
            answers.push(answer);
            Ok(last)
        })?;
        Ok(answers)
    }

    /// Returns the events of all keys from revision `from` to revision `to`, which must exist.
    pub fn events(&self, from: i64, to: i64) -> Result<Vec<Value>> {
        let mut events = Vec::new();
        self.watch(from, |answer| {
            ensure!(answer["canceled"] != json!(true), "a watch from {from}: {answer}");
            events.extend(list(&answer["events"]).iter().cloned());
            let last = events.last().map_or(Ok(0), |event| int(&event["kv"]["mod_revision"]))?;
            Ok(last >= to)
        })?;
        // A response may contain events of later revisions.
        events.retain(|event| int(&event["kv"]["mod_revision"]).is_ok_and(|at| at <= to));
        Ok(events)
    }

    /// Watches all keys from `start_revision` until `take` returns true.
    pub fn watch(
        &self,
        start_revision: i64,
        mut take: impl FnMut(Value) -> Result<bool>,
    ) -> Result<()> {
        let create = json!({"create_request": {
            "key": key(b"\0"), "range_end": key(b"\0"), "start_revision": start_revision.to_string()
        }});
        let url = format!("{}/v3/watch", self.base);
        let mut request = self.agent.post(&url);
        if let Some(token) = &self.token {
            request = request.header("Authorization", token);
        }
        let mut response = request.send_json(&create)?;
        ensure!(response.status() == 200, "{url} answered {}", response.status());
        for line in BufReader::new(response.body_mut().as_reader()).lines() {
            let mut line: Value = serde_json::from_str(&line.context("reading a watch")?)?;
            if take(line["result"].take())? {
                return Ok(());
            }
        }
        bail!("the watch from {start_revision} ended")
    }
}

/// Encodes bytes for the gateway.
pub fn key(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Decodes the result of [`key`].
pub fn bytes(key: &str) -> Result<Vec<u8>> {
    STANDARD.decode(key).with_context(|| format!("{key:?} as base64"))
}

/// Parses a field that may be a number, a string of digits, or absent because it is zero.
pub fn int(value: &Value) -> Result<i64> {
    match value {
        Value::Null => Ok(0),
        Value::String(digits) => digits.parse().with_context(|| format!("{digits:?} as a number")),
        other => other.as_i64().with_context(|| format!("{other} as a number")),
    }
}

/// Like [`int`], for ids that use all 64 bits.
pub fn id(value: &Value) -> Result<u64> {
    match value {
        Value::Null => Ok(0),
        Value::String(digits) => digits.parse().with_context(|| format!("{digits:?} as an id")),
        other => other.as_u64().with_context(|| format!("{other} as an id")),
    }
}

/// Returns the items of a list, which is absent if it is empty.
pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns a text field, which is absent if it is empty.
pub fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
