/**
 * The daemon's proxy for the driver in the privileged process. If that process restarts, the proxy has it
 * adopt the running attempts, so the worker does not notice.
 */

import { closeSync, openSync } from 'node:fs';
import { PassThrough, type Writable } from 'node:stream';
import type { ExitSummary } from '../../core/task-files/ports/attempt-directories.ts';
import type { ImageCheck } from '../../domain/runtimes/image-check.ts';
import type { Usage } from '../../domain/tasks/outcome.ts';
import type { NodeRoutes } from '../../execution/network/projects/model/topology.ts';
import type {
  AttemptKey,
  DriverCapabilities,
  DriverEvents,
  DriverExit,
  DriverLoad,
  Launch,
  WorkerDriver,
} from '../../execution/ports.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { callWithDescriptors } from '../socket-handover.ts';
import type { PrivilegedChannel, PrivilegedConnection } from './connection.ts';

/** An attempt whose exit has not been reported yet. */
interface ActiveAttempt {
  readonly key: AttemptKey;
  readonly directory: string;
  readonly bundle?: string;
  hasStarted: boolean;
}

/**
 * Strips all other fields from a key. Callers pass whole assignments as keys, but the protocol
 * accepts only these two fields.
 */
export function keyOf({ taskId, attempt }: AttemptKey): AttemptKey {
  return { taskId, attempt };
}

const nameOf = ({ taskId, attempt }: AttemptKey) => `${taskId}.${attempt}`;

export class RemoteDriver implements WorkerDriver {
  readonly name = 'privileged';
  readonly #connection: PrivilegedConnection;
  readonly #clock: Clock;
  readonly #active = new Map<string, ActiveAttempt>();
  #events: DriverEvents | undefined;
  #projectRoutes: NodeRoutes | undefined;

  /** @param summaries Receives the summary that comes with an exit, by the attempt's directory. */
  constructor(connection: PrivilegedConnection, clock: Clock, summaries: Map<string, ExitSummary>) {
    this.#connection = connection;
    this.#clock = clock;
    connection.onReconnect((channel) => this.#restore(channel));
    // Defer events with `setImmediate`. An event can arrive in the same chunk as the result of
    // `adopt`, but must be delivered after that result.
    connection.handle({
      'driver.started': ({ key, startedAt, ageMs }) =>
        void setImmediate(() => this.#started(key, startedAt, ageMs)),
      'driver.exited': ({ key, exit, start, summary }) =>
        void setImmediate(() => {
          const directory = this.#active.get(nameOf(key))?.directory;
          if (summary && directory !== undefined) summaries.set(directory, summary);
          if (start) this.#started(key, start.startedAt, start.ageMs);
          this.#exited(key, exit);
        }),
      'driver.changed': (capabilities) =>
        void setImmediate(() => this.#events?.changed?.(capabilities)),
    });
  }

  async start(events: DriverEvents): Promise<DriverCapabilities> {
    this.#events = events;
    return await (await this.#connection.channel()).call('driver.start', {});
  }

  async stop(): Promise<void> {
    if (this.#events === undefined) return;
    this.#events = undefined;
    this.#active.clear();
    await this.#connection.call('driver.stop', {});
  }

  async launch(launch: Launch): Promise<void> {
    const channel = await this.#connection.channel();
    await this.#track(channel, launch, this.#callLaunch(channel, launch));
  }

  /** Root opens no path for the daemon, so the inputs that are files go as descriptors. */
  async #callLaunch(channel: PrivilegedChannel, { inputs, ...others }: Launch): Promise<void> {
    using opened = new DisposableStack();
    const fds: number[] = [];
    const listed = inputs?.map(({ source, ...input }) => {
      if (source !== undefined)
        fds.push(
          typeof source === 'number' ? source : opened.adopt(openSync(source, 'r'), closeSync),
        );
      return input;
    });
    const launch = { ...others, ...(listed && { inputs: listed }) };
    if (fds.length === 0) return await channel.call('driver.launch', launch);
    await callWithDescriptors(this.#connection.home, this.#clock, fds, (passedFiles) => {
      opened.dispose();
      return channel.call('driver.launch', { ...launch, passedFiles });
    });
  }

  async adopt(
    attempt: AttemptKey,
    directory: string,
    bundle?: string,
  ): Promise<'running' | 'unknown'> {
    const request = { key: keyOf(attempt), directory, ...(bundle && { bundle }) };
    const channel = await this.#connection.channel();
    const state = await this.#track(channel, request, channel.call('driver.adopt', request));
    if (state === 'unknown') this.#active.delete(nameOf(attempt));
    return state ?? 'running';
  }

  /**
   * Records the attempt as active and waits for its launch or adoption. Resolves with undefined if
   * the channel closes first. After reconnecting, `#restore` determines whether the attempt
   * started.
   */
  async #track<Result>(
    channel: PrivilegedChannel,
    { key, directory, bundle }: Omit<ActiveAttempt, 'hasStarted'>,
    call: Promise<Result>,
  ): Promise<Result | undefined> {
    const isNew = !this.#active.has(nameOf(key));
    if (isNew)
      this.#active.set(nameOf(key), {
        key,
        directory,
        ...(bundle && { bundle }),
        hasStarted: false,
      });
    try {
      return await call;
    } catch (error) {
      if (channel.isClosed) return undefined;
      if (isNew) this.#active.delete(nameOf(key));
      throw error;
    }
  }

