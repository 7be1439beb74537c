/** Schedules random faults in the simulation. */
import type { GossipVerdict } from '../../src/domain/nodes/liveness.ts';
import { policies } from './constraints.ts';
import type { Controller } from './controller.ts';
import { type Faults, noFaults } from './faults.ts';
import { type Machine, type SimEnvironment } from './machine.ts';
import type { SimNode, SimStore } from './store.ts';
import type { World } from './world.ts';

const verdicts = ['unknown', 'alive', 'failed', 'unsure', 'left'] as const;
/** Maximum number of nodes in a run. */
const nodesMax = 8;

/** Injects the faults configured in `Faults`, and reverts them at the end of the run. */
export class Chaos {
  readonly machines: Machine[] = [];
  /** The machine that is lost permanently, if any. */
  gone: Machine | null = null;
  readonly #world: World;
  readonly #environment: SimEnvironment;
  readonly #controller: Controller;
  readonly #store: SimStore;
  readonly #newMachine: (index: number) => Machine;
  /** Callbacks that revert the active faults. */
  readonly #undo = new Set<() => void>();
  /** The record with which each machine is admitted. */
  readonly #admitted = new Map<Machine, SimNode>();
  #hasEnded = false;
  readonly #verdicts = new Map<string, GossipVerdict>();

  constructor(deps: {
    environment: SimEnvironment & { readonly controller: Controller };
    store: SimStore;
    newMachine: (index: number) => Machine;
  }) {
    this.#environment = deps.environment;
    this.#world = deps.environment.world;
    this.#controller = deps.environment.controller;
    this.#store = deps.store;
    this.#newMachine = deps.newMachine;
  }

