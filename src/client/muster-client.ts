import type { IncomingMessage } from 'node:http';
import type { Duplex, Readable } from 'node:stream';
import type { InputOf, ItemOf, ListRoute, OutputOf, Route } from '../api.ts';
import type { BackupView } from '../daemon/api.ts';
import { MusterError } from '../lib/errors.ts';
import type { Platform } from '../lib/executable.ts';
import type { MemoryAccessView } from '../memory/api.ts';
import type { EventView } from '../observability/events/api.ts';
import type { LogLineView } from '../observability/logs/model/log-line.ts';
import type { TaskView } from '../tasks/api/tasks.ts';
import type { GroupView } from '../tasks/arrays/api.ts';
import type { TaskSpec } from '../tasks/model/spec.ts';
import { isCutOff, unknownOutcome } from './errors.ts';
import {
  type FollowedEvent,
  type FollowOptions,
  followLog,
  followNodeLog,
  type NodeLogQuery,
  readNodeLog,
} from './follow.ts';
import { type FollowedDevices, followDevices } from './follow-devices.ts';
import type { CallOptions, Functions } from './functions.ts';
import { type ReconnectOptions, reconnecting } from './reconnecting.ts';
import { RemoteMemory } from './remote-memory.ts';
import { type Arguments, addressed, type Loose } from './request-builder.ts';
import { TerminalClient } from './terminal-client.ts';
import { apiPath, type ListPage, type Transport } from './transport.ts';
import { carryTo } from './websocket.ts';

export interface LogQuery {
  readonly stream: 'stdout' | 'stderr' | 'both';
  readonly attempt?: number;
  /** Only the last bytes. */
  readonly tailBytes?: number;
}

/** What the door waits at most in one call of `wait`, and what the answer may take on top. */
const waitMsMax = 60_000;
const answerMarginMs = 15_000;
/** After its last byte, a large file must reach the disk before the answer. */
const storeMs = 600_000;
/** A backup copies the whole store before it answers. */
const backupMs = 600_000;

/** How often a submission whose answer never came is sent again. */
const resubmissionsMax = 2;

function unknownSubmission(error: unknown): unknown {
  const what = 'it may have been submitted';
  return unknownOutcome(error, what, 'look before you submit again: muster tasks list');
}

export interface SubmitOptions {
  /**
   * Repeated submissions with the same key and the same tasks are one, also from another client. Without
   * one, each call is a submission of its own; either way a connection that is cut makes no second one.
   */
  readonly idempotencyKey?: string;
}

/**
 * The API of a Muster node: every verb by `ask`, and what waits, streams or uploads.
 *
 * Every method rejects with MusterError: the one in the server's answer, or UNAVAILABLE, TIMEOUT,
 * UNAUTHENTICATED for what happens before there is one.
 */
export class MusterClient {
  readonly #transport: Transport;
  /** For assistants. */
  readonly mcp: McpClient;
  /** In attempts and on nodes. */
  readonly terminals: TerminalClient;
  /** Of any machine, for programs. */
  readonly memory: RemoteMemory;
  #functions: Promise<Functions> | null = null;

  constructor(transport: Transport) {
    this.#transport = transport;
    this.terminals = new TerminalClient(transport);
    this.mcp = new McpClient(transport);
    const find = (wanted: object) =>
      transport.post<MemoryAccessView>(apiPath('memory', 'access'), wanted);
    this.memory = new RemoteMemory(find, transport.answerMs);
  }

