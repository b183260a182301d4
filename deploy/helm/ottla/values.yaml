# Settings of the chart, with their defaults.

# Fixed at the installation, like the next three. Default: a generated id.
clusterId: ""
# Resources are named RELEASE-nameOverride or fullnameOverride. Default: the release's name.
nameOverride: ""
fullnameOverride: ""
# The first controllers.count brokers are the controllers too, and there are no controller pods.
combined: false

# For every resource and pod.
commonLabels: {}

image:
  # No image is published: build one with deploy/build-image.sh and push it to your registry.
  repository: localhost/ottla
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

clusterDomain: cluster.local
# What nodes advertise inside Kubernetes: their own `service`, whose address never changes, or their `pod`.
# `auto` chooses `pod` only if `config` secures the listener CLUSTER, INTERNAL or CONTROLLER.
addressing: auto
# The pause between two restarts of a rolling upgrade. With `pod` addressing, dnsCacheSeconds is added.
minReadySeconds: 10
dnsCacheSeconds: 30

# TLS for clients. Each of the first three values turns it on.
tls:
  # Generates a CA and a certificate.
  enabled: false
  # A cert-manager issuer, as {name, kind}.
  issuerRef: {}
  # A Secret with tls.crt and tls.key.
  existingSecret: ""
  # More names or addresses, and the validity, of a generated or cert-manager certificate.
  extraHosts: []
  days: 825

# SCRAM logins for clients. Each of the first two values turns them on.
sasl:
  # Generates the administrator's password.
  enabled: false
  # A Secret with that password in the key `password`.
  existingSecret: ""
  adminUser: admin

# Denies whatever no ACL allows, except to the administrator.
acls:
  enabled: false

# Protocols whose ports stay open beside the one that tls and sasl select, such as [PLAINTEXT] while clients move.
extraProtocols: []

# Mutual TLS between nodes.
internalTls:
  # none, accept, dial or require, with one upgrade for each step. `auto` is require for a new cluster, and otherwise changes nothing.
  stage: auto
  # A Secret with a CA for this cluster alone: tls.crt, and tls.key in PKCS #8. Default: a generated CA.
  existingSecret: ""

# The lists of an `ottla apply` file. A user's password comes from passwordSecret: {name, key}.
# A user or ACL that you remove from them is revoked. Nothing else is deleted.
provisioning:
  topics: []
  # groups: []
  users: []
  acls: []
  quotas: []

# Reads each node's rack from a label of its Kubernetes node. This creates a ClusterRole that may get nodes.
rack:
  enabled: false
  nodeLabel: topology.kubernetes.io/zone

# The ottla.tier keys of docs/tiered-storage.md.
tieredStorage:
  url: ""
  region: ""
  endpoint: ""
  # A Secret whose key `credentials` has the lines access.key.id= and secret.access.key=, or a JSON key for gs://.
  existingSecret: ""
  # Uses the workload identity of the service account.
  instanceCredentials: false

# For all nodes. Default: the namespace's default account.
serviceAccount:
  create: false
  name: ""
  annotations: {}

# For all pods and containers. Set a field to null to remove it, for example the ids on OpenShift.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise every start visits every segment file.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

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
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  # By default, the pods prefer different hosts and zones.
  affinity: {}
  topologySpreadConstraints: []

brokers:
  # Their node ids begin at 1. Lowering it drains the last ones first.
  count: 3
  # HOST:PORT at which clients reach each broker's own Service. {id} stands for the node id, as in
  # kafka-{id}.example.com:9094 or nodes.example.com:3100{id}. Default: the Service's name inside Kubernetes.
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
  # With a size, such as 4Gi, each broker gets a second volume for its journal. To change it later, see the README.
  journal:
    size: ""
    className: ""
  # A broker sizes its caches for limits.memory, or else for requests.memory. Give a busy one 5Gi or more.
  resources:
    requests: {cpu: 500m, memory: 1Gi}
  # An existing service account and labels, for a workload identity that reaches the object store.
  serviceAccountName: ""
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  # By default, the pods prefer different hosts and zones.
  affinity: {}
  topologySpreadConstraints: []

# For all nodes: certificates and passwords from Secrets. Values of variables may use $(OTTLA_NODE_ID).
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Runs `ottla doctor --before-restart`, and stops an upgrade whose restarts would be unsafe.
doctor:
  enabled: true
  # For hooks, if the brokers have no listener ADMIN and CLUSTER is secured: a Secret with client.properties, mounted at /etc/ottla/client.
  clientSecret: ""

# Keeps other pods from the internal port, which without certificates trusts whoever reaches it.
networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach it too. Prometheus has to.
  internalFrom: []

metrics:
  # Also exports the kafka_* series that existing dashboards and alerts use.
  kafkaNames: false

# For the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}
  # With internalTls.existingSecret: a Secret with ca.crt, and a client's tls.crt and tls.key from that CA.
  tlsSecret: ""
prometheusRule:
  enabled: false
  labels: {}

# Do not set this. Its absence tells the chart that --reuse-values has left out these defaults.
hasDefaults: true
