/* Makes one client call per input line and prints the result. Driven by clients.test.ts. */
#define MUSTER_IMPLEMENTATION
#include "../../../clients/c/muster.h"

static const char *const names[] = {"ok",      "NOMEM",    "INVALID", "CORRUPT", "OVERFLOW", "NETWORK",
                                    "TIMEOUT", "NOTFOUND", "DENIED",  "QUOTA",   "BUSY"};

int main(void) {
  char line[64], text[32];
  uint64_t region = 0, sum = 0;
  muster_lease_t persistent = {.seconds = 600, .persist = 1}, twice = {.seconds = 600, .replicas = 2};
  muster_lease_t gpu = {.seconds = 600, .gpu = 1};
  muster_conn_t *conn = muster_connect("127.0.0.1", 9999);
  if (conn == NULL || muster_auth(conn, getenv("MUSTER_API_KEY")) < 0) return 1;
  muster_set_timeout(conn, 1000 * atoi(getenv("TIMEOUT_SECONDS")));
  while (fgets(line, sizeof line, stdin) != NULL) {
    int code = 0;
    snprintf(text, sizeof text, "ok");
    const muster_lease_t *lease = line[0] == 'a' && line[1] == 'l' ? &persistent
                                 : line[0] == 't' ? &twice : line[0] == 'g' ? &gpu : NULL;
    if (lease != NULL) {
      region = muster_rmalloc_for(conn, 64, lease);
      code = region == 0 ? muster_errno(conn) : 0;
    } else if (strncmp(line, "write ", 6) == 0) {
      code = muster_rwrite(conn, region, 0, line + 6, strlen(line) - 7);
    } else if (strncmp(line, "read", 4) == 0) {
      code = muster_rread(conn, region, 0, text, 5);
      text[5] = 0;
    } else if ((code = muster_radd(conn, region, 8, 1, &sum)) == 0) {
      snprintf(text, sizeof text, "%d", (int)sum);
    }
    if (code < 0) fprintf(stderr, "%s\n", muster_error(conn));
    puts(code < 0 ? names[-code] : text);
    fflush(stdout);
  }
  muster_disconnect(conn);
  return 0;
}
