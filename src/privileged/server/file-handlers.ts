/** The privileged process's handlers for the `files.*` operations on attempt directories. */

import { closeSync } from 'node:fs';
import type { Assignment } from '../../domain/tasks/assignment.ts';
import type { AttemptKey } from '../../execution/ports.ts';
import { sendMessage } from '../../lib/system/descriptor-passing.ts';
import { assertAttemptDirectory } from './owner-rules.ts';
import type { HandlerGroup, SessionContext } from './session-context.ts';

export function fileHandlers(context: SessionContext): HandlerGroup<'files'> {
  const { directories, driver, diskUsage } = context.workloads;
  /** Kills an attempt that still has a reservation, so that removing its directory cannot hide it. */
  const endReservation = async (key: AttemptKey) => {
    if (!(await context.admission.isReserved(key))) return;
    const directory = await directories.locate(key);
    // The driver rejects an attempt that it has already adopted.
    if (directory !== undefined) await driver.adopt(key, directory).catch(() => {});
    await driver.signal(key, 'SIGKILL');
    await context.admission.release(key);
  };
  const checked = (directory: string) => {
    assertAttemptDirectory(context.attemptsDirectory, directory);
    return directory;
  };
  const { sockets } = context;
  return {
    'files.start': () => directories.start(),
    async 'files.reclaimSpace'() {
      const hasRoom = await directories.reclaimSpace();
      return { hasRoom, isWritable: directories.isWritable };
    },
    // A result of Infinity reaches the daemon as null, because it is sent as JSON.
    'files.headroomBytes': () => directories.headroomBytes(),
    // The protocol's type is a deeply read-only copy of `Assignment`.
    'files.create': ({ assignment }) => directories.create(assignment as Assignment),
    'files.unfinished': () => directories.unfinished(),
    'files.savePauses': ({ directory, pauses }) =>
      directories.savePauses(checked(directory), pauses),
    'files.saveEnding': ({ directory, ending }) =>
      directories.saveEnding(checked(directory), ending),
    'files.progressOf': ({ directory }) => directories.progressOf(checked(directory)),
    'files.locate': ({ key }) => directories.locate(key),
    'files.beginSetup': ({ directory }) => directories.beginSetup(checked(directory)),
    async 'files.startProcess'({ account, socket }) {
      using offered = sockets.take(socket);
      return await directories.startFileProcess(account, offered.fd);
    },
    'files.lendWork': ({ key }) => directories.lendWork(key),
    async 'files.startSnapshot'({ directory, query, socket }) {
      using offered = sockets.take(socket);
      await directories.startSnapshot(checked(directory), query, offered.fd);
    },
    'files.evictTrees': (eviction) => directories.evictTrees(eviction),
    'files.summarize': ({ directory }) => directories.summarize(checked(directory)),
    async 'files.open'({ file, socket }) {
      using offered = sockets.take(socket);
      const log =
        'stream' in file
          ? await directories.openLog(checked(file.directory), file.stream, file.isFollowed)
          : undefined;
      const fd = 'key' in file ? await directories.openItemFile(file.key, file.path) : log?.fd;
      if (fd === undefined) return undefined;
      // The daemon reports a descriptor that does not arrive.
      sendMessage(offered.fd, { byte: 0, fd });
      closeSync(fd);
      return log ? { startBytes: log.startBytes, body: log.changes } : { startBytes: 0 };
    },
    'files.clearWork': ({ directory }) => directories.clearWork(checked(directory)),
    async 'files.retire'({ keys, keep }) {
      for (const key of keys) {
        await endReservation(key);
        await directories.retire(key, keep);
      }
    },
    'files.measure': () => diskUsage.measure(),
    'files.fileSystems': ({ paths }) => diskUsage.fileSystems(paths),
    'files.pruneImages': (kept) => diskUsage.pruneImages(kept),
    'files.findRetained': ({ key }) => directories.findRetained(key),
    'files.onlyCopies': () => directories.onlyCopies(),
    'files.releaseOnlyCopy': ({ key }) => directories.releaseOnlyCopy(key),
    'files.delete': ({ key }) => directories.delete(key),
  };
}
