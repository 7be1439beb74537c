/** Creates, inspects and removes the named pipes to which attempts write their output. */

import { closeSync, constants, readSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { openCLibrary } from '../../../lib/system/libc.ts';
import { pipePathsOf } from './output-protocol.ts';

const openLibrary = () =>
  openCLibrary({
    mkfifo: { args: ['ptr', 'int'], returns: 'int' },
  });
let library: ReturnType<typeof openLibrary> | undefined;

/** Whether the C library can be loaded, which creating pipes and passing descriptors require. */
export function canUsePipes(): boolean {
  try {
    library ??= openLibrary();
    return true;
  } catch {
    return false;
  }
}

/**
 * Creates the pipes that are missing. They are given to the runner's uid, because some programs call chmod
 * on their stdout or stderr.
 */
export async function createPipes(pipes: string, uid: number | undefined): Promise<void> {
  using directory =
    Directory.find(dirname(pipes)) ?? (await Directory.create(dirname(pipes), 0o711));
  for (const path of pipePathsOf(pipes)) {
    if (directory.stat(basename(path))) continue;
    await directory.chmod('', 0o711);
    if ((library ??= openLibrary()).mkfifo(Buffer.from(`${path}\0`), 0o600) !== 0)
      throw new MusterError('UNAVAILABLE', 'cannot create a named pipe', { details: path });
    if (uid !== undefined) await directory.chown(basename(path), uid, uid);
  }
}

/** Whether both pipes are as `createPipes` has left them. */
export function areUnchanged(pipes: string): boolean {
  using directory = Directory.find(dirname(pipes));
  const modeOf = (path: string) => (directory?.stat(basename(path))?.mode ?? 0) & 0o7777;
  return pipePathsOf(pipes).every((path) => modeOf(path) === 0o600);
}

/** Never rejects. */
export async function removePipes(pipes: string): Promise<void> {
  using directory = Directory.find(dirname(pipes));
  const removals = pipePathsOf(pipes).map(async (path) => await directory?.remove(basename(path)));
  await Promise.allSettled(removals);
}

/** Opens a pipe without waiting for its other end. Throws if the entry is not a FIFO. */
export function openPipe(path: string, flags: number): number {
  using directory = Directory.open(dirname(path));
  return directory.openDescriptor(basename(path), 'FIFO', flags);
}

export function openReader(pipe: string): number[] {
  try {
    return [openPipe(pipe, constants.O_RDONLY)];
  } catch {
    // The pipe cannot be opened, so its writers may get SIGPIPE.
    return [];
  }
}

/**
 * Whether a process has the pipe open for reading. `unknown` if it is missing or inaccessible. If the pipe
 * has no other writer, its reader then sees EOF.
 */
export function readerOf(pipe: string): 'some' | 'none' | 'unknown' {
  try {
    closeSync(openPipe(pipe, constants.O_WRONLY));
    return 'some';
  } catch (error) {
    return errorCode(error) === 'ENXIO' ? 'none' : 'unknown';
  }
}

/** Whether a process has the pipe open. If its copier is dead, this can discard one byte. */
export function isInUse(pipe: string): boolean {
  if (readerOf(pipe) === 'some') return true;
  const [reader] = openReader(pipe);
  if (reader === undefined) return false;
  try {
    return readSync(reader, Buffer.alloc(1)) > 0;
  } catch (error) {
    // Reading an empty pipe fails only while it has a writer.
    return errorCode(error) === 'EAGAIN';
  } finally {
    closeSync(reader);
  }
}

function errorCode(error: unknown): unknown {
  return error instanceof Error && 'code' in error ? error.code : undefined;
}
