package io.ottla.conformance;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.common.message.ApiVersionsRequestData;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.message.UpdateFeaturesRequestData;
import org.apache.kafka.common.message.UpdateFeaturesResponseData;
import org.apache.kafka.common.metadata.UserScramCredentialRecord;
import org.apache.kafka.common.record.internal.ControlRecordType;
import org.apache.kafka.common.record.internal.ControlRecordUtils;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.snapshot.Snapshots;

/** Gives a new cluster the users, voters and feature levels with which the harness formatted its controllers. */
final class Bootstrap {
    /** The features whose levels mean the same in Kafka and Ottla. */
    private static final List<String> FEATURES = List.of("transaction.version", "group.version", "share.version", "streams.version");

    private final BootstrapMetadata metadata;
    private boolean hasLoweredFeatures;

    Bootstrap(BootstrapMetadata metadata) { this.metadata = metadata; }

    List<String> formatArguments() {
        List<String> arguments = new ArrayList<>();
        for (var record : metadata.records()) {
            if (record.message() instanceof UserScramCredentialRecord user) {
                String mechanism = ScramMechanism.fromType(user.mechanism()).mechanismName();
                arguments.add("--add-scram=%s=[name=%s,password=%s]".formatted(mechanism, user.name(), passwordOf(user.name())));
            }
        }
        return arguments;
    }

    /** The argument of {@code ottla format} for the dynamic quorum that Kafka's formatter wrote to a controller's directory. */
    static String votersArgument(Path directory) throws IOException {
        Path snapshot = Snapshots.snapshotPath(directory.resolve("__cluster_metadata-0"), Snapshots.BOOTSTRAP_SNAPSHOT_ID);
        byte[] bytes = Files.exists(snapshot) ? Files.readAllBytes(snapshot) : new byte[0];
        for (var batch : MemoryRecords.readableRecords(ByteBuffer.wrap(bytes)).batches()) {
            for (var record : batch) {
                if (batch.isControlBatch() && ControlRecordType.parse(record.key()) == ControlRecordType.KRAFT_VOTERS) {
                    return "--initial-controllers=" + ControlRecordUtils.deserializeVotersRecord(record).voters().stream()
                            .map(voter -> voter.voterId() + "@localhost:" + voter.endpoints().iterator().next().port())
                            .collect(Collectors.joining(","));
                }
            }
        }
        return "--no-initial-controllers";
    }

    /** The record has only derived keys, so the password comes from the test's JAAS file. */
    private static Object passwordOf(String user) {
        return Stream.of("KafkaServer", "KafkaClient").map(Configuration.getConfiguration()::getAppConfigurationEntry)
                .filter(Objects::nonNull).flatMap(Arrays::stream).map(AppConfigurationEntry::getOptions)
                .filter(options -> user.equals(options.get("username"))).findFirst().orElseThrow().get("password");
    }

    /** Ottla formats with its newest levels, so lower ones are requested once through the first broker. */
    synchronized void lowerFeatures(OttlaNode broker) throws IOException {
        // An older metadata.version implies lower levels, which the test did not ask for.
        if (hasLoweredFeatures || metadata.featureLevel(MetadataVersion.FEATURE_NAME) != MetadataVersion.latestTesting().featureLevel()) {
            return;
        }
        hasLoweredFeatures = true;
        ApiVersionsResponseData versions =
                broker.send(new ApiVersionsRequestData().setClientSoftwareName("adapter").setClientSoftwareVersion("1"), 3);
        for (var feature : versions.finalizedFeatures()) {
            short level = metadata.featureLevel(feature.name());
            if (FEATURES.contains(feature.name()) && level < feature.maxVersionLevel()) {
                var request = new UpdateFeaturesRequestData();
                request.featureUpdates().add(new UpdateFeaturesRequestData.FeatureUpdateKey().setFeature(feature.name())
                        .setMaxVersionLevel(level).setUpgradeType(FeatureUpdate.UpgradeType.SAFE_DOWNGRADE.code()));
                UpdateFeaturesResponseData response = broker.send(request, 2);
                Connection.check(response.errorCode(), response.errorMessage());
            }
        }
    }
}
