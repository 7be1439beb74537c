/** Services in the simulation: random changes by users, and the invariants of replicas and routes. */
import { isDeepStrictEqual } from 'node:util';
import { type ServiceRecord, withNewVersion } from '../../src/apps/services/model/service.ts';
import { serviceRecord } from '../../src/apps/services/testing.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { admitted } from '../../src/domain/testing.ts';
import { hasLostVolume, needsTrust, volumeNamesOf, workloadNames } from './constraints.ts';
import type { Controller } from './controller.ts';
import type { Machine } from './machine.ts';
import { routedReplicas } from './oracle.ts';
import { behaviourOf, commandOf, listenMs, type Process } from './process.ts';
import type { SimStore } from './store.ts';
import type { World } from './world.ts';

/** A working replica outlives the simulation. A broken one exits before it listens. */
const workingMs = 1e10;
const brokenMs = listenMs / 2;
/** Time allowed for convergence. The age of a replica is in wall-clock time, which may have jumped by 4 h. */
const convergeMsMax = 5 * 3_600_000;
const pollMs = 5000;
/** On a slower network, late heartbeats can make a replica unavailable without any other fault. */
const reliableDelayMsMax = 500;

/** Simulates users who deploy, update, scale and remove services. */
export class ServiceWorkload {
  readonly #world: World;
  readonly #controller: Controller;
  readonly #store: SimStore;
  #hasEnded = false;
  #sequence = 0;

  constructor(world: World, controller: Controller, store: SimStore) {
    this.#world = world;
    this.#controller = controller;
    this.#store = store;
  }

