import { createReadStream, createWriteStream } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { MusterError } from '../lib/errors.ts';
import type { MemoryAccessView } from '../memory/api.ts';
import { RemoteMemory } from './remote-memory.ts';

/** What a task leaves in memory, nobody may want after all. */
const keptSeconds = 24 * 3600;

/** Where a region becomes a file. */
interface RegionPlace {
  readonly directory: string;
  readonly signal: AbortSignal;
  /** What may be written there now; below 0: too much is. */
  roomBytes(): number;
}

/** Files of tasks in remote memory, over connections that the node of the task makes itself. */
export const regionFiles = {
  async fetch(
    way: MemoryAccessView,
    handle: string,
    { directory, signal, roomBytes }: RegionPlace,
    use: (path: string) => Promise<void>,
  ): Promise<void> {
    const path = join(directory, `region-${handle}`);
    await withMemory(way, signal, async (memory) => {
      const { size } = await memory.stat(handle);
      if (size > roomBytes()) throw noRoom(way, size);
      const pieces = async function* () {
        for await (const piece of memory.readPieces(handle, 0, size)) {
          // Others write, too.
          if (roomBytes() < 0) throw noRoom(way, size);
          yield piece;
        }
      };
      try {
        const file = createWriteStream(path, { flags: 'wx', mode: 0o600 });
        await pipeline(Readable.from(pieces()), file, { signal });
        await use(path);
      } finally {
        await rm(path, { force: true });
      }
    });
  },

  async store(
    way: MemoryAccessView,
    file: { readonly path: string | Buffer; readonly sizeBytes: number },
    label: string,
    signal: AbortSignal,
  ): Promise<void> {
    await withMemory(way, signal, async (memory) => {
      const options = { seconds: keptSeconds, label };
      const { handle } = await memory.allocate(Math.max(1, file.sizeBytes), options);
      // Without an encoding, it yields buffers.
      await memory.write(handle, createReadStream(file.path) as AsyncIterable<Buffer>);
    });
  },
};

/** Rejects when the signal aborts: that memory may say something now and then, and never all. */
async function withMemory(
  way: MemoryAccessView,
  signal: AbortSignal,
  work: (memory: RemoteMemory) => Promise<void>,
): Promise<void> {
  const { promise: aborted, reject } = Promise.withResolvers<never>();
  const memory = new RemoteMemory(async () => {
    if (signal.aborted) throw givenUp();
    return way;
  });
  const stop = () => {
    reject(givenUp());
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

function givenUp(): MusterError {
  return new MusterError('CONFLICT', 'nobody waits for it any more');
}

function noRoom({ node }: MemoryAccessView, sizeBytes: number): MusterError {
  return new MusterError('STORAGE_FULL', 'there is no room for the region on this node', {
    details: `${node} has ${sizeBytes} bytes of it`,
  });
}
