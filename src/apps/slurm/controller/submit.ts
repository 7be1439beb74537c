/** Completes the spec of a Slurm job, and submits it as the caller's task or job array. */

import { pinned } from '../../../core/scheduler/placement/selector.ts';
import { indexesOf, parseArraySelection } from '../../../core/tasks/arrays/model/index-ranges.ts';
import { quoteWord } from '../../../core/tasks/arrays/model/placeholders.ts';
import { userRefusal } from '../../../domain/nodes/served-shares.ts';
import { hostPathOf, overlaps } from '../../../domain/nodes/shares.ts';
import { hostNetworkCommand } from '../../../domain/runtimes/network-mode.ts';
import type { DependencyCondition, HostMount, TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { elementId, isArrayId } from '../../../lib/ids.ts';
import { pick } from '../../../lib/pick.ts';
import { ownedBy } from '../../../lib/principals.ts';
import type { Call } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Input } from '../../../platform/http/api/endpoint.ts';
import type { slurm } from '../api.ts';
import { slurmLimits } from '../limits.ts';
import { cpuVariablesOf, definedVariables } from '../model/allocation.ts';
import { detailVariables } from '../model/job-state.ts';
import { statesOfMailType } from '../model/mail-type.ts';
import {
  canMountAll,
  isLocal,
  type JobPath,
  notInherited,
  notServable,
  notServed,
  notShared,
  type Offer,
  offersOf,
  planMounts,
  privateParentsOf,
  readOnlyInScript,
  withoutShadowing,
} from '../model/mounts.ts';
import { withPartition } from '../model/partitions.ts';
import { invalid, parseDependency, parseJobId } from '../model/values.ts';
import type { SlurmDeps } from './deps.ts';
import { callingTaskId } from './tokens.ts';

type Submission = Input<(typeof slurm)['submit']>;

/** The highest index that Slurm can be configured for. */
const indexMax = 4_000_000;

/** A job's token can submit too, so these must give no access to secrets, volumes or the host. */
const jobFields = [
  ...([
    'name',
    'command',
    'env',
    'resources',
    'requirements',
    'nodes',
    'terminal',
    'stdin',
  ] as const),
  ...(['timeout_ms', 'grace_ms', 'start_at', 'on_disconnect', 'replace_after_ms'] as const),
  'queue_if_unsatisfiable' as const,
];

