/*
 * Single-header C client for remote memory and remote processes in a Muster cluster.
 *
 *     #define MUSTER_IMPLEMENTATION   // in one of your .c files
 *     #include "muster.h"
 *
 * A program that runs on a cluster node needs nothing else. To connect from another machine, also define
 * MUSTER_TLS, link with -lssl -lcrypto, and call muster_connect_tls.
 *
 * Unless noted otherwise, functions return 0 or a positive result on success and a negative MUSTER_ERR_* code on
 * failure; muster_error returns the message. A connection is not thread-safe.
 * docs/reference/memory-protocol.md describes the wire protocol.
 */
#ifndef MUSTER_H
#define MUSTER_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <time.h>

/* The storage class of the functions. ether.h makes them static. */
#ifndef MUSTER_API
#define MUSTER_API
#endif

#ifdef __cplusplus
extern "C" {
#endif

enum {
  MUSTER_OK = 0,
  MUSTER_ERR_NOMEM = -1,
  MUSTER_ERR_INVALID = -2,
  MUSTER_ERR_CORRUPT = -3,
  MUSTER_ERR_OVERFLOW = -4,
  MUSTER_ERR_NETWORK = -5,
  MUSTER_ERR_TIMEOUT = -6,
  MUSTER_ERR_NOTFOUND = -7,
  MUSTER_ERR_DENIED = -8,
  MUSTER_ERR_QUOTA = -9,
  MUSTER_ERR_BUSY = -10
};

/* Reads and writes are split into chunks of this size, the most that a node forwards in one request. */
enum { MUSTER_CHUNK_MAX = 1 << 20 };

typedef struct muster_conn muster_conn_t;

/* Connects to the local node's memory server (usually port 9999). Returns NULL and sets errno on failure.
 * If the connection is lost, the next call reconnects. Regions tied to the lost connection are freed. */
MUSTER_API muster_conn_t *muster_connect(const char *host, int port);
/* Sets the response timeout (default: one minute), after which a call returns MUSTER_ERR_TIMEOUT. */
MUSTER_API void muster_set_timeout(muster_conn_t *conn, int milliseconds);
/* Authenticates with an API key. Required for processes and for regions that outlive the connection. */
MUSTER_API int muster_auth(muster_conn_t *conn, const char *api_key);
#ifdef MUSTER_TLS
/* Connects to any node over TLS. `ca_file` holds the cluster CA, as served at https://HOST:7443/ca.pem. */
MUSTER_API muster_conn_t *muster_connect_tls(const char *host, int port, const char *api_key, const char *ca_file);
#endif
MUSTER_API void muster_disconnect(muster_conn_t *conn);
/* Return the error code and the human-readable message of the last failed call. */
MUSTER_API int muster_errno(const muster_conn_t *conn);
MUSTER_API const char *muster_error(const muster_conn_t *conn);
MUSTER_API int muster_ping(muster_conn_t *conn);

/* Allocates a zero-filled region that is freed when the connection closes. Returns its handle, or 0. */
MUSTER_API uint64_t muster_rmalloc(muster_conn_t *conn, uint64_t size);
typedef struct {
  uint32_t seconds; /* lease duration; 0 keeps the region until it is freed */
  int persist;      /* nonzero: the region survives a reboot of its node */
  int replicas;     /* 2: replicate on two nodes, to survive the loss of one */
  int gpu;          /* nonzero: allocate on the NVIDIA GPU with the most free memory */
  int allow_untrusted; /* nonzero: also use untrusted nodes, unless the region is replicated */
} muster_lease_t;
/* Like muster_rmalloc, but the region outlives the connection. Requires authentication. */
MUSTER_API uint64_t muster_rmalloc_for(muster_conn_t *conn, uint64_t size, const muster_lease_t *lease);
/* Allocates on the node with the most free memory among those that match a node selector, such as "cpus>=4" or
 * "nas". "" matches every node. If `lease` is NULL, the region is freed when the connection closes. */
MUSTER_API uint64_t muster_rmalloc_on(muster_conn_t *conn, uint64_t size, const char *selector, const muster_lease_t *lease);
MUSTER_API int muster_rfree(muster_conn_t *conn, uint64_t handle);
MUSTER_API int muster_rrealloc(muster_conn_t *conn, uint64_t handle, uint64_t size);
/* Write or read any length; large transfers are split into chunks. Access past the end of the region fails. */
MUSTER_API int muster_rwrite(muster_conn_t *conn, uint64_t handle, uint64_t offset, const void *data, size_t length);
MUSTER_API int muster_rread(muster_conn_t *conn, uint64_t handle, uint64_t offset, void *data, size_t length);
/* Returns the size of a region in bytes, or a negative error code. */
MUSTER_API int64_t muster_rsize(muster_conn_t *conn, uint64_t handle);
/* Atomic compare-and-swap and add on the big-endian 64-bit integer at `offset`.
 * `*previous` receives the old value and `*sum` the new value; either pointer may be NULL. */
MUSTER_API int muster_rcas(muster_conn_t *conn, uint64_t handle, uint64_t offset, uint64_t expected, uint64_t next, uint64_t *previous);
MUSTER_API int muster_radd(muster_conn_t *conn, uint64_t handle, uint64_t offset, int64_t number, uint64_t *sum);

typedef enum { MUSTER_OP_WRITE = 0x20, MUSTER_OP_READ, MUSTER_OP_CAS, MUSTER_OP_ADD } muster_op_kind_t;

/* One operation of a batch. */
typedef struct {
  muster_op_kind_t kind;
  uint64_t offset;
  void *data; /* READ and WRITE: a buffer of `length` bytes */
  size_t length;
  uint64_t expected; /* CAS */
  uint64_t value;    /* CAS: the new value; ADD: the addend */
  uint64_t result;   /* set by CAS to the previous value, and by ADD to the new value */
  int code;          /* set to 0 or a negative error code */
} muster_op_t;

/* Runs operations on one region in order, in one round trip and without interleaving other clients. A failed
 * operation does not stop or undo the others. Returns 0 or the first error. */
MUSTER_API int muster_rbatch(muster_conn_t *conn, uint64_t handle, muster_op_t *ops, size_t count);

typedef struct {
  char node_id[64];
  char hostname[256]; /* the address of the node's memory server */
  int port;
  size_t total_memory; /* bytes that the node lends */
  size_t free_memory;  /* lent bytes that no region uses */
  int cpu_cores;       /* CPUs and GPUs that the node offers to tasks */
  int gpu_count;
  time_t last_heartbeat;
  char name[64];
  int trusted;
} muster_node_info_t;

/* Stores up to `capacity` of the online nodes that lend memory, and returns how many there are in total.
 * Requires authentication. */
MUSTER_API int muster_list_nodes(muster_conn_t *conn, muster_node_info_t *nodes, int capacity);

typedef struct {
  size_t memory_mb;
  int cpu_cores;
  int gpu_count;
  int timeout_sec;
  int allow_untrusted; /* nonzero: the process may run on an untrusted node */
} muster_resources_t;

typedef enum {
  MUSTER_PROC_PENDING,
  MUSTER_PROC_RUNNING,
  MUSTER_PROC_COMPLETED,
  MUSTER_PROC_FAILED,
  MUSTER_PROC_KILLED,
  MUSTER_PROC_TIMEOUT
} muster_proc_status_t;

/* Starts a process on a node with enough free resources. `argv` starts with the program name and ends with NULL.
 * `resources` may be NULL. The process outlives the connection. Returns its handle, or 0. */
MUSTER_API uint64_t muster_rspawn(muster_conn_t *conn, const char *command, char *const argv[], const muster_resources_t *resources);
/* Returns an muster_proc_status_t, or a negative error code. */
MUSTER_API int muster_rstatus(muster_conn_t *conn, uint64_t pid);
/* Waits for the process and returns its exit code. If it was killed, returns -1 and muster_errno returns 0. */
MUSTER_API int muster_rwait(muster_conn_t *conn, uint64_t pid);
MUSTER_API int muster_rkill(muster_conn_t *conn, uint64_t pid);
/* Read the process's output from `offset`, blocking until some is available.
 * Return the number of bytes read, or 0 at the end of the output. */
MUSTER_API ssize_t muster_rget_stdout(muster_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length);
MUSTER_API ssize_t muster_rget_stderr(muster_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length);

typedef struct {
  int index;
  char name[256];
  size_t memory_total;
  size_t memory_free;
  int compute_cap;   /* compute capability; 86 means 8.6 */
  float utilization; /* percent */
  float temperature; /* Celsius */
} muster_gpu_info_t;

/* Query the GPUs of the whole cluster, because a process may run on any node. Require authentication. */
MUSTER_API int muster_get_gpu_count(muster_conn_t *conn);
MUSTER_API int muster_get_gpu_info(muster_conn_t *conn, int index, muster_gpu_info_t *info);
/* Allocates a region on the GPU with this index. It is freed when the connection closes. Returns its handle, or 0. */
MUSTER_API uint64_t muster_gpu_malloc(muster_conn_t *conn, int index, uint64_t size);

#ifdef __cplusplus
}
#endif
#endif

