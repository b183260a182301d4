//! Gives the library the HTTP client of [`transport::http_client`], for the bucket and for the services that issue credentials.

use std::time::Duration;

use futures::future::BoxFuture;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use object_store::{ClientConfigKey, ClientOptions};
use rand::seq::SliceRandom;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use transport::http_client::{CONNECT_TIMEOUT, HttpTrust, ServiceClient};

use super::http_progress;
use super::rate_limit::RateLimitWaiter;

/// Creates the library's HTTP clients.
#[derive(Debug)]
pub(super) struct StoreHttp {
    pub(super) trust: HttpTrust,
    pub(super) rate_limits: RateLimitWaiter,
}

impl HttpConnector for StoreHttp {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // The library changes only these two options, for a cloud's local endpoints: it allows plaintext, and gives up sooner.
        let option = |key| options.get_config_value(&key);
        let allows_plaintext = option(ClientConfigKey::AllowHttp).is_some_and(|value| value == "true");
        let is_local = option(ClientConfigKey::ConnectTimeout).is_some_and(|value| value == "1s");
        let client = ServiceClient::with_options(&self.trust, |builder| {
            builder
                .https_only(!allows_plaintext)
                .dns_resolver(ShuffledAddresses)
                .connect_timeout(if is_local {
                    Duration::from_secs(1)
                } else {
                    CONNECT_TIMEOUT
                })
        });
        let client = client.map_err(|error| object_store::Error::Generic {
            store: "HTTP client",
            source: error.into(),
        })?;
        Ok(self.rate_limits.wrap(HttpClient::new(RoutedClient(client))))
    }
}

/// Spreads the connections over a store's servers.
struct ShuffledAddresses;

impl Resolve for ShuffledAddresses {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let mut addresses: Vec<_> = tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            addresses.shuffle(&mut rand::rng());
            let addresses: Addrs = Box::new(addresses.into_iter());
            Ok(addresses)
        })
    }
}

#[derive(Debug)]
struct RoutedClient(ServiceClient);

impl RoutedClient {
    async fn execute(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let attempt = |client| http_progress::send(client, request.clone());
        let sent = self.0.route(request.uri(), attempt, HttpResponse::status).await;
        sent.map_err(|(last, explained)| HttpError::new(last.kind(), explained))
    }
}

impl HttpService for RoutedClient {
    fn call<'client, 'call>(
        &'client self,
        request: HttpRequest,
    ) -> BoxFuture<'call, Result<HttpResponse, HttpError>>
    where
        'client: 'call,
        Self: 'call,
    {
        Box::pin(self.execute(request))
    }
}
