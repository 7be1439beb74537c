/** Implements the local-socket endpoints of a node on top of its modules. */

import type { NetworkView } from '../../cluster/membership/discovery/api.ts';
import type { ClusterContext } from '../../cluster/membership/node.ts';
import type { PromotionRequest, PromotionView } from '../../core/high-availability/api.ts';
import type { BackupView, LeaveView, ShutdownView } from '../../core/nodes/api/local-node.ts';
import type { LocalWork } from '../../core/worker/node/local-replicas.ts';
import type { LendingChange } from '../../domain/nodes/lending-change.ts';
import type { LendingState } from '../../domain/nodes/lending-rules.ts';
import { MusterError, reworded, toMusterError, uncaughtErrorLogEntry } from '../../lib/errors.ts';
import { unlessAborted } from '../../lib/unless-aborted.ts';
import { isEphemeral } from '../../platform/config/model/config.ts';
import type { LossAcceptance, RemovalView } from '../../platform/removals/model.ts';
import type { Host, ShutdownOptions } from './host.ts';
import { createNodeModules, type NodeModules, type NodeModulesDeps } from './modules.ts';
import type { WorkerModules } from './worker-modules.ts';

/** A controller that does not respond must not keep an owner from taking back a share or the machine. */
const previewTimeoutMs = 3000;

interface Deps extends NodeModulesDeps {
  /** Rejects with INVALID_CONFIG if the daemon would not start again. */
  checkRestart(): Promise<void>;
  backup(directory: string): Promise<BackupView>;
  promote(request: PromotionRequest): Promise<PromotionView>;
  readonly started: Promise<void>;
}

/** The local node: its modules, and the operations that the machine's owner can perform on it. */
export class Node implements Host {
  readonly modules: NodeModules;
  readonly #context: ClusterContext;
  readonly #deps: Deps;
  #hasLeft = false;

  constructor(context: ClusterContext, deps: Deps) {
    this.#context = context;
    this.#deps = deps;
    this.modules = createNodeModules(context, deps, () =>
      this.leave({ force: true, accept_loss: true }),
    );
  }

  /** Null before the worker starts, and on a node without the worker role. */
  get worker(): WorkerModules | null {
    return this.modules.worker.modules();
  }

  /** True once the node has left the cluster. Its stored membership must then be deleted. */
  get hasLeft(): boolean {
    return this.#hasLeft;
  }

  /** The nodes whose beacons arrive on the local networks. */
  network(): NetworkView {
    const view = this.modules.discovery.beacon.view();
    const { otherDaemonAt = null, versionProblem, state } = this.worker?.controlLink.link ?? {};
    return {
      ...view,
      duplicate_address: view.duplicate_address ?? otherDaemonAt,
      ...(state && { link_state: state }),
      ...(versionProblem && { version_problem: versionProblem }),
    };
  }

  backup(directory: string): Promise<BackupView> {
    return this.#deps.backup(directory);
  }

  localWork(): LocalWork {
    const { tasks, controlLink } = this.worker ?? {};
    const isConnected = controlLink?.isConnected() ?? this.#deps.controller() !== null;
    const { worker = null, testStorage, hiddenOnPath } = tasks ?? {};
    return { worker, testStorage, hiddenOnPath, isConnected };
  }

  promote(request: PromotionRequest): Promise<PromotionView> {
    return this.#deps.promote(request);
  }

  lending(): LendingState {
    return this.#lending().state;
  }

  changeLending(change: LendingChange): Promise<LendingState> {
    return this.#lending().change(change, { isOwner: true, actor: 'root' });
  }

