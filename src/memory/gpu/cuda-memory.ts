import { dlopen } from 'bun:ffi';
import { MusterError } from '../../lib/errors.ts';
import type { FarBytes, FarMemory } from '../model/region-memory.ts';

/** CUresult (cuda.h). */
const success = 0;
const outOfMemory = 2;
/** Of the card, this share stays free: programs that draw or compute there take more now and then. */
const keptFreeShare = 0.05;
const testBytes = 1 << 16;

/** Functions of NVIDIA's driver. Their names are those of the interface since CUDA 3.2 and 4.0. */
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
 * Memory of an NVIDIA card, by its driver. That can block, hang or crash: only for a process that has nothing
 * else.
 */
export class CudaMemory implements FarMemory {
  readonly #driver: Driver;
  /** Of the call after which the card was given up. */
  #failure: number | null = null;

  private constructor(driver: Driver) {
    this.#driver = driver;
  }

  /**
   * Tries it out: writes, reads and gives back. Throws UNAVAILABLE, with what does not work.
   * @param bus where the card is, as `0000:01:00.0`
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
      if (code !== success) throw unusable(`${step} gives CUDA error ${code}`);
    };
    check('cuInit', driver.cuInit(0));
    check('cuDeviceGetByPCIBusId', driver.cuDeviceGetByPCIBusId(device, Buffer.from(`${bus}\0`)));
    check('cuCtxCreate', driver.cuCtxCreate_v2(context, 0, device[0] ?? 0));
    const memory = new CudaMemory(driver);
    const tried = memory.take(testBytes);
    const written = new Uint8Array(testBytes);
    const read = new Uint8Array(testBytes);
    const isZero = tried?.read(0, read) === true && read.every((byte) => byte === 0);
    for (const at of written.keys()) written[at] = at * 7 + (at >> 8);
    const isKept = tried?.write(0, written) === true && tried.read(0, read);
    tried?.free();
    if (memory.#failure !== null)
      throw unusable(`its test ends with CUDA error ${memory.#failure}`);
    if (tried === null) throw unusable('it has no memory left');
    if (!isZero || !isKept || !read.every((byte, at) => byte === written[at]))
      throw unusable('what was written is not what is read');
    return memory;
  }

  /** What was there is gone, and nothing more can be had before this process begins anew. */
  get isLost(): boolean {
    return this.#failure !== null;
  }

  /** So much can be had without harm to others. */
  get freeBytes(): number {
    const free = new BigUint64Array(1);
    const total = new BigUint64Array(1);
    if (!this.#did(this.#driver.cuMemGetInfo_v2(free, total))) return 0;
    return Math.max(0, Number(free[0]) - Number(total[0]) * keptFreeShare);
  }

  take(size: number): FarBytes | null {
    if (this.#failure !== null) return null;
    const driver = this.#driver;
    const place = new BigUint64Array(1);
    const code = driver.cuMemAlloc_v2(place, size);
    if (code === outOfMemory || !this.#did(code)) return null;
    const [address = 0n] = place;
    if (!this.#did(driver.cuMemsetD8_v2(address, 0, size))) return null;
    const at = (offset: number) => address + BigInt(offset);
    return {
      length: size,
      address,
      read: (offset, into) =>
        this.#try(into, () => driver.cuMemcpyDtoH_v2(into, at(offset), into.length)),
      write: (offset, from) =>
        this.#try(from, () => driver.cuMemcpyHtoD_v2(at(offset), from, from.length)),
      copy: (from, length) =>
        this.#failure === null && this.#did(driver.cuMemcpyDtoD_v2(address, from.address, length)),
      free: () => {
        if (this.#failure !== null) return;
        this.#did(driver.cuMemsetD8_v2(address, 0, size));
        this.#did(driver.cuMemFree_v2(address));
      },
    };
  }

  #try(bytes: Uint8Array, copy: () => number): boolean {
    if (this.#failure !== null) return false;
    return bytes.length === 0 || this.#did(copy());
  }

  /** After a failure nothing works any more in this process, and what was on the card is gone. */
  #did(code: number): boolean {
    if (code !== success) this.#failure ??= code;
    return this.#failure === null;
  }
}

function unusable(details: string): MusterError {
  return new MusterError('UNAVAILABLE', 'the memory of the GPU of this node cannot be used', {
    details,
    suggestion: 'does `nvidia-smi` work there?',
  });
}
