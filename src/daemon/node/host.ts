import { type NetworkView, network } from '../../cluster/discovery/api.ts';
import { type MemberView, members } from '../../cluster/gossip/api.ts';
import type { LendingChange, LendingState } from '../../cluster/lending/model/rules.ts';
import { lendingView } from '../../cluster/nodes/api.ts';
import { compareNames } from '../../lib/compare-names.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import type { EndpointHandlers } from '../../platform/http/api/handlers.ts';
import {
  type BackupView,
  host as hostEndpoints,
  type LeaveView,
  type ShutdownView,
  state,
} from '../api.ts';

/** The daemon that answers, as far as its own machine's user may steer it. */
export interface Host {
  /** Writes a consistent copy of the state into the folder. */
  backup(directory: string): Promise<BackupView>;
  /** Answers first, then the daemon ends. */
  shutdown(options: { readonly killTasks: boolean }): Promise<ShutdownView>;
  /** How this machine is lent. Throws CONFLICT when it runs no tasks. */
  lending(): LendingState;
  /** Its owner wants it so. Rejects with CONFLICT, INVALID_ARGUMENT. */
  changeLending(change: LendingChange): Promise<LendingState>;
  /**
   * Leaves the cluster for good, and answers before the daemon ends. `force`: also when tasks run here, or
   * no controller can be told. Rejects with CONFLICT, UNAVAILABLE.
   */
  leave(options: { readonly force: boolean }): Promise<LeaveView>;
}

/** What only the person at the machine may do. */
export function hostOperations(host: Host): Operations<typeof hostEndpoints, unknown> {
  return {
    shutdown: ({ kill_tasks: killTasks = false }) => host.shutdown({ killTasks }),
    leave: ({ force = false }) => host.leave({ force }),
    lending: () => lendingView(host.lending()),
    lend: async (change) => lendingView(await host.changeLending(change)),
  };
}

/** The same, of a node that keeps the state of the cluster. */
function stateOperations(host: Host): Operations<typeof state, unknown> {
  return { backup: ({ directory }) => host.backup(directory) };
}

/** What a controller answers besides its own: it is a node, too. */
export function addNodeEndpoints<Call>(
  answers: EndpointHandlers<Call>,
  host: Host,
  here: Surroundings,
): void {
  answers
    .add(hostEndpoints, hostOperations(host))
    .add(state, stateOperations(host))
    .add(members, memberOperations(here))
    .add(network, networkOperations(here));
}

/** What the node that answers sees around it. */
export interface Surroundings {
  /** Who takes part in gossip. */
  members(): readonly MemberView[];
  /** Who is heard on the local networks. */
  network(): NetworkView;
}

export function memberOperations(here: Surroundings): Operations<typeof members, unknown> {
  return { list: () => here.members().toSorted((a, b) => compareNames(a.name, b.name)) };
}

export function networkOperations(here: Surroundings): Operations<typeof network, unknown> {
  return { show: () => here.network() };
}
