/*
 * Memory and processes on the machines of a Muster cluster, in one file.
 *
 *     #define MUSTER_IMPLEMENTATION   // in one of your .c files
 *     #include "muster.h"
 *
 * On a machine of the cluster nothing more is needed. From elsewhere define MUSTER_TLS too, link with -lssl -lcrypto, and use
 * ether_connect_tls. Functions return 0 or a positive answer, or a negative ETHER_ERR_…; ether_error says more.
 * A connection is for one thread at a time. See docs/guides/remote-memory.md for what is sent.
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

/* Port 9999 of the machine itself. NULL: it cannot be reached; errno says why.
 * When the connection is cut, the next call makes a new one; regions that were to end with it are gone then. */
ether_conn_t *ether_connect(const char *host, int port);
/* How long an answer may take; at first a minute. Then the call gives ETHER_ERR_TIMEOUT. */
void ether_set_timeout(ether_conn_t *conn, int milliseconds);
/* Says who you are, by an API key: for processes, and for regions that outlive the connection. */
int ether_auth(ether_conn_t *conn, const char *api_key);
#ifdef MUSTER_TLS
/* Any machine: with an API key, and the file that its https://HOST:7443/ca.pem gives. */
ether_conn_t *ether_connect_tls(const char *host, int port, const char *api_key, const char *ca_file);
#endif
void ether_disconnect(ether_conn_t *conn);
/* Of the last call that failed: its code, and what it means, for people. */
int ether_errno(const ether_conn_t *conn);
const char *ether_error(const ether_conn_t *conn);
int ether_ping(ether_conn_t *conn);

/* Bytes of zeros until the connection ends: the handle, or 0. */
uint64_t ether_rmalloc(ether_conn_t *conn, uint64_t size);
typedef struct {
  uint32_t seconds; /* 0: until it is freed */
  int persist;      /* not 0: it survives a reboot of its machine */
  int replicas;     /* 2: two machines have it, and it survives the loss of one */
  int gpu;          /* not 0: in the memory of an NVIDIA card, where most of it is free */
} ether_lease_t;
/* The same for longer than the connection: only for who has shown a key. */
uint64_t ether_rmalloc_for(ether_conn_t *conn, uint64_t size, const ether_lease_t *lease);
int ether_rfree(ether_conn_t *conn, uint64_t handle);
int ether_rrealloc(ether_conn_t *conn, uint64_t handle, uint64_t size);
/* Any length: long ones travel in pieces. Nothing is written or read past the end. */
int ether_rwrite(ether_conn_t *conn, uint64_t handle, uint64_t offset, const void *data, size_t length);
int ether_rread(ether_conn_t *conn, uint64_t handle, uint64_t offset, void *data, size_t length);
/* The size of a region, or a negative code. */
int64_t ether_rsize(ether_conn_t *conn, uint64_t handle);
/* On 8 bytes, a big-endian number: `*was` is what was there, `*sum` what is there now. */
int ether_rcas(ether_conn_t *conn, uint64_t handle, uint64_t offset, uint64_t expected, uint64_t next, uint64_t *was);
int ether_radd(ether_conn_t *conn, uint64_t handle, uint64_t offset, int64_t number, uint64_t *sum);

typedef struct {
  size_t memory_mb;
  int cpu_cores;
  int gpu_count;
  int timeout_sec;
} ether_resources_t;

typedef enum {
  ETHER_PROC_PENDING,
  ETHER_PROC_RUNNING,
  ETHER_PROC_COMPLETED,
  ETHER_PROC_FAILED,
  ETHER_PROC_KILLED,
  ETHER_PROC_TIMEOUT
} ether_proc_status_t;

/* Starts a program on a machine with room for it. `argv` ends with NULL, and begins with the program's name; `resources` may be NULL.
 * The process outlives the connection. Its handle, or 0. */
