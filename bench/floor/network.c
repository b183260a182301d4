#include "network.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>

enum { MAX_CONNECTIONS = 256, MAX_EVENTS = 64, BACKLOG = 64, RECEIVE_BYTES = 1 << 20 };
enum { CONNECT_ATTEMPTS = 1200, CONNECT_DELAY_US = 50000 };

static int poller, connection_count;
// A slot is never reused, so a pending response may outlive its client.
static Connection connections[MAX_CONNECTIONS];

static struct sockaddr_in loopback(int port) {
    return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

void network_open(void) {
    CHECK((poller = epoll_create1(0)) >= 0);
}

int network_listen(int port) {
    struct sockaddr_in address = loopback(port);
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) == 0);
    CHECK(bind(fd, (struct sockaddr *)&address, sizeof address) == 0);
    CHECK(listen(fd, BACKLOG) == 0);
    return fd;
}

int network_connect(int port) {
    struct sockaddr_in address = loopback(port);
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    for (int attempt = 1; connect(fd, (struct sockaddr *)&address, sizeof address) != 0; attempt++) {
        CHECK(attempt < CONNECT_ATTEMPTS);
        usleep(CONNECT_DELAY_US);
    }
    return fd;
}

Connection *network_watch(int fd, Handler *on_readable) {
    CHECK(connection_count < MAX_CONNECTIONS);
    Connection *connection = &connections[connection_count++];
    *connection = (Connection){.fd = fd, .on_readable = on_readable};
    // This fails harmlessly for an eventfd.
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    struct epoll_event interest = {.events = EPOLLIN, .data.ptr = connection};
    CHECK(epoll_ctl(poller, EPOLL_CTL_ADD, fd, &interest) == 0);
    return connection;
}

void network_poll(int timeout_ms) {
    struct epoll_event events[MAX_EVENTS];
    int count = epoll_wait(poller, events, MAX_EVENTS, timeout_ms);
    for (int i = 0; i < count; i++) {
        Connection *connection = events[i].data.ptr;
        connection->on_readable(connection);
    }
}

void network_receive(Connection *connection, void (*on_frame)(Connection *, Reader *)) {
    Buffer *in = &connection->in;
    ssize_t received = recv(connection->fd, reserve(in, RECEIVE_BYTES), RECEIVE_BYTES, MSG_DONTWAIT);
    if (received <= 0) {
        if (received == 0 || errno != EAGAIN)
            epoll_ctl(poller, EPOLL_CTL_DEL, connection->fd, NULL);
        return;
    }
    in->length += received;
    size_t start = 0;
    while (start + 4 <= in->length) {
        Reader frame = {in->data + start};
        size_t end = start + 4 + get(&frame, 4);
        if (end > in->length)
            break;
        on_frame(connection, &frame);
        start = end;
    }
    drop_front(in, start);
}

bool network_flush(void) {
    bool is_blocked = false;
    for (int i = 0; i < connection_count; i++) {
        Buffer *out = &connections[i].out;
        if (!out->length)
            continue;
        ssize_t sent = send(connections[i].fd, out->data, out->length, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (sent >= 0)
            drop_front(out, sent);
        else if (errno != EAGAIN)
            out->length = 0;
        is_blocked |= out->length > 0;
    }
    return is_blocked;
}