export async function submitJob(deps: SlurmDeps, input: Submission, call: Call) {
  const { numbers, taskSubmissions, queue, context } = deps;
  const { caller } = call;
  // The request type is a read-only TaskSpec, and it is not modified.
  const requested = pick(input.spec as TaskSpec, jobFields);
  const array = input.array === undefined ? undefined : elementsOf(input.array);
  if (array && requested.nodes)
    throw invalid(
      'an element of a job array can use only one node',
      'submit one job for each index',
    );
  const isArray = (array ?? requested.nodes) !== undefined;
  const { origin, offers } = originOf(deps, caller, input.host);
  const required = planMounts(
    offers,
    input.paths.filter((path) => !optDirectoryOf(path)),
    (mount) => isPermitted(deps, caller, mount, origin.id),
  );
  const unshared = required.missing.filter(({ need }) => need !== 'optional');
  if (unshared.length > 0 && callingTaskId(caller) !== undefined) throw notInherited(unshared);
  const submitter = {
    owner: caller.principal.actor,
    home: requested.env?.['HOME'],
    canServe: origin.policy.is_rootless !== true,
  };
  if (unshared.length > 0) throw notShared(unshared, offers, submitter);
  const nodes = [...queue.dispatcher.nodes()].filter(({ removed }) => !removed);
  const selected = withPartition(requested, nodes, input);
  const { after, ...awaited } = await dependenciesOf(deps, caller, input);
  const connected = withNetwork(deps, caller, {
    ...withMounts(selected, required.mounts, origin.id),
    isolation: 'sandbox',
    ...(requested.env?.[detailVariables.requeue] === '0' && { restart: 'no' }),
    ...notificationOf(deps, input.mail_type),
    ...(Object.keys(after).length > 0 && { after }),
  });
  const { equipped, missing } = withSoftware(deps, caller, connected, input.paths);
  const others = withoutShadowing(offers, input.paths);
  const readable = withOtherShares(deps, caller, equipped, others, origin.id);
  const { mounted, withheld } = withGrantedWrites(deps, caller, readable, others, origin);
  const mounts = hostMountsOf(mounted);
  const placed = input.exclusive ? onWholeNode(deps, caller, mounted) : mounted;
  const job = await numbers.assign({
    ...ownedBy(caller.principal),
    createdAt: context.clock.wallNow(),
    key: taskSubmissions.idFor(caller, input.idempotency_key),
    span: array?.span ?? 1,
    isArray,
    name: placed.name ?? '',
    user: input.user,
  });
  const variables = {
    ...array?.variables,
    SLURM_JOB_ID: job.id,
    ...cpuVariablesOf(placed),
    MUSTER_SLURM_PARENTS: privateParentsOf(mounts.map(({ target }) => target))
      .map((path) => quoteWord(path))
      .join(' '),
  };
  const spec = {
    ...withoutNeedlessLease(placed, required.mounts),
    env: { ...placed.env, ...definedVariables(variables) },
  };
  const create = async (): Promise<{ id: string; policy_warnings?: readonly string[] }> =>
    isArray
      ? await deps
          .arrayOperations()
          .endpoints.submit({ ...array?.fields, spec, idempotency_key: job.key }, call)
      : ((await queue.task(job.key)) ??
        (await taskSubmissions.submit(caller, spec, input.idempotency_key)));
  const work = await deps.gates
    .guard(job, { ...awaited, isHeld: input.hold ?? false }, create)
    .catch((error: unknown) => {
      const count = requested.nodes ?? 1;
      const isConfined =
        toMusterError(error).code === 'UNSATISFIABLE' &&
        countNodes(deps, caller, selected) >= count &&
        countNodes(deps, caller, { ...selected, requirements: pinned(selected, origin.id) }) <
          count;
      if (!isConfined) throw error;
      throw (
        notServable(required.mounts, origin.shares) ??
        (isLocal(required.mounts) ? notServed(required.mounts, offers, submitter) : error)
      );
    });
  const warnings = [...(work.policy_warnings ?? [])];
  if (/gpu/i.test(input.partition ?? '') && !spec.resources?.gpus)
    warnings.push('the job gets no GPU, because a partition only selects nodes; add --gres=gpu:1');
  for (const source of origin.shareWriters.exclusiveSources(origin, { mounts }))
    warnings.push(
      `jobs that write to ${source} run one at a time; if they need no file locks, share it again on each node with --write --no-locks`,
    );
  for (const path of withheld)
    warnings.push(
      `the job can only read ${path}; to write there, set MUSTER_SLURM_WRITABLE=${quoteWord(path)}`,
    );
  if (!spec.host_network)
    warnings.push(
      `the job cannot accept connections, as Dask workers must; an admin can permit that with: ${hostNetworkCommand(submitter.owner)}`,
    );
  return {
    id: job.id,
    work_id: work.id,
    invisible_paths: [...required.missing.map(({ path }) => path), ...missing],
    is_notifying: spec.notify !== undefined,
    warnings,
  };
}

function passes(check: () => void): boolean {
  try {
    check();
    return true;
  } catch {
    return false;
  }
}

function notificationOf(
  { notifications }: SlurmDeps,
  mailType = '',
): Pick<TaskSpec, 'notify' | 'notify_on'> {
  const states = statesOfMailType(mailType);
  if (states.length === 0) return {};
  const channel = (['email', 'all'] as const).find((name) =>
    passes(() => notifications.checkChannels({ command: [], notify: [name] })),
  );
  return channel ? { notify: [channel], notify_on: states } : {};
}

