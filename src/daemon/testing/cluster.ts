/** A real controller with its API server, for integration tests. */

import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import type { Services } from '../../apps/services/controller/services.ts';
import type { Sessions } from '../../cluster/accounts/controller/sessions.ts';
import type { NetworkView } from '../../cluster/membership/discovery/api.ts';
import type { ControllerView } from '../../cluster/membership/enrolment/api.ts';
import type { Enrolment } from '../../cluster/membership/enrolment/controller/enrolment.ts';
import { type Applicant, joinByCode } from '../../cluster/membership/enrolment/node.ts';
import { audit, testApplicant, testServer } from '../../cluster/membership/enrolment/testing.ts';
import type { MemberView } from '../../cluster/membership/gossip/api.ts';
import type { Authority } from '../../cluster/membership/identity/ports.ts';
import { createCertificateRequest } from '../../cluster/membership/pki/x509/certificate-request.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { NodeMetrics } from '../../core/nodes/controller/metrics.ts';
import type { Queue } from '../../core/tasks/controller/queue.ts';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { decodeJoinCode } from '../../domain/cluster/join-code-text.ts';
import type { JoinAnswer } from '../../domain/cluster/join-messages.ts';
import type { LendingChange } from '../../domain/nodes/lending-change.ts';
import { unrestrictedLending } from '../../domain/nodes/lending-rules.ts';
import type { ApiRole } from '../../domain/roles.ts';
import { consoleDirectory } from '../../interfaces/web/console-files.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { LineConnection, LineHandlers } from '../../lib/ports/network.ts';
import type { ConsoleFiles } from '../../lib/ports/process.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import type { Alerts } from '../../observability/alerts/controller/alerts.ts';
import type { ChannelsDeps } from '../../observability/alerts/controller/channels.ts';
import type { ControllerEndpoints } from '../../platform/controller.ts';
import type { Failover, ForwardTarget } from '../../platform/http/forwarder.ts';
import { ApiServer } from '../../platform/http/server.ts';
import { type ServerTiming, serverTiming } from '../../platform/http/server-timing.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import { WebSocketAcceptor } from '../../platform/link/websocket-channel.ts';
import type { Store } from '../../platform/store/ports.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { type ControllerDeps, openController } from '../controller/controller.ts';
import type { ControllerModules } from '../controller/modules.ts';
import { addNodeEndpoints } from '../node/host.ts';
import { type ControllerServerOptions, serveController } from '../routes/controller-app.ts';
import { createForwardingServer } from '../routes/forwarding-server.ts';
import { type TestLog, testControllerDeps, testNodeLog } from './controller-deps.ts';

export interface TestCluster {
  readonly home: string;
  readonly apiServer: ApiServer;
  readonly store: Store;
  readonly queue: Queue;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly enrolment: Enrolment;
  readonly modules: ControllerModules;
  readonly endpoints: ControllerEndpoints;
  readonly services: Services;
  readonly sessions: Sessions;
  readonly alerts: Alerts;
  readonly metrics: NodeMetrics;
  readonly log: TestLog;
  readonly caPem: string;
  readonly credentials: TlsCredentials;
  /** The controller's own node. */
  readonly joined: JoinedNode;
  readonly controller: ControllerView;
  /** The calls that the fake daemon has received. */
  readonly hostCalls: string[];
  readonly console: ConsoleFiles;
  /** Passes a control link connection to the controller, and returns its handlers. */
  link(connection: LineConnection): LineHandlers;
  /** Creates an API key with the role. */
  key(role: ApiRole): Promise<string>;
  /** Returns a login of a user, who is created with the role if necessary. The first admin is `owner`. */
  login(user: string, role?: ApiRole, nodeId?: string): Promise<string>;
  /** Enrols a node that counts as a standby controller. */
  joinStandby(name: string): Promise<JoinedNode>;
  /** Enrols a new node. */
  join(name: string, isUntrusted?: boolean): Promise<JoinedNode & Pick<Applicant, 'identity'>>;
  /** Enrols a trusted ephemeral worker. */
  joinEphemeral(name: string): Promise<JoinedNode>;
  stop(): Promise<void>;
}

export interface JoinedNode {
  readonly nodeId: string;
  readonly membership: JoinAnswer;
  readonly credentials: TlsCredentials;
}

