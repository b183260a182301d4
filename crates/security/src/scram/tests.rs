//! Tests of whole SCRAM exchanges: the RFC 7677 example, clients that deviate from the RFC, and altered messages.

use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use proptest::prelude::*;

use super::*;
use crate::Secret;

const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("not 0");

fn credential(mechanism: ScramMechanism) -> ScramCredential {
    ScramCredential::from_password(mechanism, b"a salt".to_vec(), ITERATIONS, "pencil")
}

/// RFC 7677, section 3.
#[test]
fn the_rfc_7677_example_passes() {
    let mechanism = ScramMechanism::Sha256;
    let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").expect("Base64");
    let credential = ScramCredential::from_password(mechanism, salt, ITERATIONS, "pencil");

    let client = ScramClient::new(mechanism, "user", Secret::new("pencil"), "rOprNGfwEbeRWgbNEkqO");
    assert_eq!(client.message(), b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
    let server = ScramServer::begin(mechanism, &client.message()).expect("well formed");
    assert_eq!(server.user(), "user");
    let challenge = server.challenge(credential, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
    assert_eq!(
        str::from_utf8(challenge.message()),
        Ok("r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")
    );
    let proof = client
        .prove(challenge.message())
        .expect("a server as it should be");
    assert_eq!(
        str::from_utf8(proof.message()),
        Ok("c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")
    );
    let last = challenge.prove(proof.message()).expect("the right password");
    assert_eq!(last, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    assert_eq!(proof.check(&last), Ok(()));
    assert_eq!(proof.check(b"v=AAAA"), Err(ScramError::Server));
    assert_eq!(proof.check(b"e=other-error"), Err(ScramError::Server));
}

/// Signs a client-final message that the test has built itself.
fn signed(first_bare: &str, challenge: &ScramChallenge, without_proof: &str) -> Vec<u8> {
    let mechanism = ScramMechanism::Sha256;
    let salted = salted_password(mechanism, "pencil", b"a salt", ITERATIONS);
    let client_key = keys::client_key(mechanism, &salted);
    let stored_key = mechanism.hash(client_key.as_ref());
    let server_first = str::from_utf8(challenge.message()).expect("text");
    let message = [first_bare, server_first, without_proof].join(",");
    let signature = mechanism.sign(stored_key.as_ref(), message.as_bytes());
    let pairs = client_key.as_ref().iter().zip(signature.as_ref());
    let proof: Vec<u8> = pairs.map(|(key, signature)| key ^ signature).collect();
    format!("{without_proof},p={}", BASE64.encode(proof)).into_bytes()
}

fn challenge(first: &str) -> ScramChallenge {
    let server = ScramServer::begin(ScramMechanism::Sha256, first.as_bytes()).expect("well formed");
    server.challenge(credential(ScramMechanism::Sha256), "SERVER")
}

#[test]
fn known_client_deviations_are_accepted() {
    let plain = challenge("n,,n=user,r=CLIENT");
    let own_id = challenge("n,a=user,n=user,r=CLIENT");
    let unaware = challenge("y,,n=user,r=CLIENT");
    for (challenge, last) in [
        (&plain, "c=biws,r=CLIENTSERVER"),
        // librdkafka before 2.6.1
        (&plain, "c=biws,r=CLIENTCLIENTSERVER"),
        (&plain, "c=biws,r=CLIENTSERVER,x=extension"),
        // franz-go, which follows the RFC
        (&own_id, "c=biws,r=CLIENTSERVER"),
        (&own_id, "c=bixhPXVzZXIs,r=CLIENTSERVER"),
        (&unaware, "c=eSws,r=CLIENTSERVER"),
    ] {
        let proved = challenge.prove(&signed("n=user,r=CLIENT", challenge, last));
        assert!(proved.is_ok(), "{last}: {proved:?}");
    }
}

/// A proof is valid for only one exchange.
#[test]
fn nonces_and_bindings_are_checked() {
    let challenge = challenge("n,,n=user,r=CLIENT");
    for (last, error) in [
        ("c=biws,r=CLIENT", ScramError::Nonce),
        ("c=biws,r=SERVER", ScramError::Nonce),
        ("c=biws,r=CLIENTSERVERX", ScramError::Nonce),
        ("c=biws,r=XCLIENTSERVER", ScramError::Nonce),
        (
            "c=eSws,r=CLIENTSERVER",
            ScramError::Malformed("the channel binding differs from the first message's"),
        ),
    ] {
        let message = signed("n=user,r=CLIENT", &challenge, last);
        assert_eq!(challenge.prove(&message), Err(error), "{last}");
    }
}

#[test]
fn an_unknown_user_cannot_log_in() {
    let mechanism = ScramMechanism::Sha256;
    let client = ScramClient::new(mechanism, "nobody", Secret::new(""), "CLIENT");
    let server = ScramServer::begin(mechanism, &client.message()).expect("well formed");
    let decoy = ScramCredential::decoy(mechanism, server.user(), None);
    let challenge = server.challenge(decoy, "SERVER");
    let proof = client
        .prove(challenge.message())
        .expect("it looks like any other");
    assert_eq!(challenge.prove(proof.message()), Err(ScramError::Proof));
    assert_eq!(
        challenge.prove(b"c=biws,r=CLIENTSERVER,p="),
        Err(ScramError::Proof)
    );
}

/// A low iteration count would let a malicious server guess the password from the client's proof.
#[test]
fn the_client_rejects_a_low_iteration_count() {
    let client = ScramClient::new(ScramMechanism::Sha256, "user", Secret::new("pencil"), "CLIENT");
    for (server_first, error) in [
        (
            "r=CLIENTSERVER,s=YQ==,i=1",
            ScramError::Unsupported("the iteration count"),
        ),
        (
            "r=CLIENTSERVER,s=YQ==,i=4000000000",
            ScramError::Unsupported("the iteration count"),
        ),
        ("r=CLIENT,s=YQ==,i=4096", ScramError::Nonce),
        ("r=OTHER,s=YQ==,i=4096", ScramError::Nonce),
    ] {
        let refused = client.prove(server_first.as_bytes()).expect_err(server_first);
        assert_eq!(refused, error, "{server_first}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// Any change to the client-final message invalidates it, and causes no panic.
    #[test]
    fn an_altered_proof_is_rejected(at in any::<prop::sample::Index>(), to in any::<u8>()) {
        let challenge = challenge("n,,n=user,r=CLIENT");
        let message = signed("n=user,r=CLIENT", &challenge, "c=biws,r=CLIENTSERVER");
        let mut altered = message.clone();
        altered[at.index(message.len())] = to;
        prop_assert_eq!(challenge.prove(&altered).is_ok(), altered == message);
    }

    #[test]
    fn no_message_panics(first in ".{0,40}", last in ".{0,40}", bytes in prop::collection::vec(any::<u8>(), 0..40)) {
        let _ = ScramServer::begin(ScramMechanism::Sha256, &bytes);
        let first = [&b"n,,"[..], first.as_bytes()].concat();
        if let Ok(server) = ScramServer::begin(ScramMechanism::Sha256, &first) {
            let challenge = server.challenge(credential(ScramMechanism::Sha256), "SERVER");
            prop_assert!(challenge.prove(last.as_bytes()).is_err());
            prop_assert!(challenge.prove(&bytes).is_err());
        }
    }
}
