//! A listener's Kerberos settings: its `Krb5LoginModule`, the `sasl.kerberos.*` keys, and two values of `krb5.conf`.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use metadata::configs::node_keys;
use properties::jaas_file::jvm_options;
use security::{
    Secret,
    jaas::{LoginModule, system_properties},
    kerberos::{KerberosName, KerberosSettings, LocalNameRules, ServicePrincipal},
    sasl::SaslMechanism,
};

use super::reader::ConfigReader;

const DEFAULT_CLOCK_SKEW: Duration = Duration::from_secs(300);

/// The settings from the machine's `krb5.conf` that a broker needs to accept Kerberos logins.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct KerberosDefaults {
    realm: Option<String>,
    clock_skew: Option<Duration>,
}

impl KerberosDefaults {
    /// Reads the Kerberos defaults from the configuration file that a JVM would use. The file is optional, because a
    /// broker does not contact the KDC.
    pub(super) fn from_environment() -> Self {
        let variable = |name: &str| std::env::var(name).ok();
        let mut properties = system_properties(&jvm_options(variable));
        let path = properties
            .remove("java.security.krb5.conf")
            .or_else(|| variable("KRB5_CONFIG"));
        // `KRB5_CONFIG` may list several files, of which the first takes precedence.
        let texts = path.as_deref().unwrap_or("/etc/krb5.conf").split(':').map(|file| {
            std::fs::read_to_string(file).unwrap_or_else(|error| {
                if path.is_some() {
                    tracing::warn!(file, %error, "cannot read the Kerberos configuration; its default_realm is not used");
                }
                String::new()
            })
        });
        let file = Self::parse(&texts.collect::<Vec<_>>().join("\n"));
        let realm = properties.remove("java.security.krb5.realm").or(file.realm);
        Self { realm, ..file }
    }

    /// Parses the `[libdefaults]` section of `krb5.conf`. If a key is repeated, its first value is used.
    fn parse(text: &str) -> Self {
        let value = |key: &str| {
            let mut section = "";
            text.lines().map(str::trim).find_map(|line| {
                if line.starts_with('[') {
                    section = line;
                }
                let (name, value) = line.split_once('=')?;
                (section.starts_with("[libdefaults]") && name.trim() == key)
                    .then(|| value.trim().trim_matches('"'))
            })
        };
        let seconds = value("clockskew").and_then(|seconds| seconds.parse::<u32>().ok());
        Self {
            realm: value("default_realm").map(str::to_owned),
            clock_skew: seconds.map(|seconds| Duration::from_secs(seconds.into())),
        }
    }
}

