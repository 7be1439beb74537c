/** Detects that a cluster is still running, before a backup of it replaces its controllers. */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { trustedCas } from '../../../domain/cluster/ca-rotation.ts';
import { checkNodeIdentity } from '../../../domain/cluster/certificates.ts';
import { type ControllerAddress, JoinAnswer } from '../../../domain/cluster/join-messages.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import { membershipPath } from '../../../lib/data-directory.ts';
import { MusterError } from '../../../lib/errors.ts';
import { addressText, splitHostPort } from '../../../lib/ip-address.ts';
import { sendRequest } from '../../../lib/net/http-request.ts';
import type { Endpoint } from '../../../lib/ports/network.ts';
import { matches } from '../../../lib/validate.ts';
import { isNodeAt } from '../../../platform/link/tls/connection.ts';
import { storeFileName } from '../../../platform/store/data-directory.ts';

const probeMs = 3000;
/** The most addresses to probe. A sample is enough, because any one node can confirm a leader. */
const probedAddressesMax = 200;

/** Returns the address of a controller that responds, or undefined. */
export async function findRunningController(
  controllers: readonly ControllerAddress[],
  caPem: string,
): Promise<string | undefined> {
  const check = async ({ node_id: id, https }: ControllerAddress) => {
    const endpoint = splitHostPort(https);
    return endpoint && (await isNodeAt(id, endpoint, caPem)) ? [https] : [];
  };
  return (await Promise.all(controllers.map(check))).flat()[0];
}

/**
 * Rejects with CONFLICT if a controller in the backup responds, or if any of its nodes has a leader.
 * The second check finds controllers that were added, promoted or renumbered after the backup.
 * @param directory A verified backup.
 */
export async function assertClusterIsDown(directory: string): Promise<void> {
  const membership: unknown = await readFile(membershipPath(directory), 'utf8')
    .then(JSON.parse)
    .catch(() => null);
  if (!matches(JoinAnswer, membership)) return;
  const caPem = trustedCas(membership).join('\n');
  const [controller, member] = await Promise.all([
    findRunningController(membership.controllers, caPem),
    findNodeWithLeader(directory, membership.controllers, caPem),
  ]);
  if (controller === undefined && member === undefined) return;
  throw new MusterError('CONFLICT', 'the cluster in this backup is still running', {
    details: `${controller ? `a controller responds at ${controller}` : `the node at ${member} has a leader`}; the restored node would replace all controllers, and their newer state would be lost`,
    suggestion:
      'stop the controllers first, or run `muster promote` on one of them if there is no leader; to restore anyway, add --force',
  });
}

async function findNodeWithLeader(
  directory: string,
  controllers: readonly ControllerAddress[],
  caPem: string,
): Promise<string | undefined> {
  // The store does not record the ports of nodes, so assume that they use the controller's port.
  const port = splitHostPort(controllers[0]?.https ?? '')?.port;
  if (port === undefined) return undefined;
  const candidates = readNodes(join(directory, storeFileName))
    .filter(({ state, isUntrusted }) => state === 'active' && !isUntrusted)
    .flatMap(({ id, addresses }) => addresses.map((host) => ({ id, to: { host, port } })));
  const found = await Promise.all(
    candidates
      .slice(0, probedAddressesMax)
      .map(async ({ id, to }) => ((await hasLeader(id, to, caPem)) ? [addressText(to)] : [])),
  );
  return found.flat()[0];
}

function readNodes(storePath: string): readonly NodeRecord[] {
  using database = new DatabaseSync(storePath, { readOnly: true });
  const rows = database.prepare(`select body from documents where collection = 'nodes'`).all();
  // Only a controller wrote these documents.
  return rows.map(({ body }) => JSON.parse(String(body)) as NodeRecord);
}

/** Requests a page that needs no credentials and that only the leader serves. Never rejects. */
async function hasLeader(nodeId: string, to: Endpoint, caPem: string): Promise<boolean> {
  const response = await sendRequest({
    protocol: 'https:',
    ...to,
    path: '/i',
    agent: false,
    timeoutMs: probeMs,
    responseBytesMax: 1 << 20,
    ca: caPem,
    rejectUnauthorized: true,
    checkServerIdentity: checkNodeIdentity(nodeId),
  }).catch(() => null);
  return response?.status === 200;
}
