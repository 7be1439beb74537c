/** The ordered list of modules that run only on workers. See ../README.md. */

import type { ServiceRoutes } from '../../apps/gateway/model/routes.ts';
import { gatewayModule } from '../../apps/gateway/node-module.ts';
import { memoryModule } from '../../apps/memory/node-module.ts';
import { recoveryModule } from '../../apps/recovery/node-module.ts';
import { serviceImagesModule } from '../../apps/services/node-module.ts';
import { sharesModule } from '../../apps/shares/node-module.ts';
import { slurmHook } from '../../apps/slurm/attempt-hook.ts';
import { slurmModule } from '../../apps/slurm/node-module.ts';
import { departureModule } from '../../apps/volumes/node/departure.ts';
import { replicaVolumesModule } from '../../apps/volumes/node/replica-volumes.ts';
import { volumeJobsModule } from '../../apps/volumes/node-module.ts';
import { backupsModule } from '../../core/high-availability/backups/node-module.ts';
import { inventoryModule, probesModule } from '../../core/nodes/inventory/node-module.ts';
import { lendingModule } from '../../core/nodes/lending/node-module.ts';
import { packagesModule } from '../../core/packages/node-module.ts';
import { ephemeralModule } from '../../core/pools/node/ephemeral.ts';
import { providersModule } from '../../core/pools/node/providers.ts';
import type { Providers } from '../../core/pools/ports.ts';
import { sleepModule } from '../../core/sleep/node-module.ts';
import { coordinatorHook } from '../../core/tasks/share-batches/attempt-hook.ts';
import { terminalsModule } from '../../core/terminals/node-module.ts';
import { FrozenAttempts } from '../../core/worker/model/frozen-attempts.ts';
import { OnlyCopyReleaser } from '../../core/worker/node/only-copies.ts';
import type { Worker } from '../../core/worker/node/worker.ts';
import { tasksModule } from '../../core/worker/node-module.ts';
import { statusModule } from '../../core/worker/registration/node-module.ts';
import { httpsAddressesOf } from '../../domain/cluster/controller-set.ts';
import type { ControllerAddress } from '../../domain/cluster/join-messages.ts';
import { servesShares } from '../../domain/nodes/served-shares.ts';
import { driversModule } from '../../execution/node-module.ts';
import type { ClusterAccess } from '../../execution/ports.ts';
import { watcherModule } from '../../observability/alerts/node-module.ts';
import { disksModule } from '../../observability/disks/node-module.ts';
import { nodeLogModule } from '../../observability/logs/node-module.ts';
import { controllerClientModule, linkModule } from '../../platform/link/node-module.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import { linkProtocol } from '../link-messages.ts';
import { attemptHooks } from './attempt-hooks.ts';
import type { NodeWorkerDeps } from './worker-adapters.ts';
import { proxyEnvOf } from './workload-proxy.ts';

export type WorkerAdapters = NodeWorkerDeps & { readonly providers: Providers };

interface WorkerModulesDeps {
  /** The current addresses of the controllers, in the order in which to try them. */
  controllers(): readonly ControllerAddress[];
  /**
   * The modules that every node runs. Like the worker modules, they receive control link messages
   * and events.
   */
  nodeModules(): readonly NodeModule[];
  /** Leaves the cluster and stops the daemon. */
  leave(this: void): Promise<unknown>;
}

/** All worker modules by name. The keys are in start order. */
export type WorkerModules = ReturnType<typeof createWorkerModules>;

/**
 * Constructs all modules without starting them. A module that depends on one constructed after it
 * gets that dependency through a `later` callback.
 */
