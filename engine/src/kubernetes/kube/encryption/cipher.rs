//! The three ciphers, with the formats of `k8s.io/apiserver/pkg/storage/value/encrypt`.

use aes::{Aes128, Aes192, Aes256};
use aes_gcm::{
    AesGcm, KeyInit,
    aead::{Aead, Payload, consts::U12},
};
use cbc::{
    Decryptor,
    cipher::{
        BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt, BlockSizeUser, KeyIvInit,
        StreamCipher, block_padding::Pkcs7, consts::U16,
    },
};
use poly1305::Poly1305;
use salsa20::XSalsa20;

use super::super::Stored;

/// Size in bytes of an AES block, of its initialisation vector, and of the authentication tag.
const BLOCK: usize = 16;
/// Size in bytes of the nonce of `aesgcm`.
const GCM_NONCE: usize = 12;
/// Size in bytes of the nonce of `secretbox`.
const BOX_NONCE: usize = 24;

/// A provider that encrypts with keys from the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cipher {
    AesCbc,
    AesGcm,
    Secretbox,
}

/// Why a key cannot decrypt a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Closed {
    /// The value was encrypted with another key.
    WrongKey,
    /// The key is right, but the value was changed.
    Changed,
}

impl Cipher {
    pub(super) const ALL: [Cipher; 3] = [Cipher::AesCbc, Cipher::AesGcm, Cipher::Secretbox];

    /// Returns the name in configurations and stored values.
    pub(super) fn name(self) -> &'static str {
        match self {
            Cipher::AesCbc => "aescbc",
            Cipher::AesGcm => "aesgcm",
            Cipher::Secretbox => "secretbox",
        }
    }

    /// Returns the valid lengths of a key in bytes.
    pub(super) fn key_bytes(self) -> &'static [usize] {
        match self {
            Cipher::AesCbc | Cipher::AesGcm => &[16, 24, 32],
            Cipher::Secretbox => &[32],
        }
    }

    /// Decrypts the value that is stored at `etcd_key`.
    pub(super) fn open(self, key: &[u8], etcd_key: &[u8], value: &[u8]) -> Result<Vec<u8>, Closed> {
        match (self, key.len()) {
            (Cipher::AesCbc, 16) => aes_cbc::<Aes128>(key, value),
            (Cipher::AesCbc, 24) => aes_cbc::<Aes192>(key, value),
            (Cipher::AesCbc, _) => aes_cbc::<Aes256>(key, value),
            (Cipher::AesGcm, 16) => aes_gcm::<Aes128>(key, etcd_key, value),
            (Cipher::AesGcm, 24) => aes_gcm::<Aes192>(key, etcd_key, value),
            (Cipher::AesGcm, _) => aes_gcm::<Aes256>(key, etcd_key, value),
            (Cipher::Secretbox, _) => secretbox(key, value),
        }
    }
}

/// Determines why a value could not be decrypted. With the right key, the first block is the beginning of an object.
fn why(first_block: &[u8]) -> Closed {
    if begins_object(first_block) { Closed::Changed } else { Closed::WrongKey }
}

/// Returns whether the text can be the beginning of an object. A wrong key gives a brace once in 256 values, so the
/// quote of the first name must follow it.
fn begins_object(plain: &[u8]) -> bool {
    match Stored::of(plain) {
        Stored::Protobuf(_) | Stored::Cbor(_) => true,
        Stored::Json(text) => text.starts_with(b"{\""),
        Stored::Encrypted(_) | Stored::Other(_) => false,
    }
}

/// CBC has no authentication. Only the padding and the first bytes of the object show whether the key is right.
fn aes_cbc<C>(key: &[u8], value: &[u8]) -> Result<Vec<u8>, Closed>
where
    C: BlockCipherDecrypt + KeyInit + BlockSizeUser<BlockSize = U16>,
{
    let (iv, text) = value.split_at_checked(BLOCK).ok_or(Closed::Changed)?;
    if text.is_empty() || text.len() % BLOCK != 0 {
        return Err(Closed::Changed);
    }
    let cipher = Decryptor::<C>::new_from_slices(key, iv).map_err(|_| Closed::WrongKey)?;
    let mut plain = text.to_vec();
    let unpadded = cipher.decrypt_padded::<Pkcs7>(&mut plain).map(<[u8]>::len);
    match unpadded {
        Ok(len) if begins_object(&plain) => {
            plain.truncate(len);
            Ok(plain)
        }
        // A wrong key gives one valid byte of padding in 256 attempts, but several only in 65,536.
        Ok(len) if len + 1 < text.len() => Err(Closed::Changed),
        _ => Err(why(&plain)),
    }
}

/// GCM also authenticates the etcd key, so a value that was copied to another key cannot be decrypted.
fn aes_gcm<C>(key: &[u8], etcd_key: &[u8], value: &[u8]) -> Result<Vec<u8>, Closed>
where
    C: BlockCipherEncrypt + KeyInit + BlockSizeUser<BlockSize = U16>,
{
    let (nonce, text) = value.split_first_chunk::<GCM_NONCE>().ok_or(Closed::Changed)?;
    let cipher = AesGcm::<C, U12>::new_from_slice(key).map_err(|_| Closed::WrongKey)?;
    let payload = Payload { msg: text, aad: etcd_key };
    cipher.decrypt(nonce.into(), payload).or_else(|_| {
        // The text is XORed with the encrypted counter, which starts at 2.
        let mut block = [0; BLOCK];
        block[..GCM_NONCE].copy_from_slice(nonce);
        block[BLOCK - 1] = 2;
        let cipher = C::new_from_slice(key).map_err(|_| Closed::WrongKey)?;
        cipher.encrypt_block((&mut block).into());
        let first: Vec<u8> = block.iter().zip(text).map(|(key, byte)| key ^ byte).collect();
        Err(why(&first))
    })
}

/// NaCl's secretbox. The first 32 bytes of the key stream are the key for the authentication tag, which precedes the
/// text.
fn secretbox(key: &[u8], value: &[u8]) -> Result<Vec<u8>, Closed> {
    let (nonce, sealed) = value.split_first_chunk::<BOX_NONCE>().ok_or(Closed::Changed)?;
    let (tag, text) = sealed.split_first_chunk::<BLOCK>().ok_or(Closed::Changed)?;
    let mut stream = XSalsa20::new_from_slices(key, nonce).map_err(|_| Closed::WrongKey)?;
    let mut code_key = poly1305::Key::default();
    stream.apply_keystream(&mut code_key);
    let is_authentic = Poly1305::new(&code_key).compute_unpadded(text).as_slice() == tag;
    let mut plain = text.to_vec();
    stream.apply_keystream(&mut plain);
    if is_authentic { Ok(plain) } else { Err(why(&plain)) }
}
