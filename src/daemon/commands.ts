/**
 * Operations that CLI commands run in their own process, without a daemon: restore, store migration,
 * discovery and doctor.
 */

import { existsSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { hostSigninFacts } from '../cluster/accounts/pam/pam-accounts.ts';
import type { DiscoveryView } from '../cluster/membership/discovery/api.ts';
import {
  assertNotJoined,
  readMembershipStatus,
} from '../cluster/membership/identity/membership-file.ts';
import { readMachineIds } from '../cluster/membership/identity/read-machine-ids.ts';
import {
  type RestoredBackup,
  restoreBackup as restore,
  restoreExtracted,
  stateProblem,
} from '../core/high-availability/backups/backup.ts';
import { checkEtcd } from '../core/high-availability/etcd-program.ts';
import { isPortTaken } from '../execution/network/free-port.ts';
import { membershipPath, rootHome } from '../lib/data-directory.ts';
import { toMusterError } from '../lib/errors.ts';
import { portableSystem } from '../lib/operating-system.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { type HelperProcess, startUnprivileged } from '../lib/system/confined-process.ts';
import { assertDataFormat } from '../lib/system/data-format.ts';
import { readMachineFacts } from '../observability/doctor/machine-facts.ts';
import type { DoctorReport } from '../observability/doctor/model/diagnose.ts';
import {
  type DoctorTools,
  runDoctorChecks as examineMachine,
} from '../observability/doctor/node.ts';
import { readConfigFile } from '../platform/config/config-file.ts';
import { retiredSettingWarnings, textOf } from '../platform/config/model/config.ts';
import { ownHome, readArguments, readConfig } from '../platform/config/read-config.ts';
import { removeState as removeData, storePath } from '../platform/store/data-directory.ts';
import { isPostgresUrl } from '../platform/store/model.ts';
import { removeUnusedCopies } from '../privileged/startup/public-program.ts';
import type { MigratedStore, StoreMigration } from './model/store-migration.ts';
import { createNodeDeps } from './node-deps.ts';
import type { scanOperations } from './scan/protocol.ts';

export { pinKey, readPinnedKey } from '../cluster/install/pinned-key.ts';
export { hashOf as hashOfFile, verifyExecutable } from '../cluster/install/signed-file.ts';
export { localBuildPublicKey } from '../cluster/install/signing-keys.ts';
export { backUpAsRoot } from '../privileged/backup.ts';
export { withLenderChange } from '../privileged/lender-changes.ts';

const scannerBytesMax = 512 << 20;

/** Resolves with null on Windows and macOS, and if the test cannot start, as on a full disk. */
async function runSelfTest() {
  if (portableSystem !== null) return null;
  return await (await import('./self-test.ts')).runSelfTest().catch(() => null);
}

/** Returns the pids of a process and all its descendants. */
export async function processTree(pid: number): Promise<readonly number[]> {
  const { descendants, readProcessTable } = await import('../lib/system/process-table.ts');
  return [pid, ...descendants(await readProcessTable(), pid)];
}

/**
 * Deletes all of a node's data, and the copies of Muster's program files that no node uses any
 * more.
 */
export async function removeState(home: string): Promise<void> {
  const { removeWithLeftovers } = await import('../execution/runtimes/engine/leftovers.ts');
  await removeWithLeftovers(home, process.env, () => removeData(home));
  await removeUnusedCopies();
}

/**
 * Restores a backup into an empty data directory. See `restoreBackup` in
 * core/high-availability/backups/backup.ts.
 */
export async function restoreBackup(
  directory: string,
  home: string,
  isForced = false,
): Promise<RestoredBackup> {
  const machineIds = await readMachineIds(process.env);
  const readStoreSetting = async () => textOf(await readConfig(directory), 'store');
  const wallNow = createSystemClock().wallNow();
  return await restore({ directory, home, machineIds, wallNow, isForced }, readStoreSetting);
}

/** Like `restoreBackup`, for an encrypted backup. Rejects with UNAUTHENTICATED for a wrong key. */
export async function restoreArchive(
  path: string,
  recoveryKey: string,
  home: string,
  isForced = false,
): Promise<RestoredBackup> {
  const { extractArchive } = await import('../core/high-availability/backups/archive-file.ts');
  return await restoreExtracted(
    home,
    (directory) => extractArchive(path, recoveryKey, directory),
    (directory) => restoreBackup(directory, home, isForced),
  );
}

/** Loads the storage engines only for this command. */
export async function migrateStore(
  home: string,
  migration: StoreMigration,
): Promise<MigratedStore> {
  await assertDataFormat(home);
  return await (await import('./migrate-store.ts')).migrateStore(home, migration);
}

/**
 * Listens for clusters and announces that this machine wants to join.
 * @param argv The arguments with which the daemon will be started in order to join.
 * @throws CONFLICT if this machine is already a member.
 */
export async function discover(
  argv: readonly string[],
  onUpdate: (found: DiscoveryView) => void,
): Promise<DiscoveryView> {
  const args = readArguments(argv);
  const home = ownHome();
  if (!args.isNewIdentity) await assertNotJoined(home);
  const config = await readConfig(home, args);
  await using scanner = startScanner();
  const { body } = await scanner.call('discover', { home, config });
  let found: DiscoveryView = { enabled: true, clusters: [], interfaces: [] };
  for await (const line of createInterface({ input: body })) {
    // The value needs no validation, because it is only displayed or used as an address to join.
    found = JSON.parse(line) as DiscoveryView;
    onUpdate(found);
  }
  return found;
}

/** If this command runs as root, the process runs as the daemon's user, which has the same keys. */
function startScanner(): HelperProcess<typeof scanOperations> {
  return startUnprivileged(
    '__scan',
    { [Symbol.dispose]() {} },
    {
      name: 'the process that listens on the network',
      memoryBytesMax: scannerBytesMax,
      clock: createSystemClock(),
    },
  );
}

/**
 * Examines this machine and its network, whether or not the node is running.
 * @param queryNode Returns the status of the local node, or null if it is not running.
 * @throws INVALID_CONFIG
 */
export async function runDiagnostics(queryNode: DoctorTools['queryNode']): Promise<DoctorReport> {
  const userHome = ownHome();
  // A user without a node of their own examines root's node.
  const hasUserNode = process.env['MUSTER_HOME'] || existsSync(membershipPath(userHome));
  const home = hasUserNode || !existsSync(rootHome) ? userHome : rootHome;
  const machine = createNodeDeps(home, await readConfig(home));
  const { config, clock } = machine;
  await using scanner = startScanner();
  const store = textOf(config, 'store');
  const findStore = () => (isPostgresUrl(store) ? null : storePath(store, home));
  const tools: DoctorTools = {
    readJoinedNode: async () => readMembershipStatus(home, await readMachineIds(process.env)),
    stateProblem: (joined) =>
      stateProblem(
        home,
        findStore,
        joined?.membership.node.roles,
        (joined?.membership.controllers.length ?? 0) > 1,
      ),
    etcdProblem: async () =>
      isPostgresUrl(store) ? null : await checkEtcd(home).then(() => null, toMusterError),
    readMachine: async (isController) => ({
      ...(await readMachineFacts(home, config['worker.microvm_kernel'].text ?? undefined)),
      hasVirtualIp: config['gateway.virtual_ip'].text !== null,
      hostSignin: isController ? await hostSigninFacts(home, config, clock) : null,
    }),
    isPortTaken: (port) => isPortTaken(textOf(config, 'bind'), port),
    retiredSettings: async () =>
      retiredSettingWarnings({ env: process.env, file: await readConfigFile(home, null) }),
    queryNode,
    runSelfTest,
    queryTimeServer: (host) => scanner.call('queryTimeServer', { host }),
    probeNetwork: (query) => scanner.call('probeNetwork', { home, config, query }),
  };
  return await examineMachine(machine, tools);
}

export { readConsent, writeConsent } from '../cluster/install/firewall-consent.ts';
export { readProvider, saveProvider } from '../core/pools/provider-files.ts';
export { restrictsSandboxes } from '../lib/system/apparmor.ts';
export { findPrivateDirectory } from '../lib/system/private-directory.ts';
export { UndoScript } from '../lib/system/undo-script.ts';
export { lastListenerArguments } from '../platform/config/last-listeners.ts';
export { readSavedProxy, saveProxy } from '../platform/config/saved-proxy.ts';
export { programFingerprint, writeOwnExecutable } from '../privileged/startup/public-program.ts';
export { adoptionObstacle, copySecretFiles, discarded, restrictModes } from './adoptable.ts';
export { needsConsent, saveConsent } from './unconfined-consent.ts';
export { removeData };
