/*
 * A closed-loop load generator. It repeats one request over many connections from a single thread that does
 * minimal work, so that the server is the bottleneck. io_uring batches all sends and receives of one loop
 * iteration into one system call. Responses are counted but not parsed.
 *
 *   load PORT tcp|tls CONNECTIONS IN_FLIGHT MILLISECONDS GREETING GREETED REQUEST RESPONSE < bytes
 *
 * The last four arguments are lengths in bytes: the handshake sent on each connection, its response, the
 * repeated request and its response. Standard input holds the handshake followed by the request.
 *
 * Prints the response count, the elapsed time, the p50 and p99 latency (only if IN_FLIGHT is 1) and this
 * program's CPU time. All times are in microseconds.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <linux/io_uring.h>
#include <linux/time_types.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* OpenSSL declarations. Most systems have the library but not its headers. */
void *TLS_client_method(void);
void *SSL_CTX_new(void *method);
int SSL_CTX_set_ciphersuites(void *context, const char *names);
void *SSL_new(void *context);
void SSL_set_bio(void *tls, void *read, void *write);
int SSL_connect(void *tls);
int SSL_read(void *tls, void *into, int length);
int SSL_write(void *tls, const void *from, int length);
void *BIO_meth_new(int type, const char *name);
int BIO_meth_set_read(void *method, int (*read)(void *, char *, int));
int BIO_meth_set_write(void *method, int (*write)(void *, const char *, int));
int BIO_meth_set_ctrl(void *method, long (*control)(void *, int, long, void *));
void *BIO_new(void *method);
void BIO_set_data(void *bio, void *data);
void *BIO_get_data(void *bio);
void BIO_set_init(void *bio, int is_ready);
void BIO_set_flags(void *bio, int flags);
void BIO_clear_flags(void *bio, int flags);
enum { SOURCE_SINK = 0x400 | 100, FLUSH = 11, READ_AGAIN = 1 | 8 };

enum { BUFFERS = 64, BUFFER_BYTES = 1 << 16, SAMPLES_MAX = 1 << 20, ENTRIES = 1 << 10, HANDSHAKE_BYTES = 1 << 14 };
/* TLS adds RECORD_EXTRA_BYTES of overhead to each record of up to RECORD_BYTES. */
enum { RECORD_BYTES = 1 << 14, RECORD_EXTRA_BYTES = 22 };

struct connection {
  int fd;
  void *tls;
  /* TLS only: received ciphertext that is not yet decrypted, and ciphertext being sent. */
  const char *in;
  size_t in_bytes, out_bytes;
  char *out;
  /* Number of requests to send when the current send completes. */
  size_t queued;
  int is_sending, is_open;
  size_t received;
  long sent_us;
};

static size_t request_bytes, response_bytes;
/* Back-to-back copies of the request, so that one send can carry several. */
static char *requests;
static char *buffers;
static char plain[BUFFER_BYTES];
static int samples[SAMPLES_MAX];
static long sample_count;

static void check(int ok, const char *what) {
  if (ok) return;
  perror(what);
  exit(1);
}

static long now_us(clockid_t clock) {
  struct timespec now;
  clock_gettime(clock, &now);
  return now.tv_sec * 1000000L + now.tv_nsec / 1000;
}

/* The submission and completion queues, shared with the kernel. */
static struct {
  int fd;
  unsigned *sq_tail, *cq_head, *cq_tail, sq_mask, cq_mask, to_submit;
  struct io_uring_sqe *sqes;
  struct io_uring_cqe *cqes;
  struct io_uring_buf_ring *free;
} ring;

static void *shared(size_t length, int fd, long offset) {
  int options = fd < 0 ? MAP_PRIVATE | MAP_ANONYMOUS : MAP_SHARED | MAP_POPULATE;
  void *at = mmap(NULL, length, PROT_READ | PROT_WRITE, options, fd, offset);
  check(at != MAP_FAILED, "mmap");
  return at;
}

static void recycle_buffer(unsigned short id) {
  struct io_uring_buf *buffer = &ring.free->bufs[ring.free->tail & (BUFFERS - 1)];
  buffer->addr = (unsigned long)(buffers + (size_t)id * BUFFER_BYTES);
  buffer->len = BUFFER_BYTES;
  buffer->bid = id;
  __atomic_store_n(&ring.free->tail, ring.free->tail + 1, __ATOMIC_RELEASE);
}

