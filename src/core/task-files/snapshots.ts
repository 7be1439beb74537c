/** The daemon's connections to the processes that hold snapshots of working directories. */
import { fstatSync } from 'node:fs';
import { isLog } from '../../domain/tasks/checkpoint.ts';
import { needsLinux, portableSystem } from '../../lib/operating-system.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import {
  connectWithDescriptors,
  type DescriptorChannel,
} from '../../lib/rpc/descriptor-channel.ts';
import { checkIntervalMs, ended } from './file-processes.ts';
import { versionOf } from './hold-files.ts';
import type { AttemptDirectories, SnapshotQuery } from './ports/attempt-directories.ts';
import {
  type FileStream,
  type ProducedFile,
  type Snapshot,
  type SnapshotFile,
} from './ports/work-files.ts';
import { checked, receiveDescriptors, streamOf } from './read-descriptors.ts';
import { type snapshotProtocol, workOutputs } from './work-protocol.ts';

type Connection = DescriptorChannel<typeof snapshotProtocol>;

interface OpenSnapshot extends Connection {
  readonly isCheckpoint: boolean;
  files: readonly SnapshotFile[];
  /** The directories and links, which an archive also contains. */
  layout: readonly Omit<ProducedFile, 'source'>[];
}

/** Each snapshot has its own process, which holds a descriptor for each file. */
export class Snapshots {
  readonly #clock: Clock;
  readonly #directories: Pick<AttemptDirectories, 'startSnapshot'>;
  readonly #open = new Map<number, OpenSnapshot>();
  #lastId = 0;

  constructor(clock: Clock, directories: Pick<AttemptDirectories, 'startSnapshot'>) {
    this.#clock = clock;
    this.#directories = directories;
  }

  async open(directory: string, query: SnapshotQuery): Promise<Snapshot> {
    if (portableSystem !== null) throw needsLinux('reading the files of a running task');
    const connection: Connection = await connectWithDescriptors(
      "the process that reads the task's files",
      (socket) => this.#directories.startSnapshot(directory, query, socket),
    );
    const id = ++this.#lastId;
    const snapshot: OpenSnapshot = {
      ...connection,
      isCheckpoint: query.isCheckpoint,
      files: [],
      layout: [],
    };
    this.#open.set(id, snapshot);
    try {
      const listed = await this.#waitFor(snapshot, snapshot.channel.call('list', {}));
      const found = checked(workOutputs.snapshot, listed);
      snapshot.files = found.files;
      snapshot.layout = [
        ...found.directories.map((entry) => ({ ...entry, directory: true })),
        ...found.links.map(({ path, target }) => ({ path, link: target })),
      ].map((entry) => ({ ...entry, sizeBytes: 0, mode: 0o755 }));
      return { ...found, id };
    } catch (error) {
      this.close(id);
      throw error;
    }
  }

  read(id: number, position: number | null): FileStream {
    const snapshot = this.#open.get(id);
    if (!snapshot) throw ended(false, undefined);
    const { channel, descriptors, files, isCheckpoint } = snapshot;
    const selected = position === null ? files : files.slice(position, position + 1);
    const layout = position === null ? snapshot.layout : [];
    const indexed = [
      ...layout.map((entry) => ({ ...entry, index: 0, version: '' })),
      ...selected.map((file, at) => ({ ...file, index: position ?? at })),
    ];
    const open = (batch: typeof indexed) => {
      const indexes = batch.map(({ index }) => index);
      return this.#waitFor(snapshot, channel.call('open', { indexes }));
    };
    return streamOf(
      {
        open: (batch) => receiveDescriptors(descriptors, () => open([...batch])),
        isUnchanged({ path, version, sizeBytes }, fd) {
          if (!isCheckpoint) return true;
          const now = fstatSync(fd);
          return versionOf(now) === version || (isLog(path) && now.size > sizeBytes);
        },
      },
      indexed,
      position === null,
    );
  }

  close(id: number): void {
    this.#open.get(id)?.channel.close();
    this.#open.delete(id);
  }

  closeAll(): void {
    for (const id of this.#open.keys()) this.close(id);
  }

  /** Reports a crash or a timeout as INTERNAL, because the worker retries the other codes without limit. */
  async #waitFor({ channel }: Connection, call: Promise<unknown>): Promise<unknown> {
    let hasTimedOut = false;
    const cancelTimeout = this.#clock.after(checkIntervalMs, () => {
      hasTimedOut = true;
      channel.close();
    });
    try {
      return await call;
    } catch (error) {
      throw channel.isClosed ? ended(hasTimedOut, error) : error;
    } finally {
      cancelTimeout();
    }
  }
}
