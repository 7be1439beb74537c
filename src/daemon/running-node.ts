/**
 * Starts and stops everything in the daemon: the controller if there is one, the API server and the
 * node modules.
 */

import { join } from 'node:path';
import { relayProtocol } from '../apps/gateway/model/relay.ts';
import { forgetMembership } from '../cluster/membership/identity/membership-file.ts';
import {
  controllerAddressOf,
  saveControllerAddress,
} from '../cluster/membership/identity/node/membership.ts';
import { peerProtocols } from '../core/high-availability/model/peer-protocols.ts';
import {
  MetricsArchive,
  metricsRetentionModule,
} from '../core/nodes/controller/metrics-archive.ts';
import { blobProtocol } from '../core/task-files/model/link-messages.ts';
import { consoleDirectory } from '../interfaces/web/console-files.ts';
import { nodeSocketPath } from '../lib/data-directory.ts';
import { MusterError } from '../lib/errors.ts';
import { addressText, splitHostPort } from '../lib/ip-address.ts';
import { startInOrder } from '../lib/lifecycle.ts';
import { isLentMachine } from '../lib/system/machine-mode.ts';
import { version } from '../lib/version.ts';
import { outboundCauseOf, textOf } from '../platform/config/model/config.ts';
import type { ApiServer, ApiServerOptions } from '../platform/http/server.ts';
import type { OwnController } from '../platform/link/ports.ts';
import { linkProtocol } from '../platform/link/tls/connection.ts';
import { WebSocketAcceptor } from '../platform/link/websocket-channel.ts';
import type { NodeModule } from '../platform/node/module.ts';
import { keepStartupBallast, requireSpaceForRestart } from '../platform/store/data-directory.ts';
import type { Controller } from './controller/controller.ts';
import { LocalController, type LocalControllerDeps } from './local-controller.ts';
import type { ShutdownOptions } from './node/host.ts';
import type { ControllerHandle } from './node/modules.ts';
import { Node } from './node/node.ts';
import { runShutdownSteps } from './node/shutdown.ts';
import { createForwardingServer } from './routes/forwarding-server.ts';
import { createUpgrader } from './upgrade/upgrader.ts';

interface RunningNodeDeps extends Omit<LocalControllerDeps, 'later'> {
  readonly unlock: () => Promise<void>;
}

/** A node with its servers and, optionally, a controller. An instance starts and stops once. */
export class RunningNode {
  readonly #deps: RunningNodeDeps;
  readonly #node: Node;
  readonly #stopped = Promise.withResolvers<void>();
  readonly #local: LocalController;
  readonly #started = Promise.withResolvers<void>();
  #api: { readonly server: ApiServer; readonly options: ApiServerOptions } | null = null;
  #stopping: Promise<void> | null = null;
  #hypercoreServer: { stop(): void } | null = null;
  #isRestarting = false;

  constructor(deps: RunningNodeDeps) {
    const { home, context } = deps;
    this.#deps = deps;
    const local = new LocalController({
      ...deps,
      later: () => {
        if (this.#api === null) throw new Error('the API server has not been created');
        return { ...this.#api, node: this.#node };
      },
    });
    this.#local = local;
    this.#node = new Node(context, {
      controller: () => local.controller && handleOf(local.controller),
      async certifyProvisionally(requestPem) {
        if (!context.membership().node.roles.includes('controller')) return null;
        const { issueProvisional } = await import('../cluster/membership/pki/x509/provisional.ts');
        return await issueProvisional(home, context.membership(), requestPem, context.clock);
      },
      workerDeps: async () =>
        (await import('./worker-deps.ts')).createWorkerDeps(home, context, deps.host, () =>
          local.controller ? ownControllerOf(local.controller, context.identity.nodeId) : undefined,
        ),
      onCredentialsChanged: () => this.#credentialsChanged(),
      onControllersChanged: () => local.onSetChanged(),
      checkController: async (requirements) => {
        if (isLentMachine(home))
          throw new MusterError('CONFLICT', 'a lent machine cannot be a controller');
        return await local.check(requirements);
      },
      backup: (directory) => local.backup(directory),
      upgrader: createUpgrader(deps.host, home, () => {
        this.#isRestarting = this.#stopping === null;
        void this.stop();
      }),
      metricsRetention: metricsRetentionModule(context, new MetricsArchive(join(home, 'metrics'))),
      downloadExecutable: (nodeId, platform) => local.downloadExecutable(nodeId, platform),
      promote: (request) => local.promote(request),
      fetchProvedSet: async (claimant) =>
        (await import('../core/high-availability/set-proof.ts')).fetchProvedSet(context, claimant),
      checkRestart: async () => {
        await (await import('./drop-privileges.ts')).checkRestart(deps.host);
        await requireSpaceForRestart(home).catch((error: unknown) => {
          void this.stopped.then(keepStartupBallast(home, context.clock));
          throw error;
        });
      },
      stopDaemon: () => void this.stop(),
      started: this.#started.promise,
    });
    // The caller of `start` handles the error, and usually no request is waiting.
    this.#started.promise.catch(() => {});
  }

  /** Resolves when the node has stopped for any reason. */
  get stopped(): Promise<void> {
    return this.#stopped.promise;
  }

  /** Whether the node was stopped in order to run a newly installed executable. */
  get isRestarting(): boolean {
    return this.#isRestarting;
  }

  /** A warning for the owner about weak task isolation on this node, or null. */
  get exposure(): string | null {
    return this.#node.worker?.status.exposure() ?? null;
  }

  /** Hands back the work of an ephemeral worker, which then leaves its cluster and stops. */
  end(reason: string): void {
    this.#node.worker?.ephemeral.end(reason);
  }

