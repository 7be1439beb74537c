/** Request-response calls over the control link: dispatch and pending requests. */

import { dropInvalidEntries } from '../../lib/drop-invalid-entries.ts';
import { type ErrorCode, errorMeanings, MusterError, toMusterError } from '../../lib/errors.ts';
import { matches } from '../../lib/validate.ts';
import type {
  DataOf,
  LinkMessage,
  LinkRequestType,
  LinkResponse,
  MessageType,
  OutgoingMessage,
} from './model/messages.ts';
import type { LinkProtocol } from './model/protocol.ts';

/** Timeout for a response from the peer. */
const responseTimeoutMs = 10_000;

/** Describes the invalid entries that were dropped from a node's response. See `isListing`. */
export interface DroppedEntries {
  /** Id of the node that sent the listing. */
  readonly node: string;
  readonly request: LinkRequestType;
  readonly count: number;
  /** JSON Pointer of the first invalid value. */
  readonly first: string;
}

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
export function isLinkRequest(protocol: LinkProtocol, kind: MessageType): kind is LinkRequestType {
  return protocol.definitions[kind].response !== undefined;
}

/** Dispatches a message to its handler. Returns false if there is no handler. */
export function handle<From>(
  protocol: LinkProtocol,
  handlers: LinkHandlers<From>,
  { message_type: kind, message_id: id, data }: LinkMessage,
  from: From,
  reply: (draft: OutgoingMessage) => void,
): boolean {
  // `LinkHandlers` pairs each message type with a handler for its data.
  const handler = handlers[kind] as ((data: unknown, from: From) => unknown) | undefined;
  if (handler === undefined) return false;
  const result = handler(data, from);
  if (isLinkRequest(protocol, kind)) void toResponse(id, Promise.resolve(result)).then(reply);
  return true;
}

/** Converts a handler's result to an `ack` or `error` message. Never rejects. */
async function toResponse(id: string, result: Promise<unknown>): Promise<OutgoingMessage> {
  try {
    return {
      message_type: 'ack',
      reply_to: id,
      data: { original_message_id: id, result: await result },
    };
  } catch (error) {
    return errorResponse(id, error);
  }
}

/** The `error` message that rejects the request with this id. */
export function errorResponse(id: string, error: unknown): OutgoingMessage {
  const { code, message, details: detail, suggestion: hint } = toMusterError(error);
  const more = { ...(detail !== undefined && { detail }), ...(hint !== undefined && { hint }) };
  return {
    message_type: 'error',
    reply_to: id,
    data: { original_message_id: id, code, message, ...more },
  };
}

interface PendingRequest {
  readonly peerId: string;
  resolve(answer: unknown): void;
  reject(error: MusterError): void;
}

/** Tracks the requests that one end of a link has sent and that await a response. */
export class PendingLinkRequests {
  readonly #protocol: LinkProtocol;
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
    protocol: LinkProtocol,
    after: (delayMs: number, run: () => void) => () => void,
    boot: string,
    onDropped: (dropped: DroppedEntries) => void = () => {},
  ) {
    this.#protocol = protocol;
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
      const { response: schema, isListing } = this.#protocol.definitions[kind];
      const answer = isListing ? this.#validEntries(peerId, kind, response) : response;
      if (!matches(schema, answer)) throw noResponse();
      // Validated against the response schema above.
      return answer as LinkResponse<Kind>;
    } finally {
      cancel();
      this.#pending.delete(id);
    }
  }

  #validEntries(node: string, request: LinkRequestType, response: unknown): unknown {
    const { value, dropped } = dropInvalidEntries(
      this.#protocol.definitions[request].response,
      response,
    );
    // Truncate the JSON Pointer, because the peer chooses its keys and can make them arbitrarily
    // long.
    const first = dropped[0]?.slice(0, 256);
    if (first !== undefined) this.#onDropped({ node, request, count: dropped.length, first });
    return value;
  }

  /** Settles the pending request that this message responds to. Returns false if there is none. */
  acceptResponse(peerId: string, message: LinkMessage): boolean {
    if (message.message_type !== 'ack' && message.message_type !== 'error') return false;
    const pending = this.#pending.get(message.data.original_message_id);
    if (pending?.peerId !== peerId) return false;
    if (message.message_type === 'ack') pending.resolve(message.data.result);
    else pending.reject(errorFrom(message.data));
    return true;
  }

  /** Rejects all pending requests to a peer whose link has closed. */
  closed(peerId: string): void {
    for (const pending of this.#pending.values()) {
      if (pending.peerId === peerId) pending.reject(linkLost());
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

function linkLost(): MusterError {
  return new MusterError('UNAVAILABLE', 'the connection to the other node was lost', {
    suggestion: 'retry in a few seconds',
  });
}

function noResponse(): MusterError {
  return new MusterError('UNAVAILABLE', 'no valid response from the other node', {
    suggestion: 'check that both nodes run the same version of Muster, then retry in a few seconds',
  });
}