export function createWorkerModules(
  context: NodeContext,
  adapters: WorkerAdapters,
  { controllers, nodeModules, leave }: WorkerModulesDeps,
) {
  const controlLink = linkModule(context, adapters, {
    protocol: linkProtocol,
    controllers,
    httpsAddressesOf: (nodeId) => httpsAddressesOf(context.membership(), nodeId),
    modules: () => [...list, ...nodeModules()],
    later: () => ({
      register: () => ({
        ...status.register(),
        ...ephemeral.registration(),
        ...departure.registration(),
        ...recovery.registration(),
      }),
      heartbeat: status.heartbeat,
      message: (message) => worker.message(message),
      lease: (sentMs) => worker.lease(sentMs),
    }),
  });
  const { link } = controlLink;
  const controllerClient = controllerClientModule(adapters, controlLink.apiTarget);
  const { client } = controllerClient;
  const inventory = inventoryModule(context, adapters, {
    link,
    later: () => ({ worker, disks, offeredCpus: offeredCpus() }),
  });
  const { measuring, diskBytes } = inventory;
  const lending = lendingModule(context, adapters, {
    link,
    measuring,
    onChanged(): void {
      tasks.applyLending();
      void shares.applyShares();
      terminals.onLendingChanged();
    },
  });
  const offeredCpus = (): number => lending.lending.state.cpus;
  const frozen = new FrozenAttempts();
  const packages = packagesModule({
    ...adapters,
    clock: context.clock,
    log: context.log,
    host: adapters.installerHost,
    files: client,
    link,
    runJob: (...job) => worker.runJob(...job),
    capacity: () => ({
      cpus: lending.lending.state.cpus,
      memoryBytes: lending.lending.state.memory_bytes,
    }),
  });
  const hooks = attemptHooks({
    ...adapters,
    packagesHook: packages.hook,
    slurmHook: slurmHook(context, adapters),
    coordinatorHook: coordinatorHook(context, adapters),
    frozen,
    sampler: measuring,
    clock: context.clock,
    log: context.log,
    identity: context.identity,
    forwardOutput: context.telemetry.forwardOutput,
    nodeName: () => context.membership().node.name,
    sharesPrivateImages: context.config['worker.private_images'].text === 'everyone',
    ports: adapters.ownPorts,
    files: client,
    link,
  });
  const tasks = tasksModule(context, adapters, {
    hooks,
    frozen,
    link,
    client,
    metricsSampler: measuring,
    lending: lending.lending,
    sharedDirectory: (...request) => shares.resolveMount(...request),
    clusterAccess: (): Promise<ClusterAccess> => gateway.clusterAccess(),
    proxyEnv:
      adapters.proxy &&
      proxyEnvOf(
        context,
        adapters.proxy,
        (): Promise<ServiceRoutes | null> => gateway.gateway.knownRoutes(),
      ),
    onServingChanged: (): void => gateway.gateway.servingChanged(),
  });
  const worker: Worker = tasks.worker;
  const releaser = new OnlyCopyReleaser({
    directories: adapters.directories,
    link,
    clock: context.clock,
    log: context.log,
    isIdleAndLent: () => lending.lending.state.is_lent === true && worker.summaries().length === 0,
    pruneCachedFiles: tasks.pruneCachedFiles,
  });
  const onlyCopies = { onHeartbeat: () => void releaser.run() };
  const gateway = gatewayModule(context, adapters, { ...controlLink, worker });
  const disks: ReturnType<typeof disksModule> = disksModule(context, adapters, {
    pruneCachedFiles: tasks.pruneCachedFiles,
    shares: () => lending.lending.state.rules,
    specs: () => worker.running().flatMap((key) => worker.find(key)?.assignment.spec ?? []),
  });
  const terminals: ReturnType<typeof terminalsModule> = terminalsModule(context, adapters, {
    client,
    worker,
    isLent: () => adapters.machineMode.isLent(),
  });
  const shares: ReturnType<typeof sharesModule> = sharesModule(context, adapters, {
    link,
    gateway: gateway.gateway,
    shares: () => lending.lending.state.rules,
  });
  const memory = memoryModule(context, adapters, {
    link,
    measuring,
    worker,
    lending: lending.lending,
  });
  const status = statusModule(context, adapters, {
    registerAgain: () => link.renew(),
    worker,
    measuring,
    diskBytes,
    gateway: gateway.gateway,
    lendingState: lending.stateForRegistration,
  });

  const recovery = recoveryModule(context, adapters, { link });
  const departure = departureModule(context, { link });
  const ephemeral = ephemeralModule(context, { link, worker, leave });

  // Modules start in this order and stop in reverse.
  const modules = {
    controllerClient,
    probes: probesModule(adapters),
    lending,
    tasks,
    onlyCopies,
    drivers: driversModule(context, adapters, { client }),
    replicaVolumes: replicaVolumesModule(context, adapters, { link }),
    packages,
    serviceImages: serviceImagesModule(context, adapters, { client }),
    volumeJobs: volumeJobsModule(context, adapters, {
      client,
      frozen,
      shares: () => lending.lending.state.rules,
    }),
    terminals,
    inventory,
    gateway,
    shares,
    memory,
    slurm: slurmModule(adapters),
    disks,
    nodeLog: nodeLogModule(context, { client }),
    backups: backupsModule(context, adapters, { client }),
    watcher: watcherModule(context, adapters),
    providers: providersModule(context, adapters),
    recovery,
    ephemeral,
    status,
    // `controlLink` starts after the modules whose state it reports when it registers with the controller.
    controlLink,
    // `departure` stops before `controlLink`, over which it announces the stop.
    departure,
    // `sleep` stops before `controlLink`, so that it cannot start the link again.
    sleep: sleepModule(context, adapters, {
      link,
      worker,
      lending: lending.lending,
      servesData: () => memory.hasRegions() || servesShares(lending.lending.state.rules),
    }),
  };
  const list: readonly NodeModule[] = Object.values(modules);
  return modules;
}
