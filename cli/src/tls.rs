//! What clients and servers with TLS have in common.

use std::{path::Path, sync::Arc};

use anyhow::{Context as _, Result};
use tokio_rustls::rustls::{
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, pem::PemObject as _},
};

/// The ciphers.
#[expect(
    deprecated,
    reason = "it has no post-quantum algorithms, but the other one needs a C compiler"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Reads the certificates in a file. There must be at least one.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let read = || CertificateDer::pem_file_iter(path)?.collect::<Result<Vec<_>, _>>();
    let found = read().with_context(|| path.display().to_string())?;
    anyhow::ensure!(!found.is_empty(), "{}: no certificates", path.display());
    Ok(found)
}
