/** The privileged process's handlers for settings, shared directories and host accounts. */

import { keepalivedFor } from '../../apps/gateway/keepalived.ts';
import { PamAccounts } from '../../cluster/accounts/pam/pam-accounts.ts';
import { NodeFirewall } from '../../cluster/install/node-firewall.ts';
import { readMachineIds } from '../../cluster/membership/identity/read-machine-ids.ts';
import { runSuspendCommand } from '../../core/sleep/suspend.ts';
import { isInside } from '../../domain/nodes/shares.ts';
import { registryProcesses } from '../../execution/images/registry-process.ts';
import { reclaimPorts } from '../../execution/network/reclaim-ports.ts';
import { MusterError } from '../../lib/errors.ts';
import { limitWriteCache } from '../../lib/linux/write-cache.ts';
import { markLent } from '../../lib/system/machine-mode.ts';
import { taskSearchPath } from '../../lib/system/task-paths.ts';
import { readConfigFile } from '../../platform/config/config-file.ts';
import {
  type ConfigSources,
  commandOf,
  listOf,
  textOf,
  writeCacheBytesOf,
} from '../../platform/config/model/config.ts';
import { readSecretSetting } from '../../platform/config/secret-file.ts';
import { readLendingRules } from '../lending-rules.ts';
import type { HandlerGroup, SessionContext } from './session-context.ts';

/** Shared by all sessions, so that a daemon that reconnects does not start a second keepalived. */
let offerVirtualIp: (() => Promise<boolean>) | undefined;
/** Outlives a session, as the gateway does. */
let firewall: NodeFirewall | undefined;

export function hostHandlers(
  { home, config, attemptsDirectory, clock, log, workloads, sockets }: SessionContext,
  configFile: ConfigSources['file'],
): HandlerGroup<'node' | 'shares' | 'accounts'> {
  const pam = new PamAccounts({ service: textOf(config, 'pam.service') }, clock, log);
  /**
   * Returns the PAM adapter only if `pam.enabled` is on. Otherwise a compromised daemon could guess
   * host passwords even on a machine that does not use host accounts.
   */
  const accounts = () => {
    if (textOf(config, 'pam.enabled') === 'on') return pam;
    throw new MusterError('PERMISSION_DENIED', 'host accounts are disabled by pam.enabled');
  };
  return {
    async 'node.describe'() {
      // Every session begins with this call.
      await sockets.listen();
      return {
        configFile,
        machineIds: await readMachineIds(process.env),
        attemptsDirectory,
        taskPath: await taskSearchPath(process.env['PATH']),
      };
    },
    'node.readConfigFile': () => readConfigFile(home, configFile?.path ?? null),
    'node.readSecretSetting': ({ name }) => readSecretSetting(config, name),
    'node.markLent': () => markLent(home),
    'node.offerVirtualIp': (offerVirtualIp ??= keepalivedFor(
      config['gateway.virtual_ip'].text,
      clock,
    )),
    'node.setPublishedPorts': (ports) =>
      (firewall ??= new NodeFirewall(home, clock)).setPublishedPorts(ports, log),
    'node.limitWriteCache': ({ isSlow }) =>
      limitWriteCache(home, writeCacheBytesOf(config), isSlow),
    'node.suspend': async () => {
      if (!(await readLendingRules(home, config)).sleep_after_ms)
        throw new MusterError('PERMISSION_DENIED', 'root has not allowed this machine to sleep');
      await runSuspendCommand(commandOf(config, 'worker.suspend_command'));
    },
    async 'node.startRegistryProcess'({ socket, ...repository }, abort) {
      using offered = sockets.take(socket);
      const start = registryProcesses(clock, listOf(config, 'worker.insecure_registries'));
      await start(repository, offered.fd, abort);
    },
    'node.reclaimPorts': ({ ports }) =>
      reclaimPorts({ host: textOf(config, 'bind'), ports, attemptsDirectory }, clock),
    async 'shares.inspect'({ path, share }) {
      const { sharedDirectories: directories } = workloads;
      return await directories.inspect(
        share ? await directories.shareable(path, share.isWritable, share.owner) : path,
      );
    },
    'shares.find': async ({ isForEngine, ...mount }) =>
      await workloads.sharedDirectories.find(
        mount,
        await readLendingRules(home, config),
        isForEngine,
      ),
    async 'shares.serve'({ add, ...ended }) {
      const rules = await readLendingRules(home, config);
      const summary = await workloads.exportTable.review(ended, rules);
      if (add === undefined) return summary;
      // An admin acts as the owner of the served directory, because a share around it may belong to root.
      const writable = (rules.writable_directories ?? []).filter(
        (it) => !add.user?.is_admin || isInside(it, add.directory),
      );
      const shares = { ...rules, writable_directories: writable };
      const { path, identity } = await workloads.sharedDirectories.find(add, shares, false);
      return {
        ...summary,
        added: await workloads.exportTable.add({ ...add, source: path }, rules, identity),
      };
    },
    'accounts.isLockedOrExpired': ({ account }) => accounts().isLockedOrExpired(account),
    'accounts.verify': ({ account, password, remoteHost }) =>
      accounts().verify(account, password, remoteHost),
  };
}
