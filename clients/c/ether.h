/*
 * The client API of the Ether project, implemented with muster.h. It needs no library and no other source file.
 * docs/migrating/ether.md describes the differences from Ether.
 *
 * The connect functions read two environment variables:
 *   MUSTER_API_KEY  Required for processes, GPUs, the node list, and connections to other machines.
 *   MUSTER_CA_FILE  The cluster CA. Required for connections to other machines, which use TLS. For those,
 *                   compile every source file with -DMUSTER_TLS and link with -lssl -lcrypto.
 *
 * After a failed call, muster_error(conn->muster) returns the reason. A connection is not thread-safe.
 */
#ifndef MUSTER_ETHER_H
#define MUSTER_ETHER_H

#ifndef _DEFAULT_SOURCE
#define _DEFAULT_SOURCE
#endif

/* The version of Ether whose API this header provides. */
#define ETHER_VERSION_MAJOR 0
#define ETHER_VERSION_MINOR 1
#define ETHER_VERSION_PATCH 0
#define ETHER_VERSION "0.1.0"

/* Unless the program uses muster.h itself, give each source file a private copy of its functions. */
#ifndef MUSTER_H
#define MUSTER_API static __attribute__((unused))
#define MUSTER_IMPLEMENTATION
#include "muster.h"
#endif

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#if UINTPTR_MAX < UINT64_MAX
#error "ether.h stores a 64-bit handle in each pointer; use muster.h on a 32-bit system"
#endif

typedef enum {
  ETHER_OK = MUSTER_OK,
  ETHER_ERR_NOMEM = MUSTER_ERR_NOMEM,
  ETHER_ERR_INVALID = MUSTER_ERR_INVALID,
  ETHER_ERR_CORRUPT = MUSTER_ERR_CORRUPT,
  ETHER_ERR_OVERFLOW = MUSTER_ERR_OVERFLOW,
  ETHER_ERR_NETWORK = MUSTER_ERR_NETWORK,
  ETHER_ERR_TIMEOUT = MUSTER_ERR_TIMEOUT,
  ETHER_ERR_NOTFOUND = MUSTER_ERR_NOTFOUND,
  ETHER_ERR_DENIED = MUSTER_ERR_DENIED,
  ETHER_ERR_QUOTA = MUSTER_ERR_QUOTA,
  ETHER_ERR_BUSY = MUSTER_ERR_BUSY
} ether_error_t;

typedef enum {
  ETHER_PROC_PENDING,
  ETHER_PROC_RUNNING,
  ETHER_PROC_COMPLETED,
  ETHER_PROC_FAILED,
  ETHER_PROC_KILLED,
  ETHER_PROC_TIMEOUT
} ether_proc_status_t;

/* In each field, 0 means no requirement. */
typedef struct {
  size_t memory_mb;
  int cpu_cores;
  int gpu_count;
  int timeout_sec;
} ether_resources_t;

typedef muster_gpu_info_t ether_gpu_info_t;
typedef muster_node_info_t ether_node_info_t;

/* How much of a process's stdout and stderr the program has read. */
typedef struct ether_output_position {
  struct ether_output_position *next;
  uint64_t pid, offsets[2];
} ether_output_position_t;

typedef struct ether_conn {
  /* The underlying connection, which the functions in muster.h accept. */
  muster_conn_t *muster;
  int is_cluster;
  ether_output_position_t *positions;
} ether_conn_t;

static inline const char *ether_strerror(int code) {
  switch (code) {
    case ETHER_OK: return "no error";
    case ETHER_ERR_NOMEM: return "not enough memory or other resources";
    case ETHER_ERR_INVALID: return "invalid request";
    case ETHER_ERR_CORRUPT: return "the region is lost";
    case ETHER_ERR_OVERFLOW: return "the data does not fit in the region";
    case ETHER_ERR_NETWORK: return "the connection failed";
    case ETHER_ERR_TIMEOUT: return "the request timed out";
    case ETHER_ERR_NOTFOUND: return "the region, process or GPU was not found";
    case ETHER_ERR_DENIED: return "permission denied; check MUSTER_API_KEY";
    case ETHER_ERR_QUOTA: return "memory quota exceeded";
    case ETHER_ERR_BUSY: return "the node is busy";
    default: return "unknown error code";
  }
}

/* Reports a configuration error on stderr, because the caller has no connection to get the message from. */
static inline muster_conn_t *ether_reject(const char *host, const char *problem) {
  fprintf(stderr, "ether: cannot connect to %s: %s\n", host, problem);
  errno = EACCES;
  return NULL;
}

/* Writes the IPv4 loopback address that `host` resolves to. Returns 0 if it has none. */
static inline int ether_resolve_loopback(const char *host, char address[INET_ADDRSTRLEN]) {
  struct addrinfo options, *found = NULL;
  memset(&options, 0, sizeof options);
  options.ai_family = AF_INET;
  if (getaddrinfo(host, NULL, &options, &found) != 0) return 0;
  struct sockaddr_in first;
  memcpy(&first, found->ai_addr, sizeof first);
  freeaddrinfo(found);
  return ntohl(first.sin_addr.s_addr) >> 24 == 127 && inet_ntop(AF_INET, &first.sin_addr, address, INET_ADDRSTRLEN) != NULL;
}

