/**
 * The daemon's startup: locks the data directory, loads the identity, creates or joins a cluster,
 * and starts the node.
 */

import { mkdir } from 'node:fs/promises';
import {
  assertNoClusterCa,
  assertNoRunningClone,
  resolveLocalIdentity,
} from '../cluster/membership/identity/local-identity.ts';
import {
  publishNodeFile,
  readMembership,
  saveMembership,
} from '../cluster/membership/identity/membership-file.ts';
import { createMembershipState } from '../cluster/membership/identity/node/membership.ts';
import type { ClusterContext, ClusterDeps } from '../cluster/membership/node.ts';
import { assertNoInterruptedRestore } from '../core/high-availability/backups/backup.ts';
import type { NodeIdentity } from '../domain/cluster/credentials.ts';
import type { JoinAnswer } from '../domain/cluster/join-messages.ts';
import { checkPorts } from '../execution/network/free-port.ts';
import { currentUnixAccount } from '../execution/unix-accounts.ts';
import { toHex } from '../lib/bytes.ts';
import { MusterError } from '../lib/errors.ts';
import { portableSystem } from '../lib/operating-system.ts';
import type { Log } from '../lib/ports/log.ts';
import { type OutboundCause, outboundCauseTexts } from '../lib/reach.ts';
import { lockDataDirectory } from '../lib/system/directory-lock.ts';
import { openTelemetry } from '../observability/export/telemetry.ts';
import { observabilityLimits } from '../observability/limits.ts';
import { createRateLimitedLog, createTappedLog, LocalLog } from '../observability/logs/node-log.ts';
import { saveListeners } from '../platform/config/last-listeners.ts';
import {
  type Config,
  configuredReach,
  isEphemeral,
  outboundCauseOf,
  textOf,
} from '../platform/config/model/config.ts';
import type { DaemonArguments } from '../platform/config/read-config.ts';
import {
  freeSpaceForStartup,
  keepStartupBallast,
  storePath,
} from '../platform/store/data-directory.ts';
import { isPostgresUrl } from '../platform/store/model.ts';
import { type ControllerStore, openStore } from '../platform/store/open-store.ts';
import type { Host } from './host.ts';
import type { DaemonReport } from './model/start-report.ts';
import { createNodeDeps } from './node-deps.ts';
import { RunningNode } from './running-node.ts';

/** Long enough to create a cluster on a slow machine, without renewals. */
const creationLeaseMs = 60_000;

interface StartOptions extends DaemonArguments {
  /** Absolute path of MUSTER_HOME. */
  readonly home: string;
  readonly config: Config;
  readonly host: Host;
  readonly log: Log;
  /** The log file, or null if the log goes elsewhere, such as to the journal. */
  readonly logPath: string | null;
  /**
   * A join code or address for a node that is not yet a member. If null, the node creates a
   * cluster.
   */
  readonly join: string | null;
  report(report: DaemonReport): void;
}

/** Starts a node. If it is not yet a member of a cluster, it first creates or joins one. */
export async function startNode(options: StartOptions): Promise<RunningNode> {
  const { home, config, host, log, join, isJoining, report } = options;
  await mkdir(home, { recursive: true, mode: 0o700 });
  const path = storePath(textOf(config, 'store'), home);
  // On a node that was started as root, `dropPrivileges` has already freed the space.
  if (!host.isPrivileged) await freeSpaceForStartup(home, path);
  const unlock = await lockDataDirectory(home);
  try {
    await assertNoInterruptedRestore(home);
    const machine = createNodeDeps(home, config);
    const machineIds = host.facts.machineIds;
    const wallNow = machine.clock.wallNow();
    const identity = await resolveLocalIdentity(
      { home, log, machineIds, wallNow, removeRegions: host.removeRegions },
      options,
    );
    const readStored = () => readMembership(home, identity);
    const stored = isJoining
      ? await (await import('../cluster/membership/enrolment/node.ts')).assertNotJoined(
          readStored(),
          wallNow,
        )
      : await readStored();
    if (isEphemeral(config) && (stored || join === null)) throw notNewWorker(config);
    const isController = stored?.node.roles.includes('controller') ?? join === null;
    if (isController && portableSystem !== null) throw portableController();
    if (isController && configuredReach(config) === 'outbound') throw outboundController(config);
    if (stored && isController) await assertNoRunningClone(stored);
    const setting = textOf(config, 'store');
    const open = () =>
      openStore({
        path,
        setting,
        readPassword: () => host.readSecretSetting('store_password_file'),
        clock: machine.clock,
        clusterId: stored?.cluster.id,
        acceptsLoss: options.acceptsLoss,
      });
    // Open the store now only on a single controller. With several, it is opened later, and the node
    // keeps working if that fails.
    const store = isController && (stored?.controllers.length ?? 1) === 1 ? await open() : null;
    const membership = stored ?? (await createOrJoinCluster(options, machine, identity, store));
    // A restored backup has no such file.
    await publishNodeFile(home, membership);
    const context = await contextOf(options, machine, identity, membership);
    const { https, gossip, link } = context.ports;
    // Port 0 means any free port.
    const outbound = outboundCauseOf(config, membership);
    const ports = [https, outbound ? 0 : gossip, isController ? link : 0].filter(
      (port) => port > 0,
    );
    for (const attempt of await host.reclaimPorts(ports)) {
      log.warn('killed a task that was listening on a port of this node', { attempt });
    }
    const node = new RunningNode({
      home,
      context,
      host,
      store,
      storePath: isPostgresUrl(setting) ? null : path,
      openStore: open,
      report,
      unlock,
    });
    await node.start();
    await saveListeners(home, config);
    void node.stopped.then(keepStartupBallast(home, machine.clock));
    const notice = !stored && outbound && outbound !== 'setting' && outboundNotice(outbound);
    const warning = [node.exposure, notice].filter(Boolean).join('; ');
    report({
      ready: true,
      created: !stored && join === null,
      node: membership.node.name,
      ...(warning !== '' && { warning }),
    });
    return node;
  } catch (error) {
    await unlock();
    throw error;
  }
}