static void open_ring(void) {
  struct io_uring_params options = {.flags = IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN};
  ring.fd = syscall(SYS_io_uring_setup, ENTRIES, &options);
  check(ring.fd >= 0, "io_uring (requires Linux 6.1; containers may block it)");
  size_t length = options.sq_off.array + options.sq_entries * sizeof *ring.sq_tail;
  char *queues = shared(length, ring.fd, IORING_OFF_SQ_RING);
  ring.sqes = shared(options.sq_entries * sizeof *ring.sqes, ring.fd, IORING_OFF_SQES);
  ring.cqes = (void *)(queues + options.cq_off.cqes);
  ring.sq_tail = (void *)(queues + options.sq_off.tail);
  ring.cq_head = (void *)(queues + options.cq_off.head);
  ring.cq_tail = (void *)(queues + options.cq_off.tail);
  ring.sq_mask = options.sq_entries - 1;
  ring.cq_mask = options.cq_entries - 1;
  unsigned *order = (void *)(queues + options.sq_off.array);
  for (unsigned i = 0; i < options.sq_entries; i++) order[i] = i;

  buffers = shared((size_t)BUFFERS * BUFFER_BYTES, -1, 0);
  ring.free = shared(BUFFERS * sizeof(struct io_uring_buf), -1, 0);
  struct io_uring_buf_reg registration = {.ring_addr = (unsigned long)ring.free, .ring_entries = BUFFERS};
  check(syscall(SYS_io_uring_register, ring.fd, IORING_REGISTER_PBUF_RING, &registration, 1) == 0, "buffers");
  for (int i = 0; i < BUFFERS; i++) recycle_buffer(i);
}

/* The lowest bit of user_data marks a send. */
static struct io_uring_sqe *submit(int opcode, struct connection *c, int is_sending) {
  struct io_uring_sqe *entry = &ring.sqes[*ring.sq_tail & ring.sq_mask];
  *entry = (struct io_uring_sqe){.opcode = opcode, .fd = c->fd, .user_data = (unsigned long)c | is_sending};
  __atomic_store_n(ring.sq_tail, *ring.sq_tail + 1, __ATOMIC_RELEASE);
  ring.to_submit++;
  return entry;
}

/* Starts a multishot receive into the provided buffers. */
static void receive_all(struct connection *c) {
  struct io_uring_sqe *entry = submit(IORING_OP_RECV, c, 0);
  entry->ioprio = IORING_RECV_MULTISHOT | IORING_RECVSEND_POLL_FIRST;
  entry->flags = IOSQE_BUFFER_SELECT;
}

static void send_queued(struct connection *c) {
  if (c->is_sending || c->queued == 0) return;
  size_t length = c->queued * request_bytes;
  if (c->tls) check(SSL_write(c->tls, requests, length) == (int)length, "TLS, write");
  struct io_uring_sqe *entry = submit(IORING_OP_SEND, c, 1);
  entry->addr = (unsigned long)(c->tls ? c->out : requests);
  entry->len = c->tls ? c->out_bytes : length;
  entry->msg_flags = MSG_WAITALL | MSG_NOSIGNAL;
  c->is_sending = 1;
  c->queued = 0;
}

static int bio_write(void *bio, const char *from, int length) {
  struct connection *c = BIO_get_data(bio);
  if (!c->is_open) return write(c->fd, from, length);
  memcpy(c->out + c->out_bytes, from, length);
  c->out_bytes += length;
  return length;
}

static int bio_read(void *bio, char *into, int length) {
  struct connection *c = BIO_get_data(bio);
  BIO_clear_flags(bio, READ_AGAIN);
  if (!c->is_open) return read(c->fd, into, length);
  if (c->in_bytes == 0) {
    BIO_set_flags(bio, READ_AGAIN);
    return -1;
  }
  if ((size_t)length > c->in_bytes) length = c->in_bytes;
  memcpy(into, c->in, length);
  c->in += length;
  c->in_bytes -= length;
  return length;
}

static long bio_control(void *bio, int command, long value, void *extra) {
  (void)bio, (void)value, (void)extra;
  return command == FLUSH;
}

static void open_connection(struct connection *c, int port, void *context, void *method, size_t in_flight) {
  /* TLS uses ::1, because on the IPv4 loopback Muster pays extra to distinguish TLS from plain TCP. */
  struct sockaddr_in6 address = {.sin6_family = AF_INET6, .sin6_port = htons(port), .sin6_addr = IN6ADDR_LOOPBACK_INIT};
  if (!context) address.sin6_addr = (struct in6_addr){{{[10] = 255, 255, 127, 0, 0, 1}}};
  int yes = 1;
  c->fd = socket(AF_INET6, SOCK_STREAM, 0);
  check(connect(c->fd, (struct sockaddr *)&address, sizeof address) == 0, "connect");
  setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
  if (!context) return;
  size_t length = in_flight * request_bytes;
  c->out = malloc(length + (length / RECORD_BYTES + 1) * RECORD_EXTRA_BYTES + HANDSHAKE_BYTES);
  c->tls = SSL_new(context);
  void *bio = BIO_new(method);
  BIO_set_data(bio, c);
  BIO_set_init(bio, 1);
  SSL_set_bio(c->tls, bio, bio);
  check(SSL_connect(c->tls) == 1, "TLS");
}

static void greet(struct connection *c, const char *greeting, size_t length, long greeted) {
  if (length > 0) check((c->tls ? SSL_write(c->tls, greeting, length) : write(c->fd, greeting, length)) > 0, "write");
  while (greeted > 0) {
    long count = c->tls ? SSL_read(c->tls, plain, greeted) : read(c->fd, plain, greeted);
    check(count > 0, "connection closed by the server");
    greeted -= count;
  }
  c->is_open = 1;
}

