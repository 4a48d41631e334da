//! The certificate with which a client signs in to an API server.

use std::{path::Path, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use etcdsnap_engine::{
    internal::{edited, staging::parent, yaml},
    kube::certs::Certificate,
};
use tokio_rustls::rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    sign::CertifiedKey,
};

use super::certificate::outdated;
use crate::tls::provider;

/// A client certificate and its private key.
pub struct Credential(pub(super) Arc<CertifiedKey>);

impl Credential {
    /// Reads the credential of the first user in a kubeconfig. Tokens and plugins are not
    /// supported.
    pub fn in_kubeconfig(file: &Path) -> Option<Self> {
        let config = yaml::read(&edited::read_text(file).ok()?).ok()?;
        let user = &config["users"][0]["user"];
        let read = |field: &str| match user[format!("{field}-data")].as_str() {
            Some(inline) => Some(edited::lossy_text(&STANDARD.decode(inline).ok()?)),
            None => edited::read_text(&parent(file).join(user[field].as_str()?)).ok(),
        };
        Self::new(&read("client-certificate")?, &read("client-key")?)
    }

    /// Reads a credential from two PEM files. Returns `None` if either is unusable.
    pub fn in_files(certificate: &Path, key: &Path) -> Option<Self> {
        Self::new(&edited::read_text(certificate).ok()?, &edited::read_text(key).ok()?)
    }

    fn new(certificates: &str, key: &str) -> Option<Self> {
        let chain = CertificateDer::pem_slice_iter(certificates.as_bytes())
            .collect::<Result<_, _>>()
            .ok()?;
        let key = provider()
            .key_provider
            .load_private_key(PrivateKeyDer::from_pem_slice(key.as_bytes()).ok()?)
            .ok()?;
        Some(Self(Arc::new(CertifiedKey::new(chain, key))))
    }

    /// Returns the name of the Node if this is a kubelet's certificate.
    pub fn node_name(&self) -> Option<String> {
        let subject = Certificate::from_der(self.0.cert.first()?)?.subject;
        Some(subject.split_once("system:node:")?.1.split([',', ' ']).next()?.to_owned())
    }

    /// Returns why the certificate is not valid now, or `None` if it is.
    pub fn outdated(&self) -> Option<String> {
        outdated(&Certificate::from_der(self.0.cert.first()?)?)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// The key is the example in section 10.3 of RFC 8410.
    const PEM: &str = "-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----
-----BEGIN PRIVATE KEY-----
MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC
-----END PRIVATE KEY-----
";
    const KUBECONFIG: &str = "users:\n- user:\n    client-certificate: pem\n    client-key: pem\n";

    #[test]
    fn a_kubeconfig_and_its_files_may_have_any_encoding_of_an_editor() {
        let dir = tempfile::tempdir().unwrap();
        let encodings: [fn(&str) -> Vec<u8>; 4] = [
            |text| text.into(),
            |text| format!("\u{feff}{text}").into(),
            |text| text.replace('\n', "\r\n").into(),
            |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ];
        for encode in encodings {
            fs::write(dir.path().join("pem"), encode(PEM)).unwrap();
            fs::write(dir.path().join("config"), encode(KUBECONFIG)).unwrap();
            let credential = Credential::in_kubeconfig(&dir.path().join("config")).unwrap();
            assert_eq!(credential.0.cert, [CertificateDer::from(vec![1, 2, 3])]);
        }
    }
}
