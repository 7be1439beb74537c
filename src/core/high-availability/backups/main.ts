/** Entry point of the backup helper. It keeps encryption and verification off the daemon's event loop. */
import { constants, getPriority, setPriority } from 'node:os';
import { generateX25519Identity } from 'age-encryption';
import { dispatchTo } from '../../../lib/rpc/operations.ts';
import { serveUnprivileged } from '../../../lib/system/confine.ts';
import { extractArchive, writeArchive } from './archive-file.ts';
import { checkedManifest } from './backup.ts';
import { backupOperations } from './protocol.ts';

serveUnprivileged(
  dispatchTo(backupOperations, {
    createKey: () => generateX25519Identity(),
    write(job) {
      // Lower the priority only slightly. At the lowest priority, the backup could starve on a busy
      // machine.
      setPriority(Math.max(getPriority(), constants.priority.PRIORITY_BELOW_NORMAL));
      return writeArchive(job);
    },
    async extract({ path, recoveryKey, directory }) {
      await extractArchive(path, recoveryKey, directory);
      return (await checkedManifest(directory)).created_at;
    },
  }),
);
