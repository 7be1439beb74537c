/** Minimal controller adapters for tests. */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { RelayServer } from '../../apps/gateway/relay-server.ts';
import { openSecretBox } from '../../apps/secrets/secret-box.ts';
import { ScryptPasswords } from '../../cluster/accounts/scrypt-passwords.ts';
import { createCluster } from '../../cluster/membership/enrolment/controller/create-cluster.ts';
import { testIdentity } from '../../cluster/membership/enrolment/testing.ts';
import type { SigningAuthority } from '../../cluster/membership/identity/ports.ts';
import { MemoryAuthorityKeys } from '../../cluster/membership/pki/testing/ca.ts';
import { createAuthority, openAuthority } from '../../cluster/membership/pki/x509/authority.ts';
import { createCertificateRequest } from '../../cluster/membership/pki/x509/certificate-request.ts';
import { createArchiver } from '../../core/high-availability/backups/archiver.ts';
import { leaderStatus } from '../../core/high-availability/model/overview.ts';
import type { Leadership } from '../../core/high-availability/ports.ts';
import { FileBlobs } from '../../core/task-files/blob-store.ts';
import type { ControllerAddress } from '../../domain/cluster/join-messages.ts';
import { commandProcesses } from '../../interfaces/web/command-process/command-line.ts';
import { logLevels, matchesLogQuery } from '../../lib/log-line.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log, NodeLog } from '../../lib/ports/log.ts';
import type { ExecutableFiles } from '../../lib/ports/process.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { NodeProcess } from '../../lib/system/process-monitor.ts';
import { createSystemRandom } from '../../lib/system/random.ts';
import { createChannel } from '../../observability/alerts/channels.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { ControllerDeps } from '../controller/controller.ts';

/** A log that records its lines. */
export interface TestLog extends Log {
  readonly lines: { readonly message: string; readonly fields: unknown }[];
}

const program = 'muster';
/**
 * A fake source of executables, because real ones take seconds to build. `tests/package` tests the
 * real ones.
 */
const testPrograms: ExecutableFiles = {
  get: async () => ({
    sizeBytes: program.length,
    sha256: createHash('sha256').update(program).digest('hex'),
    open: () => Readable.from([Buffer.from(program)]),
  }),
};

/** Weak scrypt parameters, for speed. */
const weakScryptParameters = { n: 16, r: 1, p: 1 };

/** Creates a cluster in the store, which must be open, and returns adapters for its controller. */
export async function testControllerDeps(
  store: Store,
  clock: Clock,
  overrides: Partial<ControllerDeps> = {},
) {
  const home = await mkdtemp(join(tmpdir(), 'controller-deps-'));
  const { membership, authority, keyPem } = await newCluster(store, clock);
  const address = { node_id: membership.node.id, https: '127.0.0.1:0', link: '127.0.0.1:0' };
  const standbys: ControllerAddress[] = [];
  const log = testLog();
  const blobs = new FileBlobs(join(home, 'blobs'), clock);
  await blobs.start();
  const ownProcess = new NodeProcess();
  const controllerDeps: ControllerDeps = {
    clock,
    log,
    blobs,
    ownProcess,
    commandLine: commandProcesses(createSystemClock()),
    regionClient: async (find) =>
      new (await import('../../client/remote-memory.ts')).RemoteMemory(find),
    random: createSystemRandom(),
    boot: 'abcdef',
    node: () => ({ ...membership.node, version: '1.2.3' }),
    nodeLog: testNodeLog,
    telemetry: { exportSpans: null, dropped: () => ({}) },
    passwords: new ScryptPasswords(weakScryptParameters),
    secretBox: await openSecretBox(join(home, 'secrets')),
    fileRetention: { bytesMax: null, accountBytesMax: null, ageMsMax: 30 * 24 * 3600 * 1000 },
    hostAccounts: null,
    oidcProvider: null,
    consoleUrl: null,
    sharing: 'on',
    baseDomain: null,
    acmeIssuer: null,
    createRelay: (deps) => new RelayServer(clock, deps),
    serverKeyPem: () => keyPem,
    lanProbe: { domain: () => null, isNodeAt: async () => false, resolveName: async () => [] },
    programs: testPrograms,
    stdinDirectory: join(home, 'stdin'),
    metricsDirectory: join(home, 'metrics'),
    createChannel: (settings) => createChannel(settings, clock, {}),
    alertWatcher: null,
    stateFile: { read: async () => null },
    restartController: () => assert.fail('no node has a newer state'),
    archiver: createArchiver({
      home,
      clock,
      store: { backup: (path) => store.backup(path), onCommit: () => () => {} },
      filesBytesMax: 0,
    }),
    backupSettings: { isEnabled: false, intervalMs: 900_000, node: null, directory: null },
    imageByDigest: async () => null,
    openAuthority: async () => ({
      signing: authority,
      keys: new MemoryAuthorityKeys(clock, authority),
    }),
    listener: () => ({ port: 0, start: async () => {}, stop: async () => {} }),
    address: () => address,
    leadership: singleController(address, standbys),
    holdsLease: () => true,
    nameResponder: () => assert.fail('a single controller publishes no name'),
    gossipCounts: () => testGossipCounts,
    gossipKeys: () => [membership.gossip_key],
    isGossipKeyPinned: true,
    useGossipKeys: async () => {},
    prune: () => {},
    followCa: async () => {},
    onJoinRequest: () => {},
    ...overrides,
  };
  const release = async () => {
    ownProcess.stop();
    await rm(home, { recursive: true });
  };
  return { controllerDeps, home, log, membership, authority, keyPem, address, standbys, release };
}

