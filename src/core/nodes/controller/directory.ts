/**
 * The node directory: the controller's list of nodes, with their records, addresses and live state.
 *
 * Invariants: the directory lists exactly the active nodes in the store, and only those have a control
 * link. The scheduler receives every change in the order in which it happened.
 */

import {
  type ClusterEvent,
  joinedEvent,
  renamedEvent,
} from '../../../cluster/events/model/event-log.ts';
import { gossipVerdicts } from '../../../cluster/membership/gossip/model/node-tags.ts';
import type { Member } from '../../../cluster/membership/gossip/model/serf/serf-types.ts';
import type { VersionProblem } from '../../../domain/nodes/liveness.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { LinkSession, Links } from '../../../platform/link/controller/links.ts';
import type { LinkPeers } from '../../../platform/link/controller/server.ts';
import type { DataOf, LinkMessage } from '../../../platform/link/model/messages.ts';
import { noSuch } from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { AttemptRef } from '../../scheduler/active-task.ts';
import type { NodeInput } from '../../scheduler/node-input.ts';
import type { NodeStatus } from '../../scheduler/node-status.ts';
import { cancelDraft } from '../../scheduler/outbox.ts';
import type { SchedulerNode } from '../../scheduler/scheduler-node.ts';
import type { SignedState } from '../../scheduler/signed-state.ts';
import { type LastSeen, nodeStatus } from '../model.ts';

/**
 * A daemon's connection can still look open after the daemon has died, for example in a power
 * failure. After this many missed heartbeats, the daemon is presumed dead and another may take its
 * place.
 */
const presumedDeadHeartbeats = 2;

/** Derives the live state of nodes from their inputs. The scheduler does, as it holds their leases. */
export interface NodeTracker {
  readonly isStopped: boolean;
  /** Increases whenever the state of a node may have changed, except by measurements or with time. */
  readonly version: number;
  readonly dispatcher: {
    node(nodeId: string): Readonly<SchedulerNode> | undefined;
    nodes(): Iterable<Readonly<SchedulerNode>>;
    evictedAttempts(nodeId: string): readonly AttemptRef[];
    speedOf(nodeId: string): number | undefined;
  };
  track(input: NodeInput): void;
  /** After a controller stall, extends heartbeat deadlines so that healthy nodes do not appear silent. */
  compensateForStall(): void;
}

export interface NodeDirectoryDeps {
  readonly store: Pick<Store, 'documents'>;
  readonly clock: Clock;
  readonly links: Links;
  /** Not called during construction. */
  tracker(this: void): NodeTracker;
  onEvents(events: readonly ClusterEvent[]): void;
  storedLastSeen(nodeId: string): LastSeen | undefined;
}

export class NodeDirectory implements LinkPeers {
  readonly #deps: NodeDirectoryDeps;
  readonly #records = new Map<string, NodeRecord>();

  constructor(deps: NodeDirectoryDeps) {
    this.#deps = deps;
  }

  /** Loads the nodes from the store, which must be open. */
  async start(): Promise<void> {
    for (const { body } of await this.#deps.store.documents('nodes')) {
      // Only `enrolment` writes this collection.
      const record = body as NodeRecord;
      if (record.state === 'active') this.#records.set(record.id, record);
    }
  }

  get size(): number {
    return this.#records.size;
  }

  /** Increases whenever `list` may return another result, except for measurements and times. */
  get version(): number {
    return this.#deps.tracker().version;
  }

  record(nodeId: string): NodeRecord | undefined {
    return this.#records.get(nodeId);
  }

