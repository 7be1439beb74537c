/** Keeps the last replicas of services that scale to zero, and wakes them while there is no controller. */

import type { AttemptKey } from '../../../execution/ports.ts';
import type { LocalReplicaStatus } from '../model/local-restart.ts';
import { type ActiveAttempts, keyOf } from './active-attempts.ts';
import type { ExecutorLoop } from './executor-loop.ts';
import type { SavedReplicas } from './saved-replicas.ts';

interface Parts {
  readonly attempts: Pick<ActiveAttempts, 'find'>;
  readonly loop: Pick<ExecutorLoop, 'handle'>;
  readonly saved: Pick<SavedReplicas, 'all' | 'putToSleep' | 'remove'>;
}

export class IdleServices {
  readonly #attempts: Parts['attempts'];
  readonly #loop: Parts['loop'];
  readonly #saved: Parts['saved'];
  /** See `set`. */
  #services: ReadonlyMap<string, readonly string[]> = new Map();

  constructor(parts: Parts) {
    this.#attempts = parts.attempts;
    this.#loop = parts.loop;
    this.#saved = parts.saved;
  }

  /** @param services The services that scale to zero, with the ids of the tasks that may wake them. */
  set(services: ReadonlyMap<string, readonly string[]>): void {
    this.#services = services;
    for (const { assignment, isAsleep } of this.#saved.all) {
      const isListed = services.get(assignment.spec.name)?.includes(assignment.taskId);
      if (isAsleep && !isListed && !this.#attempts.find(assignment)) this.#saved.remove(assignment);
    }
  }

  has(service: string | undefined): boolean {
    return this.#services.has(service);
  }

  /** Starts the last replicas of a sleeping service and of its dependencies, if there is no controller. */
  wake(service: string): void {
    const sleepersOf = (name: string) =>
      this.#saved.all.flatMap(({ assignment, isAsleep }) =>
        isAsleep && this.#services.get(name)?.includes(assignment.taskId) ? assignment : [],
      );
    for (const own of sleepersOf(service))
      for (const assignment of [...(own.spec.stop_before ?? []).flatMap(sleepersOf), own])
        this.#loop.handle({ type: 'wake', assignment });
  }

  /** Stops the replicas that `wake` has started. Call it when the node has connected to a controller. */
  stopWoken(replicas: readonly LocalReplicaStatus[]): void {
    // The controller may have no record of a woken replica, and would keep it as an orphan.
    const sleepers = new Set([...this.#services.values()].flat());
    for (const { assignment, restarts, state } of replicas)
      if (restarts > 0 && state !== 'stopping' && sleepers.has(assignment.taskId))
        this.#loop.handle({ type: 'sleep', ...keyOf(assignment) });
  }

  /** Prevents a restart of the attempt. Its record is kept only if it may wake its service. */
  keepStopped(key: AttemptKey): void {
    const attempt = this.#attempts.find(key);
    if (attempt) attempt.isRestartable = false;
    if (this.#services.has(attempt?.assignment.spec.name)) this.#saved.putToSleep(key);
    else this.#saved.remove(key);
  }
}
