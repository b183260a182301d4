# Settings of the chart, with their defaults.

# Required, and never changed. `ottla random-cluster-id` makes one.
clusterId: ""

image:
  # No image is published: build one with deploy/build-image.sh and push it to your registry.
  repository: localhost/ottla
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

clusterDomain: cluster.local

# Keys of docs/configuration.md for all nodes. A change restarts them one by one.
config:
  default.replication.factor: 3

controllers:
  # Fixed at the installation. Their node ids begin at 1001.
  count: 3
  # Instead of image.tag, to upgrade the controllers first.
  imageTag: ""
  config: {}
  storage:
    size: 5Gi
    className: ""
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []

brokers:
  # Their node ids begin at 1. Drain the last ones before you lower it.
  count: 3
  # Required: HOST:PORT at which clients reach each broker's own Service. {id} stands for the node id, as in
  # kafka-{id}.example.com:9094 or nodes.example.com:3100{id}.
  advertisedAddress: ""
  # One for each broker, on the port of advertisedAddress. With NodePort that is the node port too.
  service:
    type: ClusterIP
    # {id} in a value stands for the node id.
    annotations: {}
  # The pod's grace period is the sum of both and 15 s for closing the logs.
  shutdown:
    # While a partition would be below min.insync.replicas without the broker.
    minIsrWaitSeconds: 75
    # For its leaderships to move.
    timeoutSeconds: 30
  imageTag: ""
  config: {}
  storage:
    size: 100Gi
    className: ""
  resources:
    requests: {cpu: 500m, memory: 1Gi}
  # An existing service account and labels, for a workload identity that reaches the object store.
  serviceAccountName: ""
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []

# For all nodes: certificates and passwords from Secrets. Values of variables may use $(OTTLA_NODE_ID).
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Runs `ottla doctor` before each upgrade, and stops the upgrade of a cluster that is not well.
doctor:
  enabled: true
  # Where the listener CLUSTER is secured: a Secret with client.properties, mounted at /etc/ottla/client.
  clientSecret: ""

# Keeps other pods from the internal port, which without certificates trusts whoever reaches it.
networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach it too. Prometheus has to.
  internalFrom: []

# For the Prometheus Operator. It scrapes the internal ports as User:ANONYMOUS. With an authorizer, set
# ottla.metrics.names.public=true on the brokers, or the series that name topics and groups are omitted.
podMonitor:
  enabled: false
  labels: {}
