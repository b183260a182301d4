//! The node keys for listeners, connections and request limits.

use crate::configs::UpdateMode::{ClusterWide, PerBroker, ReadOnly};
use crate::configs::ValidValues::{AtLeast, DefaultOr, NonEmpty, OneOf, OneOfAnyCase};
use crate::configs::key::{NoDefault, NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// The addresses that clients are told to connect to, as `NAME://host:port`. Defaults to `listeners`. A listener
    /// that binds all interfaces advertises the machine's host name, or `localhost` with a warning if that name does
    /// not resolve to the machine.
    ADVERTISED_LISTENERS: NoDefault = list("advertised.listeners");

    /// How long a connection may go without a request before it is closed. -1 disables the timeout.
    CONNECTIONS_MAX_IDLE_MS: i64 = long("connections.max.idle.ms").default("600000").valid(AtLeast(-1));

    /// The name of the listener in `listeners` that is the controller's internal port.
    CONTROLLER_LISTENER_NAMES: String = list("controller.listener.names").default("CONTROLLER");

    /// The maximum size of the records in a Fetch response. A value above 64 MiB applies up to a quarter of `ottla.client.memory.bytes`.
    /// The first batch is returned whatever its size.
    FETCH_MAX_BYTES: usize = int("fetch.max.bytes").default("57671680").valid(AtLeast(1024));

    /// The name of the listener in `listeners` that is the broker's internal port. It also serves clients, subject to
    /// `ottla.inter.broker.listener.clients`. Defaults to the listener named INTERNAL. If there is none, the broker
    /// uses the listener named by `security.inter.broker.protocol`, or the first client port + 10000 on the loopback
    /// interface.
    INTER_BROKER_LISTENER_NAME: NoDefault = string("inter.broker.listener.name");

    /// The security protocol of each listener, as `NAME:PROTOCOL`. The protocols are PLAINTEXT, SSL, SASL_PLAINTEXT and
    /// SASL_SSL.
    LISTENER_SECURITY_PROTOCOL_MAP: NoDefault = list("listener.security.protocol.map");

    /// The addresses that the node listens on, as `NAME://host:port`. An empty host binds all interfaces.
    LISTENERS: String = list("listeners").default("PLAINTEXT://:9092").valid(NonEmpty);

    /// The maximum number of new client connections that a broker accepts per second. Further connections wait to be
    /// accepted.
    MAX_CONNECTION_CREATION_RATE: i32 =
        int("max.connection.creation.rate").default("2147483647").valid(AtLeast(0)).update(PerBroker);

    /// The maximum number of concurrent client connections to a broker.
    MAX_CONNECTIONS: usize = int("max.connections").default("2147483647").valid(AtLeast(0)).update(PerBroker);

    /// The maximum number of concurrent client connections to a broker from one IP address.
    MAX_CONNECTIONS_PER_IP: usize =
        int("max.connections.per.ip").default("2147483647").valid(AtLeast(0)).update(PerBroker);

    /// Other limits for some addresses, as `10.0.0.7:500,[::1]:20`. Host names are not supported. A node's own configuration can only raise
    /// `max.connections.per.ip`. A value that is set at runtime can also lower it.
    MAX_CONNECTIONS_PER_IP_OVERRIDES: String =
        string("max.connections.per.ip.overrides").default("").update(PerBroker);

    /// The maximum number of fetch sessions on a broker. A consumer without a session sends full fetch requests.
    MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS: usize =
        int("max.incremental.fetch.session.cache.slots").default("1000").valid(AtLeast(0));

    /// The maximum number of partitions in one DescribeTopicPartitions response.
    MAX_REQUEST_PARTITION_SIZE_LIMIT: usize =
        int("max.request.partition.size.limit").default("2000").valid(AtLeast(1));

    /// The [memory](memory.md) for which the node sizes its caches and buffers, if that is less than the machine's and
    /// its cgroup's. A value below 512 MiB counts as 512 MiB. -1 means no limit of its own.
    OTTLA_MEMORY_LIMIT_BYTES: i64 =
        long("ottla.memory.limit.bytes").default("-1").valid(DefaultOr(1_000_000, i64::MAX));

    /// The memory limit for client requests that are being received or handled, and for responses that clients have not
    /// read yet. Those under 64 KiB are not counted. Fetch responses shrink as this memory runs low, and large requests
    /// and responses wait when it is exhausted. -1 means 512 MiB or a quarter of the memory available to the process,
    /// whichever is less. A broker with an object store and less than 5 GiB of memory uses less.
    OTTLA_CLIENT_MEMORY_BYTES: i64 =
        long("ottla.client.memory.bytes").default("-1").valid(DefaultOr(16 << 20, i64::MAX));

    /// Whether brokers stop serving Kafka clients, so that they [move to another
    /// cluster](move-running-clients.md). `ottla mirror reverse --move-clients` sets it, and uses the other
    /// values while it runs. A promotion or failover removes it. It can be set only at runtime.
    OTTLA_CLIENTS_TURNED_AWAY: String = string("ottla.clients.turned.away")
        .default("false")
        .valid(OneOfAnyCase(&["false", "true", "new-transactions", "until-promoted"]))
        .update(ClusterWide);

    /// Whether this broker applies connection limits and `connection_creation_rate` quotas that were set at runtime.
    /// Start a broker with `false` if they lock the administrator out.
    OTTLA_DYNAMIC_CONNECTION_LIMITS_ENABLE: bool =
        boolean("ottla.dynamic.connection.limits.enable").default("true");

    /// Whether the inter-broker listener also serves clients and is advertised to them. `true` is Kafka's behaviour.
    /// `auto` serves them unless they could gain access that the other listeners deny them. `true` also applies Kafka's
    /// certificate rules to unencrypted PEM stores.
    OTTLA_INTER_BROKER_LISTENER_CLIENTS: String = string("ottla.inter.broker.listener.clients")
        .default("auto")
        .valid(OneOf(&["auto", "true", "false"]));

    /// The security protocol of the inter-broker listener, if `listener.security.protocol.map` has no entry for it.
    SECURITY_INTER_BROKER_PROTOCOL: String = string("security.inter.broker.protocol")
        .default("PLAINTEXT")
        .valid(OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]));

    /// How many new connections the kernel queues for each listener until they are accepted. A value below 1024 counts as 1024, and Linux
    /// allows at most `net.core.somaxconn`.
    SOCKET_LISTEN_BACKLOG_SIZE: i32 = int("socket.listen.backlog.size").default("50").valid(AtLeast(1));

    /// The maximum size of a request to a broker.
    SOCKET_REQUEST_MAX_BYTES: usize = int("socket.request.max.bytes").default("104857600").valid(AtLeast(1));
}