  #lending() {
    if (this.worker) return this.worker.lending.lending;
    throw new MusterError('CONFLICT', 'lending is not available: this node is not a worker', {
      details: `this node has the roles ${this.#context.membership().node.roles.join(', ')}`,
    });
  }

  started(): Promise<void> {
    return this.#deps.started;
  }

  async shutdown({ killTasks, stopTasks }: ShutdownOptions): Promise<ShutdownView> {
    // Wait for startup to finish. Otherwise, modules could start after the stop, and no tasks would be
    // found.
    await this.started();
    if (stopTasks && this.worker) {
      const { departure, controlLink, tasks } = this.worker;
      // Respond at once, because grace periods can exceed the timeout of a request.
      void departure
        .handOver()
        .then(() => {
          // The announcement comes first, so that the controller does not place the tasks here again.
          controlLink.link.announceShutdown({ stopsAttempts: true });
          return tasks.worker.stopAll();
        })
        .then(() => this.shutdown({ killTasks, stopTasks: false }))
        .catch((error: unknown) => this.#context.log.error(...uncaughtErrorLogEntry(error)));
      return { tasks_left_running: 0 };
    }
    await this.worker?.departure.announce();
    if (killTasks) await this.modules.worker.endWorkloads?.();
    return this.#stopSoon(() => this.#deps.stopDaemon());
  }

  async restart(): Promise<ShutdownView> {
    await this.started();
    if (isEphemeral(this.#context.config)) {
      throw new MusterError('CONFLICT', 'an ephemeral worker cannot restart', {
        suggestion: 'stop it, and start a new one',
      });
    }
    await this.#deps.checkRestart();
    return this.#stopSoon(() => this.#deps.upgrader.restart());
  }

  #stopSoon(stop: () => void): ShutdownView {
    const { activeCount = 0, exclusiveCount = 0 } = this.worker?.tasks.worker ?? {};
    // Defer the stop, so that the response is sent first. The API server waits for the response
    // before it closes.
    setImmediate(stop);
    return {
      tasks_left_running: activeCount,
      exclusive_tasks: exclusiveCount,
    };
  }

  async previewRemoval(share: string | undefined): Promise<RemovalView> {
    const preview = this.#controller.previewRemoval(share);
    return await unlessAborted(preview, AbortSignal.timeout(previewTimeoutMs));
  }

  get #controller() {
    if (!this.worker) throw new MusterError('UNAVAILABLE', 'this node has no control link');
    return this.worker.controllerClient.client;
  }

  async leave({
    force,
    ...acceptance
  }: LossAcceptance & { readonly force: boolean }): Promise<LeaveView> {
    const {
      node,
      controllers,
      cluster: { name: cluster },
    } = this.#context.membership();
    if (node.roles.includes('controller')) {
      throw new MusterError('CONFLICT', 'a controller cannot leave its cluster', {
        details: 'the controller stores the cluster state, which would be lost',
        suggestion:
          controllers.length > 1
            ? `first run: muster controllers remove ${node.name}`
            : 'to delete the cluster, stop the node (muster system down) and delete its MUSTER_HOME',
      });
    }
    const running = this.worker?.tasks.worker.activeCount ?? 0;
    if (running > 0 && !force) {
      throw new MusterError('CONFLICT', 'tasks are running on this node', {
        details: `running tasks: ${running}`,
        suggestion:
          'wait for the tasks (muster nodes drain NAME), or use --force to stop and reschedule them',
      });
    }
    const isRemoved = await this.#requestRemoval(force, acceptance);
    this.#hasLeft = true;
    await this.modules.worker.endWorkloads?.();
    setImmediate(() => this.#deps.stopDaemon());
    return { cluster, is_removed: isRemoved, tasks_ended: running };
  }

  /** Requests removal from the controller. With `force`, a failure other than a refusal returns false. */
  async #requestRemoval(force: boolean, acceptance: LossAcceptance): Promise<boolean> {
    try {
      await this.#controller.leave(acceptance);
      return true;
    } catch (error) {
      if (toMusterError(error).code === 'CONFLICT') throw error;
      if (force) return false;
      throw reworded(error, {
        suggestion:
          'leave with --force, then remove this node on the controller: muster nodes remove',
      });
    }
  }
}
