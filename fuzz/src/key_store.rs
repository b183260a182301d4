//! A file that is named as a key store, a trust store or a JAAS file.

use std::collections::BTreeMap;

use security::jaas::{JaasFile, LoginModule};
use transport::StoreContents;

/// Reads the bytes in each of these ways.
pub fn run(data: &[u8]) {
    for password in [None, Some("secret")] {
        let _ = StoreContents::of_key_store(data, password, Some("secret"));
        let _ = StoreContents::of_trust_store(data, password);
    }
    let Ok(file) = JaasFile::parse(&String::from_utf8_lossy(data), &BTreeMap::new()) else {
        return;
    };
    for module in file.server_section("listener").unwrap_or_default() {
        assert_eq!(
            LoginModule::parse(module.to_config().expose()).as_ref(),
            Ok(module)
        );
    }
}
