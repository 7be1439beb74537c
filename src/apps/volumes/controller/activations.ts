/**
 * Has nodes put copies into use. An activation is stored in the commit that gives the data its new location,
 * and is repeated until it succeeds, also by another leader. No service starts with half of its data.
 */

import { backoffMs } from '../../../lib/backoff.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import { type Step } from '../../../platform/store/controller/collection.ts';
import { type Activation, consumedBy, type VolumeRecord } from '../controller.ts';
import type { ApplicationDeps, Applications } from './applications.ts';
import { type BackupHooks } from './backup-hooks.ts';
import { type Tracker, untracked, type Warnings } from './operations.ts';

interface Deps extends ApplicationDeps {
  readonly applications: Applications;
  backups(this: void): BackupHooks;
}

const retryMs = 5000;
/** Each try of a restore in place fetches all its data again. */
const restoreBackoff = { firstMs: retryMs, maxMs: 600_000 };
const unusedRetryMs = 3_600_000;
/** After a start of the controller, a node may need this long to reconnect. */
const reconnectMsMax = 120_000;
const pollMs = 100;

export class Activations {
  readonly #deps: Deps;
  readonly #running = new Map<string, Promise<Warnings>>();
  readonly #errors = new WeakMap<Activation, string>();
  readonly #retries = new WeakMap<Activation, { readonly count: number; readonly dueMs: number }>();
  #loop: Repeater | undefined;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  start(): void {
    const inherited = new Set(this.#deps.volumes.activations.all().map(([, it]) => it));
    const step = async () => {
      const all = this.#deps.volumes.activations.all();
      // Any other record belongs to a running operation, whose commit may not be durable yet.
      for (const [, activation] of all) {
        const isDue = (this.#retries.get(activation)?.dueMs ?? 0) <= this.#deps.clock.now();
        if (isDue && (inherited.has(activation) || this.#errors.has(activation)))
          this.#once(activation).catch(() => undefined);
      }
      return all.length > 0 ? retryMs : unusedRetryMs;
    };
    this.#loop = repeat(this.#deps.clock, step, () => retryMs);
  }

  async stop(): Promise<void> {
    await this.#loop?.stop();
  }

  /** Why services are waiting for their data, for alerts. */
  get problems(): readonly { readonly name: string; readonly text: string }[] {
    return this.#deps.volumes.activations.all().flatMap(([, activation]) => {
      const { name } = activation;
      const error = this.#errors.get(activation);
      return error ? { name, text: `${name} is stopped until its data is in place: ${error}` } : [];
    });
  }

  /** Whether the last try has failed, and no other is running. */
  hasFailed(activation: Activation): boolean {
    return this.#errors.has(activation) && !this.#running.has(activation.id);
  }

  /** Runs a phase of the job `activate` or `restore`, returns its output, and appends to `warnings`. */
  run(
    { id, nodeId, volumes, targets, accounts, isRestore }: Activation,
    phase: 'locate' | 'check' | 'prepare' | 'clear' | 'apply',
    signal: AbortSignal,
    warnings?: string[],
  ): Promise<string> {
    const kind =
      isRestore || phase === 'locate' || phase === 'clear'
        ? ({ action: 'restore', phase } as const)
        : ({ action: 'activate', phase } as const);
    return this.#deps.jobs.read(
      { nodeId, accounts, job: { ...kind, id, volumes, targets } },
      signal,
      warnings,
    );
  }

  /** Applies a stored activation, and names the files that were set aside. */
  async apply(activation: Activation, tracker: Tracker): Promise<Warnings> {
    try {
      return await this.#once(activation, tracker);
    } catch (error) {
      this.#loop?.wake();
      // A restore in place can take hours, during which its node may restart.
      if (activation.isRestore && toMusterError(error).code === 'UNAVAILABLE')
        return await this.resume(activation.id, tracker);
      throw stillStopped(activation, error);
    }
  }

