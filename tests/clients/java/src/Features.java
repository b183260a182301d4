import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * Uses the client features that the manual names, each up to a delivered record. The cases run side by side. Each has a
 * topic and a group of its own name, and prints "NAME ok" or its failure.
 *
 * <p>Arguments: the broker, the controller, a folder for state, and the names of the cases.
 */
public final class Features {
    private static final Duration POLL = Duration.ofMillis(100);
    private static String[] arguments;
    private static Admin admin;

    private final String name;
    private final TopicPartition first;

    private Features(String name) throws Exception {
        this.name = name;
        first = new TopicPartition(name, 0);
        admin.createTopics(List.of(new NewTopic(name, 2, (short) 1))).all().get();
    }

    public static void main(String[] words) throws Exception {
        arguments = words;
        admin = Admin.create(settings());
        List<Thread> threads = List.of(words).subList(3, words.length).stream().map(name -> new Thread(() -> {
            try {
                Features.class.getDeclaredMethod(name).invoke(new Features(name));
                System.out.println(name + " ok");
            } catch (Exception failure) {
                System.out.println(name + " " + Objects.requireNonNullElse(failure.getCause(), failure));
                failure.printStackTrace();
            }
        })).toList();
        threads.forEach(Thread::start);
        for (Thread thread : threads) {
            thread.join();
        }
        System.exit(0);
    }

    void patternOnBroker() throws Exception {
        send("a");
        try (var consumer = consumer()) {
            consumer.subscribe(new SubscriptionPattern("patternOnB.*"));
            expect(consumer, "a");
        }
    }

    void patternInClient() throws Exception {
        send("a");
        try (var consumer = consumer("group.protocol", "classic")) {
            consumer.subscribe(Pattern.compile("patternInC.*"));
            expect(consumer, "a");
        }
    }

    void staticMember() throws Exception {
        for (String assignor : List.of("uniform", "range")) {
            deliver(assignor, "group.instance.id", "host", "group.remote.assignor", assignor);
            check(assignor, group().partitionAssignor());
        }
        var removal = new RemoveMembersFromConsumerGroupOptions(List.of(new MemberToRemove("host")));
        admin.removeMembersFromConsumerGroup(name, removal).all().get();
        check(0, group().members().size());
    }

    void protocolMigration() throws Exception {
        for (String protocol : List.of("classic", "consumer", "classic")) {
            deliver(protocol, "group.instance.id", "host", "group.protocol", protocol);
            check(protocol, group().type().toString().toLowerCase());
        }
    }

    void cooperativeRebalance() throws Exception {
        deliver("a", "group.protocol", "classic", "partition.assignment.strategy", "org.apache.kafka.clients.consumer.CooperativeStickyAssignor");
    }

    void deletedRecords() throws Exception {
        send("deleted", "kept");
        admin.deleteRecords(Map.of(first, RecordsToDelete.beforeOffset(1))).all().get();
        try (var consumer = consumer()) {
            consumer.assign(List.of(first));
            expect(consumer, "kept");
        }
    }

    void offsetReset() throws Exception {
        deliver("again");
        admin.alterConsumerGroupOffsets(name, Map.of(first, new OffsetAndMetadata(0))).all().get();
        try (var consumer = consumer("auto.offset.reset", "latest")) {
            consumer.subscribe(List.of(name));
            expect(consumer, "again");
        }
    }

    void offsetsByTime() throws Exception {
        long now = System.currentTimeMillis();
        try (var producer = producer(); var consumer = consumer("auto.offset.reset", "by_duration:PT1H")) {
            producer.send(new ProducerRecord<>(name, 0, now - Duration.ofHours(2).toMillis(), null, "old"));
            producer.send(new ProducerRecord<>(name, 0, now, null, "new")).get();
            consumer.assign(List.of(first));
            expect(consumer, "new");
        }
    }

