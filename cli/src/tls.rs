//! What clients and servers with TLS have in common.

use std::{path::Path, sync::Arc};

use anyhow::{Context as _, Result};
use etcdsnap_engine::internal::edited;
use tokio_rustls::rustls::{
    crypto::{CryptoProvider, aws_lc_rs},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};

/// Returns the cryptography provider that all TLS connections use.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

/// Returns 24 secure random bytes as hex digits.
#[cfg(any(feature = "serve", feature = "stores"))]
pub fn random_word() -> Result<String> {
    let mut bytes = [0; 24];
    let filled = provider().secure_random.fill(&mut bytes);
    filled.map_err(|_| anyhow::anyhow!("cannot get random numbers from the operating system"))?;
    Ok(hex::encode(bytes))
}

/// Reads the certificates in a file. There must be at least one.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let text = read(path)?;
    let parsed = CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    // The parser's errors quote lines of the file, which may also hold a private key.
    parsed.ok().filter(|parsed| !parsed.is_empty()).with_context(|| {
        format!(
            "{}: no certificates in PEM: expected complete blocks that begin with the line -----BEGIN CERTIFICATE-----",
            path.display()
        )
    })
}

/// Reads the first private key in a file.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>> {
    let text = read(path)?;
    // The parser's errors quote lines of the file, which may be the whole key.
    PrivateKeyDer::from_pem_slice(text.as_bytes()).ok().with_context(|| {
        format!(
            "{}: no usable private key in PEM: expected a complete PRIVATE KEY, RSA PRIVATE KEY or EC PRIVATE KEY block without a passphrase",
            path.display()
        )
    })
}

/// Reads the key that signs for the first certificate of `chain`.
#[cfg(feature = "live")]
pub fn signing_key(
    path: &Path,
    chain: &[CertificateDer<'_>],
) -> Result<Arc<dyn tokio_rustls::rustls::sign::SigningKey>> {
    provider().key_provider.load_private_key(private_key(path)?).map_err(|_| {
        let why = chain.first().and_then(|first| unusable_key(first));
        let why = why.unwrap_or_else(|| "is damaged or does not match the certificate".to_owned());
        anyhow::anyhow!("{}: no usable private key: it {why}", path.display())
    })
}

/// Says why the key of a certificate cannot be used, or returns `None` if it can.
#[cfg(feature = "live")]
pub fn unusable_key(certificate: &[u8]) -> Option<String> {
    let key = etcdsnap_engine::kube::certs::Certificate::from_der(certificate)?.key;
    let bits = key.strip_prefix("RSA ").and_then(|bits| bits.parse::<u32>().ok());
    let why = match (bits, key.as_str()) {
        (Some(..2048), _) => "too short",
        (Some(8193..), _) => "too long",
        (Some(_), _) | (_, "ECDSA P-256" | "ECDSA P-384" | "ECDSA P-521" | "Ed25519") => {
            return None;
        }
        _ => "not supported",
    };
    Some(format!(
        "has a key that is {why} ({key}): issue a certificate that uses RSA (2048 to 8192 bits), P-256, P-384, P-521 or Ed25519"
    ))
}

fn read(path: &Path) -> Result<String> {
    edited::read_text(path).with_context(|| path.display().to_string())
}
