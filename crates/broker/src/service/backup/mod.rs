//! The parts of the backup that need the whole cluster: its consistent cuts, the group offsets and the schema registry.

mod cut;
mod groups;
mod lost_schemas;
pub(super) mod schemas;

use std::sync::Arc;
use std::time::Duration;

use metadata::configs::{BrokerTierSettings, SCHEMAS_TOPIC};
use protocol::{PartitionIndex, TopicPartition};
use tokio::time::{Instant, sleep};

pub use self::cut::run_phase;
pub use self::groups::back_up_groups;
use crate::context::BrokerContext;

/// How often the broker checks whether a backup is due. A new schema must reach the store before the records that use it.
const POLL: Duration = Duration::from_millis(200);

/// Takes a cut once per renewal interval on the housekeeper, and backs up every change to `_schemas` on its leader.
pub async fn back_up(broker: Arc<BrokerContext>) {
    let (backups, mut last_round, mut last_schemas) = (broker.tiering.backups(), None::<Instant>, None);
    let compared = &broker.schema_writer.compared;
    loop {
        sleep(POLL).await;
        let image = broker.images.current();
        let led = image.topic(SCHEMAS_TOPIC).and_then(|topic| {
            let partition = broker
                .replicas
                .partition(TopicPartition::new(topic.id, PartitionIndex(0)));
            let view = partition.ok()?.leader_log()?;
            Some(((topic.id, view.leader_epoch), view.high_watermark))
        });
        if let Some((term, _)) = led.filter(|(term, _)| *compared.borrow() != Some(*term)) {
            match schemas::catch_up(&broker).await {
                Ok(()) => {
                    compared.send_replace(Some(term));
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot compare the schemas with their backup; will retry");
                }
            }
        }
        if !backups.is_writable() {
            continue;
        }
        // After a failure, the housekeeper's next round writes them.
        if std::mem::replace(&mut last_schemas, led) != led
            && led.is_some()
            && let Err(error) = schemas::back_up(&broker).await
        {
            tracing::warn!(
                error = format!("{error:#}"),
                "cannot back up the schemas; will retry"
            );
        }
        let interval = BrokerTierSettings::resolve(&image, &broker.config.node_defaults).renewal_interval();
        if !broker.tiering.is_housekeeper(&image) {
            backups.note_cut_failure(None);
        } else if last_round.is_none_or(|began| began.elapsed() >= interval) {
            last_round = Some(Instant::now());
            if let Err(error) = back_up_now(&broker).await {
                tracing::debug!(
                    error = format!("{error:#}"),
                    "cannot take a cut for the backup; will retry"
                );
                backups.note_cut_failure(Some(format!("{error:#}")));
            }
        }
    }
}

/// Writes a cut, after the schemas that its records may use.
pub(super) async fn back_up_now(broker: &Arc<BrokerContext>) -> anyhow::Result<()> {
    let backups = broker.tiering.backups();
    let cut = cut::take(broker).await;
    schemas::back_up(broker).await?;
    Ok(backups.write_cut(cut?).await?)
}
