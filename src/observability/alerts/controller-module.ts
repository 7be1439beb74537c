/** Controller module for alerts. */

import type { Events } from '../../cluster/events/controller.ts';
import type { ControllersView } from '../../core/high-availability/api.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { NodeRecord } from '../../domain/nodes/node-record.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import { alerts as alertEndpoints } from './api.ts';
import { Alerts, alertOperations } from './controller/alerts.ts';
import type { Channels, ChannelsDeps } from './controller/channels.ts';
import { appointWatchers } from './controller/watchers.ts';
import type { ReadingInputs } from './model/readings.ts';

export interface AlertsAdapters extends Pick<ChannelsDeps, 'createChannel'> {
  /** The name of the only worker that may be the watcher, or null. */
  readonly alertWatcher: string | null;
}

interface AlertsModuleDeps {
  readonly channels: Channels;
  readonly events: Events;
  readonly nodeDirectory: NodeDirectory;
  services(this: void): ReadingInputs['services'];
  schedules(this: void): NonNullable<ReadingInputs['schedules']>;
  certificates(this: void): ReadingInputs['certificates'];
  ca(this: void): NonNullable<ReadingInputs['ca']>;
  backup(this: void): ReadingInputs['backup'];
  controllerStates(): ControllersView;
  replications(this: void): NonNullable<ReadingInputs['replications']>;
  volumeBackups(this: void): NonNullable<ReadingInputs['volumeBackups']>;
  dataProblems(this: void): NonNullable<ReadingInputs['dataProblems']>;
  resultsRisks(this: void): NonNullable<ReadingInputs['resultsRisks']>;
  pools(this: void): NonNullable<ReadingInputs['pools']>;
}

export function alertsModule(
  context: ControllerContext & AlertsAdapters,
  {
    channels,
    events,
    nodeDirectory,
    services,
    schedules,
    certificates,
    ca,
    backup,
    volumeBackups,
    dataProblems,
    replications,
    pools,
    resultsRisks,
    controllerStates,
  }: AlertsModuleDeps,
) {
  const { store, clock, random, log, cluster, consoleOrigin } = context;
  const alerts = new Alerts({
    store,
    clock,
    random,
    log,
    channels,
    cluster: { id: cluster.id, name: cluster.name },
    nodes: () => nodeDirectory.list(),
    services,
    schedules,
    certificates,
    ca,
    backup,
    controllers: controllerStates,
    volumeBackups,
    dataProblems,
    replications,
    pools,
    resultsRisks,
    publishEvents: (all) => events.record(all),
    consoleOrigin,
  });
  const module: ControllerModule = {
    start: () => alerts.start(),
    stop: () => alerts.stop(),
    addEndpoints: (endpoints) =>
      endpoints.add(alertEndpoints, alertOperations({ alerts, channels, nodeDirectory })),
  };
  return { ...module, alerts };
}

interface WatchersDeps {
  readonly links: Links;
  readonly channels: Channels;
  readonly alerts: Alerts;
  managedWorkers(): readonly NodeRecord[];
}

/** The module that has a worker report the controller's own failure. */
export function watchersModule(
  { clock, alertWatcher }: ControllerContext & AlertsAdapters,
  deps: WatchersDeps,
): ControllerModule {
  const candidates = () =>
    deps.managedWorkers().filter(({ name }) => name === (alertWatcher ?? name));
  return appointWatchers({ ...deps, clock, candidates });
}
