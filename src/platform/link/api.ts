/**
 * Request-response calls over the control link: response schemas, dispatch and pending requests.
 */
import { LendingState } from '../../cluster/lending/model/rules.ts';
import { GatewayReport } from '../../gateway/model/access-log.ts';
import { type ErrorCode, errorMeanings, MusterError, toMusterError } from '../../lib/errors.ts';
import { Count, type Static, Type } from '../../lib/schema.ts';
import { dropInvalidEntries, matches } from '../../lib/validate.ts';
import { MemoryAccess } from '../../memory/api.ts';
import { memoryLimits } from '../../memory/limits.ts';
import { RetainedFileList } from '../../tasks/model/outcome.ts';
import type { DataOf, LinkMessage, MessageType, OutgoingMessage } from './model/messages.ts';

/** Timeout for a response from the peer. */
const responseTimeoutMs = 10_000;

/**
 * The result schema of the `ack` for each request type. `model/messages.ts` describes the requests.
 */
const responseSchemas = {
  // Handled by a node.
  lending_request: LendingState,
  retained_list_request: RetainedFileList,
  volume_deleted: Type.Object({}),
  cache_deleted: Type.Object({}),
  // Handled by a controller.
  renew: Type.Object({ certificate_pem: Type.String() }),
  certify_service: Type.Object({ certificate_pem: Type.String() }),
  /** Handled by a controller. Returns base64-encoded secret values by name. */
  secrets_request: Type.Object({ values: Type.Record(Type.String(), Type.String()) }),
  /** Handled by a node. `digest` is null if the node does not have the image. */
  image_info_request: Type.Object({
    digest: Type.Union([Type.String({ pattern: '^sha256:[0-9a-f]{64}$' }), Type.Null()]),
    size_bytes: Count,
  }),
  /** Handled by a node. */
  memory_access_request: Type.Object({
    port: Type.Integer({ minimum: 1, maximum: 65_535 }),
    /** Credential for the AUTH command, valid for one minute. */
    ticket: Type.String({ maxLength: 256 }),
    lent_bytes: Count,
    used_bytes: Count,
    /**
     * The node's role for the requested region. Absent if its version does not support replication.
     */
    holding: Type.Optional(Type.Enum(['primary', 'backup', 'none'])),
  }),
  /** Handled by a controller. Returns the replica record of the region. */
  replica_claim_request: Type.Object({
    record: Type.Union([
      Type.Object({
        epoch: Count,
        primary: Type.String(),
        backup: Type.Union([Type.String(), Type.Null()]),
        owner: Type.String(),
      }),
      Type.Null(),
    ]),
  }),
  // Handled by a controller.
  replica_placement_request: MemoryAccess,
  region_access_request: MemoryAccess,
  /** Handled by a node. */
  region_list_request: Type.Object({
    lent_bytes: Count,
    used_bytes: Count,
    regions: Type.Array(
      Type.Object({
        handle: Type.String({ pattern: '^[0-9a-f]{16}$' }),
        owner: Type.Union([Type.String({ maxLength: 256 }), Type.Null()]),
        label: Type.String({ maxLength: 64 }),
        size_bytes: Count,
        lease: Type.Enum(['connection', 'time', 'until_freed']),
        seconds: Count,
        /** Absent if the node's version does not support persistent regions. */
        is_persistent: Type.Optional(Type.Boolean()),
        replicas: Type.Optional(Count),
        replicas_in_sync: Type.Optional(Count),
        is_backup: Type.Optional(Type.Boolean()),
      }),
      { maxItems: memoryLimits.memoryRegionsListedMax },
    ),
  }),
  /** Handled by a node. */
  access_log_request: GatewayReport,
  /** Handled by a controller. Returns the name of the authenticated principal. */
  auth_request: Type.Object({ name: Type.String() }),
  /** Handled by a controller. Returns the `host:port` of a memory server. */
  memory_route_request: Type.Object({ address: Type.String() }),
} as const;

export type LinkRequestType = keyof typeof responseSchemas;

/** Responses that are listings for display, and are therefore still useful when an entry is missing. */
const listings: ReadonlySet<LinkRequestType> = new Set([
  'access_log_request',
  'region_list_request',
  'retained_list_request',
]);

/** Describes the invalid entries that were dropped from a listing. */
export interface DroppedEntries {
  /** Id of the node that sent the listing. */
  readonly node: string;
  readonly request: LinkRequestType;
  readonly count: number;
  /** JSON Pointer of the first invalid value. */
  readonly first: string;
}

export type LinkResponse<Kind extends LinkRequestType> = Static<(typeof responseSchemas)[Kind]>;

/**
 * The message handlers of one end of a link. For a request, the return value is sent as an `ack`
 * and a rejection as an `error`.
 * @template From Identifies the peer.
 */
export type LinkHandlers<From> = {
  readonly [Kind in MessageType]?: (
    data: DataOf<Kind>,
    from: From,
  ) => Kind extends LinkRequestType ? Promise<LinkResponse<Kind>> : void;
};

/** Combines the handlers of several modules. Throws if two modules handle the same message type. */
export function mergeLinkHandlers<From>(
  modules: readonly { readonly linkHandlers?: LinkHandlers<From> }[],
): LinkHandlers<From> {
  const merged: LinkHandlers<From> = {};
  for (const { linkHandlers = {} } of modules) {
    const duplicate = Object.keys(linkHandlers).find((kind) => Object.hasOwn(merged, kind));
    if (duplicate !== undefined)
      throw new Error(`two modules handle the link message ${duplicate}`);
    Object.assign(merged, linkHandlers);
  }
  return merged;
}

