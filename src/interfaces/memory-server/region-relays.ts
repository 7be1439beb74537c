/**
 * Relays the regions that the cluster placed for a client and that end with the client's connection.
 * Each such client has its own connections to the nodes that hold them. Those nodes therefore free the
 * regions when the client disconnects, and also when this node fails.
 */

import {
  commands,
  decodeAllocation,
  type ErrorPayload,
  type Handle,
  type Header,
  handleText,
  memoryErrors,
} from '../../apps/memory/model/frames.ts';
import { empty } from '../../apps/memory/model/session-framing.ts';
import type { ForwardedResponse, RegionRelay } from '../../apps/memory/model/session-state.ts';
import type { RegionAccess } from '../../apps/memory/ports.ts';
import { MemoryServerError } from '../../client/memory-client.ts';
import { type AccessCriteria, RemoteMemory } from '../../client/remote-memory.ts';
import { memoryLimits } from '../../domain/memory/limits.ts';
import { type ErrorCode, toMusterError } from '../../lib/errors.ts';

/** Locates or places a region for the client with this API key, or for a local client without one. */
type FindAccess = (apiKey: string | null, criteria: AccessCriteria) => Promise<RegionAccess>;

/** The resources that all relays of a server hold together. */
interface RelayUsage {
  clients: number;
  regions: number;
}

/** Creates the relays of one memory server, which share its limits. */
export class RegionRelays {
  readonly #find: FindAccess;
  readonly #usage: RelayUsage = { clients: 0, regions: 0 };

  constructor(find: FindAccess) {
    this.#find = find;
  }

  /** @param apiKey Returns the client's current API key, if it has one. */
  open(apiKey: () => string | null): RegionRelay {
    return new Relay((criteria) => this.#find(apiKey(), criteria), this.#usage);
  }
}

class Relay implements RegionRelay {
  readonly #find: (criteria: AccessCriteria) => Promise<RegionAccess>;
  readonly #usage: RelayUsage;
  /** The size of each region, by handle. */
  readonly #sizes = new Map<string, number>();
  #memory: RemoteMemory | null = null;

  constructor(find: (criteria: AccessCriteria) => Promise<RegionAccess>, usage: RelayUsage) {
    this.#find = find;
    this.#usage = usage;
  }

  get isEmpty(): boolean {
    return this.#sizes.size === 0;
  }

  sizeOf(handle: Handle): number | undefined {
    return this.isEmpty ? undefined : this.#sizes.get(handleText(handle));
  }

  forward(head: Header, payload: Uint8Array, done: (result: ForwardedResponse) => void): void {
    const { clients, regions } = this.#usage;
    const isFull =
      regions >= memoryLimits.memoryRelayedRegionsMax ||
      (this.#memory === null && clients >= memoryLimits.memoryRelayedClientsMax);
    if (head.command === commands.ALLOC && isFull)
      return done({ code: memoryErrors.QUOTA, text: relayFullText });
    if (this.#memory === null) this.#usage.clients += 1;
    this.#memory ??= new RemoteMemory(this.#find);
    void this.#execute(this.#memory, head, payload).then(done);
  }

  close(): void {
    if (this.#memory === null) return;
    this.#memory.close();
    this.#memory = null;
    this.#usage.clients -= 1;
    this.#usage.regions -= this.#sizes.size;
    this.#sizes.clear();
  }

  /** Never rejects. */
  async #execute(
    memory: RemoteMemory,
    head: Header,
    payload: Uint8Array,
  ): Promise<ForwardedResponse> {
    const response = await send(memory, head, payload).catch(regionError);
    // If the client has disconnected meanwhile, the request may have opened a new connection.
    if (this.#memory !== memory) {
      memory.close();
      return response;
    }
    const before = this.#sizes.size;
    const isSized = head.command === commands.ALLOC || head.command === commands.REALLOC;
    const code = 'code' in response ? response.code : 0;
    if (isSized && 'handle' in response)
      this.#sizes.set(handleText(response.handle), decodeAllocation(payload)?.size ?? 0);
    else if (code === memoryErrors.NOTFOUND || (code === 0 && head.command === commands.FREE))
      this.#sizes.delete(handleText(head.handle));
    this.#usage.regions += this.#sizes.size - before;
    if (before === 0 && this.isEmpty) this.close();
    return response;
  }
}

/** Sends a request in version 2. A version 1 READ or WRITE can be larger than one such request. */
async function send(
  memory: RemoteMemory,
  { version, command, handle, size }: Header,
  payload: Uint8Array,
): Promise<{ readonly handle: Handle; readonly payload: Uint8Array }> {
  if (version === 1 && command === commands.READ)
    return { handle, payload: await memory.read(handleText(handle), 0, size) };
  if (version !== 1 || command !== commands.WRITE)
    return await memory.forwardRequest(command, handle, payload);
  await memory.write(handleText(handle), payload);
  return { handle, payload: empty };
}

/** Converts the failure of a forwarded region request to the payload of an ERROR response. */
export function regionError(error: unknown): ErrorPayload {
  if (error instanceof MemoryServerError) return { code: error.number, text: error.message };
  const { code, message, details } = toMusterError(error);
  const text = details === undefined ? message : `${message}: ${details}`;
  return { code: codes[code] ?? memoryErrors.TIMEOUT, text };
}

const codes: Readonly<Partial<Record<ErrorCode, number>>> = {
  INVALID_ARGUMENT: memoryErrors.INVALID,
  UNSATISFIABLE: memoryErrors.NOMEM,
  RESOURCE_EXHAUSTED: memoryErrors.NOMEM,
  UNAUTHENTICATED: memoryErrors.DENIED,
  PERMISSION_DENIED: memoryErrors.DENIED,
  NOT_FOUND: memoryErrors.NOTFOUND,
  DATA_LOSS: memoryErrors.CORRUPT,
};

const relayFullText =
  'this node relays too many clients or regions to other nodes: free regions, or connect to another node';