  async #restore(channel: PrivilegedChannel): Promise<void> {
    if (this.#events === undefined) return;
    await channel.call('driver.start', {});
    if (this.#projectRoutes) await channel.call('driver.setProjectRoutes', this.#projectRoutes);
    for (const { key, directory, bundle, hasStarted } of [...this.#active.values()]) {
      const state = await channel
        .call('driver.adopt', { key, directory, ...(bundle && { bundle }) })
        .catch((error: unknown) => {
          if (channel.isClosed) throw error;
          return 'failed';
        });
      if (state === 'running') continue;
      const now = this.#clock.wallNow();
      this.#exited(key, {
        exitCode: null,
        reason: 'the privileged process of the node crashed while it was starting the attempt',
        interrupted: true,
        ...(bundle !== undefined && state === 'unknown' && !hasStarted && { isGivenBack: true }),
        startedAt: now,
        endedAt: now,
        usage: {},
        isolationLevel: 'none',
      });
    }
  }

  #started(key: AttemptKey, startedAt: number, ageMs: number): void {
    const attempt = this.#active.get(nameOf(key));
    if (attempt === undefined || attempt.hasStarted) return;
    attempt.hasStarted = true;
    this.#events?.started(key, startedAt, ageMs);
  }

  #exited(key: AttemptKey, exit: DriverExit): void {
    if (this.#active.delete(nameOf(key))) this.#events?.exited(key, exit);
  }

  async stdin(key: AttemptKey): Promise<Writable> {
    const body = new PassThrough();
    await (await this.#connection.channel()).call('driver.stdin', { key: keyOf(key), body });
    return body;
  }

  signal(key: AttemptKey, signal: Parameters<WorkerDriver['signal']>[1]): Promise<void> {
    return this.#connection.call('driver.signal', { key: keyOf(key), signal });
  }

  giveBack(key: AttemptKey): Promise<void> {
    return this.#connection.call('driver.signal', { key: keyOf(key) });
  }

  setPaused(key: AttemptKey, isPaused: boolean): Promise<void> {
    return this.#connection.call('driver.setPaused', { key: keyOf(key), isPaused });
  }

  async renewLease(key: AttemptKey, remainingMs: number): Promise<void> {
    const endsAtMs = this.#clock.now() + remainingMs;
    const channel = await this.#connection.channel();
    // Time spent waiting for the privileged process must not extend the lease.
    const request = { key: keyOf(key), remainingMs: endsAtMs - this.#clock.now() };
    await channel.call('driver.renewLease', request);
  }

  usage(key: AttemptKey): Promise<Usage> {
    return this.#connection.call('driver.usage', { key: keyOf(key) });
  }

  load(key: AttemptKey): Promise<DriverLoad> {
    return this.#connection.call('driver.load', { key: keyOf(key) });
  }

  imageCheck(key: AttemptKey): Promise<ImageCheck | null> {
    return this.#connection.call('driver.imageCheck', { key: keyOf(key) });
  }

  check(key: AttemptKey, command: readonly string[], timeoutMs: number): Promise<string | null> {
    return this.#connection
      .call('driver.check', { key: keyOf(key), command, timeoutMs })
      .catch((error: unknown) => toMusterError(error).message);
  }

  /** The routes are sent again after a restart of the privileged process, before it adopts attempts. */
  setProjectRoutes(routes: NodeRoutes): Promise<void> {
    this.#projectRoutes = routes;
    return this.#connection.call('driver.setProjectRoutes', routes);
  }

  ownerOf(pid: number): Promise<AttemptKey | undefined> {
    return this.#connection.call('driver.ownerOf', { pid });
  }
}
