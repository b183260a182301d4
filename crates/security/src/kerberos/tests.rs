//! The acceptor against tokens built here. `tests/clients/test_kerberos.py` uses a real KDC and real clients.

use std::sync::Mutex;
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use ::der::Tag;

use super::context::wrap;
use super::crypto::{KerberosKey, KeyUsage};
use super::der::{self, DerFields};
use super::messages::{Authenticator, TicketContents, context_token, typed_bytes};
use super::*;

const SERVICE: &str = "kafka/host@HOME";
/// 2024-02-29 12:00:00 UTC.
const NOW: Duration = Duration::from_hours(474_780);

fn name(text: &str) -> KerberosName {
    KerberosName::parse(text, None).expect("valid")
}

fn key(byte: u8) -> KerberosKey {
    KerberosKey::new(18, &[byte; 32]).expect("valid")
}

/// Each entry is a principal, an encryption type and a version, which is also every byte of the key.
fn keytab_file(entries: &[(&str, u8, u8)]) -> Vec<u8> {
    let counted = |bytes: &[u8]| [&[0, bytes.len() as u8], bytes].concat();
    // The file begins with the hole left by a removed entry.
    let mut file = vec![5, 2, 0xff, 0xff, 0xff, 0xfe, 0, 0];
    for &(principal, encryption_type, version) in entries {
        let KerberosName { components, realm } = name(principal);
        let mut entry = vec![0, components.len() as u8];
        entry.extend(
            [realm]
                .iter()
                .chain(&components)
                .flat_map(|part| counted(part.as_bytes())),
        );
        entry.extend([0, 0, 0, 1, 0, 0, 0, 0, version, 0, encryption_type]);
        entry.extend(counted(&[version; 32]));
        file.extend((entry.len() as u32).to_be_bytes().into_iter().chain(entry));
    }
    file
}

#[derive(Clone)]
struct TestLogin {
    service: &'static str,
    ticket_type: u32,
    version: u32,
    service_key: u8,
    session_type: u32,
    flags: [u8; 2],
    transited: &'static [u8],
    client: &'static str,
    start: &'static str,
    end: &'static str,
    authenticator_key: u8,
    authenticator_client: &'static str,
    time: &'static str,
    is_mutual: bool,
}

const SESSION_KEY: u8 = 9;
const VALID: TestLogin = TestLogin {
    service: SERVICE,
    ticket_type: 18,
    version: 2,
    service_key: 2,
    session_type: 18,
    flags: [0, 0],
    transited: b"",
    client: "alice/app@HOME",
    start: "110000",
    end: "130000",
    authenticator_key: SESSION_KEY,
    authenticator_client: "alice/app@HOME",
    time: "120000",
    is_mutual: false,
};

fn time(time: &str) -> Vec<u8> {
    der::element(Tag::GeneralizedTime, format!("20240229{time}Z").as_bytes())
}

fn realm_and_name(text: &str) -> (Vec<u8>, Vec<u8>) {
    let string = |text: &String| der::element(Tag::GeneralString, text.as_bytes());
    let name = name(text);
    let components: Vec<u8> = name.components.iter().flat_map(string).collect();
    let components = der::element(Tag::Sequence, &components);
    (
        string(&name.realm),
        der::sequence(&[(0, der::integer(1)), (1, components)]),
    )
}

fn application(number: u32, fields: Vec<Vec<u8>>) -> Vec<u8> {
    let fields: Vec<_> = (0..).zip(fields).collect();
    der::element(der::application(number), &der::sequence(&fields))
}

impl TestLogin {
    fn ticket(&self) -> Vec<u8> {
        let (realm, name) = realm_and_name(self.client);
        let flags = der::element(Tag::BitString, &[0, self.flags[0], self.flags[1], 0, 0]);
        let key = typed_bytes(self.session_type, 1, &[SESSION_KEY; 32]);
        let transited = typed_bytes(1, 1, self.transited);
        application(
            3,
            vec![
                flags,
                key,
                realm,
                name,
                transited,
                time("100000"),
                time(self.start),
                time(self.end),
            ],
        )
    }

    fn authenticator(&self) -> Vec<u8> {
        let (realm, name) = realm_and_name(self.authenticator_client);
        let mut gss = [0; 24];
        (gss[0], gss[20]) = (16, u8::from(self.is_mutual) * 2);
        let checksum = typed_bytes(0x8003, 1, &gss);
        application(
            2,
            vec![
                der::integer(5),
                realm,
                name,
                checksum,
                der::integer(128),
                time(self.time),
            ],
        )
    }