  async start(): Promise<void> {
    const { context } = this.#deps;
    const { membership, ports, log, identity } = context;
    try {
      this.#api = this.#createServer();
      await this.#local.startIfSingle();
      await this.#api.server.start();
      ports.https = this.#api.server.port;
      await saveControllerAddress(context, controllerAddressOf(context));
      await startInOrder(Object.values(this.#node.modules));
      await this.#openHypercoreServer();
      this.#local.watch();
      log.info('the node is up', { node: membership().node.name, id: identity.nodeId, version });
      this.#started.resolve();
    } catch (error) {
      this.#started.reject(error);
      await this.stop();
      throw error;
    }
  }

  /** Begins to stop the node, as `muster system down` does. */
  async shutdown(options: ShutdownOptions): Promise<void> {
    await this.#node.shutdown(options);
  }

  /** Releases all resources. Attempts keep running. Idempotent, and never rejects. */
  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    const { home, context, unlock } = this.#deps;
    // The gossip leave broadcast is slow and runs in the background. Wait for it only after the
    // other modules have stopped, so that it does not use up the shutdown deadline that all steps
    // share.
    const { gossip, ...others } = this.#node.modules;
    const modules = Object.entries<NodeModule>(others).toReversed();
    const steps = {
      hypercoreServer: () => this.#hypercoreServer?.stop(),
      ...Object.fromEntries(modules.map(([name, module]) => [name, () => module.stop?.()])),
      // Stop an elected controller before the API server, which carries its last commits to the other
      // controllers.
      electedController: () => (this.#local.isElected ? this.#local.stop() : undefined),
      apiServer: () => this.#api?.server.stop(),
      controller: () => this.#local.stop(),
      gossip: () => gossip.stop?.(),
      membership: () => (this.#node.hasLeft ? forgetMembership(home) : undefined),
      telemetry: () => context.telemetry.stop(),
      lock: unlock,
    };
    await runShutdownSteps(steps, context);
    context.log.info('the node has stopped');
    this.#stopped.resolve();
  }

  #createServer() {
    const { home, context } = this.#deps;
    const { config, clock, log, credentials, membership, nodeLog } = context;
    const node = this.#node;
    const options = {
      clock,
      log,
      logsReads: textOf(config, 'log.level') === 'debug',
      credentials,
      authorities: membership,
      host: textOf(config, 'bind'),
      port: Number(textOf(config, 'ports.https')),
      socketPath: nodeSocketPath(home),
      console: consoleDirectory(),
      channels: new WebSocketAcceptor(clock),
      controllerAddresses: () => membership().controllers.map(({ https }) => https),
    };
    const { leader, gossip } = node.modules;
    const server = createForwardingServer({
      ...options,
      daemon: node,
      isController: () => membership().node.roles.includes('controller'),
      nodeLog,
      self: () => membership().node,
      members: () => gossip.gossip.views(),
      network: () => node.network(),
      measured: () => node.worker?.inventory.measured() ?? null,
      controllers() {
        const { link, apiTarget } = node.worker?.controlLink ?? {};
        // If the control link uses another address or a proxy, the main address is unreachable, so use
        // the same route.
        const via = link?.via && apiTarget?.();
        if (via) return [{ id: via.nodeId, https: addressText(via), proxy: via.proxy }];
        // Until its link is open, an outbound-only node does not know whether it needs its proxy.
        const mayNeedProxy = !apiTarget?.() && outboundCauseOf(config, membership()) !== null;
        return leader.leaderAddresses().map(({ node_id: id, https }) => {
          const to = mayNeedProxy ? splitHostPort(https) : null;
          const url = to && context.proxyUrlFor(to);
          return url ? { id, https, proxy: { url, isPreferred: true } } : { id, https };
        });
      },
      failover: { clock, isPossible: leader.hasSeveral, noLeader: leader.noLeader },
      otherProtocols: {
        names: [...Object.values(peerProtocols), linkProtocol, relayProtocol, blobProtocol],
        accept: (socket) =>
          socket.alpnProtocol === blobProtocol
            ? (node.worker?.tasks.blobSender.accept(socket) ?? false)
            : this.#local.acceptPeer(socket),
      },
    });
    return { server, options };
  }

  /** Starts the plaintext gRPC listener if it is configured. Rejects if the port is in use. */
  async #openHypercoreServer(): Promise<void> {
    const { home, context } = this.#deps;
    const port = context.config['ports.hypercore'].text;
    if (port === null) return;
    const { openPlaintextServer } = await import(
      '../interfaces/compat/hypercore/plaintext-server.ts'
    );
    const apiKey = await this.#deps.host.readSecretSetting('hypercore_key_file');
    this.#hypercoreServer = await openPlaintextServer(Number(port), nodeSocketPath(home), apiKey);
  }

  #credentialsChanged(): void {
    const { isTrusted } = this.#node.modules.pki.certificate;
    this.#api?.server.replaceCredentials(this.#deps.context.credentials(), isTrusted);
    this.#local.onCredentialsChanged(isTrusted);
  }
}

function ownControllerOf({ modules }: Controller, nodeId: string): OwnController {
  const { files } = modules.tasks.operations;
  return {
    storeOutput: async (taskId, content) =>
      (await files.storeOutput({ nodeId }, taskId, undefined, content)).sha256,
    storeOutputs: (outputs) => files.storeOutputs({ nodeId }, outputs),
    readInputs: (hashes) => files.readInputs({ nodeId }, hashes),
  };
}

function handleOf({ modules }: Controller): ControllerHandle {
  return {
    certify: modules.joining.certify,
    instance: modules.cluster.instance,
    onGossipMembers: modules.gossip.onGossipMembers,
    onBeacons: (nodeIds) => modules.directory.nodeDirectory.onBeacons(nodeIds),
  };
}