uint64_t ether_rspawn(ether_conn_t *conn, const char *command, char *const argv[], const ether_resources_t *resources);
/* An ether_proc_status_t, or a negative code. */
int ether_rstatus(ether_conn_t *conn, uint64_t pid);
/* Waits for the end. The exit code; -1 with ether_errno 0: it has none, because it was killed. */
int ether_rwait(ether_conn_t *conn, uint64_t pid);
int ether_rkill(ether_conn_t *conn, uint64_t pid);
/* What it has written from `offset` on: the number of bytes; 0: that was all, and no more will come. Waits for more. */
ssize_t ether_rget_stdout(ether_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length);
ssize_t ether_rget_stderr(ether_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length);

typedef struct {
  int index;
  char name[256];
  size_t memory_total;
  size_t memory_free;
  int compute_cap;   /* 86: 8.6 */
  float utilization; /* percent */
  float temperature; /* Celsius */
} ether_gpu_info_t;

/* Of all machines of the cluster: a process may start on any. Needs a key. */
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
  /* Of a region on another machine, the one that is asked passes on no more at a time. */
  ETHER_PIECE_MAX = 1 << 20,
  ETHER_ARGUMENTS_MAX = 64 << 10,
  ETHER_CONNECT_MS = 10000,
  ETHER_ANSWER_MS = 60000,
  /* After so many failures in a row the machine is left alone: for a second, then twice as long each time. */
  ETHER_FAILURES_MAX = 3,
  ETHER_SHUT_MS_MAX = 30000,
  /* Processes go on while nobody can be asked about them. */
  ETHER_UNREACHABLE_MS = 600000
};

