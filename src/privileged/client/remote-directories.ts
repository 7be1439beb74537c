/** The daemon's proxy for the attempt directories, which only the privileged process can access. */
import type { AttemptDirectories } from '../../storage/ports/attempt-directories.ts';
import type { PrivilegedConnection } from './connection.ts';
import { keyOf } from './remote-driver.ts';

export function remoteDirectories(connection: PrivilegedConnection): AttemptDirectories {
  let isStarted = false;
  let isWritable = true;
  let lastFollow = 0;
  connection.onReconnect(async (channel) => {
    if (isStarted) await channel.call('files.start', {});
  });
  return {
    async start() {
      await connection.call('files.start', {});
      isStarted = true;
    },
    // The privileged process stops its side when the connection closes.
    stop() {},
    get isWritable() {
      return isWritable;
    },
    async reclaimSpace() {
      const disk = await connection.call('files.reclaimSpace', {});
      ({ isWritable } = disk);
      return disk.hasRoom;
    },
    headroomBytes: async () => (await connection.call('files.headroomBytes', {})) ?? Infinity,
    create: (assignment) =>
      connection.call('files.create', { assignment }).catch((error: unknown) => {
        isWritable = false;
        throw error;
      }),
    unfinished: () => connection.call('files.unfinished', {}),
    savePauses: (directory, pauses) => connection.call('files.savePauses', { directory, pauses }),
    saveEnding: (directory, ending) => connection.call('files.saveEnding', { directory, ending }),
    saveImageId: (directory, id) => connection.call('files.saveImageId', { directory, id }),
    imageIdOf: (directory) => connection.call('files.imageIdOf', { directory }),
    progressOf: (directory) => connection.call('files.progressOf', { directory }),
    locate: (key) => connection.call('files.locate', { key: keyOf(key) }),
    placeInput: async (directory, path, body, mode) =>
      (await connection.channel()).call('files.placeInput', { directory, path, body, mode }),
    extract: async (directory, body, options) =>
      (await connection.channel()).call('files.extract', { directory, body, ...options }),
    beginSetup: (directory) => connection.call('files.beginSetup', { directory }),
    packSetup: (directory) => connection.call('files.packSetup', { directory }),
    placeLayout: (directory, layout) => connection.call('files.placeLayout', { directory, layout }),
    openSnapshot: (directory, query) => connection.call('files.openSnapshot', { directory, query }),
    readSnapshot: (id, index) => connection.call('files.readSnapshot', { id, index }),
    closeSnapshot: (id) => connection.call('files.closeSnapshot', { id }),
    collect: (directory, globs) => connection.call('files.collect', { directory, globs }),
    pack: (directory, files) => connection.call('files.pack', { directory, files }),
    missing: (directory, globs, paths) =>
      connection.call('files.missing', { directory, globs, paths }),
    explainStartFailure: (directory, failed) =>
      connection.call('files.explainStartFailure', { directory, failed }),
    tail: (directory, stream) => connection.call('files.tail', { directory, stream }),
    async readLog(directory, stream, { offsetBytes, tailBytes, ended }) {
      const follow = ++lastFollow;
      const request = {
        directory,
        stream,
        offsetBytes,
        ...(tailBytes !== undefined && { tailBytes }),
        ...(ended && { follow }),
      };
      const log = await connection.call('files.readLog', request);
      ended?.then(() => connection.call('files.endLog', { follow })).catch(() => {});
      return log;
    },
    clearWork: (directory) => connection.call('files.clearWork', { directory }),
    retire: (key, keep) => connection.call('files.retire', { key: keyOf(key), keep }),
    retainedFiles: (key, path, isPattern) =>
      connection.call('files.retainedFiles', { key: keyOf(key), path, isPattern }),
    stream: (directory, files, isPacked) =>
      connection.call('files.stream', { directory, files, isPacked }),
    delete: (key) => connection.call('files.delete', { key: keyOf(key) }),
  };
}
