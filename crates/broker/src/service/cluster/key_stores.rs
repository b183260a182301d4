//! Reloads a listener's key store and trust store on request. As in Kafka, the request sets their unchanged paths for
//! one broker. Nothing is stored in the metadata.

use std::path::Path;
use std::sync::Arc;

use metadata::configs::list_items;
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AlterConfigsRequest, AlterConfigsResource, AlterConfigsResult, ConfigOp, ConfigResourceType,
};
use security::Secret;
use security::tls::{KeyStore, TlsSettings, TrustStore};
use transport::{ReloadOutcome, ServerTls};

use crate::context::BrokerContext;
use crate::relay::kafka_error;

/// The keys that a reload may name, after `listener.name.NAME.ssl.`.
const STORE_KEYS: [&str; 7] = [
    "key.password",
    "keystore.location",
    "keystore.password",
    "keystore.type",
    "truststore.location",
    "truststore.password",
    "truststore.type",
];

/// Reloads the stores that an authorized `request` names, and removes their keys from it. A resource whose reload
/// fails is removed too, and its result is returned.
pub(super) async fn reload(
    broker: &BrokerContext,
    request: &mut AlterConfigsRequest,
) -> Vec<AlterConfigsResult> {
    let mut failed = Vec::new();
    for mut resource in std::mem::take(&mut request.resources) {
        match reload_resource(broker, &mut resource, request.validate_only).await {
            Ok(()) => request.resources.push(resource),
            Err(why) => failed.push(AlterConfigsResult {
                resource_type: resource.resource_type,
                resource_name: resource.resource_name,
                error: Some(kafka_error(ErrorCode::InvalidRequest, why)),
            }),
        }
    }
    failed
}

async fn reload_resource(
    broker: &BrokerContext,
    resource: &mut AlterConfigsResource,
    validate_only: bool,
) -> Result<(), String> {
    if resource.resource_type != ConfigResourceType::Broker as i32 {
        return Ok(());
    }
    let me = broker.config.node_id;
    let mut stores: Vec<Arc<ServerTls>> = Vec::new();
    for config in &resource.configs {
        let key = &config.key;
        let Some((listener, setting)) = split_key(key) else {
            continue;
        };
        if resource.resource_name != me.to_string() {
            return Err(format!(
                "{key} reloads the files of one broker, and this is broker {me}: send the request to the broker that it names"
            ));
        }
        let tls = listener_tls(broker, listener)
            .ok_or_else(|| format!("{key}: broker {me} has no TLS listener {listener}"))?;
        let value = config.value.as_deref().unwrap_or_default().trim();
        if config.op != ConfigOp::Delete as i32 && !is_unchanged(tls.settings(), setting, value) {
            return Err(format!(
                "{key} differs from the value with which broker {me} started. Replace the file under its current \
                 path and password, or change the node's configuration and restart it"
            ));
        }
        if !stores.iter().any(|other| Arc::ptr_eq(other, &tls)) {
            stores.push(tls);
        }
    }
    resource.configs.retain(|config| split_key(&config.key).is_none());
    for tls in stores {
        let reload = move || {
            // `renew` reports a bad file only once, and the periodic check may have seen it first.
            tls.check_files()?;
            match (!validate_only).then(|| tls.renew()) {
                Some(ReloadOutcome::Refused(error)) => Err(error),
                _ => Ok(()),
            }
        };
        let reloaded = tokio::task::spawn_blocking(reload)
            .await
            .map_err(|error| error.to_string())?;
        reloaded.map_err(|error| format!("the previous stores stay in use: {error}"))?;
    }
    Ok(())
}

/// The listener's name and the entry of [`STORE_KEYS`] in `key`.
fn split_key(key: &str) -> Option<(&str, &str)> {
    let parts = key.strip_prefix("listener.name.")?.rsplit_once(".ssl.");
    parts.filter(|(_, setting)| STORE_KEYS.contains(setting))
}

fn listener_tls(broker: &BrokerContext, listener: &str) -> Option<Arc<ServerTls>> {
    let (config, name) = (&broker.config, listener.to_ascii_uppercase());
    let is_named_by = |key, default| {
        let names = list_items(config.node_defaults.value(key).unwrap_or(default));
        names.iter().any(|other| other.eq_ignore_ascii_case(&name))
    };
    let is_inter_broker = match config.shared_listener.and_then(|_| config.listeners.last()) {
        Some(shared) => shared.name == name,
        None => is_named_by("inter.broker.listener.name", "INTERNAL"),
    };
    if is_inter_broker {
        config.node_security.brokers.tls.clone()
    } else if is_named_by("controller.listener.names", "CONTROLLER") {
        config.node_security.controllers.tls.clone()
    } else {
        broker.diagnostics.client_tls.get(&name).cloned()
    }
}

fn is_unchanged(tls: &TlsSettings, setting: &str, value: &str) -> bool {
    let is = |password: Option<&Secret>| password.map_or("", Secret::expose) == value;
    let passwords = &tls.passwords;
    match setting {
        "keystore.location" => matches!(&tls.keys, KeyStore::File(path) if path == Path::new(value)),
        "truststore.location" => {
            matches!(&tls.trust, Some(TrustStore::File(path)) if path == Path::new(value))
        }
        "keystore.password" => is(passwords.key_store.as_ref()),
        "key.password" => is(passwords.key.as_ref().or(passwords.key_store.as_ref())),
        "truststore.password" => is(passwords.trust_store.as_ref()),
        // A store's type is detected from its content.
        _ => true,
    }
}