  start(gapMs = this.#world.random.logarithmic(2000, 60_000)): void {
    this.#world.after(this.#world.random.exponential(gapMs), () => {
      if (this.#hasEnded) return;
      this.#act();
      this.start(gapMs);
    });
  }

  end(): void {
    this.#hasEnded = true;
  }

  #act(): void {
    const { random } = this.#world;
    const name = random.pick(workloadNames);
    const service = this.#controller.services?.find(name);
    if (!service) this.#controller.saveService(this.#newService(name));
    else if (random.chance(0.1)) this.#controller.removeService(service);
    else if (service.isEach || random.chance(0.5)) this.#update(service, random.chance(0.3));
    else this.#controller.saveService({ ...service, replicas: random.integer(0, 4) });
  }

  #newService(name: string): ServiceRecord {
    const { random } = this.#world;
    const id = `s${++this.#sequence}`;
    const kind = random.pick(['stateless', 'stateless', 'stateful', 'each'] as const);
    const spec: TaskSpec = {
      name,
      lifetime: 'service',
      ...this.#newVersion(false),
      ports: { http: {} },
      // All replicas together leave room for a task with a volume on the smallest node.
      resources: { cpus: 0.02, memory_bytes: 2 ** 24 },
      ...(kind === 'stateful' && { volumes: { [id]: '/data' } }),
      ...(random.chance(0.2) && { on_disconnect: 'exclusive' }),
      ...(random.chance(0.5) && { allow_untrusted: true }),
    };
    const isEach = kind === 'each';
    const replicas = isEach ? 1 : random.integer(1, 4);
    return serviceRecord({ id, name, spec, replicas, isEach, isProven: false });
  }

  /** `VERSION` identifies the version of a process independently of the generation. */
  #newVersion(isBroken: boolean): Pick<TaskSpec, 'command' | 'env'> {
    const onTerm = this.#world.random.pick(['dies', 'ignores', 'exits'] as const);
    return {
      command: commandOf({ runMs: isBroken ? brokenMs : workingMs, exitCode: 1, onTerm }),
      env: { VERSION: String(++this.#sequence) },
    };
  }

  #update(service: ServiceRecord, isBroken: boolean): void {
    const spec = admitted({ ...service.spec, ...this.#newVersion(isBroken) });
    this.#controller.saveService(withNewVersion(service, spec, null));
  }

  /**
   * Checks that the services converge, and that a rolling update without faults keeps all replicas available.
   * Then removes the services. Call it after all faults and all other tasks have ended.
   * @param machines The machines that are enrolled and are not lost permanently.
   * @param delayMs The upper bound of the mean network delay, which remains after the faults have ended.
   */
  finish(machines: readonly Machine[], goneNodeId: string | null, delayMs: number): void {
    const world = this.#world;
    const checked = () =>
      this.#store.services().filter((one) => this.#canConverge(one, goneNodeId));
    const converge = (checkStep = () => {}) => {
      const deadlineMs = world.nowMs + convergeMsMax;
      for (;;) {
        world.runUntil(world.nowMs + pollMs, () => {
          checkStep();
          return false;
        });
        const [problem] = checked().flatMap((one) => this.#divergenceOf(one, machines) ?? []);
        if (problem === undefined) return;
        if (world.nowMs < deadlineMs) continue;
        for (const { id, spec, group, state, nodeId, reason } of this.#store.activeTasks()) {
          const replica = `${id} of version ${group?.generation} ${volumeNamesOf(spec).join()}`;
          world.note(spec.name ?? '', `${replica} is ${state} on ${nodeId}: ${reason}`);
        }
        world.fail(problem);
      }
    };
    converge();
    const rolling = checked().filter(
      ({ isEach, spec }) => !isEach && !spec.volumes && delayMs <= reliableDelayMsMax,
    );
    for (const service of checked()) this.#update(service, false);
    converge(() => {
      for (const { name, replicas } of rolling) {
        const count = this.#routedKeys(name).length;
        if (count < replicas)
          world.fail(`an update leaves ${name} with ${count} of ${replicas} replicas`);
      }
    });
    for (const service of this.#store.services()) this.#controller.removeService(service);
  }

  /** False if a volume is lost, or if the version is broken and there is none to roll back to. */
  #canConverge({ spec, replicas, earlier }: ServiceRecord, goneNodeId: string | null): boolean {
    const volumes = volumeNamesOf(spec).flatMap((name) =>
      Array.from({ length: replicas }, (_, at) => (at === 0 ? name : `${name}.${at + 1}`)),
    );
    const isBroken = behaviourOf(spec.command).runMs === brokenMs;
    return !hasLostVolume(this.#store, volumes, goneNodeId) && !(isBroken && earlier.length === 0);
  }

  /** Describes how the true processes and the routes differ from the stored service, or returns null. */
  #divergenceOf(service: ServiceRecord, machines: readonly Machine[]): string | null {
    const { name, spec, isEach } = service;
    const { nodes, tasks } = this.#store;
    const isReplica = ({ assignment }: Process) =>
      tasks.get(assignment.taskId)?.spec.name === name && assignment.spec.lifetime === 'service';
    const running = machines.flatMap(({ processes }) => [...processes].filter(isReplica));
    const eligible = machines.filter(({ id }) => !nodes.get(id)?.isUntrusted || !needsTrust(spec));
    const wanted = isEach ? eligible.length : service.replicas;
    if (running.length !== wanted) return `${name} runs ${running.length} of ${wanted} replicas`;
    if (isEach && new Set(running.map(({ machine }) => machine)).size < wanted)
      return `${name} runs two replicas on one node`;
    const outdated = running.find(
      ({ assignment }) => !isDeepStrictEqual(tasks.get(assignment.taskId)?.spec.env, spec.env),
    );
    if (outdated) return `${outdated.key} is not the current version of ${name}`;
    const [routed, keys] = [this.#routedKeys(name), running.map(({ key }) => key)].map((all) =>
      all.toSorted().join(),
    );
    return routed === keys ? null : `${name} is routed to [${routed}], but runs [${keys}]`;
  }

  #routedKeys(service: string): readonly string[] {
    const replicas = routedReplicas(this.#controller.services?.routes ?? { services: [] });
    return replicas.flatMap(({ name, key }) => (name === service ? key : []));
  }
}
