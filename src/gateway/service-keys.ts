/** Stores the TLS key of each service in a private file. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { readPrivateFile, writePrivateFile } from '../lib/system/private-files.ts';
import type { ServiceKeys } from './ports.ts';

export function serviceKeysIn(directory: string): ServiceKeys {
  const pathOf = (service: string) => join(directory, `${service}.pem`);
  return {
    read: (service) => readPrivateFile(pathOf(service)),
    async write(service, pem) {
      await mkdir(directory, { recursive: true, mode: 0o700 });
      await writePrivateFile(pathOf(service), pem);
    },
  };
}
