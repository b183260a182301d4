package io.ottla.conformance;

import java.io.IOException;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyPair;
import java.security.KeyPairGeneratorSpi;
import java.security.Provider;
import java.security.SecureRandom;
import java.security.Security;
import java.security.interfaces.RSAPrivateCrtKey;
import java.security.spec.PKCS8EncodedKeySpec;
import java.security.spec.RSAPublicKeySpec;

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
                KEYS[next] = generate();
            }
            return KEYS[next];
        }
    }

    /** OpenSSL is many times faster than a JVM without its optimising compiler. */
    private static KeyPair generate() {
        try {
            Process openssl = new ProcessBuilder("sh", "-c", "openssl genrsa " + BITS + " | openssl pkcs8 -topk8 -nocrypt -outform DER").start();
            var factory = KeyFactory.getInstance("RSA");
            var key = (RSAPrivateCrtKey) factory.generatePrivate(new PKCS8EncodedKeySpec(openssl.getInputStream().readAllBytes()));
            return new KeyPair(factory.generatePublic(new RSAPublicKeySpec(key.getModulus(), key.getPublicExponent())), key);
        } catch (GeneralSecurityException | IOException error) {
            throw new IllegalStateException(error);
        }
    }
}
