/** Stores the writer leases of a node. */
import { join } from 'node:path';
import { readPrivateFile, writePrivateFile } from '../../lib/system/private-files.ts';
import { matches } from '../../lib/validate.ts';
import { SavedLeases } from './model/writer-leases.ts';
import type { WriterLeaseAdapters } from './ports.ts';

export function writerLeaseAdapters(home: string, clusterId: string): WriterLeaseAdapters {
  const path = join(home, 'services', `leases-${clusterId}.json`);
  return {
    leaseFile: {
      async read() {
        const saved: unknown = JSON.parse((await readPrivateFile(path)) ?? 'null');
        return matches(SavedLeases, saved) ? saved : null;
      },
      write: (saved) => writePrivateFile(path, JSON.stringify(saved)),
    },
  };
}
