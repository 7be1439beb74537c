/** Calls Muster's own operations on behalf of the client of a compatibility API. */
import type { FastifyReply } from 'fastify';
import type { InputOf, OutputOf, Route } from '../../api.ts';
import { type AuthenticatedCaller, authenticatedCaller } from '../../platform/http/api/caller.ts';
import type { RouteContext } from '../../platform/http/route-context.ts';
import { requestAbortSignal } from '../../platform/http/streams.ts';
import type { OutputStreamName } from '../../tasks/api/logs.ts';
import type { LogOperations } from '../../tasks/controller/logs/logs.ts';

/** Query that requests a whole list in one page. Used only for lists whose size is bounded. */
export const unpaged = { page_size: Number.MAX_SAFE_INTEGER };

/** One request of a client. */
export interface CompatContext {
  readonly caller: AuthenticatedCaller;
  /** Aborts when the client disconnects or this node shuts down. */
  readonly signal: AbortSignal;
  /** Calls an endpoint with the client's role. The input must be valid. */
  call<Where extends Route>(this: void, at: Where, input: InputOf<Where>): Promise<OutputOf<Where>>;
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
    call: (at, input) => endpoints.invoke(at, input, { caller, abortSignal: () => signal }),
  };
}

/** Returns the end of a task's output as text, with at most `tailBytes` from each stream. */
export async function readOutput(
  { caller, signal }: CompatContext,
  logs: LogOperations,
  query: { taskId: string; streams: readonly OutputStreamName[]; tailBytes: number },
): Promise<string> {
  const task = await logs.find(query.taskId, caller);
  const chunks: Buffer[] = [];
  // The node that sends the output is not trusted to respect the limit.
  let remainingBytes = query.tailBytes * query.streams.length;
  const limitReached = new AbortController();
  const reading = logs.read(
    caller,
    task,
    { ...query, taskId: task.id, attempt: null, follow: false, resume: null },
    async (event) => {
      if (event.kind !== 'output') return;
      chunks.push(event.bytes.subarray(0, remainingBytes));
      remainingBytes = Math.max(0, remainingBytes - event.bytes.length);
      if (remainingBytes === 0) limitReached.abort();
    },
    AbortSignal.any([signal, limitReached.signal]),
  );
  await reading.catch((error: unknown) => {
    if (!limitReached.signal.aborted) throw error;
  });
  return Buffer.concat(chunks).toString();
}