  records(): readonly NodeRecord[] {
    return [...this.#records.values()];
  }

  /** The scheduler's state of a node. A removed node has one until its attempts are marked lost. */
  live(nodeId: string): Readonly<SchedulerNode> | undefined {
    return this.#deps.tracker().dispatcher.node(nodeId);
  }

  allLive(): Iterable<Readonly<SchedulerNode>> {
    return this.#deps.tracker().dispatcher.nodes();
  }

  /** The current status of every node. */
  list(): readonly NodeStatus[] {
    this.#deps.tracker().compensateForStall();
    const nowMs = this.#deps.clock.now();
    return this.records().map((record) => {
      const status = nodeStatus(
        record,
        this.live(record.id),
        this.addressOf(record.id) ?? null,
        nowMs,
        this.#deps.storedLastSeen(record.id),
      );
      const speed = this.#deps.tracker().dispatcher.speedOf(record.id);
      return speed === undefined ? status : { ...status, speed };
    });
  }

  /** Returns the node with this name or id. Throws NOT_FOUND. */
  find(nameOrId: string): NodeStatus {
    const nodes = this.list();
    const node = nodes.find(({ id, name }) => id === nameOrId || name === nameOrId);
    if (node !== undefined) return node;
    const names = nodes.map(({ name }) => name);
    throw noSuch('node', nameOrId, names);
  }

  /** The address at which other nodes reach this node, or undefined if it is unknown. */
  addressOf(nodeId: string): string | undefined {
    // Prefer the address that the node advertises. If the node is behind NAT, its connection to the
    // controller comes from a different address.
    return (
      this.live(nodeId)?.registration?.addresses[0] ??
      this.record(nodeId)?.addresses[0] ??
      this.#deps.links.get(nodeId)?.address
    );
  }

  /** Applies a node's enrolment, removal or record change. Call it after the change is durable. */
  update(record: NodeRecord): void {
    const { clock, links } = this.#deps;
    if (record.state === 'removed') {
      this.#records.delete(record.id);
      links.close(record.id);
      return this.#track({ type: 'remove', nodeId: record.id });
    }
    const previous = this.record(record.id);
    if (previous === undefined) this.#deps.onEvents([joinedEvent(record)]);
    else if (previous.name !== record.name)
      this.#deps.onEvents([renamedEvent(record, previous.name, clock.wallNow())]);
    this.#records.set(record.id, record);
    this.#track({ type: 'enrolled', node: record });
  }

  duplicateDaemonAddress(nodeId: string, boot: string | undefined): string | null {
    const open = this.#deps.links.get(nodeId);
    const live = this.live(nodeId);
    const known = live?.registration;
    if (!open || !live || !known?.boot || !boot || boot === known.boot) return null;
    const silentMs = this.#deps.clock.now() - live.contact.lastContactMs;
    if (silentMs >= presumedDeadHeartbeats * known.heartbeat_ms) return null;
    // Report the address that the connected daemon advertises. The source address may not identify
    // it, because both daemons can connect from the same address.
    return known.addresses[0] ?? open.address;
  }

  register(nodeId: string, session: LinkSession, data: DataOf<'register'>): boolean {
    if (!this.#records.has(nodeId) || this.#deps.tracker().isStopped) return false;
    // Ignore a late registration from a link that a newer one has superseded.
    if (session.id < (this.live(nodeId)?.contact.lastSession ?? 0)) return false;
    this.#deps.links.add(nodeId, session);
    this.#track({ type: 'register', nodeId, session: session.id, data });
    // The acknowledgement renews the node's lease. If it came first and the link then broke, an evicted
    // exclusive attempt would overlap with its replacement.
    for (const ref of this.#deps.tracker().dispatcher.evictedAttempts(nodeId))
      session.send(cancelDraft(ref, 'SIGKILL', true));
    return true;
  }

  rejectVersion(nodeId: string, version: string, problem: VersionProblem): void {
    // The node retries every few seconds.
    if (this.live(nodeId)?.contact.rejected?.version === version) return;
    this.#track({ type: 'rejected', nodeId, version, problem });
  }

  message(nodeId: string, sessionId: number, message: LinkMessage): void {
    this.#track({ type: 'message', nodeId, session: sessionId, message });
  }

  disconnect(nodeId: string, sessionId: number): void {
    this.#deps.links.forget(nodeId, sessionId);
    this.#track({ type: 'disconnect', nodeId, session: sessionId });
  }

  /** Stops placing work on a node that is about to suspend, until it registers again. */
  markAsleep(nodeId: string): void {
    this.#track({ type: 'asleep', nodeId });
  }

  /** Sets the complete set of nodes whose discovery announcements on the LAN are being received. */
  onBeacons(nodeIds: ReadonlySet<string>): void {
    this.#track({ type: 'beacons', nodeIds });
  }

  /** Applies the current gossip member list. `ownName` is the name of the local node. */
  onGossipMembers(members: readonly Member[], ownName: string): void {
    const nameOf = (nodeId: string) => this.record(nodeId)?.name;
    this.#track({ type: 'gossip', verdicts: gossipVerdicts(members, ownName, nameOf) });
  }

  /** Records the round-trip time of a node's control link, or null for a ping that was lost. */
  recordPing(nodeId: string, roundTripMs: number | null): void {
    this.#track({ type: 'ping', nodeId, roundTripMs });
  }

  recordSignedState(nodeId: string, state: SignedState | null): void {
    this.#track({ type: 'signed_state', nodeId, state });
  }

  #track(input: NodeInput): void {
    this.#deps.tracker().track(input);
  }
}