  /** Cuts all connections; requests under way reject. */
  async close(): Promise<void> {
    this.memory.close();
    await (await this.#functions)?.close();
    this.#transport.close();
  }

  /**
   * Asks for one verb of the API: `ask('POST /nodes/:id/drain', { id: 'nas', enabled: true })`.
   *
   * Which there are, what they take and what they give is in `/docs` of every node, and in the types. Of a
   * list that comes in pages this is one of them.
   */
  async request<Where extends Route>(
    at: Where,
    ...[input]: Arguments<Where>
  ): Promise<OutputOf<Where>> {
    const { data, pagination } = await this.#transport.json<unknown>(addressed(at, input));
    const answer = pagination === undefined ? data : { items: data, total: pagination.total_items };
    // The server's answers follow the schema of the verb.
    return answer as OutputOf<Where>;
  }

  /**
   * Calls a function for each item on the machines of the cluster: every answer once, in order, also when
   * machines are lost. It sees nothing but its item, and what it imports itself; items and answers travel as
   * JSON. What it throws is thrown here in its turn, as `RemoteError`.
   */
  async *map<Item, Given>(
    call: (item: Item) => Given,
    items: Iterable<Item> | AsyncIterable<Item>,
    options: CallOptions = {},
  ): AsyncGenerator<Awaited<Given>> {
    const calls = (async function* () {
      for await (const item of items) yield [item];
    })();
    // The function has said what it gives.
    yield* this.#call(String(call), calls, options) as AsyncGenerator<Awaited<Given>>;
  }

  /** The same for one call, with as many arguments as it takes. */
  async run<Items extends readonly unknown[], Given>(
    call: (...items: Items) => Given,
    ...items: Items
  ): Promise<Awaited<Given>> {
    const [answer] = await Array.fromAsync(this.#call(String(call), [items], { workers: 1 }));
    // The function has said what it gives.
    return answer as Awaited<Given>;
  }

  async *#call(...asked: Parameters<Functions['call']>): AsyncGenerator {
    this.#functions ??= import('./functions.ts').then((it) => new it.Functions(this.#transport));
    yield* (await this.#functions).call(...asked);
  }

  /** Carries a connection to a port of a running task: see `forwardConnection`. */
  async forwardConnection(
    taskId: string,
    port: string | undefined,
    connection: Duplex,
  ): Promise<void> {
    await carryTo(this.#transport, taskId, port, connection);
  }

  /** The first `limit` items of a long list, however many calls that takes, and how many there are in all. */
  async first<Where extends ListRoute>(
    at: Where,
    input: Loose<InputOf<Where>> | undefined,
    limit: number,
  ): Promise<ListPage<ItemOf<Where>>> {
    const { path, query = {} } = addressed(at, input);
    // Tasks come and go: their pages go on behind an item.
    const idOf = (item: unknown) =>
      typeof item === 'object' && item !== null && 'id' in item ? String(item.id) : '';
    const behind = at === 'GET /tasks' ? idOf : undefined;
    return await this.#transport.list<ItemOf<Where>>(path, query, limit, behind);
  }

  /** All items of a long list. */
  async all<Where extends ListRoute>(
    at: Where,
    input?: Loose<InputOf<Where>>,
  ): Promise<readonly ItemOf<Where>[]> {
    return (await this.first(at, input, Number.POSITIVE_INFINITY)).items;
  }

  /**
   * What happens from now on, without end. A lost connection is taken up again where it broke; `gap`: some
   * events before the next one are gone.
   */
  followEvents(options: FollowEventsOptions = {}): AsyncGenerator<FollowedClusterEvent> {
    return followEvents(this.#transport, '/stream/events', options);
  }

  /** The log of a node's daemon, the oldest line first; by default of the node that answers. */
  nodeLog(query: NodeLogQuery = {}): Promise<readonly LogLineView[]> {
    return readNodeLog(this.#transport, query);
  }

  /** The same, and what is logged from then on, without end. */
  followNodeLog(
    query: NodeLogQuery = {},
    options: ReconnectOptions = {},
  ): AsyncGenerator<LogLineView> {
    return followNodeLog(this.#transport, query, options);
  }

  /**
   * The machines and GPUs as they are, then again whenever something about them changes, without end. While
   * it is followed they measure themselves more often.
   */
  followDevices(options: ReconnectOptions = {}): AsyncGenerator<FollowedDevices> {
    return followDevices(this.#transport, '/stream/devices', options);
  }

  /** Many tasks under one id. Resolves once that is on stable storage. */
  submitGroup(group: InputOf<'POST /groups'>): Promise<GroupView> {
    return this.#submit(apiPath('groups'), { idempotency_key: crypto.randomUUID(), ...group }, {});
  }

  /** Resolves once the task is on stable storage. */
  submitTask(spec: TaskSpec, options: SubmitOptions = {}): Promise<TaskView> {
    return this.#submit(apiPath('tasks'), spec, options);
  }

  /** All or none, at most `limits.batchTasksMax`; resolves with their ids in the order given. */
  async submitTasks(
    specs: readonly TaskSpec[],
    options: SubmitOptions = {},
  ): Promise<readonly string[]> {
    const path = apiPath('tasks', 'batch');
    const answer = await this.#submit<{ ids: readonly string[] }>(path, { tasks: specs }, options);
    return answer.ids;
  }

  async #submit<Data>(path: string, json: unknown, options: SubmitOptions): Promise<Data> {
    const headers = { 'idempotency-key': options.idempotencyKey ?? crypto.randomUUID() };
    for (let again = 0; ; again++) {
      try {
        return (await this.#transport.json<Data>({ method: 'POST', path, json, headers })).data;
      } catch (error) {
        if (again === resubmissionsMax || !isCutOff(error)) throw unknownSubmission(error);
      }
    }
  }

  /** The task once it is terminal, or as it is after `timeoutMs` (at most 60 s per call). */
  async waitTask(id: string, timeoutMs: number, signal?: AbortSignal): Promise<TaskView> {
    const ms = Math.max(0, Math.min(Math.ceil(timeoutMs), waitMsMax));
    const answer = await this.#transport.json<TaskView>({
      path: apiPath('tasks', id, 'wait'),
      query: { timeout_ms: ms },
      answerMs: ms + answerMarginMs,
      signal,
    });
    return answer.data;
  }

  /** A new task with the same spec. */
  retryTask(id: string): Promise<TaskView> {
    return this.#submit(apiPath('tasks', id, 'retry'), {}, {});
  }

  /** What one stream holds now, as bytes. */
  async readLog(id: string, query: LogQuery): Promise<Readable> {
    const response = await this.#transport.open({
      path: apiPath('tasks', id, 'logs'),
      query: { stream: query.stream, attempt: query.attempt, tail_bytes: query.tailBytes },
      headers: { accept: 'application/octet-stream' },
    });
    return response;
  }

  /**
   * Output and states of a task until it ends. A lost connection is taken up again at the byte where it
   * broke, without loss or repetition.
   */
  followLog(id: string, options: FollowOptions = {}): AsyncGenerator<FollowedEvent> {
    return followLog(this.#transport, apiPath('tasks', id, 'logs'), options);
  }

  /**
   * Sends a task's stdin; its end is the task's end of file. Resolves with the bytes taken. A connection that
   * is cut before the first byte is taken up again; later, what was under way is lost, and this rejects.
   */
  async sendStdin(id: string, content: Readable, signal?: AbortSignal): Promise<number> {
    return await sendStdin(this.#transport, apiPath('tasks', id, 'stdin'), content, signal);
  }

  /** One output file of a task that ended. */
  async readOutput(id: string, path: string): Promise<Readable> {
    const response = await this.#transport.open({
      path: apiPath('tasks', id, 'outputs', ...path.split('/')),
    });
    return response;
  }

  /**
   * What a task left on its node and matches the pattern, as one archive, where output files could not be
   * stored.
   */
  async readRetainedFiles(id: string, pattern: string): Promise<IncomingMessage> {
    return await this.#transport.open({
      path: apiPath('tasks', id, 'retained-files', ...pattern.split('/')),
      query: { archive: true },
    });
  }

  async readExecutable(platform: Platform): Promise<Readable> {
    const response = await this.#transport.open({ path: apiPath('executables', platform, 'file') });
    return response;
  }

  async hasBlob(sha256: string): Promise<boolean> {
    const status = await this.#transport.status({ method: 'HEAD', path: apiPath('blobs', sha256) });
    return status >= 200 && status < 300;
  }

  /** Stores a file by its hash, which the server verifies. */
  async putBlob(sha256: string, sizeBytes: number, content: Readable): Promise<void> {
    const response = await this.#transport.open({
      method: 'PUT',
      path: apiPath('blobs', sha256),
      stream: content,
      headers: { 'content-length': String(sizeBytes) },
      answerMs: storeMs,
    });
    response.resume();
  }

  /** Writes a consistent copy into a folder of the node's machine; local socket only. */
  async backup(directory: string): Promise<BackupView> {
    const call = {
      method: 'POST',
      path: apiPath('backup'),
      json: { directory },
      answerMs: backupMs,
    } as const;
    return (await this.#transport.json<BackupView>(call)).data;
  }

  /** The certificate of the cluster's authority, in PEM. */
  async caCertificate(): Promise<string> {
    return await this.#transport.text({ path: '/ca.pem' });
  }
}

