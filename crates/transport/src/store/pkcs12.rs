//! PKCS12 (RFC 7292) with password integrity and password privacy, which is what keytool and OpenSSL write.

use der::asn1::{ContextSpecific, ObjectIdentifier, OctetString};
use der::{AnyRef, Decode, Encode};
use pkcs12::cms::content_info::ContentInfo;
use pkcs12::cms::encrypted_data::EncryptedData;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use pkcs12::pfx::Pfx;
use pkcs12::safe_bag::{SafeBag, SafeContents};
use pkcs12::{CertBag, MacData};
use ring::hmac;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{CertificateStoreError, KeyStoreOrTrustStore, StoreContents, pbe};

const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const ENCRYPTED_DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.6");
const LOCAL_KEY_ID: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.21");
/// The attribute by which Java marks a trusted certificate entry.
const TRUSTED_KEY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113894.746875.1.1");
const SHA1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.14.3.2.26");
const SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.1");
const SHA384: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.2");
const SHA512: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.3");

pub(super) fn read(
    bytes: &[u8],
    access: KeyStoreOrTrustStore<'_>,
) -> Result<StoreContents, CertificateStoreError> {
    if bytes.get(1) == Some(&0x80) {
        return Err(CertificateStoreError::Unsupported(
            "BER with indefinite lengths".to_owned(),
        ));
    }
    let pfx = Pfx::from_der(bytes)?;
    let safes = pfx.auth_safe.content.value();
    if let (Some(mac), Some(password)) = (&pfx.mac_data, access.store_password())
        && !is_authentic(mac, password, safes)?
    {
        return Err(access.password_problem());
    }
    let mut bags = Vec::new();
    for safe in Vec::<ContentInfo>::from_der(safes)? {
        bags.extend(open(&safe, access)?);
    }
    let has = |bag: &SafeBag, oid| {
        let mut attributes = bag.bag_attributes.iter().flat_map(|all| all.iter());
        attributes.any(|attribute| attribute.oid == oid)
    };
    bags.sort_by_key(|bag| !has(bag, LOCAL_KEY_ID));
    let key_bags = [pkcs12::PKCS_12_KEY_BAG_OID, pkcs12::PKCS_12_PKCS8_KEY_BAG_OID];
    // `openssl pkcs12 -export -nokeys` marks no certificate, and such a file can only be meant as a trust store.
    let trusts_all = !bags
        .iter()
        .any(|bag| key_bags.contains(&bag.bag_id) || has(bag, TRUSTED_KEY_USAGE));
    let mut contents = StoreContents::default();
    for bag in &bags {
        let value = AnyRef::from_der(&bag.bag_value)?.value();
        match bag.bag_id {
            pkcs12::PKCS_12_KEY_BAG_OID => contents
                .keys
                .push(Ok(PrivateKeyDer::Pkcs8(value.to_vec().into()))),
            pkcs12::PKCS_12_PKCS8_KEY_BAG_OID => {
                let info = EncryptedPrivateKeyInfo::from_der(value)?;
                contents.add_encrypted_key(access, |password| pbe::decrypt_key(&info, password));
            }
            pkcs12::PKCS_12_CERT_BAG_OID => {
                let certificate = ContextSpecific::<CertBag>::from_der(&bag.bag_value)?
                    .value
                    .cert_value;
                let certificate = CertificateDer::from(certificate.as_bytes().to_vec());
                if trusts_all || has(bag, TRUSTED_KEY_USAGE) || has(bag, LOCAL_KEY_ID) {
                    contents.trusted.push(certificate.clone());
                }
                contents.certificates.push(certificate);
            }
            // Secret keys and revocation lists.
            _ => {}
        }
    }
    Ok(contents)
}

fn open(safe: &ContentInfo, access: KeyStoreOrTrustStore<'_>) -> Result<SafeContents, CertificateStoreError> {
    let content = safe.content.to_der()?;
    match safe.content_type {
        DATA => Ok(SafeContents::from_der(
            OctetString::from_der(&content)?.as_bytes(),
        )?),
        ENCRYPTED_DATA => {
            let info = EncryptedData::from_der(&content)?.enc_content_info;
            let Some(encrypted) = info.encrypted_content else {
                return Ok(Vec::new());
            };
            let password = access.store_password().unwrap_or_default();
            let plain = pbe::decrypt(&info.content_enc_alg, encrypted.as_bytes(), password)?;
            Ok(SafeContents::from_der(
                &plain.ok_or_else(|| access.password_problem())?,
            )?)
        }
        other => Err(CertificateStoreError::Unsupported(format!(
            "the content type {other}"
        ))),
    }
}

fn is_authentic(mac: &MacData, password: &str, data: &[u8]) -> Result<bool, CertificateStoreError> {
    type Kdf = fn(&[u8], &[u8], Pkcs12KeyType, i32, usize) -> der::Result<Vec<u8>>;
    let (algorithm, kdf): (_, Kdf) = match mac.mac.algorithm.oid {
        SHA1 => (hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, derive_key::<sha1::Sha1>),
        SHA256 => (hmac::HMAC_SHA256, derive_key::<sha2::Sha256>),
        SHA384 => (hmac::HMAC_SHA384, derive_key::<sha2::Sha384>),
        SHA512 => (hmac::HMAC_SHA512, derive_key::<sha2::Sha512>),
        other => {
            return Err(CertificateStoreError::Unsupported(format!(
                "the MAC algorithm {other}"
            )));
        }
    };
    pbe::check_iterations(mac.iterations.into())?;
    let (salt, length) = (mac.mac_salt.as_bytes(), algorithm.digest_algorithm().output_len());
    for password in pbe::pkcs12_encodings(password) {
        let key = kdf(&password, salt, Pkcs12KeyType::Mac, mac.iterations, length)?;
        if hmac::verify(&hmac::Key::new(algorithm, &key), data, mac.mac.digest.as_bytes()).is_ok() {
            return Ok(true);
        }
    }
    Ok(false)
}
