import { isDeepStrictEqual } from 'node:util';
import type { NetworkView } from '../../cluster/discovery/api.ts';
import type { MeasuredMachine } from '../../cluster/discovery/model/descriptor.ts';
import { OwnBeacon } from '../../cluster/discovery/node/local-beacon.ts';
import type { ControllerAddress } from '../../cluster/enrolment/model/join-messages.ts';
import type { Member } from '../../cluster/gossip/model/serf/serf-types.ts';
import { AgentOperations } from '../../cluster/gossip/node/agent.ts';
import { defaultGossipPort, Gossip } from '../../cluster/gossip/node/gossip.ts';
import {
  CopiedController,
  type OwnController,
} from '../../cluster/identity/node/cloned-controller.ts';
import { controllersNow } from '../../cluster/identity/node/membership.ts';
import type { LendingChange, LendingState } from '../../cluster/lending/model/rules.ts';
import { nodeTagNames } from '../../cluster/nodes/model/node-tags.ts';
import { type Certifier, OwnCertificate } from '../../cluster/pki/node.ts';
import { defectOf, MusterError, reworded, toMusterError } from '../../lib/errors.ts';
import { version } from '../../lib/executable.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { gossipKeys, isKeyPinned } from '../../platform/config/model/config.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { BackupView, LeaveView, ShutdownView } from '../api.ts';
import type { NodeContext, NodeWorkerDeps } from './context.ts';
import type { Host } from './host.ts';
import { NodeWorker } from './worker.ts';

/** Between two looks at what gossip says of all members. */
const gossipPauseMs = 250;

interface ControllerHere extends Certifier, OwnController {
  gossipHeard(members: readonly Member[]): void;
  beaconsHeard(nodeIds: ReadonlySet<string>): void;
}

/** What of the daemon its node needs. */
interface Surroundings {
  /** The controller of the cluster, where it is on this machine. */
  controller(): ControllerHere | null;
  /** To run tasks. */
  workerDeps(): Promise<NodeWorkerDeps>;
  /** What this node shows or whom it trusts is different. */
  credentialsChanged(): void;
  backup(directory: string): Promise<BackupView>;
  /** Ends the daemon. */
  stop(): void;
}

/** What every machine of a cluster does: it gossips, is heard, keeps its certificate, and runs tasks. */
export class Node implements Host {
  readonly #context: NodeContext;
  readonly #around: Surroundings;
  readonly gossip: Gossip;
  readonly beacon: OwnBeacon;
  readonly certificate: OwnCertificate;
  readonly agent: AgentOperations;
  readonly #copy: CopiedController;
  #worker: NodeWorker | null = null;
  #hasLeft = false;