/** One stream over as many connections as it takes until its first byte; see `MusterClient.sendStdin`. */
export async function sendStdin(
  transport: Transport,
  path: string,
  content: Readable,
  signal: AbortSignal | undefined,
): Promise<number> {
  const options = signal === undefined ? {} : { signal };
  async function* send(): AsyncGenerator<number> {
    const answer = await transport.json<{ size_bytes: number }>({
      method: 'PUT',
      path,
      stream: content,
      // Whoever types may think for hours.
      answerMs: 0,
      ...options,
    });
    yield answer.data.size_bytes;
  }
  const onCut = (error: MusterError) => {
    if (content.readableDidRead) throw error;
  };
  // Every connection listens for its errors.
  content.setMaxListeners(0);
  return (await reconnecting(send, path, { ...options, onCut }).next()).value;
}

/** The longest wait of a tool, and what comes on top. */
const answerMs = 75_000;

type Answer =
  | { readonly result: unknown }
  | { readonly error: { readonly code: number; readonly message: string } };

export interface McpCall {
  /** What may be done at most, whatever the caller may. */
  readonly role: 'viewer' | 'operator';
  readonly signal?: AbortSignal;
}

/** The Model Context Protocol of a node, message by message: `client.mcp`. */
export class McpClient {
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** The `result` of one request. Rejects with INVALID_ARGUMENT when it is answered with an error. */
  async request(method: string, params: object, { role, signal }: McpCall): Promise<unknown> {
    const text = await this.#transport.text({
      method: 'POST',
      path: '/mcp',
      query: { role },
      json: { jsonrpc: '2.0', id: 1, method, params },
      headers: { accept: 'application/json, text/event-stream' },
      answerMs,
      signal,
    });
    // A successful answer of the door is a JSON-RPC response.
    const answer = JSON.parse(text) as Answer;
    if ('result' in answer) return answer.result;
    const { code, message } = answer.error;
    throw new MusterError('INVALID_ARGUMENT', message, { details: `JSON-RPC error ${code}` });
  }
}

/** Something that happened in the cluster; `gap`: some events before the next one are gone. */
export type FollowedClusterEvent =
  | { readonly type: 'event'; readonly event: EventView }
  | { readonly type: 'gap' };

export interface FollowEventsOptions extends ReconnectOptions {
  /** Only events about these: `node` or `task`. */
  readonly kind?: string;
  /** Begins after the event of this id; default: with what happens from now on. */
  readonly since?: string;
}

/** The events of a cluster over as many connections as it takes; see `MusterClient.followEvents`. */
export async function* followEvents(
  transport: Transport,
  path: string,
  options: FollowEventsOptions,
): AsyncGenerator<FollowedClusterEvent> {
  let lastEventId = options.since ?? '';
  const read = async function* (): AsyncGenerator<FollowedClusterEvent> {
    const call = { path, query: { kind: options.kind }, signal: options.signal };
    for await (const { event, data, id } of transport.events(call, lastEventId)) {
      if (id) lastEventId = id;
      // The contract says what an `event` holds.
      if (event === 'event') yield { type: 'event', event: JSON.parse(data) as EventView };
      else if (event === 'gap') yield { type: 'gap' };
    }
  };
  yield* reconnecting(read, path, options);
}
