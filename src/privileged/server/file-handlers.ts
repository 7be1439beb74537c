/** The privileged process's handlers for the `files.*` operations on attempt directories. */

import type { Assignment } from '../../domain/tasks/assignment.ts';
import type { AttemptKey } from '../../drivers/ports.ts';
import { assertAttemptDirectory } from './owner-rules.ts';
import type { HandlerGroup, SessionContext } from './session-context.ts';

export function fileHandlers(context: SessionContext): HandlerGroup<'files'> {
  const { directories, driver } = context.workloads;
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
  /**
   * The functions that end the logs being followed, keyed by the `follow` number that the daemon
   * chose.
   */
  const followedLogs = new Map<number, () => void>();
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
    'files.saveImageId': ({ directory, id }) => directories.saveImageId(checked(directory), id),
    'files.imageIdOf': ({ directory }) => directories.imageIdOf(checked(directory)),
    'files.progressOf': ({ directory }) => directories.progressOf(checked(directory)),
    'files.locate': ({ key }) => directories.locate(key),
    'files.placeInput': ({ directory, path, body, mode }) =>
      directories.placeInput(checked(directory), path, body, mode),
    'files.extract': ({ directory, body, ...options }) =>
      directories.extract(checked(directory), body, options),
    'files.beginSetup': ({ directory }) => directories.beginSetup(checked(directory)),
    'files.packSetup': ({ directory }) => directories.packSetup(checked(directory)),
    'files.placeLayout': ({ directory, layout }) =>
      directories.placeLayout(checked(directory), layout),
    'files.openSnapshot': ({ directory, query }) =>
      directories.openSnapshot(checked(directory), query),
    'files.readSnapshot': ({ id, index }) => directories.readSnapshot(id, index),
    'files.closeSnapshot': ({ id }) => directories.closeSnapshot(id),
    'files.collect': ({ directory, globs }) => directories.collect(checked(directory), globs),
    'files.pack': ({ directory, files }) => directories.pack(checked(directory), files),
    'files.missing': ({ directory, globs, paths }) =>
      directories.missing(checked(directory), globs, paths),
    'files.explainStartFailure': ({ directory, failed }) =>
      directories.explainStartFailure(checked(directory), failed),
    'files.tail': ({ directory, stream }) => directories.tail(checked(directory), stream),
    async 'files.readLog'({ directory, stream, follow, ...range }) {
      checked(directory);
      if (follow === undefined)
        return await directories.readLog(directory, stream, { ...range, ended: null });
      const { promise: ended, resolve } = Promise.withResolvers<void>();
      followedLogs.set(follow, resolve);
      try {
        const log = await directories.readLog(directory, stream, { ...range, ended });
        log.body.once('close', () => followedLogs.delete(follow));
        return log;
      } catch (error) {
        followedLogs.delete(follow);
        throw error;
      }
    },
    'files.endLog': ({ follow }) => followedLogs.get(follow)?.(),
    'files.clearWork': ({ directory }) => directories.clearWork(checked(directory)),
    async 'files.retire'({ key, keep }) {
      await endReservation(key);
      await directories.retire(key, keep);
    },
    'files.retainedFiles': ({ key, path, isPattern }) =>
      directories.retainedFiles(key, path, isPattern),
    'files.stream': ({ directory, files, isPacked }) =>
      directories.stream(checked(directory), files, isPacked),
    'files.delete': ({ key }) => directories.delete(key),
  };
}
