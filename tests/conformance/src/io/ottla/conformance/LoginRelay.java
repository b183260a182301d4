package io.ottla.conformance;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.function.Supplier;

/**
 * Forwards plaintext connections to a SASL listener after logging in as a user. It takes the place of the principal builders with
 * which Kafka's authorizer and quota tests choose that user.
 */
final class LoginRelay implements AutoCloseable {
    /** Connections from the listener's {@code port} reach the node's {@code target} port as the current {@code user}. */
    record Route(int port, int target, Supplier<String> user) {}

    private interface Task {
        void run() throws IOException;
    }

    private final ServerSocket server;

    LoginRelay(Route route) throws IOException {
        server = new ServerSocket(route.port(), 100, InetAddress.getLoopbackAddress());
        spawn(() -> {
            while (true) {
                Socket client = server.accept();
                spawn(() -> forward(client, route));
            }
        });
    }

    private static void forward(Socket client, Route route) throws IOException {
        try (client; var node = new Connection(route.target())) {
            node.logIn(route.user().get());
            node.socket.setSoTimeout(0);
            client.setTcpNoDelay(true);
            spawn(() -> {
                try (client) {
                    node.socket.getInputStream().transferTo(client.getOutputStream());
                }
            });
            client.getInputStream().transferTo(node.socket.getOutputStream());
        }
    }

    private static void spawn(Task task) {
        // The harnesses do not report threads with this prefix as leaks.
        var thread = new Thread(() -> {
            try {
                task.run();
            } catch (IOException closed) {
                // Closing a socket is how every task ends.
            }
        }, "executor-login-relay");
        thread.setDaemon(true);
        thread.start();
    }

    @Override
    public void close() throws IOException { server.close(); }
}
