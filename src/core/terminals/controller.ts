/**
 * The controller's side of terminals and port forwarding: authorises each session, records it in
 * the audit log, and relays it between the client and the node.
 */

import type { Audit } from '../../cluster/accounts/controller/audit.ts';
import type { ApiRole } from '../../domain/roles.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { declaredTcpPort, portNumberOf } from '../../domain/tasks/port-spec.ts';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import { isTerminal } from '../../domain/tasks/states.ts';
import { formatDuration } from '../../lib/duration.ts';
import { errorText, MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Channel } from '../../lib/ports/network.ts';
import {
  type AuthenticatedCaller,
  type Caller,
  requireNode,
  requireRole,
} from '../../platform/http/api/caller.ts';
import type { AuditLine } from '../../platform/http/api/endpoint.ts';
import { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import type { Links, NodeCallbacks } from '../../platform/link/controller/links.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { NodeDirectory } from '../nodes/controller/directory.ts';
import type { TaskReader } from '../tasks/controller/task-reader.ts';
import { errorControl, parseControl, type TerminalEnd } from './model/control.ts';

export type TerminalRequestData = Omit<DataOf<'terminal_request'>, 'terminal_id'>;

/** Relays terminals between this controller's clients and the nodes. */
export class Terminals {
  readonly #calls: NodeCallbacks<Channel>;
  readonly #clock: Clock;
  #count = 0;

  constructor(links: Links, clock: Clock) {
    this.#calls = links.calls();
    this.#clock = clock;
  }

  /**
   * Connects a client to a terminal on the node until either side closes. Rejects with UNAVAILABLE
   * (the node is not connected or does not call back) or RESOURCE_EXHAUSTED.
   */
  async connect(nodeId: string, params: TerminalRequestData, client: Channel): Promise<BridgeEnd> {
    if (this.#count >= taskLimits.terminalsMax) throw tooManyTerminals();
    this.#count += 1;
    try {
      const node = await this.#call(nodeId, params, client);
      return await bridge(client, node, this.#clock, params.pipes);
    } finally {
      this.#count -= 1;
    }
  }

  /** Throws NOT_FOUND unless a client is waiting for this terminal from this node. */
  expect(terminalId: string, nodeId: string): void {
    this.#calls.expect(terminalId, nodeId);
  }

  /**
   * Accepts the channel that a node opened for a requested terminal. Closes it if the client is no
   * longer waiting.
   */
  deliver(terminalId: string, nodeId: string, channel: Channel): void {
    if (!this.#calls.deliver(terminalId, nodeId, channel)) channel.close();
  }

  async #call(nodeId: string, params: TerminalRequestData, client: Channel): Promise<Channel> {
    const disconnected = new AbortController();
    void client.closed.then(() => disconnected.abort());
    const buildRequest = (id: string) =>
      ({ message_type: 'terminal_request', data: { ...params, terminal_id: id } }) as const;
    return await this.#calls.from(nodeId, buildRequest, disconnected.signal);
  }
}

function tooManyTerminals(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many terminals on this controller', {
    details: `the limit is ${taskLimits.terminalsMax}`,
    suggestion: 'close a terminal and try again',
  });
}

/** A client's request to open a terminal. */
export interface OpenTerminalOptions {
  readonly target:
    | { readonly kind: 'node'; readonly node: string }
    | {
        readonly kind: 'task';
        readonly task: string;
        readonly isConsole?: boolean;
        readonly settings?: TerminalRequestData['settings'];
      };
  /** The program and its arguments. Empty means a shell. */
  readonly command: readonly string[];
  /** Whether the command gets pipes instead of a terminal. */
  readonly pipes: boolean;
  readonly columns: number;
  readonly rows: number;
}

/**
 * A shell on a node requires an admin. A shell in a task also requires being its owner or an
 * admin.
 */
const requiredRoles = { node: 'admin', task: 'submitter' } as const satisfies Record<
  string,
  ApiRole
>;

/** Keeps the service of a replica from scaling to zero, until the result is disposed of. */
export type KeepAwake = (task: TaskRecord) => Disposable | undefined;

interface TerminalOperationsDeps {
  readonly keepAwake: KeepAwake;
  readonly audit: Audit;
  readonly nodeDirectory: NodeDirectory;
  readonly tasks: TaskReader;
  readonly terminals: Terminals;
}

/**
 * Opens shells in attempts and on nodes. The audit log records user, time, target and duration, but
 * no keystrokes.
 */
export class TerminalOperations {
  readonly #deps: TerminalOperationsDeps;
  readonly #quota = new CallerQuota(taskLimits.terminalsMax);
  readonly #terminalsPerNode = new CallerQuota(taskLimits.terminalsPerNodeMax);
  readonly #commandsPerNode = new CallerQuota(taskLimits.pipedCommandsPerNodeMax);

  constructor(deps: TerminalOperationsDeps) {
    this.#deps = deps;
  }

  /**
   * Checks the caller's role before the WebSocket upgrade, and audits a denial. Rejects with
   * UNAUTHENTICATED or PERMISSION_DENIED.
   */
  async authorise(caller: Caller, options: OpenTerminalOptions): Promise<void> {
    const { target } = options;
    const change = changeOf('terminal.open', options, subjectOf(target));
    await this.#deps.audit.require(caller, requiredRoles[target.kind], change);
  }

  /** Records in the audit log that the API server rejected the request. */
  async refused(caller: Caller, options: OpenTerminalOptions): Promise<void> {
    const change = changeOf('terminal.open', options, subjectOf(options.target));
    await this.#deps.audit.denied(caller, change);
  }

  /** Relays the terminal until it ends. Errors are sent to the client over the channel. */
  async run(caller: Caller, options: OpenTerminalOptions, client: Channel): Promise<void> {
    const { audit } = this.#deps;
    const role = requiredRoles[options.target.kind];
    const change = changeOf('terminal.open', options, subjectOf(options.target));
    try {
      const { known, nodeId, params, task } = await audit.change(
        caller,
        role,
        change,
        async (_commit, authenticated) => ({
          known: authenticated,
          ...(await this.#find(authenticated, options)),
        }),
      );
      using _ = task && this.#deps.keepAwake(task);
      const quotaPerNode = params.pipes ? this.#commandsPerNode : this.#terminalsPerNode;
      const connect = () => this.#deps.terminals.connect(nodeId, params, client);
      const { last, elapsedMs } = await this.#quota.withSlot(known, () =>
        quotaPerNode.withSlot(known, connect, nodeId),
      );
      const outcome = last?.type === 'error' ? `${last.error_code}: ${last.message}` : 'closed';
      const details = `${outcome}, after ${formatDuration(Math.round(elapsedMs / 1000) * 1000)}`;
      await audit.note(caller, { ...change, action: 'terminal.close', details });
    } catch (error) {
      await client.send(JSON.stringify(errorControl(toMusterError(error))));
    } finally {
      client.close();
    }
  }

  /**
   * Validates the request with which a node connects back, before the WebSocket upgrade. Throws
   * PERMISSION_DENIED, or NOT_FOUND if this terminal was not requested from that node.
   */
  expect(caller: Caller, terminalId: string): void {
    this.#deps.terminals.expect(terminalId, requireNode(caller));
  }

  /** Accepts the terminal channel that a node opens in response to a request. */
  deliver(caller: Caller, terminalId: string, channel: Channel): void {
    this.#deps.terminals.deliver(terminalId, requireNode(caller), channel);
  }

  async #find(
    caller: AuthenticatedCaller,
    { target, command, pipes, columns, rows }: OpenTerminalOptions,
  ): Promise<{
    readonly nodeId: string;
    readonly params: TerminalRequestData;
    readonly task?: TaskRecord;
  }> {
    const { principal, source } = caller;
    const common = { command: [...command], pipes, columns, rows, actor: principal.actor, source };
    if (target.kind === 'node') {
      return { nodeId: this.#deps.nodeDirectory.find(target.node).id, params: common };
    }
    const task = await this.#deps.tasks.findAuthorised(caller, target.task);
    const { id, attempt, nodeId, state, spec } = task;
    if (nodeId === null || state !== 'running') {
      throw new MusterError('CONFLICT', `cannot open a terminal: the task is ${state}`, {
        suggestion: isTerminal(state) ? `see: muster logs ${id}` : `see: muster why ${id}`,
      });
    }
    if (target.isConsole && spec.isolation !== 'microvm') {
      throw new MusterError('INVALID_ARGUMENT', 'only a task in a microVM has a serial console', {
        suggestion: `to open a shell, run: muster exec ${id}`,
      });
    }
    const { settings } = target;
    const device = target.isConsole && { console: true };
    return {
      nodeId,
      task,
      params: { ...common, task_id: id, attempt, ...device, ...(settings && { settings }) },
    };
  }
}

function subjectOf(target: OpenTerminalOptions['target']): string {
  return target.kind === 'node' ? `node ${target.node}` : `task ${target.task}`;
}

function changeOf(
  action: string,
  { command, target }: OpenTerminalOptions,
  subject: string,
): AuditLine {
  const fallback = target.kind === 'task' && target.isConsole ? 'the serial console' : 'a shell';
  const details = command.length === 0 ? fallback : command.join(' ').slice(0, 200);
  const user = target.kind === 'task' ? target.settings?.user : undefined;
  return { action, subject, details: user === undefined ? details : `as ${user}: ${details}` };
}

/** How a terminal ended. */
interface BridgeEnd {
  /** The final control message, or null if the connection closed without one. */
  readonly last: TerminalEnd | null;
  readonly elapsedMs: number;
}

/**
 * Relays input to the node and output to the client, until either side closes or a timeout expires.
 * Control messages are parsed and re-encoded, so neither side can inject anything else.
 */
export async function bridge(
  client: Channel,
  node: Channel,
  clock: Clock,
  hasPipes = false,
): Promise<BridgeEnd> {
  const idleMs = taskLimits.terminalIdleMs;
  const startMs = clock.now();
  let last: BridgeEnd['last'] = null;
  let usedMs = startMs;
  client.receive(async (message) => {
    usedMs = clock.now();
    if (typeof message !== 'string') return await node.send(message);
    const control = parseControl(message);
    if (control?.type === (hasPipes ? 'eof' : 'resize')) await node.send(JSON.stringify(control));
  });
  node.receive(async (message) => {
    usedMs = clock.now();
    if (typeof message !== 'string') return await client.send(message);
    const control = parseControl(message);
    if (control?.type !== 'exit' && control?.type !== 'error') return;
    last = control;
    await client.send(JSON.stringify(control));
  });
  const { promise: expired, resolve: end } = Promise.withResolvers<void>();
  let stopTimer = () => {};
  const checkTimeouts = () => {
    const remainingMs = Math.min(
      usedMs + idleMs - clock.now(),
      startMs + taskLimits.terminalLifetimeMs - clock.now(),
    );
    if (remainingMs <= 0) end();
    else stopTimer = clock.after(remainingMs, checkTimeouts);
  };
  // A database restore can be silent for hours, and an editor stays connected for days.
  if (!hasPipes) checkTimeouts();
  const isExpired = await Promise.race([
    expired.then(() => true),
    client.closed.then(() => false),
    node.closed.then(() => false),
  ]);
  stopTimer();
  if (isExpired) {
    last = errorControl(terminalTimeout(clock.now() - usedMs >= idleMs));
    await client.send(JSON.stringify(last));
  }
  client.close();
  node.close();
  return { last, elapsedMs: clock.now() - startMs };
}

function terminalTimeout(isIdle: boolean): MusterError {
  return new MusterError(
    'TIMEOUT',
    isIdle ? 'the terminal was idle for too long' : 'the terminal reached its maximum lifetime',
    {
      details: `the limit is ${formatDuration(isIdle ? taskLimits.terminalIdleMs : taskLimits.terminalLifetimeMs)}`,
      suggestion: 'open a new terminal',
    },
  );
}

interface ConnectionOperationsDeps {
  readonly keepAwake: KeepAwake;
  readonly audit: Audit;
  readonly links: Links;
  readonly nodeDirectory: NodeDirectory;
  readonly tasks: TaskReader;
}

interface ConnectOptions {
  /** Whether to send `connectedMessage`. */
  readonly confirm?: boolean;
  /** A name from the task's spec, or any number. Default: the first declared port. */
  readonly port?: string;
  /** Whether the node should also offer a direct connection. */
  readonly direct?: boolean;
}

/** Forwards client connections to the ports of tasks, over channels that the nodes open. */
export class ConnectionOperations {
  readonly #deps: ConnectionOperationsDeps;
  readonly #calls: NodeCallbacks<Channel>;
  readonly #quota = new CallerQuota(taskLimits.connectionsMax);

  constructor(deps: ConnectionOperationsDeps) {
    this.#deps = deps;
    this.#calls = deps.links.calls();
  }

  /**
   * Relays a connection until either side closes it. Errors are sent to the client as a text
   * message.
   */
  async run(
    caller: Caller,
    id: string,
    { port, direct, confirm }: ConnectOptions,
    client: Channel,
  ): Promise<void> {
    const { audit } = this.#deps;
    try {
      requireRole(caller, 'submitter');
      const { nodeId, data, found } = await audit.change(
        caller,
        'submitter',
        { action: 'task.connect', subject: id },
        async (_commit, known) => {
          const task = await this.#deps.tasks.findAuthorised(known, id);
          if (task.nodeId === null || task.state !== 'running') throw notRunning(task.state);
          const name = this.#portOf(task, port);
          const { id: taskId, attempt } = task;
          const offer = direct && directHostOf(this.#deps.nodeDirectory.find(task.nodeId));
          return {
            found: task,
            nodeId: task.nodeId,
            data: { task_id: taskId, attempt, port: name, ...offer },
          };
        },
      );
      using _ = this.#deps.keepAwake(found);
      await this.#quota.withSlot(caller, async () => {
        const disconnected = new AbortController();
        void client.closed.then(() => disconnected.abort());
        const buildRequest = (callId: string) =>
          ({
            message_type: 'connection_request',
            data: { ...data, connection_id: callId, ...(confirm && { confirm }) },
          }) as const;
        const node = await this.#calls.from(nodeId, buildRequest, disconnected.signal);
        client.receive((message) => node.send(message));
        node.receive((message) => client.send(message));
        await Promise.race([client.closed, node.closed]);
        node.close();
      });
    } catch (error) {
      await client.send(errorText(error));
    } finally {
      client.close();
    }
  }

  /**
   * Validates the request with which a node connects back, before the WebSocket upgrade. Throws
   * PERMISSION_DENIED, or NOT_FOUND if this connection was not requested from that node.
   */
  expect(caller: Caller, connectionId: string): void {
    this.#calls.expect(connectionId, requireNode(caller));
  }

  /** Returns the `port` of a `connection_request`. */
  #portOf(task: TaskRecord, requested: string | undefined): string {
    const names = Object.keys(task.spec.ports ?? {});
    const port = requested ?? names[0] ?? '';
    const declared = declaredTcpPort(task.spec, port);
    if (declared !== undefined) return declared;
    if (portNumberOf(port) === undefined) throw noSuchPort(names);
    if (task.spec.isolation !== 'microvm') return port;
    throw new MusterError('UNSATISFIABLE', `the task has not declared port ${port}`, {
      details: 'a microVM accepts connections only on ports from --port or --expose',
    });
  }

  /** Accepts the connection channel that a node opens in response to a request. */
  deliver(caller: Caller, connectionId: string, channel: Channel): void {
    if (!this.#calls.deliver(connectionId, requireNode(caller), channel)) channel.close();
  }
}

/** Clients never connect to an untrusted node, and cannot connect to an outbound-only node. */
function directHostOf({ address, isUntrusted, isOutbound }: ReturnType<NodeDirectory['find']>) {
  return address === null || isUntrusted || isOutbound ? {} : { direct_host: address };
}

function notRunning(state: string): MusterError {
  return new MusterError('CONFLICT', `cannot connect: the task is ${state}`);
}

function noSuchPort(names: readonly string[]): MusterError {
  return new MusterError('NOT_FOUND', 'the task has no such port', {
    details:
      names.length === 0 ? 'the task declares no ports' : `available ports: ${names.join(', ')}`,
  });
}