/** Returns the node that has the caller's paths, and the shares. A job can pass on only its own mounts. */
function originOf(deps: SlurmDeps, caller: AuthenticatedCaller, host: string) {
  const { dispatcher } = deps.queue;
  const parentId = callingTaskId(caller);
  if (parentId === undefined) {
    const origin = submittingNode(deps, caller, host);
    // The owner of a lent machine must not be able to place files in every job.
    const servers = [...dispatcher.nodes()].filter(
      ({ id, online, isLent }) => id !== origin.id && online && !isLent,
    );
    const remote = servers.flatMap(({ shares }) => offersOf(shares, true));
    return { origin, offers: [...offersOf(origin.shares, false), ...remote] };
  }
  const parent = dispatcher.task(parentId);
  const origin = dispatcher.node(parent?.nodeId);
  if (!parent || !origin) throw new MusterError('CONFLICT', 'the submitting job has ended');
  const offers = hostMountsOf(parent.spec).map(
    ({ source, target, writable = false }): Offer => ({
      source,
      target,
      writable,
      isRemote: false,
    }),
  );
  return { origin, offers };
}

function isPermitted(
  { granted, queue }: SlurmDeps,
  caller: AuthenticatedCaller,
  mount: HostMount,
  originId: string,
): boolean {
  const isRestricted = [...queue.dispatcher.nodes()].some(({ id, isLent, shares }) => {
    const isRelevant = id === originId || !(isLent || isLocal([mount]));
    const path = isRelevant ? hostPathOf(shares, mount.source) : undefined;
    return path !== undefined && userRefusal(shares, path, caller.principal.id) !== null;
  });
  return !isRestricted && passes(() => granted.requireShare(mount, { caller }));
}

function withMounts(spec: TaskSpec, added: readonly HostMount[], originId: string): TaskSpec {
  const mounts = hostMountsOf(spec);
  const needsPin = isLocal(added) && !isLocal(mounts);
  return {
    ...spec,
    mounts: [...mounts, ...added],
    ...(needsPin && { requirements: pinned(spec, originId) }),
  };
}

/** A job with a directory of one node cannot start elsewhere, so no outage has to stop it. */
function withoutNeedlessLease(spec: TaskSpec, mounts: readonly HostMount[]): TaskSpec {
  if (!isLocal(mounts)) return spec;
  const { replace_after_ms: _extension, ...unleased } = spec;
  return { ...unleased, on_disconnect: 'wait' };
}

function elementsOf(text: string) {
  const selection = parseArraySelection(text);
  const countMax = slurmLimits.slurmArrayElementsMax;
  const refusal = invalid(
    'Invalid job array specification',
    `use a list such as 1,5-99:2%4, with at most ${countMax} indexes up to ${indexMax}`,
  );
  if (!selection) throw refusal;
  const { count, first, step, indexes } = indexesOf(selection.ranges);
  const last = indexes?.at(-1) ?? first + (count - 1) * step;
  if (count > countMax || last > indexMax) throw refusal;
  return {
    span: (last - first) / step + 1,
    fields: {
      array: selection.ranges,
      ...(selection.maxRunning && { max_running: selection.maxRunning }),
    },
    variables: {
      SLURM_ARRAY_TASK_COUNT: count,
      SLURM_ARRAY_TASK_MIN: first,
      SLURM_ARRAY_TASK_MAX: last,
      SLURM_ARRAY_TASK_STEP: step,
    },
  };
}

/** A false host name gains nothing, because the resulting mounts pass admission like any others. */
function submittingNode(
  { context, nodeDirectory, queue }: SlurmDeps,
  { source, socketNodeId }: AuthenticatedCaller,
  host: string,
) {
  const [node, other] = nodeDirectory
    .list()
    .filter(({ id, profile }) => {
      if (source === 'local') return id === context.node().id;
      if (socketNodeId !== undefined) return id === socketNodeId;
      return profile?.hostname === host && !queue.dispatcher.node(id)?.isUntrusted;
    })
    .flatMap(({ id }) => queue.dispatcher.node(id) ?? []);
  if (node && !other) return node;
  throw new MusterError('UNSATISFIABLE', 'the job could not read the files of this machine', {
    details: `${other ? 'more than one' : 'no'} worker has the host name ${JSON.stringify(host)}`,
    suggestion: other
      ? 'give each machine its own host name'
      : 'submit on a node, or add this machine with: muster join',
  });
}

const optDirectoryOf = ({ path, need }: JobPath) =>
  need === 'write' ? undefined : /^\/opt\/[^/]+/.exec(path)?.[0];