    fn token(&self) -> Vec<u8> {
        let ticket = key(self.service_key).encrypt(KeyUsage::Ticket, &self.ticket());
        let ticket = der::sequence(&[
            (0, der::integer(self.ticket_type)),
            (1, der::integer(self.version)),
            (2, der::element(Tag::OctetString, &ticket)),
        ]);
        let (realm, name) = realm_and_name(self.service);
        let ticket = application(1, vec![der::integer(5), realm, name, ticket]);
        let authenticator =
            key(self.authenticator_key).encrypt(KeyUsage::Authenticator, &self.authenticator());
        let options = der::element(Tag::BitString, &[0; 5]);
        let fields = vec![
            der::integer(5),
            der::integer(14),
            options,
            ticket,
            typed_bytes(18, 2, &authenticator),
        ];
        context_token([1, 0], &application(14, fields))
    }
}

fn accept_with(token: &[u8], replays: &Mutex<ReplayCache>) -> Result<SecurityContext, KerberosError> {
    let settings = KerberosSettings {
        keytab: "unused".into(),
        service: ServicePrincipal::Exact(name(SERVICE)),
        rules: LocalNameRules::parse(vec!["DEFAULT".to_owned()], Some("HOME".to_owned())).expect("valid"),
        clock_skew: Duration::from_secs(300),
    };
    let file = keytab_file(&[
        (SERVICE, 23, 2),
        (SERVICE, 18, 1),
        (SERVICE, 18, 2),
        ("http/host@HOME", 18, 2),
    ]);
    accept(
        token,
        &settings,
        &Keytab::parse(&file).expect("valid"),
        replays,
        NOW,
    )
}

fn accept_once(login: &TestLogin) -> Result<SecurityContext, KerberosError> {
    accept_with(&login.token(), &Mutex::default())
}

fn choice(payload: &[u8]) -> Vec<u8> {
    wrap(&key(SESSION_KEY), KeyUsage::InitiatorWrap, 0, 0, payload)
}

#[test]
fn valid_tickets_are_accepted_up_to_the_clock_skew() {
    for login in [
        VALID,
        TestLogin {
            version: 1,
            service_key: 1,
            ..VALID
        },
        TestLogin {
            time: "115500",
            start: "120500",
            ..VALID
        },
        TestLogin {
            time: "120500",
            end: "115500",
            ..VALID
        },
        TestLogin {
            transited: b"FAR",
            flags: [0, 8],
            ..VALID
        },
    ] {
        let mut context = accept_once(&login).expect("valid");
        assert_eq!(context.take_mutual_response(), None);
        assert_eq!(context.finish(&choice(&[1, 0, 0, 0])).as_deref(), Ok("alice"));
    }
}

