//! Kerberos' AES encryption types: with HMAC-SHA-1 (RFC 3961 and RFC 3962) and with HMAC-SHA-2 (RFC 8009).

use std::fmt;

use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use subtle::ConstantTimeEq;

use super::KerberosError;

const BLOCK: usize = 16;
type AesBlock = [u8; BLOCK];

/// The Kerberos key usage numbers (RFC 4120), which say what kind of message a key protects. Separate keys are derived
/// for each usage.
#[derive(Clone, Copy, Debug)]
pub(super) enum KeyUsage {
    Ticket = 2,
    Authenticator = 11,
    ApResponse = 12,
    AcceptorWrap = 22,
    InitiatorWrap = 24,
}

/// The kind of key that is derived for a key usage (RFC 3961): for checksums, encryption or integrity. Its value is the
/// last byte of the derivation constant.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DerivedKeyKind {
    Checksum = 0x99,
    Encryption = 0xaa,
    Integrity = 0x55,
}

#[derive(Clone, Copy)]
struct EncryptionProfile {
    number: u32,
    key_bytes: usize,
    hmac: hmac::Algorithm,
    mac_bytes: usize,
}

impl EncryptionProfile {
    fn of(encryption_type: i64) -> Result<Self, KerberosError> {
        let (key_bytes, hmac, mac_bytes) = match encryption_type {
            17 => (16, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, 12),
            18 => (32, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, 12),
            19 => (16, hmac::HMAC_SHA256, 16),
            20 => (32, hmac::HMAC_SHA384, 24),
            other => return Err(KerberosError::EncryptionType(other)),
        };
        let number = encryption_type as u32;
        Ok(Self {
            number,
            key_bytes,
            hmac,
            mac_bytes,
        })
    }

    fn is_sha2(self) -> bool {
        self.number >= 19
    }
}

/// Fails for an encryption type that is weak or unknown.
pub(super) fn check_encryption_type(encryption_type: i64) -> Result<(), KerberosError> {
    EncryptionProfile::of(encryption_type).map(drop)
}

/// The name of an encryption type in MIT Kerberos, or else its number.
pub(super) fn encryption_type_name(encryption_type: i64) -> String {
    let name = match encryption_type {
        1 => "des-cbc-crc",
        3 => "des-cbc-md5",
        16 => "des3-cbc-sha1",
        17 => "aes128-cts-hmac-sha1-96",
        18 => "aes256-cts-hmac-sha1-96",
        19 => "aes128-cts-hmac-sha256-128",
        20 => "aes256-cts-hmac-sha384-192",
        23 => "arcfour-hmac (RC4)",
        25 => "camellia128-cts-cmac",
        26 => "camellia256-cts-cmac",
        other => return other.to_string(),
    };
    name.to_owned()
}

/// A key of a supported encryption type. `Debug` hides its bytes.
#[derive(Clone)]
pub(super) struct KerberosKey {
    profile: EncryptionProfile,
    bytes: Vec<u8>,
}

impl fmt::Debug for KerberosKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl KerberosKey {
    pub(super) fn new(encryption_type: i64, bytes: &[u8]) -> Result<Self, KerberosError> {
        let profile = EncryptionProfile::of(encryption_type)?;
        if bytes.len() != profile.key_bytes {
            return Err(KerberosError::Malformed("key: its length does not fit its type"));
        }
        Ok(Self {
            profile,
            bytes: bytes.to_vec(),
        })
    }

    /// A random key of the same type.
    pub(super) fn random_like(&self) -> Self {
        Self {
            profile: self.profile,
            bytes: random_bytes(self.bytes.len()),
        }
    }

    pub(super) fn encryption_type(&self) -> u32 {
        self.profile.number
    }

