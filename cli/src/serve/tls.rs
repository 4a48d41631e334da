//! TLS with the files that etcd's flags of the same names take.

use std::{path::Path, sync::Arc};

use anyhow::{Context as _, Result};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{RootCertStore, ServerConfig, server::WebPkiClientVerifier},
};

use crate::tls::{certificates, private_key, provider};

/// The files of a server with TLS.
#[derive(Clone, Copy, Debug)]
pub struct Tls<'p> {
    /// Its certificate, followed by any intermediate certificates.
    pub certificate: &'p Path,
    /// Its private key.
    pub key: &'p Path,
    /// The CAs whose certificates clients must show, or `None` to let everyone in.
    pub client_ca: Option<&'p Path>,
}

impl Tls<'_> {
    /// Reads the files, and creates an acceptor for HTTP/2 connections.
    pub fn acceptor(&self) -> Result<TlsAcceptor> {
        let provider = provider();
        let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()?;
        let config = match self.client_ca {
            None => config.with_no_client_auth(),
            Some(path) => {
                let mut roots = RootCertStore::empty();
                for certificate in certificates(path)? {
                    roots.add(certificate).with_context(|| path.display().to_string())?;
                }
                let verifier =
                    WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
                config.with_client_cert_verifier(verifier.build()?)
            }
        };

        let key = private_key(self.key)?;
        let config = config.with_single_cert(certificates(self.certificate)?, key);
        let mut config = config.with_context(|| self.certificate.display().to_string())?;
        config.alpn_protocols.push(b"h2".to_vec());
        Ok(TlsAcceptor::from(Arc::new(config)))
    }
}
