/** Selects the daemon's identity at startup, and detects cloned controllers. */

import { checkNodeIdentity } from '../../../domain/cluster/certificates.ts';
import type { NodeIdentity, TlsCredentials } from '../../../domain/cluster/credentials.ts';
import type { JoinAnswer } from '../../../domain/cluster/join-messages.ts';
import { MusterError } from '../../../lib/errors.ts';
import { splitHostPort } from '../../../lib/ip-address.ts';
import { sendRequest } from '../../../lib/net/http-request.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { Endpoint } from '../../../lib/ports/network.ts';
import { Type } from '../../../lib/schema.ts';
import { matches } from '../../../lib/validate.ts';
import { isNodeAt } from '../../../platform/link/tls/connection.ts';
import { readAuthorityFiles } from './authority-files.ts';
import { keepMovedIdentity, openIdentity, replaceIdentity } from './identity-directory.ts';
import type { MachineIds } from './model/machine-ids.ts';

export interface IdentityOptions {
  /** The data directory was deliberately moved here from another machine. */
  readonly isMoved: boolean;
  /** Replace the identity, for a node that was removed from its cluster. */
  readonly isNewIdentity: boolean;
}

/**
 * Returns the identity for this data directory. If the directory was copied from another machine,
 * the node gets a new identity unless `isMoved` is set.
 * @throws INVALID_CONFIG if the directory was copied from a controller and `isMoved` is not set.
 */
export async function resolveLocalIdentity(
  {
    home,
    machineIds,
    wallNow,
    log,
    removeRegions,
  }: {
    home: string;
    machineIds: MachineIds;
    wallNow: number;
    log: Log;
    removeRegions: () => Promise<void>;
  },
  options: IdentityOptions,
): Promise<NodeIdentity> {
  const opened = await openIdentity(home, machineIds);
  if (options.isNewIdentity && opened.kind !== 'created') {
    await assertNoClusterCa(home);
    return replaceIdentity(home, machineIds, wallNow, removeRegions);
  }
  if (opened.kind !== 'moved') return opened.identity;
  if (options.isMoved) {
    await keepMovedIdentity(home, machineIds);
    return opened.identity;
  }
  if ((await readAuthorityFiles(home)).length > 0) {
    throw new MusterError('INVALID_CONFIG', 'this data directory belongs to another machine', {
      details: `${home} holds a cluster controller; running two controllers from the same data loses work`,
      suggestion:
        'if the other machine is retired, run `muster up --moved`; otherwise use another MUSTER_HOME',
    });
  }
  log.warn('the data directory was copied from another machine; creating a new node identity', {
    home,
  });
  return replaceIdentity(home, machineIds, wallNow, removeRegions);
}

/**
 * Rejects with CONFLICT if the data directory holds a CA, so that it is not reused for another
 * cluster.
 */
export async function assertNoClusterCa(home: string): Promise<void> {
  if ((await readAuthorityFiles(home)).length === 0) return;
  throw new MusterError('CONFLICT', 'this data directory holds the CA of another cluster', {
    details: `${home}/ca`,
    suggestion: 'join with another MUSTER_HOME',
  });
}

/**
 * Rejects with CONFLICT if this controller is already running at its recorded address. A controller
 * started from a copy of the data would run the same tasks again. Cloned workers are rejected by
 * their controller instead.
 */
export async function assertNoRunningClone({
  controllers,
  node,
  ca_pem: caPem,
}: JoinAnswer): Promise<void> {
  const https = controllers.find(({ node_id: id }) => id === node.id)?.https ?? '';
  const where = splitHostPort(https);
  if (!where || !(await isNodeAt(node.id, where, caPem))) return;
  throw new MusterError('CONFLICT', 'another daemon with the identity of this node is running', {
    details: `the other daemon responds at ${https}, so this daemon would run on a copy of its data`,
    suggestion:
      'running two controllers from the same data loses work; stop the other daemon before starting this one',
  });
}

const probeTimeoutMs = 2000;
const ControllerResponse = Type.Object({
  data: Type.Object({ boot: Type.String(), uptime_ms: Type.Number() }),
});

/**
 * Returns the boot id and uptime of the controller with this identity at `to`, or null. Never
 * rejects.
 */
export async function probeController(
  nodeId: string,
  to: Endpoint,
  { keyPem, certificatePem, caPem }: TlsCredentials,
): Promise<{ readonly boot: string; readonly uptimeMs: number } | null> {
  try {
    const { body } = await sendRequest({
      protocol: 'https:',
      ...to,
      path: '/internal/controller',
      agent: false,
      timeoutMs: probeTimeoutMs,
      responseBytesMax: 64 << 10,
      key: keyPem,
      cert: certificatePem,
      ca: caPem,
      rejectUnauthorized: true,
      checkServerIdentity: checkNodeIdentity(nodeId),
    });
    const response: unknown = JSON.parse(String(body));
    if (!matches(ControllerResponse, response)) return null;
    return { boot: response.data.boot, uptimeMs: response.data.uptime_ms };
  } catch {
    return null;
  }
}
