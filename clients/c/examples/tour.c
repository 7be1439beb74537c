/* A tour of the C client. The end-to-end tests run it against a real cluster and check its output.
 *   cc -Wall tour.c -o tour && ./tour */
#define MUSTER_IMPLEMENTATION
#include "../muster.h"

static int failed(muster_conn_t *conn, const char *what) {
  fprintf(stderr, "%s: %s\n", what, conn == NULL ? strerror(errno) : muster_error(conn));
  muster_disconnect(conn);
  return 1;
}

int main(void) {
  const char *key = getenv("MUSTER_API_KEY");
  muster_conn_t *conn = muster_connect("127.0.0.1", 9999);
  if (conn == NULL) return failed(conn, "cannot connect to the local memory server");
  if (key != NULL && muster_auth(conn, key) < 0) return failed(conn, "MUSTER_API_KEY");
  char text[32] = {0};
  uint64_t sum = 0, previous = 0;
  uint64_t p = muster_rmalloc(conn, 1024);
  int written = muster_rwrite(conn, p, 16, "hello", 5), read = muster_rread(conn, p, 16, text, 5);
  printf("%d %d %s\n", written, read, text);
  muster_radd(conn, p, 0, 5, NULL);
  muster_radd(conn, p, 0, -2, &sum);
  muster_rcas(conn, p, 0, 3, 9, &previous);
  printf("%d %d\n", (int)sum, (int)previous);
  printf("%d\n", muster_rwrite(conn, p, 1020, "too long", 8));

  size_t size = 20u << 20;
  char *data = malloc(size), *copy = malloc(size);
  for (size_t i = 0; i < size; i++) data[i] = (char)(i * 7 + (i >> 9));
  muster_rrealloc(conn, p, size);
  muster_rwrite(conn, p, 0, data, size);
  muster_rread(conn, p, 0, copy, size);
  printf("%d %d\n", memcmp(data, copy, size), (int)(muster_rsize(conn, p) >> 20));
  int first = muster_rfree(conn, p), second = muster_rfree(conn, p);
  printf("%d %d\n", first, second);
  free(data);
  free(copy);

  muster_node_info_t nodes[8];
  int count = muster_list_nodes(conn, nodes, 8);
  if (count < 1) return failed(conn, "cannot list the nodes");
  p = muster_rmalloc_on(conn, 64, nodes[0].name, NULL);
  muster_op_t ops[] = {{.kind = MUSTER_OP_WRITE, .offset = 8, .data = "batch", .length = 5},
                       {.kind = MUSTER_OP_ADD, .value = 7},
                       {.kind = MUSTER_OP_CAS, .expected = 7, .value = 1},
                       {.kind = MUSTER_OP_ADD, .offset = 64},
                       {.kind = MUSTER_OP_READ, .offset = 8, .data = text, .length = 5}};
  int batched = muster_rbatch(conn, p, ops, 5);
  printf("%d %s %d %d %d %d %s\n", count, nodes[0].name, nodes[0].free_memory > 0, batched, ops[3].code, (int)ops[2].result, text);

  char *const arguments[] = {"sh", "-c", "echo yes; exit 3", NULL};
  uint64_t pid = muster_rspawn(conn, "sh", arguments, NULL);
  if (pid == 0) return failed(conn, "cannot start the process");
  int code = muster_rwait(conn, pid);
  ssize_t length = muster_rget_stdout(conn, pid, 0, text, sizeof text);
  printf("%d %.*s", code, (int)length, text);
  muster_gpu_info_t gpu;
  for (int i = 0; i < muster_get_gpu_count(conn); i++)
    if (muster_get_gpu_info(conn, i, &gpu) == 0)
      printf("%s %d %zu %d\n", gpu.name, gpu.compute_cap, gpu.memory_total >> 30, (int)gpu.temperature);
  printf("%d\n", muster_get_gpu_info(conn, 9, &gpu));
  muster_disconnect(conn);
  return 0;
}
