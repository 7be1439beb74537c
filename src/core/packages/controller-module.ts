/** Controller module that has each installation solved once per platform, and stores the result. */

import type { TaskRecord } from '../../domain/tasks/records.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { canonicalJson } from '../../lib/canonical-json.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import type { Call, ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import { commitWith, type Step } from '../../platform/store/controller/collection.ts';
import { policyRefusal } from '../scheduler/placement/rules.ts';
import type { DispatcherView } from '../scheduler/view.ts';
import { packages as packageEndpoints } from './api.ts';
import { familyOf, keyOf, type LockAddress, PackageLocks } from './controller.ts';
import { packageLimits } from './limits.ts';
import { installationOf } from './model/installation.ts';
import { chooseSolver, mayChooseVersions } from './model/solver-choice.ts';

/** A solver that is running. Its entry is deleted once no node has asked for it for `abandonedMs`. */
interface Solving {
  readonly nodeId: string;
  readonly request: DataOf<'package_solve_request'>;
  askedAtMs: number;
}

/** A node's right to read and extend a lock. It outlasts the attempt, as the installation does. */
interface Grant {
  readonly address: LockAddress;
  readonly givenAtMs: number;
}

const abandonedMs = 30_000;
const grantMs = 4 * packageLimits.installMsMax;

interface Deps {
  readonly links: Pick<Links, 'request'>;
  readonly tasks: Pick<DispatcherView, 'task' | 'node' | 'nodesFor' | 'demandFor'>;
}

export function packagesModule(
  { store, clock, log }: Pick<ControllerContext, 'store' | 'clock' | 'log'>,
  { links, tasks }: Deps,
) {
  const locks = new PackageLocks(clock);
  const solving = new Map<string, Solving>();
  /** By node and key, oldest first. */
  const grants = new Map<string, Grant>();
  const familyFor = (spec: TaskSpec, owner: string) => familyOf(spec, tasks.demandFor(spec, owner));
  const callersFamily = (selection: object, { principal }: Call['caller']) =>
    familyFor({ ...selection, command: [] }, principal.actor);

  async function commit(steps: readonly Step[]): Promise<void> {
    if (steps.length > 0) await commitWith().commit(store, [], steps);
  }

  /** Returns the nodes that may see the task's files, and that could run the solver for its owner. */
  function candidatesFor({ spec, owner }: TaskRecord) {
    const { packages, role_max: roleMax } = spec;
    if (packages === undefined || spec.network === false) return [];
    const job = { command: ['sh'], packages, ...(roleMax && { role_max: roleMax }) };
    const demand = tasks.demandFor(spec, owner);
    return tasks.nodesFor(job, owner).filter((node) => policyRefusal(node, demand) === null);
  }

  /** Gives the node the lock of its attempt, and chooses a solver if one is needed. */
  function begin(query: DataOf<'package_lock_request'>, nodeId: string): LockAddress {
    const task = tasks.task(query.task_id);
    if (task?.nodeId !== nodeId || task.attempt !== query.attempt)
      throw new MusterError('UNAVAILABLE', 'the attempt is no longer assigned to this node');
    const { spec, owner } = task;
    const { platform } = query;
    const address = { family: familyFor(spec, owner), platform, revision: spec.packages_revision };
    const key = keyOf(address);
    grant(`${nodeId} ${key}`, address);
    for (const [other, { askedAtMs }] of solving)
      if (clock.now() - askedAtMs > abandonedMs) solving.delete(other);
    if (!query.needs_conda || locks.lockOf(key).conda || solving.has(key)) return address;
    const solver = chooseSolver(candidatesFor(task), nodeId);
    const { account, role } = tasks.demandFor(spec, owner);
    const request = { installation: installationOf(spec), platform, account, role };
    if (solver) solving.set(key, { nodeId: solver.id, request, askedAtMs: clock.now() });
    return address;
  }

  function grant(id: string, address: LockAddress): void {
    grants.delete(id);
    grants.set(id, { address, givenAtMs: clock.now() });
    for (const [other, { givenAtMs }] of grants) {
      if (grants.size <= packageLimits.lockGrantsMax && clock.now() - givenAtMs < grantMs) break;
      grants.delete(other);
    }
  }

  async function answer(address: LockAddress, needsConda: boolean) {
    const key = keyOf(address);
    const settled = () => ({ key, lock: locks.lockOf(key), is_pending: false });
    const pending = needsConda ? solving.get(key) : undefined;
    if (pending === undefined) return settled();
    pending.askedAtMs = clock.now();
    try {
      const { nodeId, request } = pending;
      const { conda, conflict } = await links.request(nodeId, 'package_solve_request', request);
      if (conda === undefined && conflict === undefined) return { key, lock: {}, is_pending: true };
      if (conda) await commit(locks.record(address, { conda }));
      solving.delete(key);
      return { ...settled(), ...(conflict && { conflict }) };
    } catch (error) {
      log.info('a node could not solve for the others', { problem: errorText(error) });
      solving.delete(key);
      return settled();
    }
  }

  const module: ControllerModule = {
    start: () => locks.load(store),
    addEndpoints: (endpoints) =>
      void endpoints.add(packageEndpoints, {
        async plan({ facts, ...request }) {
          // Loaded lazily, because most controllers never need the planner.
          const { planFromFacts } = await import('./model/project/file-snapshot.ts');
          const { plan, queries } = planFromFacts({ ...request, names: [] }, facts);
          if (plan === undefined) return { queries };
          const contents = plan.contents.map(({ path, content }) => ({
            path,
            content_base64: Buffer.from(content).toString('base64'),
          }));
          return { queries, plan: { ...plan, contents } };
        },
        versions: ({ spec }, { caller }) => locks.installedOf(callersFamily(spec, caller)),
        async upgrade({ spec }, { caller, commit: audited }) {
          const family = callersFamily(spec, caller);
          await audited.commit(store, [], locks.upgrade(family));
          return {};
        },
      }),
    linkHandlers: {
      async package_lock_request(query, nodeId) {
        const address = grants.get(`${nodeId} ${query.key}`)?.address ?? begin(query, nodeId);
        return await answer(address, query.needs_conda);
      },
      async package_lock_offer({ key, lock, installed, replaces }, nodeId) {
        const { address } = grants.get(`${nodeId} ${key}`) ?? {};
        if (address === undefined)
          throw new MusterError('UNAVAILABLE', 'the node has not requested this lock');
        const node = tasks.node(nodeId);
        if (!node || !mayChooseVersions(node)) return locks.lockOf(key);
        const { conda, pip } = lock;
        const offered = { ...(conda && { conda }), ...(pip && { pip }) };
        const list = installed && { sha256: installed.sha256, versions: installed.versions };
        const known = locks.lockOf(key);
        const isStale = (['conda', 'pip'] as const).some(
          (part) =>
            replaces?.[part] && canonicalJson(replaces[part]) === canonicalJson(known[part] ?? []),
        );
        await commit(
          isStale
            ? locks.replace(address, { ...known, ...offered }, list)
            : locks.record(address, offered, list),
        );
        return locks.lockOf(key);
      },
    },
  };
  return {
    ...module,
    /** The admission step that gives a spec the current revision of its packages. */
    withRevision(spec: TaskSpec, owner: string): TaskSpec {
      if (spec.packages === undefined && spec.packages_revision === undefined) return spec;
      const { packages_revision: _earlier, ...others } = spec;
      const revision = spec.packages && locks.revisionOf(familyFor(spec, owner));
      return revision === undefined ? others : { ...others, packages_revision: revision };
    },
  };
}
