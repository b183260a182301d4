// Imitates a slow network with a TCP proxy on loopback that delays both directions.
//
//   slow-link ONE_WAY_MICROSECONDS LISTEN_PORT TARGET_PORT
//
// It ends the kernel's windows at each side, so it shows only the windows of the application. It is meant for short runs with
// lasting connections, and does not close their descriptors.
#define _GNU_SOURCE

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { PIECE_BYTES = 120 << 10, NANOSECONDS = 1000000000 };

// The bytes of one read. A size below 1 ends the direction.
struct piece {
    struct timespec due;
    long size;
    char bytes[];
};

// `queue` is a pipe of pointers to pieces.
struct direction {
    int from, to, queue[2];
};

static long delay_ns;

static void check(int has_succeeded, const char *what) {
    if (!has_succeeded) {
        perror(what);
        exit(1);
    }
}

static void *receive(void *argument) {
    struct direction *way = argument;
    for (long size = 1; size > 0;) {
        struct piece *piece = malloc(sizeof *piece + PIECE_BYTES);
        piece->size = size = read(way->from, piece->bytes, PIECE_BYTES);
        piece = realloc(piece, sizeof *piece + (size > 0 ? size : 0));
        clock_gettime(CLOCK_MONOTONIC, &piece->due);
        long ns = piece->due.tv_nsec + delay_ns;
        piece->due = (struct timespec){piece->due.tv_sec + ns / NANOSECONDS, ns % NANOSECONDS};
        check(write(way->queue[1], &piece, sizeof piece) > 0, "write");
    }
    return NULL;
}

static void *deliver(void *argument) {
    struct direction *way = argument;
    for (struct piece *piece; read(way->queue[0], &piece, sizeof piece) > 0 && piece->size > 0; free(piece)) {
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &piece->due, NULL);
        send(way->to, piece->bytes, piece->size, MSG_NOSIGNAL);
    }
    shutdown(way->to, SHUT_RDWR);
    return NULL;
}

static void forward(int from, int to) {
    struct direction *way = malloc(sizeof *way);
    *way = (struct direction){.from = from, .to = to};
    int on = 1;
    setsockopt(to, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    check(pipe(way->queue) == 0, "pipe");
    pthread_t thread;
    check(pthread_create(&thread, NULL, receive, way) == 0 && pthread_detach(thread) == 0, "pthread_create");
    check(pthread_create(&thread, NULL, deliver, way) == 0 && pthread_detach(thread) == 0, "pthread_create");
}

static struct sockaddr_in loopback(const char *port) {
    return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(atoi(port)), .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

int main(int count, char **arguments) {
    if (count != 4) {
        fputs("usage: slow-link ONE_WAY_MICROSECONDS LISTEN_PORT TARGET_PORT\n", stderr);
        return 2;
    }
    delay_ns = atol(arguments[1]) * 1000;
    struct sockaddr_in own = loopback(arguments[2]), target = loopback(arguments[3]);
    int on = 1, server = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    check(bind(server, (struct sockaddr *)&own, sizeof own) == 0 && listen(server, 64) == 0, "listen");
    for (;;) {
        int client = accept(server, NULL, NULL), upstream = socket(AF_INET, SOCK_STREAM, 0);
        check(client >= 0 && upstream >= 0, "accept");
        if (connect(upstream, (struct sockaddr *)&target, sizeof target) == 0) {
            forward(client, upstream);
            forward(upstream, client);
        } else {
            close(client);
            close(upstream);
        }
    }
}