/** Excludes the nodes whose sandboxes lack a required directory of /opt. Throws if no node remains. */
function withSoftware(
  { queue }: SlurmDeps,
  caller: AuthenticatedCaller,
  spec: TaskSpec,
  paths: readonly JobPath[],
) {
  const wanted = paths.filter(optDirectoryOf);
  const nodes = wanted.length > 0 ? queue.dispatcher.nodesFor(spec, caller.principal.actor) : [];
  const excluded = new Set<string>();
  const missing: string[] = [];
  for (const one of wanted) {
    const directory = optDirectoryOf(one) ?? '';
    const lacking = nodes.filter(
      ({ policy }) => policy.opt_directories?.includes(directory) === false,
    );
    if (lacking.length === 0) continue;
    if (one.need === 'optional') missing.push(one.path);
    else for (const { name } of lacking) excluded.add(`-${name}`);
    if (excluded.size < nodes.length) continue;
    const advice = `install ${directory} on the nodes, add it to their worker.opt_directories, and run there: muster system restart`;
    throw new MusterError('UNSATISFIABLE', `the job could not read ${one.path} on any node`, {
      suggestion: advice,
    });
  }
  const node = [spec.requirements?.node ?? '', ...excluded].join(' ').trim();
  const requirements = { ...spec.requirements, node };
  return { equipped: excluded.size > 0 ? { ...spec, requirements } : spec, missing };
}

function countNodes({ queue, admission }: SlurmDeps, caller: AuthenticatedCaller, spec: TaskSpec) {
  const complete = admission.withDefaults(spec, { caller });
  return queue.dispatcher.countCandidates(complete, caller.principal.actor);
}

/** Whether the caller may submit `wanted`, and it can run on as many nodes as `modest`. */
function isAffordable(
  deps: SlurmDeps,
  caller: AuthenticatedCaller,
  wanted: TaskSpec,
  modest: TaskSpec,
): boolean {
  const { queue, admission } = deps;
  try {
    admission.check(['access'], admission.withDefaults(wanted, { caller }), { caller });
    queue.placement.checkPolicies(wanted, caller.principal.actor);
  } catch {
    // The submission reports any cause that both specs have.
    return false;
  }
  return countNodes(deps, caller, wanted) >= countNodes(deps, caller, modest);
}

/** Mounts the submitter's other shares read-only, except those that would leave the job fewer nodes. */
function withOtherShares(
  deps: SlurmDeps,
  caller: AuthenticatedCaller,
  required: TaskSpec,
  offers: readonly Offer[],
  originId: string,
): TaskSpec {
  let spec = required;
  for (const { source, target } of offers) {
    const mount = { source, target, writable: false };
    // A node rejects a mount point in a share that another account or task can change.
    const isNested = hostMountsOf(spec).some((other) => overlaps(target, other.target));
    if (isNested || !isPermitted(deps, caller, mount, originId)) continue;
    const wanted = withMounts(spec, [mount], originId);
    if (canMountAll(hostMountsOf(wanted)) && isAffordable(deps, caller, wanted, spec))
      spec = wanted;
  }
  const own = hostMountsOf(required);
  const mounts = hostMountsOf(spec).map((it) =>
    own.includes(it) ? it : { ...it, optional: true },
  );
  return { ...spec, mounts };
}

/**
 * Lets a job write to the shares that its script names, if its user has a grant. `withheld` has the paths
 * for which the job would lose nodes, or wait for other writers.
 */
function withGrantedWrites(
  deps: SlurmDeps,
  caller: AuthenticatedCaller,
  readable: TaskSpec,
  offers: readonly Offer[],
  origin: ReturnType<typeof originOf>['origin'],
) {
  let mounted = readable;
  const withheld: string[] = [];
  // An admin may write to every share, so nothing shows that the job is meant to.
  const script = caller.principal.role === 'admin' ? '' : readable.env?.['MUSTER_SLURM_SCRIPT'];
  for (const { source, target } of readOnlyInScript(script ?? '', hostMountsOf(readable), offers)) {
    const mount = { source, target, writable: true };
    if (!isPermitted(deps, caller, mount, origin.id)) continue;
    const mounts = hostMountsOf(mounted).map((it) => (it.target === target ? mount : it));
    const wanted = { ...mounted, mounts };
    const isExclusive = origin.shareWriters.exclusiveSources(origin, { mounts }).includes(source);
    if (!isExclusive && isAffordable(deps, caller, wanted, mounted)) mounted = wanted;
    else withheld.push(target);
  }
  return { mounted, withheld };
}

