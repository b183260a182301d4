//! Keeps a connection to one broker, and fails over to another if it breaks.

use std::collections::BTreeSet;

use futures::future::select_ok;
use protocol::grpc::v1::{DescribeListenerRequest, DescribeListenerResponse};

use crate::admin::bootstrap::{call, connect};
use crate::admin::{AuthenticatedAdminClient, ClientConfig};

#[derive(Clone)]
pub(super) struct BrokerConnection {
    pub(super) address: String,
    pub(super) client: AuthenticatedAdminClient,
}

/// The broker addresses that `top` can connect to.
pub(super) struct BrokerAddressesToTry {
    config: ClientConfig,
    /// The bootstrap servers. The list is never empty.
    bootstrap: Vec<String>,
    /// The cluster id and the brokers' addresses, as a broker last reported them.
    listener: Option<DescribeListenerResponse>,
    current: Option<BrokerConnection>,
}

/// A working connection, with its listener's description.
type ConnectionWithListenerInfo = (BrokerConnection, DescribeListenerResponse);

/// The delay before using a broker that has lost contact with the controllers, so that other brokers can respond first.
const STALE_BROKER_DELAY: std::time::Duration = std::time::Duration::from_millis(500);

fn is_stale((_, listener): &ConnectionWithListenerInfo) -> bool {
    listener.stale_metadata
}

impl BrokerAddressesToTry {
    pub(super) fn new(config: ClientConfig, bootstrap: Vec<String>) -> Self {
        Self {
            config,
            bootstrap,
            listener: None,
            current: None,
        }
    }

    /// Returns the last connection if it still works, or else connects to the first broker that responds.
    pub(super) async fn connection(&mut self) -> Result<BrokerConnection, String> {
        let kept = match self.current.take() {
            Some(current) => self.verify(current).await.ok().filter(|kept| !is_stale(kept)),
            None => None,
        };
        let (connection, listener) = match kept {
            Some(kept) => kept,
            None => self.connect_to_any().await?,
        };
        self.listener = Some(listener);
        Ok(self.current.insert(connection).clone())
    }

    async fn connect_to_any(&self) -> Result<ConnectionWithListenerInfo, String> {
        let brokers = self.listener.iter().flat_map(|listener| &listener.brokers);
        let advertised = brokers.filter_map(|broker| broker.address.as_ref());
        let addresses: BTreeSet<&String> = advertised.chain(&self.bootstrap).collect();
        let attempts = addresses
            .into_iter()
            .map(|address| Box::pin(self.connect_to(address)));
        select_ok(attempts).await.map(|(verified, _)| verified)
    }

    async fn connect_to(&self, address: &str) -> Result<ConnectionWithListenerInfo, String> {
        let verified = match connect(&self.config, address).await {
            Ok(client) => {
                self.verify(BrokerConnection {
                    address: address.to_owned(),
                    client,
                })
                .await
            }
            Err(failure) => Err(failure.to_string()),
        };
        if verified.as_ref().is_ok_and(is_stale) {
            tokio::time::sleep(STALE_BROKER_DELAY).await;
        }
        verified.map_err(|why| format!("cannot use {address}: {why}"))
    }

    async fn verify(&self, mut connection: BrokerConnection) -> Result<ConnectionWithListenerInfo, String> {
        let described = call(connection.client.describe_listener(DescribeListenerRequest {})).await;
        let listener = described.map_err(|error| error.to_string())?;
        match &self.listener {
            _ if listener.cluster_id.is_empty() => {
                Err("the broker has not reached a controller yet".to_owned())
            }
            Some(known) if known.cluster_id != listener.cluster_id => {
                Err("the broker belongs to another cluster".to_owned())
            }
            _ => Ok((connection, listener)),
        }
    }
}
