/** Generates the simulation's workload. */

import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { makeTaskId } from '../../src/lib/ids.ts';
import { hasLostVolume, volumeNamesOf, workloadNames } from './constraints.ts';
import type { Controller } from './controller.ts';
import { mustWait } from './mirror.ts';
import { commandOf } from './process.ts';
import type { SimStore } from './store.ts';
import type { World } from './world.ts';

export type Groups = 'gangs' | 'arrays';

/** A tag that no node has. */
const noTag = 'nowhere';

/** Simulates users who submit random tasks and cancel some of them. */
export class Workload {
  readonly #world: World;
  readonly #controller: Controller;
  readonly #store: SimStore;
  readonly #gapMs: number;
  /** Probability of cancelling a task on each submission. */
  #cancelProbability: number;
  readonly #volumeProbability: number;
  readonly #groups: Groups | undefined;
  #hasEnded = false;
  #sequence = 0;

  constructor(world: World, controller: Controller, store: SimStore, groups?: Groups) {
    this.#groups = groups;
    this.#world = world;
    this.#controller = controller;
    this.#store = store;
    this.#gapMs = world.random.logarithmic(500, 60_000);
    this.#cancelProbability = world.random.chance(0.5) ? 0.3 : 0.05;
    this.#volumeProbability = world.random.chance(0.5) ? 0.2 : 0;
  }

  start(): void {
    this.#world.after(this.#world.random.exponential(this.#gapMs), () => {
      if (this.#hasEnded) return;
      this.#act();
      this.start();
    });
  }

  endCancels(): void {
    this.#cancelProbability = 0;
  }

  /** Stops submitting tasks. */
  end(): void {
    this.#hasEnded = true;
  }

  /**
   * Cancels tasks that can never end: those that match no node, and those that wait for a permanently
   * lost node or for a volume on one.
   */
  cancelStuckTasks(goneNodeId: string | null): void {
    const nodes = (spec: TaskSpec) =>
      this.#controller.dispatcher?.nodesFor(spec, 'local').filter(({ id }) => id !== goneNodeId);
    for (const { id, spec, nodeId } of this.#store.activeTasks()) {
      if (spec.lifetime === 'service') continue;
      const isWaiting = mustWait(spec) && nodeId === goneNodeId;
      const lacksNodes = spec.nodes !== undefined && (nodes(spec)?.length ?? 0) < spec.nodes;
      const lacksVolume = hasLostVolume(this.#store, volumeNamesOf(spec), goneNodeId);
      if (isWaiting || lacksNodes || lacksVolume || spec.requirements?.tags?.includes(noTag))
        this.#controller.cancel(id);
    }
  }

  #act(): void {
    const { random } = this.#world;
    if (!this.#controller.isUp) return;
    const active = this.#store.activeTasks();
    if (active.length > 0 && random.chance(this.#cancelProbability)) {
      this.#controller.cancel(random.pick(active).id);
    }
    if (active.length > 100) return;
    if (this.#groups === 'arrays' && random.chance(0.2)) return this.#submitArray();
    if (this.#groups === 'gangs' && random.chance(0.4)) return this.#submitGang();
    const count = random.chance(0.7) ? 1 : random.integer(2, 10);
    const spec = random.chance(this.#volumeProbability) ? this.#volumeSpec() : this.#spec();
    this.#controller.submit(Array.from({ length: count }, () => ({ id: this.#newId(), spec })));
  }

  /** Each rank gets a different command, so that the ranks end at different times and in different ways. */
  #submitGang(): void {
    const nodes = this.#world.random.integer(1, 3);
    const spec = { ...this.#spec(), nodes };
    const ranks = Array.from({ length: nodes }, () => ({ ...spec, command: this.#spec().command }));
    this.#controller.submitGang(`g${++this.#sequence}`, ranks);
  }

  /** Most tasks are short enough for bundles. A long one makes its node give the rest of its bundle back. */
  #submitArray(): void {
    const { random } = this.#world;
    const { preemptible: _never, ...spec } = this.#spec();
    // Longer tasks are prefetched if their inputs are slow.
    const runMsMax = random.pick([10, 10, 300]);
    const tasks = Array.from({ length: random.integer(20, 100) }, () => ({
      ...spec,
      command: random.chance(0.03)
        ? this.#spec().command
        : commandOf({ runMs: random.integer(1, runMsMax), exitCode: 0, onTerm: 'dies' }),
    }));
    this.#controller.submitGang(`a${++this.#sequence}`, tasks);
  }

  #newId(): string {
    return makeTaskId(this.#controller.clock.wallNow(), ++this.#sequence, 0);
  }

  /** The task fits on every node, because its volume may be on any of them. */
  #volumeSpec(): TaskSpec {
    const { requirements: _anywhere, ...spec } = this.#spec();
    const volumes = { [`v${this.#world.random.integer(1, 3)}`]: '/data' };
    return { ...spec, volumes, resources: { cpus: 0.1, memory_bytes: 2 ** 26 } };
  }

  #spec(): TaskSpec {
    const { random } = this.#world;
    const onDisconnect = random.pick(['reschedule', 'exclusive', 'exclusive', 'wait'] as const);
    const mayReplace = onDisconnect !== 'wait' && random.chance(0.3);
    const priority = random.pick(['low', 'normal', 'normal', 'high', 'urgent'] as const);
    return {
      command: commandOf({
        runMs: random.chance(0.02) ? 600_000 : Math.round(random.logarithmic(5, 120_000)),
        exitCode: random.chance(0.15) ? random.integer(1, 255) : 0,
        onTerm: random.pick(['dies', 'ignores', 'exits'] as const),
      }),
      resources: {
        cpus: random.pick([0.1, 0.5, 1, 2]),
        memory_bytes: random.pick([64, 256, 1024]) * 2 ** 20,
      },
      name: random.pick(workloadNames),
      ...(random.chance(0.5) ? { allow_untrusted: true } : {}),
      ...(random.chance(0.1) ? { secrets: { token: 'TOKEN' } } : {}),
      priority,
      ...(priority !== 'urgent' && random.chance(0.5) ? { preemptible: true } : {}),
      on_disconnect: onDisconnect,
      ...(mayReplace ? { replace_after_ms: Math.round(random.logarithmic(1000, 60_000)) } : {}),
      ...(random.chance(0.2) ? { timeout_ms: Math.round(random.logarithmic(10, 60_000)) } : {}),
      ...(random.chance(0.3) ? { max_retries: random.integer(1, 3) } : {}),
      ...(random.chance(0.2) ? { retry_delay_ms: random.integer(0, 5000) } : {}),
      ...(random.chance(0.05) ? { requirements: { tags: [noTag] } } : {}),
      ...(random.chance(0.1) ? { requirements: { node: 'n0' } } : {}),
    };
  }
}
