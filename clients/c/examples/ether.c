/* Calls every function of Ether's API. The end-to-end tests run it against a real cluster and check its output.
 *   cc -I.. ether.c -o ether && MUSTER_API_KEY=... ./ether [HOST] */
#include "ether.h"

static void *checked(ether_conn_t *conn, void *ptr) {
  if (ptr != NULL) return ptr;
  fprintf(stderr, "allocation failed: %s\n", muster_error(conn->muster));
  exit(1);
}

/* Writes to a region and prints what it then contains. */
static void round_trip(ether_conn_t *conn, void *ptr, const char *text) {
  char copy[512] = "";
  int code = ether_rwrite(conn, checked(conn, ptr), text, strlen(text) + 1);
  if (code == ETHER_OK) code = ether_rread(conn, ptr, copy, sizeof copy);
  printf("%s: %zu bytes, %s\n", copy, ether_rsize(conn, ptr), ether_strerror(code));
}

static void use_memory(ether_conn_t *node, ether_conn_t *cluster) {
  void *ptr = ether_rmalloc(node, 256);
  round_trip(node, ptr, "this node");
  ether_rfree(node, ptr);
  printf("after free: %s\n", ether_strerror(ether_rwrite(node, ptr, "x", 1)));

  round_trip(cluster, ether_rmalloc(cluster, 1024), "any node");
  ether_resources_t needs = {.memory_mb = 64, .cpu_cores = 1};
  round_trip(cluster, ether_rmalloc_with_resources(cluster, 2048, &needs), "selected node");
  needs.cpu_cores = 100000;
  if (ether_rmalloc_with_resources(cluster, 2048, &needs) == NULL) puts(muster_error(cluster->muster));

  ether_node_info_t nodes[16];
  int count = ether_list_nodes(cluster, nodes, 16);
  for (int i = 0; i < count && i < 16; i++)
    printf("node %s: %zu MiB, %d GPUs\n", nodes[i].name, nodes[i].total_memory >> 20, nodes[i].gpu_count);
}

static void use_processes(ether_conn_t *conn) {
  char out[64], err[64];
  char *const script[] = {"sh", "-c", "echo out; echo err >&2; exit 3", NULL};
  ether_resources_t needs = {.memory_mb = 64, .cpu_cores = 1, .timeout_sec = 600};
  uint64_t pid = ether_rspawn(conn, "sh", script, &needs);
  printf("exit code %d\n", ether_rwait(conn, pid));
  if (ether_rget_stdout(conn, pid, out, sizeof out) > 0 && ether_rget_stderr(conn, pid, err, sizeof err) > 0) printf("%s%s", out, err);
  printf("%zd more bytes, failed: %d\n", ether_rget_stdout(conn, pid, out, sizeof out), ether_rstatus(conn, pid) == ETHER_PROC_FAILED);

  char *const sleeper[] = {"sleep", "600", NULL};
  pid = ether_rspawn(conn, "sleep", sleeper, NULL);
  ether_rkill(conn, pid);
  ether_rwait(conn, pid);
  printf("killed: %d\n", ether_rstatus(conn, pid) == ETHER_PROC_KILLED);
}

static void use_gpus(ether_conn_t *conn) {
  ether_gpu_info_t gpu;
  int last = ether_get_gpu_count(conn) - 1;
  if (last < 0 || ether_get_gpu_info(conn, last, &gpu) != ETHER_OK) return;
  void *ptr = ether_gpu_malloc(conn, last, 4096);
  round_trip(conn, ptr, gpu.name);
  /* A node lends the memory of one GPU at a time. */
  if (last > 0 && ether_gpu_malloc(conn, 0, 4096) == NULL) printf("GPU 0: %s\n", ether_strerror(muster_errno(conn->muster)));
  ether_gpu_free(conn, ptr);
}

int main(int argc, char **argv) {
  const char *host = argc > 1 ? argv[1] : "localhost";
  ether_conn_t *node = ether_connect(host, 9999), *cluster = ether_cluster_connect(host, 9999);
  if (ether_ping(node) != 0 || ether_ping(cluster) != 0) {
    perror(host);
    return 1;
  }
  use_memory(node, cluster);
  use_processes(cluster);
  use_gpus(cluster);
  ether_disconnect(node);
  ether_disconnect(cluster);
  return 0;
}
