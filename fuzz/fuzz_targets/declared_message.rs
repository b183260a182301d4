//! Decodes the messages that `protocol::messages` declares under libFuzzer. The first two bytes select the message and its
//! version.
#![no_main]

use bytes::Bytes;
use protocol::messages::DECLARATIONS;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let [message, version, body @ ..] = input else {
        return;
    };
    let declared = &DECLARATIONS[usize::from(*message) % DECLARATIONS.len()];
    let version = declared.min + i16::from(*version) % (declared.max - declared.min + 1);
    let recoded = (declared.recode)(version, Bytes::copy_from_slice(body));
    assert_eq!(recoded.is_ok(), declared.check(version, body).is_ok());
    if let Ok(recoded) = recoded {
        assert!(recoded.len() <= body.len());
        let again = (declared.recode)(version, recoded.clone().into()).expect("an encoded message decodes");
        assert_eq!(again, recoded);
    }
});