/** Overrides for the defaults of a test cluster. */
export interface TestClusterOptions {
  readonly clock?: Clock;
  readonly timing?: ServerTiming;
  /** Must not be open yet. Default: an in-memory store. */
  readonly store?: Store;
  /** Default: the console of this checkout, if it has been built. */
  readonly console?: ConsoleFiles;
  /** Default: host accounts may not sign in. */
  readonly hostAccounts?: ControllerDeps['hostAccounts'];
  /** Default: there is no single sign-on. */
  readonly oidcProvider?: ControllerDeps['oidcProvider'];
  /** Default: the real notification channels. */
  readonly createChannel?: ChannelsDeps['createChannel'];
  /** Resolves image digests. Default: no image is found. */
  readonly imageByDigest?: ControllerDeps['imageByDigest'];
}

/** Starts the production controller and its API server with minimal test adapters. */
export async function testCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  const {
    clock = createSystemClock(),
    timing = serverTiming,
    store = createMemoryStore(),
  } = options;
  await store.open();
  let accept: (connection: LineConnection) => LineHandlers = () => raise('not started');
  const fixture = await testControllerDeps(store, clock, {
    listener: () => ({
      port: 0,
      start: async (accepts) => {
        accept = accepts;
      },
      stop: async () => {},
    }),
    ...(options.createChannel && { createChannel: options.createChannel }),
    ...(options.hostAccounts && { hostAccounts: options.hostAccounts }),
    ...(options.oidcProvider && { oidcProvider: options.oidcProvider }),
    ...(options.imageByDigest && { imageByDigest: options.imageByDigest }),
  });
  const { home, log, membership, authority, keyPem, address } = fixture;
  const controller = await openController(store, fixture.controllerDeps);
  const hostCalls: string[] = [];
  const peers = { members: () => [testMember], network: () => testNetwork };
  addNodeEndpoints(controller.endpoints, hostOf(hostCalls), peers);
  const { modules, endpoints } = controller;
  const { enrolment } = modules.joining;
  const { keys, sessions } = modules.accounts;
  modules.link.counters.bad_json = 2;
  const credentials = {
    keyPem,
    certificatePem: membership.certificate_pem,
    caPem: membership.ca_pem,
  };
  const consoleFiles = options.console ?? consoleDirectory();
  const apiServer = createControllerServer({
    clock,
    log,
    host: '127.0.0.1',
    port: 0,
    socketPath: join(home, 'muster.sock'),
    timing,
    channels: new WebSocketAcceptor(clock),
    console: consoleFiles,
    credentials: () => credentials,
    authorities: () => ({ ...membership, ...modules.pki.ca.facts }),
    controller,
    version: '1.2.3',
  });
  await apiServer.start();
  address.https = `127.0.0.1:${apiServer.port}`;
  return {
    home,
    apiServer,
    store,
    queue: modules.scheduler.queue,
    nodeDirectory: modules.directory.nodeDirectory,
    links: modules.directory.links,
    enrolment,
    modules,
    endpoints,
    services: modules.services.services,
    sessions,
    alerts: modules.alerts.alerts,
    metrics: modules.nodes.metrics,
    log,
    caPem: membership.ca_pem,
    credentials,
    joined: { nodeId: membership.node.id, membership, credentials },
    controller: { id: membership.node.id, name: 'first', ...address },
    hostCalls,
    console: consoleFiles,
    link: (connection) => accept(connection),
    key: async (role) => {
      const name = `${role}-${randomBytes(4).toString('hex')}`;
      return (await keys.create({ name, role, expiresInMs: null }, audit)).key;
    },
    async login(user, role = 'submitter', nodeId) {
      const { users, logins } = modules.accounts;
      if (!users.find(user)) await users.create({ name: user, role }, audit);
      return (await logins.issue({ user, nodeId }, audit)).key;
    },
    async joinStandby(name) {
      const applicant = testApplicant(name);
      const node = await joined({ enrolment, authority }, applicant, false);
      const { nodeId } = node;
      fixture.standbys.push({ ...address, node_id: nodeId });
      const request = await createCertificateRequest(applicant.identity.tlsKeys);
      const subject = { nodeId, name, addresses: ['127.0.0.1'], isController: true };
      const { pem: certificatePem } = await authority.issue(request.pem, subject);
      return { ...node, credentials: { ...node.credentials, certificatePem } };
    },
    join: (name, isUntrusted = false) =>
      joined({ enrolment, authority }, testApplicant(name), isUntrusted),
    joinEphemeral: (name) => {
      const reach = { outbound: 'setting', ephemeral: true } as const;
      return joined({ enrolment, authority }, { ...testApplicant(name), reach }, false);
    },
    stop: async () => {
      await apiServer.stop();
      await controller.close();
      await store.close();
      await fixture.release();
    },
  };
}

