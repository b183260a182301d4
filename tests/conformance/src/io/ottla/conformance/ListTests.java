package io.ottla.conformance;

import java.nio.file.Path;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.platform.engine.discovery.ClassNameFilter;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.TagFilter;
import org.junit.platform.launcher.TestPlan;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Prints the test methods with Kafka's tag "integration" in the given jars, as {@code class#method(parameter types)}. */
public final class ListTests {
    private ListTests() {}

    public static void main(String[] jars) {
        TestPlan plan = LauncherFactory.create().discover(LauncherDiscoveryRequestBuilder.request()
                .selectors(DiscoverySelectors.selectClasspathRoots(Stream.of(jars).map(Path::of).collect(Collectors.toSet())))
                .filters(ClassNameFilter.includeClassNamePatterns(".*Test"), TagFilter.includeTags("integration")).build());
        plan.getRoots().stream().flatMap(root -> plan.getDescendants(root).stream()).flatMap(test -> test.getSource().stream())
                .filter(MethodSource.class::isInstance).map(MethodSource.class::cast)
                .map(method -> method.getClassName() + "#" + method.getMethodName() + "(" + method.getMethodParameterTypes() + ")")
                .sorted().forEach(System.out::println);
    }
}