/** The leadership of a controller that cannot add others. The end-to-end tests cover the real one. */
function singleController(
  address: ControllerAddress,
  standbys: readonly ControllerAddress[],
): Leadership {
  const unsupported = () => Promise.reject(new Error('this controller has no replication'));
  return {
    engine: () => 'sqlite',
    knownSet: () => ({ generation: 0, revision: 0, controllers: [address, ...standbys] }),
    adoptSet: async () => {},
    statusOf: () => leaderStatus,
    fileStatus: () => ({ singleCopies: 0, problems: new Map() }),
    requirements: unsupported,
    grow: unsupported,
    shrink: unsupported,
    transferTo: unsupported,
  };
}

async function newCluster(store: Store, clock: Clock) {
  const identity = testIdentity();
  let made: SigningAuthority | undefined;
  const membership = await createCluster(
    {
      store,
      clock,
      random: createSystemRandom(),
      identity,
      makeRequest: createCertificateRequest,
      async makeAuthority(clusterName, domain) {
        const files = await createAuthority({ clusterName, domain, wallNow: clock.wallNow() });
        made = openAuthority({ ...files, domain, wallNow: () => clock.wallNow() });
        return made;
      },
    },
    {
      name: 'home',
      admin: 'owner',
      nodeName: 'first',
      addresses: ['127.0.0.1'],
      link: '127.0.0.1:7947',
      https: '127.0.0.1:7443',
    },
  );
  return {
    membership,
    authority: made ?? raise('no CA was made'),
    keyPem: identity.tlsKeys.daemon,
  };
}

/** A daemon log with one line of each level. */
export const testNodeLog: NodeLog = {
  async *read(filter) {
    const time = new Date(0).toISOString();
    for (const level of logLevels) {
      const line = { time, level, message: `a line of ${level}`, fields: { node: 'first' } };
      if (matchesLogQuery(line, filter, 0)) yield line;
    }
  },
};

const testGossipCounts = {
  members: 3,
  failed: 1,
  health_score: 0,
  intent_queue: 1,
  event_queue: 2,
  query_queue: 4,
  broadcasts_dropped: 5,
  packets: 100,
  unsent_packets: 6,
  unreadable: 7,
};

function testLog(): TestLog {
  const lines: { message: string; fields: unknown }[] = [];
  const add = (message: string, fields?: unknown) => void lines.push({ message, fields });
  return { lines, debug: add, info: add, warn: add, error: add };
}

function raise(message: string): never {
  throw new Error(message);
}
