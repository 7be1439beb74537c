import { randomBytes } from 'node:crypto';
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { InputOf, OutputOf, Route } from '../../../api.ts';
import type { Operations } from '../../../daemon/controller/operations.ts';
import { errorMeanings, MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { optional, type Static, type TSchema, Type } from '../../../lib/schema.ts';
import { type KnownCaller, knownCaller } from '../../../platform/http/api/caller.ts';
import { closed, type RoleRequirement } from '../../../platform/http/api/endpoint.ts';
import type { AppDeps } from '../../../platform/http/app.ts';
import type { App } from '../../../platform/http/app-types.ts';
import { requireOwnPage } from '../../../platform/http/browser-security.ts';
import { errorHandler, type ShowError } from '../../../platform/http/error-handler.ts';
import { lifeOf } from '../../../platform/http/streams.ts';
import type { ServiceView } from '../../../services/api.ts';
import { TaskSpec } from '../../../tasks/model/spec.ts';

/** How long it is waited until a workload is ready, ms; then its id is told all the same. */
const readyMsMax = 90_000;
/** How often it is looked whether it is, ms. */
const lookMs = 200;

const PortNumber = Type.Integer({ minimum: 1, maximum: 65_535 });

/** `VmSpawnRequest`. What is 0 or empty was not said. */
export const SpawnRequest = Type.Object(
  {
    cores: Type.Optional(Type.Integer({ minimum: 0, maximum: 4096 })),
    memory: Type.Optional(Type.Integer({ minimum: 0, maximum: 2 ** 30, description: 'MiB' })),
    image_ref: Type.Unsafe<string>({ ...TaskSpec.properties.image }),
    ...optional({
      ports: Type.Record(Type.String({ pattern: '^[1-9][0-9]{0,4}$' }), PortNumber, {
        description: 'by the port for visitors, the port in the container',
      }),
      dry_run: Type.Boolean(),
      env: Type.Array(
        Type.String({
          maxLength: limits.argumentBytesMax,
          pattern: '^[A-Za-z_][A-Za-z0-9_]*=[^\\u0000]*$',
        }),
        { maxItems: limits.environmentVariablesMax, description: 'NAME=VALUE' },
      ),
    }),
  },
  closed,
);
type SpawnRequest = Static<typeof SpawnRequest>;

const WorkloadRequest = Type.Object({ id: Type.String({ maxLength: 128 }) }, closed);

interface WorkloadDeps {
  readonly operations: Operations;
  readonly clock: Clock;
}

/** What Hypercore calls a workload is a service: kept up, found by its name, handled by whoever made it. */
class Workloads {
  readonly #deps: WorkloadDeps;
  readonly #caller: KnownCaller;
  readonly #life: AbortSignal;

  /** @param life aborts when the caller is gone, or this node ends */
  constructor(deps: WorkloadDeps, caller: KnownCaller, life: AbortSignal) {
    this.#deps = deps;
    this.#caller = caller;
    this.#life = life;
  }

  /**
   * Rejects with INVALID_ARGUMENT, UNSATISFIABLE (also after a dry run), and CONFLICT: it does not get
   * ready, or nobody waits any more who would hear of its id. Then nothing of it is left.
   */
  async spawn(request: SpawnRequest) {
    const { dry_run: dryRun = false } = request;
    const name = newName(request.image_ref);
    const service = await this.#ask('POST /services', {
      name,
      spec: specOf(request),
      ...(dryRun && { dry_run: true }),
    });
    const { url } = dryRun ? service : await this.#ready(service);
    return { id: name, url: url?.replace('https://', '') ?? '' };
  }

  /** Returns the node it ran on; empty: none. */
  async stop({ id }: { readonly id: string }) {
    const { tasks = [] } = await this.#ask('GET /services/:id', { id });
    const node = tasks.find((task) => task.node !== null)?.node;
    await this.#ask('DELETE /services/:id', { id });
    return (await this.#nodes()).find((one) => one.name === node)?.view ?? noNode;
  }

  /** What waits for a node stands with one that has no id. */
  async list() {
    const { items } = await this.#ask('GET /services', everything);
    const services = await Promise.all(
      items.map(({ name: id }) => this.#ask('GET /services/:id', { id }).catch(() => null)),
    );
    const workloads = services.filter((service) => service !== null).flatMap(placesOf);
    const on = (node: string | null) =>
      workloads.filter((one) => one.node === node).map(({ workload }) => workload);
    const states = (await this.#nodes()).map(({ name, view: node }) => {
      return { node, workloads: on(name) };
    });
    const waiting = on(null);
    return {
      states: waiting.length === 0 ? states : [...states, { node: noNode, workloads: waiting }],
    };
  }

  async logs({ id }: { readonly id: string }): Promise<string> {
    const { logs } = this.#deps.operations;
    const { tasks = [] } = await this.#ask('GET /services/:id', { id });
    const begun = tasks.filter(({ node }) => node !== null);
    const pieces: Buffer[] = [];
    for (const one of begun) {
      const wanted = {
        taskId: one.id,
        streams: ['stdout', 'stderr'],
        attempt: null,
        follow: false,
        tailBytes: Math.floor(limits.tailBytesMax / 2 / begun.length),
        resume: null,
      } as const;
      const task = await logs.find(one.id, this.#caller);
      await logs.read(
        this.#caller,
        task,
        wanted,
        async (event) => void (event.kind === 'output' && pieces.push(event.bytes)),
        this.#life,
      );
    }
    return Buffer.concat(pieces).toString();
  }

  async #ready(service: ServiceView): Promise<ServiceView> {
    const { name: id } = service;
    const { clock } = this.#deps;
    const untilMs = clock.now() + readyMsMax;
    let now = service;
    while (now.state === 'starting' && clock.now() < untilMs && !this.#life.aborted) {
      await new Promise<void>((resolve) => clock.after(lookMs, resolve));
      now = await this.#ask('GET /services/:id', { id });
    }
    if (now.state !== 'failing' && !this.#life.aborted) return now;
    await this.#ask('DELETE /services/:id', { id });
    throw new MusterError('CONFLICT', 'the workload does not get ready', {
      details: now.reason ?? 'nobody waited for it any more',
      suggestion: 'nothing of it is left: try it with muster run --image',
    });
  }

  async #nodes() {
    const { items } = await this.#ask('GET /nodes', everything);
    return items.map(({ id, name, address }) => {
      return { name, view: { id, ip: address ?? '' } };
    });
  }

  #ask<Where extends Route>(at: Where, input: InputOf<Where>): Promise<OutputOf<Where>> {
    const { answers } = this.#deps.operations;
    return answers.ask(at, input, { caller: this.#caller, life: () => this.#life });
  }
}

/** These lists are never longer, and come as a whole. */
const everything = { page_size: Number.MAX_SAFE_INTEGER };
const noNode = { id: '', ip: '' };

/** `ghcr.io/me/Web_2:1` → `web-2-` and six random digits: it is also a host name. */
function newName(image: string): string {
  const [, last = ''] = /([^/:@]+)(?:[:@][^/]*)?$/.exec(image) ?? [];
  const words = last.toLowerCase().match(/[a-z0-9]+/g) ?? ['workload'];
  return `${words.join('-').slice(0, 40)}-${randomBytes(3).toString('hex')}`;
}

function specOf({ cores = 0, memory = 0, image_ref: image, ports = {}, env = [] }: SpawnRequest) {
  const [number, ...others] = new Set(Object.values(ports));
  if (others.length > 0) {
    throw new MusterError('INVALID_ARGUMENT', 'a workload has one port for visitors', {
      details: `these are ${others.length + 1} in the container: ${[number, ...others].join(', ')}`,
      suggestion: 'spawn it with one, or use muster deploy, which knows several',
    });
  }
  return {
    command: [],
    image,
    network: true,
    env: Object.fromEntries(env.map((line) => splitAt(line, line.indexOf('=')))),
    resources: {
      ...(cores > 0 && { cpus: cores }),
      ...(memory > 0 && { memory_bytes: memory * 2 ** 20 }),
    },
    ...(number !== undefined && { ports: { http: { number } } }),
  };
}

function splitAt(line: string, at: number): [string, string] {
  return [line.slice(0, at), line.slice(at + 1)];
}

/** Where its replicas are, and what was asked for: of variables the names alone, whoever asks. */
function placesOf({ name: id, spec, tasks = [], url }: ServiceView) {
  const { cpus = 0, memory_bytes: memoryBytes = 0 } = spec?.resources ?? {};
  const [port] = Object.values(spec?.ports ?? {});
  const workload = {
    id,
    source_request: {
      cores: Math.ceil(cpus),
      memory: Math.ceil(memoryBytes / 2 ** 20),
      image_ref: spec?.image ?? '',
      ports: port?.number === undefined ? {} : { [portOf(url)]: port.number },
      env: Object.keys(spec?.env ?? {}),
    },
  };
  const nodes = tasks.length === 0 ? [null] : tasks.map(({ node }) => node);
  return [...new Set(nodes)].map((node) => ({ node, workload }));
}

function portOf(url: string | null): number {
  return Number(/:(\d+)$/.exec(url ?? '')?.[1] ?? 443);
}

const grpcType = 'application/grpc';

interface Rpc<Request extends TSchema = TSchema> {
  readonly name: string;
  readonly needs: RoleRequirement;
  readonly takes: Request;
  /** @returns what `/spawn` and the others answer; gRPC has it in a message */
  answer(workloads: Workloads, request: Static<Request>): Promise<object | string>;
}

function rpc<Request extends TSchema>(it: Rpc<Request>): Rpc {
  return it;
}

const rpcs: readonly Rpc[] = [
  rpc({
    name: 'Spawn',
    needs: 'submitter',
    takes: SpawnRequest,
    answer: (workloads, request) => workloads.spawn(request),
  }),
  rpc({
    name: 'Stop',
    needs: 'submitter',
    takes: WorkloadRequest,
    answer: (workloads, request) => workloads.stop(request),
  }),
  rpc({
    name: 'List',
    needs: 'viewer',
    takes: Type.Object({}, closed),
    answer: (workloads) => workloads.list(),
  }),
  rpc({
    name: 'Logs',
    needs: 'viewer',
    takes: WorkloadRequest,
    answer: (workloads, request) => workloads.logs(request),
  }),
];

type Deps = WorkloadDeps & AppDeps & { readonly stopping: AbortSignal };

/** What clients of Hypercore call, by gRPC and by HTTP. */
export function hypercoreRoutes(app: App, deps: Deps): void {
  app.register(async (scope: App) => httpRoutes(scope, deps));
  for (const one of rpcs) app.register(async (scope: App) => grpcRoute(scope, one, deps));
}

function answerOf({ answer }: Rpc, deps: Deps, request: FastifyRequest, reply: FastifyReply) {
  const { body, query, caller } = request;
  const workloads = new Workloads(deps, knownCaller(caller), lifeOf(reply, deps.stopping));
  return answer(workloads, body ?? query);
}

/** `/spawn` takes its request as JSON, the others in the address. */
function httpRoutes(app: App, deps: Deps): void {
  app.setErrorHandler(errorHandler(showFields));
  for (const one of rpcs) {
    const { name, needs, takes } = one;
    const isSpawn = name === 'Spawn';
    const common = { hide: true, tags: ['services'], needs };
    app.route({
      method: isSpawn ? ['POST'] : ['GET', 'POST'],
      url: `/${name.toLowerCase()}`,
      schema: { ...common, ...(isSpawn ? { body: takes } : { querystring: takes }) },
      handler: async (request, reply) => {
        // One of them stops workloads by GET, which another site could have a browser do.
        if (request.caller.principal?.kind === 'session') requireOwnPage(request.raw);
        return { response: await answerOf(one, deps, request, reply) };
      },
    });
  }
}

function grpcRoute(app: App, one: Rpc, deps: Deps): void {
  const { name, needs, takes } = one;
  app.setErrorHandler(errorHandler(showStatus));
  app.removeAllContentTypeParsers();
  app.addContentTypeParser(
    [grpcType, `${grpcType}+proto`],
    { parseAs: 'buffer' },
    async (_request: FastifyRequest, bytes: Buffer) =>
      (await import('./grpc.ts')).decodeRequest(name, bytes),
  );
  app.post(
    `/cluster.services.api.ClusterService/${name}`,
    {
      schema: {
        hide: true,
        tags: ['services'],
        needs,
        body: takes,
      },
    },
    async (request, reply) => {
      const { encodeAnswer } = await import('./grpc.ts');
      const answer = await answerOf(one, deps, request, reply);
      const message = encodeAnswer(name, typeof answer === 'string' ? { logs: answer } : answer);
      return end(reply, 0, {}, message);
    },
  );
}

const showFields: ShowError = (reply, error) => void reply.send({ error: linesOf(error) });

const showStatus: ShowError = (reply, error) => {
  const { grpcStatus } = errorMeanings[error.code];
  end(reply, grpcStatus, { 'grpc-message': encodeURIComponent(linesOf(error)) });
};

/** What became of the call stands behind its answer; the status of HTTP is that there is one. */
function end(
  reply: FastifyReply,
  status: number,
  more: Readonly<Record<string, string>>,
  message?: Buffer,
): FastifyReply {
  reply.hijack();
  const { raw } = reply;
  raw.writeHead(200, { 'content-type': grpcType, trailer: 'grpc-status' }).flushHeaders();
  if (message !== undefined) raw.write(message);
  raw.addTrailers({ 'grpc-status': String(status), ...more });
  raw.end();
  return reply;
}

function linesOf({ message, details, suggestion }: MusterError): string {
  return [message, details, suggestion].filter((one) => one !== undefined).join('; ');
}
