//! Parses the fields of a JSON dump without building a tree of JSON values, which could take dozens
//! of times the length of the text.

use std::{fmt, marker::PhantomData};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{
    Deserialize, Deserializer,
    de::{SeqAccess, Visitor},
};

use crate::{
    base::finding::{Code, Finding, Place, Severity},
    formats::pb::kvpb::PutRequest,
};

/// How many findings of a dump are repeated before only those of a new kind are.
const MAX_FINDINGS: usize = 1000;
/// How much of the message of a finding is repeated.
const MAX_MESSAGE_CHARS: usize = 4096;

/// The puts for the items of `kvs`, up to the first malformed one.
#[derive(Default)]
pub(super) struct Puts {
    pub puts: Vec<PutRequest>,
    /// What is wrong with the item that follows them.
    pub fault: Option<&'static str>,
}

/// An item of `kvs`, with its key and value in base64.
#[derive(Deserialize)]
struct DumpedKey {
    key: String,
    value: Option<String>,
    lease: Option<Integer>,
}

impl DumpedKey {
    fn put(self) -> Result<PutRequest, &'static str> {
        let key = STANDARD.decode(self.key).ok().filter(|key| !key.is_empty());
        let value = STANDARD.decode(self.value.unwrap_or_default()).ok();
        let lease = self.lease.map_or(Some(0), |lease| lease.0);
        Ok(PutRequest {
            key: key.ok_or("the key must be base64 and not empty")?,
            value: value.ok_or("the value must be base64")?,
            lease: lease.ok_or("the lease must be a decimal number")?,
            ..PutRequest::default()
        })
    }
}

impl<'de> Deserialize<'de> for Puts {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        let mut all = Self::default();
        for_each_item(json, |dumped: DumpedKey| match dumped.put() {
            _ if all.fault.is_some() => {}
            Ok(put) => all.puts.push(put),
            Err(fault) => all.fault = Some(fault),
        })?;
        all.puts.shrink_to_fit();
        Ok(all)
    }
}

/// The findings that a dump records about the input from which it was made.
#[derive(Default)]
pub(super) struct InputFindings(pub Vec<Finding>);

#[derive(Default, Deserialize)]
#[serde(default)]
struct DumpedFinding {
    severity: String,
    code: String,
    message: String,
}

impl<'de> Deserialize<'de> for InputFindings {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        let (mut findings, mut kinds) = (Vec::new(), Vec::new());
        for_each_item(json, |dumped: DumpedFinding| {
            let is_damage = dumped.severity == "damage";
            let severity = if is_damage { Severity::Damage } else { Severity::Warning };
            // A later release may have written the dump.
            let code = dumped.code.parse().unwrap_or(Code::PartialDump);
            if !kinds.contains(&(code, severity)) {
                kinds.push((code, severity));
            } else if findings.len() >= MAX_FINDINGS {
                return;
            }
            let message = format!("when the dump was made: {:.MAX_MESSAGE_CHARS$}", dumped.message);
            findings.push(Finding::new(severity, code, Place::File, message));
        })?;
        Ok(Self(findings))
    }
}

/// Passes each item of the list `json` to `take`.
fn for_each_item<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    json: D,
    take: impl FnMut(T),
) -> Result<(), D::Error> {
    struct Items<T, F>(F, PhantomData<T>);

    impl<'de, T: Deserialize<'de>, F: FnMut(T)> Visitor<'de> for Items<T, F> {
        type Value = ();

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list")
        }

        fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
            while let Some(item) = items.next_element()? {
                self.0(item);
            }
            Ok(())
        }
    }

    json.deserialize_seq(Items(take, PhantomData))
}

/// An integer in any of its forms: etcd's JSON gateway quotes numbers, and jq may give them an
/// exponent. It is `None` for any other number or string.
#[derive(Clone, Copy, Default)]
pub(super) struct Integer(pub Option<i64>);

impl<'de> Deserialize<'de> for Integer {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(Self::default()).map(Self)
    }
}

impl Visitor<'_> for Integer {
    type Value = Option<i64>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an integer")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_i64<E>(self, number: i64) -> Result<Self::Value, E> {
        Ok(Some(number))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Self::Value, E> {
        Ok(number.try_into().ok())
    }

    fn visit_f64<E>(self, number: f64) -> Result<Self::Value, E> {
        Ok(number.to_string().parse().ok())
    }

    fn visit_str<E>(self, digits: &str) -> Result<Self::Value, E> {
        Ok(digits.parse().ok())
    }
}
