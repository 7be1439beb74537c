/** Assigns an id to each API request, and logs requests under their ids. */
import { randomBytes } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { TLSSocket } from 'node:tls';
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { Log } from '../../lib/ports/log.ts';
import { isRequestId, parseTraceContext, type RequestContext } from '../../lib/request-context.ts';
import type { Caller } from './api/caller.ts';

/** The header in which a forwarding node passes its id for the request to the controller. */
export const forwardedIdHeader = 'x-muster-request-id';

/**
 * Returns a generator of short ids that are unique across nodes and restarts. Only a node can choose
 * the id of a request, so that a client cannot add entries to the records of another request.
 */
export function requestIds(): (request: IncomingMessage) => string {
  const start = randomBytes(6).toString('hex');
  let count = 0;
  return ({ headers, socket }) => {
    const forwarded = headers[forwardedIdHeader];
    if (isRequestId(forwarded) && socket instanceof TLSSocket && socket.authorized)
      return forwarded;
    return `${start}-${(++count).toString(36)}`;
  };
}

export function contextOf({ id, headers }: FastifyRequest): RequestContext {
  const trace = parseTraceContext(headers['traceparent'], headers['tracestate']);
  return { id, ...(trace && { trace }) };
}

/**
 * Logs a finished request if it is a change or has failed. Other requests are logged only if `isVerbose`
 * is set: reads and the file transfers of nodes are frequent, and unauthenticated clients must not be able
 * to fill the log. The path is omitted, because it can contain a secret.
 */
export function logRequest(
  log: Log,
  request: FastifyRequest,
  { raw: { statusCode: status }, elapsedTime }: FastifyReply,
  isVerbose: boolean,
): void {
  const { id: requestId, method } = request;
  // The caller is not set if authentication failed.
  const { principal, source } = (request.caller as Caller | undefined) ?? {};
  const hasFailed = status >= 400 && method !== 'HEAD';
  const isChange = method !== 'GET' && method !== 'HEAD' && principal?.kind !== 'node';
  const { url: route } = request.routeOptions;
  const isForwarded = route === '/*';
  const isKnown = isForwarded ? status !== 401 && hasCredentials(request) : Boolean(principal);
  const isNotable = isKnown && (hasFailed || isChange);
  if (!isNotable && !isVerbose) return;
  // Each message has its own rate limit, so a flood of rejected requests does not hide the others.
  const message = isForwarded
    ? `forwarded an API request${hasFailed ? ' that failed' : ''}`
    : hasFailed
      ? 'an API request failed'
      : 'handled an API request';
  log[isNotable ? 'info' : 'debug'](message, {
    requestId,
    method,
    ...(route !== undefined && !isForwarded && { route }),
    status,
    ms: Math.round(elapsedTime),
    ...(principal && { actor: principal.actor }),
    ...(source !== undefined && { source }),
  });
}

/** A forwarding node cannot verify credentials. The controller's status shows whether they are valid. */
function hasCredentials({ headers, socket }: FastifyRequest): boolean {
  const isLocal = !(socket instanceof TLSSocket);
  return isLocal || ['authorization', 'x-api-key', 'cookie'].some((name) => name in headers);
}
