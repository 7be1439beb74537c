import { createHash } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { pipeline } from 'node:stream/promises';
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { KnownFleet } from '../../cluster/nodes/node/known-nodes.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { ConsoleFiles } from '../../lib/ports/process.ts';
import type { OwnLogOperations } from '../../observability/logs/controller.ts';
import { askedBy } from '../../platform/http/api/handlers.ts';
import { type AppDeps, createApp } from '../../platform/http/app.ts';
import type { App } from '../../platform/http/app-types.ts';
import { sessionOf } from '../../platform/http/authenticate.ts';
import { type Answerer, endpointRoutes } from '../../platform/http/endpoint-routes.ts';
import { success } from '../../platform/http/envelope.ts';
import {
  type Forwarder,
  joinSockets,
  localRoleHeader,
  passBack,
} from '../../platform/http/forwarder.ts';
import { deviceStreamPath } from '../../platform/http/live-stream.ts';
import {
  authorityRoutes,
  type ClusterAuthorities,
  healthRoutes,
} from '../../platform/http/public-routes.ts';
import { lifeOf, streamingRoutes } from '../../platform/http/streams.ts';
import { isUpgrade, upgradeOf } from '../../platform/http/upgrade.ts';
import { ownLogPath, ownLogSchema, sendOwnLog } from '../../tasks/routes/logs.ts';
import { consoleRoutes } from '../../web/routes/console.ts';

interface ForwardingAppDeps extends AppDeps {
  readonly forwarder: Forwarder;
  /** Of this node. */
  readonly nodeId: string;
  /** Verbs that only concern this machine. */
  readonly own: Answerer;
  /** What people at this machine are also told when no controller can be reached. */
  readonly seenHere: Answerer;
  readonly ownLog: OwnLogOperations;
  /** What is shown while no controller can be reached. */
  readonly fleet: KnownFleet;
  readonly console: ConsoleFiles;
  authorities(): ClusterAuthorities;
  readonly stopping: AbortSignal;
}

/** The door of a node that is no controller: what concerns this machine is done here, the rest passed on. */
export function createForwardingApp(deps: ForwardingAppDeps): App {
  const app = createApp(deps);
  app.register(async (api: App) => endpointRoutes(api, deps.own, deps.stopping), {
    prefix: '/api/v1',
  });
  healthRoutes(app, () => ({ healthy: true, message: null }));
  authorityRoutes(app, deps.authorities);
  consoleRoutes(app, deps.console);
  streamingRoutes(app, (scope) => forwardRest(scope, deps));
  return app;
}

function forwardRest(app: App, deps: ForwardingAppDeps): void {
  const options = { config: { open: true } };
  app.all('/*', options, async (request, reply) => {
    if (isUpgrade(request)) await forwardUpgrade(deps, request, reply);
    else await forward(deps, request, reply);
    return reply;
  });
  const callers = new KnownCallers(deps.clock);
  app.get(`/api/v1${ownLogPath}`, { ...options, schema: ownLogSchema }, async (request, reply) => {
    if (request.caller.source !== 'local') {
      // The controller would take `node` for itself.
      request.raw.url = request.raw.url?.replace('/node/', `/nodes/${deps.nodeId}/`);
      await forward(deps, request, reply);
      return reply;
    }
    const caller = deps.authenticator.caller(request.raw);
    return await sendOwnLog(deps.ownLog, caller, request, { reply, stopping: deps.stopping });
  });
  app.get(deviceStreamPath, options, async (request, reply) => {
    const passOn = () => forward(deps, request, reply);
    return await sendDevices({ fleet: deps.fleet, callers, passOn }, request, reply);
  });
  for (const { route: at } of deps.seenHere.endpoints()) {
    const [, path = ''] = at.split(' ');
    app.get(`/api/v1${path}`, options, async (request, reply) => {
      if (request.caller.source !== 'local') {
        await forward(deps, request, reply);
        return reply;
      }
      const who = askedBy(deps.authenticator.caller(request.raw));
      return success(request, await deps.seenHere.answer(at, {}, who));
    });
  }
}

