/* Checks each call's request frame and response decoding against the shared fixtures. Needs no cluster.
 *   cc frames_test.c -o frames_test && ./frames_test ../../src/apps/memory/model/fixtures/frames.json */
#define MUSTER_IMPLEMENTATION
#include "muster.h"
#include <sys/wait.h>

static const uint64_t region = 0x0102030405060708;
static char golden[64 << 10];
static int server, failures;

static size_t load_frame(const char *name, unsigned char *frame) {
  char quoted[128];
  snprintf(quoted, sizeof quoted, "\"%s\"", name);
  const char *at = strstr(golden, quoted), *digits = at == NULL ? NULL : strstr(at, "\"bytes\": \"");
  size_t length = 0;
  if (digits == NULL) {
    fprintf(stderr, "unknown fixture frame: %s\n", name);
    exit(1);
  }
  for (digits += 10; *digits != '"'; digits += 2) {
    unsigned byte;
    sscanf(digits, "%2x", &byte);
    frame[length++] = (unsigned char)byte;
  }
  return length;
}

/* Forks a fake server that responds to one request, and exits with 0 if the request matched the fixture. */
static pid_t expect(muster_conn_t *conn, const char *request_name, const char *response_name) {
  unsigned char expected[1024], sent[1024], response[1024];
  size_t length = load_frame(request_name, expected), size = load_frame(response_name, response);
  conn->request = 6;
  pid_t pid = fork();
  if (pid != 0) return pid;
  ssize_t count = recv(server, sent, length, MSG_WAITALL);
  int is_sent = write(server, response, size) == (ssize_t)size;
  _exit(!is_sent || count != (ssize_t)length || memcmp(sent, expected, length) != 0);
}

static void check(const char *request_name, pid_t pid, int passed) {
  int status = 1;
  if (waitpid(pid, &status, 0) == pid && status == 0 && passed) return;
  failures++;
  fprintf(stderr, "%s: %s\n", request_name, status == 0 ? "wrong result" : "wrong request frame");
}

int main(int count, char **arguments) {
  FILE *file = fopen(count > 1 ? arguments[1] : "", "r");
  int pair[2];
  if (file == NULL || fread(golden, 1, sizeof golden - 1, file) == 0 || socketpair(AF_UNIX, SOCK_STREAM, 0, pair) != 0) {
    perror("frames.json");
    return 1;
  }
  fclose(file);
  muster_conn_t *conn = muster_new("", 0, NULL);
  conn->socket = pair[0];
  server = pair[1];
  muster_set_timeout(conn, 60000);
  const char *empty_ok = "OK 7 to ALLOC";
  char text[8] = "", *const echo[] = {"echo", "hello", NULL};
  uint64_t number = 0;
  pid_t pid;
  muster_gpu_info_t gpu;
  muster_node_info_t node;
  muster_resources_t needs = {.memory_mb = 64, .timeout_sec = 60};
  muster_lease_t no_expiry = {0}, persistent = {.persist = 1}, replicated = {.replicas = 2}, on_gpu = {.gpu = 1};

#define CHECK(sent, response, passed) (pid = expect(conn, sent, response), check(sent, pid, passed))
  CHECK("AUTH 7", empty_ok, muster_auth(conn, "mk1_a_b_c") == 0);
  CHECK("ALLOC 7: 2048 bytes, no expiry", empty_ok, muster_rmalloc_for(conn, 2048, &no_expiry) == region);
  CHECK("ALLOC 7: 2048 bytes, persistent", empty_ok, muster_rmalloc_for(conn, 2048, &persistent) == region);
  CHECK("ALLOC 7: 2048 bytes, 2 replicas", empty_ok, muster_rmalloc_for(conn, 2048, &replicated) == region);
  CHECK("ALLOC 7: 2048 bytes, GPU memory", empty_ok, muster_rmalloc_for(conn, 2048, &on_gpu) == region);
  CHECK("ALLOC 7: 2048 bytes, placed on a node that matches cpus>=4", empty_ok, muster_rmalloc_on(conn, 2048, "cpus>=4", &no_expiry) == region);
  CHECK("NODE_LIST 7", "OK 7 to NODE_LIST: nas",
        muster_list_nodes(conn, &node, 1) == 1 && strcmp(node.hostname, "10.0.0.2") == 0 && node.free_memory == 1024 && node.port == 9999);
  CHECK("REALLOC 7: 2048 bytes, lease unchanged", empty_ok, muster_rrealloc(conn, region, 2048) == 0);
  CHECK("WRITE 7: hello at 16", empty_ok, muster_rwrite(conn, region, 16, "hello", 5) == 0);
  CHECK("READ 7: 5 bytes at 16", "OK 7 to READ: hello", muster_rread(conn, region, 16, text, 5) == 0 && strcmp(text, "hello") == 0);
  CHECK("CAS 7: expect 1, set 2 at 8", "OK 7 to ADD: value 1", muster_rcas(conn, region, 8, 1, 2, &number) == 0 && number == 1);
  CHECK("ADD 7: -1 at 8", "OK 7 to ADD: value 1", muster_radd(conn, region, 8, -1, &number) == 0 && number == 1);
  CHECK("STAT 7 of a region", "OK 7 to STAT of a region", muster_rsize(conn, region) == 1024);
  CHECK("SPAWN 7: echo hello, 64 MiB, 60 s timeout", empty_ok, muster_rspawn(conn, "echo", echo, &needs) == region);
  CHECK("PROC_STATUS 7", "OK 7 to PROC_WAIT: failed, exit code 3", muster_rstatus(conn, region) == MUSTER_PROC_FAILED);
  CHECK("PROC_WAIT 7: 30 s timeout", "OK 7 to PROC_WAIT: failed, exit code 3", muster_rwait(conn, region) == 3);
  CHECK("PROC_KILL 7", empty_ok, muster_rkill(conn, region) == 0);
  CHECK("PROC_STDOUT 7: up to 100 bytes at 5", "OK 7 to PROC_STDOUT: hello, stream still open",
        muster_rget_stdout(conn, region, 5, (char[100]){0}, 100) == 5);
  CHECK("GPU_COUNT 7", "OK 7 to GPU_COUNT: two", muster_get_gpu_count(conn) == 2);
  CHECK("GPU_INFO 7: index 1", "OK 7 to GPU_INFO: index 1",
        muster_get_gpu_info(conn, 1, &gpu) == 0 && strcmp(gpu.name, "GeForce RTX 3090") == 0 && gpu.memory_total == 24ull << 30 &&
            gpu.compute_cap == 86 && gpu.temperature == 45.5f);
  CHECK("FREE 7", "ERROR 7: DENIED", muster_rfree(conn, region) == MUSTER_ERR_DENIED && strcmp(muster_error(conn), "not yours") == 0);
  muster_disconnect(conn);
  return failures > 0;
}
