/** Node module that resolves the shares that attempts mount, and serves this node's shares to others. */
import { randomBytes } from 'node:crypto';
import type { SharedDirectories, SharedPathRequest } from '../../core/nodes/inventory/ports.ts';
import { isUnreachableError } from '../../core/worker/node/waiting.ts';
import type { Worker } from '../../core/worker/node/worker.ts';
import type { WorkerDeps } from '../../core/worker/node/worker-deps.ts';
import { exportRefusal, servesShares, userRefusal } from '../../domain/nodes/served-shares.ts';
import { hostPathOf, type Shares } from '../../domain/nodes/shares.ts';
import type { Assignment } from '../../domain/tasks/assignment.ts';
import type { ShareExports } from '../../execution/ports.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import type { NodeGateway } from '../gateway/node.ts';

export interface ShareAdapters {
  readonly sharedDirectories: SharedDirectories;
  readonly shareExports?: ShareExports;
}

interface SharesDeps {
  readonly link: Pick<LinkClient, 'request'>;
  readonly gateway: NodeGateway;
  readonly worker: Pick<Worker, 'running'>;
  shares(this: void): Shares;
}

/** A request for a ticket is repeated, because a node reconnects when its gateway has started. */
const retry = { forMs: 20_000, afterMs: 500 };
const newId = () => randomBytes(16).toString('hex');

export function sharesModule(
  { clock }: NodeContext,
  { sharedDirectories, shareExports }: ShareAdapters,
  { link, gateway, worker, shares }: SharesDeps,
) {
  let isStarted = false;

  async function findLocal(mount: SharedPathRequest, isForEngine: boolean, account: string) {
    const found = await sharedDirectories.find(mount, shares(), isForEngine);
    const refusal = mount.project ? null : userRefusal(shares(), found.path, account);
    if (refusal !== null) throw new MusterError('PERMISSION_DENIED', refusal);
    return found;
  }

  async function requestTicket(
    { source, writable, create }: SharedPathRequest,
    { taskId, attempt }: Assignment,
  ) {
    const deadlineMs = clock.now() + retry.forMs;
    for (;;) {
      try {
        return await link.request('share_mount_request', {
          task_id: taskId,
          attempt,
          source,
          writable,
          create,
        });
      } catch (thrown) {
        const error = toMusterError(thrown);
        // The controller has marked the attempt as lost, and could still adopt it with its result.
        if (error.code === 'CONFLICT') throw new MusterError('UNAVAILABLE', error.message);
        if (!isUnreachableError(error) || clock.now() > deadlineMs) throw error;
      }
      await new Promise<void>((resolve) => clock.after(retry.afterMs, resolve));
    }
  }

  const resolveMount: WorkerDeps['sharedDirectory'] = async (mount, isForEngine, assignment) => {
    if (!shareExports || hostPathOf(shares(), mount.source) !== undefined)
      return await findLocal(mount, isForEngine, assignment.account ?? '');
    const server = await requestTicket(mount, assignment);
    await gateway.carryShares();
    const socket = newId();
    gateway.openShare({
      kind: 'share_mount',
      socket,
      ticket: server.ticket,
      nodeId: server.node_id,
      gateway: server.gateway,
    });
    const title = `the share ${mount.source} on ${server.node}`;
    return { path: '/dev/null', remote: { socket, isFile: server.is_file, title } };
  };

  async function serve(request: DataOf<'share_export_request'>) {
    const { source, writable, create, account, task_id: taskId } = request;
    const mount = { source, writable, create };
    const refusal = exportRefusal(shares(), mount, account);
    if (refusal !== null || !shareExports)
      throw new MusterError('UNAVAILABLE', refusal ?? 'the serving node does not run as root');
    if (writable && worker.running().some((it) => it.taskId === taskId))
      throw new MusterError(
        'UNAVAILABLE',
        'an earlier attempt is still stopping on the serving node',
      );
    const path = hostPathOf(shares(), source) ?? '';
    const { path: realPath } = await findLocal(mount, false, account);
    const [socket, ticket] = [newId(), newId()];
    const attempt = `${taskId}/${request.attempt}`;
    gateway.openShare({
      kind: 'share_export',
      socket,
      ticket,
      nodeId: request.node_id,
      attempt,
      account,
      mount,
      path,
      realPath,
    });
    // The shares may have changed while the path was being resolved.
    gateway.restrictShares({ shares: shares() });
    const { isFile } = await shareExports.serve({ ...mount, source: realPath, socket });
    return { ticket, is_file: isFile };
  }

  /** Applies the current shares to the gateway. Never rejects. */
  async function applyShares(): Promise<void> {
    if (!isStarted) return;
    gateway.restrictShares({ shares: shares() });
    if (servesShares(shares())) await gateway.carryShares();
  }

  const module: NodeModule = {
    async start() {
      isStarted = true;
      await applyShares();
    },
    linkHandlers: {
      share_export_request: serve,
      share_attempts: ({ attempts }) => gateway.restrictShares({ attempts }),
    },
  };
  return { ...module, resolveMount, applyShares };
}
