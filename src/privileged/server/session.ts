/** Serves one connection from the daemon. */

import type { Socket } from 'node:net';
import { ItemLedger } from '../../execution/exec-driver/items/item-ledger.ts';
import type { Log, LogLevel } from '../../lib/ports/log.ts';
import { RpcChannel } from '../../lib/rpc/channel.ts';
import { dispatchTo } from '../../lib/rpc/operations.ts';
import { hasRegionFiles } from '../../lib/system/server-process.ts';
import type { UnprivilegedServers } from '../../lib/system/unprivileged-servers.ts';
import type { ConfigSources } from '../../platform/config/model/config.ts';
import { type DaemonOperations, privilegedOperations } from '../protocol.ts';
import { OfferedSockets } from '../socket-handover.ts';
import { createWorkloads, type WorkloadSettings } from '../workloads.ts';
import { Admission } from './admission.ts';
import { driverHandlers } from './driver-handlers.ts';
import { fileHandlers } from './file-handlers.ts';
import { hostHandlers } from './host-handlers.ts';
import { ownerRulesStep } from './launch-step.ts';
import type { SessionContext } from './session-context.ts';
import { terminalHandlers } from './terminal-handlers.ts';
import { upgradeHandlers } from './upgrade-handlers.ts';

export interface SessionSettings extends Omit<WorkloadSettings, 'log'> {
  readonly configFile: ConfigSources['file'];
  readonly servers: UnprivilegedServers;
  /** The daemon's pid, followed by its flags. */
  readonly daemonArguments: readonly string[];
}

export interface Session {
  /** Writes to the daemon's log. */
  readonly log: Log;
  /** Resolves when the connection has closed and the driver has stopped. Attempts keep running. */
  readonly ended: Promise<void>;
  close(): void;
}

export function startSession(socket: Socket, settings: SessionSettings): Session {
  const daemon: RpcChannel<DaemonOperations> = new RpcChannel({
    input: socket,
    output: socket,
    peer: 'the daemon',
    dispatch: (call) => dispatch(call),
  });
  const notify: SessionContext['notify'] = (name, input) =>
    void daemon.call(name, input).catch(() => {});
  const logAt =
    (level: LogLevel): Log['info'] =>
    (message, fields = {}) =>
      notify('log', { level, message, fields });
  const log = {
    debug: logAt('debug'),
    info: logAt('info'),
    warn: logAt('warn'),
    error: logAt('error'),
  };
  const items = new ItemLedger(settings.attemptsDirectory);
  const admission = new Admission(settings.attemptsDirectory, items);
  const workloads = createWorkloads(
    { ...settings, log },
    { items, stepFor: (shared) => ownerRulesStep(settings, admission, shared) },
  );
  const sockets = new OfferedSockets(settings.home);
  void daemon.closed.then(() => sockets.close());
  const context = { ...settings, log, workloads, admission, sockets, daemon, notify };
  const dispatch = dispatchTo(privilegedOperations, {
    ...hostHandlers(context, settings.configFile),
    async 'server.start'({ kind, listeners }) {
      using taken = new DisposableStack();
      return await settings.servers.start(
        kind,
        listeners.map((tag) => taken.use(sockets.take(tag)).fd),
      );
    },
    'server.hasRegionFiles': () => hasRegionFiles(settings.home),
    'server.wake': async ({ pid }) => settings.servers.wake(pid),
    'server.removeRegions': () => settings.servers.removeRegions(),
    ...driverHandlers(context),
    ...fileHandlers(context),
    ...terminalHandlers(context),
    ...upgradeHandlers(context, settings.daemonArguments),
  });
  const ended = daemon.closed.then(async () => {
    await workloads.driver.stop().catch(() => {});
    await workloads.directories.stop();
  });
  return { log, ended, close: () => daemon.close() };
}
