//! Finds the keys that sign service account tokens. API servers read them from files, but tokens in
//! Secrets and stored public keys give evidence of them.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use der::Decode as _;
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::{certificate, find::BASE64};
use crate::kubernetes::kube::Object;

/// A key that signs service account tokens, or may do so.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Signer {
    /// The key's id, which tokens have as `kid`: the SHA-256 of the public key in URL-safe base64.
    pub key_id: String,
    /// Type and size of the public key; `None` if only tokens refer to it.
    pub key: Option<String>,
    /// Number of stored tokens that it signed.
    pub tokens: usize,
    /// Where the public key is stored.
    pub places: Vec<String>,
}

/// The signing keys by their ids.
#[derive(Default)]
pub(super) struct Signers(BTreeMap<String, Signer>);

impl Signers {
    /// If `object` is a Secret with a service account token, counts the token for its key.
    pub(super) fn add(&mut self, object: &Object) {
        let json = object.json();
        if object.kind() == "Secret"
            && json.get("type").and_then(Value::as_str)
                == Some("kubernetes.io/service-account-token")
            && let Some(key_id) =
                json.pointer("/data/token").and_then(Value::as_str).and_then(token_key_id)
        {
            self.entry(key_id).tokens += 1;
        }
    }

    /// Adds a public key.
    pub(super) fn add_key(&mut self, der: &[u8], place: String) {
        if let Ok(key) = SubjectPublicKeyInfoOwned::from_der(der) {
            let signer = self.entry(URL_SAFE_NO_PAD.encode(Sha256::digest(der)));
            signer.key = Some(certificate::describe_key(&key));
            signer.places.push(place);
        }
    }

    fn entry(&mut self, key_id: String) -> &mut Signer {
        let signer = || Signer { key_id: key_id.clone(), ..Signer::default() };
        self.0.entry(key_id.clone()).or_insert_with(signer)
    }

    pub(super) fn list(&self) -> Vec<Signer> {
        self.0.values().cloned().collect()
    }
}

/// Returns the id of the key that signed a token, from the token's header.
fn token_key_id(token: &str) -> Option<String> {
    let token = BASE64.decode(token).ok()?;
    let header = token.split(|byte| *byte == b'.').next()?;
    let header: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(header).ok()?).ok()?;
    Some(header.get("kid")?.as_str()?.to_owned())
}
