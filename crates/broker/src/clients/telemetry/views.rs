//! Renders clients' metrics for `/metrics` and for the admin API.
//!
//! A client's metric names become label values, and its attribute keys get a prefix. A client therefore cannot create
//! a metric family, imitate one of the broker's, or override a label.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Instant;

use protocol::BrokerId;
use protocol::grpc::v1::{ClientMetricValue, ClientMetricsInstance};
use server::http::{BoundedSeries, MetricFamily, RenderedSeries, SeriesBudget, label_value};

use super::base64_id;
use super::otlp::Attributes;
use super::registry::ClientReport;
use crate::metric_names::{CLIENT_INFO, CLIENT_METRIC_TOTAL, CLIENT_METRIC_VALUE};

/// The metric families in Prometheus' text format. If they do not all fit, the clients with the fewest series are shown.
pub(super) fn prometheus(mut reports: Vec<Arc<ClientReport>>, budget: SeriesBudget) -> RenderedSeries {
    let info = MetricFamily::gauge(CLIENT_INFO, "A client that pushes metrics to this broker");
    let gauges = MetricFamily::gauge(CLIENT_METRIC_VALUE, "A gauge that a client pushed");
    let counters = MetricFamily::counter(CLIENT_METRIC_TOTAL, "A counter that a client pushed");
    let mut page = BoundedSeries::new(budget);
    reports.sort_by_key(|report| report.metrics.series.len());
    for report in reports {
        let client = &report.client;
        let labels = format!(
            "client_id=\"{}\",client_instance_id=\"{}\"",
            label_value(&client.client_id),
            base64_id(client.instance_id)
        );
        let identity = format!(
            "{{{labels},principal=\"{}\",software_name=\"{}\",software_version=\"{}\"{}}}",
            label_value(&client.principal),
            label_value(&client.software.name),
            label_value(&client.software.version),
            attribute_labels(&report.metrics.attributes)
        );
        page.add(info, identity, 1);
        for series in &report.metrics.series {
            let (name, attributes) = (label_value(&series.name), attribute_labels(&series.attributes));
            page.add(
                if series.is_counter { counters } else { gauges },
                format_args!("{{{labels},metric=\"{name}\"{attributes}}}"),
                // `Debug` writes very large and very small numbers with an exponent.
                format_args!("{:?}", series.value),
            );
        }
    }
    page.finish()
}

fn attribute_labels(attributes: &Attributes) -> String {
    let mut labels = String::new();
    for (key, value) in attributes {
        let _ = write!(labels, ",attr_{key}=\"{}\"", label_value(value));
    }
    labels
}

/// Describes a client, with its metrics if `with_values` is set.
pub(super) fn describe(
    report: &ClientReport,
    broker: BrokerId,
    with_values: bool,
    now: Instant,
) -> ClientMetricsInstance {
    let (client, metrics) = (&report.client, &report.metrics);
    let pairs = |attributes: &Attributes| {
        attributes
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect()
    };
    let values = metrics
        .series
        .iter()
        .filter(|_| with_values)
        .map(|series| ClientMetricValue {
            name: series.name.clone(),
            attributes: pairs(&series.attributes),
            value: series.value,
            counter: series.is_counter,
        });
    ClientMetricsInstance {
        broker_id: broker.get(),
        client_instance_id: base64_id(client.instance_id),
        client_id: client.client_id.clone(),
        principal: client.principal.clone(),
        address: client.address.to_string(),
        software_name: client.software.name.clone(),
        software_version: client.software.version.clone(),
        attributes: pairs(&metrics.attributes),
        age_ms: now.saturating_duration_since(report.received).as_millis() as u32,
        interval_ms: report.interval.as_millis() as u32,
        terminated: report.is_terminated,
        series: metrics.series.len() as u32,
        dropped: metrics.dropped as u32,
        values: values.collect(),
    }
}
