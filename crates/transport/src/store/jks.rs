//! Java's JKS format, as `sun.security.provider.JavaKeyStore` writes it: a list of entries and a keyed SHA-1 digest.
//! JCEKS has the same layout, so its certificates can be read too.

use der::Decode;
use der::asn1::ObjectIdentifier;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha1::{Digest, Sha1};

use super::{CertificateStoreError, KeyStoreOrTrustStore, StoreContents, pbe};

const DIGEST_LENGTH: usize = 20;
/// A constant that Java adds to the integrity digest.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";
const KEY_PROTECTOR: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.17.1.1");
const PRIVATE_KEY_ENTRY: u32 = 1;
const TRUSTED_CERTIFICATE_ENTRY: u32 = 2;

pub(super) fn read(
    bytes: &[u8],
    access: KeyStoreOrTrustStore<'_>,
) -> Result<StoreContents, CertificateStoreError> {
    let (body, digest) = bytes.split_last_chunk::<DIGEST_LENGTH>().ok_or_else(truncated)?;
    if let Some(password) = access.store_password()
        && sha1(&[&pbe::utf16(password), DIGEST_SALT, body]) != *digest
    {
        return Err(access.password_problem());
    }
    let mut input = JavaDataInputReader(body);
    let (_magic, version) = (input.u32()?, input.u32()?);
    if !(1..=2).contains(&version) {
        return Err(CertificateStoreError::Unsupported(format!(
            "JKS version {version}"
        )));
    }
    let mut contents = StoreContents::default();
    let mut standalone = Vec::new();
    for _ in 0..input.u32()? {
        let (tag, _alias, _created) = (input.u32()?, input.string()?, input.take(8)?);
        match tag {
            PRIVATE_KEY_ENTRY => {
                let key = input.bytes()?;
                contents.add_encrypted_key(access, |password| decrypt_key(key, password));
                for at in 0..input.u32()? {
                    let certificate = input.certificate(version)?;
                    if at == 0 {
                        contents.trusted.push(certificate.clone());
                    }
                    contents.certificates.push(certificate);
                }
            }
            TRUSTED_CERTIFICATE_ENTRY => standalone.push(input.certificate(version)?),
            _ => {
                return Err(CertificateStoreError::Unsupported(format!(
                    "an entry of type {tag}"
                )));
            }
        }
    }
    contents.certificates.extend(standalone.iter().cloned());
    contents.trusted.extend(standalone);
    Ok(contents)
}

/// Decrypts a JKS private key as `sun.security.provider.KeyProtector` does. The input is a salt, the key XORed with a
/// chain of digests, and a digest of the plain key.
fn decrypt_key(der: &[u8], password: &str) -> Result<Option<PrivateKeyDer<'static>>, CertificateStoreError> {
    let info = EncryptedPrivateKeyInfo::from_der(der)?;
    if info.encryption_algorithm.oid != KEY_PROTECTOR {
        return pbe::decrypt_key(&info, password);
    }
    let data = info.encrypted_data.as_bytes();
    let (salt, rest) = data.split_first_chunk::<DIGEST_LENGTH>().ok_or_else(truncated)?;
    let (encrypted, check) = rest.split_last_chunk::<DIGEST_LENGTH>().ok_or_else(truncated)?;
    let password = pbe::utf16(password);
    let (mut key, mut mask) = (Vec::with_capacity(encrypted.len()), *salt);
    for block in encrypted.chunks(DIGEST_LENGTH) {
        mask = sha1(&[&password, &mask]);
        key.extend(block.iter().zip(mask).map(|(byte, mask)| byte ^ mask));
    }
    Ok((sha1(&[&password, &key]) == *check).then(|| PrivateKeyDer::Pkcs8(key.into())))
}

fn sha1(parts: &[&[u8]]) -> [u8; DIGEST_LENGTH] {
    parts
        .iter()
        .fold(Sha1::new(), Sha1::chain_update)
        .finalize()
        .into()
}

fn truncated() -> CertificateStoreError {
    CertificateStoreError::Damaged("it ends in the middle of an entry".to_owned())
}

/// The unread bytes, with the operations of Java's `DataInputStream`.
struct JavaDataInputReader<'a>(&'a [u8]);

impl<'a> JavaDataInputReader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], CertificateStoreError> {
        self.0.split_off(..length).ok_or_else(truncated)
    }

    fn number(&mut self, length: usize) -> Result<u32, CertificateStoreError> {
        let bytes = self.take(length)?.iter();
        Ok(bytes.fold(0, |number, &byte| number << 8 | u32::from(byte)))
    }

    fn u32(&mut self) -> Result<u32, CertificateStoreError> {
        self.number(4)
    }

    fn string(&mut self) -> Result<&'a [u8], CertificateStoreError> {
        let length = self.number(2)?;
        self.take(length as usize)
    }

    fn bytes(&mut self) -> Result<&'a [u8], CertificateStoreError> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, CertificateStoreError> {
        if version == 2 {
            let _type = self.string()?;
        }
        Ok(self.bytes()?.to_vec().into())
    }
}
