import { type Address, ipToText } from '../swim/address.ts';
import type { KeyRing } from '../wire/key-ring.ts';
import { serfLimits } from '../wire/limits.ts';
import { decode, encodeMessage, type Infer } from '../wire/struct.ts';
import { keyRequest, keyResponse, memberRecord, serfTypes, versionFields } from './messages.ts';
import { type MemberEntry, memberStatuses } from './serf-types.ts';

/** Queries that every Serf node answers by itself begin with this. */
export const internalPrefix = '_serf_';
/** What can be done to the key rings of all nodes. */
export type KeyOperation = 'install-key' | 'use-key' | 'remove-key' | 'list-keys';

type KeyAnswer = Infer<typeof keyResponse>;

const emptyAnswer: KeyAnswer = { result: false, message: '', keys: [], primaryKey: '' };

/** Is the name that of a key query? */
export function isKeyOperation(name: string): name is KeyOperation {
  return ['install-key', 'use-key', 'remove-key', 'list-keys'].includes(name);
}

/** The payload of a key query. */
export function encodeKeyRequest(key: Uint8Array): Uint8Array {
  return encodeMessage(serfTypes.keyRequest, keyRequest, { key });
}

/** Does what a key query asks, and gives the payload of the answer. */
export function answerKeyQuery(
  operation: KeyOperation,
  payload: Uint8Array,
  ring: KeyRing | null,
): { readonly answer: Uint8Array; readonly hasChanged: boolean } {
  const answered = carryOut(operation, payload, ring);
  return {
    answer: encodeMessage(serfTypes.keyResponse, keyResponse, answered),
    hasChanged: answered.result && operation !== 'list-keys',
  };
}

function carryOut(operation: KeyOperation, payload: Uint8Array, ring: KeyRing | null): KeyAnswer {
  if (ring === null) {
    const message =
      operation === 'list-keys'
        ? 'Keyring is empty (encryption not enabled)'
        : 'No keyring to modify (encryption not enabled)';
    return { ...emptyAnswer, message };
  }
  if (operation === 'list-keys') {
    const keys = ring.list().map((key) => toBase64(key));
    const [primaryKey = ''] = keys;
    return {
      ...emptyAnswer,
      result: true,
      keys: keys.slice(0, serfLimits.listedKeysMax),
      primaryKey,
    };
  }
  const request = decode(keyRequest, payload, 1);
  if (request.problem !== undefined) return { ...emptyAnswer, message: request.problem };
  const { key } = request.value;
  const problem = change(operation, ring, key);
  return problem === undefined
    ? { ...emptyAnswer, result: true }
    : { ...emptyAnswer, message: problem };
}

function change(
  operation: Exclude<KeyOperation, 'list-keys'>,
  ring: KeyRing,
  key: Uint8Array,
): string | undefined {
  if (operation === 'install-key') return ring.add(key);
  return operation === 'use-key' ? ring.use(key) : ring.remove(key);
}

/** How a change of keys went on all nodes. */
export interface KeyResult {
  /** Members when it was asked. */
  readonly nodes: number;
  readonly responses: number;
  readonly errors: number;
  /** What nodes said, by name. */
  readonly messages: ReadonlyMap<string, string>;
  /** On how many nodes each key (base64) is installed; for `list-keys`. */
  readonly keys: ReadonlyMap<string, number>;
  /** On how many nodes each key is the primary one; old agents do not tell. */
  readonly primaryKeys: ReadonlyMap<string, number>;
}

/** Collects the answers to a key query. */
export class KeyAnswers {
  readonly #nodes: number;
  #responses = 0;
  #errors = 0;
  readonly #messages = new Map<string, string>();
  readonly #keys = new Map<string, number>();
  readonly #primaryKeys = new Map<string, number>();

  constructor(nodes: number) {
    this.#nodes = nodes;
  }

  get isComplete(): boolean {
    return this.#responses >= this.#nodes;
  }

  add(from: string, payload: Uint8Array): void {
    this.#responses += 1;
    const decoded = decode(keyResponse, payload, 1);
    if (payload[0] !== serfTypes.keyResponse || decoded.problem !== undefined) {
      this.#errors += 1;
      this.#messages.set(from, 'its answer cannot be read');
      return;
    }
    const { result, message, keys, primaryKey } = decoded.value;
    if (!result) this.#errors += 1;
    if (!result || message !== '') this.#messages.set(from, message);
    for (const key of keys) this.#keys.set(key, (this.#keys.get(key) ?? 0) + 1);
    if (primaryKey !== '') {
      this.#primaryKeys.set(primaryKey, (this.#primaryKeys.get(primaryKey) ?? 0) + 1);
    }
  }

  result(): KeyResult {
    return {
      nodes: this.#nodes,
      responses: this.#responses,
      errors: this.#errors,
      messages: this.#messages,
      keys: this.#keys,
      primaryKeys: this.#primaryKeys,
    };
  }
}

function toBase64(bytes: Uint8Array): string {
  return btoa(String.fromCharCode(...bytes));
}

/** What this node believes of the one whose name is contested; nil when it knows none. */
export function encodeConflictAnswer(entry: MemberEntry | undefined): Uint8Array {
  if (entry === undefined) return Uint8Array.of(serfTypes.conflictResponse, 0xc0);
  const { name, address, tags, status, versions } = entry.member;
  return encodeMessage(serfTypes.conflictResponse, memberRecord, {
    name,
    addr: entry.ip,
    port: address.port,
    tags,
    status: memberStatuses[status],
    ...versionFields(versions),
  });
}

/** Counts whom the others mean by our name. */
export class ConflictVotes {
  readonly #own: Address;
  #votes = 0;
  #forUs = 0;

  constructor(own: Address) {
    this.#own = own;
  }

  add(payload: Uint8Array): void {
    const decoded = decode(memberRecord, payload, 1);
    if (payload[0] !== serfTypes.conflictResponse || decoded.problem !== undefined) return;
    this.#votes += 1;
    const { addr, port } = decoded.value;
    if (ipToText(addr) === this.#own.host && port === this.#own.port) this.#forUs += 1;
  }

  /** More than half must mean us. Without any vote there is nobody to decide, and we stay. */
  get isLost(): boolean {
    return this.#votes > 0 && this.#forUs < Math.floor(this.#votes / 2) + 1;
  }
}
