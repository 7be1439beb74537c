import type { Services } from '../../services/controller/services.ts';
import { usesLink, usesSecret, usesVolume } from '../../services/model/service.ts';
import type { Groups } from '../arrays/controller/arrays.ts';
import type { TaskSpec } from '../model/spec.ts';
import type { Schedules } from '../schedules/controller.ts';
import type { DispatcherView } from './queue.ts';

/** Users of a name that are told. */
export const usersToldMax = 10;

/** What starts tasks by itself. */
export interface Starters {
  readonly services: Pick<Services, 'all'>;
  readonly groups: Pick<Groups, 'unfinished'>;
  readonly schedules: Pick<Schedules, 'all' | 'find' | 'progressOf'>;
}

export interface SpecUsersDeps extends Starters {
  readonly tasks: Pick<DispatcherView, 'activeTasks'>;
}

/** Does it have a secret or volume of that name, or get it back when its last change fails? */
export const servicesUse = { secrets: usesSecret, volumes: usesVolume, links: usesLink } as const;

interface SpecUser {
  /** Of a service its name, of others their id. */
  readonly id: string;
  readonly owner: string;
  readonly createdAt: number;
}

/**
 * Whatever names this secret or volume: services also in what they go back to, and tasks that none of those
 * has started which are told.
 */
export function* specUsers(
  { services, groups, schedules, tasks }: SpecUsersDeps,
  kind: keyof typeof servicesUse,
  name: string,
): Generator<SpecUser> {
  const uses = (spec: TaskSpec | undefined) => Object.hasOwn(spec?.[kind] ?? {}, name);
  const told = new Set<string>();
  for (const service of services.all) {
    const { name: id, owner, createdAt } = service;
    if (!servicesUse[kind](service, name)) continue;
    told.add(service.id);
    yield { id, owner, createdAt };
  }
  for (const { id, owner, createdAt, spec } of [...groups.unfinished(), ...schedules.all]) {
    if (!uses(spec)) continue;
    told.add(id);
    yield { id, owner, createdAt };
  }
  for (const { id, owner, createdAt, spec, group, cancelReason } of tasks.activeTasks()) {
    // What a schedule has started outlives it, and may wait for long; what is being ended starts no more.
    // A link stays open until its task has ended.
    const isLive = cancelReason === null || kind === 'links';
    const isLeft = group !== null && !told.has(group.id) && isLive;
    if ((group === null || isLeft) && uses(spec)) yield { id, owner, createdAt };
  }
}

export function usersTold(users: Generator<SpecUser>): string[] {
  return [...users.take(usersToldMax).map(({ id }) => id)];
}
