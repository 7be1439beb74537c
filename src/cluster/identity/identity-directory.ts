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
import { MusterError, succeeds } from '../../lib/errors.ts';
import { Type } from '../../lib/schema.ts';
import { readPrivateFile, syncPath, writePrivateFile } from '../../lib/system/private-files.ts';
import { matches } from '../../lib/validate.ts';
import { isSameMachine, type MachineMarks } from './model/machine-ids.ts';
import { nodeIdOfKey } from './model/node-id.ts';
import type { NodeIdentity } from './ports.ts';

/** `moved`: the folder was copied here from another machine, which may still be using its keys. */
interface OpenedIdentity {
  readonly kind: 'ready' | 'created' | 'moved';
  readonly identity: NodeIdentity;
}

const directoryName = 'identity';
const identityKeyName = 'identity.key';
const tlsKeyName = 'tls.key';

/** Where the keys and the membership of this node are. */
export function identityDirectory(home: string): string {
  return join(home, directoryName);
}

/**
 * The identity in `<home>/identity`, made when there is none. What to do about one that has moved is the
 * caller's choice: `replaceIdentity` or `keepMovedIdentity`. Rejects with INVALID_CONFIG when a key is
 * damaged or missing.
 */
export async function openIdentity(home: string, here: MachineMarks): Promise<OpenedIdentity> {
  const directory = identityDirectory(home);
  const created = !(await succeeds(access(directory))) && (await createIdentity(home, here));
  const identity = await readIdentity(directory);
  if (created) return { kind: 'created', identity };
  const known = await isOnItsMachine(directory, here);
  return { kind: known === false ? 'moved' : 'ready', identity };
}

/** A new identity for a copied data directory; the old one stays beside it as `identity.old-<time>`. */
export async function replaceIdentity(
  home: string,
  here: MachineMarks,
  wallNow: number,
): Promise<NodeIdentity> {
  const time = new Date(wallNow).toISOString().replace(/[:.]/g, '-');
  await rename(identityDirectory(home), join(home, `${directoryName}.old-${time}`));
  // Regions that others left with the old node: no handle leads to the new one.
  await rm(join(home, 'memory'), { recursive: true, force: true });
  const { identity } = await openIdentity(home, here);
  return identity;
}

/** Takes the moved identity as the one of this machine: for when the old machine is gone for good. */
export async function keepMovedIdentity(home: string, here: MachineMarks): Promise<void> {
  await writeMachineFile(identityDirectory(home), here);
}

/** The folder appears complete or not at all. False when another process was faster. */
async function createIdentity(home: string, here: MachineMarks): Promise<boolean> {
  await mkdir(home, { recursive: true, mode: 0o700 });
  const temporary = await mkdtemp(join(home, `${directoryName}.new-`));
  try {
    const pem = { type: 'pkcs8', format: 'pem' } as const;
    const identityKey = generateKeyPairSync('ed25519').privateKey;
    const tlsKey = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey;
    await writePrivateFile(join(temporary, identityKeyName), String(identityKey.export(pem)));
    await writePrivateFile(join(temporary, tlsKeyName), String(tlsKey.export(pem)));
    await writeMachineFile(temporary, here);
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
    const tlsKeyPem = await readPrivateFile(join(directory, tlsKeyName));
    if (identityKeyPem && tlsKeyPem) return loadIdentity(identityKeyPem, tlsKeyPem);
  } catch (cause) {
    throw damaged(directory, 'a key cannot be read', cause);
  }
  throw damaged(directory, 'a key is missing');
}

function damaged(directory: string, details: string, cause?: unknown): MusterError {
  return new MusterError('INVALID_CONFIG', 'the identity of this node is damaged', {
    details: `${details} in ${directory}`,
    suggestion: 'bring the folder back from a backup, or move it away and join the cluster again',
    cause,
  });
}

/** The identity of two PKCS#8 PEM. Throws when they are not an Ed25519 and a P-256 key. */
export function loadIdentity(identityKeyPem: string, tlsKeyPem: string): NodeIdentity {
  const key = createPrivateKey(identityKeyPem);
  const { crv, x } = createPublicKey(key).export({ format: 'jwk' });
  if (crv !== 'Ed25519' || x === undefined) throw new Error('the identity key is not Ed25519');
  if (createPrivateKey(tlsKeyPem).asymmetricKeyDetails?.namedCurve !== 'prime256v1') {
    throw new Error('the TLS key is not P-256');
  }
  const publicKey = Buffer.from(x, 'base64url');
  const sha256 = (data: Uint8Array) => createHash('sha256').update(data).digest();
  return {
    nodeId: nodeIdOfKey(sha256, publicKey),
    publicKey,
    sign: (message) => sign(null, message, key),
    tlsKeyPem,
  };
}

const MachineFile = Type.Object({
  salt: Type.String(),
  /** Salted SHA-256 of each value. */
  marks: Type.Record(Type.String(), Type.Array(Type.String())),
});

const fileName = 'machine';

/** Remembers in the identity folder which machine it is on. */
async function writeMachineFile(directory: string, here: MachineMarks): Promise<void> {
  const salt = randomBytes(16).toString('hex');
  const file = { salt, marks: hashed(here, salt) };
  await writePrivateFile(join(directory, fileName), `${JSON.stringify(file, null, 1)}\n`);
}

/** False when the identity folder was made on another machine; null when that cannot be told. */
async function isOnItsMachine(directory: string, here: MachineMarks): Promise<boolean | null> {
  const text = await readPrivateFile(join(directory, fileName));
  const file = parse(text ?? '');
  return matches(MachineFile, file) ? isSameMachine(file.marks, hashed(here, file.salt)) : null;
}

/** The file is a guard against an accident, not against an attacker: a damaged one tells nothing. */
function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function hashed(marks: MachineMarks, salt: string): MachineMarks {
  const hash = (mark: string, value: string) =>
    createHash('sha256').update(`${salt}\0${mark}\0${value}`).digest('hex');
  return Object.fromEntries(
    Object.entries(marks).map(([mark, values]) => [mark, values.map((value) => hash(mark, value))]),
  );
}

/**
 * The wall time of this start, ms, later than that of every start before it, also when the clock was set
 * back: beacons of the latest start win. A disk that cannot be written costs only that certainty.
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
