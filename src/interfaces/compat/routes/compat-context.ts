/** Calls Muster's own operations on behalf of the client of a compatibility API. */
import type { FastifyReply } from 'fastify';
import type { Api } from '../../../client/api.ts';
import {
  type AuthenticatedCaller,
  authenticatedCaller,
} from '../../../platform/http/api/caller.ts';
import type { CallEndpoint } from '../../../platform/http/api/handlers.ts';
import type { RouteContext } from '../../../platform/http/route-context.ts';
import { requestAbortSignal } from '../../../platform/http/streams.ts';

/** Query that requests a whole list in one page. Used only for lists whose size is bounded. */
export const unpaged = { page_size: Number.MAX_SAFE_INTEGER };

/** One request of a client. */
export interface CompatContext {
  readonly caller: AuthenticatedCaller;
  /** Aborts when the client disconnects or this node shuts down. */
  readonly signal: AbortSignal;
  /** Calls an endpoint with the client's role. The input must be valid. */
  readonly call: CallEndpoint<Api>;
}

export function compatContext(
  { endpoints, stopping }: Pick<RouteContext, 'endpoints' | 'stopping'>,
  reply: FastifyReply,
): CompatContext {
  const caller = authenticatedCaller(reply.request.caller);
  const signal = requestAbortSignal(reply, stopping);
  return {
    caller,
    signal,
    call: endpoints.callerFor<Api>({ caller, abortSignal: () => signal }),
  };
}
