/**
 * Selects the daemon's identity at startup, reads machine identifiers, and detects cloned
 * controllers.
 */
import { readFile, stat } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { MusterError } from '../../lib/errors.ts';
import { splitHostPort } from '../../lib/ip-address.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { Endpoint } from '../../lib/ports/network.ts';
import { Type } from '../../lib/schema.ts';
import { matches } from '../../lib/validate.ts';
import { isNodeAt } from '../../platform/link/tls/connection.ts';
import type { JoinAnswer } from '../enrolment/model/join-messages.ts';
import { checkNodeIdentity } from '../pki/model/certificates.ts';
import { readAuthorityFiles } from './authority-files.ts';
import { keepMovedIdentity, openIdentity, replaceIdentity } from './identity-directory.ts';
import type { MachineIds } from './model/machine-ids.ts';
import type { NodeIdentity, TlsCredentials } from './ports.ts';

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
  }: { home: string; machineIds: MachineIds; wallNow: number; log: Log },
  options: IdentityOptions,
): Promise<NodeIdentity> {
  const opened = await openIdentity(home, machineIds);
  if (options.isNewIdentity && opened.kind !== 'created') {
    await assertNoClusterCa(home);
    return replaceIdentity(home, machineIds, wallNow);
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
  return replaceIdentity(home, machineIds, wallNow);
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

/**
 * Reads this machine's identifiers. They are not secret, but should not leave the machine.
 * @param env Environment variables. `PREFIX` locates a Termux installation.
 */
export async function readMachineIds(
  env: Readonly<Record<string, string | undefined>>,
): Promise<MachineIds> {
  const machineIds: [string, string[]][] = [
    ['machine-id', await machineId()],
    ['product-uuid', await firstLine('/sys/class/dmi/id/product_uuid')],
    ['board-serial', await firstLine('/sys/firmware/devicetree/base/serial-number')],
    ['termux', await termuxPrefix(env['PREFIX'])],
    ['mac', hardwareAddresses()],
  ];
  return Object.fromEntries(machineIds.filter(([, values]) => values.length > 0));
}

/** Reads the systemd machine id, or else the D-Bus one. Ignores values such as `uninitialized`. */
async function machineId(): Promise<string[]> {
  for (const path of ['/etc/machine-id', '/var/lib/dbus/machine-id']) {
    const [id] = await firstLine(path);
    if (id !== undefined && /^[0-9a-f]{32}$/.test(id)) return [id];
  }
  return [];
}

/**
 * Returns a file's first line as a list, which is empty if the file is unreadable. Some identifier
 * files need root, or exist only on some boards.
 */
async function firstLine(path: string): Promise<string[]> {
  const text = await readFile(path, 'utf8').catch(() => '');
  const line = text.split(/[\n\0]/, 1)[0]?.trim() ?? '';
  return line === '' ? [] : [line];
}

/**
 * Returns a machine identifier for Android: the inode and creation time of Termux's `bin`
 * directory. Android hides the real device ids from apps.
 */
async function termuxPrefix(prefix: string | undefined): Promise<string[]> {
  if (!prefix?.includes('com.termux')) return [];
  const directory = await stat(join(prefix, 'bin')).catch(() => undefined);
  return directory ? [`${directory.ino}-${Math.floor(directory.birthtimeMs)}`] : [];
}

/**
 * Returns the manufacturer-assigned MAC addresses. Locally administered ones (bit 1 set) are
 * skipped, because they may change on every boot.
 */
function hardwareAddresses(): string[] {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  const macs = all.filter((address) => !address.internal).map((address) => address.mac);
  const universal = macs.filter((mac) => (Number.parseInt(mac.slice(0, 2), 16) & 0b11) === 0);
  return [...new Set(universal)].filter((mac) => mac !== '00:00:00:00:00:00').sort();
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
  const call = request({
    ...to,
    path: '/internal/controller',
    agent: false,
    signal: AbortSignal.timeout(probeTimeoutMs),
    key: keyPem,
    cert: certificatePem,
    ca: caPem,
    rejectUnauthorized: true,
    checkServerIdentity: checkNodeIdentity(nodeId),
  });
  try {
    const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
    call.on('response', resolve).on('error', reject).end();
    const response: unknown = await json(await promise);
    if (!matches(ControllerResponse, response)) return null;
    return { boot: response.data.boot, uptimeMs: response.data.uptime_ms };
  } catch {
    return null;
  }
}
