package io.ottla.conformance;

import java.security.GeneralSecurityException;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyPairGeneratorSpi;
import java.security.Provider;
import java.security.SecureRandom;
import java.security.Security;

/** Hands out a few RSA keys in turn. The harnesses generate keys for every cluster, which costs more than most tests do. */
public final class KeyPool extends KeyPairGeneratorSpi {
    private static final int BITS = 2048;
    private static final KeyPair[] KEYS = new KeyPair[8];
    private static int next;

    static void install() {
        @SuppressWarnings("serial")
        var provider = new Provider("KeyPool", "1", "Reused RSA keys") {};
        provider.put("KeyPairGenerator.RSA", KeyPool.class.getName());
        Security.insertProviderAt(provider, 1);
    }

    @Override
    public void initialize(int bits, SecureRandom random) {
        if (bits != BITS) {
            // The JDK then tries the next provider.
            throw new IllegalArgumentException("The pool has no keys of " + bits + " bits");
        }
    }

    @Override
    public KeyPair generateKeyPair() {
        synchronized (KEYS) {
            next = (next + 1) % KEYS.length;
            if (KEYS[next] == null) {
                try {
                    var generator = KeyPairGenerator.getInstance("RSA", "SunRsaSign");
                    generator.initialize(BITS);
                    KEYS[next] = generator.generateKeyPair();
                } catch (GeneralSecurityException error) {
                    throw new IllegalStateException(error);
                }
            }
            return KEYS[next];
        }
    }
}
