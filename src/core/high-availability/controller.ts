/** The leader's side of the controller set: it stores the set and handles the controller endpoints. */

import { isDeepStrictEqual } from 'node:util';
import type { Enrolment } from '../../cluster/membership/enrolment/controller/enrolment.ts';
import {
  type ControllerSet,
  includesNode,
  withControllerRole,
} from '../../domain/cluster/controller-set.ts';
import type { ControllerAddress } from '../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../domain/cluster/limits.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { Mutex } from '../../lib/mutex.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { outboundOnlyError } from '../../lib/reach.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { Call } from '../../platform/controller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import { type AuditedCommit, commitWith } from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { NodeDirectory } from '../nodes/controller/directory.ts';
import type { ControllersView, controllers as endpoints } from './api.ts';
import type { ControllerRequirements } from './model/link-messages.ts';
import { describeControllers, isSettled } from './model/overview.ts';
import type { CreateNameResponder, Leadership, NameResponder } from './ports.ts';

const setDocument = { collection: 'settings', id: 'controllers' } as const;
const leaderDocument = { collection: 'settings', id: 'leader' } as const;
/** The id of the controller to which an admin has requested a transfer. */
const successorDocument = { collection: 'settings', id: 'successor' } as const;
const addressCheckMs = 2000;
/** How long a request waits for a change of the controllers. Clients time out after 60 seconds. */
const settleMsMax = 45_000;
const settleCheckMs = 200;

export interface ControllersDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  readonly leadership: Leadership;
  readonly names: NamePublisher;
  readonly enrolment: Enrolment;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  /** This controller's current addresses. */
  address(): ControllerAddress;
  broadcastClusterInfo(): void;
  /**
   * Called in each term of a controller that has taken over, because events end with their term.
   * @param isNewFailover Whether this term began with a takeover that no admin requested.
   */
  onLeaderChanged(takeover: Takeover, isNewFailover: boolean): void;
}

/** The last change of leader. */
interface Takeover {
  readonly leaderId: string;
  readonly previousName: string;
  /** Wall-clock time in ms. */
  readonly at: number;
}

/** The controllers of the cluster. The store holds the set, and nodes keep a copy of it. */
export class Controllers {
  readonly #deps: ControllersDeps;
  readonly #exclusive = new Mutex(clusterLimits.controllersMax, changeInProgress);
  #stored: ControllerSet;
  #addressCheck: Repeater | null = null;
  #isStopped = false;

  constructor(deps: ControllersDeps) {
    this.#deps = deps;
    this.#stored = deps.leadership.knownSet();
  }

