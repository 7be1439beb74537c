/*
 * Single-header C client for remote memory and remote processes in a Muster cluster.
 *
 *     #define MUSTER_IMPLEMENTATION   // in one of your .c files
 *     #include "muster.h"
 *
 * A program that runs on a cluster node needs nothing else. To connect from another machine, also define
 * MUSTER_TLS, link with -lssl -lcrypto, and call ether_connect_tls.
 *
 * Unless noted otherwise, functions return 0 or a positive result on success and a negative ETHER_ERR_* code on
 * failure; ether_error returns the message. A connection is not thread-safe.
 * docs/guides/remote-memory.md describes the wire protocol.
 */
#ifndef MUSTER_H
#define MUSTER_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#ifdef __cplusplus
extern "C" {
#endif

enum {
  ETHER_OK = 0,
  ETHER_ERR_NOMEM = -1,
  ETHER_ERR_INVALID = -2,
  ETHER_ERR_CORRUPT = -3,
  ETHER_ERR_OVERFLOW = -4,
  ETHER_ERR_NETWORK = -5,
  ETHER_ERR_TIMEOUT = -6,
  ETHER_ERR_NOTFOUND = -7,
  ETHER_ERR_DENIED = -8,
  ETHER_ERR_QUOTA = -9,
  ETHER_ERR_BUSY = -10
};

typedef struct ether_conn ether_conn_t;

/* Connects to the local node's memory server (usually port 9999). Returns NULL and sets errno on failure.
 * If the connection is lost, the next call reconnects. Regions tied to the lost connection are freed. */
ether_conn_t *ether_connect(const char *host, int port);
/* Sets the response timeout (default: one minute), after which a call returns ETHER_ERR_TIMEOUT. */
void ether_set_timeout(ether_conn_t *conn, int milliseconds);
/* Authenticates with an API key. Required for processes and for regions that outlive the connection. */
int ether_auth(ether_conn_t *conn, const char *api_key);
#ifdef MUSTER_TLS
/* Connects to any node over TLS. `ca_file` holds the cluster CA, as served at https://HOST:7443/ca.pem. */
ether_conn_t *ether_connect_tls(const char *host, int port, const char *api_key, const char *ca_file);
#endif
void ether_disconnect(ether_conn_t *conn);
/* Return the error code and the human-readable message of the last failed call. */
int ether_errno(const ether_conn_t *conn);
const char *ether_error(const ether_conn_t *conn);
int ether_ping(ether_conn_t *conn);

/* Allocates a zero-filled region that is freed when the connection closes. Returns its handle, or 0. */
uint64_t ether_rmalloc(ether_conn_t *conn, uint64_t size);
typedef struct {
  uint32_t seconds; /* lease duration; 0 keeps the region until it is freed */
  int persist;      /* nonzero: the region survives a reboot of its node */
  int replicas;     /* 2: replicate on two nodes, to survive the loss of one */
  int gpu;          /* nonzero: allocate on the NVIDIA GPU with the most free memory */
  int allow_untrusted; /* nonzero: also use untrusted nodes, unless the region is replicated */
} ether_lease_t;
/* Like ether_rmalloc, but the region outlives the connection. Requires authentication. */
uint64_t ether_rmalloc_for(ether_conn_t *conn, uint64_t size, const ether_lease_t *lease);
int ether_rfree(ether_conn_t *conn, uint64_t handle);
int ether_rrealloc(ether_conn_t *conn, uint64_t handle, uint64_t size);
/* Write or read any length; large transfers are split into chunks. Access past the end of the region fails. */
int ether_rwrite(ether_conn_t *conn, uint64_t handle, uint64_t offset, const void *data, size_t length);
int ether_rread(ether_conn_t *conn, uint64_t handle, uint64_t offset, void *data, size_t length);
/* Returns the size of a region in bytes, or a negative error code. */
int64_t ether_rsize(ether_conn_t *conn, uint64_t handle);
/* Atomic compare-and-swap and add on the big-endian 64-bit integer at `offset`.
 * `*previous` receives the old value and `*sum` the new value; either pointer may be NULL. */
int ether_rcas(ether_conn_t *conn, uint64_t handle, uint64_t offset, uint64_t expected, uint64_t next, uint64_t *previous);
int ether_radd(ether_conn_t *conn, uint64_t handle, uint64_t offset, int64_t number, uint64_t *sum);

typedef struct {
  size_t memory_mb;
  int cpu_cores;
  int gpu_count;
  int timeout_sec;
  int allow_untrusted; /* nonzero: the process may run on an untrusted node */
} ether_resources_t;

typedef enum {
  ETHER_PROC_PENDING,
  ETHER_PROC_RUNNING,
  ETHER_PROC_COMPLETED,
  ETHER_PROC_FAILED,
  ETHER_PROC_KILLED,
  ETHER_PROC_TIMEOUT
} ether_proc_status_t;

/* Starts a process on a node with enough free resources. `argv` starts with the program name and ends with NULL.
 * `resources` may be NULL. The process outlives the connection. Returns its handle, or 0. */
uint64_t ether_rspawn(ether_conn_t *conn, const char *command, char *const argv[], const ether_resources_t *resources);
/* Returns an ether_proc_status_t, or a negative error code. */
int ether_rstatus(ether_conn_t *conn, uint64_t pid);
/* Waits for the process and returns its exit code. If it was killed, returns -1 and ether_errno returns 0. */
int ether_rwait(ether_conn_t *conn, uint64_t pid);
int ether_rkill(ether_conn_t *conn, uint64_t pid);
/* Read the process's output from `offset`, blocking until some is available.
 * Return the number of bytes read, or 0 at the end of the output. */
ssize_t ether_rget_stdout(ether_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length);
ssize_t ether_rget_stderr(ether_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length);

typedef struct {
  int index;
  char name[256];
  size_t memory_total;
  size_t memory_free;
  int compute_cap;   /* compute capability; 86 means 8.6 */
  float utilization; /* percent */
  float temperature; /* Celsius */
} ether_gpu_info_t;

/* Query the GPUs of the whole cluster, because a process may run on any node. Require authentication. */
int ether_get_gpu_count(ether_conn_t *conn);
int ether_get_gpu_info(ether_conn_t *conn, int index, ether_gpu_info_t *info);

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
#include <time.h>
#include <unistd.h>
#ifdef MUSTER_TLS
#include <openssl/bio.h>
#include <openssl/ssl.h>
#endif

enum {
  ETHER_HEADER_BYTES = 24,
  ETHER_PAYLOAD_MAX = 16 << 20,
  /* The most that a node forwards in one request for a region on another node. */
  ETHER_CHUNK_MAX = 1 << 20,
  ETHER_ARGUMENTS_MAX = 64 << 10,
  ETHER_CONNECT_MS = 10000,
  ETHER_TIMEOUT_MS = 60000,
  /* Circuit breaker: after this many consecutive failures, calls fail fast for 1 s, doubling each time. */
  ETHER_FAILURES_MAX = 3,
  ETHER_BACKOFF_MS_MAX = 30000,
  /* How long process calls keep retrying. Processes keep running while the node is unreachable. */
  ETHER_UNREACHABLE_MS = 600000
};

struct ether_conn {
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

static int64_t ether_now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void ether_put(unsigned char *to, uint64_t number, int bytes) {
  for (int i = bytes - 1; i >= 0; i--, number >>= 8) to[i] = (unsigned char)number;
}

static uint64_t ether_get(const unsigned char *from, int bytes) {
  uint64_t number = 0;
  for (int i = 0; i < bytes; i++) number = number << 8 | from[i];
  return number;
}

static int ether_fail(ether_conn_t *conn, int code, const char *text) {
  conn->code = code;
  snprintf(conn->text, sizeof conn->text, "%s", text);
  return code;
}

static void ether_close_socket(ether_conn_t *conn) {
#ifdef MUSTER_TLS
  SSL_free(conn->tls);
  conn->tls = NULL;
#endif
  if (conn->socket >= 0) close(conn->socket);
  conn->socket = -1;
}

/* Closes the connection, whose stream position is now unknown, and counts a failure. */
static int ether_abort(ether_conn_t *conn, int code, const char *text) {
  ether_close_socket(conn);
  if (++conn->failures >= ETHER_FAILURES_MAX) {
    int exponent = conn->failures - ETHER_FAILURES_MAX;
    conn->retry_at_ms = ether_now_ms() + (exponent < 5 ? 1000 << exponent : ETHER_BACKOFF_MS_MAX);
  }
  return ether_fail(conn, code, text);
}

static ssize_t ether_transfer_some(ether_conn_t *conn, void *bytes, size_t length, int is_send) {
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

static int ether_transfer_all(ether_conn_t *conn, const void *bytes, size_t length, int is_send) {
  char *at = (char *)bytes;
  while (length > 0) {
    ssize_t count = ether_transfer_some(conn, at, length, is_send);
    if (count <= 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) return ether_abort(conn, ETHER_ERR_TIMEOUT, "timed out waiting for a response");
    if (count <= 0) return ether_abort(conn, ETHER_ERR_NETWORK, "connection lost");
    at += count;
    length -= (size_t)count;
  }
  return 0;
}

/* Sends one request and stores up to `capacity` bytes of the response payload in `response`.
 * Returns the full payload length, or a negative error code. */
static int64_t ether_exchange(ether_conn_t *conn, int command, uint64_t *handle, const unsigned char *head, size_t head_bytes,
                              const void *data, size_t data_bytes, void *response, size_t capacity) {
  unsigned char frame[ETHER_HEADER_BYTES + 64] = {0xe7, 0xe7, 0xe7, 0xe7, 2};
  conn->code = 0;
  frame[5] = (unsigned char)command;
  ether_put(frame + 8, *handle, 8);
  ether_put(frame + 16, head_bytes + data_bytes, 4);
  ether_put(frame + 20, ++conn->request, 4);
  if (head_bytes > 0) memcpy(frame + ETHER_HEADER_BYTES, head, head_bytes);
  if (ether_transfer_all(conn, frame, ETHER_HEADER_BYTES + head_bytes, 1) < 0) return conn->code;
  if (data_bytes > 0 && ether_transfer_all(conn, data, data_bytes, 1) < 0) return conn->code;

  if (ether_transfer_all(conn, frame, ETHER_HEADER_BYTES, 0) < 0) return conn->code;
  size_t length = (size_t)ether_get(frame + 16, 4);
  int is_error = frame[5] == 0xff;
  if (ether_get(frame, 4) != 0xe7e7e7e7 || frame[4] != 2 || ether_get(frame + 20, 4) != conn->request || length > ETHER_PAYLOAD_MAX) {
    return ether_abort(conn, ETHER_ERR_NETWORK, "malformed response; check that the server is a Muster node");
  }
  *handle = ether_get(frame + 8, 8);
  unsigned char error_payload[sizeof conn->text + 6] = {0};
  size_t received = 0;
  while (received < length) {
    unsigned char rest[256];
    size_t remaining = length - received;
    size_t space = is_error ? sizeof error_payload - 1 : capacity;
    unsigned char *to = received < space ? (is_error ? error_payload : (unsigned char *)response) + received : rest;
    size_t count = received < space ? space - received : sizeof rest;
    if (count > remaining) count = remaining;
    if (ether_transfer_all(conn, to, count, 0) < 0) return conn->code;
    received += count;
  }
  if (!is_error) return (int64_t)length;
  int code = (int)(int32_t)ether_get(error_payload, 4);
  return ether_fail(conn, code < 0 ? code : ETHER_ERR_INVALID, (const char *)error_payload + 6);
}

/* Returns a connected socket, or -1 with errno set. */
static int ether_connect_socket(const struct addrinfo *to, int timeout_ms) {
  int fd = socket(to->ai_family, to->ai_socktype, to->ai_protocol);
  if (fd < 0) return -1;
  int flags = fcntl(fd, F_GETFL), reason = 0, on = 1;
  socklen_t size = sizeof reason;
  struct pollfd ready = {fd, POLLOUT, 0};
  fcntl(fd, F_SETFD, FD_CLOEXEC);
  fcntl(fd, F_SETFL, flags | O_NONBLOCK);
  if (connect(fd, to->ai_addr, to->ai_addrlen) != 0) reason = errno;
  if (reason == EINPROGRESS) {
    if (poll(&ready, 1, timeout_ms < ETHER_CONNECT_MS ? timeout_ms : ETHER_CONNECT_MS) != 1) reason = ETIMEDOUT;
    else if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &reason, &size) != 0) reason = errno;
  }
  if (reason != 0) {
    close(fd);
    errno = reason;
    return -1;
  }
  fcntl(fd, F_SETFL, flags);
  setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  return fd;
}

#ifdef MUSTER_TLS
/* A socket BIO that uses MSG_NOSIGNAL. OpenSSL's default would raise SIGPIPE on a closed connection. */
static int ether_bio_write(BIO *bio, const char *bytes, int length) {
  return (int)send(((ether_conn_t *)BIO_get_data(bio))->socket, bytes, (size_t)length, MSG_NOSIGNAL);
}
static int ether_bio_read(BIO *bio, char *bytes, int length) {
  return (int)recv(((ether_conn_t *)BIO_get_data(bio))->socket, bytes, (size_t)length, 0);
}
static long ether_bio_control(BIO *bio, int command, long number, void *pointer) {
  (void)bio, (void)number, (void)pointer;
  return command == BIO_CTRL_FLUSH;
}

static int ether_handshake(ether_conn_t *conn) {
  static BIO_METHOD *method;
  if (method == NULL && (method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "muster")) != NULL) {
    BIO_meth_set_write(method, ether_bio_write);
    BIO_meth_set_read(method, ether_bio_read);
    BIO_meth_set_ctrl(method, ether_bio_control);
  }
  BIO *bio = method == NULL ? NULL : BIO_new(method);
  if (bio == NULL || (conn->tls = SSL_new(conn->context)) == NULL) return 0;
  BIO_set_data(bio, conn);
  BIO_set_init(bio, 1);
  SSL_set_bio(conn->tls, bio, bio);
  return SSL_connect(conn->tls) == 1;
}
#endif

