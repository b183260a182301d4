package io.ottla.conformance;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.metadata.properties.MetaProperties;
import org.apache.kafka.metadata.properties.MetaPropertiesEnsemble;
import org.apache.kafka.server.ServerSocketFactory;

/** One Ottla process. A node with both roles is one process, so stopping either role stops both. */
public final class OttlaNode {
    private static final long START_TIMEOUT_MS = 60_000;
    private static final List<String> JVM_PROPERTIES = List.of("java.security.krb5.conf", "org.apache.kafka.sasl.oauthbearer.allowed.urls");
    private static final List<OttlaNode> RUNNING = new CopyOnWriteArrayList<>();
    private static final Set<String> FORMATTED = ConcurrentHashMap.newKeySet();
    private static final Map<String, Bootstrap> BOOTSTRAPS = new ConcurrentHashMap<>();

    private final KafkaConfig config;
    private final String clusterId;
    private final Optional<Uuid> directoryId;
    private final CompletableFuture<Map<Integer, InetSocketAddress>> voters;
    private final NodeSettings settings;
    private final List<LoginRelay> relays = new ArrayList<>();
    private volatile Process process;

    public OttlaNode(KafkaConfig config, MetaPropertiesEnsemble directories, CompletableFuture<Map<Integer, InetSocketAddress>> voters,
            ServerSocketFactory sockets) {
        // The tests choose request versions by this key, and Ottla has only the versions that Kafka has released.
        Map<String, Object> properties = new HashMap<>(config.originals());
        properties.put("unstable.api.versions.enable", "false");
        this.config = new KafkaConfig(properties, false) {
            @Override
            public Map<String, Object> originals() {
                Map<String, Object> all = super.originals();
                if (isRunning() && isBroker() && all.containsKey("ssl.keystore.location")) {
                    all.putAll(SecurityViews.changedStores(OttlaNode.this));
                }
                return all;
            }
        };
        clusterId = directories.clusterId().orElseThrow();
        directoryId = directories.metadataLogDir().map(directories.logDirProps()::get).flatMap(MetaProperties::directoryId);
        this.voters = voters;
        try {
            settings = new NodeSettings(config, clusterId, isBroker(), sockets);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    public KafkaConfig config() { return config; }

    public String clusterId() { return clusterId; }

    public int port(String listener) { return settings.ports.get(listener); }

    public boolean isRunning() { return process != null && process.isAlive(); }

    public void setBootstrapMetadata(BootstrapMetadata metadata) { BOOTSTRAPS.put(clusterId, new Bootstrap(metadata)); }

    int id() { return config.nodeId(); }

    boolean hasAuthorizer() { return settings.hasAuthorizer(); }

    private boolean isBroker() { return config.getList("process.roles").contains("broker"); }

    public synchronized void start() {
        if (isRunning()) {
            return;
        }
        try {
            Path file = writeProperties();
            format(file);
            settings.releasePorts();
            process = launch(List.of("server", file.toString()));
            for (var route : settings.relays) {
                relays.add(new LoginRelay(route));
            }
            awaitReady();
            RUNNING.add(this);
            if (isBroker()) {
                BOOTSTRAPS.get(clusterId).lowerFeatures(this);
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    public void stop() {
        if (RUNNING.remove(this) && !isRunning()) {
            Worker.reportCrash("Node " + id() + " exited by itself with status " + process.exitValue());
        }
        settings.releasePorts();
        if (process != null) {
            // After the test, a controlled shutdown would only take time.
            if (Harness.isInTest()) {
                process.destroy();
            } else {
                process.destroyForcibly();
            }
            awaitExit();
        }
        relays.forEach(relay -> Utils.closeQuietly(relay, "relay"));
    }

    /** Stops the nodes that a test has left running. */
    static void stopAll() { RUNNING.forEach(OttlaNode::stop); }

    public void awaitExit() {
        while (isRunning()) {
            LockSupport.parkNanos(10_000_000);
        }
    }

    /** This node if it is a running broker, or else any running broker of its cluster. */
    OttlaNode broker() {
        return isBroker() && isRunning() ? this : RUNNING.stream()
                .filter(node -> node.clusterId.equals(clusterId) && node.isBroker() && node.isRunning())
                .findFirst().orElseThrow(() -> new IllegalStateException("No broker is running"));
    }

    /** Sends a request to {@link #broker()} as a super user. */
    <T> T send(ApiMessage request, int version) throws IOException {
        NodeSettings target = broker().settings;
        try (var connection = new Connection(target.adapterPort)) {
            if (target.adapterLogsIn()) {
                connection.logIn(NodeSettings.ADAPTER_USER);
            }
            return connection.send(request, version);
        }
    }

    /** The whole response to an HTTP GET. */
    String get(String path) throws IOException {
        try (var connection = new Connection(settings.adapterPort)) {
            byte[] login = (NodeSettings.ADAPTER_USER + ":" + Connection.PASSWORD).getBytes(StandardCharsets.UTF_8);
            String authorization = settings.adapterLogsIn() ? "Authorization: Basic " + Base64.getEncoder().encodeToString(login) + "\r\n" : "";
            String request = "GET " + path + " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n" + authorization + "\r\n";
            connection.socket.getOutputStream().write(request.getBytes(StandardCharsets.UTF_8));
            return new String(connection.socket.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        }
    }

    private Path writeProperties() throws IOException {
        // The Scala harness writes placeholders into this key, and passes the real addresses separately.
        if (!voters.join().isEmpty()) {
            settings.properties.put("controller.quorum.voters", voters.join().entrySet().stream()
                    .map(voter -> voter.getKey() + "@localhost:" + voter.getValue().getPort()).collect(Collectors.joining(",")));
        }
        Path file = Worker.logFolder().resolve(id() + ".properties");
        try (var output = Files.newOutputStream(file)) {
            settings.properties.store(output, null);
        }
        return file;
    }

    /** Replaces what Kafka's formatter wrote, before a directory's first use. */
    private void format(Path file) throws IOException {
        Set<String> directories = new HashSet<>(isBroker() ? config.logDirs() : List.of());
        directories.add(config.metadataLogDir());
        directories.removeIf(directory -> !FORMATTED.add(clusterId + directory));
        if (directories.isEmpty()) {
            return;
        }
        List<String> arguments = new ArrayList<>(List.of("format", "--ignore-formatted", "--cluster-id=" + clusterId, "--config=" + file));
        if (config.getList("process.roles").contains("controller")) {
            arguments.addAll(BOOTSTRAPS.get(clusterId).formatArguments());
            if (voters.join().isEmpty()) {
                arguments.add(Bootstrap.votersArgument(Path.of(config.metadataLogDir())));
            }
        }
        for (String directory : directories) {
            Utils.delete(Path.of(directory).toFile());
        }
        process = launch(arguments);
        awaitExit();
        if (process.exitValue() != 0) {
            throw failure("could not be formatted");
        }
        // Tests name a voter by the directory id that the harness chose.
        Path meta = Path.of(config.metadataLogDir(), "meta.properties");
        if (!isBroker() && directoryId.isPresent()) {
            Files.writeString(meta, Files.readString(meta).replaceFirst("directory\\.id=.*", "directory.id=" + directoryId.get()));
        }
    }

    private Process launch(List<String> arguments) throws IOException {
        var builder = new ProcessBuilder(System.getProperty("ottla.binary"));
        builder.command().addAll(arguments);
        builder.environment().clear();
        builder.environment().put("KAFKA_OPTS", JVM_PROPERTIES.stream().filter(System.getProperties()::containsKey)
                .map(name -> "-D" + name + "=" + System.getProperty(name)).collect(Collectors.joining(" ")));
        return builder.redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.appendTo(logFile().toFile())).start();
    }

    private void awaitReady() throws IOException {
        long deadline = System.currentTimeMillis() + START_TIMEOUT_MS;
        while (!isReady()) {
            if (!isRunning() || System.currentTimeMillis() > deadline || Thread.currentThread().isInterrupted()) {
                process.destroyForcibly();
                throw failure("did not start");
            }
            LockSupport.parkNanos(50_000_000);
        }
    }

    /** A controller only has to listen, because a test may start the rest of its quorum later. */
    private boolean isReady() {
        try {
            if (isBroker()) {
                return get("/readyz").startsWith("HTTP/1.1 200");
            }
            new Connection(port(config.controllerListenerNames().get(0))).close();
            return true;
        } catch (IOException notListening) {
            return false;
        }
    }

    private Path logFile() { return Worker.logFolder().resolve(id() + ".log"); }

    private IllegalStateException failure(String what) throws IOException {
        List<String> lines = Files.readAllLines(logFile());
        int error = lines.size() - 1;
        while (error > 0 && !lines.get(error).startsWith("ottla: ")) {
            error--;
        }
        return new IllegalStateException("Node " + id() + " " + what + ": " + String.join(" ", lines.subList(Math.max(error, 0), lines.size())));
    }
}