  /** The current set, with this controller's live address and the current node names. */
  get set(): ControllerSet {
    const own = this.#deps.address();
    const controllers = this.#stored.controllers.map((stored) => ({
      ...(stored.node_id === own.node_id ? own : stored),
      name: this.#nameOf(stored.node_id),
    }));
    return { ...this.#stored, controllers };
  }

  async start(): Promise<void> {
    const { store, leadership, address } = this.#deps;
    // Only `#commit` writes this document. A cluster that never had a second controller has none.
    const stored = (await store.document(setDocument.collection, setDocument.id)) as
      | ControllerSet
      | undefined;
    // A promotion updates the controller set only in the membership file, so copy a newer set into the
    // store.
    if (this.#stored.generation > (stored?.generation ?? 0))
      await this.#commit(this.set, commitWith());
    else if (stored) this.#stored = stored;
    if (!includesNode(this.#stored, address().node_id)) throw notListed();
    await leadership.adoptSet(this.set);
    await this.#updateRoles();
    await this.#recordLeader();
    await this.#deps.names.update();
    this.#watchAddresses();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#addressCheck?.stop();
    this.#deps.names.stop();
  }

  view(): ControllersView {
    const { leadership, address } = this.#deps;
    const statuses = this.set.controllers.map((each) => ({
      ...leadership.statusOf(each.node_id),
      address: each,
    }));
    const view = describeControllers(
      leadership.engine(),
      address().node_id,
      statuses,
      leadership.fileStatus(),
    );
    const { host, warnings } = this.#deps.names.status();
    return { ...view, stable_name: host, warnings: [...view.warnings, ...warnings] };
  }

  /** Rejects with NOT_FOUND, CONFLICT, or the reason why a node cannot be a controller. */
  async add(names: readonly string[], audit: AuditedCommit): Promise<ControllersView> {
    const { leadership, nodeDirectory } = this.#deps;
    await this.#exclusive.run(async () => {
      const ids = new Set(names.map((name) => nodeDirectory.find(name).id));
      const added = [...ids].filter((id) => !includesNode(this.#stored, id));
      if (added.length === 0) return;
      if (this.#stored.controllers.length + added.length > clusterLimits.controllersMax)
        throw tooManyControllers();
      for (const id of added) this.#checkEligible(id);
      const requirements = await leadership.requirements();
      const addresses = await Promise.all(added.map((id) => this.#check(id, requirements)));
      await leadership.grow(() => {
        for (const id of added) this.#checkEligible(id);
        return this.#change([...this.set.controllers, ...addresses], audit);
      });
    });
    return await this.#settled();
  }

  /** Rejects with NOT_FOUND, CONFLICT for the leader, or UNAVAILABLE if a majority would be lost. */
  async remove(name: string, audit: AuditedCommit): Promise<ControllersView> {
    await this.#exclusive.run(async () => {
      const id = this.#controllerId(name);
      if (id === this.#deps.address().node_id) throw removingLeader(this.#nameOf(id));
      const others = this.set.controllers.filter(({ node_id: each }) => each !== id);
      await this.#deps.leadership.shrink(id, () => this.#change(others, audit));
    });
    return await this.#settled();
  }

  /** Rejects with NOT_FOUND, or UNAVAILABLE if the controller is not ready to lead. */
  async transfer(name: string, audit: AuditedCommit) {
    const { leadership, store, address } = this.#deps;
    const id = this.#controllerId(name);
    if (id === address().node_id) await audit.commit(store, []);
    else {
      await this.#exclusive.run(async () => {
        await audit.commit(store, [{ kind: 'document.put', ...successorDocument, body: id }]);
        await leadership.transferTo(id).catch(async (error: unknown) => {
          await store.commit([{ kind: 'document.delete', ...successorDocument }]);
          throw error;
        });
      });
    }
    return { id, name: this.#nameOf(id) };
  }

  #nameOf(nodeId: string): string {
    return this.#deps.enrolment.node(nodeId)?.name ?? nodeId;
  }

  #controllerId(name: string): string {
    const node = this.#deps.nodeDirectory.find(name);
    if (includesNode(this.#stored, node.id)) return node.id;
    throw new MusterError('NOT_FOUND', `node ${node.name} is not a controller`, {
      suggestion: 'see: muster controllers list',
    });
  }

  #checkEligible(nodeId: string): void {
    const { name, state, isLent, isOutbound } = this.#deps.nodeDirectory.find(nodeId);
    if (isOutbound) throw outboundOnlyError(name, 'be a controller');
    if (isLent) {
      throw new MusterError('CONFLICT', `node ${name} is lent and cannot be a controller`, {
        details: 'a controller holds the CA key and all secrets',
        suggestion: 'choose a managed node',
      });
    }
    if (state === 'online') return;
    throw new MusterError('UNAVAILABLE', `node ${name} is ${state}`, {
      suggestion: 'start Muster on that machine, then try again',
    });
  }

  async #check(nodeId: string, requirements: ControllerRequirements): Promise<ControllerAddress> {
    const name = this.#nameOf(nodeId);
    try {
      const { links } = this.#deps;
      const address = await links.request(nodeId, 'controller_check', requirements);
      return { ...address, node_id: nodeId, name };
    } catch (error) {
      const { code, message, details, suggestion } = toMusterError(error);
      throw new MusterError(code, `node ${name} cannot be a controller: ${message}`, {
        details,
        suggestion,
      });
    }
  }

  async #change(controllers: readonly ControllerAddress[], audit: AuditedCommit): Promise<void> {
    await this.#commit(
      { ...this.#stored, revision: this.#stored.revision + 1, controllers },
      audit,
    );
    await this.#deps.leadership.adoptSet(this.set);
    this.#deps.broadcastClusterInfo();
    await this.#updateRoles();
    if (!this.#isStopped) await this.#deps.names.update();
    this.#watchAddresses();
  }

  async #commit(set: ControllerSet, audit: AuditedCommit): Promise<void> {
    await audit.commit(this.#deps.store, [{ kind: 'document.put', ...setDocument, body: set }]);
    this.#stored = set;
  }

  async #updateRoles(): Promise<void> {
    const { enrolment } = this.#deps;
    for (const { id, roles, state } of enrolment.listNodes()) {
      const isController = includesNode(this.#stored, id);
      if (state !== 'active' || roles.includes('controller') === isController) continue;
      const change = { roles: withControllerRole(roles, isController) };
      await enrolment.updateNode(id, () => change, commitWith());
    }
  }

  async #recordLeader(): Promise<void> {
    const { store, clock, address, onLeaderChanged } = this.#deps;
    if (this.#stored.revision === 0 && this.#stored.generation === 0) return;
    const { node_id: own } = address();
    const [first] = this.#stored.controllers;
    // Only this method writes the document.
    const recorded = (await store.document(leaderDocument.collection, leaderDocument.id)) as
      | Takeover
      | undefined;
    // Until a leader is recorded, the cluster's original controller is the leader.
    const previous = recorded?.leaderId ?? first?.node_id ?? own;
    const successor = await store.document(successorDocument.collection, successorDocument.id);
    if (successor !== undefined)
      await store.commit([{ kind: 'document.delete', ...successorDocument }]);
    if (previous === own) {
      if (recorded) onLeaderChanged(recorded, false);
      return;
    }
    const takeover = { leaderId: own, previousName: this.#nameOf(previous), at: clock.wallNow() };
    await store.commit([{ kind: 'document.put', ...leaderDocument, body: takeover }]);
    onLeaderChanged(takeover, successor !== own);
  }

  /** Stores the controllers' new addresses, so that nodes find them without LAN discovery. */
  #watchAddresses(): void {
    const { clock, log, leadership } = this.#deps;
    if (this.#stored.controllers.length === 1 || this.#isStopped) return;
    const update = async () => {
      const current = this.set.controllers.map((each) => ({
        ...each,
        ...leadership.statusOf(each.node_id).address,
        node_id: each.node_id,
      }));
      if (!isDeepStrictEqual(current, this.#stored.controllers))
        await this.#change(current, commitWith());
      return addressCheckMs;
    };
    this.#addressCheck ??= repeat(
      clock,
      () => this.#exclusive.run(update),
      (error) => {
        const problem = toMusterError(error).message;
        log.warn('could not store the addresses of the controllers', { problem });
        return addressCheckMs;
      },
    );
  }

  /** Returns the view once replication has reached its final state, or after `settleMsMax`. */
  async #settled(): Promise<ControllersView> {
    const { clock, leadership } = this.#deps;
    const endMs = clock.now() + settleMsMax;
    const hasSettled = () =>
      isSettled(
        leadership.engine(),
        this.set.controllers.map((each) => leadership.statusOf(each.node_id)),
        leadership.fileStatus(),
      );
    while (!hasSettled() && !this.#isStopped && clock.now() < endMs)
      await new Promise<void>((resolve) => clock.after(settleCheckMs, resolve));
    return this.view();
  }
}

interface NamePublisherDeps {
  readonly nameResponder: CreateNameResponder;
  stableName(): string | null;
  holdsLease(): boolean;
  /** Returns the kind of object in this cluster that had the name before it became reserved. */
  ownerOf(name: string): 'node' | 'service' | null;
  isMemberAddress(this: void, address: string): boolean;
}

/** Publishes the cluster's stable name over mDNS while this controller is the leader. */
export class NamePublisher {
  readonly #deps: NamePublisherDeps;
  #responder: NameResponder | null = null;

  constructor(deps: NamePublisherDeps) {
    this.#deps = deps;
  }

  /** Starts or stops the responder. Call this when the controller set has changed. */
  async update(): Promise<void> {
    const deps = this.#deps;
    const name = deps.stableName();
    if (name === null) return this.stop();
    if (this.#responder !== null) return;
    const responder = deps.nameResponder({
      isPublished: (other) => other === name && deps.holdsLease() && deps.ownerOf(name) === null,
      isPeer: deps.isMemberAddress,
    });
    this.#responder = responder;
    await responder.start();
    responder.probe([name]);
  }

  stop(): void {
    this.#responder?.stop();
    this.#responder = null;
  }

  /** Returns the published host name, or a warning about why the name is not published. */
  status(): { readonly host: string | null; readonly warnings: readonly string[] } {
    const name = this.#deps.stableName();
    if (name === null) return { host: null, warnings: [] };
    const isTaken = this.#responder?.isTaken(name);
    const owner =
      this.#deps.ownerOf(name) ?? (isTaken ? 'device or cluster on this network' : null);
    if (owner === null) return { host: `${name}.local`, warnings: [] };
    const warning = `${name}.local does not resolve to the leader, because a ${owner} has that name.`;
    return { host: null, warnings: [warning] };
  }
}

export function controllerOperations(controllers: Controllers): Operations<typeof endpoints, Call> {
  return {
    list: () => controllers.view(),
    add: ({ nodes }, { commit }) => controllers.add(nodes, commit),
    remove: ({ id }, { commit }) => controllers.remove(id, commit),
    transfer: ({ id }, { commit }) => controllers.transfer(id, commit),
  };
}

function changeInProgress(): MusterError {
  return new MusterError('CONFLICT', 'the controllers are already being changed', {
    suggestion: 'try again in a minute',
  });
}

function notListed(): MusterError {
  return new MusterError('CONFLICT', 'this node is no longer a controller of the cluster', {
    suggestion: 'start the other controllers; this node then becomes a worker',
  });
}

function tooManyControllers(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'there are too many controllers', {
    details: `the limit is ${clusterLimits.controllersMax}`,
    suggestion: 'remove one: muster controllers remove NODE',
  });
}

function removingLeader(name: string): MusterError {
  return new MusterError('CONFLICT', `node ${name} is the leader and cannot be removed`, {
    suggestion: 'first make another controller the leader: muster controllers transfer NODE',
  });
}