struct ether_conn {
  char *host, *key;
  int port;
  int timeout_ms;
  /* -1: it was cut. */
  int socket;
  int failures;
  int64_t shut_until_ms;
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

static void ether_hang_up(ether_conn_t *conn) {
#ifdef MUSTER_TLS
  SSL_free(conn->tls);
  conn->tls = NULL;
#endif
  if (conn->socket >= 0) close(conn->socket);
  conn->socket = -1;
}

/* The stream is at an unknown place: what is asked next needs a new one. */
static int ether_cut(ether_conn_t *conn, int code, const char *text) {
  ether_hang_up(conn);
  if (++conn->failures >= ETHER_FAILURES_MAX) {
    int more = conn->failures - ETHER_FAILURES_MAX;
    conn->shut_until_ms = ether_now_ms() + (more < 5 ? 1000 << more : ETHER_SHUT_MS_MAX);
  }
  return ether_fail(conn, code, text);
}

static ssize_t ether_some(ether_conn_t *conn, void *bytes, size_t length, int is_sent) {
  if (length > 1 << 20) length = 1 << 20;
  errno = 0;
#ifdef MUSTER_TLS
  if (conn->tls != NULL) return is_sent ? SSL_write(conn->tls, bytes, (int)length) : SSL_read(conn->tls, bytes, (int)length);
#endif
  for (;;) {
    ssize_t count = is_sent ? send(conn->socket, bytes, length, MSG_NOSIGNAL) : recv(conn->socket, bytes, length, 0);
    if (count >= 0 || errno != EINTR) return count;
  }
}

static int ether_carry(ether_conn_t *conn, const void *bytes, size_t length, int is_sent) {
  char *at = (char *)bytes;
  while (length > 0) {
    ssize_t count = ether_some(conn, at, length, is_sent);
    if (count <= 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) return ether_cut(conn, ETHER_ERR_TIMEOUT, "no answer came in time");
    if (count <= 0) return ether_cut(conn, ETHER_ERR_NETWORK, "the connection was cut");
    at += count;
    length -= (size_t)count;
  }
  return 0;
}

/* Asks one thing. What is answered goes to `answer`, at most `room` bytes of it; returns how many there are. */
static int64_t ether_exchange(ether_conn_t *conn, int command, uint64_t *handle, const unsigned char *head, size_t head_bytes,
                              const void *data, size_t data_bytes, void *answer, size_t room) {
  unsigned char frame[ETHER_HEADER_BYTES + 64] = {0xe7, 0xe7, 0xe7, 0xe7, 2};
  conn->code = 0;
  frame[5] = (unsigned char)command;
  ether_put(frame + 8, *handle, 8);
  ether_put(frame + 16, head_bytes + data_bytes, 4);
  ether_put(frame + 20, ++conn->request, 4);
  if (head_bytes > 0) memcpy(frame + ETHER_HEADER_BYTES, head, head_bytes);
  if (ether_carry(conn, frame, ETHER_HEADER_BYTES + head_bytes, 1) < 0) return conn->code;
  if (data_bytes > 0 && ether_carry(conn, data, data_bytes, 1) < 0) return conn->code;

  if (ether_carry(conn, frame, ETHER_HEADER_BYTES, 0) < 0) return conn->code;
  size_t length = (size_t)ether_get(frame + 16, 4);
  int is_error = frame[5] == 0xff;
  if (ether_get(frame, 4) != 0xe7e7e7e7 || frame[4] != 2 || ether_get(frame + 20, 4) != conn->request || length > ETHER_PAYLOAD_MAX) {
    return ether_cut(conn, ETHER_ERR_NETWORK, "the answer makes no sense: is this a Muster node?");
  }
  *handle = ether_get(frame + 8, 8);
  unsigned char refusal[sizeof conn->text + 6] = {0};
  size_t taken = 0;
  while (taken < length) {
    unsigned char rest[256];
    size_t left = length - taken;
    size_t space = is_error ? sizeof refusal - 1 : room;
    unsigned char *to = taken < space ? (is_error ? refusal : (unsigned char *)answer) + taken : rest;
    size_t count = taken < space ? space - taken : sizeof rest;
    if (count > left) count = left;
    if (ether_carry(conn, to, count, 0) < 0) return conn->code;
    taken += count;
  }
  if (!is_error) return (int64_t)length;
  int code = (int)(int32_t)ether_get(refusal, 4);
  return ether_fail(conn, code < 0 ? code : ETHER_ERR_INVALID, (const char *)refusal + 6);
}

/* A socket that is connected, or -1 and errno. */
static int ether_reach(const struct addrinfo *to, int timeout_ms) {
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
/* Sockets as OpenSSL has them, but that a cut one does not end the program by SIGPIPE. */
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

static int ether_shake_hands(ether_conn_t *conn) {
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
  struct timeval silence = {milliseconds / 1000, milliseconds % 1000 * 1000};
  conn->timeout_ms = milliseconds;
  if (conn->socket < 0) return;
  setsockopt(conn->socket, SOL_SOCKET, SO_RCVTIMEO, &silence, sizeof silence);
  setsockopt(conn->socket, SOL_SOCKET, SO_SNDTIMEO, &silence, sizeof silence);
}

/* 0, or a code and errno. */
static int ether_dial_once(ether_conn_t *conn) {
  char service[12];
  struct addrinfo wanted = {0}, *found = NULL;
  int reason = EHOSTUNREACH;
  wanted.ai_socktype = SOCK_STREAM;
  snprintf(service, sizeof service, "%d", conn->port);
  if (getaddrinfo(conn->host, service, &wanted, &found) == 0) {
    for (struct addrinfo *at = found; at != NULL && conn->socket < 0; at = at->ai_next) {
      conn->socket = ether_reach(at, conn->timeout_ms);
      reason = errno;
    }
    freeaddrinfo(found);
  }
  int code = 0;
  if (conn->socket < 0) {
    code = ether_cut(conn, reason == ETIMEDOUT ? ETHER_ERR_TIMEOUT : ETHER_ERR_NETWORK, strerror(reason));
    errno = reason;
    return code;
  }
  ether_set_timeout(conn, conn->timeout_ms);
#ifdef MUSTER_TLS
  errno = 0;
  if (conn->context != NULL && !ether_shake_hands(conn)) {
    int is_late = errno == EAGAIN || errno == EWOULDBLOCK;
    code = is_late ? ether_cut(conn, ETHER_ERR_TIMEOUT, "no answer came in time")
                   : ether_cut(conn, ETHER_ERR_NETWORK, "no TLS with a machine of this cluster");
  }
#endif
  if (code == 0 && conn->key != NULL) {
    uint64_t none = 0;
    code = (int)ether_exchange(conn, 0x0f, &none, NULL, 0, conn->key, strlen(conn->key), NULL, 0);
    if (code < 0) ether_hang_up(conn);
  }
  errno = EACCES;
  return code < 0 ? code : 0;
}

static int ether_dial(ether_conn_t *conn) {
  if (ether_now_ms() < conn->shut_until_ms) return ether_fail(conn, ETHER_ERR_NETWORK, "the machine does not answer: try later");
  int code = ether_dial_once(conn);
  if (code != ETHER_ERR_NETWORK) return code;
  /* It was cut before anything was asked: to try again does no harm, whatever is asked next. Both are one failure. */
  conn->failures--;
  return ether_dial_once(conn);
}

/* Done twice, all else is as done once. */
static int ether_happens_once(int command) {
  enum { ALLOC = 0x10, CAS = 0x22, ADD = 0x23, SPAWN = 0x30 };
  return command == ALLOC || command == CAS || command == ADD || command == SPAWN;
}

/* ether_exchange on a connection that works, and once more where it was cut and that does no harm. */
static int64_t ether_ask(ether_conn_t *conn, int command, uint64_t *handle, const unsigned char *head, size_t head_bytes,
                         const void *data, size_t data_bytes, void *answer, size_t room) {
  struct pollfd unasked = {conn->socket, POLLIN, 0};
  /* Nobody has asked for anything: that is its end. */
  if (conn->socket >= 0 && poll(&unasked, 1, 0) != 0) ether_hang_up(conn);
  for (int is_again = 0;; is_again = 1) {
    if (conn->socket < 0 && ether_dial(conn) < 0) return conn->code;
    int64_t count = ether_exchange(conn, command, handle, head, head_bytes, data, data_bytes, answer, room);
    if (conn->socket >= 0) {
      conn->failures = 0;
      /* FREE: the first one was heard. */
      return is_again && command == 0x11 && count == ETHER_ERR_NOTFOUND ? 0 : count;
    }
    if (is_again || count != ETHER_ERR_NETWORK || ether_happens_once(command)) return count;
  }
}

static ether_conn_t *ether_new(const char *host, int port, const char *api_key) {
  ether_conn_t *conn = (ether_conn_t *)calloc(1, sizeof *conn);
  if (conn == NULL) return NULL;
  conn->socket = -1;
  conn->port = port;
  conn->timeout_ms = ETHER_ANSWER_MS;
  conn->host = strdup(host);
  conn->key = api_key == NULL ? NULL : strdup(api_key);
  return conn;
}

static ether_conn_t *ether_opened(ether_conn_t *conn) {
  if (conn == NULL || ether_dial(conn) == 0) return conn;
  int reason = errno;
  ether_disconnect(conn);
  errno = reason;
  return NULL;
}

ether_conn_t *ether_connect(const char *host, int port) { return ether_opened(ether_new(host, port, NULL)); }

int ether_auth(ether_conn_t *conn, const char *api_key) {
  uint64_t none = 0;
  int64_t answer = ether_ask(conn, 0x0f, &none, NULL, 0, api_key, strlen(api_key), NULL, 0);
  if (answer < 0) return (int)answer;
  free(conn->key);
  conn->key = strdup(api_key);
  return 0;
}

#ifdef MUSTER_TLS
ether_conn_t *ether_connect_tls(const char *host, int port, const char *api_key, const char *ca_file) {
  ether_conn_t *conn = ether_new(host, port, api_key);
  if (conn == NULL) return NULL;
  conn->context = SSL_CTX_new(TLS_client_method());
  /* Any machine of the cluster is good: they are reached by changing addresses. */
  SSL_CTX_set_verify(conn->context, SSL_VERIFY_PEER, NULL);
  if (SSL_CTX_load_verify_locations(conn->context, ca_file, NULL) == 1) return ether_opened(conn);
  ether_disconnect(conn);
  errno = ENOENT;
  return NULL;
}
#endif

void ether_disconnect(ether_conn_t *conn) {
  if (conn == NULL) return;
  ether_hang_up(conn);
#ifdef MUSTER_TLS
  SSL_CTX_free(conn->context);
#endif
  free(conn->host);
  free(conn->key);
  free(conn);
}

int ether_errno(const ether_conn_t *conn) { return conn->code; }
const char *ether_error(const ether_conn_t *conn) { return conn->code == 0 ? "" : conn->text; }

/* An answer of which only the success matters. */
static int ether_done(int64_t answer) { return answer < 0 ? (int)answer : 0; }

int ether_ping(ether_conn_t *conn) {
  uint64_t none = 0;
  return ether_done(ether_ask(conn, 0x01, &none, NULL, 0, NULL, 0, NULL, 0));
}

/* @param lease NULL: as long as the connection */
static uint64_t ether_alloc(ether_conn_t *conn, uint64_t size, const ether_lease_t *lease) {
  unsigned char head[16] = {0};
  uint64_t handle = 0;
  ether_put(head, size, 8);
  if (lease != NULL) {
    ether_put(head + 8, lease->seconds, 4);
    head[12] = lease->seconds == 0 ? 2 : 1;
    head[13] = lease->persist != 0;
    head[14] = lease->replicas > 255 ? 255 : lease->replicas > 1 ? (unsigned char)lease->replicas : 0;
    head[15] = lease->gpu != 0;
  }
  return ether_ask(conn, 0x10, &handle, head, sizeof head, NULL, 0, NULL, 0) < 0 ? 0 : handle;
}

uint64_t ether_rmalloc(ether_conn_t *conn, uint64_t size) { return ether_alloc(conn, size, NULL); }
uint64_t ether_rmalloc_for(ether_conn_t *conn, uint64_t size, const ether_lease_t *lease) { return ether_alloc(conn, size, lease); }

int ether_rfree(ether_conn_t *conn, uint64_t handle) {
  return ether_done(ether_ask(conn, 0x11, &handle, NULL, 0, NULL, 0, NULL, 0));
}

int ether_rrealloc(ether_conn_t *conn, uint64_t handle, uint64_t size) {
  unsigned char head[16] = {0};
  ether_put(head, size, 8);
  head[12] = 255;
  return ether_done(ether_ask(conn, 0x12, &handle, head, sizeof head, NULL, 0, NULL, 0));
}

int ether_rwrite(ether_conn_t *conn, uint64_t handle, uint64_t offset, const void *data, size_t length) {
  size_t done = 0;
  do {
    unsigned char head[8];
    uint64_t region = handle;
    size_t piece = length - done < ETHER_PIECE_MAX ? length - done : ETHER_PIECE_MAX;
    ether_put(head, offset + done, 8);
    int64_t answer = ether_ask(conn, 0x20, &region, head, sizeof head, (const char *)data + done, piece, NULL, 0);
    if (answer < 0) return (int)answer;
    done += piece;
  } while (done < length);
  return 0;
}

int ether_rread(ether_conn_t *conn, uint64_t handle, uint64_t offset, void *data, size_t length) {
  size_t done = 0;
  do {
    unsigned char head[12];
    uint64_t region = handle;
    size_t piece = length - done < ETHER_PIECE_MAX ? length - done : ETHER_PIECE_MAX;
    ether_put(head, offset + done, 8);
    ether_put(head + 8, piece, 4);
    int64_t answer = ether_ask(conn, 0x21, &region, head, sizeof head, NULL, 0, (char *)data + done, piece);
    if (answer < 0) return (int)answer;
    if ((size_t)answer != piece) return ether_cut(conn, ETHER_ERR_NETWORK, "the answer has another length than was asked for");
    done += piece;
  } while (done < length);
  return 0;
}

int64_t ether_rsize(ether_conn_t *conn, uint64_t handle) {
  unsigned char facts[16] = {0};
  int64_t answer = ether_ask(conn, 0x24, &handle, NULL, 0, NULL, 0, facts, sizeof facts);
  return answer < 0 ? answer : (int64_t)ether_get(facts + 8, 8);
}

int ether_rcas(ether_conn_t *conn, uint64_t handle, uint64_t offset, uint64_t expected, uint64_t next, uint64_t *was) {
  unsigned char head[24], there[8] = {0};
  ether_put(head, offset, 8);
  ether_put(head + 8, expected, 8);
  ether_put(head + 16, next, 8);
  int64_t answer = ether_ask(conn, 0x22, &handle, head, sizeof head, NULL, 0, there, sizeof there);
  if (answer >= 0 && was != NULL) *was = ether_get(there, 8);
  return ether_done(answer);
}

int ether_radd(ether_conn_t *conn, uint64_t handle, uint64_t offset, int64_t number, uint64_t *sum) {
  unsigned char head[16], there[8] = {0};
  ether_put(head, offset, 8);
  ether_put(head + 8, (uint64_t)number, 8);
  int64_t answer = ether_ask(conn, 0x23, &handle, head, sizeof head, NULL, 0, there, sizeof there);
  if (answer >= 0 && sum != NULL) *sum = ether_get(there, 8);
  return ether_done(answer);
}

uint64_t ether_rspawn(ether_conn_t *conn, const char *command, char *const argv[], const ether_resources_t *resources) {
  static const ether_resources_t none = {0, 0, 0, 0};
  const ether_resources_t *wanted = resources == NULL ? &none : resources;
  unsigned char head[16];
  ether_put(head, wanted->memory_mb, 4);
  ether_put(head + 4, (uint64_t)wanted->cpu_cores, 4);
  ether_put(head + 8, (uint64_t)wanted->gpu_count, 4);
  ether_put(head + 12, (uint64_t)wanted->timeout_sec, 4);
  char *words = (char *)malloc(ETHER_ARGUMENTS_MAX);
  size_t length = 0;
  uint64_t pid = 0;
  int fits = words != NULL;
  for (int i = 0; fits && (i == 0 || (argv != NULL && argv[0] != NULL && argv[i] != NULL)); i++) {
    const char *word = i == 0 ? command : argv[i];
    size_t bytes = strlen(word) + 1;
    fits = length + bytes <= ETHER_ARGUMENTS_MAX - sizeof head;
    if (fits) memcpy(words + length, word, bytes);
    length += bytes;
  }
  if (!fits) ether_fail(conn, ETHER_ERR_INVALID, "the arguments are too long");
  else if (ether_ask(conn, 0x30, &pid, head, sizeof head, words, length, NULL, 0) < 0) pid = 0;
  free(words);
  return pid;
}

int ether_get_gpu_count(ether_conn_t *conn) {
  unsigned char count[4] = {0};
  uint64_t none = 0;
  int64_t answer = ether_ask(conn, 0x50, &none, NULL, 0, NULL, 0, count, sizeof count);
  return answer < 0 ? (int)answer : (int)ether_get(count, 4);
}

static float ether_get_float(const unsigned char *from) {
  uint32_t bits = (uint32_t)ether_get(from, 4);
  float number;
  memcpy(&number, &bits, sizeof number);
  return number;
}

int ether_get_gpu_info(ether_conn_t *conn, int index, ether_gpu_info_t *info) {
  unsigned char asked[4], facts[288] = {0};
  uint64_t none = 0;
  ether_put(asked, (uint64_t)index, 4);
  int64_t answer = ether_ask(conn, 0x51, &none, asked, sizeof asked, NULL, 0, facts, sizeof facts);
  if (answer < 0) return (int)answer;
  info->index = (int)(int32_t)ether_get(facts, 4);
  memcpy(info->name, facts + 4, sizeof info->name);
  info->name[sizeof info->name - 1] = 0;
  info->memory_total = (size_t)ether_get(facts + 260, 8);
  info->memory_free = (size_t)ether_get(facts + 268, 8);
  info->compute_cap = (int)(int32_t)ether_get(facts + 276, 4);
  info->utilization = ether_get_float(facts + 280);
  info->temperature = ether_get_float(facts + 284);
  return 0;
}

static int ether_state(ether_conn_t *conn, int command, uint64_t pid, const unsigned char *head, size_t head_bytes, int *exit_code) {
  unsigned char state[8] = {0};
  int64_t answer = ether_ask(conn, command, &pid, head, head_bytes, NULL, 0, state, sizeof state);
  if (exit_code != NULL) *exit_code = (int)(int32_t)ether_get(state + 4, 4);
  return answer < 0 ? (int)answer : state[0];
}

int ether_rstatus(ether_conn_t *conn, uint64_t pid) { return ether_state(conn, 0x31, pid, NULL, 0, NULL); }

/* Is a process to be asked about again? The node restarts, and the process goes on. */
static int ether_is_passing(int64_t answer, int64_t *heard_ms) {
  const struct timespec pause = {0, 200 * 1000 * 1000};
  if (answer != ETHER_ERR_TIMEOUT && answer != ETHER_ERR_NETWORK) *heard_ms = ether_now_ms();
  else if (ether_now_ms() - *heard_ms < ETHER_UNREACHABLE_MS) return nanosleep(&pause, NULL) == 0;
  return 0;
}

int ether_rwait(ether_conn_t *conn, uint64_t pid) {
  unsigned char head[4];
  int state, exit_code = -1, wait_ms = conn->timeout_ms / 2;
  int64_t heard_ms = ether_now_ms();
  ether_put(head, (uint64_t)(wait_ms < ETHER_ANSWER_MS ? wait_ms : ETHER_ANSWER_MS), 4);
  do state = ether_state(conn, 0x35, pid, head, sizeof head, &exit_code);
  while (state == ETHER_PROC_PENDING || state == ETHER_PROC_RUNNING || ether_is_passing(state, &heard_ms));
  return state < 0 ? state : exit_code;
}

int ether_rkill(ether_conn_t *conn, uint64_t pid) {
  return ether_done(ether_ask(conn, 0x32, &pid, NULL, 0, NULL, 0, NULL, 0));
}

static ssize_t ether_output(ether_conn_t *conn, int command, uint64_t pid, uint64_t offset, char *buffer, size_t length) {
  const struct timespec pause = {0, 50 * 1000 * 1000};
  unsigned char head[12], *answer;
  if (length == 0) return ether_fail(conn, ETHER_ERR_INVALID, "there is no room for the output");
  if (length > ETHER_PAYLOAD_MAX - 1) length = ETHER_PAYLOAD_MAX - 1;
  if ((answer = (unsigned char *)malloc(length + 1)) == NULL) return ether_fail(conn, ETHER_ERR_NOMEM, "no memory here");
  ether_put(head, offset, 8);
  ether_put(head + 8, length, 4);
  int64_t heard_ms = ether_now_ms();
  ssize_t count;
  for (;;) {
    uint64_t process = pid;
    count = (ssize_t)ether_ask(conn, command, &process, head, sizeof head, NULL, 0, answer, length + 1);
    if (ether_is_passing(count, &heard_ms)) continue;
    if (count != 1 || answer[0] == 0) break;
    nanosleep(&pause, NULL);
  }
  if (count > 1) memcpy(buffer, answer + 1, (size_t)count - 1);
  free(answer);
  return count > 0 ? count - 1 : count;
}

ssize_t ether_rget_stdout(ether_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length) {
  return ether_output(conn, 0x33, pid, offset, buffer, length);
}
ssize_t ether_rget_stderr(ether_conn_t *conn, uint64_t pid, uint64_t offset, char *buffer, size_t length) {
  return ether_output(conn, 0x34, pid, offset, buffer, length);
}

#endif
