/** The users and the valid credentials, so that a promotion revives none that ended after its backup. */
import { crc32 } from 'node:zlib';
import type { ApiKeyRecord } from '../../../cluster/accounts/model/api-key.ts';

export const accessCollections = ['users', 'api_keys', 'sessions', 'signin_links', 'join_codes'];

/** The documents of `accessCollections`, by `COLLECTION/ID`. */
export type AccessDocuments = ReadonlyMap<string, unknown>;

/** What workers keep. A credential is only named, so a merge can end it but cannot create it. */
export interface AccessState {
  readonly users: Readonly<Record<string, unknown>>;
  /** The expiry of each credential in wall-clock ms, or null, by `shortKeyOf`. */
  readonly credentials: Readonly<Record<string, number | null>>;
}

/** Identifies the documents at the time of a recovery, by `shortKeyOf`. Only users have a digest. */
export type AccessBaseline = Readonly<Record<string, string>>;

const isUser = (key: string) => key.startsWith('users/');
/** The id of a session is a long hash, and the state must fit in one message. */
const shortKeyOf = (key: string) => (isUser(key) ? key : key.slice(0, 32));
const digestOf = (body: unknown) =>
  body === undefined ? undefined : crc32(JSON.stringify(body)).toString(16);

function expiryOf(body: unknown): number | null {
  // Only a controller writes these documents, and every credential may have this field.
  return (body as { expiresAt?: number | null }).expiresAt ?? null;
}

/** Whether a write may end access. A new user or credential can wait for the next state. */
export function mayEndAccess(key: string, before: unknown, after: unknown): boolean {
  if (before === undefined) return false;
  return after === undefined || isUser(key) || expiryOf(after) !== expiryOf(before);
}

export function accessStateOf(documents: AccessDocuments): AccessState {
  const all = [...documents];
  return {
    users: Object.fromEntries(all.filter(([key]) => isUser(key))),
    credentials: Object.fromEntries(
      all.flatMap(([key, body]) => (isUser(key) ? [] : [[shortKeyOf(key), expiryOf(body)]])),
    ),
  };
}

export function accessBaselineOf(documents: AccessDocuments): AccessBaseline {
  return Object.fromEntries(
    [...documents].map(([key, body]) => [shortKeyOf(key), (isUser(key) && digestOf(body)) || '']),
  );
}

/**
 * Returns the documents to write, and the next baseline. An undefined document is deleted. Credentials that
 * were created since the recovery stay, and so do changes to users.
 */
export function mergeAccess(stored: AccessDocuments, newer: AccessState, before: AccessBaseline) {
  const documents = new Map<string, unknown>();
  const baseline = new Map(Object.entries(before));
  for (const key of new Set([...stored.keys(), ...Object.keys(newer.users)].filter(isUser))) {
    const digest = digestOf(newer.users[key]);
    if (digestOf(stored.get(key)) !== before[key] || digest === before[key]) continue;
    documents.set(key, newer.users[key]);
    if (digest !== undefined) baseline.set(key, digest);
    else {
      baseline.delete(key);
      documents.set(`former_${key}`, {});
    }
  }
  for (const [key, body] of stored) {
    if (isUser(key) || before[shortKeyOf(key)] === undefined) continue;
    const expiresAt = newer.credentials[shortKeyOf(key)];
    if (expiresAt === undefined) for (const [at, next] of endOf(key, body)) documents.set(at, next);
    else if (expiresAt !== null && expiresAt < (expiryOf(body) ?? Number.POSITIVE_INFINITY))
      documents.set(key, Object.assign({}, body, { expiresAt }));
  }
  return { documents, baseline: Object.fromEntries(baseline) };
}

/** The work of a removed API key keeps the role that `former_keys` records. */
function endOf(key: string, body: unknown): readonly (readonly [string, unknown])[] {
  // Only a controller writes this collection.
  const { name, role, user, createdAt, isLogin } = body as ApiKeyRecord;
  if (!key.startsWith('api_keys/') || isLogin) return [[key, undefined]];
  return [
    [key, undefined],
    [`former_keys/${name}`, { role, createdAt, ...(user && { user }) }],
  ];
}
