/**
 * Stores the gateway's routes, certificates and credentials in files that only the daemon's user can read.
 */
import { mkdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Type } from '../../lib/schema.ts';
import { readPrivateFile, syncPath, writePrivateFile } from '../../lib/system/private-files.ts';
import { matches } from '../../lib/validate.ts';
import { AccessTable } from './model/access.ts';
import { CustomCertificates } from './model/custom-certificates.ts';
import { ServiceRoutes } from './model/routes.ts';
import type { GatewayConfig, GatewayStore } from './ports.ts';

const SavedFile = Type.Object({ node_id: Type.String(), value: Type.Unknown() });
const schemas = { routes: ServiceRoutes, certificates: CustomCertificates, access: AccessTable };

export function gatewayFilesIn(directory: string, nodeId: string): GatewayStore {
  const pathOf = (part: string) => join(directory, `${part}.json`);
  return {
    async read<Part extends keyof GatewayConfig>(part: Part) {
      const file = await readPrivateFile(pathOf(part))
        .then((text = 'null'): unknown => JSON.parse(text))
        .catch(() => null);
      if (file === null || !matches(SavedFile, file) || file.node_id !== nodeId) return null;
      const { value } = file;
      // The cast is safe, because `schemas[part]` describes `GatewayConfig[Part]`.
      return matches(schemas[part], value) ? (file.value as GatewayConfig[Part]) : null;
    },
    async write(part, value) {
      const isNew = (await mkdir(directory, { recursive: true, mode: 0o700 })) !== undefined;
      if (isNew) await syncPath(dirname(directory));
      await writePrivateFile(pathOf(part), JSON.stringify({ node_id: nodeId, value }));
    },
  };
}