/** Creates a new cluster or joins an existing one. */
async function createOrJoinCluster(
  { home, config, host, join, log, report }: StartOptions,
  machine: ClusterDeps,
  identity: NodeIdentity,
  store: ControllerStore | null,
): Promise<JoinAnswer> {
  if (join !== null) await assertNoClusterCa(home);
  // Check before joining, so that a wrong address leaves no membership behind.
  const { link, https, gossip } = portsOf(config);
  await checkPorts(textOf(config, 'bind'), [
    https,
    ...(configuredReach(config) === 'outbound' ? [] : [gossip]),
    ...(store ? [link] : []),
  ]);
  let membership: JoinAnswer;
  if (store) {
    const { createCluster, clusterOptionsFromConfig: wantedCluster } = await import(
      '../cluster/membership/enrolment/controller/create-cluster.ts'
    );
    const { AuthorityStore } = await import('../cluster/membership/pki/x509/authority-store.ts');
    const authorities = new AuthorityStore(home, machine.clock, machine.localAddresses.domain);
    // Acquire the leader lease first, because a PostgreSQL store accepts commits only from its holder.
    const lease = 'lease' in store ? store.lease : null;
    if ((await lease?.acquire(identity.nodeId, creationLeaseMs)) === null) throw databaseInUse();
    try {
      membership = await createCluster(
        { ...machine, store, identity, makeAuthority: (...args) => authorities.first(...args) },
        { ...wantedCluster(config, machine.localAddresses), admin: startingAccount(host) },
      );
    } finally {
      await lease?.release();
    }
  } else {
    const { joinCluster } = await import('../cluster/membership/enrolment/node.ts');
    membership = await joinCluster(machine, identity, join ?? '', (digits, cluster) => {
      // Also log the digits, because the log is the only output of a node in a container.
      const approval = { digits, cluster };
      log.info(
        'waiting for approval: compare the digits on the controller, then run `muster nodes approve`',
        approval,
      );
      report(approval);
    });
  }
  await saveMembership(home, identity, membership);
  return membership;
}

/** The Unix account of the person who started the daemon, which may since have given up root. */
function startingAccount({ isPrivileged }: Host): string {
  return isPrivileged ? (process.env['SUDO_USER'] ?? 'root') : currentUnixAccount().username;
}

function outboundNotice(cause: OutboundCause): string {
  return `this node is outbound-only because ${outboundCauseTexts[cause]}: it runs tasks and services, but has no remote memory or multi-node jobs`;
}

function notNewWorker(config: Config): MusterError {
  return new MusterError('INVALID_CONFIG', 'only a new node can be an ephemeral worker', {
    details: `${config['ephemeral.enabled'].origin}: ephemeral.enabled is "on"`,
    suggestion: 'remove the setting, or run: muster join CODE --ephemeral',
  });
}

function portableController(): MusterError {
  return new MusterError('UNSATISFIABLE', 'a controller cannot run on Windows or macOS', {
    suggestion: 'create the cluster on Linux or in WSL 2, then run here: muster join CODE',
  });
}

function outboundController({ reach }: Config): MusterError {
  return new MusterError('INVALID_CONFIG', 'a controller cannot be outbound-only', {
    details: `${reach.origin}: reach is "outbound", but workers must connect to a controller`,
    suggestion: 'remove the setting, or join an existing cluster: muster join CODE',
  });
}

function databaseInUse(): MusterError {
  return new MusterError('CONFLICT', 'another controller is using this database', {
    suggestion:
      'to add this machine to that cluster, run `muster join`; otherwise use another database',
  });
}

function portsOf(config: Config): ClusterContext['ports'] {
  const port = (name: 'https' | 'link' | 'gossip') => Number(textOf(config, `ports.${name}`));
  return { https: port('https'), link: port('link'), gossip: port('gossip') };
}

async function contextOf(
  { home, config, host, log, logPath }: StartOptions,
  machine: ClusterDeps,
  identity: NodeIdentity,
  joined: JoinAnswer,
): Promise<ClusterContext> {
  const { clock } = machine;
  const tapped = createTappedLog(log, clock, observabilityLimits.logLinesRetainedMax);
  const bounded = { ...tapped, ...createRateLimitedLog(tapped, clock) };
  const state = createMembershipState(
    identity,
    joined,
    (next) => saveMembership(home, identity, next),
    bounded,
  );
  const telemetry = await openTelemetry({
    config,
    clock,
    env: process.env,
    log: bounded,
    sender: () => ({
      node: state.membership().node.name,
      cluster: state.membership().cluster.name,
    }),
    readHeadersFile: () => host.readSecretSetting('otlp.headers_file'),
  });
  return {
    ...machine,
    ...state,
    telemetry,
    identity,
    log: bounded,
    nodeLog: new LocalLog({ tap: tapped, path: logPath, clock }),
    boot: toHex(machine.random.bytes(6)),
    ports: portsOf(config),
  };
}