async function forward(
  { bodies, forwarder, stopping }: ForwardingAppDeps,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<number | undefined> {
  const { source } = request.caller;
  const life = lifeOf(reply, stopping);
  const answer = await forwarder.send(request.raw, source, vouchFor(source), life);
  reply.hijack();
  // A controller that answers early does not want the rest.
  bodies.discard(request.raw);
  await passBack(answer, reply.raw).catch(() => reply.raw.destroy());
  return answer.statusCode;
}

/** The controller knows what a person at this machine may do, and caps it. */
function vouchFor(source: string): readonly string[] {
  if (source === 'group') return [localRoleHeader, 'submitter'];
  return source === 'local' ? [localRoleHeader, 'admin'] : [];
}

/** A WebSocket is the controller's business: the two connections are joined, and nobody looks into them. */
async function forwardUpgrade(
  { forwarder, stopping }: ForwardingAppDeps,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<void> {
  const { source } = request.caller;
  const answer = await forwarder.sendUpgrade(request.raw, source, vouchFor(source));
  if (answer.kind === 'accepted') {
    return joinSockets(upgradeOf(request, reply), answer, stopping);
  }
  const { statusCode = 502, headers } = answer.response;
  reply.hijack();
  reply.raw.writeHead(statusCode, { 'content-type': headers['content-type'] ?? 'text/plain' });
  await pipeline(answer.response, reply.raw).catch(() => reply.raw.destroy());
}

/** A browser asks again after so long, and gets the stream of a controller as soon as one is back. */
const retryMs = 3000;

interface KnownDevicesDeps {
  readonly fleet: KnownFleet;
  readonly callers: KnownCallers;
  /** Passes the call on. Resolves with its status when the answer has ended; rejects when there is none. */
  passOn(): Promise<number | undefined>;
}

/** The devices as a controller streams them; while none can be reached, as this node knows them itself. */
async function sendDevices(
  { fleet, callers, passOn }: KnownDevicesDeps,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<FastifyReply> {
  const { headers } = request;
  try {
    const status = await passOn();
    // Until the stream ended, the controller had nothing against this caller.
    if (status === 200) callers.letIn(headers);
    else callers.refused(headers);
  } catch (error) {
    const isAlone = error instanceof MusterError && error.code === 'UNAVAILABLE';
    const mayRead = request.caller.source === 'local' || callers.isKnown(headers);
    if (!isAlone || !mayRead) throw error;
    sendKnown(fleet, reply);
  }
  return reply;
}

function sendKnown(fleet: KnownFleet, reply: FastifyReply): void {
  // The empty id has the reader forget where it was with the controller.
  const data = JSON.stringify(fleet.snapshot());
  const text = `retry: ${retryMs}\nevent: snapshot\nid\ndata: ${data}\n\n`;
  reply.type('text/event-stream; charset=utf-8').send(text);
}

/** As long as a session. */
const goodForMs = 8 * 3600 * 1000;

/**
 * Credentials that a controller has let in through this node lately. While none can be reached, only
 * they are shown what this node knows itself: it cannot judge others. Kept as hashes, in memory.
 */
export class KnownCallers {
  readonly #clock: Clock;
  readonly #goodUntilMs = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  letIn(headers: IncomingHttpHeaders): void {
    const name = nameOf(headers);
    if (name === null) return;
    // In the order of use: the first was not seen for longest.
    this.#goodUntilMs.delete(name);
    this.#goodUntilMs.set(name, this.#clock.now() + goodForMs);
    const [oldest] = this.#goodUntilMs.keys();
    if (this.#goodUntilMs.size > limits.knownCallersMax && oldest !== undefined) {
      this.#goodUntilMs.delete(oldest);
    }
  }

  refused(headers: IncomingHttpHeaders): void {
    const name = nameOf(headers);
    if (name !== null) this.#goodUntilMs.delete(name);
  }

  isKnown(headers: IncomingHttpHeaders): boolean {
    const name = nameOf(headers);
    return name !== null && this.#clock.now() < (this.#goodUntilMs.get(name) ?? 0);
  }
}

/** Null: it shows no credentials. */
function nameOf(headers: IncomingHttpHeaders): string | null {
  const { authorization, cookie } = headers;
  const key = authorization ?? headers['x-api-key'];
  const secret = key === undefined ? sessionOf(cookie) : `key ${String(key)}`;
  return secret === undefined ? null : createHash('sha256').update(secret).digest('base64');
}