    void readCommitted() throws Exception {
        try (var producer = producer("transactional.id", name); var consumer = consumer("isolation.level", "read_committed")) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(name, 0, null, "aborted")).get();
            producer.abortTransaction();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(name, 0, null, "committed"));
            producer.commitTransaction();
            consumer.assign(List.of(first));
            expect(consumer, "committed");
        }
        configureGroup("share.isolation.level", "read_committed");
        try (var worker = worker()) {
            check("committed", acquire(worker).value());
        }
    }

    void shareAcknowledgements() throws Exception {
        send("a", "b");
        try (var worker = worker("share.acquire.mode", "record_limit", "max.poll.records", 1)) {
            List<String> deliveries = new ArrayList<>();
            for (var type : List.of(AcknowledgeType.RENEW, AcknowledgeType.RELEASE, AcknowledgeType.ACCEPT, AcknowledgeType.ACCEPT)) {
                var record = acquire(worker);
                deliveries.add(record.value() + record.deliveryCount().orElseThrow());
                worker.acknowledge(record, type);
                worker.commitSync();
            }
            check(List.of("a1", "a1", "a2", "b1"), deliveries.stream().sorted().toList());
        }
    }

    void deadLetters() throws Exception {
        var letters = new NewTopic("dlq." + name, 1, (short) 1).configs(Map.of("errors.deadletterqueue.group.enable", "true"));
        admin.createTopics(List.of(letters)).all().get();
        configureGroup("errors.deadletterqueue.topic.name", letters.name());
        configureGroup("errors.deadletterqueue.copy.record.enable", "true");
        send("bad");
        try (var worker = worker(); var consumer = consumer("group.id", letters.name())) {
            worker.acknowledge(acquire(worker), AcknowledgeType.REJECT);
            worker.commitSync();
            consumer.subscribe(List.of(letters.name()));
            expect(consumer, "bad");
        }
    }

    void scramLogins() throws Exception {
        for (var mechanism : List.of(ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512)) {
            var credential = new UserScramCredentialUpsertion(name, new ScramCredentialInfo(mechanism, 4096), "pw");
            admin.alterUserScramCredentials(List.of(credential)).all().get();
            deliver("a", "sasl.mechanism", mechanism.mechanismName(), "sasl.jaas.config", login("scram.Scram", name, "pw", ""));
        }
    }

    void delegationToken() throws Exception {
        var token = admin.createDelegationToken().delegationToken().get();
        String login = login("scram.Scram", token.tokenInfo().tokenId(), token.hmacAsBase64String(), "tokenauth=true");
        deliver("a", "sasl.mechanism", "SCRAM-SHA-256", "sasl.jaas.config", login);
    }

    void quota() throws Exception {
        var limit = List.of(new ClientQuotaAlteration.Op("producer_byte_rate", 1000.0));
        admin.alterClientQuotas(List.of(new ClientQuotaAlteration(new ClientQuotaEntity(Map.of("client-id", name)), limit))).all().get();
        String value = "x".repeat(100_000);
        try (var producer = producer("client.id", name); var consumer = consumer()) {
            producer.send(new ProducerRecord<>(name, value)).get();
            check(true, producer.metrics().values().stream().anyMatch(metric ->
                    metric.metricName().name().equals("produce-throttle-time-max") && (double) metric.metricValue() > 0));
            consumer.subscribe(List.of(name));
            expect(consumer, value);
        }
    }

    void clientMetrics() throws Exception {
        configure(admin, ConfigResource.Type.CLIENT_METRICS, name, "match", "client_id=" + name);
        configure(admin, ConfigResource.Type.CLIENT_METRICS, name, "metrics", "org.apache.kafka.consumer.");
        send("a");
        try (var consumer = consumer("client.id", name, "enable.metrics.push", true)) {
            consumer.subscribe(List.of(name));
            expect(consumer, "a");
            Objects.requireNonNull(consumer.clientInstanceId(Duration.ofSeconds(60)));
        }
    }

    void bootstrapControllers() throws Exception {
        try (var direct = Admin.create(Map.of("bootstrap.controllers", arguments[1]))) {
            int active = direct.describeMetadataQuorum().quorumInfo().get().leaderId();
            check(active, direct.describeCluster().controller().get().id());
            configure(direct, ConfigResource.Type.BROKER_LOGGER, "" + active, "kafka.controller", "DEBUG");
            configure(direct, ConfigResource.Type.TOPIC, name, "compression.type", "gzip");
        }
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, name);
        until(() -> admin.describeConfigs(List.of(topic)).all().get().get(topic).get("compression.type").value().equals("gzip"));
        deliver("a");
    }

    /** A second instance takes a task with its state. Clients from 4.4 on get a warm-up task first. */
    void streamsGroup() throws Exception {
        configureGroup("streams.acceptable.recovery.lag", "2");
        Map<String, Long> counts = new ConcurrentHashMap<>();
        try (var producer = producer(); var one = counter("one", counts); var two = counter("two", counts)) {
            long expected = 0;
            for (var instance : List.of(one, two)) {
                instance.start();
                until(() -> instance.metadataForLocalThreads().stream().anyMatch(thread -> !thread.activeTasks().isEmpty()));
                for (int n = 0; n < 20; n++) {
                    producer.send(new ProducerRecord<>(name, n % 2, "key" + n % 2, "x"));
                }
                long count = expected += 10;
                until(() -> counts.equals(Map.of("key0", count, "key1", count)));
                until(() -> admin.listConsumerGroupOffsets(name).partitionsToOffsetAndMetadata().get().values().stream()
                        .filter(committed -> committed.offset() == count).count() == 2);
            }
        }
    }

    private KafkaStreams counter(String instance, Map<String, Long> counts) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream(name).groupByKey()
                .count(Materialized.as(Stores.inMemoryKeyValueStore("counts"))).toStream().foreach(counts::put);
        var config = new java.util.Properties();
        config.putAll(settings("application.id", name, "group.protocol", "streams", "state.dir", arguments[2] + "/" + instance,
                "commit.interval.ms", 100, "statestore.cache.max.bytes", 0,
                "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        return new KafkaStreams(builder.build(), config);
    }

    private static String login(String module, String user, String password, String options) {
        return "org.apache.kafka.common.security.%sLoginModule required username=\"%s\" password=\"%s\" %s;"
                .formatted(module, user, password, options);
    }

    private static Map<String, Object> settings(Object... pairs) {
        Map<String, Object> all = new HashMap<>(Map.of("bootstrap.servers", arguments[0], "security.protocol", "SASL_PLAINTEXT",
                "sasl.mechanism", "PLAIN", "sasl.jaas.config", login("plain.Plain", "admin", "pw", ""), "enable.metrics.push", false));
        for (int i = 0; i < pairs.length; i += 2) {
            all.put((String) pairs[i], pairs[i + 1]);
        }
        return all;
    }

    private static KafkaProducer<String, String> producer(Object... pairs) {
        return new KafkaProducer<>(settings(pairs), new StringSerializer(), new StringSerializer());
    }

    private KafkaConsumer<String, String> consumer(Object... pairs) {
        var config = settings(pairs);
        Map.of("group.id", name, "group.protocol", "consumer", "auto.offset.reset", "earliest", "enable.auto.commit", "false")
                .forEach(config::putIfAbsent);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    private KafkaShareConsumer<String, String> worker(Object... pairs) throws Exception {
        configureGroup("share.auto.offset.reset", "earliest");
        var config = settings(pairs);
        config.putAll(Map.of("group.id", name, "share.acknowledgement.mode", "explicit"));
        var worker = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        worker.subscribe(List.of(name));
        return worker;
    }

    private void send(String... values) throws Exception {
        try (var producer = producer()) {
            for (String value : values) {
                producer.send(new ProducerRecord<>(name, 0, null, value)).get();
            }
        }
    }

    /** Sends a record, which a new member of the group with these settings must get next. */
    private void deliver(String value, Object... pairs) throws Exception {
        send(value);
        try (var consumer = consumer(pairs)) {
            consumer.subscribe(List.of(name));
            expect(consumer, value);
            consumer.commitSync();
        }
    }

    private ConsumerGroupDescription group() throws Exception {
        return admin.describeConsumerGroups(List.of(name)).all().get().get(name);
    }

    private void configureGroup(String key, String value) throws Exception {
        configure(admin, ConfigResource.Type.GROUP, name, key, value);
    }

    private static void configure(Admin client, ConfigResource.Type type, String name, String key, String value) throws Exception {
        var change = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
        client.incrementalAlterConfigs(Map.of(new ConfigResource(type, name), List.of(change))).all().get();
    }

    private static void expect(KafkaConsumer<String, String> consumer, String value) throws Exception {
        check(value, only(() -> consumer.poll(POLL)).value());
    }

    private static ConsumerRecord<String, String> acquire(KafkaShareConsumer<String, String> worker) throws Exception {
        return only(() -> worker.poll(POLL));
    }

    private static ConsumerRecord<String, String> only(Callable<ConsumerRecords<String, String>> poll) throws Exception {
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        until(() -> {
            poll.call().forEach(records::add);
            return !records.isEmpty();
        });
        check(1, records.size());
        return records.get(0);
    }

    private static void until(Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + Duration.ofSeconds(100).toNanos();
        while (!condition.call()) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("timed out");
            }
            Thread.sleep(50);
        }
    }

    private static void check(Object expected, Object found) {
        if (!expected.equals(found)) {
            throw new IllegalStateException("expected " + expected + ", but found " + found);
        }
    }
}
