/** Stores the TLS key of each service in a private file. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { readPrivateFile, writePrivateFile } from '../../lib/system/private-files.ts';
import type { ServiceKeys } from './ports.ts';

export function serviceKeysIn(directory: string): ServiceKeys {
  const pathOf = (service: string) => {
    // The name comes from the gateway, which may be compromised.
    if (/^[\w-]+$/.test(service)) return join(directory, `${service}.pem`);
    throw new MusterError('INVALID_ARGUMENT', `invalid service name ${JSON.stringify(service)}`);
  };
  return {
    read: async (service) => await readPrivateFile(pathOf(service)),
    async write(service, pem) {
      const path = pathOf(service);
      await mkdir(directory, { recursive: true, mode: 0o700 });
      await writePrivateFile(path, pem);
    },
  };
}