/// Reads the Kerberos settings of `reader`'s listener.
pub(super) fn kerberos(
    reader: &ConfigReader<'_>,
    defaults: KerberosDefaults,
) -> anyhow::Result<KerberosSettings> {
    let mechanism = SaslMechanism::Gssapi.name();
    let (own, reader) = (
        reader.only_of_mechanism(mechanism),
        reader.of_mechanism(mechanism),
    );
    let text = own.secret(node_keys::SASL_JAAS_CONFIG.name).context(
        "GSSAPI, the default of sasl.enabled.mechanisms, needs a Krb5LoginModule in \
         listener.name.NAME.gssapi.sasl.jaas.config or in the JAAS file. To use passwords instead, set \
         sasl.enabled.mechanisms to SCRAM-SHA-256, SCRAM-SHA-512 or PLAIN",
    )?;
    let key = own.called(node_keys::SASL_JAAS_CONFIG.name);
    let module = LoginModule::parse(text.expose()).with_context(|| key.clone())?;
    ensure!(
        module.class == "Krb5LoginModule",
        "{key}: GSSAPI takes com.sun.security.auth.module.Krb5LoginModule, not {}",
        module.class
    );
    let option = |name| module.option(name).map(Secret::expose);
    let keytab = option("keyTab").with_context(|| format!("{key} has no keyTab: add keyTab=\"PATH\""))?;
    let keytab = ["file://", "file:", "FILE:"]
        .iter()
        .find_map(|scheme| keytab.strip_prefix(scheme))
        .unwrap_or(keytab);

    let configured_name = reader
        .text(node_keys::SASL_KERBEROS_SERVICE_NAME.name)
        .map(String::as_str);
    let service = match (option("principal"), option("serviceName"), configured_name) {
        (_, Some(one), Some(other)) if one != other => {
            bail!("{key} has serviceName={one}, but sasl.kerberos.service.name={other}: remove one of them")
        }
        (Some("*") | None, Some(name), _) | (Some("*") | None, _, Some(name)) => {
            ServicePrincipal::AnyHost(name.to_owned())
        }
        (Some("*") | None, None, None) => {
            bail!(
                "{key} names no principal: add principal=\"kafka/HOST@REALM\", or set sasl.kerberos.service.name"
            )
        }
        (Some(principal), ..) => ServicePrincipal::Exact(
            KerberosName::parse(principal, defaults.realm.as_deref()).with_context(|| {
                format!("{key}: principal={principal:?} must have the form kafka/HOST@REALM")
            })?,
        ),
    };
    let realm = defaults.realm.or_else(|| match &service {
        ServicePrincipal::Exact(name) => Some(name.realm.clone()),
        ServicePrincipal::AnyHost(_) => None,
    });
    let rules_key = node_keys::SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES.name;
    let rules = reader.list_or_default(rules_key)?;
    ensure!(
        realm.is_some() || !rules.iter().any(|rule| rule == "DEFAULT"),
        "the rule DEFAULT of {rules_key} needs a default realm: set default_realm in krb5.conf, or a principal in {key}"
    );
    Ok(KerberosSettings {
        keytab: keytab.into(),
        service,
        rules: LocalNameRules::parse(rules, realm).with_context(|| reader.called(rules_key))?,
        clock_skew: defaults.clock_skew.unwrap_or(DEFAULT_CLOCK_SKEW),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::reader::tests::properties;

    fn read(options: &str, settings: &[(&str, &str)], krb5_conf: &str) -> anyhow::Result<KerberosSettings> {
        let module = format!("com.sun.security.auth.module.Krb5LoginModule required {options};");
        let login = ("listener.name.out.gssapi.sasl.jaas.config", module.as_str());
        let properties = properties(&[settings, &[login]].concat());
        kerberos(
            &ConfigReader::new(&properties).of_listener("OUT"),
            KerberosDefaults::parse(krb5_conf),
        )
    }

    #[test]
    fn the_default_realm_comes_from_krb5_conf_or_the_principal() {
        let options = r#"useKeyTab=true keyTab="file:/k" principal="kafka/h@OWN""#;
        let file = "[realms]\ndefault_realm = NO\n[libdefaults]\n# default_realm = NO\n default_realm = SITE\nclockskew=60";
        for (krb5_conf, realm, other, skew) in [("", "OWN", "SITE", 300), (file, "SITE", "OWN", 60)] {
            let settings = read(options, &[], krb5_conf).expect("valid");
            let user = |realm| settings.rules.local_name(&KerberosName::parse("a", Some(realm))?);
            assert_eq!((user(realm).as_deref(), user(other)), (Some("a"), None));
            assert_eq!(
                (settings.keytab.to_str(), settings.clock_skew.as_secs()),
                (Some("/k"), skew)
            );
        }
    }

    #[test]
    fn incomplete_settings_name_what_is_missing() {
        let name = ("sasl.kerberos.service.name", "kafka");
        let rules = ("sasl.kerberos.principal.to.local.rules", "RULE:x");
        for (options, settings, expected) in [
            (r#"principal="k/h@R""#, vec![], "no keyTab"),
            ("keyTab=k", vec![], "no principal"),
            (r#"keyTab=k principal="k/h""#, vec![], "HOST@REALM"),
            ("keyTab=k serviceName=other", vec![name], "remove one"),
            (r#"keyTab=k principal="*""#, vec![name], "default realm"),
            ("keyTab=k", vec![name, rules], "invalid rule"),
        ] {
            let error = format!("{:#}", read(options, &settings, "").expect_err(expected));
            assert!(error.contains(expected), "{error}");
        }
    }
}
