import type { Audit } from '../../accounts/controller/audit.ts';
import type { ApiRole } from '../../accounts/model/roles.ts';
import { findNode } from '../../cluster/nodes/controller.ts';
import { formatDuration } from '../../lib/duration.ts';
import { errorText, MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Channel } from '../../lib/ports/network.ts';
import {
  type Caller,
  type KnownCaller,
  requireNode,
  requireRole,
} from '../../platform/http/api/caller.ts';
import type { AuditLine } from '../../platform/http/api/endpoint.ts';
import { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import type { Calls, Links } from '../../platform/link/controller/links.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { Queue } from '../controller/queue.ts';
import type { TaskOperations } from '../controller/tasks.ts';
import { isTerminal } from '../model/states.ts';
import { errorControl, parseControl, type TerminalEnd } from './model/control.ts';

export type TerminalAsked = Omit<DataOf<'terminal_request'>, 'terminal_id'>;

/** Terminals on nodes, for people at this controller. */
export class Terminals {
  readonly #calls: Calls<Channel>;
  readonly #clock: Clock;
  #count = 0;

  constructor(links: Links, clock: Clock) {
    this.#calls = links.calls();
    this.#clock = clock;
  }

  /**
   * Connects a person with a terminal on the node until either is gone. Rejects with UNAVAILABLE (the node
   * is not connected, or does not call), RESOURCE_EXHAUSTED.
   */
  async connect(nodeId: string, asked: TerminalAsked, person: Channel): Promise<BridgeEnd> {
    if (this.#count >= limits.terminalsMax) throw tooMany();
    this.#count += 1;
    try {
      const node = await this.#call(nodeId, asked, person);
      return await bridge(person, node, this.#clock);
    } finally {
      this.#count -= 1;
    }
  }

  /** Does somebody wait for this terminal of the node? Throws NOT_FOUND. */
  expect(terminalId: string, nodeId: string): void {
    this.#calls.expect(terminalId, nodeId);
  }

  /** A node's call. Nobody may wait for it any more. */
  deliver(terminalId: string, nodeId: string, channel: Channel): void {
    if (!this.#calls.deliver(terminalId, nodeId, channel)) channel.close();
  }

  async #call(nodeId: string, asked: TerminalAsked, person: Channel): Promise<Channel> {
    const gone = new AbortController();
    void person.closed.then(() => gone.abort());
    const ask = (id: string) =>
      ({ message_type: 'terminal_request', data: { ...asked, terminal_id: id } }) as const;
    return await this.#calls.from(nodeId, ask, gone.signal);
  }
}

function tooMany(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'this controller carries too many terminals', {
    details: `at most ${limits.terminalsMax}`,
    suggestion: 'close one of them',
  });
}

/** What a person wants to sit at. */
export interface TerminalWanted {
  readonly target:
    | { readonly kind: 'node'; readonly node: string }
    | { readonly kind: 'task'; readonly task: string };
  /** Program and arguments; empty: a shell. */
  readonly command: readonly string[];
  readonly columns: number;
  readonly rows: number;
}

/** A node as a whole is its owner's; in an attempt, whoever may handle the task may look around. */
const neededRoles = { node: 'admin', task: 'submitter' } as const satisfies Record<string, ApiRole>;

interface TerminalOperationsDeps {
  readonly audit: Audit;
  readonly queue: Queue;
  readonly tasks: TaskOperations;
  readonly terminals: Terminals;
}

/** Shells in attempts and on nodes. The audit log has who, when, where and how long, and no keystrokes. */
export class TerminalOperations {
  readonly #deps: TerminalOperationsDeps;
  readonly #places = new CallerQuota(limits.terminalsMax);
  readonly #placesOfNodes = new CallerQuota(limits.terminalsPerNodeMax);

  constructor(deps: TerminalOperationsDeps) {
    this.#deps = deps;
  }

  /**
   * Before there is a connection: may the caller? A refusal is in the audit log. Rejects with
   * UNAUTHENTICATED or PERMISSION_DENIED.
   */
  async authorise(caller: Caller, wanted: TerminalWanted): Promise<void> {
    const { target } = wanted;
    const change = changeOf('terminal.open', wanted, subjectOf(target));
    await this.#deps.audit.require(caller, neededRoles[target.kind], change);
  }

  /** A door that turned somebody away: for the audit log. */
  async refused(caller: Caller, wanted: TerminalWanted): Promise<void> {
    const change = changeOf('terminal.open', wanted, subjectOf(wanted.target));
    await this.#deps.audit.denied(caller, change);
  }

  /** Carries the terminal until it ends. What goes wrong, the person is told over the channel. */
  async run(caller: Caller, wanted: TerminalWanted, person: Channel): Promise<void> {
    const { audit } = this.#deps;
    const role = neededRoles[wanted.target.kind];
    const change = changeOf('terminal.open', wanted, subjectOf(wanted.target));
    try {
      const { known, nodeId, asked } = await audit.change(
        caller,
        role,
        change,
        async (_commit, sure) => ({ known: sure, ...(await this.#find(sure, wanted)) }),
      );
      const connect = () => this.#deps.terminals.connect(nodeId, asked, person);
      const { last, elapsedMs } = await this.#places.during(known, () =>
        this.#placesOfNodes.during(known, connect, nodeId),
      );
      const how = last?.type === 'error' ? `${last.error_code}: ${last.message}` : 'closed';
      const details = `${how}, after ${formatDuration(Math.round(elapsedMs / 1000) * 1000)}`;
      await audit.note(caller, { ...change, action: 'terminal.close', details });
    } catch (error) {
      await person.send(JSON.stringify(errorControl(toMusterError(error))));
    } finally {
      person.close();
    }
  }

  /** Before a node's call is taken. Throws PERMISSION_DENIED, or NOT_FOUND when nobody waits for it. */
  expect(caller: Caller, terminalId: string): void {
    this.#deps.terminals.expect(terminalId, requireNode(caller));
  }

  /** A node brings the terminal that it was asked for. */
  deliver(caller: Caller, terminalId: string, channel: Channel): void {
    this.#deps.terminals.deliver(terminalId, requireNode(caller), channel);
  }

  async #find(
    caller: KnownCaller,
    { target, command, columns, rows }: TerminalWanted,
  ): Promise<{ readonly nodeId: string; readonly asked: TerminalAsked }> {
    const { principal, source } = caller;
    const common = { command: [...command], columns, rows, actor: principal.actor, source };
    if (target.kind === 'node') {
      return { nodeId: findNode(this.#deps.queue, target.node).id, asked: common };
    }
    const { id, attempt, nodeId, state } = await this.#deps.tasks.findToHandle(caller, target.task);
    if (nodeId === null || state !== 'running') {
      throw new MusterError('CONFLICT', `the task is ${state}, so there is no place to attach to`, {
        suggestion: isTerminal(state) ? `see: muster logs ${id}` : `see: muster why ${id}`,
      });
    }
    return { nodeId, asked: { ...common, task_id: id, attempt } };
  }
}

function subjectOf(target: TerminalWanted['target']): string {
  return target.kind === 'node' ? `node ${target.node}` : `task ${target.task}`;
}

function changeOf(action: string, { command }: TerminalWanted, subject: string): AuditLine {
  const details = command.length === 0 ? 'a shell' : command.join(' ').slice(0, 200);
  return { action, subject, details };
}

/** How a terminal ended. */
interface BridgeEnd {
  /** What was said last; null: the connection was closed. */
  readonly last: TerminalEnd | null;
  readonly elapsedMs: number;
}

/**
 * Carries what is typed to the node and what is shown to the person, until either closes, or the time is
 * over. Neither can say anything that is not of a terminal.
 */
export async function bridge(person: Channel, node: Channel, clock: Clock): Promise<BridgeEnd> {
  const startMs = clock.now();
  let last: BridgeEnd['last'] = null;
  let usedMs = startMs;
  person.receive(async (message) => {
    usedMs = clock.now();
    if (typeof message !== 'string') return await node.send(message);
    const control = parseControl(message);
    if (control?.type === 'resize') await node.send(JSON.stringify(control));
  });
  node.receive(async (message) => {
    usedMs = clock.now();
    if (typeof message !== 'string') return await person.send(message);
    const control = parseControl(message);
    if (control === null || control.type === 'resize') return;
    last = control;
    await person.send(JSON.stringify(control));
  });
  const { promise: late, resolve: end } = Promise.withResolvers<void>();
  let stopTimer = () => {};
  const look = () => {
    const leftMs = Math.min(
      usedMs + limits.terminalIdleMs - clock.now(),
      startMs + limits.terminalLifeMs - clock.now(),
    );
    if (leftMs <= 0) end();
    else stopTimer = clock.after(leftMs, look);
  };
  look();
  const isLate = await Promise.race([
    late.then(() => true),
    person.closed.then(() => false),
    node.closed.then(() => false),
  ]);
  stopTimer();
  if (isLate) {
    last = errorControl(tooLong(clock.now() - usedMs));
    await person.send(JSON.stringify(last));
  }
  person.close();
  node.close();
  return { last, elapsedMs: clock.now() - startMs };
}

function tooLong(idleMs: number): MusterError {
  const isIdle = idleMs >= limits.terminalIdleMs;
  return new MusterError(
    'TIMEOUT',
    isIdle ? 'nothing happened in this terminal' : 'the time is over',
    {
      details: `for ${formatDuration(isIdle ? limits.terminalIdleMs : limits.terminalLifeMs)}`,
      suggestion: 'open another one',
    },
  );
}

interface ConnectionOperationsDeps {
  readonly audit: Audit;
  readonly links: Links;
  readonly tasks: TaskOperations;
}

/** Connections of people to the ports of tasks, carried over those that nodes open. */
export class ConnectionOperations {
  readonly #deps: ConnectionOperationsDeps;
  readonly #calls: Calls<Channel>;
  readonly #places = new CallerQuota(limits.connectionsMax);

  constructor(deps: ConnectionOperationsDeps) {
    this.#deps = deps;
    this.#calls = deps.links.calls();
  }

  /**
   * Carries a connection until either side closes it. What goes wrong, the person is told as text.
   * @param port its name in the spec of the task; absent: the first
   */
  async run(caller: Caller, id: string, port: string | undefined, person: Channel): Promise<void> {
    const { audit } = this.#deps;
    try {
      requireRole(caller, 'submitter');
      const { nodeId, data } = await audit.change(
        caller,
        'submitter',
        { action: 'task.connect', subject: id },
        async (_commit, known) => {
          const task = await this.#deps.tasks.findToHandle(known, id);
          if (task.nodeId === null || task.state !== 'running') throw notRunning(task.state);
          const names = Object.keys(task.spec.ports ?? {});
          const name = port ?? names[0];
          if (name === undefined || !names.includes(name)) throw noSuchPort(names);
          const { id: taskId, attempt } = task;
          return { nodeId: task.nodeId, data: { task_id: taskId, attempt, port: name } };
        },
      );
      await this.#places.during(caller, async () => {
        const gone = new AbortController();
        void person.closed.then(() => gone.abort());
        const ask = (callId: string) =>
          ({
            message_type: 'connection_request',
            data: { ...data, connection_id: callId },
          }) as const;
        const node = await this.#calls.from(nodeId, ask, gone.signal);
        person.receive((message) => node.send(message));
        node.receive((message) => person.send(message));
        await Promise.race([person.closed, node.closed]);
        node.close();
      });
    } catch (error) {
      await person.send(errorText(error));
    } finally {
      person.close();
    }
  }

  /** Before a node's call is taken. Throws PERMISSION_DENIED, or NOT_FOUND when nobody waits for it. */
  expect(caller: Caller, connectionId: string): void {
    this.#calls.expect(connectionId, requireNode(caller));
  }

  /** A node brings the connection that it was asked for. */
  deliver(caller: Caller, connectionId: string, channel: Channel): void {
    if (!this.#calls.deliver(connectionId, requireNode(caller), channel)) channel.close();
  }
}

function notRunning(state: string): MusterError {
  return new MusterError('CONFLICT', `the task is ${state}, so nobody listens there`);
}

function noSuchPort(names: readonly string[]): MusterError {
  return new MusterError('NOT_FOUND', 'the task has no such port', {
    details: names.length === 0 ? 'it listens nowhere' : `it has: ${names.join(', ')}`,
  });
}