    pub(super) fn expose(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn checksum_len(&self) -> usize {
        self.profile.mac_bytes
    }

    pub(super) fn checksum(&self, usage: KeyUsage, parts: &[&[u8]]) -> Vec<u8> {
        self.mac(usage, DerivedKeyKind::Checksum, parts)
    }

    pub(super) fn encrypt(&self, usage: KeyUsage, message: &[u8]) -> Vec<u8> {
        let plaintext = [&random_bytes(BLOCK), message].concat();
        let ciphertext =
            AesCipher::new(&self.derive(usage, DerivedKeyKind::Encryption)).encrypt_cts(&plaintext);
        let mac = self.integrity(usage, &plaintext, &ciphertext);
        [ciphertext, mac].concat()
    }

    /// Decrypts a Kerberos ciphertext. Returns `None` if the integrity check fails.
    pub(super) fn decrypt(&self, usage: KeyUsage, data: &[u8]) -> Option<Vec<u8>> {
        let length = data
            .len()
            .checked_sub(self.profile.mac_bytes)
            .filter(|&length| length >= BLOCK)?;
        let (ciphertext, mac) = data.split_at(length);
        let mut plaintext =
            AesCipher::new(&self.derive(usage, DerivedKeyKind::Encryption)).decrypt_cts(ciphertext);
        let is_intact: bool = self.integrity(usage, &plaintext, ciphertext).ct_eq(mac).into();
        is_intact.then(|| plaintext.split_off(BLOCK))
    }

    fn integrity(&self, usage: KeyUsage, plaintext: &[u8], ciphertext: &[u8]) -> Vec<u8> {
        if self.profile.is_sha2() {
            self.mac(usage, DerivedKeyKind::Integrity, &[&[0; BLOCK], ciphertext])
        } else {
            self.mac(usage, DerivedKeyKind::Integrity, &[plaintext])
        }
    }

    fn mac(&self, usage: KeyUsage, purpose: DerivedKeyKind, parts: &[&[u8]]) -> Vec<u8> {
        self.hmac(&self.derive(usage, purpose), parts, self.profile.mac_bytes)
    }

    fn hmac(&self, key: &[u8], parts: &[&[u8]], length: usize) -> Vec<u8> {
        let mut context = hmac::Context::with_key(&hmac::Key::new(self.profile.hmac, key));
        for part in parts {
            context.update(part);
        }
        context.sign().as_ref()[..length].to_vec()
    }

    fn derive(&self, usage: KeyUsage, purpose: DerivedKeyKind) -> Vec<u8> {
        let label = [0, 0, 0, usage as u8, purpose as u8];
        if self.profile.is_sha2() {
            let length = match purpose {
                DerivedKeyKind::Encryption => self.profile.key_bytes,
                DerivedKeyKind::Checksum | DerivedKeyKind::Integrity => self.profile.mac_bytes,
            };
            let bits = (length as u32 * 8).to_be_bytes();
            return self.hmac(&self.bytes, &[&[0, 0, 0, 1], &label, &[0], &bits], length);
        }
        let cipher = AesCipher::new(&self.bytes);
        let first = cipher.encrypt(n_fold(label));
        [first, cipher.encrypt(first)].as_flattened()[..self.profile.key_bytes].to_vec()
    }
}

fn random_bytes(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.expect("the operating system provides random numbers");
    bytes
}

/// Expands a key derivation label to one cipher block with the n-fold function (RFC 3961, section 5.1). Copies of the
/// label, each rotated 13 bits further, are added in ones' complement.
fn n_fold(label: [u8; 5]) -> AesBlock {
    let label = label.iter().fold(0, |sum, &byte| sum << 8 | u64::from(byte));
    let copies = (0..BLOCK).flat_map(|copy| {
        let shift = 13 * copy % 40;
        (label >> shift | label << (40 - shift))
            .to_be_bytes()
            .into_iter()
            .skip(3)
    });
    let copies: Vec<u8> = copies.collect();
    let sum = copies.as_chunks::<BLOCK>().0.iter().fold(0_u128, |sum, block| {
        let (sum, carry) = sum.overflowing_add(u128::from_be_bytes(*block));
        sum + u128::from(carry)
    });
    sum.to_be_bytes()
}

enum AesCipher {
    Aes128(Box<aes::Aes128>),
    Aes256(Box<aes::Aes256>),
}

impl AesCipher {
    fn new(key: &[u8]) -> Self {
        match aes::Aes128::new_from_slice(key) {
            Ok(cipher) => Self::Aes128(Box::new(cipher)),
            Err(_) => Self::Aes256(Box::new(
                aes::Aes256::new_from_slice(key).expect("keys have 16 or 32 bytes"),
            )),
        }
    }

    fn encrypt(&self, block: AesBlock) -> AesBlock {
        let mut block = aes::Block::from(block);
        match self {
            Self::Aes128(cipher) => cipher.encrypt_block(&mut block),
            Self::Aes256(cipher) => cipher.encrypt_block(&mut block),
        }
        block.into()
    }

