/**
 * The daemon's interface to operations that may need root. On a node that was started as root, the
 * privileged process performs them. On any other node, the daemon performs them itself.
 */

import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import type { OfferVirtualIp, SetPublishedPorts } from '../apps/gateway/ports.ts';
import type { HostAccounts } from '../cluster/accounts/ports.ts';
import { remoteUpgradeObstacle, runUpgradeStep } from '../cluster/install/remote-upgrade.ts';
import { runSuspendCommand } from '../core/sleep/suspend.ts';
import { RegistryClient } from '../execution/images/cache/registry-client.ts';
import { registryProcesses } from '../execution/images/registry-process.ts';
import { MusterError } from '../lib/errors.ts';
import { limitWriteCache } from '../lib/linux/write-cache.ts';
import { needsLinux, portableSystem } from '../lib/operating-system.ts';
import type { Log } from '../lib/ports/log.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { isLentMachine, markLent } from '../lib/system/machine-mode.ts';
import {
  hasRegionFiles,
  type ServerLauncher,
  sameUserLauncher,
} from '../lib/system/server-process.ts';
import { isDivided, serviceUids } from '../lib/system/service-users.ts';
import { attemptsRoot, taskSearchPath } from '../lib/system/task-paths.ts';
import { readConfigFile } from '../platform/config/config-file.ts';
import {
  type Config,
  commandOf,
  configuredReach,
  listOf,
  loadConfig,
  textOf,
  writeCacheBytesOf,
} from '../platform/config/model/config.ts';
import { type DaemonArguments, readConfig } from '../platform/config/read-config.ts';
import { readSecretSetting, type SecretFileSetting } from '../platform/config/secret-file.ts';
import { PrivilegedConnection } from '../privileged/client/connection.ts';
import type { NodeFacts } from '../privileged/protocol.ts';
import { offerSocket } from '../privileged/socket-handover.ts';
import type { Workloads } from '../privileged/workloads.ts';

export interface Host {
  /** Whether there is a privileged process. */
  readonly isPrivileged: boolean;
  readonly facts: NodeFacts;
  readonly config: Config;
  /** Returns the configuration that a restart would load. Rejects with INVALID_CONFIG. */
  nextConfig(): Promise<Config>;
  /** Resolves if the privileged process has exited and was not restarted. */
  readonly lost: Promise<void>;
  /** Kills attempts that listen on these ports of the node, and returns their names. */
  reclaimPorts(ports: readonly number[]): Promise<readonly string[]>;
  readSecretSetting(this: void, name: SecretFileSetting): Promise<string | null>;
  markLent(this: void): Promise<void>;
  /** See `SleepAdapters`. */
  suspend(this: void): Promise<void>;
  readonly offerVirtualIp: OfferVirtualIp;
  readonly setPublishedPorts: SetPublishedPorts;
  /** Applies `controllers.write_cache_max`. Rejects if a limit is needed but cannot be set. */
  limitWriteCache(this: void, isSlow?: boolean): Promise<void>;
  readonly servers: ServerLauncher;
  /** Deletes the files of all persistent remote memory regions. */
  removeRegions(this: void): Promise<void>;
  hasRegionFiles(this: void): Promise<boolean>;
  /** Uses the registry login of the user that started the node. */
  readonly registries: RegistryClient;
  readonly upgrades: {
    /** Returns why this node cannot be upgraded remotely, or null. */
    obstacle(): Promise<string | null>;
    install(executable: Readable): Promise<void>;
    /** Call this after the node has stopped, and before the new executable starts. Never rejects. */
    prepareRestart(): Promise<void>;
  };
  workloads(log: Log): Promise<Workloads>;
  accounts(log: Log): Promise<HostAccounts>;
  close(): void;
}

/**
 * Connects to the privileged process if the node was started as root, and otherwise returns an
 * in-process implementation. Rejects with INVALID_CONFIG, INVALID_ARGUMENT or UNAVAILABLE.
 */
export async function openHost(home: string, args: DaemonArguments): Promise<Host> {
  // The uid alone does not imply a privileged process. A pool's provider can start an ephemeral worker
  // as the daemon's user, with a separate data directory.
  const hasRoot = process.getuid?.() === serviceUids.daemon && (await isDivided(home));
  return await (hasRoot ? remoteHost(home, args) : localHost(home, args));
}