  constructor(context: NodeContext, around: Surroundings) {
    this.#context = context;
    this.#around = around;
    this.certificate = new OwnCertificate(context, {
      controller: around.controller,
      link: () => this.#worker,
      controllers: () => this.controllers(),
      changed: (isNewCertificate) => {
        around.credentialsChanged();
        this.#worker?.credentialsChanged(isNewCertificate);
      },
    });
    this.agent = new AgentOperations({
      serf: () => this.gossip.running(),
      log: context.log,
      version,
      ownTags: nodeTagNames,
      resolve: (address) => context.resolve(address, defaultGossipPort),
      stop: around.stop,
    });
    // Looks at all members, who may be thousands, and a member that lies can make up news without end.
    const weigh = calmly(context.clock, gossipPauseMs, () => {
      around.controller()?.gossipHeard(this.gossip.members());
      this.#worker?.gossipChanged();
    });
    this.gossip = new Gossip(context, {
      changed: (change, member) => {
        this.agent.handlers.memberChanged(change, member);
        weigh();
      },
      heard: this.agent.handlers,
      hears: (nodeId) => this.beacon.hears(nodeId),
      alsoAt: () => this.beacon.gossipAddresses(),
      keysChanged: (keys) => void this.#keepKeys(keys),
    });
    this.#copy = new CopiedController(context, {
      controller: around.controller,
      own: () =>
        context.membership().controllers.find((each) => each.node_id === context.identity.nodeId),
      stop: around.stop,
    });
    this.beacon = new OwnBeacon(context, {
      members: () => {
        const { name: own } = context.membership().node;
        const others = this.gossip.members().filter(({ name }) => name !== own);
        return others.map(({ address }) => address);
      },
      measured: () => this.measured(),
      heard: (nodeIds) => around.controller()?.beaconsHeard(nodeIds),
      heardOwn: (door) => void this.#copy.heard(door),
    });
  }

  async start(): Promise<void> {
    await this.gossip.start();
    await this.beacon.start();
    await this.#copy.settle();
    if (!this.#context.membership().node.roles.includes('worker')) return;
    this.#worker = new NodeWorker(this.#context, await this.#around.workerDeps(), {
      whereIs: (nodeId) => this.#whereIs(nodeId),
      linkOpened: () => this.gossip.seek(),
      factsTold: (facts) => {
        const { log } = this.#context;
        void this.#takeFacts(facts).catch((error: unknown) => log.error(...defectOf(error)));
      },
    });
    await this.#worker.start();
  }

  /** Lets go of the attempts, which keep running. */
  async stopWorker(): Promise<void> {
    await this.#worker?.stop();
  }

  /** Where the controllers of the cluster may be now, the likeliest first. */
  controllers(): readonly ControllerAddress[] {
    return controllersNow(this.#context.membership().controllers, (id) => this.#whereIs(id));
  }

  /** Gossip first: it looks whether the node is there. A beacon comes also when gossip has lost it. */
  #whereIs(nodeId: string): ControllerAddress | undefined {
    return this.gossip.whereIs(nodeId) ?? this.beacon.whereIs(nodeId);
  }

  /** Who is heard on the local networks. */
  network(): NetworkView {
    const heard = this.beacon.view();
    return {
      ...heard,
      duplicate_address: heard.duplicate_address ?? this.#worker?.otherDaemonAt ?? null,
    };
  }

  /** This machine as it was measured last; null: nobody has measured it. */
  measured(): MeasuredMachine | null {
    return this.#worker?.measured() ?? null;
  }

  /** What its owner has to know of how tasks run here; null: nothing. */
  get exposure(): string | null {
    return this.#worker?.exposure ?? null;
  }

  /** It is no member any more: what made it one is to go. */
  get hasLeft(): boolean {
    return this.#hasLeft;
  }

  /** What a controller tells of the cluster: a node that was away learns of it with its next link. */
  async #takeFacts({ node_name: name, ...facts }: DataOf<'cluster_info'>): Promise<void> {
    if (name !== undefined) await this.#takeName(name);
    await this.#takeRemoved(facts.removed_nodes);
    if (this.#around.controller()) return;
    // Which CAs count is another matter: first there must be a certificate that does.
    const { ca_pem, former_cas, ...others } = { other_gossip_keys: [], ...facts };
    const { config, membership, changeMembership } = this.#context;
    await changeMembership((current) => ({ ...current, ...others }));
    this.gossip.useKeys(gossipKeys(config, membership()));
    await this.certificate.follow({
      ...(ca_pem !== undefined && { ca_pem }),
      ...(former_cas !== undefined && { former_cas }),
    });
  }

  /** Its own doors refuse them from now on, and end what is open. */
  async #takeRemoved(ids: readonly string[] | undefined): Promise<void> {
    const { membership, changeMembership } = this.#context;
    if (ids === undefined || isDeepStrictEqual(ids, membership().removed_nodes ?? [])) return;
    await changeMembership((current) => ({ ...current, removed_nodes: [...ids] }));
    this.#worker?.credentialsChanged(false);
  }

  async #takeName(name: string): Promise<void> {
    const { membership, changeMembership, log } = this.#context;
    const { name: former } = membership().node;
    if (name === former) return;
    await changeMembership((current) => ({ ...current, node: { ...current.node, name } }));
    log.info('this node is called something else now', { name, former });
    this.gossip.renamed();
    await this.certificate.renamed();
  }

  /** Encrypts gossip with the first of these keys, understands all of them, and keeps them. */
  async useKeys(keys: readonly string[]): Promise<void> {
    await this.#keepKeys(keys);
    this.gossip.useKeys(keys);
  }

  /** For the next start. Never rejects. */
  async #keepKeys([key = '', ...others]: readonly string[]): Promise<void> {
    if (isKeyPinned(this.#context.config)) return;
    const keys = { gossip_key: key, other_gossip_keys: others };
    await this.#context.changeMembership((current) => ({ ...current, ...keys }));
  }

  backup(directory: string): Promise<BackupView> {
    return this.#around.backup(directory);
  }

  lending(): LendingState {
    return this.#lender().lending;
  }

  changeLending(change: LendingChange): Promise<LendingState> {
    return this.#lender().changeLending(change);
  }

  #lender(): NodeWorker {
    if (this.#worker) return this.#worker;
    throw new MusterError('CONFLICT', 'this machine is not lent: it runs no tasks', {
      details: `its roles are ${this.#context.membership().node.roles.join(', ')}`,
    });
  }

  async shutdown({ killTasks }: { readonly killTasks: boolean }): Promise<ShutdownView> {
    if (killTasks) await this.#worker?.endAll();
    const left = this.#worker?.activeCount ?? 0;
    const exclusive = this.#worker?.exclusiveCount ?? 0;
    // After this turn, so that the answer is on its way; the door waits for it.
    setImmediate(() => this.#around.stop());
    return { tasks_left_running: left, exclusive_tasks: exclusive };
  }

  async leave({ force }: { readonly force: boolean }): Promise<LeaveView> {
    const { name: cluster } = this.#context.membership().cluster;
    if (this.#around.controller()) {
      throw new MusterError('CONFLICT', 'a controller cannot leave its cluster', {
        details: 'it keeps the state of the cluster, which would be gone',
        suggestion:
          'to give the cluster up, stop the node (muster down) and delete its MUSTER_HOME',
      });
    }
    const running = this.#worker?.activeCount ?? 0;
    if (running > 0 && !force) {
      throw new MusterError('CONFLICT', 'tasks run on this node', {
        details: `${running} of them`,
        suggestion:
          'let them end (muster nodes drain NAME), or leave with --force: they are ended here and start elsewhere',
      });
    }
    const isRemoved = await this.#endMembership(force);
    this.#hasLeft = true;
    await this.#worker?.endAll();
    setImmediate(() => this.#around.stop());
    return { cluster, is_removed: isRemoved, tasks_ended: running };
  }

  /** Has the controller do it; false: none could be told, and that is to be no hindrance. */
  async #endMembership(force: boolean): Promise<boolean> {
    try {
      if (!this.#worker) throw new MusterError('UNAVAILABLE', 'this node has no link');
      await this.#worker.leave();
      return true;
    } catch (error) {
      if (force) return false;
      throw reworded(error, {
        suggestion:
          'leave all the same with --force, and remove this node there: muster nodes remove',
      });
    }
  }
}

/**
 * Gives a function that does the work at once. What is asked for within the pause that follows is done at its
 * end, once for all: so nobody who asks without end keeps this node busy.
 */
export function calmly(clock: Clock, pauseMs: number, work: () => void): () => void {
  let isPausing = false;
  let isDue = false;
  const begin = () => {
    isPausing = true;
    isDue = false;
    clock.after(pauseMs, () => {
      isPausing = false;
      if (isDue) begin();
    });
    work();
  };
  return () => {
    if (isPausing) isDue = true;
    else begin();
  };
}

/** All parts of a node have stopped by then. Who stops it is told of a failure after 10 s and more. */
const allMs = 5000;
/** A part that comes when the time is over gets this long all the same: the store has something to close. */
const oneMs = 250;

/**
 * Stops parts one after the other. What fails or hangs keeps none of the others from being stopped: a door
 * must not hold a node that strangers can reach, nor what is lost without a store that is closed.
 */
export async function letGo(
  parts: Readonly<Record<string, () => Promise<unknown> | undefined>>,
  { clock, log }: { readonly clock: Clock; readonly log: Log },
): Promise<void> {
  const untilMs = clock.now() + allMs;
  for (const [part, stop] of Object.entries(parts)) {
    const late = Promise.withResolvers<'late'>();
    const cancel = clock.after(Math.max(oneMs, untilMs - clock.now()), () => late.resolve('late'));
    try {
      const stopped = (async () => void (await stop()))();
      if ((await Promise.race([stopped, late.promise])) === 'late') {
        log.warn('a part of the node did not stop in time', { part });
        stopped.catch(() => {});
      }
    } catch (error) {
      log.error('a part of the node failed to stop', {
        part,
        problem: toMusterError(error).message,
      });
    }
    cancel();
  }
}
