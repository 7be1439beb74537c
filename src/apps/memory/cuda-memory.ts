/** Region storage in GPU memory, through the CUDA driver API. */
import { dlopen } from 'bun:ffi';
import { MusterError } from '../../lib/errors.ts';
import type { DeviceBuffer, DeviceMemory } from './model/region-memory.ts';

/** Result codes of the CUDA driver, from `CUresult` in cuda.h. */
const success = 0;
const outOfMemory = 2;
/**
 * The fraction of GPU memory that is never lent, because the usage of other programs fluctuates.
 */
const reservedFraction = 0.05;
const testBytes = 1 << 16;

/** Loads NVIDIA's driver library. The `_v2` symbols are the API of CUDA 3.2 and 4.0 onwards. */
function openDriver() {
  const driver = dlopen('libcuda.so.1', {
    cuInit: { args: ['int'], returns: 'int' },
    cuDeviceGetByPCIBusId: { args: ['ptr', 'ptr'], returns: 'int' },
    cuCtxCreate_v2: { args: ['ptr', 'int', 'int'], returns: 'int' },
    cuMemGetInfo_v2: { args: ['ptr', 'ptr'], returns: 'int' },
    cuMemAlloc_v2: { args: ['ptr', 'u64'], returns: 'int' },
    cuMemFree_v2: { args: ['u64'], returns: 'int' },
    cuMemsetD8_v2: { args: ['u64', 'int', 'u64'], returns: 'int' },
    cuMemcpyHtoD_v2: { args: ['u64', 'ptr', 'u64'], returns: 'int' },
    cuMemcpyDtoH_v2: { args: ['ptr', 'u64', 'u64'], returns: 'int' },
    cuMemcpyDtoD_v2: { args: ['u64', 'u64', 'u64'], returns: 'int' },
  });
  return driver.symbols;
}
type Driver = ReturnType<typeof openDriver>;

/**
 * The memory of one NVIDIA GPU. Driver calls can block, hang or crash, so use this only in a
 * dedicated process.
 */
export class CudaMemory implements DeviceMemory {
  readonly #driver: Driver;
  /** The code of the first failed call. The GPU is not used after that. */
  #failure: number | null = null;

  private constructor(driver: Driver) {
    this.#driver = driver;
  }

  /**
   * Opens the GPU and runs a self-test that allocates, writes, reads and frees. Throws UNAVAILABLE
   * on failure.
   * @param bus The PCI bus id, such as `0000:01:00.0`.
   */
  static open(bus: string): CudaMemory {
    let driver: Driver;
    try {
      driver = openDriver();
    } catch (error) {
      throw unusable(error instanceof Error ? error.message : String(error));
    }
    const device = new Int32Array(1);
    const context = new BigUint64Array(1);
    const check = (step: string, code: number) => {
      if (code !== success) throw unusable(`${step} failed with CUDA error ${code}`);
    };
    check('cuInit', driver.cuInit(0));
    check('cuDeviceGetByPCIBusId', driver.cuDeviceGetByPCIBusId(device, Buffer.from(`${bus}\0`)));
    check('cuCtxCreate', driver.cuCtxCreate_v2(context, 0, device[0] ?? 0));
    const memory = new CudaMemory(driver);
    const sample = memory.take(testBytes);
    const written = new Uint8Array(testBytes);
    const read = new Uint8Array(testBytes);
    const isZero = sample?.read(0, read) === true && read.every((byte) => byte === 0);
    for (const at of written.keys()) written[at] = at * 7 + (at >> 8);
    const didRoundTrip = sample?.write(0, written) === true && sample.read(0, read);
    sample?.free();
    if (memory.#failure !== null)
      throw unusable(`the self-test failed with CUDA error ${memory.#failure}`);
    if (sample === null) throw unusable('the GPU is out of memory');
    if (!isZero || !didRoundTrip || !read.every((byte, at) => byte === written[at]))
      throw unusable('the self-test read back different data than it wrote');
    return memory;
  }

  /**
   * Whether the GPU has failed. Its contents are then lost, and only a new process can use it
   * again.
   */
  get isLost(): boolean {
    return this.#failure !== null;
  }

  /** Free GPU memory, minus the reserve for other programs. */
  get freeBytes(): number {
    const free = new BigUint64Array(1);
    const total = new BigUint64Array(1);
    if (!this.#check(this.#driver.cuMemGetInfo_v2(free, total))) return 0;
    return Math.max(0, Number(free[0]) - Number(total[0]) * reservedFraction);
  }

  take(size: number): DeviceBuffer | null {
    if (this.#failure !== null) return null;
    const driver = this.#driver;
    const pointer = new BigUint64Array(1);
    const code = driver.cuMemAlloc_v2(pointer, size);
    if (code === outOfMemory || !this.#check(code)) return null;
    const [address = 0n] = pointer;
    if (!this.#check(driver.cuMemsetD8_v2(address, 0, size))) return null;
    const at = (offset: number) => address + BigInt(offset);
    return {
      length: size,
      address,
      read: (offset, into) =>
        this.#try(into, () => driver.cuMemcpyDtoH_v2(into, at(offset), into.length)),
      write: (offset, from) =>
        this.#try(from, () => driver.cuMemcpyHtoD_v2(at(offset), from, from.length)),
      copy: (from, length) =>
        this.#failure === null &&
        this.#check(driver.cuMemcpyDtoD_v2(address, from.address, length)),
      free: () => {
        if (this.#failure !== null) return;
        this.#check(driver.cuMemsetD8_v2(address, 0, size));
        this.#check(driver.cuMemFree_v2(address));
      },
    };
  }

  #try(bytes: Uint8Array, copy: () => number): boolean {
    if (this.#failure !== null) return false;
    return bytes.length === 0 || this.#check(copy());
  }

  /**
   * Checks the result code of a driver call. After any failure, this process stops using the GPU.
   * Returns whether the GPU is still usable.
   */
  #check(code: number): boolean {
    if (code !== success) this.#failure ??= code;
    return this.#failure === null;
  }
}

function unusable(details: string): MusterError {
  return new MusterError('UNAVAILABLE', 'GPU memory on this node cannot be used', {
    details,
    suggestion: 'check that `nvidia-smi` works on the node',
  });
}
