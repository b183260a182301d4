//! Store formats, passwords, and the choice among entries.

use security::Secret;
use security::tls::{KeyStore, StorePasswords};
use transport::{CertificateStoreError, ReloadOutcome, ServerTls, StoreContents, TlsError, key_store_as_pem};

use super::support::{CA, LOCALHOST, PASSWORD, Pki, handshake};

/// Makes keytool encrypt as Java 8 and 11 do, with fewer rounds.
const JAVA_8: &str = "-J-Dkeystore.pkcs12.certProtectionAlgorithm=PBEWithSHA1AndRC2_40 -J-Dkeystore.pkcs12.certPbeIterationCount=9 \
    -J-Dkeystore.pkcs12.keyProtectionAlgorithm=PBEWithSHA1AndDESede -J-Dkeystore.pkcs12.keyPbeIterationCount=9 \
    -J-Dkeystore.pkcs12.macAlgorithm=HmacPBESHA1 -J-Dkeystore.pkcs12.macIterationCount=9";

fn export(pki: &Pki, name: &str, file: &str, options: &str) {
    pki.run(&format!(
        "openssl pkcs12 -export -in {name}.pem -name {name} -out {file} -passout pass:{PASSWORD} {options}"
    ));
}

fn store_problem(pki: &Pki, keys: &str, passwords: [Option<&str>; 3]) -> Option<CertificateStoreError> {
    let [key_store, key, trust_store] = passwords.map(|password| password.map(Secret::new));
    let mut settings = pki.settings(keys, keys);
    settings.passwords = StorePasswords {
        key_store,
        key,
        trust_store,
    };
    ServerTls::new(settings).err().map(|error| match error {
        TlsError::Store { problem, .. } => problem,
        other => panic!("{other}"),
    })
}

#[tokio::test]
#[ignore = "needs keytool; the suite `rust-tools` runs it"]
async fn keytool_stores_serve_as_key_store_and_trust_store() {
    let pki = Pki::new();
    // Java omits the public key from an EC private key.
    let jks = "-keystore s.jks -storetype JKS -keypass key-secret";
    pki.keytool(&format!(
        "{jks} -genkeypair -alias own -keyalg EC -dname CN=localhost"
    ));
    pki.keytool(&format!("{jks} -certreq -alias own -file request"));
    pki.run("openssl x509 -req -in request -CA ca.crt -CAkey ca.key -CAcreateserial -out signed");
    pki.keytool(&format!("{jks} -importcert -alias root -file ca.crt"));
    pki.keytool(&format!("{jks} -importcert -alias own -file signed"));
    for (file, options) in [("new.jks", ""), ("old.jks", JAVA_8)] {
        let copy = format!(
            "{options} -importkeystore -srckeystore s.jks -srcstorepass {PASSWORD} -destkeystore {file} -deststoretype PKCS12"
        );
        pki.keytool(&format!(
            "{copy} -srcalias own -srckeypass key-secret -destkeypass {PASSWORD}"
        ));
        pki.keytool(&format!("{copy} -srcalias root"));
    }
    pki.issue("client", "ca", LOCALHOST);
    for file in ["s.jks", "new.jks", "old.jks"] {
        let seen = handshake(
            &pki.server(file, file),
            &pki.client("client.pem", file),
            "localhost",
        )
        .await;
        assert_eq!(seen.expect(file), ("CN=client".to_owned(), 2));
    }

    let (store, key, wrong) = (Some(PASSWORD), Some("key-secret"), Some("wrong"));
    for (file, passwords, expected) in [
        ("s.jks", [store, key, None], None),
        (
            "s.jks",
            [store, None, store],
            Some(CertificateStoreError::WrongKeyPassword),
        ),
        (
            "s.jks",
            [wrong, key, store],
            Some(CertificateStoreError::WrongPassword("ssl.keystore.password")),
        ),
        (
            "s.jks",
            [store, key, wrong],
            Some(CertificateStoreError::WrongPassword("ssl.truststore.password")),
        ),
        (
            "old.jks",
            [wrong, store, store],
            Some(CertificateStoreError::WrongPassword("ssl.keystore.password")),
        ),
        (
            "old.jks",
            [store, None, None],
            Some(CertificateStoreError::MissingPassword("ssl.truststore.password")),
        ),
    ] {
        assert_eq!(
            store_problem(&pki, file, passwords),
            expected,
            "{file} {passwords:?}"
        );
    }

    // A damaged store fails its integrity check. Without that check it must still not panic.
    for file in ["s.jks", "old.jks"] {
        let bytes = pki.read(file);
        for at in 4..bytes.len() {
            assert!(
                StoreContents::of_trust_store(&bytes[..at], None).is_err(),
                "{file} cut at {at}"
            );
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x81;
            let _ = StoreContents::of_key_store(&damaged, None, key);
            assert!(file != "s.jks" || StoreContents::of_trust_store(&damaged, store).is_err());
        }
    }
}

