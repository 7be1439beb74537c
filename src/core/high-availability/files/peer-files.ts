/** Both ends of the transfers of task files between controllers. */
import { Readable } from 'node:stream';
import { json } from 'node:stream/consumers';
import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { repeat } from '../../../lib/repeat.ts';
import type { RpcChannel } from '../../../lib/rpc/channel.ts';
import type { Handlers, InputOf } from '../../../lib/rpc/operations.ts';
import type { LocalBlobs } from '../../task-files/ports/blobs.ts';
import type { ListedFile } from '../model/file-copies.ts';
import type { FileOperations } from '../peer-operations.ts';

const pingIntervalMs = 1000;
const pingTimeoutMs = 5000;
/** Keeps each chunk of a listing far below the size limit of a frame. */
const listingChunkBytes = 256 << 10;
/** A controller accepts third and further copies until files use this fraction of its disk. */
const spareCopiesDiskFraction = 1 / 4;

/** @param mayDelete Whether the caller is the leader that this controller follows. */
export function fileHandlers(
  local: LocalBlobs,
  mayDelete: () => boolean,
): Handlers<FileOperations> {
  return {
    ping: () => null,
    statFile: async ({ sha256 }) => (await local.stat(sha256)) ?? null,
    async getFile({ sha256 }) {
      const file = await local.get(sha256);
      return file ? { sizeBytes: file.sizeBytes, usedAt: file.usedAt, body: file.stream } : null;
    },
    async putFile({ sha256, usedAt, isSpare, body }) {
      await storeCopy(local, { sha256, usedAt }, body, isSpare);
      return null;
    },
    listFiles: async () => ({
      body: Readable.from(chunksOf(Buffer.from(JSON.stringify(await local.list()))), {
        objectMode: false,
      }),
    }),
    async deleteFiles({ hashes }) {
      if (!mayDelete()) throw new MusterError('CONFLICT', 'only the leader can delete files');
      for (const sha256 of hashes) await local.remove(sha256);
      return null;
    },
  };
}

function* chunksOf(bytes: Buffer): Iterable<Buffer> {
  for (let at = 0; at < bytes.length; at += listingChunkBytes)
    yield bytes.subarray(at, at + listingChunkBytes);
}

/** Verifies and stores a copy. It leaves more disk space free than an upload, for the store and etcd. */
async function storeCopy(
  local: LocalBlobs,
  { sha256, usedAt }: ListedFile,
  body: Readable,
  isSpare: boolean,
): Promise<void> {
  const { bytes, diskBytes, freeBytes } = local.usage;
  let roomBytes = freeBytes - Math.min(clusterLimits.fileCopiesKeepFreeBytes, diskBytes / 20);
  if (isSpare) roomBytes = Math.min(roomBytes, diskBytes * spareCopiesDiskFraction - bytes);
  try {
    const { created } = await local.put(sha256, body, taskLimits.blobBytesMax, (written) => {
      roomBytes -= written;
      if (roomBytes < 0) throw new MusterError('STORAGE_FULL', 'its disk has no room for the file');
    });
    if (created) await local.markUsed(sha256, usedAt);
  } finally {
    body.destroy();
  }
}

export interface PeerFilesDeps {
  readonly local: LocalBlobs;
  readonly clock: Clock;
  /** Opens an RPC connection to another controller. */
  connect(nodeId: string): Promise<RpcChannel<FileOperations>>;
}

/** Calls the file operations of other controllers. Methods reject with UNAVAILABLE if one is gone. */
export class PeerFiles {
  readonly #deps: PeerFilesDeps;
  readonly #channels = new Map<string, Promise<RpcChannel<FileOperations>>>();

  constructor(deps: PeerFilesDeps) {
    this.#deps = deps;
  }

  readonly call = async <Name extends keyof FileOperations>(
    nodeId: string,
    name: Name,
    input: InputOf<FileOperations[Name]>,
  ) => await (await this.#channel(nodeId)).call(name, input);

  /** Returns the files of those controllers that respond, by node id. */
  async list(nodeIds: readonly string[]): Promise<Map<string, readonly ListedFile[]>> {
    const listings = new Map<string, readonly ListedFile[]>();
    await Promise.allSettled(
      nodeIds.map(async (id) => {
        const { body } = await this.call(id, 'listFiles', {});
        // The listing comes from another controller, so it is trusted without validation.
        listings.set(id, (await json(body)) as readonly ListedFile[]);
      }),
    );
    return listings;
  }

  /** Copies a local file to a controller. Resolves with false if this node does not have it. */
  async push(sha256: string, nodeId: string, isSpare: boolean): Promise<boolean> {
    const file = await this.#deps.local.get(sha256);
    if (file === undefined) return false;
    const { usedAt, stream: body } = file;
    try {
      await this.call(nodeId, 'putFile', { sha256, usedAt, isSpare, body });
      return true;
    } finally {
      body.destroy();
    }
  }

  /** Copies a file from the first controller with an intact copy. Resolves with false if none has it. */
  async pull(sha256: string, nodeIds: readonly string[]): Promise<boolean> {
    let failure: MusterError | undefined;
    for (const id of nodeIds) {
      try {
        const file = await this.call(id, 'getFile', { sha256 });
        if (file === null) continue;
        await storeCopy(this.#deps.local, { sha256, usedAt: file.usedAt }, file.body, false);
        return true;
      } catch (error) {
        failure = toMusterError(error);
      }
    }
    if (failure) throw failure;
    return false;
  }

  /** Fails the calls in progress, to one controller or to all. Later calls open new connections. */
  disconnect(nodeId?: string): void {
    for (const [id, channel] of this.#channels)
      if (id === (nodeId ?? id))
        channel.then(
          (open) => open.close(),
          () => {},
        );
  }

  #channel(nodeId: string): Promise<RpcChannel<FileOperations>> {
    const known = this.#channels.get(nodeId);
    if (known) return known;
    const opening = this.#deps.connect(nodeId);
    const forget = () => this.#channels.delete(nodeId);
    this.#channels.set(nodeId, opening);
    opening.then((channel) => {
      this.#closeWhenSilent(channel);
      return channel.closed.then(forget);
    }, forget);
    return opening;
  }

  /**
   * Pings the peer to detect a failure. An idle timeout would not work, because a slow client or disk
   * can stall a transfer.
   */
  #closeWhenSilent(channel: RpcChannel<FileOperations>): void {
    const { clock } = this.#deps;
    const ping = async () => {
      const cancel = clock.after(pingTimeoutMs, () => channel.close());
      await channel.call('ping', {}).finally(cancel);
      return pingIntervalMs;
    };
    const pings = repeat(clock, ping, () => pingIntervalMs);
    void channel.closed.then(() => pings.stop());
  }
}
