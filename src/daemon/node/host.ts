/**
 * Handlers for the endpoints that every node serves itself: shutdown, leave, lending, members and
 * network.
 */

import { type NetworkView, network } from '../../cluster/membership/discovery/api.ts';
import { type MemberView, memberSearch, members } from '../../cluster/membership/gossip/api.ts';
import { memberValues } from '../../cluster/membership/gossip/model/member-columns.ts';
import {
  type PromotionRequest,
  type PromotionView,
  promotion,
} from '../../core/high-availability/api.ts';
import {
  type BackupView,
  host as hostEndpoints,
  type LeaveView,
  type ShutdownView,
  state,
} from '../../core/nodes/api/local-node.ts';
import { lendingView } from '../../core/nodes/api/nodes.ts';
import { localReplicas } from '../../core/worker/api.ts';
import { type LocalWork, localReplicaOperations } from '../../core/worker/node/local-replicas.ts';
import type { LendingChange } from '../../domain/nodes/lending-change.ts';
import type { LendingState } from '../../domain/nodes/lending-rules.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { compileListQuery } from '../../lib/list-query.ts';
import { type Operations, pageOf } from '../../platform/http/api/endpoint.ts';
import type { EndpointHandlers } from '../../platform/http/api/handlers.ts';
import type { LossAcceptance, RemovalView } from '../../platform/removals/model.ts';

export interface ShutdownOptions {
  readonly killTasks: boolean;
  /** Stops the workloads gracefully first. */
  readonly stopTasks: boolean;
}

/** The operations that a local user can perform on the daemon. */
export interface Host {
  /** Writes a consistent copy of the cluster state to the directory. */
  backup(directory: string): Promise<BackupView>;
  /**
   * Stops the daemon. The promise resolves before the daemon stops, so that a response can be sent.
   */
  shutdown(options: ShutdownOptions): Promise<ShutdownView>;
  /** Like `shutdown`, but the daemon then starts again. Rejects with INVALID_CONFIG if it could not. */
  restart(): Promise<ShutdownView>;
  /** Resolves when all modules have started. Rejects if the start fails. */
  started(): Promise<void>;
  localWork(): LocalWork;
  /** Returns the lending state. Throws CONFLICT if the node is not a worker. */
  lending(): LendingState;
  /**
   * Changes the lending rules as the machine's owner. Rejects with CONFLICT or INVALID_ARGUMENT.
   */
  changeLending(change: LendingChange): Promise<LendingState>;
  /**
   * Leaves the cluster permanently, resolves, and then stops the daemon. With `force`, leaves even
   * if tasks are running or no controller is reachable. Rejects with CONFLICT or UNAVAILABLE.
   */
  leave(options: LossAcceptance & { readonly force: boolean }): Promise<LeaveView>;
  /** Previews the removal of this node, or of one of its shares. Rejects with UNAVAILABLE. */
  previewRemoval(share: string | undefined): Promise<RemovalView>;
  /** Makes this node the only controller. Rejects with CONFLICT if that is not possible. */
  promote(request: PromotionRequest): Promise<PromotionView>;
}

/** Handlers for the endpoints that are available only on the local socket. */
export function hostOperations(host: Host): Operations<typeof hostEndpoints, unknown> {
  return {
    shutdown: ({ kill_tasks: killTasks = false, stop_tasks: stopTasks = false }) =>
      host.shutdown({ killTasks, stopTasks }),
    restart: () => host.restart(),
    ready: () => host.started().then(() => null),
    leave: ({ force = false, ...acceptance }) => host.leave({ force, ...acceptance }),
    previewRemoval: ({ share }) => host.previewRemoval(share),
    lending: () => lendingView(host.lending()),
    lend: async (change) => lendingView(await host.changeLending(change)),
  };
}

export function promotionOperations(host: Host): Operations<typeof promotion, unknown> {
  return { promote: (request) => host.promote(request) };
}

/** Handlers for the local-socket endpoints that succeed only on the leader. */
export function stateOperations(host: Host): Operations<typeof state, unknown> {
  return { backup: ({ directory }) => host.backup(directory) };
}

/** Adds the node endpoints to a controller, which is also a node. */
export function addNodeEndpoints<Call>(
  endpoints: EndpointHandlers<Call>,
  host: Host,
  peers: PeerView,
): void {
  endpoints
    .add(hostEndpoints, hostOperations(host))
    .add(
      localReplicas,
      localReplicaOperations(() => host.localWork()),
    )
    .add(promotion, promotionOperations(host))
    .add(state, stateOperations(host))
    .add(members, memberOperations(peers))
    .add(memberSearch, {
      search: (query) => {
        const select = compileListQuery<MemberView>({ sort: 'name', ...query }, memberValues);
        return pageOf(select(peers.members()), query);
      },
    })
    .add(network, networkOperations(peers));
}

/** The local node's view of its peers. */
export interface PeerView {
  /** The gossip members. */
  members(): readonly MemberView[];
  /** The nodes whose beacons arrive on the local networks. */
  network(): NetworkView;
}

export function memberOperations(peers: PeerView): Operations<typeof members, unknown> {
  return { list: () => peers.members().toSorted((a, b) => compareNames(a.name, b.name)) };
}

export function networkOperations(peers: PeerView): Operations<typeof network, unknown> {
  return { show: () => peers.network() };
}
