/**
 * The program that tests a GPU inside a runtime. It prints the problem and exits with 1 if there is one.
 * Images bring their own libraries for AMD and Intel, so there it only opens the devices, which creates a
 * context in the kernel's driver.
 *
 * It imports nothing of Muster, because a node that runs from source mounts only this file.
 */
import { dlopen } from 'bun:ffi';
import { openSync, readdirSync } from 'node:fs';

/** The last argument, as JSON. */
export interface GpuSelfTest {
  /** The path or name of libcuda, if the GPU is NVIDIA's. */
  readonly cuda: string | false;
  readonly devices: readonly string[];
}

function test({ cuda, devices }: GpuSelfTest): void {
  if (cuda) {
    const { symbols } = dlopen(cuda, { cuInit: { args: ['int'], returns: 'int' } });
    const code = symbols.cuInit(0);
    if (code !== 0) throw new Error(`cuInit returned CUDA error ${code}`);
  } else if (devices.some((path) => path.includes('/dri/'))) {
    // libdrm finds GPUs by listing this directory.
    readdirSync('/dev/dri');
    for (const path of devices) openSync(path, 'r+');
  } else throw new Error('its render node is missing');
}

try {
  // `launch-step.ts` writes the argument from this type.
  test(JSON.parse(process.argv.at(-1) ?? '') as GpuSelfTest);
} catch (error) {
  process.stdout.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
