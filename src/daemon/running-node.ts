/**
 * Starts and stops everything in the daemon: the controller if there is one, the API server and the
 * node modules.
 */
import { join, resolve } from 'node:path';
import type { AgentRpcServer } from '../cluster/gossip/agent-rpc/server.ts';
import type { AgentOperations } from '../cluster/gossip/node/agent.ts';
import { forgetMembership } from '../cluster/identity/membership-file.ts';
import { saveControllerAddress } from '../cluster/identity/node/membership.ts';
import { groupSocketOf } from '../drivers/unix-accounts.ts';
import { nodeSocketPath } from '../lib/data-directory.ts';
import { startInOrder } from '../lib/lifecycle.ts';
import { readOrCreateSecret } from '../lib/system/private-files.ts';
import { version } from '../lib/version.ts';
import { textOf } from '../platform/config/model/config.ts';
import type { ApiServer } from '../platform/http/server.ts';
import { WebSocketAcceptor } from '../platform/link/websocket-channel.ts';
import type { NodeContext } from '../platform/node/context.ts';
import type { NodeModule } from '../platform/node/module.ts';
import type { Store } from '../platform/store/ports.ts';
import { consoleDirectory } from '../web/console-files.ts';
import type { Controller } from './controller/controller.ts';
import type { OpenControllerDeps } from './controller-deps.ts';
import type { Host } from './host.ts';
import type { DaemonReport } from './model/start-report.ts';
import { addNodeEndpoints } from './node/host.ts';
import type { LocalController } from './node/modules.ts';
import { Node } from './node/node.ts';
import { runShutdownSteps } from './node/shutdown.ts';

interface RunningNodeDeps {
  readonly home: string;
  readonly context: NodeContext;
  readonly host: Host;
  /** An open store on a controller, and null on other nodes. Closed when the node stops. */
  readonly store: Store | null;
  /** Sends a report to the process that started the daemon. */
  readonly report: (report: DaemonReport) => void;
  readonly unlock: () => Promise<void>;
}

/** A node with its servers and, optionally, a controller. An instance starts and stops once. */
export class RunningNode {
  readonly #deps: RunningNodeDeps;
  readonly #node: Node;
  readonly #stopped = Promise.withResolvers<void>();
  #controllerDeps: OpenControllerDeps | null = null;
  #controller: Controller | null = null;
  #apiServer: ApiServer | null = null;
  #stopping: Promise<void> | null = null;

