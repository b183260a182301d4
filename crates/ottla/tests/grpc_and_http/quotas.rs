//! Byte-rate quotas also apply over gRPC.

use std::time::Duration;

use protocol::grpc::v1::{AlterQuotasRequest, FetchRequest, ProduceRequest, QuotaEntity};
use tonic::Code;

use super::cluster::{Cluster, from_earliest, kafka_code, next, read_out, run, to, value};

const RATES: [&str; 2] = ["producer_byte_rate", "consumer_byte_rate"];

async fn alter(cluster: &Cluster, request: AlterQuotasRequest) {
    let entity = Some(QuotaEntity {
        user: Some("ANONYMOUS".to_owned()),
        ..QuotaEntity::default()
    });
    let request = AlterQuotasRequest { entity, ..request };
    let altered = cluster.admin(1).alter_quotas(request).await.unwrap();
    assert_eq!(altered.into_inner().error.unwrap_or_default().code, 0);
}

#[test]
fn a_client_over_its_quota_waits_until_the_quota_is_removed() {
    let cluster = Cluster::start();
    run(async {
        cluster.topic("rated", &[&[1]], &[]).await;
        let mut records = cluster.records(1);
        let record = || to("rated", vec![value("more than a byte a second")]);
        records.produce(record()).await.unwrap();
        let tiny = AlterQuotasRequest {
            set: RATES.map(|key| (key.to_owned(), 1.0)).into(),
            ..AlterQuotasRequest::default()
        };
        alter(&cluster, tiny).await;

        records.produce(record()).await.expect("nothing was used so far");
        let over_quota = ProduceRequest {
            timeout_ms: Some(200),
            ..record()
        };
        let refused = records.produce(over_quota).await.expect_err("over the quota");
        assert_eq!(
            (refused.code(), kafka_code(&refused)),
            (Code::ResourceExhausted, 89)
        );

        let everything = || FetchRequest {
            stop_at_end: true,
            ..from_earliest("rated")
        };
        let first = records.fetch(everything()).await.unwrap().into_inner();
        assert_eq!(
            read_out(first).await[&0].len(),
            2,
            "what was refused is not there"
        );
        let mut second = records.fetch(everything()).await.unwrap().into_inner();
        let waited = tokio::time::timeout(Duration::from_millis(200), next(&mut second)).await;
        assert!(waited.is_err(), "{waited:?}");

        let lifted = AlterQuotasRequest {
            remove: RATES.map(str::to_owned).into(),
            ..AlterQuotasRequest::default()
        };
        alter(&cluster, lifted).await;
        assert_eq!(read_out(second).await[&0].len(), 2);
        records.produce(record()).await.unwrap();
    });
}
