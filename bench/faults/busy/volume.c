// The backing file of a loop device with a limited throughput. A limit at the device also slows the kernel's write-back.
//
//   volume IMAGE MOUNT_POINT FOLDER REQUESTS_PER_SECOND REQUEST_MICROSECONDS
//
// Serves IMAGE at MOUNT_POINT through FUSE. FOLDER is the mount that holds all volumes of the run.
// As on a cloud volume, reads and writes share the limits on bytes and on requests, in the order of their arrival. Each request
// then takes REQUEST_MICROSECONDS, which many of them can do at once.
// Each input line sets the limits, as `BYTES_PER_SECOND SYNC_MICROSECONDS`. No request completes while the rate is 0.
// The program prints the number of written bytes when it is ready, and after each line.
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { MAX_TRANSFER = 1 << 20, PAGE = 4096, QUEUE_DEPTH = 64 };
// A device that was idle may make up for this much time, so that a late wake-up costs no throughput.
static const double CREDIT_SECONDS = 0.01;

static int image, channel;
static long requests_per_second, request_microseconds;
static atomic_long bytes_per_second = 1L << 40, sync_microseconds, written_bytes;

static long wait_while_hung(void) {
  long rate;
  while ((rate = bytes_per_second) == 0) usleep(10000);
  return rate;
}

// Waits for the earlier transfers, for this one, and then for the latency.
static void occupy_device(size_t bytes, long latency_microseconds) {
  static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
  static double busy_until;
  double seconds = (double)bytes / wait_while_hung();
  if (bytes > 0 && seconds < 1.0 / requests_per_second) seconds = 1.0 / requests_per_second;
  struct timespec clock;
  clock_gettime(CLOCK_MONOTONIC, &clock);
  double now = clock.tv_sec + clock.tv_nsec / 1e9;
  pthread_mutex_lock(&lock);
  if (busy_until < now - CREDIT_SECONDS) busy_until = now - CREDIT_SECONDS;
  double end = busy_until += seconds;
  pthread_mutex_unlock(&lock);
  long microseconds = latency_microseconds + (end > now ? (end - now) * 1e6 : 0);
  if (microseconds > 0) usleep(microseconds);
  wait_while_hung();
}

static void respond(const struct fuse_in_header *request, int error, void *body, size_t size) {
  struct fuse_out_header header = {.len = sizeof header + size, .error = -error, .unique = request->unique};
  struct iovec parts[] = {{&header, sizeof header}, {body, size}};
  // ENOENT means that the request was interrupted.
  if (writev(channel, parts, 2) < 0 && errno != ENOENT) err(1, "cannot respond");
}

static void serve_read(const struct fuse_in_header *request, const struct fuse_read_in *range) {
  static _Thread_local char data[MAX_TRANSFER];
  ssize_t size = pread(image, data, range->size, range->offset);
  if (size < 0) err(1, "cannot read the image");
  occupy_device(size, request_microseconds);
  respond(request, 0, data, size);
}

static void serve_write(const struct fuse_in_header *request, const struct fuse_write_in *range) {
  if (pwrite(image, range + 1, range->size, range->offset) != range->size) err(1, "cannot write the image");
  occupy_device(range->size, request_microseconds);
  written_bytes += range->size;
  struct fuse_write_out result = {.size = range->size};
  respond(request, 0, &result, sizeof result);
}

static void serve(const struct fuse_in_header *request) {
  const void *arguments = request + 1;
  switch (request->opcode) {
    case FUSE_INIT: {
      struct fuse_init_out offer = {.major = FUSE_KERNEL_VERSION, .minor = FUSE_KERNEL_MINOR_VERSION,
                                    .flags = FUSE_BIG_WRITES | FUSE_MAX_PAGES | FUSE_ASYNC_DIO,
                                    .max_background = QUEUE_DEPTH, .congestion_threshold = QUEUE_DEPTH,
                                    .max_write = MAX_TRANSFER,
                                    .max_pages = MAX_TRANSFER / PAGE};
      respond(request, 0, &offer, sizeof offer);
      break;
    }
    case FUSE_GETATTR: {
      struct stat file;
      if (fstat(image, &file)) err(1, "cannot inspect the image");
      struct fuse_attr_out attributes = {
          .attr_valid = 86400, .attr = {.ino = FUSE_ROOT_ID, .size = file.st_size, .mode = file.st_mode, .nlink = 1}};
      respond(request, 0, &attributes, sizeof attributes);
      break;
    }
    case FUSE_OPEN: {
      // A page cache below the loop device would absorb the writes.
      struct fuse_open_out handle = {.open_flags = FOPEN_DIRECT_IO};
      respond(request, 0, &handle, sizeof handle);
      break;
    }
    case FUSE_READ: serve_read(request, arguments); break;
    case FUSE_WRITE: serve_write(request, arguments); break;
    case FUSE_FSYNC:
      occupy_device(0, sync_microseconds);
      respond(request, 0, NULL, 0);
      break;
    // These have no response.
    case FUSE_FORGET: case FUSE_BATCH_FORGET: case FUSE_INTERRUPT: break;
    default: respond(request, ENOSYS, NULL, 0);
  }
}

static void *serve_until_unmounted(void *unused) {
  static _Thread_local _Alignas(8) char request[MAX_TRANSFER + PAGE];
  for (;;) {
    if (read(channel, request, sizeof request) > 0) serve((const struct fuse_in_header *)request);
    else if (errno == ENODEV) return unused;
    else if (errno != EINTR && errno != ENOENT) err(1, "cannot read a request");
  }
}

int main(int count, char **arguments) {
  if (count != 6) errx(2, "usage: volume IMAGE MOUNT_POINT FOLDER REQUESTS_PER_SECOND REQUEST_MICROSECONDS");
  requests_per_second = atol(arguments[4]);
  request_microseconds = atol(arguments[5]);
  if ((image = open(arguments[1], O_RDWR)) < 0) err(1, "%s", arguments[1]);
  if ((channel = open("/dev/fuse", O_RDWR)) < 0) err(1, "/dev/fuse");
  char options[80];
  snprintf(options, sizeof options, "fd=%d,rootmode=%o,user_id=0,group_id=0", channel, S_IFREG);
  if (mount("ottla-volume", arguments[2], "fuse", 0, options)) err(1, "cannot mount %s", arguments[2]);
  // The last process of a killed run unmounts the volumes. If that were this process, it would wait for itself.
  if (unshare(CLONE_NEWNS) || umount2(arguments[3], MNT_DETACH)) err(1, "cannot leave the run's mounts");
  for (int started = 0; started < QUEUE_DEPTH; started++) {
    pthread_t server;
    if ((errno = pthread_create(&server, NULL, serve_until_unmounted, NULL))) err(1, "cannot start a thread");
  }
  for (;;) {
    printf("%ld\n", (long)written_bytes);
    fflush(stdout);
    long rate, microseconds;
    if (scanf("%ld %ld", &rate, &microseconds) != 2) return 0;
    bytes_per_second = rate;
    sync_microseconds = microseconds;
  }
}
