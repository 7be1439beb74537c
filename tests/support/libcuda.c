/* A fake NVIDIA driver for tests. It implements the calls that Muster makes, with the real error codes and rules.
 * To inject errors, put a file named `fails` next to the library, with lines such as `cuMemAlloc_v2 2`.
 *   cc -shared -fPIC -o libcuda.so.1 libcuda.c -ldl */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SUCCESS = 0, INVALID_VALUE = 1, OUT_OF_MEMORY = 2, NOT_INITIALIZED = 3, INVALID_DEVICE = 101, INVALID_CONTEXT = 201 };
enum { NO_DEVICE = 100, UNKNOWN = 999 };
enum { REGIONS = 64 };

/* Device addresses are not valid host addresses, so dereferencing one crashes, as with the real driver. */
static const unsigned long long base = 0x7000000000ull, step = 1ull << 32, total = 1ull << 30;
static struct {
  unsigned char *bytes;
  size_t size;
} regions[REGIONS];
static size_t used;
static int is_ready, has_context, sticky;

static int outcome(const char *call) {
  Dl_info self;
  char path[4096], name[64];
  int code = SUCCESS, found;
  if (sticky != 0) return sticky;
  if (dladdr((void *)outcome, &self) == 0) return SUCCESS;
  snprintf(path, sizeof path, "%.*s/fails", (int)(strrchr(self.dli_fname, '/') - self.dli_fname), self.dli_fname);
  FILE *file = fopen(path, "r");
  while (file != NULL && fscanf(file, "%63s %d", name, &found) == 2)
    if (strcmp(name, call) == 0) code = found;
  if (file != NULL) fclose(file);
  /* Device errors are sticky: every later call in the process returns the same error. */
  if (code >= 700 || code == 214 || code == 46) sticky = code;
  return code;
}

#define BEGIN                                     \
  int code = outcome(__func__);                   \
  if (code != SUCCESS) return code;               \
  if (!is_ready) return NOT_INITIALIZED;          \
  if (!has_context) return INVALID_CONTEXT

static unsigned char *at(unsigned long long address, size_t size) {
  unsigned long long index = (address - base) / step, offset = (address - base) % step;
  if (address < base || index >= REGIONS || regions[index].bytes == NULL) return NULL;
  return offset + size <= regions[index].size ? regions[index].bytes + offset : NULL;
}

static int opens(const char *path) {
  FILE *file = fopen(path, "r+");
  return file != NULL && fclose(file) == 0;
}

int cuInit(unsigned flags) {
  int code = outcome(__func__);
#ifdef NEEDS_DEVICES
  const char *visible = getenv("CUDA_VISIBLE_DEVICES");
  int count = opens("/dev/nvidia0") + opens("/dev/nvidia1");
  if (!opens("/dev/nvidiactl") || count == 0) return NO_DEVICE;
  if (visible != NULL && (*visible == 0 || atoi(visible) >= count)) return NO_DEVICE;
  if (!opens("/dev/nvidia-uvm")) return UNKNOWN;
#endif
  is_ready = code == SUCCESS && flags == 0;
  return code;
}

int cuDeviceGetByPCIBusId(int *device, const char *bus) {
  int code = outcome(__func__), ignored;
  if (code != SUCCESS) return code;
  if (!is_ready) return NOT_INITIALIZED;
  *device = 0;
  return sscanf(bus, "%x:%x:%x.%x", &ignored, &ignored, &ignored, &ignored) == 4 ? SUCCESS : INVALID_VALUE;
}

int cuCtxCreate_v2(void **context, unsigned flags, int device) {
  int code = outcome(__func__);
  if (code != SUCCESS) return code;
  if (!is_ready) return NOT_INITIALIZED;
  if (device != 0 || flags != 0) return INVALID_DEVICE;
  has_context = 1;
  *context = regions;
  return SUCCESS;
}

int cuMemGetInfo_v2(size_t *free_bytes, size_t *total_bytes) {
  BEGIN;
  *free_bytes = total - used;
  *total_bytes = total;
  return SUCCESS;
}

int cuMemAlloc_v2(unsigned long long *address, size_t size) {
  BEGIN;
  if (size == 0) return INVALID_VALUE;
  for (int i = 0; i < REGIONS && used + size <= total; i++) {
    if (regions[i].bytes != NULL) continue;
    /* Simulate data left by a previous user. */
    regions[i].bytes = memset(malloc(size), 0xdb, size);
    regions[i].size = size;
    used += size;
    *address = base + i * step;
    return SUCCESS;
  }
  return OUT_OF_MEMORY;
}

int cuMemFree_v2(unsigned long long address) {
  BEGIN;
  unsigned char *bytes = at(address, 0);
  unsigned long long index = (address - base) / step;
  if (bytes == NULL || bytes != regions[index].bytes) return INVALID_VALUE;
  for (size_t i = 0; i < regions[index].size; i++)
    if (bytes[i] != 0) fprintf(stderr, "a region was freed without being wiped\n"), abort();
  free(bytes);
  used -= regions[index].size;
  regions[index].bytes = NULL;
  return SUCCESS;
}

int cuMemsetD8_v2(unsigned long long address, unsigned char value, size_t size) {
  BEGIN;
  unsigned char *bytes = at(address, size);
  if (bytes == NULL) return INVALID_VALUE;
  memset(bytes, value, size);
  return SUCCESS;
}

int cuMemcpyHtoD_v2(unsigned long long address, const void *from, size_t size) {
  BEGIN;
  unsigned char *bytes = at(address, size);
  if (bytes == NULL) return INVALID_VALUE;
  memcpy(bytes, from, size);
  return SUCCESS;
}

int cuMemcpyDtoD_v2(unsigned long long to, unsigned long long from, size_t size) {
  BEGIN;
  unsigned char *target = at(to, size), *source = at(from, size);
  if (target == NULL || source == NULL) return INVALID_VALUE;
  memcpy(target, source, size);
  return SUCCESS;
}

int cuMemcpyDtoH_v2(void *to, unsigned long long address, size_t size) {
  BEGIN;
  unsigned char *bytes = at(address, size);
  if (bytes == NULL) return INVALID_VALUE;
  memcpy(to, bytes, size);
  return SUCCESS;
}
