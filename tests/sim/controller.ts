/** The simulated controller: the production queue, on a simulated clock, store and network. */

import { Services } from '../../src/apps/services/controller/services.ts';
import type { ServiceRecord } from '../../src/apps/services/model/service.ts';
import { Volumes } from '../../src/apps/volumes/controller.ts';
import { policyOf } from '../../src/core/policy/testing.ts';
import { ackDraft } from '../../src/core/scheduler/outbox.ts';
import { createScheduler } from '../../src/core/scheduler/testing/scheduler.ts';
import type { DispatcherView } from '../../src/core/scheduler/view.ts';
import { Checkpoints } from '../../src/core/tasks/checkpoints/controller.ts';
import type { GossipVerdict } from '../../src/domain/nodes/liveness.ts';
import type { NodeRecord } from '../../src/domain/nodes/node-record.ts';
import type { TaskRecord } from '../../src/domain/tasks/records.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import type { Timing } from '../../src/domain/tasks/timing.ts';
import { admitted } from '../../src/domain/testing.ts';
import { MusterError } from '../../src/lib/errors.ts';
import type { Clock as ClockPort } from '../../src/lib/ports/clock.ts';
import type { LinkSession } from '../../src/platform/link/controller/links.ts';
import type { LinkMessage } from '../../src/platform/link/model/messages.ts';
import { commitWith } from '../../src/platform/store/controller/collection.ts';
import { checkpointUploads } from './checkpoints.ts';
import type { SimPolicy } from './constraints.ts';
import type { Faults } from './faults.ts';
import { GangSubmitter } from './gangs.ts';
import { Clock, Host } from './host.ts';
import type { Receiver } from './link.ts';
import type { Machine } from './machine.ts';
import type { Oracle } from './oracle.ts';
import { RefereedDispatcher } from './refereed-dispatcher.ts';
import { Session } from './session.ts';
import type { SimNode, SimStore } from './store.ts';
import { StoreConnection } from './store-connection.ts';
import type { World } from './world.ts';

/** Maximum delay after which a message from an old session is replayed. */
const replayMsMax = 60_000;

/** In-memory state of one controller process. A crash discards all of it. */
interface ControllerProcess extends ReturnType<typeof createScheduler> {
  readonly host: Host;
  readonly connection: StoreConnection;
  readonly gangs: GangSubmitter;
  readonly services: Services;
  readonly checkpoints: Checkpoints;
  readonly sessions: Set<Session>;
}

/** Connects the production components as the daemon does, and takes the place of its API and link servers. */
export class Controller {
  readonly clock: Clock;
  faults: Faults;
  isDiskFull = false;
  /** The node on the controller's machine, if there is one. Set it before `start`. */
  ownNodeId: string | null = null;
  /** With several controllers: whether this one believes that it holds the leader lease. */
  holdsLease = () => true;
  /** With several controllers: whether the store would accept a commit from this one. */
  mayCommit = () => true;
  readonly #world: World;
  readonly #held = new Set<string>();
  readonly #oracle: Oracle;
  readonly #store: SimStore;
  readonly #timing: Timing;
  #process: ControllerProcess | null = null;
  #sessionCount = 0;

  constructor(deps: {
    world: World;
    oracle: Oracle;
    store: SimStore;
    timing: Timing;
    faults: Faults;
  }) {
    this.#world = deps.world;
    this.#oracle = deps.oracle;
    this.#store = deps.store;
    this.#timing = deps.timing;
    this.faults = deps.faults;
    const error = (2 * deps.world.random.float() - 1) * deps.faults.clockError;
    this.clock = new Clock(deps.world, 1 + error);
  }

  get isUp(): boolean {
    return this.#process !== null;
  }

  get dispatcher(): DispatcherView | undefined {
    return this.#process?.queue.dispatcher;
  }

  get services(): Pick<Services, 'find' | 'routes' | 'markUsed' | 'reserveRoom'> | undefined {
    return this.#process?.services;
  }

  get checkpoints(): Checkpoints | undefined {
    return this.#process?.checkpoints;
  }

  get host(): Host | undefined {
    return this.#process?.host;
  }

