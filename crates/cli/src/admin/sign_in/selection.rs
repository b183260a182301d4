//! Decides whether a command uses a stored login, and adds that login to the command's client properties.

use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::sync::Once;
use std::thread;

use anyhow::{Context, ensure};
use properties::address::parse_address;
use properties::client_file::{
    ClientProperties, bootstrap_servers, read_client_properties, security_protocol,
};
use serde::{Deserialize, Serialize};

use super::discovery::oidc_settings;
use super::store::{LoginRecord, LoginStore, StoredLogin};
use crate::admin::{ClientConfig, ConnectionArgs, block_on};
use crate::printable::eprint_line;

/// The context of an error that kept a broker from saying which cluster it belongs to.
#[derive(Debug, thiserror::Error)]
#[error("cannot check that the stored login is for this cluster")]
struct UnidentifiedCluster;

/// How a command reaches its cluster.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ClusterAddress {
    servers: BTreeSet<String>,
    tls: bool,
}

impl ClusterAddress {
    pub(super) fn of(target: &ConnectionArgs, properties: &ClientProperties) -> anyhow::Result<Self> {
        let configured = properties.get("bootstrap.servers").map(String::as_str);
        let list = bootstrap_servers(target.bootstrap_server.as_deref(), configured);
        Self::parse(&list, security_protocol(properties)?.has_tls())
    }

    fn parse(list: &str, tls: bool) -> anyhow::Result<Self> {
        let mut servers = BTreeSet::new();
        for entry in list.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let address = parse_address(entry).context("--bootstrap-server")?;
            servers.insert(address.to_string().to_ascii_lowercase());
        }
        ensure!(
            !servers.is_empty(),
            "--bootstrap-server names no broker: expected host:port"
        );
        Ok(Self { servers, tls })
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &String> {
        self.servers.iter()
    }

    /// The addresses in alphabetical order, separated by commas.
    pub(super) fn servers(&self) -> String {
        self.servers
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Whether a token for this cluster may be sent to every address of `command`.
    pub(super) fn covers(&self, command: &Self) -> bool {
        self.tls == command.tls && command.servers.is_subset(&self.servers)
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        !self.servers.is_disjoint(&other.servers)
    }
}

/// Whether the properties configure a login, which takes precedence over a stored one.
pub(super) fn has_other_login(properties: &ClientProperties) -> bool {
    let value = |key: &str| {
        properties
            .get(key)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    };
    match value("sasl.mechanism") {
        Some("OAUTHBEARER") => value("sasl.oauthbearer.token.endpoint.url").is_some(),
        Some(_) => true,
        None => value("sasl.jaas.config").is_some(),
    }
}

/// The properties for the same connection without a login.
pub(in crate::admin) fn without_sasl(mut properties: ClientProperties) -> anyhow::Result<ClientProperties> {
    let has_tls = security_protocol(&properties)?.has_tls();
    let protocol = if has_tls { "SSL" } else { "PLAINTEXT" };
    properties.insert("security.protocol".to_owned(), protocol.to_owned());
    Ok(properties)
}

impl ConnectionArgs {
    /// The properties in the `--command-config` file.
    pub(crate) fn file_properties(&self) -> anyhow::Result<ClientProperties> {
        let properties = self.command_config.as_deref().map(read_client_properties);
        Ok(properties.transpose()?.unwrap_or_default())
    }

    /// The properties in the `--command-config` file, and those of the stored login if one applies.
    pub(crate) fn client_properties(&self) -> anyhow::Result<ClientProperties> {
        let mut properties = self.file_properties()?;
        // The client reports invalid settings itself.
        if !has_other_login(&properties)
            && let Ok(cluster) = ClusterAddress::of(self, &properties)
            && let Ok(store) = LoginStore::of_user()
            && let Some((login, record)) = store.find(&cluster)
            && self.reaches_cluster_of(&record, &cluster, &properties)?
        {
            // A renewal at this point does not count against the timeout of a call.
            login.access_token()?;
            let protocol = if cluster.tls { "SASL_SSL" } else { "SASL_PLAINTEXT" };
            properties.insert("security.protocol".to_owned(), protocol.to_owned());
            properties.insert("sasl.mechanism".to_owned(), "OAUTHBEARER".to_owned());
            properties.insert(StoredLogin::PROPERTY.to_owned(), login.property_value());
        }
        Ok(properties)
    }

    /// Like [`Self::client_config`], but without the stored login while no broker responds. It is for the commands that
    /// diagnose such a cluster, or wait for it.
    pub(crate) fn client_config_during_outage(&self) -> anyhow::Result<ClientConfig> {
        match self.client_config() {
            Err(error) if error.is::<UnidentifiedCluster>() => {
                ClientConfig::of(&without_sasl(self.file_properties()?)?)
            }
            result => result,
        }
    }

    /// Whether the addresses still lead to the cluster of this login. A forwarded port often leads to another one by now.
    fn reaches_cluster_of(
        &self,
        record: &LoginRecord,
        cluster: &ClusterAddress,
        properties: &ClientProperties,
    ) -> anyhow::Result<bool> {
        let config = ClientConfig::of(&without_sasl(properties.clone())?)?;
        // The caller may be inside a runtime, whose thread cannot start another one.
        let asked = thread::scope(|scope| {
            scope
                .spawn(|| block_on(oidc_settings(self, cluster, &config)))
                .join()
        });
        let oidc = asked
            .unwrap_or_else(|panic| resume_unwind(panic))?
            .context(UnidentifiedCluster)?;
        let is_same = oidc.is_some_and(|oidc| record.client.is_for(&oidc, &record.tokens));
        if !is_same {
            static NOTICE: Once = Once::new();
            NOTICE.call_once(|| {
                eprint_line!(
                    "ottla: the stored login is not used, because it is for another cluster than the one that is now at {}: \
                     run `ottla login` or `ottla logout`",
                    cluster.servers()
                );
            });
        }
        Ok(is_same)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_goes_only_to_the_addresses_of_its_login_and_keeps_tls() {
        let login = ClusterAddress::parse("a:1,b:1", true).expect("valid");
        for (list, tls, expected) in [
            ("B:1, a:1", true, true),
            ("b:1", true, true),
            ("a:1,c:1", true, false),
            ("a:2", true, false),
            ("a:1", false, false),
        ] {
            let command = ClusterAddress::parse(list, tls).expect("valid");
            assert_eq!(login.covers(&command), expected, "{command:?}");
        }
    }
}
