/** Transfers task input and output files to and from remote memory regions. */
import { Readable } from 'node:stream';
import type { MemoryAccessView } from '../apps/memory/api.ts';
import { MusterError } from '../lib/errors.ts';
import { RemoteMemory } from './remote-memory.ts';

/** Lease on output regions, so that they are freed if no client collects them. */
const leaseSeconds = 24 * 3600;

/** The limits of a region download. */
interface RegionDownload {
  readonly signal: AbortSignal;
  /** Disk space currently available, in bytes. Negative if the limit is already exceeded. */
  headroomBytes(): Promise<number>;
}

/** Downloads and uploads task files. The task's node connects directly to the memory server. */
export const regionFiles = {
  async fetch(
    access: MemoryAccessView,
    handle: string,
    { signal, headroomBytes }: RegionDownload,
    use: (content: Readable) => Promise<void>,
  ): Promise<void> {
    await withMemory(access, signal, async (memory) => {
      const { size } = await memory.stat(handle);
      if (size > (await headroomBytes())) throw diskFull(access, size);
      const chunks = async function* () {
        for await (const chunk of memory.readChunks(handle, 0, size)) {
          // Check the free disk space for each chunk, because other processes also write to the
          // disk.
          if ((await headroomBytes()) < 0) throw diskFull(access, size);
          yield chunk;
        }
      };
      const content = Readable.from(chunks(), { objectMode: false });
      try {
        await use(content);
      } finally {
        content.destroy();
      }
    });
  },

  async store(
    access: MemoryAccessView,
    file: { readonly body: Readable; readonly sizeBytes: number },
    label: string,
    signal: AbortSignal,
  ): Promise<void> {
    await withMemory(access, signal, async (memory) => {
      const options = { seconds: leaseSeconds, label };
      const { handle } = await memory.allocate(Math.max(1, file.sizeBytes), options);
      // A stream without an encoding yields buffers.
      await memory.write(handle, file.body as AsyncIterable<Buffer>);
    });
  },
};

/**
 * Runs `work` with a memory client. Rejects on abort, because a slow server could stall it
 * indefinitely.
 */
async function withMemory(
  access: MemoryAccessView,
  signal: AbortSignal,
  work: (memory: RemoteMemory) => Promise<void>,
): Promise<void> {
  const { promise: aborted, reject } = Promise.withResolvers<never>();
  const memory = new RemoteMemory(async () => {
    if (signal.aborted) throw cancelled();
    return access;
  });
  const stop = () => {
    reject(cancelled());
    memory.close();
  };
  signal.addEventListener('abort', stop, { once: true });
  try {
    await Promise.race([work(memory), aborted]);
  } finally {
    signal.removeEventListener('abort', stop);
    memory.close();
  }
}

function cancelled(): MusterError {
  return new MusterError('CONFLICT', 'the region transfer was cancelled');
}

function diskFull({ node }: MemoryAccessView, sizeBytes: number): MusterError {
  return new MusterError('STORAGE_FULL', 'not enough disk space for the region on this node', {
    details: `the region on ${node} has ${sizeBytes} bytes`,
  });
}