  start(): void {
    if (this.#process) return;
    const world = this.#world;
    world.note('controller', 'starts');
    const host = new Host(world, this.clock);
    const connection = new StoreConnection({
      world,
      host,
      oracle: this.#oracle,
      store: this.#store,
      faults: () => this.faults,
      isWritable: () => !this.isDiskFull && this.mayCommit(),
    });
    const { store } = connection;
    const clock = this.#processClock(host);
    const random = {
      uint32: () => world.random.uint32(),
      bytes: (length: number) => Uint8Array.from({ length }, () => world.random.uint32()),
    };
    const gangs = new GangSubmitter();
    const volumes = new Volumes(
      store,
      clock,
      (owner) => owner,
      () => undefined,
    );
    const services: Services = new Services({
      store,
      clock,
      random,
      wake: () => scheduler.queue.wake(),
      addressOf: (nodeId) => scheduler.nodeDirectory.addressOf(nodeId),
      mayCreateVolumes: () => true,
      replicaRule: ({ name }) => (this.#held.has(name) ? 'held' : undefined),
      publishRoutes: () => this.#oracle.publishes(services.routes ?? { services: [] }),
    });
    const scheduler = createScheduler({
      store,
      clock,
      random,
      timing: this.#timing,
      reconcilers: [services, gangs],
      volumes,
      ...(this.ownNodeId !== null && { ownNodeId: this.ownNodeId }),
      defer: (run) => host.after(0, run),
      createDispatcher: (...args) =>
        new RefereedDispatcher(world, this.#oracle, () => services.all, ...args),
      failed: (error) => world.abort(error),
    });
    const checkpoints = new Checkpoints({
      store,
      clock,
      dispatcher: scheduler.queue.dispatcher,
      uploads: checkpointUploads,
      releaseFiles: () => {},
    });
    const sessions = new Set<Session>();
    this.#process = { ...scheduler, host, connection, gangs, services, checkpoints, sessions };
    this.#activatePolicy();
    world.spawn(
      Promise.all([volumes.start(), services.start(), checkpoints.start()]).then(scheduler.start),
    );
    world.settle();
  }

  /** Returns the clock of a new process, whose monotonic time starts at 0. */
  #processClock(host: Host): ClockPort {
    const startMs = this.clock.now();
    let overdueCount = 0;
    return {
      now: () => this.clock.now() - startMs,
      wallNow: () => this.clock.wallNow(),
      after: (delayMs, run) => {
        overdueCount = delayMs <= 0 ? overdueCount + 1 : 0;
        if (overdueCount > 100) this.#world.fail('the commit loop never becomes idle');
        const timer = host.after(delayMs, run);
        return () => Object.assign(timer, { cancelled: true });
      },
    };
  }

  /** Kills the controller. Uncommitted state is lost, and a commit in progress may or may not persist. */
  crash(): void {
    const process = this.#process;
    if (!process) return;
    this.#world.note('controller', 'crashes');
    process.host.kill();
    for (const session of process.sessions) {
      if (this.#world.random.chance(0.3)) session.cut();
      else session.closeByController();
    }
    process.connection.crash();
    this.#process = null;
  }

  /** Accepts a connection from a daemon. Returns null if the controller is down or the node is unknown. */
  accept(machine: Machine, worker: Receiver): Session | null {
    const process = this.#process;
    if (!process || !this.#store.nodes.has(machine.id)) return null;
    const link: LinkSession = {
      id: ++this.#sessionCount,
      address: machine.id,
      send: (draft) => {
        this.#oracle.sends(machine.id, draft);
        if (!this.holdsLease()) link.close();
        else if (process.links.maySend(machine.id, draft.message_type)) session.toWorker(draft);
      },
      close: () => session.closeByController(),
    };
    const controller: Receiver = {
      host: process.host,
      message: (message) => this.#receive(process, machine.id, link, message),
      closed: () => {
        link.close();
        process.sessions.delete(session);
        process.nodeDirectory.disconnect(machine.id, link.id);
      },
    };
    const session = new Session(link.id, machine, { controller, worker });
    process.sessions.add(session);
    return session;
  }

  #receive(
    { host, links, nodeDirectory }: ControllerProcess,
    nodeId: string,
    link: LinkSession,
    message: LinkMessage,
  ): void {
    if (message.message_type === 'register') {
      if (!nodeDirectory.register(nodeId, link, message.data)) return link.close();
      return link.send(ackDraft(message.message_id, { registered: true }));
    }
    nodeDirectory.message(nodeId, link.id, message);
    if (!this.#world.random.chance(this.faults.replay)) return;
    host.after(this.#world.random.integer(0, replayMsMax), () => {
      if (links.get(nodeId) !== link) nodeDirectory.message(nodeId, link.id, message);
    });
  }

  submit(tasks: readonly Pick<TaskRecord, 'id' | 'spec'>[]): void {
    const ids = tasks.map(({ id }) => id);
    const specs = tasks.map(({ spec }) => admitted(spec));
    this.#request(
      ({ queue }) => queue.submit('local', specs, { ids }),
      () => this.#oracle.submissionAcknowledged(ids),
      () => this.#oracle.submissionRejected(ids),
    );
  }

  /** Submits a multi-node job with one spec for each rank. */
  submitGang(id: string, specs: readonly TaskSpec[]): void {
    const ids = this.#process?.gangs.add(id, specs) ?? [];
    this.#request(
      ({ queue }) => queue.flush(),
      () => this.#oracle.submissionAcknowledged(ids),
      () => this.#oracle.submissionRejected(ids),
    );
  }

  cancel(taskId: string): void {
    this.#oracle.cancelRequested(taskId);
    this.#request(
      ({ queue }) => queue.cancel(taskId, 'by a client'),
      () => this.#oracle.cancelAcknowledged(taskId),
    );
  }