#[tokio::test]
async fn openssl_stores_and_encrypted_keys_are_read() {
    let pki = Pki::new();
    pki.issue_with("own", "ca", LOCALHOST, "rsa:2048", 2);
    pki.run(&format!(
        "openssl pkcs12 -export -nokeys -in ca.crt -out trust -passout pass:{PASSWORD}"
    ));
    let client = pki.client("own.pem", "trust");
    for options in [
        "",
        "-legacy",
        "-legacy -descert -macalg sha512",
        "-keypbe NONE -certpbe NONE -nomac",
        "-keypbe AES-128-CBC -nomaciter",
    ] {
        export(&pki, "own", "store", options);
        handshake(&pki.server("store", "ca.crt"), &client, "localhost")
            .await
            .expect(options);
    }
    for command in [
        "pkcs8 -topk8",
        "pkcs8 -topk8 -v2 des3 -v2prf hmacWithSHA1",
        "pkcs8 -topk8 -scrypt -scrypt_N 16",
        "pkcs8 -topk8 -v1 PBE-SHA1-3DES",
        "pkcs8 -topk8 -v1 PBE-MD5-DES -provider legacy -provider default",
        "pkcs8 -topk8 -v1 PBE-SHA1-RC4-128 -provider legacy -provider default",
        "rsa -traditional -des3",
        "rsa -traditional -aes256",
    ] {
        pki.run(&format!(
            "openssl {command} -in own.key -out encrypted -passout pass:key-secret"
        ));
        pki.join("store", "own.crt encrypted");
        handshake(&pki.server("store", "ca.crt"), &client, "localhost")
            .await
            .expect(command);
        assert_eq!(
            store_problem(&pki, "store", [None; 3]),
            Some(CertificateStoreError::MissingPassword("ssl.key.password"))
        );
        assert_eq!(
            store_problem(&pki, "store", [None, Some("wrong"), None]),
            Some(CertificateStoreError::WrongKeyPassword)
        );
    }
    pki.run("openssl pkcs12 -export -legacy -in own.pem -out store -passout pass:");
    assert_eq!(store_problem(&pki, "store", [None; 3]), None);
}

#[test]
fn an_unordered_chain_is_sorted() {
    let pki = Pki::new();
    pki.issue("middle", "ca", CA);
    pki.issue("own", "middle", LOCALHOST);
    pki.issue("unrelated", "unrelated", CA);
    pki.write("bom", "\u{feff}");
    pki.join("expected", "own.crt middle.crt ca.crt");
    for parts in [
        "bom own.crt bom ca.crt middle.crt own.key",
        "ca.crt unrelated.crt own.key middle.crt ca.crt own.crt",
    ] {
        pki.join("store", parts);
        let text = String::from_utf8(pki.read("store")).unwrap();
        let utf16 = format!("\u{feff}{text}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        for bytes in [
            text.replace('\n', "\r\n").into_bytes(),
            text.replace("-\n-", "--").into_bytes(),
            utf16,
        ] {
            pki.write("store", bytes);
            let (_, chain) =
                key_store_as_pem(&KeyStore::File(pki.path("store")), &StorePasswords::default()).unwrap();
            assert_eq!(chain.into_bytes(), pki.read("expected"), "{parts}");
        }
    }
}

#[tokio::test]
async fn the_entry_that_the_peer_can_accept_is_chosen() {
    let pki = Pki::new();
    pki.issue("other-ca", "other-ca", CA);
    pki.issue("foreign", "other-ca", "extendedKeyUsage=clientAuth");
    pki.issue("client", "ca", "extendedKeyUsage=clientAuth");
    pki.issue("localhost", "ca", "extendedKeyUsage=serverAuth");
    pki.join("store", "ca.pem foreign.pem client.pem localhost.pem");
    let seen = handshake(
        &pki.server("store", "ca.crt"),
        &pki.client("store", "ca.crt"),
        "localhost",
    )
    .await;
    assert_eq!(seen.unwrap().0, "CN=client");
}

#[tokio::test]
async fn a_renewed_binary_store_is_reloaded_and_a_truncated_one_is_not() {
    let pki = Pki::new();
    pki.issue("localhost", "ca", "");
    export(&pki, "localhost", "store", "");
    let server = pki.server("store", "ca.crt");
    let before = server.certificate().not_after;
    pki.issue_with("localhost", "ca", "", "rsa:2048", 9);
    export(&pki, "localhost", "next", "");
    pki.write("store", &pki.read("next")[..500]);
    assert!(matches!(
        server.renew(),
        ReloadOutcome::Refused(TlsError::Store { .. })
    ));
    pki.join("store", "next");
    assert!(matches!(server.renew(), ReloadOutcome::Yes));
    assert!(server.certificate().not_after > before);
    handshake(&server, &pki.client("store", "ca.crt"), "localhost")
        .await
        .unwrap();
}
