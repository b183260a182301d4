package io.ottla.conformance;

import java.lang.reflect.Modifier;
import java.util.HashMap;
import java.util.Map;
import org.mockito.MockMakers;
import org.mockito.Mockito;
import org.mockito.stubbing.Answer;

/** Builds an instance of one of the JVM broker's classes, of which only the named methods work. */
final class View<T> {
    private final Class<T> type;
    private final Map<String, Answer<?>> methods = new HashMap<>();

    View(Class<T> type) {
        this.type = type;
        with("toString", call -> type.getSimpleName());
    }

    View<T> with(String method, Answer<?> answer) {
        methods.put(method, answer);
        return this;
    }

    T build() {
        // Only the slower inline mock maker can replace a final class.
        String maker = Modifier.isFinal(type.getModifiers()) ? MockMakers.INLINE : MockMakers.SUBCLASS;
        return Mockito.mock(type, Mockito.withSettings().mockMaker(maker).stubOnly().defaultAnswer(call -> {
            String name = call.getMethod().getName();
            if (!methods.containsKey(name)) {
                throw new NoSuchMethodError(type.getName() + "." + name + "()");
            }
            return methods.get(name).answer(call);
        }));
    }
}