#ifdef MUSTER_IMPLEMENTATION
#undef MUSTER_IMPLEMENTATION

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>
#ifdef MUSTER_TLS
#include <openssl/bio.h>
#include <openssl/sha.h>
#include <openssl/ssl.h>
#endif

/* With -std=c11, the C library hides POSIX declarations. Defining a feature macro here would have no
 * effect if the program has already included a system header, so declare what the Linux ABI specifies. */
#if defined(__linux__) && !defined(AI_PASSIVE)
struct addrinfo {
  int ai_flags, ai_family, ai_socktype, ai_protocol;
  socklen_t ai_addrlen;
  struct sockaddr *ai_addr;
  char *ai_canonname;
  struct addrinfo *ai_next;
};
int getaddrinfo(const char *host, const char *service, const struct addrinfo *options, struct addrinfo **found);
void freeaddrinfo(struct addrinfo *found);
#endif
#if defined(__linux__) && !defined(__cplusplus)
char *(strdup)(const char *text);
#endif
#if defined(__linux__) && !defined(CLOCK_MONOTONIC)
#include <pthread.h> /* defines struct timespec, also in C99 */
#define CLOCK_MONOTONIC 1
int clock_gettime(int clock, struct timespec *now);
int nanosleep(const struct timespec *duration, struct timespec *remaining);
#endif

enum {
  MUSTER_HEADER_BYTES = 24,
  MUSTER_PAYLOAD_MAX = 16 << 20,
  MUSTER_BATCH_MAX = 64 << 10,
  MUSTER_BATCH_RESPONSE_MAX = 2 << 20,
  MUSTER_SELECTOR_MAX = 512,
  MUSTER_ANY_GPU = 0xffff,
  MUSTER_ARGUMENTS_MAX = 64 << 10,
  MUSTER_CONNECT_MS = 10000,
  MUSTER_TIMEOUT_MS = 60000,
  /* A request fails when the node's kernel has acknowledged nothing for this long. A slow node is not affected. */
  MUSTER_SILENCE_SECONDS = 30,
  /* Circuit breaker: after this many consecutive failures, calls fail fast for 1 s, doubling each time. */
  MUSTER_FAILURES_MAX = 3,
  MUSTER_BACKOFF_MS_MAX = 30000,
  /* How long process calls keep retrying. Processes keep running while the node is unreachable. */
  MUSTER_UNREACHABLE_MS = 600000
};

struct muster_conn {
  char *host, *key;
  int port;
  int timeout_ms;
  /* -1 when disconnected. */
  int socket;
  int failures;
  int64_t retry_at_ms;
  uint32_t request;
  int code;
  char text[512];
#ifdef MUSTER_TLS
  SSL_CTX *context;
  SSL *tls;
#endif
};

static int64_t muster_now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void muster_put(unsigned char *to, uint64_t number, int bytes) {
  for (int i = bytes - 1; i >= 0; i--, number >>= 8) to[i] = (unsigned char)number;
}

static uint64_t muster_get(const unsigned char *from, int bytes) {
  uint64_t number = 0;
  for (int i = 0; i < bytes; i++) number = number << 8 | from[i];
  return number;
}