static inline muster_conn_t *ether_dial(const char *host, int port) {
  const char *key = getenv("MUSTER_API_KEY");
  char loopback[INET_ADDRSTRLEN];
  if (key != NULL && *key == 0) key = NULL;
  if (ether_resolve_loopback(host, loopback)) {
    muster_conn_t *conn = muster_connect(loopback, port);
    if (conn == NULL || key == NULL || muster_auth(conn, key) == 0) return conn;
    ether_reject(host, muster_error(conn));
    muster_disconnect(conn);
    errno = EACCES;
    return NULL;
  }
#ifdef MUSTER_TLS
  const char *ca_file = getenv("MUSTER_CA_FILE");
  if (key != NULL && ca_file != NULL) return muster_connect_tls(host, port, key, ca_file);
  return ether_reject(host, "a connection to another machine requires MUSTER_API_KEY and MUSTER_CA_FILE");
#else
  return ether_reject(host, "a connection to another machine requires TLS; compile with -DMUSTER_TLS -lssl -lcrypto");
#endif
}

/* Connects to one node. ether_rmalloc uses that node while it has room, and then the others.
 * Returns NULL and sets errno on failure. */
static inline ether_conn_t *ether_connect(const char *host, int port) {
  muster_conn_t *muster = ether_dial(host, port);
  ether_conn_t *conn = muster == NULL ? NULL : (ether_conn_t *)calloc(1, sizeof *conn);
  if (conn != NULL) conn->muster = muster;
  else if (muster != NULL) muster_disconnect(muster);
  return conn;
}

/* Connects to the cluster through any node. ether_rmalloc then uses the node with the most free memory. */
static inline ether_conn_t *ether_cluster_connect(const char *host, int port) {
  ether_conn_t *conn = ether_connect(host, port);
  if (conn != NULL) conn->is_cluster = 1;
  return conn;
}

/* Closes the connection, which frees its regions on all nodes. Processes keep running. */
static inline void ether_disconnect(ether_conn_t *conn) {
  if (conn == NULL) return;
  while (conn->positions != NULL) {
    ether_output_position_t *first = conn->positions;
    conn->positions = first->next;
    free(first);
  }
  muster_disconnect(conn->muster);
  free(conn);
}

/* Returns 0, or -1 on failure. */
static inline int ether_ping(ether_conn_t *conn) { return conn != NULL && muster_ping(conn->muster) == 0 ? 0 : -1; }

/* Allocates a zero-filled region, or returns NULL. The pointer is the region's handle: never dereference it. */
static inline void *ether_rmalloc(ether_conn_t *conn, size_t size) {
  if (conn == NULL) return NULL;
  if (!conn->is_cluster) {
    uint64_t handle = muster_rmalloc(conn->muster, size);
    int code = muster_errno(conn->muster);
    if (handle != 0 || (code != MUSTER_ERR_NOMEM && code != MUSTER_ERR_QUOTA)) return (void *)(uintptr_t)handle;
  }
  return (void *)(uintptr_t)muster_rmalloc_on(conn->muster, size, "", NULL);
}

/* Allocates on the node with the most free memory among those that offer this much memory and this many CPUs
 * and GPUs to tasks. Nothing but the region is reserved. `timeout_sec` applies only to processes. */
static inline void *ether_rmalloc_with_resources(ether_conn_t *conn, size_t size, ether_resources_t *resources) {
  char selector[96] = "";
  if (conn == NULL) return NULL;
  if (resources != NULL)
    snprintf(selector, sizeof selector, "memory>=%zum cpus>=%d gpus>=%d", resources->memory_mb, resources->cpu_cores, resources->gpu_count);
  return (void *)(uintptr_t)muster_rmalloc_on(conn->muster, size, selector, NULL);
}

static inline void ether_rfree(ether_conn_t *conn, void *ptr) {
  if (conn != NULL && ptr != NULL) muster_rfree(conn->muster, (uintptr_t)ptr);
}

/* Returns the size of a region in bytes, or 0 on failure. */
static inline size_t ether_rsize(ether_conn_t *conn, void *ptr) {
  int64_t size = conn == NULL || ptr == NULL ? 0 : muster_rsize(conn->muster, (uintptr_t)ptr);
  return size < 0 ? 0 : (size_t)size;
}

/* Writes at the start of the region. If the data does not fit, nothing is written. */
static inline int ether_rwrite(ether_conn_t *conn, void *ptr, const void *data, size_t len) {
  if (conn == NULL || ptr == NULL || data == NULL) return ETHER_ERR_INVALID;
  /* A large write is sent in chunks, so check its end first with an empty write. */
  int code = len > MUSTER_CHUNK_MAX ? muster_rwrite(conn->muster, (uintptr_t)ptr, len, data, 0) : 0;
  return code < 0 ? code : muster_rwrite(conn->muster, (uintptr_t)ptr, 0, data, len);
}