    fn decrypt(&self, block: AesBlock) -> AesBlock {
        let mut block = aes::Block::from(block);
        match self {
            Self::Aes128(cipher) => cipher.decrypt_block(&mut block),
            Self::Aes256(cipher) => cipher.decrypt_block(&mut block),
        }
        block.into()
    }

    /// CBC with ciphertext stealing: the last two blocks are swapped, and the result is cut to the input's length, which
    /// is at least one block.
    fn encrypt_cts(&self, plaintext: &[u8]) -> Vec<u8> {
        let (mut blocks, mut previous) = (padded_blocks(plaintext), [0; BLOCK]);
        for block in &mut blocks {
            previous = self.encrypt(xor(*block, previous));
            *block = previous;
        }
        if let [.., before, last] = &mut blocks[..] {
            std::mem::swap(before, last);
        }
        blocks.as_flattened()[..plaintext.len()].to_vec()
    }

    fn decrypt_cts(&self, ciphertext: &[u8]) -> Vec<u8> {
        let (mut blocks, mut previous) = (padded_blocks(ciphertext), [0; BLOCK]);
        if let [.., before, last] = &mut blocks[..] {
            // The padding was zeros, so decrypting the final CBC block yields the bytes that were cut off.
            let kept = (ciphertext.len() - 1) % BLOCK + 1;
            last[kept..].copy_from_slice(&self.decrypt(*before)[kept..]);
            std::mem::swap(before, last);
        }
        for block in &mut blocks {
            (*block, previous) = (xor(self.decrypt(*block), previous), *block);
        }
        blocks.as_flattened()[..ciphertext.len()].to_vec()
    }
}

fn padded_blocks(bytes: &[u8]) -> Vec<AesBlock> {
    let mut blocks = vec![[0; BLOCK]; bytes.len().div_ceil(BLOCK)];
    blocks.as_flattened_mut()[..bytes.len()].copy_from_slice(bytes);
    blocks
}

fn xor(left: AesBlock, right: AesBlock) -> AesBlock {
    (u128::from_ne_bytes(left) ^ u128::from_ne_bytes(right)).to_ne_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).expect("hexadecimal");
        (0..text.len()).step_by(2).map(byte).collect()
    }

    #[test]
    fn ciphertext_stealing_matches_rfc_3962() {
        let cipher = AesCipher::new(b"chicken teriyaki");
        for (plaintext, ciphertext) in [
            ("I would like the ", "c6353568f2bf8cb4d8a580362da7ff7f97"),
            (
                "I would like the General Gau's C",
                "39312523a78662d5be7fcbcc98ebf5a897687268d6ecccc0c07b25e25ecfe584",
            ),
        ] {
            assert_eq!(cipher.encrypt_cts(plaintext.as_bytes()), hex(ciphertext));
            assert_eq!(cipher.decrypt_cts(&hex(ciphertext)), plaintext.as_bytes());
        }
    }

    #[test]
    fn derivation_and_decryption_match_rfc_8009() {
        let key = KerberosKey::new(19, &hex("3705D96080C17728A0E800EAB6E0D23C")).expect("valid");
        let checksum_key = key.derive(KeyUsage::Ticket, DerivedKeyKind::Checksum);
        assert_eq!(checksum_key, hex("B31A018A48F54776F403E9A396325DC3"));
        let empty = hex("EF85FB890BB8472F4DAB20394DCA781DAD877EDA39D50C870C0D5A0A8E48C718");
        assert_eq!(key.decrypt(KeyUsage::Ticket, &empty), Some(Vec::new()));
    }

    #[test]
    fn every_length_decrypts_only_under_its_own_usage() {
        for (encryption_type, key_bytes) in [(17, 16), (18, 32), (19, 16), (20, 32)] {
            let key = KerberosKey::new(encryption_type, &vec![7; key_bytes]).expect("valid");
            for length in 0..50 {
                let message: Vec<u8> = (0..length).collect();
                let data = key.encrypt(KeyUsage::Ticket, &message);
                assert_eq!(key.decrypt(KeyUsage::Authenticator, &data), None);
                assert_eq!(key.decrypt(KeyUsage::Ticket, &data), Some(message));
            }
        }
    }
}
