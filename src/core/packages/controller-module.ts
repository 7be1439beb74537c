/** Controller module that has each installation solved once per platform, and stores the result. */

import { hash } from 'node:crypto';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import { canonicalJson } from '../../lib/canonical-json.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import { Collection, commitWith } from '../../platform/store/controller/collection.ts';
import { policyRefusal } from '../scheduler/placement/rules.ts';
import type { DispatcherView } from '../scheduler/view.ts';
import { packageLimits } from './limits.ts';
import { installationOf, installerVariable } from './model/installation.ts';
import type { PackageLock } from './model/link-messages.ts';
import { chooseSolver, mayChooseVersions } from './model/solver-choice.ts';

interface LockRecord {
  readonly account: string;
  readonly lock: PackageLock;
  /** Wall-clock time in ms. */
  readonly createdAt: number;
}

/** A solver that is running. Its entry is deleted once no node has asked for it for `abandonedMs`. */
interface Solving {
  readonly nodeId: string;
  readonly request: DataOf<'package_solve_request'>;
  askedAtMs: number;
}

const abandonedMs = 30_000;

interface Deps {
  readonly links: Pick<Links, 'request'>;
  readonly tasks: DispatcherView;
}

export function packagesModule(
  { store, clock, log }: Pick<ControllerContext, 'store' | 'clock' | 'log'>,
  { links, tasks }: Deps,
): ControllerModule {
  const locks = new Collection<LockRecord>('package_locks');
  const solving = new Map<string, Solving>();
  const lockOf = (key: string) => locks.get(key)?.lock ?? {};

  /** The first choice of each installer stands. */
  async function record(key: string, account: string, offered: PackageLock): Promise<void> {
    const known = locks.get(key) ?? { account, lock: {}, createdAt: clock.wallNow() };
    const next = { ...known, lock: { ...offered, ...known.lock } };
    const isNew = Object.keys(next.lock).length > Object.keys(known.lock).length;
    if (!isNew || sizeOf(offered) > packageLimits.lockBytesMax) return;
    let totalBytes = sizeOf(next);
    const evicted = locks
      .all()
      .filter(([id, row]) => id !== key && row.account === next.account)
      .toSorted(([, a], [, b]) => b.createdAt - a.createdAt)
      .filter(([, row]) => (totalBytes += sizeOf(row)) > packageLimits.accountLocksBytesMax);
    const steps = [locks.put(key, next), ...evicted.map(([id]) => locks.delete(id))];
    await commitWith().commit(store, [], steps);
  }

  function taskOn(nodeId: string, { task_id: id, attempt }: DataOf<'package_lock_request'>) {
    const task = tasks.task(id);
    if (task?.nodeId === nodeId && task.attempt === attempt) return task;
    throw new MusterError('UNAVAILABLE', 'the attempt is no longer assigned to this node');
  }

  /** Returns the nodes that may see the task's files, and that could run the solver for its owner. */
  function candidatesFor({ spec, owner }: TaskRecord) {
    const { packages, role_max: roleMax } = spec;
    if (packages === undefined || spec.network === false) return [];
    const job = { command: ['sh'], packages, ...(roleMax && { role_max: roleMax }) };
    const demand = tasks.demandFor(spec, owner);
    return tasks.nodesFor(job, owner).filter((node) => policyRefusal(node, demand) === null);
  }

  /** Returns the key of the task's lock, and chooses a solver if one is needed. */
  function begin(query: DataOf<'package_lock_request'>, nodeId: string): string {
    const task = taskOn(nodeId, query);
    const { account, role } = tasks.demandFor(task.spec, task.owner);
    const { platform } = query;
    const installation = installationOf(task.spec);
    // A secret can name another index, which has other versions.
    const secrets = Object.entries(task.spec.secrets ?? {}).filter(([, target]) =>
      installerVariable.test(target),
    );
    const identity = [account, role, installation, secrets.sort(), platform];
    const key = hash('sha256', canonicalJson(identity)).slice(0, 40);
    for (const [other, { askedAtMs }] of solving)
      if (clock.now() - askedAtMs > abandonedMs) solving.delete(other);
    if (!query.needs_conda || lockOf(key).conda || solving.has(key)) return key;
    const solver = chooseSolver(candidatesFor(task), nodeId);
    const request = { installation, platform, account, role };
    if (solver) solving.set(key, { nodeId: solver.id, request, askedAtMs: clock.now() });
    return key;
  }

  async function answer(key: string, needsConda: boolean) {
    const pending = needsConda ? solving.get(key) : undefined;
    if (pending === undefined) return { key, lock: lockOf(key), is_pending: false };
    pending.askedAtMs = clock.now();
    try {
      const { nodeId, request } = pending;
      const { conda, conflict } = await links.request(nodeId, 'package_solve_request', request);
      if (conda === undefined && conflict === undefined) return { key, lock: {}, is_pending: true };
      if (conda) await record(key, request.account, { conda });
      solving.delete(key);
      return { key, lock: lockOf(key), is_pending: false, ...(conflict && { conflict }) };
    } catch (error) {
      log.info('a node could not solve for the others', { problem: errorText(error) });
      solving.delete(key);
      return { key, lock: lockOf(key), is_pending: false };
    }
  }

  return {
    start: () => locks.load(store),
    linkHandlers: {
      package_lock_request: async (query, nodeId) =>
        await answer(query.key ?? begin(query, nodeId), query.needs_conda),
      async package_lock_offer({ key, account, lock }, nodeId) {
        const node = tasks.node(nodeId);
        const { conda, pip } = lock;
        if (node && mayChooseVersions(node))
          await record(key, account, { ...(conda && { conda }), ...(pip && { pip }) });
        return lockOf(key);
      },
    },
  };
}

const sizeOf = (value: unknown) => JSON.stringify(value).length;
