/** The production dispatcher, with every input passed to the mirror and every batch to the referee. */

import type { ServiceRecord } from '../../src/apps/services/model/service.ts';
import type { OwnerOf } from '../../src/core/scheduler/active-task.ts';
import { Dispatcher, type DispatcherInput } from '../../src/core/scheduler/dispatcher.ts';
import type { Batch, ImmediateEvent } from '../../src/core/scheduler/outbox.ts';
import type { VolumeLocations } from '../../src/core/scheduler/placement/volume-locations.ts';
import { defaultTiming, type Moment } from '../../src/domain/tasks/timing.ts';
import { Mirror } from './mirror.ts';
import type { Oracle } from './oracle.ts';
import { Referee } from './referee.ts';
import { ReplicaReferee } from './replica-referee.ts';
import type { World } from './world.ts';

export class RefereedDispatcher extends Dispatcher {
  readonly #world: World;
  readonly #mirror: Mirror;
  readonly #referee: Referee;
  readonly #replicaReferee: ReplicaReferee;

  constructor(
    world: World,
    oracle: Oracle,
    services: () => readonly ServiceRecord[],
    timing = defaultTiming,
    volumes?: VolumeLocations,
    ownerOf?: OwnerOf,
    ownNodeId: string | null = null,
  ) {
    super(timing, volumes, ownerOf, ownNodeId);
    this.#world = world;
    this.#mirror = new Mirror(timing, ownNodeId);
    this.#referee = new Referee(world, oracle, timing, this, this.#mirror);
    this.#replicaReferee = new ReplicaReferee(world, this.view, services);
  }

  override restore(...args: Parameters<Dispatcher['restore']>): readonly ImmediateEvent[] {
    const [{ nowMs }, nodes, tasks] = args;
    for (const { id, draining } of nodes) this.#mirror.add(id, draining, nowMs);
    for (const { nodeId } of tasks) {
      if (nodeId === null || this.#mirror.observations.has(nodeId)) continue;
      this.#mirror.add(nodeId, true, nowMs);
      this.#mirror.after(nowMs, { type: 'remove', nodeId });
    }
    return super.restore(...args);
  }

  override handle(at: Moment, input: DispatcherInput): readonly ImmediateEvent[] {
    if (input.type === 'orphan_checked' && !input.hasTaskEnded)
      this.#world.fail(`${input.ref.task_id} is an orphan, but no backup was restored`);
    // Time spent in a controller stall does not count against the nodes.
    if (input.type !== 'stalled') this.#mirror.before(at.nowMs);
    const events = super.handle(at, input);
    this.#mirror.after(at.nowMs, input);
    return events;
  }

  override drain(at: Moment): Batch {
    const isTickOverdue = (this.wakeAt() ?? Number.POSITIVE_INFINITY) <= at.nowMs;
    const batch = super.drain(at);
    this.#referee.drained(at.nowMs, batch, isTickOverdue);
    this.#replicaReferee.drained(batch);
    return batch;
  }
}
