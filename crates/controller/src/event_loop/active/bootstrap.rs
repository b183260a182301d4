//! The bootstrap records that the active controller writes if the metadata log lacks them: the cluster id, the initial
//! feature levels or those of the floor, the first SCRAM users, imported metadata, and the id that identifies the log.

use metadata::{ClusterImage, records};
use protocol::features::SUPPORTED;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{FeatureRecord, MetadataRecord};
use protocol::{ClusterId, LineageId};

use crate::decisions::finalized_level;
use crate::first_credentials::InitialScramCredentials;
use crate::imported_metadata::ImportedMetadata;

/// Returns the bootstrap records that the metadata log lacks. `lineage` is a new random id that identifies the log,
/// used if the log has no such id. `credentials` and `imported` are used
/// only for an empty log, and `imported` brings its own id.
pub(super) fn missing(
    image: &ClusterImage,
    cluster_id: &ClusterId,
    lineage: LineageId,
    credentials: &InitialScramCredentials,
    imported: Option<&ImportedMetadata>,
) -> Vec<MetadataRecord> {
    let fresh = is_fresh(image);
    let imported = imported.filter(|_| fresh);
    let lineage = imported.map_or(lineage, |imported| imported.lineage);
    let lineage = image.lineage.is_none().then_some(lineage);
    let cluster_id = image.cluster_id.as_ref().unwrap_or(cluster_id);
    let name = (image.cluster_id.is_none() || lineage.is_some()).then(|| match lineage {
        Some(lineage) if fresh && imported.is_none() => records::new_cluster_record(cluster_id, lineage),
        _ => records::cluster_record(cluster_id, lineage),
    });
    let levels = SUPPORTED.iter().filter_map(|feature| {
        let level = if fresh { feature.max } else { feature.floor };
        (fresh || finalized_level(image, feature.name) < level).then(|| {
            records::record(Record::Feature(FeatureRecord {
                name: feature.name.to_owned(),
                level: level.into(),
            }))
        })
    });
    let credentials = if fresh { credentials.records() } else { &[] };
    name.into_iter()
        .chain(levels)
        .chain(fresh.then(metadata::undelete::by_default_record))
        .chain(credentials.iter().cloned())
        .chain(
            imported
                .into_iter()
                .flat_map(|imported| imported.records.iter().cloned()),
        )
        .collect()
}

/// Whether the metadata log has no metadata records yet. Only such a log may start at the highest feature levels,
/// because any other cluster may have nodes of the previous release.
pub(crate) fn is_fresh(image: &ClusterImage) -> bool {
    image.cluster_id.is_none()
        && image.features.is_empty()
        && image.brokers.is_empty()
        && image.topics.is_empty()
        && image.configs.is_empty()
}

#[cfg(test)]
mod tests {
    use protocol::features::{METADATA_FLOOR, NEWEST_METADATA_VERSION};
    use security::scram::{ScramCredential, ScramMechanism};

    use super::*;

    fn cluster() -> ClusterId {
        ClusterId::new("founding").expect("valid")
    }

    fn credentials() -> InitialScramCredentials {
        let credential = ScramCredential {
            salt: vec![1],
            stored_key: vec![2; 32],
            server_key: vec![3; 32],
            iterations: 4096,
        };
        InitialScramCredentials::new([("admin", ScramMechanism::Sha256, &credential)])
    }

    fn founded(image: &ClusterImage, lineage: LineageId) -> ClusterImage {
        let records = missing(image, &cluster(), lineage, &credentials(), None);
        image.speculate(&records).expect("fits")
    }

    fn is_complete(image: &ClusterImage) -> bool {
        missing(image, &cluster(), LineageId::random(), &credentials(), None).is_empty()
    }

    #[test]
    fn a_new_log_gets_all_bootstrap_records_at_once() {
        let lineage = LineageId::random();
        let image = founded(&ClusterImage::default(), lineage);
        assert_eq!(image.cluster_id, Some(cluster()));
        assert_eq!(image.lineage.map(|lineage| lineage.id), Some(lineage));
        assert_eq!(image.metadata_version(), NEWEST_METADATA_VERSION);
        assert_eq!(image.scram_credentials.len(), 1);
        assert!(image.rest_proxy_by_default);
        assert!(is_complete(&image));
    }

    #[test]
    fn imported_metadata_is_written_once_with_its_own_lineage_id() {
        let topic = records::topic_record(protocol::TopicId::random(), &"orders".parse().unwrap());
        let imported = ImportedMetadata::new(LineageId::random(), vec![topic]);
        let missing = |image: &ClusterImage| {
            missing(
                image,
                &cluster(),
                LineageId::random(),
                &credentials(),
                Some(&imported),
            )
        };
        let empty = ClusterImage::default();
        let image = empty.speculate(&missing(&empty)).expect("fits");
        assert_eq!(image.lineage_id(), Some(imported.lineage));
        assert!(image.topic("orders").is_some());
        assert!(!image.rest_proxy_by_default);
        assert_eq!(missing(&image), []);
        assert_eq!(missing(&founded(&empty, LineageId::random())), []);
    }

    #[test]
    fn an_older_log_gets_the_floor_and_a_lineage_id_but_no_defaults_of_a_new_cluster() {
        let named = records::cluster_record(&cluster(), None);
        let old = ClusterImage::default().speculate(&[named]).expect("fits");
        let lineage = LineageId::random();
        let image = founded(&old, lineage);
        assert_eq!(image.lineage.map(|lineage| lineage.id), Some(lineage));
        let levels: Vec<_> = image
            .features
            .iter()
            .map(|(name, &level)| (name.as_str(), level))
            .collect();
        assert_eq!(
            levels,
            [
                ("kraft.version", 1),
                ("metadata.version", METADATA_FLOOR),
                ("share.version", 2),
                ("streams.version", 1)
            ]
        );
        assert!(image.scram_credentials.is_empty() && is_complete(&image));
        assert!(!image.rest_proxy_by_default);
    }
}