/* Reads `len` bytes from the start of the region, or the whole region if it is smaller. */
static inline int ether_rread(ether_conn_t *conn, void *ptr, void *buffer, size_t len) {
  if (conn == NULL || ptr == NULL || buffer == NULL) return ETHER_ERR_INVALID;
  int code = muster_rread(conn->muster, (uintptr_t)ptr, 0, buffer, len);
  if (code != ETHER_ERR_OVERFLOW) return code;
  int64_t size = muster_rsize(conn->muster, (uintptr_t)ptr);
  if (size < 0) return (int)size;
  return muster_rread(conn->muster, (uintptr_t)ptr, 0, buffer, (size_t)size < len ? (size_t)size : len);
}

/* Starts a process on any node with enough free resources. Returns its handle, or 0. */
static inline uint64_t ether_rspawn(ether_conn_t *conn, const char *command, char *const argv[], ether_resources_t *resources) {
  if (conn == NULL || command == NULL) return 0;
  if (resources == NULL) return muster_rspawn(conn->muster, command, argv, NULL);
  muster_resources_t needs = {resources->memory_mb, resources->cpu_cores, resources->gpu_count, resources->timeout_sec, 0};
  return muster_rspawn(conn->muster, command, argv, &needs);
}

/* Also returns ETHER_PROC_FAILED if the request fails, in which case muster_errno(conn->muster) is not 0. */
static inline ether_proc_status_t ether_rstatus(ether_conn_t *conn, uint64_t pid) {
  int state = conn == NULL ? -1 : muster_rstatus(conn->muster, pid);
  return state < 0 ? ETHER_PROC_FAILED : (ether_proc_status_t)state;
}

/* Waits for the process. Returns its exit code, or a negative number if it was killed or the request failed. */
static inline int ether_rwait(ether_conn_t *conn, uint64_t pid) { return conn == NULL ? ETHER_ERR_INVALID : muster_rwait(conn->muster, pid); }

static inline int ether_rkill(ether_conn_t *conn, uint64_t pid) { return conn == NULL ? ETHER_ERR_INVALID : muster_rkill(conn->muster, pid); }

static inline ssize_t ether_read_output(ether_conn_t *conn, uint64_t pid, int is_stderr, char *buffer, size_t len) {
  if (conn == NULL || buffer == NULL || len == 0) return ETHER_ERR_INVALID;
  int state = muster_rstatus(conn->muster, pid);
  if (state < 0) return state;
  ether_output_position_t *position = conn->positions;
  while (position != NULL && position->pid != pid) position = position->next;
  if (position == NULL) {
    if ((position = (ether_output_position_t *)calloc(1, sizeof *position)) == NULL) return ETHER_ERR_NOMEM;
    position->pid = pid;
    position->next = conn->positions;
    conn->positions = position;
  }
  size_t done = 0;
  ssize_t count;
  do {
    count = (is_stderr ? muster_rget_stderr : muster_rget_stdout)(conn->muster, pid, position->offsets[is_stderr], buffer + done, len - done);
    if (count < 0 && done == 0) return count;
    if (count <= 0) break;
    done += (size_t)count;
    position->offsets[is_stderr] += (uint64_t)count;
  } while (done < len && state > ETHER_PROC_RUNNING);
  if (done < len) buffer[done] = 0;
  return (ssize_t)done;
}

/* Like read(2): continue after the previous call, wait until output is available, and return 0 at its end.
 * After the process has ended, they fill the buffer. They add a terminating NUL if there is room for it. */
static inline ssize_t ether_rget_stdout(ether_conn_t *conn, uint64_t pid, char *buffer, size_t len) {
  return ether_read_output(conn, pid, 0, buffer, len);
}
static inline ssize_t ether_rget_stderr(ether_conn_t *conn, uint64_t pid, char *buffer, size_t len) {
  return ether_read_output(conn, pid, 1, buffer, len);
}

/* Stores up to `capacity` nodes, and returns the number of nodes that lend memory or a negative error code. */
static inline int ether_list_nodes(ether_conn_t *conn, ether_node_info_t *nodes, int capacity) {
  return conn == NULL ? ETHER_ERR_INVALID : muster_list_nodes(conn->muster, nodes, capacity);
}

/* GPUs are counted and indexed across the whole cluster. */
static inline int ether_get_gpu_count(ether_conn_t *conn) { return conn == NULL ? ETHER_ERR_INVALID : muster_get_gpu_count(conn->muster); }

static inline int ether_get_gpu_info(ether_conn_t *conn, int index, ether_gpu_info_t *info) {
  return conn == NULL || info == NULL ? ETHER_ERR_INVALID : muster_get_gpu_info(conn->muster, index, info);
}

/* Allocates a region in the memory of a GPU, or returns NULL. Use it with ether_rread and ether_rwrite. */
static inline void *ether_gpu_malloc(ether_conn_t *conn, int gpu_index, size_t size) {
  return conn == NULL ? NULL : (void *)(uintptr_t)muster_gpu_malloc(conn->muster, gpu_index, size);
}

static inline void ether_gpu_free(ether_conn_t *conn, void *ptr) { ether_rfree(conn, ptr); }

#endif