/* Consumes received bytes and queues one request per complete response. Returns the response count. */
static long on_data(struct connection *c, const char *in, size_t length, size_t in_flight) {
  if (c->tls) {
    c->in = in;
    c->in_bytes = length;
    for (int count; (count = SSL_read(c->tls, plain, sizeof plain)) > 0;) c->received += count;
  } else c->received += length;
  long responses = c->received / response_bytes;
  if (responses == 0) return 0;
  c->received %= response_bytes;
  long now = now_us(CLOCK_MONOTONIC);
  if (in_flight == 1 && sample_count < SAMPLES_MAX) samples[sample_count++] = now - c->sent_us;
  c->sent_us = now;
  c->queued += responses;
  return responses;
}

static long poll_once(size_t in_flight) {
  struct __kernel_timespec timeout = {.tv_nsec = 100000000};
  struct io_uring_getevents_arg extra = {.ts = (unsigned long)&timeout};
  int options = IORING_ENTER_GETEVENTS | IORING_ENTER_EXT_ARG;
  int count = syscall(SYS_io_uring_enter, ring.fd, ring.to_submit, 1, options, &extra, sizeof extra);
  check(count >= 0 || errno == ETIME || errno == EINTR, "io_uring_enter");
  if (count > 0) ring.to_submit -= count;
  long completed = 0;
  unsigned head = *ring.cq_head, tail = __atomic_load_n(ring.cq_tail, __ATOMIC_ACQUIRE);
  for (; head != tail; head++) {
    struct io_uring_cqe *done = &ring.cqes[head & ring.cq_mask];
    struct connection *c = (void *)(done->user_data & ~1UL);
    errno = done->res < 0 ? -done->res : 0;
    if (done->user_data & 1) {
      check(done->res > 0, "write");
      c->is_sending = 0;
      c->out_bytes = 0;
    } else {
      check(done->res > 0 || done->res == -ENOBUFS, "connection closed by the server");
      unsigned short id = done->flags >> IORING_CQE_BUFFER_SHIFT;
      if (done->res > 0) {
        completed += on_data(c, buffers + (size_t)id * BUFFER_BYTES, done->res, in_flight);
        recycle_buffer(id);
      }
      if (!(done->flags & IORING_CQE_F_MORE)) receive_all(c);
    }
    send_queued(c);
  }
  __atomic_store_n(ring.cq_head, head, __ATOMIC_RELEASE);
  return completed;
}

static int compare_ints(const void *one, const void *other) {
  return *(const int *)one - *(const int *)other;
}

int main(int count, char **argv) {
  check(count == 10, "expected nine arguments");
  int connections = atoi(argv[3]), is_tls = strcmp(argv[2], "tls") == 0;
  size_t in_flight = atol(argv[4]), greeting_bytes = atol(argv[6]);
  request_bytes = atol(argv[8]);
  response_bytes = atol(argv[9]);
  char *greeting = malloc(greeting_bytes + 1);
  requests = malloc(request_bytes * in_flight);
  check(fread(greeting, 1, greeting_bytes, stdin) == greeting_bytes, "greeting");
  check(fread(requests, 1, request_bytes, stdin) == request_bytes, "request");
  for (size_t i = 1; i < in_flight; i++) memcpy(requests + i * request_bytes, requests, request_bytes);

  void *context = is_tls ? SSL_CTX_new(TLS_client_method()) : NULL, *method = NULL;
  if (is_tls) {
    /* Pin the cipher suite, because each server would choose a different one. */
    check(SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256"), "cipher");
    method = BIO_meth_new(SOURCE_SINK, "ring");
    BIO_meth_set_read(method, bio_read);
    BIO_meth_set_write(method, bio_write);
    BIO_meth_set_ctrl(method, bio_control);
  }
  open_ring();
  struct connection *all = calloc(connections, sizeof *all);
  for (int i = 0; i < connections; i++) {
    open_connection(&all[i], atoi(argv[1]), context, method, in_flight);
    greet(&all[i], greeting, greeting_bytes, atol(argv[7]));
  }
  long start_us = now_us(CLOCK_MONOTONIC), end_us = start_us + atol(argv[5]) * 1000, completed = 0;
  long cpu_us = now_us(CLOCK_PROCESS_CPUTIME_ID);
  for (int i = 0; i < connections; i++) {
    all[i].queued = in_flight;
    all[i].sent_us = now_us(CLOCK_MONOTONIC);
    receive_all(&all[i]);
    send_queued(&all[i]);
  }
  while (now_us(CLOCK_MONOTONIC) < end_us) completed += poll_once(in_flight);
  long took_us = now_us(CLOCK_MONOTONIC) - start_us;
  cpu_us = now_us(CLOCK_PROCESS_CPUTIME_ID) - cpu_us;
  qsort(samples, sample_count, sizeof *samples, compare_ints);
  long p50 = samples[sample_count / 2], p99 = samples[sample_count * 99 / 100];
  printf("%ld %ld %ld %ld %ld\n", completed, took_us, p50, p99, cpu_us);
  return 0;
}
