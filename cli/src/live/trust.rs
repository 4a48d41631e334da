//! TLS for one connection. It keeps what the server presented and asked for, so that a failure can
//! be explained.

use std::sync::{Arc, OnceLock};

use anyhow::{Result, bail};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
        client::{
            ResolvesClientCert,
            danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
            verify_server_cert_signed_by_trust_anchor, verify_server_name,
        },
        crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
        pki_types::{CertificateDer, ServerName, UnixTime},
        server::ParsedCertificate,
        sign::CertifiedKey,
    },
};

use super::{certificate, endpoint::Stream, settings::Settings, traits::Traits};
use crate::tls::{certificates, provider, signing_key};

/// The certificate verifier of one connection. It also supplies the client's certificate.
#[derive(Debug)]
pub struct Trust {
    /// The trusted certificates.
    pub authorities: Vec<CertificateDer<'static>>,
    /// The certificate and key of the client.
    pub identity: Option<Arc<CertifiedKey>>,
    /// The certificate that the server presented, and those that it sent with it.
    pub presented: OnceLock<Vec<CertificateDer<'static>>>,
    /// The encoded names of the CAs that the server accepts, if it asked for a certificate.
    pub accepted_issuers: OnceLock<Vec<Vec<u8>>>,
    skips_verification: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// Reads the files that `settings` names. Without a CA, it trusts those of the system.
    pub fn new(settings: &Settings) -> Result<Arc<Self>> {
        let system_authorities = || rustls_native_certs::load_native_certs().certs;
        Ok(Arc::new(Self {
            authorities: settings
                .ca
                .as_deref()
                .map(certificates)
                .transpose()?
                .unwrap_or_else(system_authorities),
            identity: read_identity(settings)?,
            presented: OnceLock::new(),
            accepted_issuers: OnceLock::new(),
            skips_verification: settings.skips_verification,
            algorithms: provider().signature_verification_algorithms,
        }))
    }

    /// Accepts any server certificate. Use it only for a server that is sent no secret.
    pub fn unverified(identity: Option<Arc<CertifiedKey>>) -> Arc<Self> {
        Arc::new(Self {
            authorities: Vec::new(),
            identity,
            presented: OnceLock::new(),
            accepted_issuers: OnceLock::new(),
            skips_verification: true,
            algorithms: provider().signature_verification_algorithms,
        })
    }

    /// Starts TLS on `stream`, unless `tls` is `None`. `tls` holds the verifier and the name that
    /// the server's certificate must have.
    pub async fn secure(
        tls: Option<(&Arc<Self>, &str)>,
        protocol: &str,
        stream: Box<dyn Stream>,
    ) -> Result<Box<dyn Stream>> {
        let Some((trust, name)) = tls else { return Ok(stream) };
        let name = ServerName::try_from(name.to_owned())?;
        Ok(Box::new(trust.connector(protocol)?.connect(name, stream).await?))
    }

    /// Creates a connector that uses these certificates, and offers `protocol` through ALPN.
    pub fn connector(self: &Arc<Self>, protocol: &str) -> Result<TlsConnector> {
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(self.clone())
            .with_client_cert_resolver(self.clone());
        config.alpn_protocols.push(protocol.into());
        Ok(Arc::new(config).into())
    }
}

/// Reads the certificate and key of the client. rustls' own check would refuse X.509 v1, which
/// servers accept.
fn read_identity(settings: &Settings) -> Result<Option<Arc<CertifiedKey>>> {
    let Some((certificate_file, key_file)) = &settings.client else { return Ok(None) };
    let chain = certificates(certificate_file)?;
    let key = signing_key(key_file, &chain)?;
    if let (Some(first), Some(public)) = (chain.first(), key.public_key())
        && !certificate::contains(first, &public)
    {
        let (key, certificate) = (key_file.display(), certificate_file.display());
        bail!(
            "the key {key} does not match the certificate {certificate} ({})",
            certificate::describe(first)
        );
    }
    Ok(Some(Arc::new(CertifiedKey::new(chain, key))))
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain =
            std::iter::once(server).chain(intermediates).map(|der| der.clone().into_owned());
        self.presented.get_or_init(|| chain.collect());
        if self.skips_verification {
            return Ok(ServerCertVerified::assertion());
        }

        let parsed = ParsedCertificate::try_from(server)?;
        // Like Go, accept a server whose own certificate is trusted. rustls refuses it if it is a
        // CA.
        if !(self.authorities.contains(server) && certificate::is_current(server)) {
            let mut roots = RootCertStore::empty();
            // rustls ignores the dates and the usage of a CA; Go does not.
            let can_sign = |der: &&CertificateDer<'_>| {
                certificate::is_current(der) && Traits::of(der).may_sign
            };
            roots.add_parsable_certificates(self.authorities.iter().filter(can_sign).cloned());
            let intermediates = &Vec::from_iter(intermediates.iter().filter(can_sign).cloned());
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
        }
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.unless_skipped(verify_tls12_signature(message, server, signed, &self.algorithms))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.unless_skipped(verify_tls13_signature(message, server, signed, &self.algorithms))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl Trust {
    /// Returns `verified`, or accepts the signature if verification is skipped. A signature by an
    /// unverified certificate proves nothing, so it need not be one that rustls can check.
    fn unless_skipped(
        &self,
        verified: Result<HandshakeSignatureValid, Error>,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.skips_verification { Ok(HandshakeSignatureValid::assertion()) } else { verified }
    }
}

impl ResolvesClientCert for Trust {
    fn resolve(&self, accepted: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.accepted_issuers.get_or_init(|| accepted.iter().map(|name| name.to_vec()).collect());
        self.identity.clone()
    }

    fn has_certs(&self) -> bool {
        self.identity.is_some()
    }
}