void ether_set_timeout(ether_conn_t *conn, int milliseconds) {
  struct timeval timeout = {milliseconds / 1000, milliseconds % 1000 * 1000};
  conn->timeout_ms = milliseconds;
  if (conn->socket < 0) return;
  setsockopt(conn->socket, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(conn->socket, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
}

/* Connects and authenticates. Returns 0, or a negative error code with errno set. */
static int ether_dial_once(ether_conn_t *conn) {
  char service[12];
  struct addrinfo options = {0}, *found = NULL;
  int reason = EHOSTUNREACH;
  options.ai_socktype = SOCK_STREAM;
  snprintf(service, sizeof service, "%d", conn->port);
  if (getaddrinfo(conn->host, service, &options, &found) == 0) {
    for (struct addrinfo *at = found; at != NULL && conn->socket < 0; at = at->ai_next) {
      conn->socket = ether_connect_socket(at, conn->timeout_ms);
      reason = errno;
    }
    freeaddrinfo(found);
  }
  int code = 0;
  if (conn->socket < 0) {
    code = ether_abort(conn, reason == ETIMEDOUT ? ETHER_ERR_TIMEOUT : ETHER_ERR_NETWORK, strerror(reason));
    errno = reason;
    return code;
  }
  ether_set_timeout(conn, conn->timeout_ms);
#ifdef MUSTER_TLS
  errno = 0;
  if (conn->context != NULL && !ether_handshake(conn)) {
    int timed_out = errno == EAGAIN || errno == EWOULDBLOCK;
    code = timed_out ? ether_abort(conn, ETHER_ERR_TIMEOUT, "timed out waiting for a response")
                   : ether_abort(conn, ETHER_ERR_NETWORK, "TLS handshake failed; check the address and the CA file");
  }
#endif
  if (code == 0 && conn->key != NULL) {
    uint64_t none = 0;
    code = (int)ether_exchange(conn, 0x0f, &none, NULL, 0, conn->key, strlen(conn->key), NULL, 0);
    if (code < 0) ether_close_socket(conn);
  }
  errno = EACCES;
  return code < 0 ? code : 0;
}

static int ether_dial(ether_conn_t *conn) {
  if (ether_now_ms() < conn->retry_at_ms) return ether_fail(conn, ETHER_ERR_NETWORK, "the node is not responding; retry later");
  int code = ether_dial_once(conn);
  if (code != ETHER_ERR_NETWORK) return code;
  /* No request has been sent yet, so a retry is always safe. Both attempts count as one failure. */
  conn->failures--;
  return ether_dial_once(conn);
}

/* All other commands are idempotent and may be retried. */
static int ether_is_non_idempotent(int command) {
  enum { ALLOC = 0x10, CAS = 0x22, ADD = 0x23, SPAWN = 0x30 };
  return command == ALLOC || command == CAS || command == ADD || command == SPAWN;
}

/* Calls ether_exchange, reconnecting first if necessary. Retries an idempotent command once after a lost connection. */
static int64_t ether_request(ether_conn_t *conn, int command, uint64_t *handle, const unsigned char *head, size_t head_bytes,
                         const void *data, size_t data_bytes, void *response, size_t capacity) {
  struct pollfd readable = {conn->socket, POLLIN, 0};
  /* No request is in flight, so a readable socket means that the server closed the connection. */
  if (conn->socket >= 0 && poll(&readable, 1, 0) != 0) ether_close_socket(conn);
  for (int is_retry = 0;; is_retry = 1) {
    if (conn->socket < 0 && ether_dial(conn) < 0) return conn->code;
    int64_t count = ether_exchange(conn, command, handle, head, head_bytes, data, data_bytes, response, capacity);
    if (conn->socket >= 0) {
      conn->failures = 0;
      /* NOTFOUND on a retried FREE means that the first attempt succeeded. */
      return is_retry && command == 0x11 && count == ETHER_ERR_NOTFOUND ? 0 : count;
    }
    if (is_retry || count != ETHER_ERR_NETWORK || ether_is_non_idempotent(command)) return count;
  }
}

static ether_conn_t *ether_new(const char *host, int port, const char *api_key) {
  ether_conn_t *conn = (ether_conn_t *)calloc(1, sizeof *conn);
  if (conn == NULL) return NULL;
  conn->socket = -1;
  conn->port = port;
  conn->timeout_ms = ETHER_TIMEOUT_MS;
  conn->host = strdup(host);
  conn->key = api_key == NULL ? NULL : strdup(api_key);
  return conn;
}

static ether_conn_t *ether_open(ether_conn_t *conn) {
  if (conn == NULL || ether_dial(conn) == 0) return conn;
  int reason = errno;
  ether_disconnect(conn);
  errno = reason;
  return NULL;
}

ether_conn_t *ether_connect(const char *host, int port) { return ether_open(ether_new(host, port, NULL)); }

int ether_auth(ether_conn_t *conn, const char *api_key) {
  uint64_t none = 0;
  int64_t response = ether_request(conn, 0x0f, &none, NULL, 0, api_key, strlen(api_key), NULL, 0);
  if (response < 0) return (int)response;
  free(conn->key);
  conn->key = strdup(api_key);
  return 0;
}

#ifdef MUSTER_TLS
ether_conn_t *ether_connect_tls(const char *host, int port, const char *api_key, const char *ca_file) {
  ether_conn_t *conn = ether_new(host, port, api_key);
  if (conn == NULL) return NULL;
  conn->context = SSL_CTX_new(TLS_client_method());
  /* Verify the CA but not the host name, because node addresses change. */
  SSL_CTX_set_verify(conn->context, SSL_VERIFY_PEER, NULL);
  if (SSL_CTX_load_verify_locations(conn->context, ca_file, NULL) == 1) return ether_open(conn);
  ether_disconnect(conn);
  errno = ENOENT;
  return NULL;
}
#endif

void ether_disconnect(ether_conn_t *conn) {
  if (conn == NULL) return;
  ether_close_socket(conn);
#ifdef MUSTER_TLS
  SSL_CTX_free(conn->context);
#endif
  free(conn->host);
  free(conn->key);
  free(conn);
}

int ether_errno(const ether_conn_t *conn) { return conn->code; }
const char *ether_error(const ether_conn_t *conn) { return conn->code == 0 ? "" : conn->text; }

/* Reduces a result to 0 or a negative error code. */
static int ether_status(int64_t response) { return response < 0 ? (int)response : 0; }

int ether_ping(ether_conn_t *conn) {
  uint64_t none = 0;
  return ether_status(ether_request(conn, 0x01, &none, NULL, 0, NULL, 0, NULL, 0));
}

/* A NULL `lease` ties the region to the connection. */
static uint64_t ether_alloc(ether_conn_t *conn, uint64_t size, const ether_lease_t *lease) {
  unsigned char head[16] = {0};
  uint64_t handle = 0;
  ether_put(head, size, 8);
  if (lease != NULL) {
    ether_put(head + 8, lease->seconds, 4);
    head[12] = lease->seconds == 0 ? 2 : 1;
    head[13] = lease->persist != 0;
    head[14] = lease->replicas > 255 ? 255 : lease->replicas > 1 ? (unsigned char)lease->replicas : 0;
    head[15] = (lease->gpu ? 1 : 0) | (lease->allow_untrusted ? 2 : 0);
  }
  return ether_request(conn, 0x10, &handle, head, sizeof head, NULL, 0, NULL, 0) < 0 ? 0 : handle;
}

uint64_t ether_rmalloc(ether_conn_t *conn, uint64_t size) { return ether_alloc(conn, size, NULL); }
uint64_t ether_rmalloc_for(ether_conn_t *conn, uint64_t size, const ether_lease_t *lease) { return ether_alloc(conn, size, lease); }

int ether_rfree(ether_conn_t *conn, uint64_t handle) {
  return ether_status(ether_request(conn, 0x11, &handle, NULL, 0, NULL, 0, NULL, 0));
}

int ether_rrealloc(ether_conn_t *conn, uint64_t handle, uint64_t size) {
  unsigned char head[16] = {0};
  ether_put(head, size, 8);
  head[12] = 255;
  return ether_status(ether_request(conn, 0x12, &handle, head, sizeof head, NULL, 0, NULL, 0));
}

int ether_rwrite(ether_conn_t *conn, uint64_t handle, uint64_t offset, const void *data, size_t length) {
  size_t done = 0;
  do {
    unsigned char head[8];
    uint64_t region = handle;
    size_t chunk = length - done < ETHER_CHUNK_MAX ? length - done : ETHER_CHUNK_MAX;
    ether_put(head, offset + done, 8);
    int64_t response = ether_request(conn, 0x20, &region, head, sizeof head, (const char *)data + done, chunk, NULL, 0);
    if (response < 0) return (int)response;
    done += chunk;
  } while (done < length);
  return 0;
}

int ether_rread(ether_conn_t *conn, uint64_t handle, uint64_t offset, void *data, size_t length) {
  size_t done = 0;
  do {
    unsigned char head[12];
    uint64_t region = handle;
    size_t chunk = length - done < ETHER_CHUNK_MAX ? length - done : ETHER_CHUNK_MAX;
    ether_put(head, offset + done, 8);
    ether_put(head + 8, chunk, 4);
    int64_t response = ether_request(conn, 0x21, &region, head, sizeof head, NULL, 0, (char *)data + done, chunk);
    if (response < 0) return (int)response;
    if ((size_t)response != chunk) return ether_abort(conn, ETHER_ERR_NETWORK, "response length does not match the request");
    done += chunk;
  } while (done < length);
  return 0;
}

int64_t ether_rsize(ether_conn_t *conn, uint64_t handle) {
  unsigned char payload[16] = {0};
  int64_t response = ether_request(conn, 0x24, &handle, NULL, 0, NULL, 0, payload, sizeof payload);
  return response < 0 ? response : (int64_t)ether_get(payload + 8, 8);
}

int ether_rcas(ether_conn_t *conn, uint64_t handle, uint64_t offset, uint64_t expected, uint64_t next, uint64_t *previous) {
  unsigned char head[24], value[8] = {0};
  ether_put(head, offset, 8);
  ether_put(head + 8, expected, 8);
  ether_put(head + 16, next, 8);
  int64_t response = ether_request(conn, 0x22, &handle, head, sizeof head, NULL, 0, value, sizeof value);
  if (response >= 0 && previous != NULL) *previous = ether_get(value, 8);
  return ether_status(response);
}

int ether_radd(ether_conn_t *conn, uint64_t handle, uint64_t offset, int64_t number, uint64_t *sum) {
  unsigned char head[16], value[8] = {0};
  ether_put(head, offset, 8);
  ether_put(head + 8, (uint64_t)number, 8);
  int64_t response = ether_request(conn, 0x23, &handle, head, sizeof head, NULL, 0, value, sizeof value);
  if (response >= 0 && sum != NULL) *sum = ether_get(value, 8);
  return ether_status(response);
}

uint64_t ether_rspawn(ether_conn_t *conn, const char *command, char *const argv[], const ether_resources_t *resources) {
  static const ether_resources_t none = {0, 0, 0, 0, 0};
  const ether_resources_t *options = resources == NULL ? &none : resources;
  unsigned char head[16];
  ether_put(head, options->memory_mb, 4);
  ether_put(head + 4, (uint64_t)options->cpu_cores, 4);
  ether_put(head + 8, options->allow_untrusted ? 2 : 0, 2);
  ether_put(head + 10, (unsigned)options->gpu_count > 0xffff ? 0xffff : (uint64_t)options->gpu_count, 2);
  ether_put(head + 12, (uint64_t)options->timeout_sec, 4);
  char *args = (char *)malloc(ETHER_ARGUMENTS_MAX);
  size_t length = 0;
  uint64_t pid = 0;
  int fits = args != NULL;
  for (int i = 0; fits && (i == 0 || (argv != NULL && argv[0] != NULL && argv[i] != NULL)); i++) {
    const char *arg = i == 0 ? command : argv[i];
    size_t bytes = strlen(arg) + 1;
    fits = length + bytes <= ETHER_ARGUMENTS_MAX - sizeof head;
    if (fits) memcpy(args + length, arg, bytes);
    length += bytes;
  }
  if (!fits) ether_fail(conn, ETHER_ERR_INVALID, "the arguments are too long");
  else if (ether_request(conn, 0x30, &pid, head, sizeof head, args, length, NULL, 0) < 0) pid = 0;
  free(args);
  return pid;
}

int ether_get_gpu_count(ether_conn_t *conn) {
  unsigned char count[4] = {0};
  uint64_t none = 0;
  int64_t response = ether_request(conn, 0x50, &none, NULL, 0, NULL, 0, count, sizeof count);
  return response < 0 ? (int)response : (int)ether_get(count, 4);
}

static float ether_get_float(const unsigned char *from) {
  uint32_t bits = (uint32_t)ether_get(from, 4);
  float number;
  memcpy(&number, &bits, sizeof number);
  return number;
}

int ether_get_gpu_info(ether_conn_t *conn, int index, ether_gpu_info_t *info) {
  unsigned char head[4], payload[288] = {0};
  uint64_t none = 0;
  ether_put(head, (uint64_t)index, 4);
  int64_t response = ether_request(conn, 0x51, &none, head, sizeof head, NULL, 0, payload, sizeof payload);
  if (response < 0) return (int)response;
  info->index = (int)(int32_t)ether_get(payload, 4);
  memcpy(info->name, payload + 4, sizeof info->name);
  info->name[sizeof info->name - 1] = 0;
  info->memory_total = (size_t)ether_get(payload + 260, 8);
  info->memory_free = (size_t)ether_get(payload + 268, 8);
  info->compute_cap = (int)(int32_t)ether_get(payload + 276, 4);
  info->utilization = ether_get_float(payload + 280);
  info->temperature = ether_get_float(payload + 284);
  return 0;
}

static int ether_state(ether_conn_t *conn, int command, uint64_t pid, const unsigned char *head, size_t head_bytes, int *exit_code) {
  unsigned char state[8] = {0};
  int64_t response = ether_request(conn, command, &pid, head, head_bytes, NULL, 0, state, sizeof state);
  if (exit_code != NULL) *exit_code = (int)(int32_t)ether_get(state + 4, 4);
  return response < 0 ? (int)response : state[0];
}

int ether_rstatus(ether_conn_t *conn, uint64_t pid) { return ether_state(conn, 0x31, pid, NULL, 0, NULL); }

/* Returns whether to retry a process call, after a short sleep. Processes keep running while the node restarts. */
static int ether_should_retry(int64_t response, int64_t *last_response_ms) {
  const struct timespec pause = {0, 200 * 1000 * 1000};
  if (response != ETHER_ERR_TIMEOUT && response != ETHER_ERR_NETWORK) *last_response_ms = ether_now_ms();
  else if (ether_now_ms() - *last_response_ms < ETHER_UNREACHABLE_MS) return nanosleep(&pause, NULL) == 0;
  return 0;
}

int ether_rwait(ether_conn_t *conn, uint64_t pid) {
  unsigned char head[4];
  int state, exit_code = -1, wait_ms = conn->timeout_ms / 2;
  int64_t last_response_ms = ether_now_ms();
  ether_put(head, (uint64_t)(wait_ms < ETHER_TIMEOUT_MS ? wait_ms : ETHER_TIMEOUT_MS), 4);
  do state = ether_state(conn, 0x35, pid, head, sizeof head, &exit_code);
  while (state == ETHER_PROC_PENDING || state == ETHER_PROC_RUNNING || ether_should_retry(state, &last_response_ms));
  return state < 0 ? state : exit_code;
}

int ether_rkill(ether_conn_t *conn, uint64_t pid) {
  return ether_status(ether_request(conn, 0x32, &pid, NULL, 0, NULL, 0, NULL, 0));
}

static ssize_t ether_output(ether_conn_t *conn, int command, uint64_t pid, uint64_t offset, char *buffer, size_t length) {
  const struct timespec pause = {0, 50 * 1000 * 1000};
  unsigned char head[12], *response;
  if (length == 0) return ether_fail(conn, ETHER_ERR_INVALID, "the output buffer length is 0");
  if (length > ETHER_PAYLOAD_MAX - 1) length = ETHER_PAYLOAD_MAX - 1;
  if ((response = (unsigned char *)malloc(length + 1)) == NULL) return ether_fail(conn, ETHER_ERR_NOMEM, "out of memory in the client");
  ether_put(head, offset, 8);
  ether_put(head + 8, length, 4);
  int64_t last_response_ms = ether_now_ms();
  ssize_t count;
  for (;;) {
    uint64_t process = pid;
    count = (ssize_t)ether_request(conn, command, &process, head, sizeof head, NULL, 0, response, length + 1);
    if (ether_should_retry(count, &last_response_ms)) continue;
    if (count != 1 || response[0] == 0) break;
    nanosleep(&pause, NULL);
  }
  if (count > 1) memcpy(buffer, response + 1, (size_t)count - 1);
  free(response);
  return count > 0 ? count - 1 : count;
}

ssize_t ether_rget_stdout(ether_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length) {
  return ether_output(conn, 0x33, pid, offset, buffer, length);
}
ssize_t ether_rget_stderr(ether_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length) {
  return ether_output(conn, 0x34, pid, offset, buffer, length);
}

#endif