  constructor(deps: RunningNodeDeps) {
    const { home, context, store } = deps;
    this.#deps = deps;
    this.#node = new Node(context, {
      controller: () => this.#controller && localController(this.#controller),
      workerDeps: async () =>
        (await import('./worker-deps.ts')).createWorkerDeps(home, context, deps.host),
      openAgentServer: (agent, authFailed) => this.#openAgentServer(agent, authFailed),
      onCredentialsChanged: () => this.#credentialsChanged(),
      async backup(directory) {
        if (!store) throw new Error('only a controller can create a backup');
        const { createBackup } = await import('../cluster/backup.ts');
        const target = resolve(directory);
        return { directory: target, files: await createBackup(home, store, target, context.clock) };
      },
      stopDaemon: () => void this.stop(),
    });
  }

  /** Resolves when the node has stopped for any reason. */
  get stopped(): Promise<void> {
    return this.#stopped.promise;
  }

  get isController(): boolean {
    return this.#deps.store !== null;
  }

  /** A warning for the owner about weak task isolation on this node, or null. */
  get exposure(): string | null {
    return this.#node.worker?.status.exposure() ?? null;
  }

  async start(): Promise<void> {
    const { context, store } = this.#deps;
    const { membership, ports, log, identity } = context;
    try {
      if (store) await this.#openController(store);
      this.#apiServer = await this.#createServer();
      await this.#apiServer.start();
      ports.https = this.#apiServer.port;
      if (this.#controllerDeps)
        await saveControllerAddress(
          this.#deps.context,
          this.#controllerDeps.controllerDeps.address(),
        );
      await startInOrder(Object.values(this.#node.modules));
      log.info('the node is up', { node: membership().node.name, id: identity.nodeId, version });
    } catch (error) {
      await this.stop();
      throw error;
    }
  }

  /** Releases all resources. Attempts keep running. Idempotent, and never rejects. */
  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    const { home, context, store, unlock } = this.#deps;
    // The gossip leave broadcast is slow and runs in the background. Wait for it only after the
    // other modules have stopped, so that it does not use up the shutdown deadline that all steps
    // share.
    const { gossip, ...others } = this.#node.modules;
    const modules = Object.entries<NodeModule>(others).toReversed();
    const steps = {
      ...Object.fromEntries(modules.map(([name, module]) => [name, () => module.stop?.()])),
      apiServer: () => this.#apiServer?.stop(),
      controller: () => this.#controller?.close(),
      controllerDeps: () => this.#controllerDeps?.release(),
      gossip: () => gossip.stop?.(),
      store: () => store?.close(),
      membership: () => (this.#node.hasLeft ? forgetMembership(home) : undefined),
      lock: unlock,
    };
    await runShutdownSteps(steps, context);
    context.log.info('the node has stopped');
    this.#stopped.resolve();
  }

  /** Imports the controller's code dynamically, so that it uses no memory on other nodes. */
  async #openController(store: Store): Promise<void> {
    const { home, context, host, report } = this.#deps;
    const { gossip, useKeys } = this.#node.modules.gossip;
    const { certificate } = this.#node.modules.pki;
    const { openControllerDeps } = await import('./controller-deps.ts');
    const { openController } = await import('./controller/controller.ts');
    this.#controllerDeps = await openControllerDeps(home, context, host, {
      gossipCounts: () => gossip.serf?.stats() ?? {},
      onJoinRequest({ name, source: address, digits }) {
        context.log.info('join request received', { name, address });
        if (digits !== null) report({ request: { name, address, digits } });
      },
      useGossipKeys: useKeys,
      followCa: (controller) => {
        // Store the controller now, although `openController` has not returned, because it may have
        // to issue this node's certificate while it starts.
        this.#controller = controller;
        const { facts, state } = controller.modules.pki.ca;
        return certificate.follow(facts, state.caPhase === 'handover');
      },
      prune: (name) => gossip.prune(name),
    });
    this.#controller = await openController(store, this.#controllerDeps.controllerDeps);
    context.ports.link = this.#controllerDeps.listener()?.port ?? 0;
    const members = () => gossip.views();
    const network = () => this.#node.network();
    addNodeEndpoints(this.#controller.endpoints, this.#node, { members, network });
  }

  async #createServer(): Promise<ApiServer> {
    const { home, context } = this.#deps;
    const { config, clock, log, credentials, membership, nodeLog } = context;
    const node = this.#node;
    const options = {
      clock,
      log,
      credentials,
      authorities: membership,
      host: textOf(config, 'bind'),
      port: Number(textOf(config, 'ports.https')),
      socketPath: nodeSocketPath(home),
      group: await groupSocketOf(config, membership().node.id),
      console: consoleDirectory(),
      channels: new WebSocketAcceptor(clock),
    };
    const controller = this.#controller;
    if (!controller) {
      const { createForwardingServer } = await import('./routes/forwarding-server.ts');
      return createForwardingServer({
        ...options,
        daemon: node,
        nodeLog,
        self: () => membership().node,
        members: () => node.modules.gossip.gossip.views(),
        network: () => node.network(),
        measured: () => node.worker?.inventory.measured() ?? null,
        controllers: () =>
          node.modules.discovery.controllers().map(({ node_id: id, https }) => ({ id, https })),
      });
    }
    const { createControllerServer } = await import('./routes/controller-app.ts');
    return createControllerServer({ ...options, controller, version });
  }

  /** Starts Serf's agent RPC server if it is configured. Rejects if the port is in use. */
  async #openAgentServer(
    agent: AgentOperations,
    authFailed: (address: string) => void,
  ): Promise<AgentRpcServer | null> {
    const { home, context } = this.#deps;
    const port = context.config['ports.agent_rpc'].text;
    if (port === null) return null;
    const { openAgentServer } = await import('../cluster/gossip/agent-rpc/server.ts');
    const authKey = await readOrCreateSecret(join(home, 'agent-rpc.key'), context.random);
    return await openAgentServer({ ...context, agent, port: Number(port), authKey, authFailed });
  }

  #credentialsChanged(): void {
    const { isTrusted } = this.#node.modules.pki.certificate;
    this.#apiServer?.replaceCredentials(this.#deps.context.credentials(), isTrusted);
    this.#controllerDeps?.listener()?.credentialsChanged(isTrusted);
  }
}

function localController({ modules }: Controller): LocalController {
  return {
    certify: modules.joining.certify,
    instance: modules.cluster.instance,
    onGossipMembers: modules.gossip.onGossipMembers,
    onBeacons: (nodeIds) => modules.scheduler.queue.onBeacons(nodeIds),
  };
}
