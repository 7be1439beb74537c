/**
 * Creates and loads the node's key pairs in `<home>/identity`, and detects a copied data directory.
 */
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  randomBytes,
  sign,
} from 'node:crypto';
import { access, mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { NodeIdentity } from '../../../domain/cluster/credentials.ts';
import { nodeIdOfKey } from '../../../domain/nodes/node-id.ts';
import { MusterError, succeeds } from '../../../lib/errors.ts';
import { Type } from '../../../lib/schema.ts';
import { assertDataFormat, formatFileName } from '../../../lib/system/data-format.ts';
import { readPrivateFile, syncPath, writePrivateFile } from '../../../lib/system/private-files.ts';
import { matches } from '../../../lib/validate.ts';
import { isSameMachine, type MachineIds } from './model/machine-ids.ts';
import { processKeysOf } from './process-keys.ts';

/**
 * The result of `openIdentity`. `moved` means that the directory came from another machine, which
 * may still be using the same keys.
 */
interface OpenedIdentity {
  readonly kind: 'ready' | 'created' | 'moved';
  readonly identity: NodeIdentity;
}

const directoryName = 'identity';
const identityKeyName = 'identity.key';

/** The directory that holds this node's keys and membership file. */
export function identityDirectory(home: string): string {
  return join(home, directoryName);
}

/**
 * Opens the identity, and creates it if none exists. If it has moved, the caller chooses between
 * `replaceIdentity` and `keepMovedIdentity`.
 * @throws INVALID_CONFIG if a key is corrupt or missing, or the data directory has another format.
 */
export async function openIdentity(home: string, machineIds: MachineIds): Promise<OpenedIdentity> {
  await assertDataFormat(home);
  const directory = identityDirectory(home);
  const created = !(await succeeds(access(directory))) && (await createIdentity(home, machineIds));
  const identity = await readIdentity(directory);
  if (created) return { kind: 'created', identity };
  const isSame = await belongsToThisMachine(directory, machineIds);
  return { kind: isSame === false ? 'moved' : 'ready', identity };
}

/**
 * Creates a new identity for a copied data directory. The old one is renamed to
 * `identity.old-<time>`.
 */
export async function replaceIdentity(
  home: string,
  machineIds: MachineIds,
  wallNow: number,
  removeRegions: () => Promise<void>,
): Promise<NodeIdentity> {
  const time = new Date(wallNow).toISOString().replace(/[:.]/g, '-');
  await rename(identityDirectory(home), join(home, `${directoryName}.old-${time}`));
  // Delete the remote memory regions. Their handles start with a prefix of the old node id, so no
  // client can reach them any more.
  await removeRegions();
  const { identity } = await openIdentity(home, machineIds);
  return identity;
}

/**
 * Binds a moved identity to this machine. Use it only if the previous machine is permanently gone.
 */
export async function keepMovedIdentity(home: string, machineIds: MachineIds): Promise<void> {
  await writeMachineFile(identityDirectory(home), machineIds);
}

/** Creates the directory atomically. Returns false if another process created it first. */
async function createIdentity(home: string, machineIds: MachineIds): Promise<boolean> {
  await mkdir(home, { recursive: true, mode: 0o700 });
  const temporary = await mkdtemp(join(home, `${directoryName}.new-`));
  try {
    const pem = { type: 'pkcs8', format: 'pem' } as const;
    const identityKey = generateKeyPairSync('ed25519').privateKey;
    await writePrivateFile(join(temporary, identityKeyName), String(identityKey.export(pem)));
    await writePrivateFile(join(temporary, formatFileName), '');
    await writeMachineFile(temporary, machineIds);
    await rename(temporary, identityDirectory(home));
  } catch (error) {
    await rm(temporary, { recursive: true, force: true });
    if (await succeeds(access(identityDirectory(home)))) return false;
    throw error;
  }
  await syncPath(home);
  return true;
}

async function readIdentity(directory: string): Promise<NodeIdentity> {
  try {
    const identityKeyPem = await readPrivateFile(join(directory, identityKeyName));
    if (identityKeyPem) return loadIdentity(identityKeyPem);
  } catch (cause) {
    throw damaged(directory, 'a key cannot be read', cause);
  }
  throw damaged(directory, 'a key is missing');
}

function damaged(directory: string, details: string, cause?: unknown): MusterError {
  return new MusterError('INVALID_CONFIG', 'the identity of this node is damaged', {
    details: `${details} in ${directory}`,
    suggestion: 'restore the directory from a backup, or move it away and join the cluster again',
    cause,
  });
}

/** Loads an identity from a PKCS#8 PEM key. Throws unless it is an Ed25519 key. */
export function loadIdentity(identityKeyPem: string): NodeIdentity {
  const key = createPrivateKey(identityKeyPem);
  const { crv, x } = createPublicKey(key).export({ format: 'jwk' });
  if (crv !== 'Ed25519' || x === undefined) throw new Error('the identity key is not Ed25519');
  const publicKey = Buffer.from(x, 'base64url');
  const sha256 = (data: Uint8Array) => createHash('sha256').update(data).digest();
  return {
    nodeId: nodeIdOfKey(sha256, publicKey),
    publicKey,
    sign: (message) => sign(null, message, key),
    tlsKeys: processKeysOf(identityKeyPem),
  };
}

const MachineFile = Type.Object({
  salt: Type.String(),
  /** The machine identifiers by name, each value stored as a salted SHA-256. */
  marks: Type.Record(Type.String(), Type.Array(Type.String())),
});

const fileName = 'machine';

/** Records this machine's hashed identifiers in the identity directory. */
async function writeMachineFile(directory: string, machineIds: MachineIds): Promise<void> {
  const salt = randomBytes(16).toString('hex');
  const file = { salt, marks: hashed(machineIds, salt) };
  await writePrivateFile(join(directory, fileName), `${JSON.stringify(file, null, 1)}\n`);
}

/** Whether the identity directory belongs to this machine. Null if that cannot be determined. */
async function belongsToThisMachine(
  directory: string,
  machineIds: MachineIds,
): Promise<boolean | null> {
  const text = await readPrivateFile(join(directory, fileName));
  const file = parse(text ?? '');
  return matches(MachineFile, file)
    ? isSameMachine(file.marks, hashed(machineIds, file.salt))
    : null;
}

/**
 * Parses the file of machine identifiers. A corrupt file is ignored, because the file guards only
 * against accidental copies, not against attackers.
 */
function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function hashed(marks: MachineIds, salt: string): MachineIds {
  const hash = (mark: string, value: string) =>
    createHash('sha256').update(`${salt}\0${mark}\0${value}`).digest('hex');
  return Object.fromEntries(
    Object.entries(marks).map(([mark, values]) => [mark, values.map((value) => hash(mark, value))]),
  );
}

/**
 * Returns the start time of this daemon run in Unix ms, and records it. The result is later than
 * all previous start times even if the clock went back, because peers prefer beacons from the
 * latest start. Falls back to `wallNow` if the file cannot be updated.
 */
export async function nextStartTime(home: string, wallNow: number): Promise<number> {
  const path = join(identityDirectory(home), 'last-start');
  try {
    const last = Number((await readPrivateFile(path)) ?? 0);
    const next = Math.max(Math.floor(wallNow), Number.isSafeInteger(last) ? last + 1 : 0);
    await writePrivateFile(path, `${next}\n`);
    return next;
  } catch {
    return Math.floor(wallNow);
  }
}
