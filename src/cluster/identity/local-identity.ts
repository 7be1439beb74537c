import { readFile, stat } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { MusterError } from '../../lib/errors.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { Endpoint } from '../../lib/ports/network.ts';
import { Type } from '../../lib/schema.ts';
import { readAuthorityFiles } from '../../lib/system/private-files.ts';
import { matches } from '../../lib/validate.ts';
import { isNodeAt } from '../../platform/link/tls/connection.ts';
import type { JoinAnswer } from '../enrolment/model/join-messages.ts';
import { splitHostPort } from '../gossip/model/swim/address.ts';
import { checkNodeIdentity } from '../pki/model/certificates.ts';
import { keepMovedIdentity, openIdentity, replaceIdentity } from './identity-directory.ts';
import type { MachineMarks } from './model/machine-ids.ts';
import type { NodeIdentity, TlsCredentials } from './ports.ts';

export interface IdentityWishes {
  /** The data folder was moved here from another machine on purpose. */
  readonly isMoved: boolean;
  /** Sets the old identity aside: for a node that was removed from its cluster. */
  readonly isNewIdentity: boolean;
}

/** Who the node of this data folder is. One that was copied from another machine must not pass for it. */
export async function ownIdentity(
  { home, marks, wallNow, log }: { home: string; marks: MachineMarks; wallNow: number; log: Log },
  wishes: IdentityWishes,
): Promise<NodeIdentity> {
  const opened = await openIdentity(home, marks);
  if (wishes.isNewIdentity && opened.kind !== 'created') {
    await refuseAuthority(home);
    return replaceIdentity(home, marks, wallNow);
  }
  if (opened.kind !== 'moved') return opened.identity;
  if (wishes.isMoved) {
    await keepMovedIdentity(home, marks);
    return opened.identity;
  }
  if ((await readAuthorityFiles(home)).length > 0) {
    throw new MusterError('INVALID_CONFIG', 'this data folder belongs to another machine', {
      details: `${home} holds a controller of a cluster; two of them with one store lose work`,
      suggestion:
        'if the other machine is gone for good: muster up --moved; else use another MUSTER_HOME',
    });
  }
  log.warn('the data folder was copied from another machine: this node gets a new identity', {
    home,
  });
  return replaceIdentity(home, marks, wallNow);
}

/** Rejects with CONFLICT when a controller was here: its folder is not for a member of another cluster. */
export async function refuseAuthority(home: string): Promise<void> {
  if ((await readAuthorityFiles(home)).length === 0) return;
  throw new MusterError('CONFLICT', 'this folder holds the CA of another cluster', {
    details: `${home}/ca`,
    suggestion: 'join with another MUSTER_HOME',
  });
}

/**
 * A controller that was started on a copy of its data would decide beside the other one, and run the same
 * tasks. (The second daemon of another node is refused by its controller.) Rejects with CONFLICT.
 */
export async function refuseSecond({
  controllers,
  node,
  ca_pem: caPem,
}: JoinAnswer): Promise<void> {
  const https = controllers.find(({ node_id: id }) => id === node.id)?.https ?? '';
  const where = splitHostPort(https);
  if (!where || !(await isNodeAt(node.id, where, caPem))) return;
  throw new MusterError('CONFLICT', 'another daemon with the identity of this node is running', {
    details: `it answers at ${https}; this one would work on a copy of its data`,
    suggestion:
      'two controllers with one store lose work: stop the other one first, or leave this one',
  });
}

/**
 * Reads what this machine is known by. Nothing of it is secret, but none of it should leave here.
 * @param env the environment: Termux tells its folder by `PREFIX`
 */
export async function readMachineMarks(
  env: Readonly<Record<string, string | undefined>>,
): Promise<MachineMarks> {
  const marks: [string, string[]][] = [
    ['machine-id', await machineId()],
    ['product-uuid', await firstLine('/sys/class/dmi/id/product_uuid')],
    ['board-serial', await firstLine('/sys/firmware/devicetree/base/serial-number')],
    ['termux', await termuxPrefix(env['PREFIX'])],
    ['mac', hardwareAddresses()],
  ];
  return Object.fromEntries(marks.filter(([, values]) => values.length > 0));
}

/** systemd's, else D-Bus's; anything but 32 hex digits (`uninitialized`, empty) is none. */
async function machineId(): Promise<string[]> {
  for (const path of ['/etc/machine-id', '/var/lib/dbus/machine-id']) {
    const [id] = await firstLine(path);
    if (id !== undefined && /^[0-9a-f]{32}$/.test(id)) return [id];
  }
  return [];
}

/** Empty when it cannot be read: some of these files exist for root only, or on some boards only. */
async function firstLine(path: string): Promise<string[]> {
  const text = await readFile(path, 'utf8').catch(() => '');
  const line = text.split(/[\n\0]/, 1)[0]?.trim() ?? '';
  return line === '' ? [] : [line];
}

/** Android shows its apps no number of the device; but the folder of Termux was made on it. */
async function termuxPrefix(prefix: string | undefined): Promise<string[]> {
  if (!prefix?.includes('com.termux')) return [];
  const directory = await stat(join(prefix, 'bin')).catch(() => undefined);
  return directory ? [`${directory.ino}-${Math.floor(directory.birthtimeMs)}`] : [];
}

/** MAC addresses given by a manufacturer: those made up here (bit 1) may change at every start. */
function hardwareAddresses(): string[] {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  const macs = all.filter((address) => !address.internal).map((address) => address.mac);
  const given = macs.filter((mac) => (Number.parseInt(mac.slice(0, 2), 16) & 0b11) === 0);
  return [...new Set(given)].filter((mac) => mac !== '00:00:00:00:00:00').sort();
}

const answerMs = 2000;
const Answer = Type.Object({
  data: Type.Object({ boot: Type.String(), uptime_ms: Type.Number() }),
});

/**
 * Which start of a controller with this identity answers there, and since when; null: none. Never rejects.
 */
export async function controllerAt(
  nodeId: string,
  to: Endpoint,
  { keyPem, certificatePem, caPem }: TlsCredentials,
): Promise<{ readonly boot: string; readonly uptimeMs: number } | null> {
  const call = request({
    ...to,
    path: '/internal/controller',
    agent: false,
    signal: AbortSignal.timeout(answerMs),
    key: keyPem,
    cert: certificatePem,
    ca: caPem,
    rejectUnauthorized: true,
    checkServerIdentity: checkNodeIdentity(nodeId),
  });
  try {
    const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
    call.on('response', resolve).on('error', reject).end();
    const answer: unknown = await json(await promise);
    if (!matches(Answer, answer)) return null;
    return { boot: answer.data.boot, uptimeMs: answer.data.uptime_ms };
  } catch {
    return null;
  }
}
