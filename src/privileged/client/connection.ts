/** The daemon's connection to the privileged process. It survives a restart of that process. */
import { connect } from 'node:net';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { RpcChannel } from '../../lib/rpc/channel.ts';
import {
  dispatchTo,
  type Handlers,
  type InputOf,
  type OutputOf,
} from '../../lib/rpc/operations.ts';
import { pause } from '../../lib/system/clock.ts';
import { privilegedSocketPath } from '../paths.ts';
import {
  type DaemonOperations,
  daemonOperations,
  type NodeFacts,
  type PrivilegedOperations,
} from '../protocol.ts';

export type PrivilegedChannel = RpcChannel<PrivilegedOperations>;
type Name = keyof PrivilegedOperations;
type Input<Which extends Name> = InputOf<PrivilegedOperations[Which]>;
type Output<Which extends Name> = OutputOf<PrivilegedOperations[Which]>;

/**
 * How long to keep trying to connect. The supervisor normally restarts the privileged process
 * within about a second, but takes longer on an overloaded machine.
 */
const connectMsMax = 60_000;
const retryMs = 100;

export class PrivilegedConnection {
  /** The node's data directory. */
  readonly home: string;
  readonly #path: string;
  readonly #clock: Clock;
  readonly #handlers: Partial<Handlers<DaemonOperations>> = {};
  readonly #restorers: ((channel: PrivilegedChannel) => Promise<void>)[] = [];
  readonly #lost = Promise.withResolvers<void>();
  #current: Promise<{ readonly channel: PrivilegedChannel; readonly facts: NodeFacts }>;
  #log: Log | undefined;
  #isClosed = false;

  constructor(home: string, clock: Clock) {
    this.home = home;
    this.#path = privilegedSocketPath(home);
    this.#clock = clock;
    this.#current = this.#connect();
  }

  /** Resolves if the privileged process has exited and did not come back. */
  get lost(): Promise<void> {
    return this.#lost.promise;
  }

  /**
   * Returns the node's facts, which the privileged process sends on connection. Rejects with
   * UNAVAILABLE.
   */
  async facts(): Promise<NodeFacts> {
    return (await this.#current).facts;
  }

  /** Sets the log, which also receives the log lines of the privileged process. */
  useLog(log: Log): void {
    this.#log = log;
    this.handle({ log: ({ level, message, fields }) => log[level](message, fields) });
  }

  /** Adds handlers for calls from the privileged process. */
  handle(handlers: Partial<Handlers<DaemonOperations>>): void {
    Object.assign(this.#handlers, handlers);
  }

  /** Adds a step that restores state in a restarted privileged process. Other calls wait for it. */
  onReconnect(restore: (channel: PrivilegedChannel) => Promise<void>): void {
    this.#restorers.push(restore);
  }

  /** Waits for an open channel. Use it for calls that must not be repeated. Rejects with UNAVAILABLE. */
  async channel(): Promise<PrivilegedChannel> {
    return (await this.#current).channel;
  }

  /** Calls an idempotent operation, and repeats it once if the privileged process crashes. */
  async call<Which extends Name>(name: Which, input: Input<Which>): Promise<Output<Which>> {
    const channel = await this.channel();
    try {
      return await channel.call(name, input);
    } catch (error) {
      if (!channel.isClosed || this.#isClosed) throw error;
      return await (await this.channel()).call(name, input);
    }
  }

  /** Calls an operation, and does not reconnect afterwards. */
  async callLast<Which extends Name>(name: Which, input: Input<Which>): Promise<Output<Which>> {
    const channel = await this.channel();
    this.#isClosed = true;
    return await channel.call(name, input);
  }

  close(): void {
    this.#isClosed = true;
    this.channel().then(
      (channel) => channel.close(),
      () => {},
    );
  }

  async #connect(): Promise<{ channel: PrivilegedChannel; facts: NodeFacts }> {
    const deadline = this.#clock.now() + connectMsMax;
    for (;;) {
      const socket = connect(this.#path);
      const channel: PrivilegedChannel = new RpcChannel({
        input: socket,
        output: socket,
        peer: 'the privileged process',
        // The cast is safe because a call without a handler only fails, like any other rejected
        // call.
        dispatch: dispatchTo(daemonOperations, this.#handlers as Handlers<DaemonOperations>),
      });
      try {
        const facts = await channel.call('node.describe', {});
        for (const restore of this.#restorers) await restore(channel);
        void channel.closed.then(() => this.#reconnect());
        return { channel, facts };
      } catch (cause) {
        channel.close();
        if (this.#isClosed || this.#clock.now() > deadline) throw this.#unreachable(cause);
      }
      await pause(this.#clock, retryMs);
    }
  }

  #reconnect(): void {
    if (this.#isClosed) return;
    this.#log?.error('the privileged process exited; waiting for its restart');
    this.#current = this.#connect();
    this.#current.catch(() => this.#lost.resolve());
  }

  #unreachable(cause: unknown): MusterError {
    return new MusterError('UNAVAILABLE', 'the privileged process of this node is not running', {
      details: `cannot connect to ${this.#path}`,
      suggestion: 'restart the node as root: muster system down && muster system up',
      cause,
    });
  }
}