#[test]
fn each_ticket_or_authenticator_defect_has_its_own_error() {
    let foreign = "alice@OTHER";
    for (login, expected) in [
        (
            TestLogin {
                service: "http/host@HOME",
                ..VALID
            },
            "but this listener is",
        ),
        (
            TestLogin {
                ticket_type: 23,
                ..VALID
            },
            "RC4) is weak",
        ),
        (
            TestLogin {
                session_type: 16,
                ..VALID
            },
            "des3-cbc-sha1 is weak",
        ),
        (
            TestLogin {
                version: 3,
                service_key: 1,
                ..VALID
            },
            "key of version 3",
        ),
        (
            TestLogin {
                service_key: 1,
                ..VALID
            },
            "ticket fails",
        ),
        (
            TestLogin {
                authenticator_key: 1,
                ..VALID
            },
            "authenticator fails",
        ),
        (
            TestLogin {
                authenticator_client: "admin@HOME",
                ..VALID
            },
            "differs from that in the ticket",
        ),
        (
            TestLogin {
                time: "115459",
                ..VALID
            },
            "by 301 s",
        ),
        (
            TestLogin {
                time: "120501",
                ..VALID
            },
            "by 301 s",
        ),
        (
            TestLogin {
                start: "120501",
                ..VALID
            },
            "not valid yet",
        ),
        (
            TestLogin {
                flags: [1, 0],
                ..VALID
            },
            "not valid yet",
        ),
        (
            TestLogin {
                end: "115459",
                ..VALID
            },
            "expired",
        ),
        (
            TestLogin {
                transited: b"FAR",
                ..VALID
            },
            "did not check",
        ),
        (
            TestLogin {
                client: foreign,
                authenticator_client: foreign,
                ..VALID
            },
            "no rule",
        ),
    ] {
        let error = accept_once(&login).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn an_authenticator_is_accepted_once() {
    let (token, replays) = (VALID.token(), Mutex::default());
    accept_with(&token, &replays).expect("new");
    assert!(matches!(
        accept_with(&token, &replays),
        Err(KerberosError::Replay(_))
    ));
    accept_with(&VALID.token(), &replays).expect("another authenticator of the same microsecond");
}

#[test]
fn a_full_replay_cache_rejects_dropped_entries_and_accepts_new_ones() {
    let (mut cache, client) = (ReplayCache::with_capacity(2), name("alice@HOME"));
    for is_new in [true, false] {
        for time in 1..10 {
            assert_eq!(cache.insert(&client, time, &[time as u8], 0), is_new);
        }
    }
    assert!(cache.insert(&client, 10, b"new", 0));
}

#[test]
fn mutual_authentication_echoes_the_time_and_uses_a_subkey() {
    let mut context = accept_once(&TestLogin {
        is_mutual: true,
        ..VALID
    })
    .expect("valid");
    let token = context.take_mutual_response().expect("asked for");
    let response = &der::content(&token, der::application(0)).expect("framed")[13..];
    let ciphertext = DerFields::of_application(response, 15)
        .and_then(|fields| fields.sequence(2)?.content(2, Tag::OctetString));
    let plaintext = key(SESSION_KEY)
        .decrypt(KeyUsage::ApResponse, ciphertext.expect("present"))
        .expect("intact");
    let fields = DerFields::of_application(&plaintext, 27).expect("valid");
    assert_eq!(
        (fields.element(0), fields.integer(1)),
        (Some(&time("120000")[..]), Some(128))
    );
    let subkey = fields
        .sequence(2)
        .and_then(|key| key.content(1, Tag::OctetString));
    let subkey = KerberosKey::new(18, subkey.expect("present")).expect("valid");
    let finish = |key| {
        context
            .clone()
            .finish(&wrap(key, KeyUsage::InitiatorWrap, 4, 0, &[1, 0, 0, 0]))
    };
    assert_eq!(finish(&subkey).as_deref(), Ok("alice"));
    assert!(matches!(
        finish(&key(SESSION_KEY)),
        Err(KerberosError::Integrity(_))
    ));
}

#[test]
fn a_keytab_with_the_right_key_under_another_version_works() {
    assert!(accept_once(&TestLogin { version: 3, ..VALID }).is_ok());
}

#[test]
fn the_client_must_choose_no_layer_and_its_authorization_id_is_ignored() {
    let context = accept_once(&VALID).expect("valid");
    let finish = |token: &[u8]| context.clone().finish(token);
    for id in ["", "alice/app@HOME", "admin", "kafka@broker"] {
        let user = finish(&choice(&[&[1, 0, 0, 0], id.as_bytes()].concat()));
        assert_eq!(user.as_deref(), Ok("alice"), "{id}");
    }
    for payload in [&[4, 0, 0, 0][..], &[0, 0, 0, 0], &[1]] {
        assert_eq!(finish(&choice(payload)), Err(KerberosError::SecurityLayer));
    }
    assert!(
        finish(&context.offer()).is_err(),
        "the broker's own token, reflected"
    );
    let mut rotated = choice(&[1, 0, 0, 0]);
    rotated[16..].rotate_right(12);
    rotated[7] = 12;
    assert!(finish(&rotated).is_ok());
}

#[test]
fn a_keytab_without_a_usable_key_is_explained() {
    let service = ServicePrincipal::AnyHost("kafka".to_owned());
    let check = |file: &[u8]| Keytab::parse(file)?.check_serves(&service);
    let good = keytab_file(&[(SERVICE, 18, 1)]);
    assert_eq!(check(&good), Ok(()));
    for (file, expected) in [
        (keytab_file(&[(SERVICE, 23, 1)]), "RC4"),
        (
            keytab_file(&[("http/host@HOME", 18, 1)]),
            "only for [http/host@HOME]",
        ),
        (good[..good.len() - 1].to_vec(), "byte 8"),
        (b"text".to_vec(), "not a keytab"),
    ] {
        let error = check(&file).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(4752), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn damaged_input_never_panics_or_changes_the_user(
        edits in prop::collection::vec(any::<(usize, u8)>(), 1..4),
        cut in prop::option::weighted(0.2, any::<usize>()),
    ) {
        let damage = |mut bytes: Vec<u8>| {
            let length = bytes.len();
            for (at, byte) in &edits {
                bytes[at % length] = *byte;
            }
            bytes.truncate(cut.map_or(length, |cut| cut % length));
            bytes
        };
        let _ = TicketContents::parse(&damage(VALID.ticket()));
        let _ = Authenticator::parse(&damage(VALID.authenticator()));
        let _ = Keytab::parse(&damage(keytab_file(&[(SERVICE, 18, 1)])));
        let valid = choice(&[1, 0, 0, 0]);
        let damaged_first = accept_with(&damage(VALID.token()), &Mutex::default());
        let damaged_last = accept_once(&VALID).expect("valid").finish(&damage(valid.clone()));
        for user in [damaged_first.and_then(|context| context.finish(&valid)), damaged_last].into_iter().flatten() {
            prop_assert_eq!(user, "alice");
        }
    }
}
