/**
 * The `AttemptStorage` of Windows and macOS, which addresses files by path and handles them in the daemon.
 * It gives no protection against a hostile task, which on these systems has the daemon's rights anyway.
 */

import * as fs from 'node:fs';
import * as promises from 'node:fs/promises';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import type { RelativePath } from '../../lib/linux/directory.ts';
import { RpcChannel } from '../../lib/rpc/channel.ts';
import { HeldDescriptors } from '../../lib/rpc/descriptor-channel.ts';
import { emptyDirectory, removeTree } from '../../lib/system/remove-tree.ts';
import { renameWhenFree } from '../../lib/system/rename-when-free.ts';
import { loadTarParser } from '../../lib/tar-reader.ts';
import type { AttemptStorage, DirectoryHandle } from './attempt-storage.ts';
import { workOperations } from './confined/operations.ts';
import type { FileProcess } from './file-processes.ts';
import type { FileProcessFacts } from './ports/attempt-directories.ts';

export const pathStorage: AttemptStorage = {
  open: (path) => new PathDirectory(path),
  find: (path) => (fs.existsSync(path) ? new PathDirectory(path) : undefined),
  async create(path, mode) {
    await promises.mkdir(path, { recursive: true, mode });
    return new PathDirectory(path);
  },
};

/** Runs the operations of an account's file process in the daemon. */
export async function startInDaemon(root: string, started: FileProcessFacts): Promise<FileProcess> {
  await loadTarParser();
  const requests = new PassThrough();
  const responses = new PassThrough();
  const descriptors = new HeldDescriptors();
  const dispatch = workOperations(`${root}/`, descriptors);
  const server = new RpcChannel({
    input: requests,
    output: responses,
    peer: 'the worker',
    dispatch,
  });
  const channel: FileProcess['channel'] = new RpcChannel({
    input: responses,
    output: requests,
    peer: 'the file handler',
  });
  void channel.closed.then(() => server.close());
  return { channel, descriptors, started };
}

class PathDirectory implements DirectoryHandle {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  [Symbol.dispose](): void {
    // Nothing is held open.
  }

  #at(path: RelativePath): string {
    return join(this.#path, Buffer.from(path).toString());
  }

  openDirectory(path: string): DirectoryHandle {
    return new PathDirectory(this.#at(path));
  }

  realPath(): string {
    return fs.realpathSync(this.#path);
  }

  statfs(): fs.StatsFs {
    return fs.statfsSync(this.#path);
  }

  stat(path: RelativePath = ''): fs.Stats | undefined {
    try {
      return fs.lstatSync(this.#at(path), { throwIfNoEntry: false });
    } catch {
      return undefined;
    }
  }

  list(path: RelativePath = ''): Promise<string[]> {
    return promises.readdir(this.#at(path));
  }

  async openFile(path: RelativePath): Promise<promises.FileHandle> {
    // Opening a FIFO would block.
    if (!this.stat(path)?.isFile()) throw new Error(`${this.#at(path)} is not a regular file`);
    return await promises.open(this.#at(path));
  }

  openDescriptor(path: RelativePath, _type: unknown, flags: number): number {
    return fs.openSync(this.#at(path), flags, 0o600);
  }

  async read(path: RelativePath, bytesMax: number, part: number | 'end' = 0) {
    await using file = await this.openFile(path).catch(() => undefined);
    if (file === undefined) return undefined;
    const stats = await file.stat();
    const bytes = Buffer.alloc(Math.min(stats.size, bytesMax));
    const position = part === 'end' ? stats.size - bytes.length : part;
    const { bytesRead } = await file.read(bytes, 0, bytes.length, position);
    return { bytes: bytes.subarray(0, bytesRead), stats };
  }

  async sync(path: RelativePath): Promise<void> {
    await using file = await promises.open(this.#at(path), 'r+');
    await file.sync();
  }

  createFile(path: RelativePath, mode: number): Promise<promises.FileHandle> {
    return promises.open(this.#at(path), 'wx', mode);
  }

  writeFile(path: RelativePath, content: string | Uint8Array, mode: number): Promise<void> {
    return promises.writeFile(this.#at(path), content, { mode });
  }

  async replaceFile(path: string, content: string, mode: number): Promise<void> {
    await this.writeFile(`${path}.new`, content, mode);
    await this.rename(`${path}.new`, path);
  }

  async makeDirectory(path: RelativePath, mode: number): Promise<void> {
    await promises.mkdir(this.#at(path), { recursive: true, mode });
  }

  rename(from: RelativePath, to: RelativePath): Promise<void> {
    return renameWhenFree(this.#at(from), this.#at(to));
  }

  remove(path: RelativePath): Promise<void> {
    return removeTree(this.#at(path));
  }

  empty(path: RelativePath): Promise<void> {
    return emptyDirectory(this.#at(path));
  }

  chmod(path: RelativePath, mode: number): Promise<void> {
    return promises.chmod(this.#at(path), mode);
  }

  watch(changed: (name: string | null) => void): fs.FSWatcher {
    return fs.watch(this.#path, (_event, name) => changed(name));
  }
}