  join(): void {
    const index = this.machines.length;
    const machine = this.#newMachine(index);
    this.machines.push(machine);
    const { random } = this.#world;
    const node = {
      id: machine.id,
      name: machine.id,
      draining: false,
      isUntrusted: index > 0 && random.chance(this.#environment.faults.untrusted),
      labels: { zone: random.pick(['a', 'b']) },
    };
    this.#admitted.set(machine, node);
    this.#controller.admit(node);
    machine.startDaemon();
  }

  start(): void {
    const { faults } = this.#environment;
    this.#every(faults.daemonCrashMs, () => this.#terminateDaemon('crash'));
    this.#every(faults.daemonStopMs, () => this.#terminateDaemon('stop'));
    this.#every(faults.daemonStallMs, () => this.#stallDaemon());
    this.#every(faults.runnerKillMs, () => this.#killRunner());
    this.#every(faults.machineCrashMs, () => this.#crashMachine());
    this.#every(faults.machineSleepMs, () => this.#sleep());
    this.#every(faults.linkCutMs, () => this.#machine().daemon?.link?.cut());
    this.#every(faults.partitionMs, () => this.#partition());
    this.#every(faults.slownessMs, () => this.#slowDown());
    this.#every(faults.controllerCrashMs, () => this.#crashController());
    this.#every(faults.controllerStallMs, () => this.#stallController());
    this.#every(faults.diskFullMs, () => this.#fillDisk());
    this.#every(faults.wallJumpMs, () => this.#jumpWallClock());
    this.#every(faults.drainMs, () => this.#drain());
    this.#every(faults.removeMs, () => this.#remove());
    this.#every(faults.policyMs, () =>
      this.#controller.setPolicy(this.#world.random.pick([null, ...policies])),
    );
    this.#every(faults.distrustMs, () => this.#distrust());
    this.#every(faults.gossipMs, () => this.#gossip());
    this.#every(faults.joinMs, () => {
      if (this.machines.length < nodesMax && this.#controller.isUp) this.join();
    });
  }

  /** Stops injecting faults and reverts all active ones, except for a permanently lost machine. */
  end(): void {
    this.#hasEnded = true;
    const { permanentLoss } = this.#environment.faults;
    const last = this.machines.at(-1);
    if (last && this.machines.length > 1 && this.#world.random.chance(permanentLoss)) {
      this.gone = last;
    }
    this.#environment.faults = noFaults;
    this.#controller.faults = noFaults;
    for (const undo of this.#undo) undo();
    this.#controller.start();
    this.#controller.gossip(new Map());
    this.#controller.setPolicy(null);
    this.gone?.crash();
    for (const machine of this.machines) {
      if (machine === this.gone) continue;
      Object.assign(machine.uplink, { stalledUntilMs: 0, extraMs: 0 });
      Object.assign(machine.downlink, { stalledUntilMs: 0, extraMs: 0 });
      machine.boot();
      machine.startDaemon();
      this.#controller.drain(machine.id, false);
    }
  }

  #gossip(): void {
    const { random } = this.#world;
    this.#verdicts.set(this.#machine().id, random.pick(verdicts));
    this.#controller.gossip(new Map(this.#verdicts));
  }

  #every(meanMs: keyof Faults extends never ? never : number, inject: () => void): void {
    if (!Number.isFinite(meanMs)) return;
    this.#world.after(this.#world.random.exponential(meanMs), () => {
      if (this.#hasEnded) return;
      inject();
      this.#every(meanMs, inject);
    });
  }

  #machine(): Machine {
    return this.#world.random.pick(this.machines);
  }

  /** Calls `undo` after the delay, or in `end` if that comes first. */
  #undoAfter(delayMs: number, undo: () => void): void {
    const once = () => {
      if (this.#undo.delete(once)) undo();
    };
    this.#undo.add(once);
    this.#world.after(delayMs, once);
  }

  #pauseMs(): number {
    return this.#world.random.logarithmic(100, 400_000);
  }

  #terminateDaemon(how: 'crash' | 'stop'): void {
    const machine = this.#machine();
    if (machine.isAsleep || !machine.daemon) return;
    if (how === 'crash') machine.crashDaemon();
    else machine.stopDaemon();
    machine.kernel.after(this.#pauseMs() / 4, () => machine.startDaemon());
  }

  #stallDaemon(): void {
    const { daemon } = this.#machine();
    if (!daemon) return;
    this.#world.note(daemon.machine.id, 'daemon stalls');
    daemon.pause();
    this.#undoAfter(this.#pauseMs(), () => daemon.resume(0));
  }

  #killRunner(): void {
    const machine = this.#machine();
    if (machine.isAsleep) return;
    const processes = [...machine.processes].filter(({ isAlive }) => isAlive);
    if (processes.length > 0) this.#world.random.pick(processes).vanish();
  }

  #crashMachine(): void {
    const machine = this.#machine();
    if (machine.isAsleep) return;
    machine.crash();
    this.#undoAfter(this.#pauseMs(), () => machine.boot());
  }

  #sleep(): void {
    const machine = this.#machine();
    if (machine.isAsleep || !machine.isOn) return;
    this.#undoAfter(this.#pauseMs(), machine.sleep());
  }

  #partition(): void {
    const machine = this.#machine();
    const untilMs = this.#world.nowMs + this.#pauseMs();
    const which = this.#world.random.integer(1, 3);
    this.#world.note(machine.id, `partition ${['', 'up', 'down', 'both'][which]}`);
    if (which & 1) machine.uplink.stalledUntilMs = untilMs;
    if (which & 2) machine.downlink.stalledUntilMs = untilMs;
  }

  #slowDown(): void {
    const { random } = this.#world;
    const machine = this.#machine();
    const extraMs = random.integer(5000, 28_000);
    const which = random.integer(1, 3);
    this.#world.note(machine.id, `slow ${['', 'up', 'down', 'both'][which]} by ${extraMs} ms`);
    if (which & 1) machine.uplink.extraMs = extraMs;
    if (which & 2) machine.downlink.extraMs = extraMs;
    this.#undoAfter(this.#pauseMs(), () => {
      machine.uplink.extraMs = 0;
      machine.downlink.extraMs = 0;
    });
  }

  #crashController(): void {
    this.#controller.crash();
    this.#undoAfter(this.#pauseMs() / 4, () => this.#controller.start());
  }

  #stallController(): void {
    const { host } = this.#controller;
    if (!host) return;
    this.#world.note('controller', 'stalls');
    host.pause();
    this.#undoAfter(this.#pauseMs() / 4, () => host.resume(0));
  }

  #fillDisk(): void {
    this.#world.note('controller', 'disk is full');
    this.#controller.isDiskFull = true;
    this.#undoAfter(this.#pauseMs(), () => {
      this.#world.note('controller', 'disk has free space');
      this.#controller.isDiskFull = false;
    });
  }

  #jumpWallClock(): void {
    const { random } = this.#world;
    const clock = random.chance(0.5) ? this.#controller.clock : this.#machine().clock;
    clock.wallErrorMs = random.integer(-7_200_000, 7_200_000);
  }

  #drain(): void {
    const { id } = this.#machine();
    const node = this.#store.nodes.get(id);
    if (node && this.#controller.isUp) this.#controller.drain(id, !node.draining);
  }

  #distrust(): void {
    const machine = this.#machine();
    const { id } = machine;
    if (machine === this.machines[0] || this.#store.nodes.get(id)?.isUntrusted !== false) return;
    this.#controller.setTrust(id, false);
    this.#undoAfter(this.#pauseMs(), () => this.#controller.setTrust(id, true));
  }

  /** Removes a random node, or readmits it if it was removed. The first node is never removed. */
  #remove(): void {
    const { random } = this.#world;
    const machine = this.#machine();
    const node = this.#admitted.get(machine);
    if (!node || machine === this.machines[0] || !this.#controller.isUp) return;
    if (this.#store.nodes.has(machine.id)) this.#controller.remove(machine.id);
    else this.#controller.admit(node);
    if (random.chance(0.2)) this.#crashController();
  }
}
