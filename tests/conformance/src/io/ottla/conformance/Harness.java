package io.ottla.conformance;

import java.lang.reflect.Method;
import java.util.List;
import java.util.stream.Stream;
import org.apache.kafka.common.test.api.ClusterTest;
import org.apache.kafka.common.test.api.ClusterTestDefaults;
import org.apache.kafka.common.test.api.ClusterTests;
import org.apache.kafka.common.test.api.Type;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;

/** The JUnit extension that every test gets. It selects one cluster layout, and notes whether a test's body is running. */
public final class Harness implements ExecutionCondition, InvocationInterceptor {
    private static volatile boolean isInTest;

    static boolean isInTest() { return isInTest; }

    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        return context.getDisplayName().contains("Type=Raft-Combined") && alsoRunsIsolated(context)
                ? ConditionEvaluationResult.disabled("It runs with dedicated controllers")
                : ConditionEvaluationResult.enabled(null);
    }

    private static boolean alsoRunsIsolated(ExtensionContext context) {
        Method method = context.getRequiredTestMethod();
        var defaults = context.getRequiredTestClass().getDeclaredAnnotation(ClusterTestDefaults.class);
        boolean isDefault = defaults == null || List.of(defaults.types()).contains(Type.KRAFT);
        var several = method.getAnnotation(ClusterTests.class);
        Stream<ClusterTest> tests = several == null ? Stream.ofNullable(method.getAnnotation(ClusterTest.class)) : Stream.of(several.value());
        return tests.anyMatch(test -> test.types().length == 0 ? isDefault : List.of(test.types()).contains(Type.KRAFT));
    }

    @Override
    public void interceptTestMethod(Invocation<Void> test, ReflectiveInvocationContext<Method> method, ExtensionContext context) throws Throwable {
        isInTest = true;
        try {
            test.proceed();
        } finally {
            isInTest = false;
        }
    }

    @Override
    public void interceptTestTemplateMethod(Invocation<Void> test, ReflectiveInvocationContext<Method> method, ExtensionContext context)
            throws Throwable {
        interceptTestMethod(test, method, context);
    }
}
