/** Stores a node's replicas, with their secrets, in files that only the daemon's user can read. */

import { readdir, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { SecretBox } from '../../cluster/membership/identity/ports.ts';
import type { SavedReplica } from '../../core/worker/model/local-restart.ts';
import type { ReplicaStore } from '../../core/worker/ports.ts';
import { levelNumber, levelOfNumber } from '../../domain/runtimes/isolation.ts';
import type { AttemptKey } from '../../execution/ports.ts';
import { readPrivateFile, syncPath, writePrivateFile } from '../../lib/system/private-files.ts';
import { openSecretBox, secretKeyFile } from '../secrets/secret-box.ts';

const nameOf = ({ taskId, attempt }: AttemptKey) => `${taskId}.${attempt}`;

function parseReplica(text: string): SavedReplica {
  // The decryption proves that `save` wrote the text.
  const stored = JSON.parse(text) as Omit<SavedReplica, 'isolationLevel'> & {
    isolationLevel: number;
  };
  return { ...stored, isolationLevel: levelOfNumber(stored.isolationLevel) };
}

/**
 * Stores each replica in `<directory>/<task>.<attempt>`. The files are encrypted and bound to the
 * node's id, so a damaged file and a file of an earlier identity both fail to decrypt. The key is in
 * the same directory, because the node must start unattended.
 */
export function replicaFilesIn(directory: string, nodeId: string): ReplicaStore {
  let box: SecretBox | undefined;
  const openBox = async () => {
    if (box === undefined) {
      box = await openSecretBox(directory);
      await syncPath(dirname(directory));
    }
    return box;
  };
  const pathOf = (key: AttemptKey) => {
    if (/^[\w-]+\.\d+$/.test(nameOf(key))) return join(directory, nameOf(key));
    throw new Error(`invalid task id ${JSON.stringify(key.taskId)}`);
  };
  return {
    async load() {
      const replicas: SavedReplica[] = [];
      for (const name of await readdir(directory).catch(() => [])) {
        if (name === secretKeyFile) continue;
        const sealed = (await readPrivateFile(join(directory, name))) ?? '';
        const text = (await openBox()).open(`${nodeId}/${name}`, sealed);
        if (text !== null) replicas.push(parseReplica(text));
        else await rm(join(directory, name), { force: true });
      }
      return replicas;
    },
    async save(replica) {
      const { assignment } = replica;
      const sealed = (await openBox()).seal(
        `${nodeId}/${nameOf(assignment)}`,
        JSON.stringify({ ...replica, isolationLevel: levelNumber(replica.isolationLevel) }),
      );
      await writePrivateFile(pathOf(assignment), sealed);
    },
    async remove(key) {
      await rm(pathOf(key), { force: true });
      await syncPath(directory);
    },
  };
}
