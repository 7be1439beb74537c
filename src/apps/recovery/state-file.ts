/** Stores the controller's sealed service state on a worker. */
import { join } from 'node:path';
import { readPrivateFile, writePrivateFile } from '../../lib/system/private-files.ts';
import { matches } from '../../lib/validate.ts';
import { SealedState } from './model/link-messages.ts';
import type { StateFile } from './ports.ts';

export function stateFileIn(home: string, clusterId: string): StateFile {
  const path = join(home, 'services', `state-${clusterId}.json`);
  return {
    async read() {
      try {
        const state: unknown = JSON.parse((await readPrivateFile(path)) ?? '');
        return matches(SealedState, state) ? state : null;
      } catch {
        return null;
      }
    },
    write: (state) => writePrivateFile(path, JSON.stringify(state)),
  };
}
