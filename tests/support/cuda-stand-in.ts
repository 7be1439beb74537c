/** Builds a fake CUDA driver library for tests of GPU memory. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

/**
 * Compiles a fake libcuda.so.1 with one 1 GiB GPU into `directory`, for use with LD_LIBRARY_PATH.
 * Returns the path of its fault injection file (see libcuda.c), or null if it cannot be compiled.
 */
export async function buildFakeCuda(directory: string): Promise<string | null> {
  const source = join(import.meta.dirname, 'libcuda.c');
  const build = ['-shared', '-fPIC', '-o', join(directory, 'libcuda.so.1'), source, '-ldl'];
  const isBuilt = await promisify(execFile)('gcc', build).then(
    () => true,
    () => false,
  );
  return isBuilt ? join(directory, 'fails') : null;
}