async function remoteHost(home: string, { flags }: DaemonArguments): Promise<Host> {
  const clock = createSystemClock();
  const connection = new PrivilegedConnection(home, clock);
  const facts = await connection.facts();
  const config = loadConfig({ flags, env: process.env, file: facts.configFile });
  let published: Parameters<SetPublishedPorts>[0] | undefined;
  connection.onReconnect(async (channel) => {
    // A slow firewall must not delay the adoption of attempts.
    if (published) void channel.call('node.setPublishedPorts', published).catch(() => {});
  });
  return {
    isPrivileged: true,
    facts,
    config,
    async nextConfig() {
      const file = await connection.call('node.readConfigFile', {});
      return loadConfig({ flags, env: process.env, file });
    },
    lost: connection.lost,
    reclaimPorts: (ports) => connection.call('node.reclaimPorts', { ports }),
    readSecretSetting: (name) => connection.call('node.readSecretSetting', { name }),
    markLent: () => connection.call('node.markLent', {}),
    suspend: async () => await (await connection.channel()).call('node.suspend', {}),
    offerVirtualIp: () => connection.call('node.offerVirtualIp', {}),
    setPublishedPorts: (ports) => connection.call('node.setPublishedPorts', (published = ports)),
    limitWriteCache: (isSlow) =>
      connection.call('node.limitWriteCache', isSlow === undefined ? {} : { isSlow }),
    servers: {
      socketUid: serviceUids.daemon,
      async start(kind, listeners = []) {
        const channel = await connection.channel();
        const tags = listeners.map((fd) => offerSocket(home, fd));
        return await channel.call('server.start', { kind, listeners: tags });
      },
      wake: (pid) => void connection.call('server.wake', { pid }).catch(() => {}),
    },
    hasRegionFiles: () => connection.call('server.hasRegionFiles', {}),
    removeRegions: () => connection.call('server.removeRegions', {}),
    registries: new RegistryClient(async (repository, fd, abort) => {
      const channel = await connection.channel();
      const socket = offerSocket(home, fd);
      await channel.call('node.startRegistryProcess', { ...repository, socket }, abort);
    }, clock),
    upgrades: {
      obstacle: () => connection.call('upgrade.obstacle', {}),
      install: async (body) => await (await connection.channel()).call('upgrade.install', { body }),
      // Ignore the error: a successful restart ends the privileged process before it can respond.
      prepareRestart: () => connection.callLast('upgrade.restart', {}).catch(() => {}),
    },
    async workloads(log) {
      connection.useLog(log);
      const { remoteWorkloads } = await import('../privileged/client/remote-workloads.ts');
      return remoteWorkloads(connection, clock);
    },
    async accounts(log) {
      connection.useLog(log);
      const local = await pamAccounts(config, log);
      return {
        groupsOf: (account) => local.groupsOf(account),
        isLockedOrExpired: (account) => connection.call('accounts.isLockedOrExpired', { account }),
        verify: (account, password, source) =>
          connection.call('accounts.verify', { account, password, remoteHost: source }),
      };
    },
    close: () => connection.close(),
  };
}

async function localHost(home: string, args: DaemonArguments): Promise<Host> {
  const { configPath } = args;
  const { readMachineIds } = await import('../cluster/membership/identity/read-machine-ids.ts');
  const clock = createSystemClock();
  const configFile = await readConfigFile(home, configPath);
  const flags = portableSystem === null ? args.flags : portableFlags(args, configFile);
  const config = loadConfig({ flags, env: process.env, file: configFile });
  const attemptsDirectory = await attemptsRoot(home);
  return {
    isPrivileged: false,
    facts: {
      configFile,
      machineIds: await readMachineIds(process.env),
      attemptsDirectory,
      taskPath: await taskSearchPath(process.env['PATH']),
    },
    config,
    nextConfig: () => readConfig(home, { flags, configPath }),
    lost: Promise.withResolvers<void>().promise,
    async reclaimPorts(ports) {
      if (portableSystem !== null) return [];
      const { reclaimPorts } = await import('../execution/network/reclaim-ports.ts');
      return await reclaimPorts({ host: textOf(config, 'bind'), ports, attemptsDirectory }, clock);
    },
    readSecretSetting: (name) => readSecretSetting(config, name),
    markLent: () => markLent(home),
    suspend: () => runSuspendCommand(commandOf(config, 'worker.suspend_command')),
    offerVirtualIp: () =>
      Promise.reject(new MusterError('UNSATISFIABLE', 'the node must be started as root')),
    // Only root can change a firewall.
    setPublishedPorts: async () => {},
    limitWriteCache: (isSlow) => limitWriteCache(home, writeCacheBytesOf(config), isSlow),
    servers: sameUserLauncher(home, process.env['LD_LIBRARY_PATH']),
    hasRegionFiles: () => hasRegionFiles(home),
    removeRegions: () => rm(join(home, 'memory'), { recursive: true, force: true }),
    registries: new RegistryClient(
      registryProcesses(clock, listOf(config, 'worker.insecure_registries')),
      clock,
    ),
    upgrades: {
      obstacle: async () => remoteUpgradeObstacle(config),
      install: (executable) =>
        runUpgradeStep(['install', isLentMachine(home) ? 'lent' : 'managed'], executable),
      prepareRestart: async () => {},
    },
    async workloads(log) {
      const { createWorkloads } = await import('../privileged/workloads.ts');
      return createWorkloads({ home, attemptsDirectory, config, clock, log });
    },
    accounts: (log) => pamAccounts(config, log),
    close() {},
  };
}

/** Makes a node on Windows or macOS outbound-only, and rejects the settings that it cannot honour. */
function portableFlags(
  { flags }: DaemonArguments,
  file: NodeFacts['configFile'],
): DaemonArguments['flags'] {
  const config = loadConfig({ flags, env: process.env, file });
  if (configuredReach(config) === 'direct') throw needsLinux('the setting reach = "direct"');
  if (config['ports.gateway'].text !== null) throw needsLinux('the setting ports.gateway');
  return { ...flags, '--reach': 'outbound' };
}

async function pamAccounts(config: Config, log: Log): Promise<HostAccounts> {
  const { PamAccounts } = await import('../cluster/accounts/pam/pam-accounts.ts');
  return new PamAccounts({ service: textOf(config, 'pam.service') }, createSystemClock(), log);
}