/** Selects the host network, unless that leaves the caller fewer nodes. */
function withNetwork(deps: SlurmDeps, caller: AuthenticatedCaller, spec: TaskSpec): TaskSpec {
  const host = { ...spec, host_network: true };
  const isolated = { ...spec, network: true };
  return spec.nodes || isAffordable(deps, caller, host, isolated) ? host : isolated;
}

/** A spec requests a fixed number of CPUs, so this selects the size of node that has the least work. */
function onWholeNode(
  { queue: { dispatcher }, context }: SlurmDeps,
  caller: AuthenticatedCaller,
  spec: TaskSpec,
): TaskSpec {
  const waiting = dispatcher.waitingDemands(context.clock.wallNow());
  const sizes = Map.groupBy(
    dispatcher.nodesFor(spec, caller.principal.actor),
    ({ capacity }) => capacity.milliCpus,
  );
  const loads = [...sizes]
    .filter(([, nodes]) => nodes.length >= (spec.nodes ?? 1))
    .map(([milliCpus, nodes]) => {
      const queued = waiting.reduce(
        (sum, { demand, count }) => sum + (demand.resources.milliCpus === milliCpus ? count : 0),
        0,
      );
      const busy = nodes.filter(
        (node) => node.reserved.milliCpus > 0 || node.draining || node.closedReason !== null,
      );
      return { cpus: milliCpus / 1000, load: (queued + busy.length) / nodes.length };
    });
  const cpus = loads.sort((a, b) => a.load - b.load || b.cpus - a.cpus)[0]?.cpus;
  if (cpus === undefined)
    throw new MusterError('UNSATISFIABLE', 'Requested node configuration is not available', {
      suggestion: 'for the reason, submit the job without --exclusive',
    });
  const node = `${spec.requirements?.node ?? ''} cpus=${cpus}`.trim();
  return {
    ...spec,
    resources: { ...spec.resources, cpus },
    requirements: { ...spec.requirements, node },
  };
}

async function dependenciesOf(
  { numbers, access, tasks, arrays }: SlurmDeps,
  caller: AuthenticatedCaller,
  { dependency = '', spec, user, array: indexes }: Submission,
) {
  const find = numbers.finder();
  const namesakes = () =>
    numbers.all
      .filter(
        (job) =>
          job.name === (spec.name ?? '') &&
          job.user === user &&
          access.owns(caller, job) &&
          numbers.isActive(job),
      )
      .map((job) => numbers.arrayOf(job)?.id ?? job.key);
  const workIdOf = async (text: string) => {
    const { id, ranges } = parseJobId(text);
    const job = find(id);
    const array = job && numbers.arrayOf(job);
    if (!job || (ranges && !array))
      throw invalid(`Job dependency problem: there is no job ${text}`);
    if (!array) return job.key;
    if (!ranges && id === job.id) return array.id;
    const index = ranges?.[0]?.first ?? array.first + (id - job.id) * array.step;
    const task = await tasks.find(elementId(array.id, index)).catch(() => {
      throw invalid(
        `Job dependency problem: the element ${text} has not been queued`,
        `depend on the whole job ${job.id}`,
      );
    });
    return task.id;
  };
  const after: Record<string, DependencyCondition> = {};
  const unstarted = new Set<string>();
  const corresponding = new Set<string>();
  for (const [text, kind] of parseDependency([...new Set(dependency.split(','))].join())) {
    for (const id of text === 'singleton' ? namesakes() : [await workIdOf(text)]) {
      const hasElements = indexes !== undefined && isArrayId(id) && !arrays.find(id)?.spec.nodes;
      const condition = kind === 'corresponding' && !hasElements ? 'ok' : kind;
      if (condition === 'started') unstarted.add(id);
      else if (condition === 'corresponding') corresponding.add(id);
      else if ((after[id] ?? 'any') === 'any') after[id] = condition;
      else if (condition !== 'any' && condition !== after[id])
        throw invalid(`Job dependency problem: ${text} cannot both succeed and fail`);
    }
  }
  return { after, unstarted: [...unstarted], corresponding: [...corresponding] };
}
