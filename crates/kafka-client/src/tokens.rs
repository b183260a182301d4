//! Creates, lists, renews and expires delegation tokens (KIP-48).

use bytes::Bytes;
use kafka_protocol::messages::describe_delegation_token_response::DescribedDelegationToken;
use kafka_protocol::messages::{
    ApiKey, CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    ExpireDelegationTokenRequest, RenewDelegationTokenRequest,
};

use super::{ClientError, KafkaClient};

impl KafkaClient {
    /// Creates a token. If a response is lost, an unused token may remain until it expires.
    pub async fn create_token(
        &self,
        request: &CreateDelegationTokenRequest,
    ) -> Result<CreateDelegationTokenResponse, ClientError> {
        let response = self.call_any(request).await?.body;
        ClientError::check(ApiKey::CreateDelegationToken, response.error_code, None)?;
        Ok(response)
    }

    /// Lists the tokens that the principal may describe, with their HMACs.
    pub async fn tokens(&self) -> Result<Vec<DescribedDelegationToken>, ClientError> {
        let request = DescribeDelegationTokenRequest::default().with_owners(None);
        let response = self.retrying(|| self.call_any(&request)).await?.body;
        ClientError::check(ApiKey::DescribeDelegationToken, response.error_code, None)?;
        Ok(response.tokens)
    }

    /// Renews a token for the brokers' default period, and returns its new expiry time.
    pub async fn renew_token(&self, hmac: Bytes) -> Result<i64, ClientError> {
        let request = RenewDelegationTokenRequest::default()
            .with_hmac(hmac)
            .with_renew_period_ms(-1);
        let response = self.call_any(&request).await?.body;
        ClientError::check(ApiKey::RenewDelegationToken, response.error_code, None)?;
        Ok(response.expiry_timestamp_ms)
    }

    /// Expires a token at once.
    pub async fn expire_token(&self, hmac: Bytes) -> Result<(), ClientError> {
        let request = ExpireDelegationTokenRequest::default()
            .with_hmac(hmac)
            .with_expiry_time_period_ms(-1);
        let response = self.call_any(&request).await?.body;
        ClientError::check(ApiKey::ExpireDelegationToken, response.error_code, None)
    }
}