/** Starts the API server of a member that is not the leader. */
export async function testForwardingServer(
  cluster: TestCluster,
  node: JoinedNode,
  controllers: () => readonly ForwardTarget[] = () => [cluster.controller],
  at: { readonly host?: string; readonly port?: number; readonly failover?: Failover } = {},
): Promise<{
  readonly apiServer: ApiServer;
  readonly socketPath: string;
  readonly hostCalls: string[];
}> {
  const socketPath = join(cluster.home, `${node.nodeId.slice(0, 8)}.sock`);
  const hostCalls: string[] = [];
  const apiServer = createForwardingServer({
    clock: createSystemClock(),
    log: cluster.log,
    host: at.host ?? '127.0.0.1',
    port: at.port ?? 0,
    socketPath,
    credentials: () => node.credentials,
    authorities: () => node.membership,
    console: cluster.console,
    channels: new WebSocketAcceptor(createSystemClock()),
    daemon: hostOf(hostCalls),
    isController: () => cluster.modules.accounts.identities.isController(node.nodeId),
    members: () => [testMember],
    network: () => testNetwork,
    nodeLog: testNodeLog,
    self: () => ({ id: node.nodeId, name: 'self' }),
    measured: () => null,
    controllers,
    ...(at.failover && {
      failover: at.failover,
      controllerAddresses: () => ['one:7443', 'two:7443'],
    }),
  });
  await apiServer.start();
  return { apiServer, socketPath, hostCalls };
}

async function joined(
  controller: { enrolment: Enrolment; authority: Authority },
  applicant: Applicant,
  isUntrusted: boolean,
): Promise<JoinedNode & Pick<Applicant, 'identity'>> {
  const addresses = ['127.0.0.1:7443'];
  const { code } = await controller.enrolment.createJoinCode({ addresses, isUntrusted }, audit);
  const decoded = decodeJoinCode(code);
  if (!decoded.ok) return raise(decoded.problem);
  const membership = await joinByCode(applicant, decoded.value, testServer(controller));
  const credentials = {
    keyPem: applicant.identity.tlsKeys.daemon,
    certificatePem: membership.certificate_pem,
    caPem: membership.ca_pem,
  };
  return { identity: applicant.identity, nodeId: membership.node.id, membership, credentials };
}

function raise(message: string): never {
  throw new Error(message);
}

export const testNetwork: NetworkView = {
  enabled: true,
  interfaces: [{ name: 'eth0', addresses: ['192.168.1.5'], used: true, reason: null }],
  nodes: [],
  unknown_peers: [],
  duplicate_address: null,
  counters: { received: 0 },
};

export const testMember: MemberView = {
  name: 'first',
  address: '127.0.0.1:7946',
  status: 'alive',
  node_id: null,
  tags: {},
  rtt_ms: null,
  protocol: 4,
};

function hostOf(calls: string[]) {
  const lending = {
    is_open: true,
    reasons: [],
    next_change_at: null,
    cpus: 4,
    memory_bytes: 2 ** 33,
    rules: unrestrictedLending,
  };
  return {
    localWork: () => ({ worker: null, isConnected: true }),
    lending: () => lending,
    changeLending: async (change: LendingChange) => {
      calls.push(`lend ${JSON.stringify(change)}`);
      return lending;
    },
    backup: async (directory: string) => {
      calls.push(`backup ${directory}`);
      return { directory, files: ['store.sqlite'] };
    },
    restart: async () => ({ tasks_left_running: 2 }),
    started: async () => {},
    shutdown: async ({ killTasks }: { readonly killTasks: boolean }) => {
      calls.push(`shutdown ${killTasks}`);
      return { tasks_left_running: 2 };
    },
    leave: async ({ force }: { readonly force: boolean }) => {
      calls.push(`leave ${force}`);
      return { cluster: 'home', is_removed: true, tasks_ended: 0 };
    },
    previewRemoval: async () => ({ loses: [], stops: [], remains: [], loss_id: '' }),
    promote: () => Promise.reject(new MusterError('CONFLICT', 'this node is not a controller')),
  };
}

function createControllerServer(options: ControllerServerOptions): ApiServer {
  const { timing = serverTiming } = options;
  const served = serveController(options);
  return new ApiServer({
    ...options,
    ...served,
    isLazy: false,
    credentials: options.credentials(),
    timing,
  });
}
