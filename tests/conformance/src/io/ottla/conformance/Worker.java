package io.ottla.conformance;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.apache.kafka.common.utils.internals.Exit;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Runs one test method for each input line, which has the method, a tab and a folder for logs. It responds with a line of JSON. */
public final class Worker implements TestExecutionListener {
    private static volatile Path logFolder;
    private static volatile String crash;

    /** One entry for each case of the method: null if it passed, or else the reason. */
    private final List<String> failures = new ArrayList<>();
    private String skipReason = "the method has no cases";

    static Path logFolder() { return logFolder; }

    /** Fails the current case. An exception would not, because the harnesses ignore those of a shutdown. */
    static void reportCrash(String message) { crash = message; }

    public static void main(String[] arguments) throws IOException {
        var requests = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        PrintStream responses = System.out;
        System.setIn(InputStream.nullInputStream());
        KeyPool.install();
        var launcher = LauncherFactory.create();
        var json = new ObjectMapper();
        for (String line = requests.readLine(); line != null; line = requests.readLine()) {
            String[] request = line.split("\t");
            logFolder = Path.of(request[1]);
            // A tool under test must not end this JVM.
            Exit.setExitProcedure((status, message) -> { throw new IllegalStateException("Exit with status " + status); });
            var worker = new Worker();
            try (var output = new PrintStream(logFolder.resolve("test.log").toFile())) {
                System.setOut(output);
                System.setErr(output);
                launcher.execute(LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectMethod(request[0]))
                        .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
                        .configurationParameter("junit.jupiter.extensions.autodetection.include", "io.ottla.*,*.ClusterTestExtensions")
                        .configurationParameter("junit.jupiter.params.displayname.default", "{displayName}.{argumentsWithNames}")
                        .build(), worker);
            }
            OttlaNode.stopAll();
            if (crash != null || worker.failures.isEmpty()) {
                worker.addCase("No case ran: " + worker.skipReason);
            }
            ProcessHandle.current().children().forEach(ProcessHandle::destroyForcibly);
            System.clearProperty("java.security.auth.login.config");
            // A client that a failed test left open would fail the next test's check for leaked threads.
            boolean isReusable = Thread.getAllStackTraces().keySet().stream().map(Thread::getName)
                    .noneMatch(name -> name.startsWith("kafka-") || name.startsWith("consumer_background"));
            responses.println(json.writeValueAsString(Map.of("failures", worker.failures, "is_reusable", isReusable)));
        }
        Runtime.getRuntime().halt(0);
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) { skipReason = reason; }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        Throwable error = result.getThrowable().orElse(null);
        // A class counts as a case only if its set-up or tear-down failed, and no failed case explains that.
        if (!test.isTest() && (error == null || failures.stream().anyMatch(Objects::nonNull))) {
            return;
        }
        addCase(error == null ? null : describe(error));
        if (error != null) {
            System.err.println(test.getDisplayName());
            error.printStackTrace();
        }
    }

    private void addCase(String failure) {
        failures.add(crash == null ? failure : crash);
        crash = null;
    }

    private static String describe(Throwable error) {
        Throwable cause = error.getCause();
        if (cause != null && cause.toString().equals(error.getMessage())) {
            return describe(cause);
        }
        return error.getClass().getSimpleName() + ": " + error.getMessage() + (cause == null ? "" : "; caused by " + describe(cause));
    }
}
