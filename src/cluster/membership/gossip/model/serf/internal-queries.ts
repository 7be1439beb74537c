/** Serf's internal queries: keyring operations and name conflict resolution. */
import { type Address, ipToText } from '../../../../../lib/ip-address.ts';
import type { KeyRing } from '../wire/key-ring.ts';
import { serfLimits } from '../wire/limits.ts';
import { decode, encodeMessage, type Infer } from '../wire/struct.ts';
import { keyRequest, keyResponse, memberRecord, serfTypes, versionFields } from './messages.ts';
import { type MemberEntry, memberStatuses } from './serf-types.ts';

/** Name prefix of the queries that Serf handles internally. */
export const internalPrefix = '_serf_';
/** A cluster-wide keyring operation. */
export type KeyOperation = 'install-key' | 'use-key' | 'remove-key' | 'list-keys';

type KeyResponse = Infer<typeof keyResponse>;

const emptyResponse: KeyResponse = { result: false, message: '', keys: [], primaryKey: '' };

/** Whether a query name, without the internal prefix, is a keyring operation. */
export function isKeyOperation(name: string): name is KeyOperation {
  return ['install-key', 'use-key', 'remove-key', 'list-keys'].includes(name);
}

/** Encodes the payload of a key query. */
export function encodeKeyRequest(key: Uint8Array): Uint8Array {
  return encodeMessage(serfTypes.keyRequest, keyRequest, { key });
}

/** Encodes the response of a node that does not accept key queries. */
export function encodeKeyRejection(): Uint8Array {
  const message = 'the controller manages the gossip keys; to manage them yourself, set gossip.key';
  return encodeMessage(serfTypes.keyResponse, keyResponse, { ...emptyResponse, message });
}

/** Applies a key query to the keyring, and returns the response payload. */
export function handleKeyQuery(
  operation: KeyOperation,
  payload: Uint8Array,
  ring: KeyRing | null,
): { readonly answer: Uint8Array; readonly hasChanged: boolean } {
  const response = execute(operation, payload, ring);
  return {
    answer: encodeMessage(serfTypes.keyResponse, keyResponse, response),
    hasChanged: response.result && operation !== 'list-keys',
  };
}

function execute(operation: KeyOperation, payload: Uint8Array, ring: KeyRing | null): KeyResponse {
  if (ring === null) {
    const message =
      operation === 'list-keys'
        ? 'Keyring is empty (encryption not enabled)'
        : 'No keyring to modify (encryption not enabled)';
    return { ...emptyResponse, message };
  }
  if (operation === 'list-keys') {
    const keys = ring.list().map((key) => toBase64(key));
    const [primaryKey = ''] = keys;
    return {
      ...emptyResponse,
      result: true,
      keys: keys.slice(0, serfLimits.listedKeysMax),
      primaryKey,
    };
  }
  const request = decode(keyRequest, payload, 1);
  if (request.problem !== undefined) return { ...emptyResponse, message: request.problem };
  const { key } = request.value;
  const problem = change(operation, ring, key);
  return problem === undefined
    ? { ...emptyResponse, result: true }
    : { ...emptyResponse, message: problem };
}

function change(
  operation: Exclude<KeyOperation, 'list-keys'>,
  ring: KeyRing,
  key: Uint8Array,
): string | undefined {
  if (operation === 'install-key') return ring.add(key);
  return operation === 'use-key' ? ring.use(key) : ring.remove(key);
}

/** The aggregated result of a keyring operation. */
export interface KeyResult {
  /** Number of members when the query was sent. */
  readonly nodes: number;
  readonly responses: number;
  readonly errors: number;
  /** Error or status messages by node name. */
  readonly messages: ReadonlyMap<string, string>;
  /** For `list-keys`: the number of nodes on which each base64 key is installed. */
  readonly keys: ReadonlyMap<string, number>;
  /** The number of nodes on which each key is primary. Old versions of Serf do not report this. */
  readonly primaryKeys: ReadonlyMap<string, number>;
}

/** Aggregates the responses to a key query. */
export class KeyResponseCollector {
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
      this.#messages.set(from, 'invalid key query response');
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

/**
 * Builds the response to a query that asks which address owns a disputed node name. It contains
 * this node's record of the member with that name, or nil if there is none.
 */
export function encodeConflictResponse(entry: MemberEntry | undefined): Uint8Array {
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

/**
 * When two nodes use the same name, each asks the members which address owns it. This class counts
 * the responses. A response is a vote for this node if it contains this node's address.
 */
export class ConflictVotes {
  readonly #localAddress: Address;
  #votes = 0;
  #matching = 0;

  constructor(localAddress: Address) {
    this.#localAddress = localAddress;
  }

  add(payload: Uint8Array): void {
    const decoded = decode(memberRecord, payload, 1);
    if (payload[0] !== serfTypes.conflictResponse || decoded.problem !== undefined) return;
    this.#votes += 1;
    const { addr, port } = decoded.value;
    if (ipToText(addr) === this.#localAddress.host && port === this.#localAddress.port)
      this.#matching += 1;
  }

  /**
   * Whether this node must give up its name. That is the case if at least one member responded and
   * this node did not get a majority of the votes.
   */
  get isLost(): boolean {
    return this.#votes > 0 && this.#matching < Math.floor(this.#votes / 2) + 1;
  }
}
