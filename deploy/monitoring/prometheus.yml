# Prometheus' configuration for the cluster of docker-compose.yml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [../alerts.yml]

scrape_configs:
  # One job for the whole cluster: rules compare brokers with controllers by it.
  - job_name: ottla
    # With an authorizer, the series that name topics and groups need Describe on the cluster (docs/metrics.md, "Permissions").
    # Give Prometheus a certificate of the cluster's CA and an ACL for its subject:
    #   scheme: https
    #   tls_config: {ca_file: ca.pem, cert_file: prometheus.pem, key_file: prometheus.pem}
    # Or set ottla.metrics.names.public=true on the brokers.
    static_configs:
      - targets: [controller-101:19092, controller-102:19092, controller-103:19092]
      - targets: [broker-1:19092, broker-2:19092, broker-3:19092]