static int muster_fail(muster_conn_t *conn, int code, const char *text) {
  conn->code = code;
  snprintf(conn->text, sizeof conn->text, "%s", text);
  return code;
}

static void muster_close_socket(muster_conn_t *conn) {
#ifdef MUSTER_TLS
  SSL_free(conn->tls);
  conn->tls = NULL;
#endif
  if (conn->socket >= 0) close(conn->socket);
  conn->socket = -1;
}

/* Closes the connection, whose stream position is now unknown, and counts a failure. */
static int muster_abort(muster_conn_t *conn, int code, const char *text) {
  muster_close_socket(conn);
  if (++conn->failures >= MUSTER_FAILURES_MAX) {
    int exponent = conn->failures - MUSTER_FAILURES_MAX;
    conn->retry_at_ms = muster_now_ms() + (exponent < 5 ? 1000 << exponent : MUSTER_BACKOFF_MS_MAX);
  }
  return muster_fail(conn, code, text);
}

static ssize_t muster_transfer_some(muster_conn_t *conn, void *bytes, size_t length, int is_send) {
  if (length > 1 << 20) length = 1 << 20;
  errno = 0;
#ifdef MUSTER_TLS
  if (conn->tls != NULL) return is_send ? SSL_write(conn->tls, bytes, (int)length) : SSL_read(conn->tls, bytes, (int)length);
#endif
  for (;;) {
    ssize_t count = is_send ? send(conn->socket, bytes, length, MSG_NOSIGNAL) : recv(conn->socket, bytes, length, 0);
    if (count >= 0 || errno != EINTR) return count;
  }
}

static int muster_transfer_all(muster_conn_t *conn, const void *bytes, size_t length, int is_send) {
  char *at = (char *)bytes;
  while (length > 0) {
    ssize_t count = muster_transfer_some(conn, at, length, is_send);
    if (count <= 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) return muster_abort(conn, MUSTER_ERR_TIMEOUT, "timed out waiting for a response");
    if (count <= 0) return muster_abort(conn, MUSTER_ERR_NETWORK, "connection lost");
    at += count;
    length -= (size_t)count;
  }
  return 0;
}

static void muster_set_option(int fd, int level, int name, int value) { setsockopt(fd, level, name, &value, sizeof value); }

/* Lets the kernel detect a node that has lost power, or that a change of address has made unreachable. */
static void muster_configure_socket(int fd) {
  muster_set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
#if defined(TCP_KEEPIDLE)
  muster_set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, MUSTER_SILENCE_SECONDS / 2);
#elif defined(TCP_KEEPALIVE) /* macOS */
  muster_set_option(fd, IPPROTO_TCP, TCP_KEEPALIVE, MUSTER_SILENCE_SECONDS / 2);
#endif
#if defined(TCP_KEEPINTVL) && defined(TCP_KEEPCNT)
  muster_set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, MUSTER_SILENCE_SECONDS / 6);
  muster_set_option(fd, IPPROTO_TCP, TCP_KEEPCNT, 3);
#endif
#ifdef TCP_USER_TIMEOUT
  /* The kernel sends no probes while data is unacknowledged. */
  muster_set_option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, MUSTER_SILENCE_SECONDS * 1000);
#endif
}

/* Sends one request and stores up to `capacity` bytes of the response payload in `response`.
 * Returns the full payload length, or a negative error code. */
static int64_t muster_exchange(muster_conn_t *conn, int command, uint64_t *handle, const unsigned char *head, size_t head_bytes,
                              const void *data, size_t data_bytes, void *response, size_t capacity) {
  unsigned char frame[MUSTER_HEADER_BYTES + 64] = {0xe7, 0xe7, 0xe7, 0xe7, 2};
  conn->code = 0;
  frame[5] = (unsigned char)command;
  muster_put(frame + 8, *handle, 8);
  muster_put(frame + 16, head_bytes + data_bytes, 4);
  muster_put(frame + 20, ++conn->request, 4);
  if (head_bytes > 0) memcpy(frame + MUSTER_HEADER_BYTES, head, head_bytes);
  /* An idle connection sends no probes, so that its regions survive a short outage of the network. */
  muster_set_option(conn->socket, SOL_SOCKET, SO_KEEPALIVE, 1);
  if (muster_transfer_all(conn, frame, MUSTER_HEADER_BYTES + head_bytes, 1) < 0) return conn->code;
  if (data_bytes > 0 && muster_transfer_all(conn, data, data_bytes, 1) < 0) return conn->code;

  if (muster_transfer_all(conn, frame, MUSTER_HEADER_BYTES, 0) < 0) return conn->code;
  size_t length = (size_t)muster_get(frame + 16, 4);
  int is_error = frame[5] == 0xff;
  if (muster_get(frame, 4) != 0xe7e7e7e7 || frame[4] != 2 || muster_get(frame + 20, 4) != conn->request || length > MUSTER_PAYLOAD_MAX) {
    return muster_abort(conn, MUSTER_ERR_NETWORK, "malformed response; check that the server is a Muster node");
  }
  *handle = muster_get(frame + 8, 8);
  unsigned char error_payload[sizeof conn->text + 6] = {0};
  size_t received = 0;
  while (received < length) {
    unsigned char rest[256];
    size_t remaining = length - received;
    size_t space = is_error ? sizeof error_payload - 1 : capacity;
    unsigned char *to = received < space ? (is_error ? error_payload : (unsigned char *)response) + received : rest;
    size_t count = received < space ? space - received : sizeof rest;
    if (count > remaining) count = remaining;
    if (muster_transfer_all(conn, to, count, 0) < 0) return conn->code;
    received += count;
  }
  muster_set_option(conn->socket, SOL_SOCKET, SO_KEEPALIVE, 0);
  if (!is_error) return (int64_t)length;
  int code = (int)(int32_t)muster_get(error_payload, 4);
  return muster_fail(conn, code < 0 ? code : MUSTER_ERR_INVALID, (const char *)error_payload + 6);
}

