package io.ottla.conformance;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslAuthenticateResponseData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;

/** A blocking connection to one node. Unlike an Admin client it starts no thread, which the harnesses would report as a leak. */
final class Connection implements AutoCloseable {
    static final String PASSWORD = "conformance";

    final Socket socket;

    Connection(int port) throws IOException {
        socket = new Socket(InetAddress.getLoopbackAddress(), port);
        socket.setTcpNoDelay(true);
        socket.setSoTimeout(60_000);
    }

    void logIn(String user) throws IOException {
        send(new SaslHandshakeRequestData().setMechanism("PLAIN"), 1);
        byte[] token = ("\0" + user + "\0" + PASSWORD).getBytes(StandardCharsets.UTF_8);
        SaslAuthenticateResponseData response = send(new SaslAuthenticateRequestData().setAuthBytes(token), 2);
        check(response.errorCode(), response.errorMessage());
    }

    @SuppressWarnings("unchecked")
    <T> T send(ApiMessage request, int version) throws IOException {
        var header = new RequestHeader(ApiKeys.forId(request.apiKey()), (short) version, "conformance-adapter", 1);
        ByteBuffer body = RequestUtils.serialize(header.data(), header.headerVersion(), request, (short) version);
        socket.getOutputStream().write(ByteBuffer.allocate(4 + body.remaining()).putInt(body.remaining()).put(body).array());
        var input = new DataInputStream(socket.getInputStream());
        return (T) AbstractResponse.parseResponse(ByteBuffer.wrap(input.readNBytes(input.readInt())), header).data();
    }

    static void check(short errorCode, String message) {
        if (errorCode != 0) {
            throw Errors.forCode(errorCode).exception(message);
        }
    }

    @Override
    public void close() throws IOException { socket.close(); }
}
