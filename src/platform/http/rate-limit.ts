/** Enforces the request rate limits of API keys and accounts, for every route of the API server. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import { userOf } from './api/caller.ts';
import { RetryLater } from './envelope.ts';
import { rateLimitedHeader } from './model/rate-limit.ts';
import type { RateLimits } from './ports.ts';
import { isUpgrade } from './upgrade.ts';

/** Admins can always use the routes with these tags, so that they can raise a limit or revoke a key. */
const recoveryTags = new Set(['keys', 'users']);

/**
 * Requests that a client cannot repeat or must not delay. Like WebSockets, they may overdraw a limit by
 * one minute's requests, which then delays the other requests.
 */
const urgentRoutes = new Set([
  'PUT /api/v1/tasks/:id/stdin',
  'PUT /api/v1/programs/:id/reports',
  'POST /api/v1/tasks/:id/cancel',
  'PUT /api/v1/volumes/:id/archive',
]);

/** Counts an authenticated request. Throws RESOURCE_EXHAUSTED if it exceeds a limit. */
export function requireWithinRateLimit(
  limits: RateLimits,
  request: FastifyRequest,
  reply: FastifyReply,
): void {
  const { caller, method } = request;
  const { principal } = caller;
  const keyId = principal?.kind === 'key' ? principal.keyId : null;
  const user = userOf(caller);
  if (keyId === null && user === null) return;
  const { schema, url } = request.routeOptions;
  if (principal?.role === 'admin' && recoveryTags.has(schema?.tags?.[0])) return;
  const isUrgent = isUpgrade(request) || urgentRoutes.has(`${method} ${url}`);
  const exceeded = limits.take(keyId, user, isUrgent);
  if (exceeded === null) return;
  const { kind, name, perMinute, waitMs } = exceeded;
  const [subject, command] = kind === 'key' ? ['API key', 'keys'] : ['account', 'users'];
  reply.header(rateLimitedHeader, 'true');
  throw new RetryLater(
    'request rate limit exceeded',
    `the limit of the ${subject} ${name} is ${perMinute} per minute; an admin can change it with: muster ${command} limit ${name} --rate-limit N`,
    Math.ceil(waitMs / 1000),
  );
}
