/** The parts of the daemon that CLI commands load on demand. */

import type { FirewallConsent } from '../../cluster/install/model/firewall.ts';
import type {
  ExpectedSignature,
  PinnedKey,
  SignedFields,
} from '../../cluster/install/model/signature.ts';
import type { DiscoveryView, RunningNodeView } from '../../cluster/membership/discovery/api.ts';
import type { BackupView } from '../../core/nodes/api/local-node.ts';
import type { ProviderDefinition } from '../../core/pools/model/definition.ts';
import type { OpenHandover } from '../../core/task-files/model/handover.ts';
import type { DaemonReport } from '../../daemon/model/start-report.ts';
import type { MigratedStore, StoreMigration } from '../../daemon/model/store-migration.ts';
import type { LendingChange } from '../../domain/nodes/lending-change.ts';
import type { Command, Reversible } from '../../lib/command-text.ts';
import type { ProxySettings } from '../../lib/proxy-variables.ts';
import type { DoctorReport } from '../../observability/doctor/model/diagnose.ts';
import type { Config } from '../../platform/config/model/config.ts';

interface DaemonModule {
  /** Runs the node until it is stopped; resolves with the exit code. */
  main(argv: readonly string[], report: (report: DaemonReport) => void): Promise<number>;
}

interface RootModule {
  /** Starts the privileged process, then runs Muster with the arguments `next` as an unprivileged user. */
  dropPrivileges(daemonArguments: readonly string[], next: readonly string[]): Promise<never>;
}

interface RestoredBackup {
  readonly files: readonly string[];
  readonly createdAt: string;
  readonly isMoved: boolean;
  readonly wasPostgres: boolean;
}

interface CommandsModule {
  needsConsent(this: void, home: string, argv: readonly string[]): Promise<boolean>;
  saveConsent(this: void, home: string, argv: readonly string[]): Promise<string>;
  readSavedProxy(this: void, home: string): Promise<ProxySettings | undefined>;
  saveProxy(this: void, home: string, settings: ProxySettings): Promise<void>;
  restoreBackup(directory: string, home: string, isForced: boolean): Promise<RestoredBackup>;
  restoreArchive(
    path: string,
    recoveryKey: string,
    home: string,
    isForced: boolean,
  ): Promise<RestoredBackup>;
  migrateStore(home: string, migration: StoreMigration): Promise<MigratedStore>;
  backUpAsRoot(
    home: string,
    directory: string,
    create: (directory: string) => Promise<BackupView>,
  ): Promise<BackupView>;
  /** On a lent machine, stores a change of the lending rules before `apply` sends it to the daemon. */
  withLenderChange<Result>(
    home: string,
    change: LendingChange,
    apply: () => Promise<Result>,
  ): Promise<Result>;
  removeState(home: string): Promise<void>;
  /** Deletes a data directory whose node has stopped. */
  removeData(home: string): Promise<void>;
  /** Records the owner's consent to run a pool's provider on this node. Null withdraws it. */
  saveProvider(home: string, pool: string, definition: ProviderDefinition | null): Promise<void>;
  /** Returns null if this node has no provider for the pool. */
  readProvider(home: string, pool: string): Promise<ProviderDefinition | null>;
  /** Returns the key that verifies upgrades of an installed executable, or null if none is pinned. */
  readPinnedKey(executable: string): Promise<PinnedKey | null>;
  pinKey(executable: string, key: string): Promise<void>;
  /** Returns why root must not adopt the data directory of this user, or undefined. */
  adoptionObstacle(
    home: string,
    uid: number,
  ): Promise<readonly [details: string, suggestion: string] | undefined>;
  /** The entries that an adoption omits. */
  readonly discarded: readonly string[];
  restrictModes(home: string): Promise<void>;
  copySecretFiles(copy: string, home: string, uid: number): Promise<void>;
  /** Returns the flags for the addresses and ports of the node's last start. */
  lastListenerArguments(home: string): Promise<readonly string[]>;
  localBuildPublicKey(home: string): Promise<string | null>;
  /** Verifies an executable without running it. Rejects with INVALID_ARGUMENT. */
  verifyExecutable(path: string, expected: ExpectedSignature): Promise<SignedFields>;
  hashOfFile(path: string): Promise<string>;
  /** Returns the part of a path that other users cannot traverse, if there is one. */
  restrictsSandboxes(): boolean;
  readonly UndoScript: new (
    path: string,
  ) => {
    lines(): Promise<readonly string[]>;
    record(command: Command): Promise<void>;
    apply(change: Reversible): Promise<void>;
    undo(line: string): Promise<void>;
    forget(line: string): Promise<void>;
  };
  readConsent(home: string): Promise<FirewallConsent | null>;
  writeConsent(consent: FirewallConsent): Promise<void>;
  findPrivateDirectory(path: string): string | undefined;
  /** Copies the running executable, or builds one from the running sources. */
  writeOwnExecutable(path: string): Promise<void>;
  processTree(pid: number): Promise<readonly number[]>;
  programFingerprint(): Promise<string>;
  discover(
    argv: readonly string[],
    onHeard: (found: DiscoveryView) => void,
  ): Promise<DiscoveryView>;
  /** @param queryNode Returns the state of the local node, or null if it is not running. */
  runDiagnostics(queryNode: () => Promise<RunningNodeView | 'slow' | null>): Promise<DoctorReport>;
}

interface ConfigModule {
  useStandardUmask(this: void): void;
  isLentMachine(home: string): boolean;
  externalAttemptsDirectory(this: void, home: string): string;
  markLent(home: string): Promise<void>;
  /** @param given `configPath` overrides the configuration file in the data directory. */
  readConfig(home: string, given: { readonly configPath: string | null }): Promise<Config>;
  /** Rejects with INVALID_CONFIG if the data directory is from an incompatible version. */
  assertDataFormat(home: string): Promise<void>;
}

/**
 * The daemon code that CLI commands run in their own process. The entry point injects these lazy
 * loaders, so that a command loads only the code that it uses, and no command imports the daemon's
 * internals.
 */
export interface DaemonCode {
  daemon(): Promise<DaemonModule>;
  root(): Promise<RootModule>;
  commands(): Promise<CommandsModule>;
  config(): Promise<ConfigModule>;
  readonly openHandover?: OpenHandover;
}