/* Returns a connected socket, or -1 with errno set. */
static int muster_connect_socket(const struct addrinfo *to, int timeout_ms) {
  int fd = socket(to->ai_family, to->ai_socktype, to->ai_protocol);
  if (fd < 0) return -1;
  int flags = fcntl(fd, F_GETFL), reason = 0;
  socklen_t size = sizeof reason;
  struct pollfd ready = {fd, POLLOUT, 0};
  fcntl(fd, F_SETFD, FD_CLOEXEC);
  fcntl(fd, F_SETFL, flags | O_NONBLOCK);
  if (connect(fd, to->ai_addr, to->ai_addrlen) != 0) reason = errno;
  if (reason == EINPROGRESS) {
    if (poll(&ready, 1, timeout_ms < MUSTER_CONNECT_MS ? timeout_ms : MUSTER_CONNECT_MS) != 1) reason = ETIMEDOUT;
    else if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &reason, &size) != 0) reason = errno;
  }
  if (reason != 0) {
    close(fd);
    errno = reason;
    return -1;
  }
  fcntl(fd, F_SETFL, flags);
  muster_configure_socket(fd);
  return fd;
}

#ifdef MUSTER_TLS
/* A socket BIO that uses MSG_NOSIGNAL. OpenSSL's default would raise SIGPIPE on a closed connection. */
static int muster_bio_write(BIO *bio, const char *bytes, int length) {
  return (int)send(((muster_conn_t *)BIO_get_data(bio))->socket, bytes, (size_t)length, MSG_NOSIGNAL);
}
static int muster_bio_read(BIO *bio, char *bytes, int length) {
  return (int)recv(((muster_conn_t *)BIO_get_data(bio))->socket, bytes, (size_t)length, 0);
}
static long muster_bio_control(BIO *bio, int command, long number, void *pointer) {
  (void)bio, (void)number, (void)pointer;
  return command == BIO_CTRL_FLUSH;
}

static int muster_handshake(muster_conn_t *conn) {
  static BIO_METHOD *method;
  if (method == NULL && (method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "muster")) != NULL) {
    BIO_meth_set_write(method, muster_bio_write);
    BIO_meth_set_read(method, muster_bio_read);
    BIO_meth_set_ctrl(method, muster_bio_control);
  }
  BIO *bio = method == NULL ? NULL : BIO_new(method);
  if (bio == NULL || (conn->tls = SSL_new(conn->context)) == NULL) return 0;
  BIO_set_data(bio, conn);
  BIO_set_init(bio, 1);
  SSL_set_bio(conn->tls, bio, bio);
  return SSL_connect(conn->tls) == 1;
}
#endif

