/* A tour of the C client. The end-to-end tests run it against a real cluster and check its output.
 *   cc -Wall tour.c -o tour && ./tour */
#define MUSTER_IMPLEMENTATION
#include "../muster.h"

static int failed(ether_conn_t *conn, const char *what) {
  fprintf(stderr, "%s: %s\n", what, conn == NULL ? strerror(errno) : ether_error(conn));
  ether_disconnect(conn);
  return 1;
}

int main(void) {
  const char *key = getenv("MUSTER_API_KEY");
  ether_conn_t *conn = ether_connect("127.0.0.1", 9999);
  if (conn == NULL) return failed(conn, "cannot connect to the local memory server");
  if (key != NULL && ether_auth(conn, key) < 0) return failed(conn, "MUSTER_API_KEY");
  char text[32] = {0};
  uint64_t sum = 0, previous = 0;
  uint64_t p = ether_rmalloc(conn, 1024);
  int written = ether_rwrite(conn, p, 16, "hello", 5), read = ether_rread(conn, p, 16, text, 5);
  printf("%d %d %s\n", written, read, text);
  ether_radd(conn, p, 0, 5, NULL);
  ether_radd(conn, p, 0, -2, &sum);
  ether_rcas(conn, p, 0, 3, 9, &previous);
  printf("%d %d\n", (int)sum, (int)previous);
  printf("%d\n", ether_rwrite(conn, p, 1020, "too long", 8));

  size_t size = 20u << 20;
  char *data = malloc(size), *copy = malloc(size);
  for (size_t i = 0; i < size; i++) data[i] = (char)(i * 7 + (i >> 9));
  ether_rrealloc(conn, p, size);
  ether_rwrite(conn, p, 0, data, size);
  ether_rread(conn, p, 0, copy, size);
  printf("%d %d\n", memcmp(data, copy, size), (int)(ether_rsize(conn, p) >> 20));
  int first = ether_rfree(conn, p), second = ether_rfree(conn, p);
  printf("%d %d\n", first, second);
  free(data);
  free(copy);

  char *const arguments[] = {"sh", "-c", "echo yes; exit 3", NULL};
  uint64_t pid = ether_rspawn(conn, "sh", arguments, NULL);
  if (pid == 0) return failed(conn, "cannot start the process");
  int code = ether_rwait(conn, pid);
  ssize_t length = ether_rget_stdout(conn, pid, 0, text, sizeof text);
  printf("%d %.*s", code, (int)length, text);
  ether_gpu_info_t gpu;
  for (int i = 0; i < ether_get_gpu_count(conn); i++)
    if (ether_get_gpu_info(conn, i, &gpu) == 0)
      printf("%s %d %zu %d\n", gpu.name, gpu.compute_cap, gpu.memory_total >> 30, (int)gpu.temperature);
  printf("%d\n", ether_get_gpu_info(conn, 9, &gpu));
  ether_disconnect(conn);
  return 0;
}
