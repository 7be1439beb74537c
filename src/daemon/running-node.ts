import { join, resolve } from 'node:path';
import type { AgentRpcServer } from '../cluster/gossip/agent-rpc/server.ts';
import { forgetMembership } from '../cluster/identity/membership-file.ts';
import { keepOwnAddress } from '../cluster/identity/node/membership.ts';
import { nodeSocketPath } from '../lib/data-directory.ts';
import { version } from '../lib/executable.ts';
import { WebSocketAcceptor } from '../lib/net/websocket-channel.ts';
import { ownSecret } from '../lib/system/private-files.ts';
import { groupSocketOf } from '../lib/system/unix-accounts.ts';
import { textOf } from '../platform/config/model/config.ts';
import type { ApiServer } from '../platform/http/server.ts';
import type { Store } from '../platform/store/ports.ts';
import { consoleDirectory } from '../web/console-files.ts';
import type { Controller } from './controller/controller.ts';
import type { OpenControllerDeps } from './controller-deps.ts';
import type { DaemonReport } from './model/start-report.ts';
import type { NodeContext } from './node/context.ts';
import { addNodeEndpoints } from './node/host.ts';
import { letGo, Node } from './node/node.ts';

/** What is behind `RunningNode`. */
interface RunningNodeDeps {
  readonly home: string;
  readonly context: NodeContext;
  /** Open on a controller, null elsewhere; closed with the node. */
  readonly store: Store | null;
  /** Tells whoever started the daemon. */
  readonly report: (report: DaemonReport) => void;
  readonly unlock: () => Promise<void>;
}

/** A node with its doors, and the controller that may sit on it. Started once, stopped once. */
export class RunningNode {
  readonly #parts: RunningNodeDeps;
  readonly #node: Node;
  readonly #stopped = Promise.withResolvers<void>();
  #controllerDeps: OpenControllerDeps | null = null;
  #controller: Controller | null = null;
  #door: ApiServer | null = null;
  #agentServer: AgentRpcServer | null = null;
  #stopping: Promise<void> | null = null;

  constructor(parts: RunningNodeDeps) {
    const { home, context, store } = parts;
    this.#parts = parts;
    this.#node = new Node(context, {
      controller: () => this.#controller,
      workerDeps: async () => (await import('./worker-deps.ts')).createWorkerDeps(home, context),
      credentialsChanged: () => this.#credentialsChanged(),
      async backup(directory) {
        if (!store) throw new Error('only the operations of a controller call this');
        const { createBackup } = await import('../cluster/backup.ts');
        const target = resolve(directory);
        return { directory: target, files: await createBackup(home, store, target, context.clock) };
      },
      stop: () => void this.stop(),
    });
  }

  /** Resolves when the node has stopped, for whatever reason. */
  get stopped(): Promise<void> {
    return this.#stopped.promise;
  }

  get isController(): boolean {
    return this.#parts.store !== null;
  }

  /** What its owner has to know of how tasks run here; null: nothing. */
  get exposure(): string | null {
    return this.#node.exposure;
  }

  async start(): Promise<void> {
    const { context, store } = this.#parts;
    const { membership, ports, log, identity } = context;
    try {
      if (store) await this.#openController(store);
      this.#door = await this.#createServer();
      await this.#door.start();
      ports.https = this.#door.port;
      if (this.#controllerDeps)
        await keepOwnAddress(this.#parts.context, this.#controllerDeps.controllerDeps.address());
      await this.#node.start();
      // Last: its clients may stop the node.
      await this.#openAgentServer();
      this.#node.certificate.start();
      log.info('the node is up', { node: membership().node.name, id: identity.nodeId, version });
    } catch (error) {
      await this.stop();
      throw error;
    }
  }

  /** Lets go of everything; attempts keep running. Idempotent. Never rejects. */
  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    const { home, context, store, unlock } = this.#parts;
    const { certificate, gossip, beacon } = this.#node;
    certificate.stop();
    // Others hear of it while the rest is let go.
    const saidGoodbye = (async () => {
      await this.#agentServer?.stop();
      await gossip.stop();
    })();
    saidGoodbye.catch(() => {});
    const parts = {
      beacon: () => beacon.stop(),
      worker: () => this.#node.stopWorker(),
      door: () => this.#door?.stop(),
      controller: () => this.#controller?.close(),
      controllerDeps: () => this.#controllerDeps?.release(),
      gossip: () => saidGoodbye,
      store: () => store?.close(),
      membership: () => (this.#node.hasLeft ? forgetMembership(home) : undefined),
      lock: unlock,
    };
    await letGo(parts, context);
    context.log.info('the node has stopped');
    this.#stopped.resolve();
  }

  /** Its code is loaded on controllers only: a worker has no use for its memory. */
  async #openController(store: Store): Promise<void> {
    const { home, context, report } = this.#parts;
    const { gossip, certificate } = this.#node;
    const { openControllerDeps } = await import('./controller-deps.ts');
    const { openController } = await import('./controller/controller.ts');
    this.#controllerDeps = await openControllerDeps(home, context, {
      gossipCounts: () => gossip.serf?.stats() ?? {},
      requested({ name, source: address, digits }) {
        context.log.info('a machine asks to be let in', { name, address });
        if (digits !== null) report({ request: { name, address, digits } });
      },
      useGossipKeys: (keys) => this.#node.useKeys(keys),
      followCa: (controller) => {
        // It certifies this node already, while it opens.
        this.#controller = controller;
        const { facts, state } = controller.ca;
        return certificate.follow(facts, state.caPhase === 'handover');
      },
      prune: (name) => gossip.prune(name),
    });
    this.#controller = await openController(store, this.#controllerDeps.controllerDeps);
    context.ports.link = this.#controllerDeps.listener()?.port ?? 0;
    const members = () => gossip.views();
    const network = () => this.#node.network();
    addNodeEndpoints(this.#controller.operations.answers, this.#node, { members, network });
  }

  async #createServer(): Promise<ApiServer> {
    const { home, context } = this.#parts;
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
        members: () => node.gossip.views(),
        network: () => node.network(),
        measured: () => node.measured(),
        controllers: () => node.controllers().map(({ node_id: id, https }) => ({ id, https })),
      });
    }
    const { createControllerServer } = await import('./routes/controller-app.ts');
    const { operations, queue, enrolment, identities } = controller;
    return createControllerServer({
      ...options,
      operations,
      version,
      identities,
      storeHealth: () => queue.storeHealth(),
      memberOf: (certificate) => enrolment.memberOf(certificate),
    });
  }

  /** Serf's agent RPC, where the owner of the node wants it. Rejects when the port is taken. */
  async #openAgentServer(): Promise<void> {
    const { home, context } = this.#parts;
    const port = context.config['ports.agent_rpc'].text;
    if (port === null) return;
    const { openAgentServer } = await import('../cluster/gossip/agent-rpc/server.ts');
    const authKey = await ownSecret(join(home, 'agent-rpc.key'), context.random);
    const { agent } = this.#node;
    this.#agentServer = await openAgentServer({ ...context, agent, port: Number(port), authKey });
  }

  #credentialsChanged(): void {
    const { isTrusted } = this.#node.certificate;
    this.#door?.replaceCredentials(this.#parts.context.credentials(), isTrusted);
    this.#controllerDeps?.listener()?.credentialsChanged(isTrusted);
  }
}