  saveService(service: ServiceRecord): void {
    const { name, generation, replicas } = service;
    this.#world.note('controller', `saves ${name}: version ${generation}, ${replicas} replicas`);
    this.#request(({ services }) => services.save(service, commitWith()));
  }

  /** Keeps a service from starting replicas, as a backup or a restore does, or lets it start them again. */
  holdService(name: string, isHeld: boolean): void {
    if (isHeld) this.#held.add(name);
    else this.#held.delete(name);
    this.#process?.services.replan();
  }

  removeService(service: ServiceRecord): void {
    this.#world.note('controller', `removes ${service.name}`);
    this.#request(({ services }) => services.remove(service, commitWith()));
  }

  /** Runs an API request. If the controller is down or crashes first, neither callback is called. */
  #request(
    run: (process: ControllerProcess) => Promise<unknown>,
    acknowledged = () => {},
    rejected = () => {},
  ): void {
    if (!this.#process) return;
    const response = run(this.#process).then(acknowledged, (error: unknown) => {
      if (!(error instanceof MusterError) || error.code === 'INTERNAL') throw error;
      rejected();
    });
    this.#world.spawn(response);
  }

  setPolicy(policy: SimPolicy | null): void {
    this.#world.note(
      'controller',
      `sets the policy ${policy?.source.split('\n').at(-2) ?? 'none'}`,
    );
    this.#store.policy = policy;
    this.#activatePolicy();
  }

  #activatePolicy(): void {
    const { policy } = this.#store;
    this.#process?.queue.setPolicy(policy && policyOf(policy.source));
  }

  drain(nodeId: string, enabled: boolean): void {
    const record = this.#store.nodes.get(nodeId);
    if (!record) return;
    this.#world.note('controller', `${enabled ? 'drains' : 'undrains'} ${nodeId}`);
    this.#updateNode({ ...record, draining: enabled });
  }

  setTrust(nodeId: string, isTrusted: boolean): void {
    const record = this.#store.nodes.get(nodeId);
    if (!record) return;
    this.#world.note('controller', `${isTrusted ? 'trusts' : 'distrusts'} ${nodeId}`);
    if (!isTrusted) this.#oracle.distrusted(nodeId);
    this.#updateNode({ ...record, isUntrusted: !isTrusted });
  }

  admit(node: SimNode): void {
    this.#world.note('controller', `admits ${node.id}`);
    this.#updateNode({
      ...node,
      state: 'active',
      roles: ['worker'],
      identityPublicKey: '',
      certificateSerial: '',
      certificateNotAfter: 0,
      addresses: [],
      joinedAt: 0,
      removedAt: null,
    });
  }

  remove(nodeId: string): void {
    const record = this.#store.nodes.get(nodeId);
    this.#world.note('controller', `removes ${nodeId}`);
    if (record) this.#updateNode({ ...record, state: 'removed' });
  }

  #updateNode(record: NodeRecord): void {
    if (record.state === 'removed') this.#store.nodes.delete(record.id);
    else this.#store.nodes.set(record.id, record);
    this.#process?.nodeDirectory.update(record);
  }

  /** Passes gossip verdicts to the queue. They may be wrong. */
  gossip(verdicts: ReadonlyMap<string, GossipVerdict>): void {
    this.#process?.queue.track({ type: 'gossip', verdicts });
  }
}
