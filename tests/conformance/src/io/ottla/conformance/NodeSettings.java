package io.ottla.conformance;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.Endpoint;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.ServerSocketFactory;
import scala.jdk.javaapi.CollectionConverters;

/** A test's server properties, with real ports and the few changes that README.md lists. */
final class NodeSettings {
    static final String ADAPTER_USER = "adapter";
    private static final String ADAPTER_LISTENER = "ADAPTER";
    private static final String PRINCIPAL_BUILDER = "principal.builder.class";
    /** The users that a principal builder returns only after the nodes have started. */
    private static final List<String> LATER_USERS = List.of("ThrottledPrincipal", "UnboundedPrincipal");
    private static final AtomicInteger PORTS_TAKEN = new AtomicInteger();

    final Properties properties = new Properties();
    final Map<String, Integer> ports = new HashMap<>();
    final List<LoginRelay.Route> relays = new ArrayList<>();
    /** Where the adapter sends its own requests. */
    int adapterPort;

    private final List<AutoCloseable> reservations = new ArrayList<>();
    private final List<String> listeners = new ArrayList<>();
    private final Map<String, String> protocols = new HashMap<>();

    NodeSettings(KafkaConfig config, String clusterId, boolean isBroker, ServerSocketFactory sockets) throws IOException {
        try (var defaults = NodeSettings.class.getResourceAsStream("/node-defaults.properties")) {
            properties.load(defaults);
        }
        config.originals().forEach((key, value) -> {
            if (value != null) {
                properties.put(key, text(value));
            }
        });
        config.effectiveListenerSecurityProtocolMap().forEach((name, protocol) -> protocols.put(name.value(), protocol.name));
        Optional.ofNullable(System.getProperty("java.security.auth.login.config"))
                .ifPresent(file -> properties.put("ottla.sasl.jaas.file", file));
        if (config.getBoolean("remote.log.storage.system.enable")) {
            properties.put("ottla.tier.url", Files.createDirectories(Path.of("tier-" + clusterId).toAbsolutePath()).toString());
        }

        List<Endpoint> endpoints = CollectionConverters.asJava(config.listeners());
        boolean usesRelays = properties.containsKey(PRINCIPAL_BUILDER)
                && endpoints.stream().allMatch(endpoint -> endpoint.securityProtocol() == SecurityProtocol.PLAINTEXT);
        for (Endpoint endpoint : endpoints) {
            String name = endpoint.listener();
            int port = takePort(sockets, name, endpoint.port());
            ports.put(name, port);
            boolean servesClients = !config.controllerListenerNames().contains(name);
            if (usesRelays && servesClients) {
                relays.add(new LoginRelay.Route(port, addPlainListener(name, userOf(config, name)), () -> userOf(config, name)));
                continue;
            }
            listeners.add(address(endpoint));
            if (adapterPort == 0 && servesClients == isBroker && endpoint.securityProtocol() == SecurityProtocol.PLAINTEXT) {
                adapterPort = port;
            }
        }
        if (usesRelays) {
            properties.remove(PRINCIPAL_BUILDER);
        }
        if (hasAuthorizer()) {
            append("super.users", ";", "User:" + ADAPTER_USER);
        }
        if (isBroker) {
            properties.put("advertised.listeners",
                    text(CollectionConverters.asJava(config.effectiveAdvertisedBrokerListeners()).stream().map(this::address).toList()));
            // A relay does not carry gRPC, and Ottla's nodes log in to each other only with PLAIN or SCRAM.
            boolean needsReplicationListener = usesRelays || config.interBrokerSecurityProtocol().name.startsWith("SASL")
                    && List.of("GSSAPI", "OAUTHBEARER").contains(config.saslMechanismInterBrokerProtocol());
            if (needsReplicationListener || hasAuthorizer() || adapterPort == 0) {
                addAdapterListener(needsReplicationListener);
            }
        }
        properties.put("listeners", text(listeners));
    }

    boolean hasAuthorizer() { return !properties.getProperty("authorizer.class.name", "").isEmpty(); }

    boolean adapterLogsIn() { return protocols.containsKey(ADAPTER_LISTENER); }

    private void addAdapterListener(boolean isForReplication) throws IOException {
        adapterPort = addPlainListener(ADAPTER_LISTENER, ADAPTER_USER);
        append("advertised.listeners", ",", ADAPTER_LISTENER + "://localhost:" + adapterPort);
        properties.put("listener.security.protocol.map",
                text(protocols.entrySet().stream().map(entry -> entry.getKey() + ":" + entry.getValue()).toList()));
        if (isForReplication) {
            properties.remove("security.inter.broker.protocol");
            properties.put("inter.broker.listener.name", ADAPTER_LISTENER);
            properties.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
        }
    }

    private int addPlainListener(String name, String user) throws IOException {
        int port = takePort(ServerSocketFactory.INSTANCE, name, 0);
        listeners.add(name + "://localhost:" + port);
        protocols.put(name, "SASL_PLAINTEXT");
        String prefix = "listener.name." + name.toLowerCase(Locale.ROOT);
        properties.put(prefix + ".sasl.enabled.mechanisms", "PLAIN");
        properties.put(prefix + ".plain.sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required "
                + LATER_USERS.stream().map(later -> "user_%s=\"%s\" ".formatted(later, Connection.PASSWORD)).collect(Collectors.joining())
                + "username=\"%1$s\" password=\"%2$s\" user_%1$s=\"%2$s\";".formatted(user, Connection.PASSWORD));
        return port;
    }

    private static String userOf(KafkaConfig config, String listener) {
        var builder = (KafkaPrincipalBuilder) Utils.newInstance(config.getClass(PRINCIPAL_BUILDER));
        KafkaPrincipal principal = builder.build(new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), listener));
        return principal.getName();
    }

    /** A harness may have bound a port for the listener already, and then the factory returns that socket. */
    private int takePort(ServerSocketFactory sockets, String listener, int port) throws IOException {
        // These ports are free in the worker's network namespace, and no outgoing connection takes one while a node is down.
        int wanted = port == 0 ? 10_000 + PORTS_TAKEN.getAndIncrement() % 10_000 : port;
        var channel = sockets.openServerSocket(listener, new InetSocketAddress("localhost", wanted), -1, -1);
        reservations.add(channel);
        return channel.socket().getLocalPort();
    }

    /** Frees the ports for the process to bind them. */
    void releasePorts() { reservations.forEach(channel -> Utils.closeQuietly(channel, "port")); }

    private String address(Endpoint endpoint) {
        int port = endpoint.port() == 0 ? ports.get(endpoint.listener()) : endpoint.port();
        return endpoint.listener() + "://" + (endpoint.host() == null ? "" : endpoint.host()) + ":" + port;
    }

    private void append(String key, String separator, String value) {
        properties.merge(key, value, (first, second) -> first + separator + second);
    }

    private static String text(Object value) {
        if (value instanceof Collection<?> values) {
            return values.stream().map(NodeSettings::text).collect(Collectors.joining(","));
        }
        if (value instanceof Class<?> type) {
            return type.getName();
        }
        return value instanceof Password password ? password.value() : value.toString();
    }
}
