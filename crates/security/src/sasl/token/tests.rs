//! Tests of valid and forged tokens.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};

use super::*;

const NOW: Duration = Duration::from_hours(500_000);

struct Provider(EcdsaKeyPair);

impl Provider {
    fn new() -> Self {
        let random = SystemRandom::new();
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect("a key");
        Self(EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).expect("a key"))
    }

    fn keys(&self, id: &str) -> KeySet {
        let point = self.0.public_key().as_ref();
        let number = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let keys = json!({"keys": [
            {"kty": "oct", "kid": id, "k": "c2VjcmV0"},
            {"kty": "EC", "crv": "P-256", "kid": id, "use": "sig", "x": number(&point[1..33]), "y": number(&point[33..])},
        ]});
        KeySet::read(keys.to_string().as_bytes()).expect("a key set")
    }

    fn sign(&self, header: &Value, claims: &Value) -> String {
        let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let signed = format!("{}.{}", part(header), part(claims));
        let signature = self
            .0
            .sign(&SystemRandom::new(), signed.as_bytes())
            .expect("signed");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature.as_ref()))
    }
}

fn settings() -> OAuthBearerSettings {
    OAuthBearerSettings {
        jwks_url: Some("file:/keys.json".to_owned()),
        oidc: None,
        accepted_clients: Vec::new(),
        jwks_refresh: Duration::from_secs(3600),
        issuer: Some("https://issuer".to_owned()),
        audience: Some(vec!["ottla".to_owned()]),
        subject_claim: "sub".to_owned(),
        reserved_names: crate::sasl::ReservedNames::default(),
        clock_skew: Duration::from_secs(30),
    }
}

/// The claims of a valid token with `changes` applied. A null value removes a claim.
fn claims(changes: &Value) -> Value {
    let now = NOW.as_secs();
    let mut claims = json!({
        "sub": "alice", "iss": "https://issuer", "aud": ["other", "ottla"], "iat": now - 10, "exp": now + 600
    });
    let all = claims.as_object_mut().expect("an object");
    for (name, value) in changes.as_object().expect("an object") {
        match value {
            Value::Null => drop(all.remove(name)),
            value => drop(all.insert(name.clone(), value.clone())),
        }
    }
    claims
}

fn validate(changes: &Value) -> Result<Token, TokenError> {
    let provider = Provider::new();
    let token = provider.sign(&json!({"alg": "ES256", "kid": "1"}), &claims(changes));
    verify(&token, &provider.keys("1"), &settings(), NOW)
}

#[test]
fn a_valid_token_yields_its_subject_and_lifetime() {
    let validate = |changes: &Value| validate(changes).map(|token| (token.subject, token.valid_for));
    let alice = |seconds| Ok(("alice".to_owned(), Duration::from_secs(seconds)));
    assert_eq!(validate(&json!({})), alice(600));
    assert_eq!(
        validate(&json!({"aud": "ottla", "nbf": NOW.as_secs() + 20})),
        alice(600)
    );
    // Clocks may differ by half a minute.
    assert_eq!(validate(&json!({"exp": NOW.as_secs() - 10})), alice(20));
    assert_eq!(validate(&json!({"exp": NOW.as_secs()})), alice(30));
}

#[test]
fn a_valid_token_yields_its_groups() {
    let token = validate(&json!({"groups": ["payments"]})).expect("a valid token");
    assert_eq!(
        token.group_source.groups("groups"),
        crate::Groups::named(["payments"])
    );
}

#[test]
fn missing_or_mistyped_claims_are_rejected() {
    for name in ["sub", "iss", "aud", "iat", "exp"] {
        for value in [json!(null), json!({}), json!(true), json!([1])] {
            assert_eq!(
                validate(&json!({name: value})),
                Err(TokenError::Claim(name.to_owned()))
            );
        }
    }
    for (name, value) in [
        ("exp", json!("1900000000")),
        ("exp", json!(-1)),
        ("exp", json!(1e300)),
        ("sub", json!("")),
        ("nbf", json!("soon")),
    ] {
        assert_eq!(
            validate(&json!({name: value})),
            Err(TokenError::Claim(name.to_owned()))
        );
    }
}

#[test]
fn times_issuer_and_audience_are_validated() {
    let now = NOW.as_secs();
    assert_eq!(validate(&json!({"exp": now - 30})), Err(TokenError::Expired(30)));
    assert_eq!(validate(&json!({"nbf": now + 31})), Err(TokenError::Early(31)));
    assert_eq!(
        validate(&json!({"iss": "https://x"})),
        Err(TokenError::Issuer("https://x".to_owned()))
    );
    assert_eq!(
        validate(&json!({"aud": "x"})),
        Err(TokenError::Audience(vec!["x".to_owned()]))
    );
    assert_eq!(validate(&json!({"aud": []})), Err(TokenError::Audience(vec![])));
}

/// Guards against flaws such as CVE-2026-33557 and CVE-2026-110985: tokens without a trusted signature.
#[test]
fn only_signatures_by_the_provider_are_accepted() {
    let (provider, stranger) = (Provider::new(), Provider::new());
    let (keys, settings, claims) = (provider.keys("1"), settings(), claims(&json!({})));
    let validate = |token: &str| verify(token, &keys, &settings, NOW).map(|token| token.subject);
    let header = json!({"alg": "ES256", "kid": "1"});
    let good = provider.sign(&header, &claims);
    assert_eq!(validate(&good).as_deref(), Ok("alice"));
    assert_eq!(
        validate(&provider.sign(&json!({"alg": "ES256"}), &claims)).as_deref(),
        Ok("alice")
    );

    assert_eq!(
        validate(&stranger.sign(&header, &claims)),
        Err(TokenError::Signature)
    );
    for algorithm in ["none", "None", "HS256", "", "es256", "ES512"] {
        let token = provider.sign(&json!({"alg": algorithm, "kid": "1"}), &claims);
        let rejected = validate(&token);
        assert!(
            matches!(rejected, Err(TokenError::Malformed(_) | TokenError::Symmetric)),
            "{algorithm}: {rejected:?}"
        );
    }
    let other = provider.sign(&json!({"alg": "ES256", "kid": "2"}), &claims);
    assert_eq!(
        validate(&other),
        Err(TokenError::UnknownKey(Some("2".to_owned())))
    );
    let confused = provider.sign(&json!({"alg": "RS256", "kid": "1"}), &claims);
    assert_eq!(validate(&confused), Err(TokenError::Signature));
    let critical = provider.sign(&json!({"alg": "ES256", "kid": "1", "crit": ["b64"]}), &claims);
    assert!(matches!(validate(&critical), Err(TokenError::Malformed(_))));

    let (signed, _) = good.rsplit_once('.').expect("three parts");
    assert_eq!(validate(&format!("{signed}.")), Err(TokenError::Signature));
    for bad in [
        "",
        ".",
        "..",
        "a.b",
        signed,
        &format!("{good}.x"),
        &"x".repeat(MAX_TOKEN_BYTES + 1),
    ] {
        assert!(
            matches!(validate(bad), Err(TokenError::Malformed(_))),
            "{bad:.40}"
        );
    }
}

#[test]
fn a_key_set_without_usable_keys_is_rejected() {
    assert_eq!(
        KeySet::read(br#"{"keys": []}"#).err(),
        Some(InvalidJwksError::NoKey)
    );
    assert_eq!(
        KeySet::read(br#"{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}"#).err(),
        Some(InvalidJwksError::NoKey)
    );
    assert!(matches!(
        KeySet::read(b"secret"),
        Err(InvalidJwksError::Malformed { line: 1, .. })
    ));
}
