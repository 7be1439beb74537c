import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

/**
 * Makes the library of NVIDIA's driver in this folder, for whoever has it in LD_LIBRARY_PATH: a card of
 * 1 GiB. Resolves with the path of the file that says what fails there; null: there is no compiler.
 */
export async function buildCudaStandIn(directory: string): Promise<string | null> {
  const source = join(import.meta.dirname, 'libcuda.c');
  const build = ['-shared', '-fPIC', '-o', join(directory, 'libcuda.so.1'), source, '-ldl'];
  const isBuilt = await promisify(execFile)('gcc', build).then(
    () => true,
    () => false,
  );
  return isBuilt ? join(directory, 'fails') : null;
}
