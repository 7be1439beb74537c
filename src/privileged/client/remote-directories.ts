/** The daemon's proxy for the attempt directories, which only the privileged process can access. */

import { closeSync } from 'node:fs';
import { Readable } from 'node:stream';
import type {
  AttemptDirectories,
  ExitSummary,
} from '../../core/task-files/ports/attempt-directories.ts';
import type { AttemptKey } from '../../execution/ports.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { InputOf } from '../../lib/rpc/operations.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  createSocketPair,
  receiveMessage,
  tooManyFiles,
} from '../../lib/system/descriptor-passing.ts';
import type { PrivilegedOperations } from '../protocol.ts';
import { callWithDescriptors, offerSocket } from '../socket-handover.ts';
import type { PrivilegedConnection } from './connection.ts';
import { keyOf } from './remote-driver.ts';

/** How long attempts of which nothing is retained are collected, so that one call retires them all. */
const retireDelayMs = 100;

/** @param summaries The summaries that have arrived with the exits of attempts, by directory. */
export function remoteDirectories(
  connection: PrivilegedConnection,
  clock: Clock,
  summaries: Map<string, ExitSummary>,
): AttemptDirectories {
  /** The attempts that wait to be retired. */
  let batch: { readonly keys: AttemptKey[]; readonly done: Promise<void> } | undefined;
  const startBatch = () => {
    const keys: AttemptKey[] = [];
    const done = pause(clock, retireDelayMs).then(() => {
      batch = undefined;
      return connection.call('files.retire', { keys, keep: { output: false, work: false } });
    });
    return { keys, done };
  };
  async function open(file: InputOf<PrivilegedOperations['files.open']>['file']) {
    const channel = await connection.channel();
    const pair = createSocketPair();
    if (pair === undefined) throw tooManyFiles();
    try {
      const opened = await callWithDescriptors(connection.home, clock, [pair[1]], (socket) =>
        channel.call('files.open', { file, socket }),
      );
      if (!opened) return undefined;
      const message = receiveMessage(pair[0]);
      if (typeof message === 'object' && message.fd !== undefined)
        return { ...opened, fd: message.fd };
      opened.body?.destroy();
      throw tooManyFiles();
    } finally {
      for (const fd of pair) closeSync(fd);
    }
  }
  let isStarted = false;
  let isWritable = true;
  connection.onReconnect(async (channel) => {
    if (isStarted) await channel.call('files.start', {});
  });
  return {
    async start() {
      await connection.call('files.start', {});
      isStarted = true;
    },
    // The privileged process stops its side when the connection closes.
    stop: async () => await batch?.done.catch(() => {}),
    get isWritable() {
      return isWritable;
    },
    async reclaimSpace() {
      const disk = await connection.call('files.reclaimSpace', {});
      ({ isWritable } = disk);
      return disk.hasRoom;
    },
    headroomBytes: async () => (await connection.call('files.headroomBytes', {})) ?? Infinity,
    async create(assignment) {
      // A waiting retirement must not remove the new directory of the same attempt.
      if (batch?.keys.some(({ taskId }) => taskId === assignment.taskId))
        await batch.done.catch(() => {});
      const directory = await connection
        .call('files.create', { assignment })
        .catch((error: unknown) => {
          isWritable = false;
          throw error;
        });
      // The exit of an init command can have left one.
      summaries.delete(directory);
      return directory;
    },
    unfinished: () => connection.call('files.unfinished', {}),
    savePauses: (directory, pauses) => connection.call('files.savePauses', { directory, pauses }),
    saveEnding: (directory, ending) => connection.call('files.saveEnding', { directory, ending }),
    progressOf: (directory) => connection.call('files.progressOf', { directory }),
    locate: (key) => connection.call('files.locate', { key: keyOf(key) }),
    beginSetup: (directory) => connection.call('files.beginSetup', { directory }),
    async startFileProcess(account, fd) {
      const channel = await connection.channel();
      const socket = offerSocket(connection.home, fd);
      return await channel.call('files.startProcess', { account, socket });
    },
    lendWork: (key) => connection.call('files.lendWork', { key: keyOf(key) }),
    async startSnapshot(directory, query, fd) {
      const channel = await connection.channel();
      const socket = offerSocket(connection.home, fd);
      await channel.call('files.startSnapshot', { directory, query, socket });
    },
    evictTrees: (eviction) => connection.call('files.evictTrees', eviction),
    async summarize(directory) {
      const summary = summaries.get(directory);
      summaries.delete(directory);
      return summary ?? (await connection.call('files.summarize', { directory }));
    },
    async openLog(directory, stream, isFollowed) {
      const log = await open({ directory, stream, isFollowed });
      return (
        log && { fd: log.fd, startBytes: log.startBytes, changes: log.body ?? Readable.from([]) }
      );
    },
    openItemFile: async (key, path) => (await open({ key: keyOf(key), path }))?.fd,
    clearWork: (directory) => connection.call('files.clearWork', { directory }),
    retire(key, keep) {
      for (const directory of summaries.keys())
        if (directory.endsWith(`/${key.taskId}.${key.attempt}`)) summaries.delete(directory);
      // Retained files must be found as soon as the task has ended.
      if (keep.output || keep.work)
        return connection.call('files.retire', { keys: [keyOf(key)], keep });
      batch ??= startBatch();
      batch.keys.push(keyOf(key));
      return batch.done;
    },
    findRetained: (key) => connection.call('files.findRetained', { key: keyOf(key) }),
    onlyCopies: () => connection.call('files.onlyCopies', {}),
    releaseOnlyCopy: (key) => connection.call('files.releaseOnlyCopy', { key: keyOf(key) }),
    delete: (key) => connection.call('files.delete', { key: keyOf(key) }),
  };
}
