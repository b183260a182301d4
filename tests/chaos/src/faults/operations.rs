//! Operations that move replicas or replace nodes, with a fault in the middle. Each must still complete.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use super::{Injector, node, voters::replace_controller, wait};
use crate::{
    cluster::Cluster,
    schedule::{Fault, Operation, Victim},
};

const COPY_RATE: &str = "ottla.replica.recovery.max.bytes.per.second";
/// A copy rate below the produce rate, so that replica moves stay in progress while it is set.
const CRAWL: u64 = 20_000;
/// The timeout for all replicas to move off a broker after the fault.
const EMPTIED: Duration = Duration::from_secs(120);

impl Injector<'_> {
    pub(super) fn amid(
        &mut self,
        cluster: &mut Cluster,
        operation: &Operation,
        after_ms: u64,
        fault: &Fault,
    ) -> anyhow::Result<()> {
        let leaving = match operation {
            Operation::LoseBroker(victim) | Operation::Drain(victim) => Some(self.broker(cluster, *victim)),
            Operation::Reassign(_) | Operation::ReplaceController(_) => None,
        };
        let (view, tool) = (self.view, cluster.tool());
        tool.insist(&[
            "configs",
            "alter",
            "--cluster",
            "--set",
            &format!("{COPY_RATE}={CRAWL}"),
        ])?;
        let mut strike = |cluster: &mut Cluster| {
            wait(after_ms);
            self.inject(cluster, fault)?;
            tool.insist(&["configs", "alter", "--cluster", "--delete", COPY_RATE])
        };
        let broker = || leaving.context("a broker leaves");
        match operation {
            Operation::LoseBroker(_) => {
                let broker = broker()?;
                cluster.broker(broker).lose()?;
                // No command is needed, because the balancer rebuilds the replicas.
                let healed = strike(cluster).and_then(|()| view.wait_emptied(broker, EMPTIED));
                let forgotten =
                    healed.and_then(|()| tool.insist(&["brokers", "decommission", &broker.to_string()]));
                cluster.broker(broker).replace()?;
                // If the next fault lost the replacement before it has registered, there would be nothing to decommission.
                let deadline = Instant::now() + EMPTIED;
                while !cluster.broker(broker).is_ready() {
                    ensure!(
                        Instant::now() < deadline,
                        "the replacement of broker {broker} did not become ready"
                    );
                    wait(50);
                }
                forgotten
            }
            Operation::Drain(_) => {
                let broker = broker()?;
                tool.insist(&["brokers", "drain", &broker.to_string()])?;
                strike(cluster)?;
                view.wait_emptied(broker, EMPTIED)?;
                tool.insist(&["brokers", "resume", &broker.to_string()])
            }
            Operation::Reassign(plan) => {
                for (partition, replicas) in plan.iter().enumerate() {
                    let to: Vec<_> = replicas.iter().map(u32::to_string).collect();
                    let (topic, partition) = (view.first_topic(), partition.to_string());
                    let which = [
                        "partitions",
                        "reassign",
                        "--topic",
                        topic,
                        "--partition",
                        &partition,
                    ];
                    tool.insist(&[&which[..], &["--to", &to.join(",")]].concat())?;
                }
                strike(cluster)
            }
            Operation::ReplaceController(controller) => replace_controller(cluster, *controller, strike),
        }
    }

    /// Resolves a victim to a broker. Falls back to broker 1 if the partition has no leader.
    fn broker(&self, cluster: &mut Cluster, victim: Victim) -> u32 {
        let found = self.resolve(cluster, [&victim]).pop_first();
        found.map_or(1, |victim| node(cluster, victim).id)
    }
}
