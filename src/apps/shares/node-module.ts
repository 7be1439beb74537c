/** Node module that resolves the shares that attempts mount, and serves this node's shares to others. */
import type { SharedDirectories, SharedPathRequest } from '../../core/nodes/inventory/ports.ts';
import { localMountsOf } from '../../core/scheduler/placement/demand.ts';
import { isUnreachableError } from '../../core/worker/node/waiting.ts';
import type { WorkerDeps } from '../../core/worker/node/worker-deps.ts';
import {
  exportRefusal,
  hasRemoteWriters,
  remoteWritableShareOf,
  servesShares,
  userRefusal,
} from '../../domain/nodes/served-shares.ts';
import { hostPathOf, type Shares, shareNameOf } from '../../domain/nodes/shares.ts';
import type { Assignment } from '../../domain/tasks/assignment.ts';
import { localNode } from '../../execution/mounts/model.ts';
import type { ExportRequest, ShareExports } from '../../execution/ports.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import type { NodeGateway } from '../gateway/node.ts';
import { serviceLimits } from '../services/limits.ts';
import { withRetries } from './node.ts';

export interface ShareAdapters {
  readonly sharedDirectories: SharedDirectories;
  readonly shareExports?: ShareExports;
}

interface SharesDeps {
  readonly link: Pick<LinkClient, 'request'>;
  readonly gateway: NodeGateway;
  shares(this: void): Shares;
}

const reviewMs = { withExports: 2000, withoutExports: 3_600_000, afterError: 10_000 };

export function sharesModule(
  { clock, log }: NodeContext,
  { sharedDirectories, shareExports }: ShareAdapters,
  { link, gateway, shares }: SharesDeps,
) {
  let reviews: Repeater | undefined;
  let hasExports = false;

  /** Resolves when no attempt that the controller has given up can write to this node's shares. */
  async function review(): Promise<void> {
    if (!shareExports) return;
    // This first step needs no controller, so the owner's changes always apply.
    const { ids, attempts, hasMounts } = await shareExports.review({ settled: [], abandoned: [] });
    hasExports = ids.length > 0;
    gateway.keepExports(ids);
    if (hasMounts) await gateway.carryShares();
    const { shareAttemptsPerRequestMax: count } = serviceLimits;
    for (let start = 0; start < attempts.length; start += count) {
      const { settled, abandoned } = await link.request('share_attempts_request', {
        attempts: attempts.slice(start, start + count),
      });
      if (settled.length + abandoned.length > 0)
        gateway.keepExports((await shareExports.review({ settled, abandoned })).ids);
    }
  }

  async function addExport(request: ExportRequest) {
    if (!shareExports)
      throw new MusterError('UNAVAILABLE', 'the serving node does not run as root');
    if (request.writable) await review();
    const exported = await shareExports.add(request);
    reviews?.wake();
    return exported;
  }

  async function findLocal(mount: SharedPathRequest, isForEngine: boolean, account: string) {
    const found = await sharedDirectories.find(mount, shares(), isForEngine);
    const refusal = mount.project ? null : userRefusal(shares(), found.path, account);
    if (refusal !== null) throw new MusterError('PERMISSION_DENIED', refusal);
    return found;
  }

  /** A task that writes to a served share uses NFS here too, because a local flock(2) excludes no client. */
  const resolveLocal: WorkerDeps['sharedDirectory'] = async (mount, isForEngine, assignment) => {
    const { taskId, attempt, account = '', spec } = assignment;
    const { source, writable, project } = mount;
    const found = await findLocal(mount, isForEngine, account);
    const directory = remoteWritableShareOf(shares(), found.path);
    const isDirect = project !== undefined || localMountsOf(spec).some(([it]) => it === source);
    // No other node mounts the shares of an untrusted one.
    if (!writable || !hasRemoteWriters(shares(), found.path) || gateway.isTunnelOnly) return found;
    if (isDirect || directory === undefined) {
      // Earlier writers must lose their exports and path claims. A service starts without a controller.
      if (spec.lifetime !== 'service') await withRetries(clock, review);
      return found;
    }
    const use = { nodeId: localNode, attempt: `${taskId}/${attempt}`, account };
    const exported = await withRetries(clock, () =>
      addExport({ ...mount, ...use, directory, source: found.path }),
    ).catch((error: unknown) => {
      // The path cannot be served, so no client holds a lock in it.
      if (toMusterError(error).code === 'UNSATISFIABLE') return null;
      throw error;
    });
    if (exported === null) return found;
    await gateway.carryShares();
    const server = { nodeId: localNode, gateway: localNode, title: `the share ${source}` };
    return { path: '/dev/null', remote: { ...exported, ...server, hostPath: found.path } };
  };

  async function resolveRemote(
    { source, writable, create }: SharedPathRequest,
    { taskId, attempt }: Assignment,
  ) {
    const server = await withRetries(clock, () =>
      link.request('share_mount_request', { task_id: taskId, attempt, source, writable, create }),
    );
    await gateway.carryShares();
    const remote = {
      id: server.export_id,
      subpath: server.subpath,
      isFile: server.is_file,
      allowsSetgid: server.allows_setgid,
      nodeId: server.node_id,
      gateway: server.gateway,
      title: `the share ${source} on ${server.node}`,
    };
    return { path: '/dev/null', remote };
  }

  const resolveMount: WorkerDeps['sharedDirectory'] = (mount, isForEngine, assignment) =>
    shareExports && hostPathOf(shares(), mount.source) === undefined
      ? resolveRemote(mount, assignment)
      : resolveLocal(mount, isForEngine, assignment);

  async function serve(request: DataOf<'share_export_request'>) {
    const { source, writable, create, user, account, node_id: nodeId } = request;
    const mount = { source, writable, create, user };
    const refusal = exportRefusal(shares(), mount, account);
    if (refusal !== null) throw new MusterError('UNAVAILABLE', refusal);
    const directory = hostPathOf(shares(), shareNameOf(source) ?? '') ?? '';
    const { path } = await findLocal(mount, false, account);
    const use = { nodeId, attempt: `${request.task_id}/${request.attempt}`, account };
    const { id, subpath, isFile, allowsSetgid } = await addExport({
      ...mount,
      ...use,
      directory,
      source: path,
    });
    return { export_id: id, subpath, is_file: isFile, allows_setgid: allowsSetgid };
  }

  /** Applies the current shares to the exports and the gateway. Never rejects. */
  async function applyShares(): Promise<void> {
    reviews?.wake();
    if (reviews && servesShares(shares())) await gateway.carryShares();
  }

  const module: NodeModule = {
    async start() {
      reviews = repeat(
        clock,
        () => review().then(() => (hasExports ? reviewMs.withExports : reviewMs.withoutExports)),
        (thrown) => {
          const error = toMusterError(thrown);
          if (isUnreachableError(error)) return reviewMs.withExports;
          log.warn('cannot review the exports of served shares', { problem: error.message });
          return reviewMs.afterError;
        },
      );
      await applyShares();
    },
    async stop() {
      await reviews?.stop();
    },
    linkHandlers: { share_export_request: serve },
  };
  return { ...module, resolveMount, applyShares };
}
