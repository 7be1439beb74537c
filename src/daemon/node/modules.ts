/** The ordered list of modules that every node runs. See ../README.md. */

import type { Readable } from 'node:stream';
import { upgradeModule } from '../../cluster/install/node-module.ts';
import type { Upgrader } from '../../cluster/install/ports.ts';
import { discoveryModule } from '../../cluster/membership/discovery/node-module.ts';
import type { Member } from '../../cluster/membership/gossip/model/serf/serf-types.ts';
import { gossipModule } from '../../cluster/membership/gossip/node-module.ts';
import { identityModule } from '../../cluster/membership/identity/node-module.ts';
import type { LocalControllerHandle } from '../../cluster/membership/identity/ports.ts';
import type { ClusterContext } from '../../cluster/membership/node.ts';
import type { Certifier } from '../../cluster/membership/pki/node.ts';
import { pkiModule } from '../../cluster/membership/pki/node-module.ts';
import type { ControllerRequirements } from '../../core/high-availability/model/link-messages.ts';
import { leaderModule } from '../../core/high-availability/node-module.ts';
import type { ControllerSet } from '../../domain/cluster/controller-set.ts';
import type { ControllerAddress } from '../../domain/cluster/join-messages.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Platform } from '../../lib/executable.ts';
import { startInOrder, stopInReverse } from '../../lib/lifecycle.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import { createWorkerModules, type WorkerAdapters, type WorkerModules } from './worker-modules.ts';

/** The controller, as seen by the node that it runs on. */
export interface ControllerHandle extends Certifier {
  readonly instance: LocalControllerHandle;
  onGossipMembers(members: readonly Member[]): void;
  onBeacons(nodeIds: ReadonlySet<string>): void;
}

/** What the node modules need from the daemon. */
export interface NodeModulesDeps {
  /** Null if the controller runs on another machine. */
  controller(): ControllerHandle | null;
  /** Resolves with null unless this node is a controller that has the CA key. */
  certifyProvisionally(requestPem: string): Promise<string | null>;
  /** Loads the adapters that only a worker needs. */
  workerDeps(): Promise<WorkerAdapters>;
  /** Called when the node's certificate or its trusted CAs have changed. */
  onCredentialsChanged(): void;
  /** Called when the controller set may have changed. */
  onControllersChanged(): void;
  /** Checks that this node can become a controller, and returns the addresses that it would use. */
  checkController(requirements: ControllerRequirements): Promise<ControllerAddress>;
  readonly upgrader: Upgrader;
  /** Deletes the expired metrics history that this node stored while it was the leader. */
  readonly metricsRetention: NodeModule;
  /** Streams the executable of another controller's version. Rejects unless this is a controller. */
  downloadExecutable(nodeId: string, platform: Platform): Promise<Readable>;
  /** Requests a node's controller set. Resolves with null unless the CA key has signed it. */
  fetchProvedSet(claimant: ControllerAddress): Promise<ControllerSet | null>;
  stopDaemon(): void;
}

/** All node modules by name. The keys are in start order. */
export type NodeModules = ReturnType<typeof createNodeModules>;

/**
 * Constructs all modules without starting them. A module that depends on one constructed after it
 * gets that dependency through a `later` callback.
 */
export function createNodeModules(
  context: ClusterContext,
  deps: NodeModulesDeps,
  leave: () => Promise<unknown>,
) {
  const { controller, stopDaemon } = deps;
  /** Null before the worker starts, and on a node without the worker role. */
  let worker: WorkerModules | null = null;
  const workerList = (): readonly NodeModule[] => Object.values(worker ?? {});
  const notifyWorker = (isNewCertificate: boolean) => {
    for (const module of workerList()) module.onCredentialsChanged?.(isNewCertificate);
  };

  const gossip = gossipModule(context, {
    onMembers(members) {
      controller()?.onGossipMembers(members());
      leader.onMembersChanged();
      if (worker && discovery.isControllerVisible()) worker.controlLink.link.retryNow();
    },
    later: () => discovery,
  });
  const discovery = discoveryModule(context, {
    gossip: gossip.gossip,
    measured: () => worker?.inventory.measured() ?? null,
    onBeacons: (nodeIds) => controller()?.onBeacons(nodeIds),
    later: () => identity,
  });
  const { controllers } = discovery;
  const leader = leaderModule(context, {
    gossip: gossip.gossip,
    controllers,
    link: () => worker?.controlLink ?? null,
    checkController: deps.checkController,
    fetchProvedSet: deps.fetchProvedSet,
    onControllersChanged: deps.onControllersChanged,
  });
  const pki = pkiModule(context, {
    certifyProvisionally: deps.certifyProvisionally,
    controller,
    controllers,
    link: () => worker?.controlLink ?? null,
    changed(isNewCertificate) {
      deps.onCredentialsChanged();
      notifyWorker(isNewCertificate);
    },
  });
  const identity = identityModule(context, {
    gossip: gossip.gossip,
    certificate: pki.certificate,
    controller: () => controller()?.instance ?? null,
    onPeersChanged: () => notifyWorker(false),
    async onReachKnown() {
      await gossip.start?.();
      await discovery.start?.();
    },
    onControllersChanged: deps.onControllersChanged,
    stopDaemon,
  });
  const upgrade = upgradeModule(context, {
    upgrader: deps.upgrader,
    async download(platform, source) {
      if (source !== undefined) return await deps.downloadExecutable(source, platform);
      if (!worker) throw new MusterError('UNAVAILABLE', 'this node has no control link');
      return await worker.controllerClient.client.openExecutable(platform);
    },
  });
  const workerRole: NodeModule = {
    async start() {
      if (!context.membership().node.roles.includes('worker')) return;
      const adapters = await deps.workerDeps();
      worker = createWorkerModules(context, adapters, {
        controllers,
        nodeModules: () => list,
        leave,
      });
      await startInOrder(workerList());
    },
    stop: () => stopInReverse(workerList()),
    async endWorkloads() {
      await Promise.all(
        workerList()
          .toReversed()
          .map(async (module) => await module.endWorkloads?.()),
      );
    },
  };
  // Broadcasts the gossip leave message in the background, while the remaining modules stop.
  const gossipLeave: NodeModule = { stop: gossip.beginLeave };

  // Modules start in this order and stop in reverse.
  const modules = {
    gossip,
    discovery,
    leader,
    upgrade,
    // `identity` starts before `worker`, so that a controller that finds itself to be a clone of
    // another machine stops before it runs any task.
    identity,
    worker: { ...workerRole, modules: () => worker },
    gossipLeave,
    pki,
    metricsRetention: deps.metricsRetention,
  };
  const list: readonly NodeModule[] = Object.values(modules);
  return modules;
}