  /** Like `apply`, for an activation that the loop is already repeating, such as an earlier leader's. */
  async resume(id: string, tracker: Tracker): Promise<Warnings> {
    const { volumes, clock } = this.#deps;
    const deadlineMs = clock.now() + reconnectMsMax;
    const asides = volumes.activations.get(id)?.asides ?? [];
    tracker.begin('putting the data in place');
    for (;;) {
      tracker.signal.throwIfAborted();
      const activation = volumes.activations.get(id);
      if (!activation) return asides.filter(({ name }) => volumes.find(name)).map(asideText);
      if (clock.now() > deadlineMs)
        return await this.#once(activation, tracker).catch((error: unknown) => {
          throw stillStopped(activation, error);
        });
      await new Promise<void>((resolve) => clock.after(pollMs, resolve));
    }
  }

  #once(activation: Activation, tracker = untracked(this.#deps.stopping)): Promise<Warnings> {
    const { id } = activation;
    const known = this.#running.get(id);
    if (known) return known;
    const running = this.#apply(activation, tracker).finally(() => this.#running.delete(id));
    this.#running.set(id, running);
    running.catch((error: unknown) => {
      this.#errors.set(activation, printable(errorText(error)));
      // A node that is away costs nothing, and the services should start as soon as it returns.
      if (!activation.isRestore || toMusterError(error).code === 'UNAVAILABLE') return;
      const { count = 0 } = this.#retries.get(activation) ?? {};
      const dueMs = this.#deps.clock.now() + backoffMs(restoreBackoff, count);
      this.#retries.set(activation, { count: count + 1, dueMs });
    });
    return running;
  }

  async #apply(activation: Activation, tracker: Tracker): Promise<Warnings> {
    const { volumes, services, nodeDirectory, backups, applications, stopping } = this.#deps;
    const isMember = nodeDirectory
      .list()
      .some((it) => it.id === activation.nodeId && it.state !== 'removed');
    const { nodeId, isRestore } = activation;
    // Host paths belong to others too, so only a service that may still mount them writes to them.
    const users = activation.services.flatMap((name) => services.find(name) ?? []);
    const paths = activation.targets.map(({ source }) => ({ source, target: source }));
    const mounts = applications.mountsOf({ services: users, volumes: [], paths }, nodeId);
    if (paths.length > 0 && mounts.length === 0) {
      await this.#end(this.stepsToAbandon(activation));
      return [`the data of ${activation.name} is incomplete, because its services were removed`];
    }
    for (const { refusal } of isMember ? mounts : []) if (refusal) throw refusal;
    const warnings: string[] = [];
    if (isMember && isRestore)
      warnings.push(...(await backups().fetchInPlace(activation, tracker)));
    tracker.begin('putting the data in place');
    const names = isMember
      ? (await this.run(activation, 'apply', stopping, isRestore ? warnings : [])).split('\n')
      : [];
    const kept = activation.asides.filter(({ name }) => names.includes(name));
    await this.#end([
      volumes.activations.delete(activation.id),
      ...kept.flatMap((volume) => volumes.stepsToPlace(volume, false)),
      ...consumedBy(activation).flatMap((name) => volumes.stepsToDiscard({ name, nodeId })),
      ...(isRestore ? backups().stepsToEndRestore(activation, names) : []),
    ]);
    return [...warnings, ...kept.map(asideText)];
  }

  async #end(steps: readonly Step[]): Promise<void> {
    const { volumes, services, queue, staleCopies } = this.#deps;
    await volumes.commit(steps);
    services.replan();
    queue.volumesChanged();
    staleCopies.wake();
  }

  /** Ends an activation, and keeps the files that its move has left behind. */
  stepsToAbandon(stuck: Activation): readonly Step[] {
    const { volumes } = this.#deps;
    return [
      volumes.activations.delete(stuck.id),
      ...(stuck.isRestore ? this.#deps.backups().stepsToEndRestore(stuck, []) : []),
      // The node may already have set the earlier files aside, and will never report that.
      ...stuck.asides.flatMap((volume) => volumes.stepsToPlace(volume, false)),
      ...volumes.staleCopies.flatMap(({ name, nodeId, moved }) =>
        moved?.toId === stuck.nodeId
          ? volumes.stepsToSetAside({ name, nodeId, owner: moved.owner, ownerId: moved.ownerId })
          : [],
      ),
    ];
  }
}

const stillStopped = ({ name }: Activation, cause: unknown) =>
  new MusterError('UNAVAILABLE', `${name} stays stopped while Muster retries to write its data`, {
    details: errorText(cause),
  });

const asideText = ({ name, setAsideFrom }: VolumeRecord) =>
  `the earlier files of ${setAsideFrom} are kept as the volume ${name}`;