void muster_set_timeout(muster_conn_t *conn, int milliseconds) {
  struct timeval timeout = {milliseconds / 1000, milliseconds % 1000 * 1000};
  conn->timeout_ms = milliseconds;
  if (conn->socket < 0) return;
  setsockopt(conn->socket, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(conn->socket, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
}

/* The layout of a memory ticket, and of a node ticket. See docs/reference/memory-protocol.md. */
enum { MUSTER_SECRET_AT = 40, MUSTER_SECRET_LENGTH = 32, MUSTER_NODE_ID_LENGTH = 32, MUSTER_TICKET_MAX = 138 };

#ifdef MUSTER_TLS
/* Turns a memory ticket into a ticket for the node in the peer's certificate. Returns 0 if that names no node. */
static int muster_bind_ticket(SSL *tls, char *ticket) {
  /* Each has its DER tag and length. A cluster uses the second form until it is upgraded. */
  static const char *const uris[] = {"\x86\x2e" "muster://node/", "\x86\x2c" "muster:node:"};
  unsigned char *der = NULL, secret[MUSTER_SECRET_LENGTH], mask[SHA256_DIGEST_LENGTH];
  unsigned char input[SHA256_DIGEST_LENGTH + MUSTER_NODE_ID_LENGTH], *node_id = input + SHA256_DIGEST_LENGTH;
  int length = i2d_X509(sk_X509_value(SSL_get_peer_cert_chain(tls), 0), &der), found = 0;
  for (size_t form = 0; form < sizeof uris / sizeof *uris; form++) {
    const char *uri = uris[form];
    for (int at = 0; !found && at + (int)strlen(uri) + MUSTER_NODE_ID_LENGTH <= length; at++) {
      found = memcmp(der + at, uri, strlen(uri)) == 0;
      if (found) memcpy(node_id, der + at + strlen(uri), MUSTER_NODE_ID_LENGTH);
    }
  }
  OPENSSL_free(der);
  if (!found) return 0;
  char *end = ticket + MUSTER_SECRET_AT;
  memcpy(secret, end, sizeof secret);
  SHA256(secret, sizeof secret, input);
  SHA256(input, sizeof input, mask);
  end += snprintf(end, MUSTER_NODE_ID_LENGTH + 2, "%.32s_", (const char *)node_id);
  for (size_t at = 0; at < sizeof secret; at++) end += snprintf(end, 3, "%02x", (unsigned char)(secret[at] ^ mask[at]));
  return 1;
}
#endif

/* Sends AUTH on an open socket. The node gets a ticket, and never the key. */
static int muster_send_ticket(muster_conn_t *conn, const char *api_key) {
  uint64_t none = 0;
  char ticket[MUSTER_TICKET_MAX] = {0};
  strncat(ticket, api_key + strspn(api_key, " \t\r\n"), MUSTER_SECRET_AT + MUSTER_SECRET_LENGTH);
#ifdef MUSTER_TLS
  int has_secret = strlen(ticket) == MUSTER_SECRET_AT + MUSTER_SECRET_LENGTH;
  if (has_secret && conn->tls != NULL && !muster_bind_ticket(conn->tls, ticket))
    return muster_fail(conn, MUSTER_ERR_DENIED, "the server is not a node; check the address");
#endif
  int64_t response = muster_exchange(conn, 0x0f, &none, NULL, 0, ticket, strlen(ticket), NULL, 0);
  return response < 0 ? (int)response : 0;
}

/* Connects and authenticates. Returns 0, or a negative error code with errno set. */
static int muster_dial_once(muster_conn_t *conn) {
  char service[12];
  struct addrinfo options, *found = NULL;
  int reason = EHOSTUNREACH;
  memset(&options, 0, sizeof options);
  options.ai_socktype = SOCK_STREAM;
  snprintf(service, sizeof service, "%d", conn->port);
  if (getaddrinfo(conn->host, service, &options, &found) == 0) {
    for (struct addrinfo *at = found; at != NULL && conn->socket < 0; at = at->ai_next) {
      conn->socket = muster_connect_socket(at, conn->timeout_ms);
      reason = errno;
    }
    freeaddrinfo(found);
  }
  int code = 0;
  if (conn->socket < 0) {
    code = muster_abort(conn, reason == ETIMEDOUT ? MUSTER_ERR_TIMEOUT : MUSTER_ERR_NETWORK, strerror(reason));
    errno = reason;
    return code;
  }
  muster_set_timeout(conn, conn->timeout_ms);
#ifdef MUSTER_TLS
  errno = 0;
  if (conn->context != NULL && !muster_handshake(conn)) {
    int timed_out = errno == EAGAIN || errno == EWOULDBLOCK;
    code = timed_out ? muster_abort(conn, MUSTER_ERR_TIMEOUT, "timed out waiting for a response")
                   : muster_abort(conn, MUSTER_ERR_NETWORK, "TLS handshake failed; check the address and the CA file");
  }
#endif
  if (code == 0 && conn->key != NULL) {
    code = muster_send_ticket(conn, conn->key);
    if (code < 0) muster_close_socket(conn);
  }
  errno = EACCES;
  return code < 0 ? code : 0;
}

static int muster_dial(muster_conn_t *conn) {
  if (muster_now_ms() < conn->retry_at_ms) return muster_fail(conn, MUSTER_ERR_NETWORK, "the node is not responding; retry later");
  int code = muster_dial_once(conn);
  if (code != MUSTER_ERR_NETWORK) return code;
  /* No request has been sent yet, so a retry is always safe. Both attempts count as one failure. */
  conn->failures--;
  return muster_dial_once(conn);
}

/* Connects again if the connection was lost. */
static int muster_reconnect(muster_conn_t *conn) {
  struct pollfd readable = {conn->socket, POLLIN, 0};
  /* No request is in flight, so a readable socket means that the server closed the connection. */
  if (conn->socket >= 0 && poll(&readable, 1, 0) != 0) muster_close_socket(conn);
  return conn->socket < 0 ? muster_dial(conn) : 0;
}

/* All other commands are idempotent and may be retried. */
static int muster_is_non_idempotent(int command) {
  enum { ALLOC = 0x10, CAS = 0x22, ADD = 0x23, BATCH = 0x25, SPAWN = 0x30 };
  return command == ALLOC || command == CAS || command == ADD || command == BATCH || command == SPAWN;
}

/* Calls muster_exchange, reconnecting first if necessary. Retries an idempotent command once after a lost connection. */
static int64_t muster_request(muster_conn_t *conn, int command, uint64_t *handle, const unsigned char *head, size_t head_bytes,
                         const void *data, size_t data_bytes, void *response, size_t capacity) {
  for (int is_retry = 0;; is_retry = 1) {
    if (muster_reconnect(conn) < 0) return conn->code;
    int64_t count = muster_exchange(conn, command, handle, head, head_bytes, data, data_bytes, response, capacity);
    if (conn->socket >= 0) {
      conn->failures = 0;
      /* NOTFOUND on a retried FREE means that the first attempt succeeded. */
      return is_retry && command == 0x11 && count == MUSTER_ERR_NOTFOUND ? 0 : count;
    }
    if (is_retry || count != MUSTER_ERR_NETWORK || muster_is_non_idempotent(command)) return count;
  }
}

static muster_conn_t *muster_new(const char *host, int port, const char *api_key) {
  muster_conn_t *conn = (muster_conn_t *)calloc(1, sizeof *conn);
  if (conn == NULL) return NULL;
  conn->socket = -1;
  conn->port = port;
  conn->timeout_ms = MUSTER_TIMEOUT_MS;
  conn->host = strdup(host);
  conn->key = api_key == NULL ? NULL : strdup(api_key);
  return conn;
}

static muster_conn_t *muster_open(muster_conn_t *conn) {
  if (conn == NULL || muster_dial(conn) == 0) return conn;
  int reason = errno;
  muster_disconnect(conn);
  errno = reason;
  return NULL;
}

muster_conn_t *muster_connect(const char *host, int port) { return muster_open(muster_new(host, port, NULL)); }

int muster_auth(muster_conn_t *conn, const char *api_key) {
  int code = muster_reconnect(conn);
  if (code < 0) return code;
  code = muster_send_ticket(conn, api_key);
  if (code == MUSTER_ERR_NETWORK && (code = muster_reconnect(conn)) == 0) code = muster_send_ticket(conn, api_key);
  if (code < 0) return code;
  free(conn->key);
  conn->key = strdup(api_key);
  return 0;
}

#ifdef MUSTER_TLS
muster_conn_t *muster_connect_tls(const char *host, int port, const char *api_key, const char *ca_file) {
  muster_conn_t *conn = muster_new(host, port, api_key);
  if (conn == NULL) return NULL;
  conn->context = SSL_CTX_new(TLS_client_method());
  /* Verify the CA but not the host name, because node addresses change. */
  SSL_CTX_set_verify(conn->context, SSL_VERIFY_PEER, NULL);
  if (SSL_CTX_load_verify_locations(conn->context, ca_file, NULL) == 1) return muster_open(conn);
  muster_disconnect(conn);
  errno = ENOENT;
  return NULL;
}
#endif

void muster_disconnect(muster_conn_t *conn) {
  if (conn == NULL) return;
  muster_close_socket(conn);
#ifdef MUSTER_TLS
  SSL_CTX_free(conn->context);
#endif
  free(conn->host);
  free(conn->key);
  free(conn);
}

int muster_errno(const muster_conn_t *conn) { return conn->code; }
const char *muster_error(const muster_conn_t *conn) { return conn->code == 0 ? "" : conn->text; }

/* Reduces a result to 0 or a negative error code. */
static int muster_status(int64_t response) { return response < 0 ? (int)response : 0; }

int muster_ping(muster_conn_t *conn) {
  uint64_t none = 0;
  return muster_status(muster_request(conn, 0x01, &none, NULL, 0, NULL, 0, NULL, 0));
}

/* A NULL `lease` ties the region to the connection. A NULL `selector` allocates on the connected node. */
static uint64_t muster_alloc(muster_conn_t *conn, uint64_t size, const muster_lease_t *lease, const char *selector, int gpu_index) {
  unsigned char head[18] = {0};
  uint64_t handle = 0;
  muster_put(head, size, 8);
  if (lease != NULL) {
    muster_put(head + 8, lease->seconds, 4);
    head[12] = lease->seconds == 0 ? 2 : 1;
    head[13] = lease->persist != 0;
    head[14] = lease->replicas > 255 ? 255 : lease->replicas > 1 ? (unsigned char)lease->replicas : 0;
    head[15] = (lease->gpu ? 1 : 0) | (lease->allow_untrusted ? 2 : 0);
  }
  if (selector == NULL) return muster_request(conn, 0x10, &handle, head, 16, NULL, 0, NULL, 0) < 0 ? 0 : handle;
  if (strlen(selector) > MUSTER_SELECTOR_MAX) {
    muster_fail(conn, MUSTER_ERR_INVALID, "a node selector may have at most 512 characters");
    return 0;
  }
  head[15] |= gpu_index == MUSTER_ANY_GPU ? 4 : 5;
  muster_put(head + 16, (uint64_t)gpu_index, 2);
  return muster_request(conn, 0x10, &handle, head, sizeof head, selector, strlen(selector) + 1, NULL, 0) < 0 ? 0 : handle;
}

uint64_t muster_rmalloc(muster_conn_t *conn, uint64_t size) { return muster_alloc(conn, size, NULL, NULL, MUSTER_ANY_GPU); }
uint64_t muster_rmalloc_for(muster_conn_t *conn, uint64_t size, const muster_lease_t *lease) {
  return muster_alloc(conn, size, lease, NULL, MUSTER_ANY_GPU);
}
uint64_t muster_rmalloc_on(muster_conn_t *conn, uint64_t size, const char *selector, const muster_lease_t *lease) {
  return muster_alloc(conn, size, lease, selector == NULL ? "" : selector, MUSTER_ANY_GPU);
}

uint64_t muster_gpu_malloc(muster_conn_t *conn, int index, uint64_t size) {
  if (index >= 0 && index < MUSTER_ANY_GPU) return muster_alloc(conn, size, NULL, "", index);
  muster_fail(conn, MUSTER_ERR_INVALID, "the GPU index is out of range");
  return 0;
}

int muster_rfree(muster_conn_t *conn, uint64_t handle) {
  return muster_status(muster_request(conn, 0x11, &handle, NULL, 0, NULL, 0, NULL, 0));
}

int muster_rrealloc(muster_conn_t *conn, uint64_t handle, uint64_t size) {
  unsigned char head[16] = {0};
  muster_put(head, size, 8);
  head[12] = 255;
  return muster_status(muster_request(conn, 0x12, &handle, head, sizeof head, NULL, 0, NULL, 0));
}

int muster_rwrite(muster_conn_t *conn, uint64_t handle, uint64_t offset, const void *data, size_t length) {
  size_t done = 0;
  do {
    unsigned char head[8];
    uint64_t region = handle;
    size_t chunk = length - done < MUSTER_CHUNK_MAX ? length - done : (size_t)MUSTER_CHUNK_MAX;
    muster_put(head, offset + done, 8);
    int64_t response = muster_request(conn, 0x20, &region, head, sizeof head, (const char *)data + done, chunk, NULL, 0);
    if (response < 0) return (int)response;
    done += chunk;
  } while (done < length);
  return 0;
}

int muster_rread(muster_conn_t *conn, uint64_t handle, uint64_t offset, void *data, size_t length) {
  size_t done = 0;
  do {
    unsigned char head[12];
    uint64_t region = handle;
    size_t chunk = length - done < MUSTER_CHUNK_MAX ? length - done : (size_t)MUSTER_CHUNK_MAX;
    muster_put(head, offset + done, 8);
    muster_put(head + 8, chunk, 4);
    int64_t response = muster_request(conn, 0x21, &region, head, sizeof head, NULL, 0, (char *)data + done, chunk);
    if (response < 0) return (int)response;
    if ((size_t)response != chunk) return muster_abort(conn, MUSTER_ERR_NETWORK, "response length does not match the request");
    done += chunk;
  } while (done < length);
  return 0;
}

int64_t muster_rsize(muster_conn_t *conn, uint64_t handle) {
  unsigned char payload[16] = {0};
  int64_t response = muster_request(conn, 0x24, &handle, NULL, 0, NULL, 0, payload, sizeof payload);
  return response < 0 ? response : (int64_t)muster_get(payload + 8, 8);
}

int muster_rcas(muster_conn_t *conn, uint64_t handle, uint64_t offset, uint64_t expected, uint64_t next, uint64_t *previous) {
  unsigned char head[24], value[8] = {0};
  muster_put(head, offset, 8);
  muster_put(head + 8, expected, 8);
  muster_put(head + 16, next, 8);
  int64_t response = muster_request(conn, 0x22, &handle, head, sizeof head, NULL, 0, value, sizeof value);
  if (response >= 0 && previous != NULL) *previous = muster_get(value, 8);
  return muster_status(response);
}

int muster_radd(muster_conn_t *conn, uint64_t handle, uint64_t offset, int64_t number, uint64_t *sum) {
  unsigned char head[16], value[8] = {0};
  muster_put(head, offset, 8);
  muster_put(head + 8, (uint64_t)number, 8);
  int64_t response = muster_request(conn, 0x23, &handle, head, sizeof head, NULL, 0, value, sizeof value);
  if (response >= 0 && sum != NULL) *sum = muster_get(value, 8);
  return muster_status(response);
}

/* Appends the frame of an operation. Returns its length, or 0 if it is invalid or longer than `space`. */
static size_t muster_put_op(unsigned char *to, size_t space, uint64_t handle, const muster_op_t *op) {
  if (op->kind < MUSTER_OP_WRITE || op->kind > MUSTER_OP_ADD || op->length > MUSTER_PAYLOAD_MAX) return 0;
  size_t size = 8 + (op->kind == MUSTER_OP_WRITE ? op->length : op->kind == MUSTER_OP_READ ? 4 : op->kind == MUSTER_OP_CAS ? 16 : 8);
  if (MUSTER_HEADER_BYTES + size > space) return 0;
  muster_put(to, 0xe7e7e7e702000000 | (uint64_t)op->kind << 16, 8);
  muster_put(to + 8, handle, 8);
  muster_put(to + 16, (uint64_t)size << 32, 8);
  muster_put(to + 24, op->offset, 8);
  if (op->kind == MUSTER_OP_READ) muster_put(to + 32, op->length, 4);
  if (op->kind == MUSTER_OP_WRITE && op->length > 0) memcpy(to + 32, op->data, op->length);
  if (op->kind == MUSTER_OP_CAS) muster_put(to + 32, op->expected, 8);
  if (op->kind >= MUSTER_OP_CAS) muster_put(to + MUSTER_HEADER_BYTES + size - 8, op->value, 8);
  return MUSTER_HEADER_BYTES + size;
}

/* Stores the responses to a batch in its operations. Returns 0 or the first error. */
static int muster_get_ops(muster_conn_t *conn, const unsigned char *at, size_t left, muster_op_t *ops, size_t count) {
  for (muster_op_t *op = ops; op < ops + count; op++) {
    if (left < MUSTER_HEADER_BYTES) return muster_abort(conn, MUSTER_ERR_NETWORK, "malformed response to a batch");
    const unsigned char *payload = at + MUSTER_HEADER_BYTES;
    size_t size = (size_t)muster_get(at + 16, 4);
    size_t expected = op->kind == MUSTER_OP_WRITE ? 0 : op->kind == MUSTER_OP_READ ? op->length : 8;
    int is_error = at[5] == 0xff;
    if (size > left - MUSTER_HEADER_BYTES || (is_error ? size < 6 : size != expected))
      return muster_abort(conn, MUSTER_ERR_NETWORK, "malformed response to a batch");
    op->code = is_error ? (int)(int32_t)muster_get(payload, 4) : 0;
    if (is_error && conn->code == 0) {
      conn->code = op->code;
      snprintf(conn->text, sizeof conn->text, "%.*s", (int)size - 6, (const char *)payload + 6);
    }
    if (!is_error && op->kind == MUSTER_OP_READ && size > 0) memcpy(op->data, payload, size);
    if (!is_error && op->kind >= MUSTER_OP_CAS) op->result = muster_get(payload, 8);
    at = payload + size;
    left -= MUSTER_HEADER_BYTES + size;
  }
  return conn->code;
}

int muster_rbatch(muster_conn_t *conn, uint64_t handle, muster_op_t *ops, size_t count) {
  /* The request has been sent when the response arrives, so both use the same buffer. */
  unsigned char *buffer = (unsigned char *)malloc(MUSTER_BATCH_RESPONSE_MAX);
  int64_t response = buffer == NULL ? muster_fail(conn, MUSTER_ERR_NOMEM, "out of memory in the client") : 0;
  size_t length = 0;
  for (size_t i = 0; i < count && response == 0; i++) {
    size_t added = muster_put_op(buffer + length, MUSTER_BATCH_MAX - length, handle, &ops[i]);
    if (added == 0) response = muster_fail(conn, MUSTER_ERR_INVALID, "the batch has an invalid operation or more than 64 KiB of requests");
    length += added;
  }
  if (response == 0) response = muster_request(conn, 0x25, &handle, NULL, 0, buffer, length, buffer, MUSTER_BATCH_RESPONSE_MAX);
  for (size_t i = 0; i < count; i++) ops[i].code = response < 0 ? (int)response : MUSTER_ERR_NETWORK;
  if (response >= 0) response = muster_get_ops(conn, buffer, response > MUSTER_BATCH_RESPONSE_MAX ? 0 : (size_t)response, ops, count);
  free(buffer);
  return (int)response;
}

/* Copies a NUL-terminated string and returns the position after it. */
static const unsigned char *muster_get_text(const unsigned char *from, char *to, size_t capacity) {
  size_t length = strlen((const char *)from), kept = length < capacity ? length : capacity - 1;
  memcpy(to, from, kept);
  to[kept] = 0;
  return from + length + 1;
}

int muster_list_nodes(muster_conn_t *conn, muster_node_info_t *nodes, int capacity) {
  enum { FIXED_BYTES = 35, TEXTS = 3 };
  /* The extra zero bytes terminate the strings of a truncated entry. */
  unsigned char *payload = (unsigned char *)calloc(1, MUSTER_PAYLOAD_MAX + TEXTS);
  uint64_t none = 0;
  int count = 0;
  if (payload == NULL) return muster_fail(conn, MUSTER_ERR_NOMEM, "out of memory in the client");
  int64_t length = muster_request(conn, 0x43, &none, NULL, 0, NULL, 0, payload, MUSTER_PAYLOAD_MAX);
  for (const unsigned char *at = payload; at - payload + FIXED_BYTES < length; count++) {
    muster_node_info_t node;
    node.total_memory = (size_t)muster_get(at, 8);
    node.free_memory = (size_t)muster_get(at + 8, 8);
    node.last_heartbeat = (time_t)muster_get(at + 16, 8);
    node.cpu_cores = (int)muster_get(at + 24, 4);
    node.gpu_count = (int)muster_get(at + 28, 4);
    node.port = (int)muster_get(at + 32, 2);
    node.trusted = at[34];
    at = muster_get_text(at + FIXED_BYTES, node.node_id, sizeof node.node_id);
    at = muster_get_text(at, node.name, sizeof node.name);
    at = muster_get_text(at, node.hostname, sizeof node.hostname);
    if (count < capacity) nodes[count] = node;
  }
  free(payload);
  return length < 0 ? (int)length : count;
}

uint64_t muster_rspawn(muster_conn_t *conn, const char *command, char *const argv[], const muster_resources_t *resources) {
  static const muster_resources_t none = {0, 0, 0, 0, 0};
  const muster_resources_t *options = resources == NULL ? &none : resources;
  unsigned char head[16];
  muster_put(head, options->memory_mb, 4);
  muster_put(head + 4, (uint64_t)options->cpu_cores, 4);
  muster_put(head + 8, options->allow_untrusted ? 2 : 0, 2);
  muster_put(head + 10, (unsigned)options->gpu_count > 0xffff ? 0xffff : (uint64_t)options->gpu_count, 2);
  muster_put(head + 12, (uint64_t)options->timeout_sec, 4);
  char *args = (char *)malloc(MUSTER_ARGUMENTS_MAX);
  size_t length = 0;
  uint64_t pid = 0;
  int fits = args != NULL;
  for (int i = 0; fits && (i == 0 || (argv != NULL && argv[0] != NULL && argv[i] != NULL)); i++) {
    const char *arg = i == 0 ? command : argv[i];
    size_t bytes = strlen(arg) + 1;
    fits = length + bytes <= MUSTER_ARGUMENTS_MAX - sizeof head;
    if (fits) memcpy(args + length, arg, bytes);
    length += bytes;
  }
  if (!fits) muster_fail(conn, MUSTER_ERR_INVALID, "the arguments are too long");
  else if (muster_request(conn, 0x30, &pid, head, sizeof head, args, length, NULL, 0) < 0) pid = 0;
  free(args);
  return pid;
}

int muster_get_gpu_count(muster_conn_t *conn) {
  unsigned char count[4] = {0};
  uint64_t none = 0;
  int64_t response = muster_request(conn, 0x50, &none, NULL, 0, NULL, 0, count, sizeof count);
  return response < 0 ? (int)response : (int)muster_get(count, 4);
}

static float muster_get_float(const unsigned char *from) {
  uint32_t bits = (uint32_t)muster_get(from, 4);
  float number;
  memcpy(&number, &bits, sizeof number);
  return number;
}

int muster_get_gpu_info(muster_conn_t *conn, int index, muster_gpu_info_t *info) {
  unsigned char head[4], payload[288] = {0};
  uint64_t none = 0;
  muster_put(head, (uint64_t)index, 4);
  int64_t response = muster_request(conn, 0x51, &none, head, sizeof head, NULL, 0, payload, sizeof payload);
  if (response < 0) return (int)response;
  info->index = (int)(int32_t)muster_get(payload, 4);
  memcpy(info->name, payload + 4, sizeof info->name);
  info->name[sizeof info->name - 1] = 0;
  info->memory_total = (size_t)muster_get(payload + 260, 8);
  info->memory_free = (size_t)muster_get(payload + 268, 8);
  info->compute_cap = (int)(int32_t)muster_get(payload + 276, 4);
  info->utilization = muster_get_float(payload + 280);
  info->temperature = muster_get_float(payload + 284);
  return 0;
}

static int muster_state(muster_conn_t *conn, int command, uint64_t pid, const unsigned char *head, size_t head_bytes, int *exit_code) {
  unsigned char state[8] = {0};
  int64_t response = muster_request(conn, command, &pid, head, head_bytes, NULL, 0, state, sizeof state);
  if (exit_code != NULL) *exit_code = (int)(int32_t)muster_get(state + 4, 4);
  return response < 0 ? (int)response : state[0];
}

int muster_rstatus(muster_conn_t *conn, uint64_t pid) { return muster_state(conn, 0x31, pid, NULL, 0, NULL); }

/* Returns whether to retry a process call, after a short sleep. Processes keep running while the node restarts. */
static int muster_should_retry(int64_t response, int64_t *last_response_ms) {
  const struct timespec pause = {0, 200 * 1000 * 1000};
  if (response != MUSTER_ERR_TIMEOUT && response != MUSTER_ERR_NETWORK) *last_response_ms = muster_now_ms();
  else if (muster_now_ms() - *last_response_ms < MUSTER_UNREACHABLE_MS) return nanosleep(&pause, NULL) == 0;
  return 0;
}

int muster_rwait(muster_conn_t *conn, uint64_t pid) {
  unsigned char head[4];
  int state, exit_code = -1, wait_ms = conn->timeout_ms / 2;
  int64_t last_response_ms = muster_now_ms();
  muster_put(head, (uint64_t)(wait_ms < MUSTER_TIMEOUT_MS ? wait_ms : MUSTER_TIMEOUT_MS), 4);
  do state = muster_state(conn, 0x35, pid, head, sizeof head, &exit_code);
  while (state == MUSTER_PROC_PENDING || state == MUSTER_PROC_RUNNING || muster_should_retry(state, &last_response_ms));
  return state < 0 ? state : exit_code;
}

int muster_rkill(muster_conn_t *conn, uint64_t pid) {
  return muster_status(muster_request(conn, 0x32, &pid, NULL, 0, NULL, 0, NULL, 0));
}

static ssize_t muster_output(muster_conn_t *conn, int command, uint64_t pid, uint64_t offset, char *buffer, size_t length) {
  const struct timespec pause = {0, 50 * 1000 * 1000};
  unsigned char head[12], *response;
  if (length == 0) return muster_fail(conn, MUSTER_ERR_INVALID, "the output buffer length is 0");
  if (length > MUSTER_PAYLOAD_MAX - 1) length = MUSTER_PAYLOAD_MAX - 1;
  if ((response = (unsigned char *)malloc(length + 1)) == NULL) return muster_fail(conn, MUSTER_ERR_NOMEM, "out of memory in the client");
  muster_put(head, offset, 8);
  muster_put(head + 8, length, 4);
  int64_t last_response_ms = muster_now_ms();
  ssize_t count;
  for (;;) {
    uint64_t process = pid;
    count = (ssize_t)muster_request(conn, command, &process, head, sizeof head, NULL, 0, response, length + 1);
    if (muster_should_retry(count, &last_response_ms)) continue;
    if (count != 1 || response[0] == 0) break;
    nanosleep(&pause, NULL);
  }
  if (count > 1) memcpy(buffer, response + 1, (size_t)count - 1);
  free(response);
  return count > 0 ? count - 1 : count;
}

ssize_t muster_rget_stdout(muster_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length) {
  return muster_output(conn, 0x33, pid, offset, buffer, length);
}
ssize_t muster_rget_stderr(muster_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length) {
  return muster_output(conn, 0x34, pid, offset, buffer, length);
}

#endif