/** Whether this message type expects a response. */
export function isLinkRequest(kind: MessageType): kind is LinkRequestType {
  return Object.hasOwn(responseSchemas, kind);
}

/** Dispatches a message to its handler. Returns false if there is no handler. */
export function handle<From>(
  handlers: LinkHandlers<From>,
  { message_type: kind, message_id: id, data }: LinkMessage,
  from: From,
  reply: (draft: OutgoingMessage) => void,
): boolean {
  // `LinkHandlers` pairs each message type with a handler for its data.
  const handler = handlers[kind] as ((data: unknown, from: From) => unknown) | undefined;
  if (handler === undefined) return false;
  const result = handler(data, from);
  if (isLinkRequest(kind)) void toResponse(id, Promise.resolve(result)).then(reply);
  return true;
}

/** Converts a handler's result to an `ack` or `error` message. Never rejects. */
async function toResponse(id: string, result: Promise<unknown>): Promise<OutgoingMessage> {
  const about = { original_message_id: id };
  try {
    return { message_type: 'ack', reply_to: id, data: { ...about, result: await result } };
  } catch (error) {
    const { code, message, details: detail, suggestion: hint } = toMusterError(error);
    const more = { ...(detail !== undefined && { detail }), ...(hint !== undefined && { hint }) };
    return { message_type: 'error', reply_to: id, data: { ...about, code, message, ...more } };
  }
}

interface PendingRequest {
  readonly peerId: string;
  resolve(answer: unknown): void;
  reject(error: MusterError): void;
}

/** Tracks the requests that one end of a link has sent and that await a response. */
export class PendingLinkRequests {
  readonly #after: (delayMs: number, run: () => void) => () => void;
  readonly #boot: string;
  readonly #pending = new Map<string, PendingRequest>();
  readonly #onDropped: (dropped: DroppedEntries) => void;
  #count = 0;

  /**
   * @param after Schedules a timer, like `Clock.after`.
   * @param boot Distinguishes request ids from those of earlier runs of the daemon.
   * @param onDropped Called when invalid entries are dropped from a listing.
   */
  constructor(
    after: (delayMs: number, run: () => void) => () => void,
    boot: string,
    onDropped: (dropped: DroppedEntries) => void = () => {},
  ) {
    this.#onDropped = onDropped;
    this.#after = after;
    this.#boot = boot;
  }

  /**
   * Sends a request. Rejects with the peer's error, or with UNAVAILABLE if the peer times out, does
   * not support the request or sends an invalid response.
   * @param send Writes the request to the link. Throws if the link is down.
   */
  async request<Kind extends LinkRequestType>(
    peerId: string,
    kind: Kind,
    data: DataOf<Kind>,
    send: (draft: OutgoingMessage) => void,
  ): Promise<LinkResponse<Kind>> {
    this.#count += 1;
    const id = `ask-${this.#boot}-${this.#count}`;
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const cancel = this.#after(responseTimeoutMs, () => reject(noResponse()));
    this.#pending.set(id, { peerId, resolve, reject });
    try {
      // The signature guarantees that `data` matches `kind`.
      send({ message_type: kind, message_id: id, data } as OutgoingMessage);
      const response = await promise;
      const answer = listings.has(kind) ? this.#validEntries(peerId, kind, response) : response;
      const schema: (typeof responseSchemas)[LinkRequestType] = responseSchemas[kind];
      if (!matches(schema, answer)) throw noResponse();
      // Validated against the response schema above.
      return answer as LinkResponse<Kind>;
    } finally {
      cancel();
      this.#pending.delete(id);
    }
  }

  #validEntries(node: string, request: LinkRequestType, response: unknown): unknown {
    const { value, dropped } = dropInvalidEntries(responseSchemas[request], response);
    // The pointer can contain a key of any length that the peer chose.
    const first = dropped[0]?.slice(0, 256);
    if (first !== undefined) this.#onDropped({ node, request, count: dropped.length, first });
    return value;
  }

  /** Settles the pending request that this message responds to. Returns false if there is none. */
  acceptResponse(peerId: string, message: LinkMessage): boolean {
    if (message.message_type !== 'ack' && message.message_type !== 'error') return false;
    const pending = this.#pending.get(message.data.original_message_id ?? '');
    if (pending?.peerId !== peerId) return false;
    if (message.message_type === 'ack') pending.resolve(message.data.result);
    else pending.reject(errorFrom(message.data));
    return true;
  }

  /** Rejects all pending requests to a peer whose link has closed. */
  closed(peerId: string): void {
    for (const pending of this.#pending.values()) {
      if (pending.peerId === peerId) pending.reject(noResponse());
    }
  }
}

function errorFrom({ code, message, detail, hint }: DataOf<'error'>): MusterError {
  // Protocol-level codes such as UNKNOWN_TYPE mean that the peer does not support the request.
  if (!isErrorCode(code)) return noResponse();
  return new MusterError(code, message, { details: detail, suggestion: hint });
}

function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(errorMeanings, code);
}

function noResponse(): MusterError {
  return new MusterError('UNAVAILABLE', 'no valid response from the other node', {
    suggestion: 'check that both nodes run the same version of Muster, then retry in a few seconds',
  });
}
