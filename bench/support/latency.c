/*
 * An open-loop latency generator. It sends requests over many connections with Poisson arrivals, like
 * independent users. Load generators with millisecond timers send in bursts and so measure queueing delay.
 *
 *   latency PORT tls|tcp CONNECTIONS REQUESTS_PER_SECOND MILLISECONDS < request
 *
 * Prints the response count, the time to first byte (p50, p99 and p99.9, in microseconds), and the number of
 * requests that were skipped because no connection was idle.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <math.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

/* OpenSSL declarations. Most systems have the library but not its headers. */
void *TLS_client_method(void);
void *SSL_CTX_new(void *method);
void *SSL_new(void *context);
int SSL_set_fd(void *tls, int fd);
int SSL_connect(void *tls);
int SSL_read(void *tls, void *into, int length);
int SSL_write(void *tls, const void *from, int length);

enum { REQUEST_BYTES_MAX = 1 << 12, CHUNK_BYTES = 1 << 16, EVENTS_MAX = 64, SAMPLES_MAX = 1 << 20 };

struct connection {
  int fd;
  void *tls;
  /* 0 if no request is in flight. */
  long sent_ns;
};

static char request[REQUEST_BYTES_MAX];
static size_t request_bytes;
static int samples_us[SAMPLES_MAX];
static long completed;

static void check(int ok, const char *what) {
  if (ok) return;
  perror(what);
  exit(1);
}

static long now_ns(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000000L + now.tv_nsec;
}

static void send_request(struct connection *c) {
  c->sent_ns = now_ns();
  long count = c->tls ? SSL_write(c->tls, request, request_bytes) : write(c->fd, request, request_bytes);
  check(count == (long)request_bytes, "write");
}

/* Drains the socket. Returns whether any data was read. */
static int drain(struct connection *c) {
  static char chunk[CHUNK_BYTES];
  int has_data = 0;
  for (;;) {
    long count = c->tls ? SSL_read(c->tls, chunk, CHUNK_BYTES) : read(c->fd, chunk, CHUNK_BYTES);
    check(count > 0 || (count < 0 && errno == EAGAIN), "connection closed by the server");
    if (count < 0) return has_data;
    has_data = 1;
  }
}

static void open_connection(struct connection *c, int port, void *context) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  int yes = 1;
  c->fd = socket(AF_INET, SOCK_STREAM, 0);
  check(connect(c->fd, (struct sockaddr *)&address, sizeof address) == 0, "connect");
  setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
  if (context) {
    c->tls = SSL_new(context);
    SSL_set_fd(c->tls, c->fd);
    check(SSL_connect(c->tls) == 1, "TLS");
  }
  fcntl(c->fd, F_SETFL, O_NONBLOCK);
}

static int compare_ints(const void *one, const void *other) {
  return *(const int *)one - *(const int *)other;
}

int main(int count, char **argv) {
  check(count == 6, "expected five arguments");
  int connections = atoi(argv[3]);
  double mean_ns = 1e9 / atof(argv[4]);
  void *context = strcmp(argv[2], "tls") == 0 ? SSL_CTX_new(TLS_client_method()) : NULL;
  request_bytes = fread(request, 1, sizeof request, stdin);

  struct connection *all = calloc(connections, sizeof *all), **idle = calloc(connections, sizeof *idle);
  int poll = epoll_create1(0), idle_count = 0;
  for (int i = 0; i < connections; i++) {
    open_connection(&all[i], atoi(argv[1]), context);
    struct epoll_event event = {EPOLLIN, {&all[i]}};
    check(epoll_ctl(poll, EPOLL_CTL_ADD, all[i].fd, &event) == 0, "epoll");
    idle[idle_count++] = &all[i];
  }
  long next_ns = now_ns(), end_ns = next_ns + atol(argv[5]) * 1000000, missed = 0;
  for (long now; (now = now_ns()) < end_ns;) {
    if (now >= next_ns) {
      next_ns += -log(1 - drand48()) * mean_ns;
      if (idle_count == 0) missed++;
      else {
        int index = lrand48() % idle_count;
        struct connection *c = idle[index];
        idle[index] = idle[--idle_count];
        send_request(c);
      }
      continue;
    }
    struct timespec pause = {(next_ns - now) / 1000000000, (next_ns - now) % 1000000000};
    struct epoll_event events[EVENTS_MAX];
    int found = epoll_pwait2(poll, events, EVENTS_MAX, &pause, NULL);
    for (int i = 0; i < found; i++) {
      struct connection *c = events[i].data.ptr;
      /* TLS session tickets arrive without a request. */
      if (!drain(c) || c->sent_ns == 0) continue;
      if (completed < SAMPLES_MAX) samples_us[completed++] = (now_ns() - c->sent_ns) / 1000;
      c->sent_ns = 0;
      idle[idle_count++] = c;
    }
  }
  check(completed > 0, "no response");
  qsort(samples_us, completed, sizeof *samples_us, compare_ints);
  printf("%ld %d %d %d %ld\n", completed, samples_us[completed / 2], samples_us[completed * 99 / 100],
         samples_us[completed * 999 / 1000], missed);
  return 0;
}
