/** The daemon's proxy for the attempt directories, which only the privileged process can access. */
import type { AttemptDirectories } from '../../storage/ports/attempt-directories.ts';
import { offerSocket } from '../socket-handover.ts';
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
    findRetained: (key) => connection.call('files.findRetained', { key: keyOf(key) }),
    delete: (key) => connection.call('files.delete', { key: keyOf(key) }),
  };
}
