/** Handlers for listing, inspecting, cancelling, retrying, pruning and waiting for tasks. */

import { basename } from 'node:path';
import type { ServiceView } from '../../apps/services/api.ts';
import type { InputOf, OutputOf } from '../../client/api.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { retryWhileUnavailable } from '../../client/reconnecting.ts';
import type { NodeVerdict } from '../../core/scheduler/placement/explanation.ts';
import type { PolicyVerdict } from '../../core/scheduler/placement/task-policy.ts';
import type { PrunableView } from '../../core/tasks/api/files.ts';
import type { ExplanationView, TaskView } from '../../core/tasks/api/tasks.ts';
import { estimateText } from '../../core/tasks/model/estimate-text.ts';
import { isTerminal, type TaskState } from '../../domain/tasks/states.ts';
import { counted } from '../../lib/counted-names.ts';
import { formatDuration } from '../../lib/duration.ts';
import { type ErrorCode, MusterError, toMusterError } from '../../lib/errors.ts';
import { isArrayId } from '../../lib/ids.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import {
  endOfArray,
  showArray,
  showArrayWithItems,
  showEndedArrays,
  showFailures,
  showNewestArrays,
  waitForArray,
} from '../arrays/actions.ts';
import { resolveArrayId } from '../arrays/find-array.ts';
import type { Cli } from '../cli.ts';
import { originOf } from '../origin.ts';
import { showProgress } from '../progress.ts';
import { canPrompt, confirm } from '../prompt.ts';
import { type Column, columnsOf, localTime, viewOf, yesNo } from '../render/column.ts';
import { hasNoTable, type TableOptions, wantsTable } from '../sweeps/table-options.ts';
import { taskExitCode } from './notices.ts';
import { oneForEachProgram, readRows } from './program-rows.ts';
import { imageFile, localFlags, type RunOptions, taskSpec } from './spec.ts';
import {
  attemptColumns,
  type TaskEnd,
  taskEndView,
  taskListView,
  taskTableView,
  taskView,
} from './views.ts';

type Arguments = readonly string[];
const tableLimit = 50;
const addressLengthMax = 'http://255.255.255.255:65535'.length;
/** The number of finished tasks that `ps` shows below the current work. */
const recentLimit = 5;
const running = ['running', 'assigned'] as const satisfies readonly TaskState[];
const waiting = ['queued', 'pending'] as const satisfies readonly TaskState[];
const finished = [
  'completed',
  'failed',
  'cancelled',
  'timeout',
] as const satisfies readonly TaskState[];

export interface ListOptions {
  readonly state?: readonly TaskState[];
  readonly node?: string;
  readonly owner?: string;
  readonly mine?: boolean;
  readonly name?: string;
  readonly array?: string;
  readonly since?: Date;
  readonly limit?: number;
  /** False shortens the finished part of an unfiltered table. */
  readonly all?: boolean;
}

async function ownerOf(cli: Cli, { owner, mine }: ListOptions): Promise<string | undefined> {
  if (!mine) return owner === undefined || /:|^root$/.test(owner) ? owner : `user:${owner}`;
  if (owner === undefined) return (await cli.request('GET /session')).actor;
  throw new MusterError('INVALID_ARGUMENT', '--mine cannot be combined with --owner', {
    suggestion: 'omit one of them',
  });
}

export async function listTasks(cli: Cli, _: Arguments, options: ListOptions): Promise<void> {
  // As in Docker, a template lists finished work only on request, because it may omit the state.
  const isCurrent = cli.template !== undefined && options.all === false;
  const {
    state = isCurrent ? [...running, ...waiting] : undefined,
    node,
    name,
    array,
    since,
  } = options;
  const owner = await ownerOf(cli, options);
  const from = since?.toISOString();
  // Machine-readable output has no default limit: a truncated list would be mistaken for a complete
  // one.
  const isTable = cli.format === 'table' && !cli.quiet;
  const limit = options.limit ?? (isTable ? tableLimit : Infinity);
  const client = await cli.client();
  const isFiltered = [state, node, owner, name, array, since].some((one) => one !== undefined);
  const isBrief = options.all === false && options.limit === undefined && !isFiltered;
  // A table shows each job array, and each program, as one row.
  const isGrouped = isTable && array === undefined;
  const hasArrays =
    isGrouped &&
    node === undefined &&
    (await showNewestArrays(cli, client, {
      ...options,
      ...(owner !== undefined && { owner }),
      ...(isBrief && { state: [...running, ...waiting] }),
    }));
  const arrayId =
    array === undefined || array === 'none'
      ? array
      : ((await resolveArrayId(client, array)) ?? array);
  const query = { node, owner, name, since: from, array: isGrouped ? 'none' : arrayId };
  // Show running tasks first, then waiting ones, however many tasks have ended since.
  const parts = isTable && state === undefined ? [running, waiting, finished] : [state];
  const items: TaskView[] = [];
  let total = 0;
  for (const part of parts) {
    const selection = { ...query, state: part?.join(',') };
    const remaining = Math.min(
      limit - items.length,
      isBrief && part === finished ? recentLimit : limit,
    );
    const read = (count: number) => client.first('GET /tasks', selection, count);
    const found = isGrouped
      ? await readRows(read, remaining, items)
      : await read(Math.max(1, remaining));
    items.push(...found.items.slice(0, remaining));
    total += found.total;
  }
  const none = isFiltered ? 'no tasks match' : 'no tasks; try: muster run -- uname -a';
  await showTasks(cli, items, hasArrays ? 'no other tasks' : none);
  if (isBrief && isTable) await showEndedArrays(cli, client, recentLimit);
  if (isTable && items.length < total) {
    await cli.note(`showing ${items.length} of ${total} tasks; to see all, pass --limit ${total}`);
  }
}

/**
 * Prints a list of tasks. In a table, replicas also have the published ports or the URL of their service, and
 * the problems of those services follow.
 * @param subjects Services whose problems are printed even if they have no replica in the list.
 */
export async function showTasks(
  cli: Cli,
  tasks: readonly TaskView[],
  empty: string,
  subjects: readonly ServiceView[] = [],
): Promise<void> {
  // The items of a list have no spec.
  if (/\.(image|spec|config)/i.test(cli.template ?? '')) {
    const detailed: TaskView[] = [];
    for (const { id } of tasks) detailed.push(await cli.request('GET /tasks/:id', { id }));
    return await cli.writeJson(detailed);
  }
  const view = cli.isForPeople ? taskTableView() : taskListView();
  const isServing = (task: TaskView) => task.is_replica && !isTerminal(task.state);
  if (!cli.isForPeople || (!tasks.some(isServing) && subjects.length === 0))
    return await cli.showList(view, tasks, empty);
  // The scopes of a key may exclude services.
  const services =
    subjects.length > 0
      ? subjects
      : await (await cli.client()).all('GET /services').catch(() => []);
  const value = (task: TaskView) => {
    const service = services.find(({ name }) => isServing(task) && name === task.name);
    return service?.published_ports?.join(', ') || (service?.address ?? service?.url ?? null);
  };
  // A truncated address is useless, but a list of ports can be longer than any terminal.
  const mayShrink = tasks.some((task) => (value(task)?.length ?? 0) > addressLengthMax);
  const columns = view.columns.toSpliced(-1, 0, { key: 'ports', value, mayShrink });
  await cli.showList(tasks.some(isServing) ? { ...view, columns } : view, tasks, empty);
  const isListed = ({ name }: ServiceView) => tasks.some((it) => it.is_replica && it.name === name);
  const { noteProblems } = await import('../services/deployment.ts');
  await noteProblems(cli, subjects.length > 0 ? subjects : services.filter(isListed));
}

export async function showTask(
  cli: Cli,
  [id = '']: Arguments,
  options: TableOptions,
): Promise<void> {
  const client = await cli.client();
  const array = await resolveArrayId(client, id);
  if (array !== null) return await showArrayWithItems(cli, [array, id], options);
  if (wantsTable(options)) throw hasNoTable(id);
  const task = await client.request('GET /tasks/:id', { id });
  const inputs = cli.isForPeople && task.is_owner ? await inputsColumns(cli, task) : [];
  await cli.showOne({ ...taskView, columns: [...taskView.columns, ...inputs] }, task);
  if (cli.format !== 'table' || cli.quiet || !task.attempts || task.attempts.length === 0) return;
  const { renderTable } = await import('../render/table.ts');
  const style = { paint: cli.paint, width: cli.out.columns };
  await cli.out.write(`\n${renderTable(attemptColumns, task.attempts, style)}`);
}

/** Says until when an ended task can be retried, and its inputs fetched. */
async function inputsColumns(
  cli: Cli,
  { id, state, is_replica: isReplica }: TaskView,
): Promise<readonly Column<TaskView>[]> {
  if (!isTerminal(state) || isReplica) return [];
  const { kept_until: until } = await cli.request('GET /tasks/:id/inputs', { id });
  if (until === null) return [];
  const text =
    Date.parse(until) > Date.now() ? `kept until ${localTime(until)}` : 'may have expired';
  return [{ key: 'inputs', value: () => text }];
}

const verdictColumns = columnsOf<NodeVerdict>({
  node: { mayShrink: true },
  fits: { as: yesNo, tone: ({ fits }) => (fits ? 'ok' : 'warning') },
  rules: [
    {
      key: 'because',
      title: 'reason',
      value: ({ rules }) =>
        rules
          .filter(({ pass }) => !pass)
          .map(({ rule, detail }) => `${rule}: ${detail}`)
          .join('; '),
      mayShrink: true,
    },
  ],
});

const preferenceColumns = columnsOf<NodeVerdict>({ preference: { align: 'right' } });

const policyColumns = columnsOf<PolicyVerdict & { readonly node: string }>({
  node: { mayShrink: true },
  policy: { isDroppable: true },
  rule: {},
  kind: { isDroppable: true },
  pass: {
    title: 'result',
    text: ({ pass, mode }) => (pass ? 'pass' : mode === 'warn' ? 'warning' : 'fail'),
    tone: ({ pass }) => (pass ? 'ok' : 'warning'),
  },
  score: {
    align: 'right',
    text: ({ score, mode }) =>
      `${score ?? '-'}${score !== undefined && mode === 'warn' ? ' (unused)' : ''}`,
  },
  detail: { title: 'message', mayShrink: true },
});

/** Prints the result of each policy rule. An `admit` rule is the same on all nodes, so it has one row. */
async function showPolicyVerdicts(cli: Cli, nodes: ExplanationView['nodes']): Promise<void> {
  const rows = nodes.flatMap(({ node, policy = [] }, at) =>
    policy.flatMap((verdict) => {
      if (verdict.kind !== 'admit') return { ...verdict, node };
      return at === 0 ? { ...verdict, node: '*' } : [];
    }),
  );
  if (rows.length === 0 || cli.format !== 'table' || cli.quiet) return;
  await cli.out.write('\n');
  await cli.showList({ id: ({ node }) => node, columns: policyColumns }, rows, '');
}

export async function why(cli: Cli, [id = '']: Arguments): Promise<void> {
  const client = await cli.client();
  const array = await resolveArrayId(client, id);
  const waitingInArray = { array: array ?? 'none', state: waiting.join(',') };
  const [next] = array === null ? [] : (await client.first('GET /tasks', waitingInArray, 1)).items;
  // A rank of a running multi-node job is `pending` if it has ended before the others.
  const job = array === null ? null : await client.request('GET /arrays/:id', { id: array });
  const isRunning = job?.is_multi_node === true && job.state === 'running';
  if (job !== null && (next === undefined || isRunning)) {
    await showArray(cli, [job.id]);
    return await showFailures(cli, job);
  }
  const explanation = await client.request('GET /tasks/:id/why', { id: next?.id ?? id });
  // Per-node verdicts are relevant only while the task is waiting.
  const isWaiting = waiting.some((state) => state === explanation.state);
  const nodes = isWaiting || cli.format !== 'table' ? explanation.nodes : [];
  await showVerdicts(cli, { ...explanation, nodes }, explanation.summary);
  await showPolicyVerdicts(cli, explanation.nodes);
  if (job !== null) await showFailures(cli, job);
}

/** Handles `muster plan`. It reads no files: placeholders stand in for inputs and variable values. */
export async function plan(
  cli: Cli,
  command: Arguments,
  options: RunOptions & { readonly without?: string },
): Promise<void> {
  if (options.without !== undefined) return await planWithout(cli, command, options.without);
  const file = imageFile(options.image);
  const paths = file ? [basename(file.name)] : localFlags(options.input).slice(0, 1).fill('input');
  const inputs = paths.map((path) => ({ path, sha256: '0'.repeat(64), size_bytes: 0 }));
  const names = (options.env ?? []).map((flag) => flag.replace(/=.*/s, ''));
  const env = Object.fromEntries(names.map((name) => [name, '']));
  const any = command.length === 0 ? ['true'] : command;
  const spec = taskSpec(
    any,
    { ...options, ...(file && { image: file.name }) },
    { env, inputs, stdin: options.stdin === true, origin: options.volume && originOf(cli) },
  );
  const sync = options.sync && { archives: [{ sha256: '0'.repeat(64), size_bytes: 0 }] };
  const found = await cli.request('POST /tasks/plan', { ...spec, ...(sync && { sync }) });
  const chosen = found.ranks ?? (found.node === null ? [] : [found.node]);
  if (cli.quiet) return cli.out.write(chosen.map((name) => `${name}\n`).join(''));
  const where = chosen.length === 0 ? 'would be queued' : `would run on ${chosen.join(', ')}`;
  await showVerdicts(cli, found, `${where}: ${found.summary}`);
  await showPolicyVerdicts(cli, found.nodes);
  if (found.estimate && cli.format === 'table')
    await cli.out.write(`\nestimate: ${estimateText(found.estimate)}\n`);
}

const predictionView = viewOf<OutputOf<'GET /nodes/:id/failure-plan'>['workloads'][number]>(
  'task_id',
  {
    task_id: { title: 'task', text: ({ task_id: id }) => id.slice(0, 8) },
    name: { mayShrink: true },
    effect: {
      tone: ({ effect }) => (({ moves: 'ok', waits: 'warning', stops: 'danger' }) as const)[effect],
    },
    to: {},
    reason: { mayShrink: true },
  },
);

async function planWithout(cli: Cli, command: Arguments, node: string): Promise<void> {
  if (command.length > 0) {
    throw new MusterError('INVALID_ARGUMENT', '--without takes no command', {
      details: 'it shows what would happen to the work that is running now',
      suggestion: `to plan a task without that node, use --on=-${node}`,
    });
  }
  const found = await cli.request('GET /nodes/:id/failure-plan', { id: node });
  if (cli.format === 'json' && !cli.quiet) return await cli.writeJson(found);
  if (!found.keeps_controller)
    await cli.note(
      `without ${found.node}, the cluster has no controller; see: muster controllers add --help`,
    );
  await cli.showList(predictionView, found.workloads, `no work is running on ${found.node}`);
}

async function showVerdicts(
  cli: Cli,
  explanation: Pick<ExplanationView, 'nodes'>,
  summary: string,
): Promise<void> {
  if (cli.format === 'json') {
    return cli.writeJson(explanation);
  }
  if (cli.format === 'table' || cli.quiet) {
    await cli.out.write(`${printable(summary)}\n`);
    if (cli.quiet || explanation.nodes.length === 0) return;
  }
  const hasPreference = explanation.nodes.some(({ preference }) => preference !== undefined);
  const columns = verdictColumns.toSpliced(2, 0, ...(hasPreference ? preferenceColumns : []));
  await cli.showList({ id: ({ node }) => node, columns }, explanation.nodes, '');
}

export interface CancelOptions {
  readonly all?: boolean;
  readonly signal?: InputOf<'POST /tasks/:id/cancel'>['signal'];
  readonly yes?: boolean;
}

export async function cancelTasks(
  cli: Cli,
  ids: Arguments,
  options: CancelOptions,
): Promise<number> {
  if (options.all ? ids.length > 0 : ids.length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'specify either the tasks to cancel or --all', {
      details: options.all ? 'both were given' : 'neither was given',
      suggestion: 'see: muster tasks cancel --help',
    });
  }
  const client = await cli.client();
  let selection = ids;
  if (options.all) {
    const { actor: owner } = await client.request('GET /session');
    const state = [...running, ...waiting].join(',');
    const items = (await client.all('GET /tasks', { owner, state })).filter((it) => !it.is_replica);
    // A job array would replace its cancelled tasks with the next ones.
    selection = [...new Set(oneForEachProgram(items).map((task) => task.array ?? task.id))];
    const question = `Cancel your ${selection.length} tasks and job arrays?`;
    if (!options.yes && selection.length > 0 && !(await confirm(cli, question, true))) return 1;
  }
  // With --all, ignore tasks that ended between listing and cancelling.
  const ignored = options.all ? 'CONFLICT' : undefined;
  const work = async (id: string): Promise<TaskEnd> => {
    const array = options.all && !isArrayId(id) ? null : await resolveArrayId(client, id);
    if (array !== null)
      return endOfArray(await client.request('POST /arrays/:id/cancel', { id: array }));
    const task = await client.request('POST /tasks/:id/cancel', { id, signal: options.signal });
    // Lists show one worker for the whole program. It may have been the last one.
    if (task.program)
      await client
        .request('POST /tasks/:id/cancel', { id: task.program.id, signal: options.signal })
        .catch((error: unknown) => {
          if (!['NOT_FOUND', 'CONFLICT'].includes(toMusterError(error).code)) throw error;
        });
    if (task.is_replica)
      await cli.note(
        `muster: the service will replace this replica; to prevent that, run: muster stop ${task.name}`,
      );
    return task;
  };
  const { done, failure } = await forEach(selection, work, { ignored, concurrency: cancelsMax });
  const verb = done.every(({ state }) => isTerminal(state)) ? 'cancelled' : 'cancelling';
  if (done.length > 0 || !failure)
    await cli.showChanges(taskEndView, done, `${verb} ${workText(done, true)}`);
  if (failure) throw failure;
  return 0;
}

/**
 * Names one task or job array, and counts several.
 * @param isWhole Whether a worker stands for its program.
 */
function workText(
  all: readonly (Pick<TaskView, 'id'> & Partial<Pick<TaskView, 'name' | 'program'>>)[],
  isWhole = false,
): string {
  const kinds = Map.groupBy(all, ({ id, program }) => {
    if (program && isWhole) return 'program';
    return isArrayId(id) ? 'job array' : 'task';
  });
  const parts = [...kinds].map(([kind, [first, ...others]]) =>
    others.length > 0
      ? counted(others.length + 1, kind)
      : `the ${kind} ${first?.name ?? first?.id}`,
  );
  return parts.join(' and ') || 'no tasks';
}

export async function deleteTasks(
  cli: Cli,
  ids: Arguments,
  { acceptLoss }: { readonly acceptLoss?: boolean },
): Promise<void> {
  const { done, failure } = await forEach(ids, async (id): Promise<TaskEnd> => {
    const request = { id, accept_loss: acceptLoss };
    return isArrayId(id)
      ? endOfArray(await cli.request('DELETE /arrays/:id', request))
      : await cli.request('DELETE /tasks/:id', request);
  });
  if (done.length > 0) await cli.showChanges(taskEndView, done, `removed ${workText(done)}`);
  if (failure) throw failure;
}

export async function updateTask(
  cli: Cli,
  [id = '']: Arguments,
  { timeout }: { readonly timeout?: number },
): Promise<void> {
  if (timeout === undefined)
    throw new MusterError('INVALID_ARGUMENT', 'nothing to update', {
      suggestion: 'pass --timeout DURATION',
    });
  const task = await cli.request('POST /tasks/:id/timeout', { id, timeout_ms: timeout });
  if (cli.format === 'json') await cli.writeJson(task);
  else
    await cli.note(`${task.name ?? task.id} may now run for ${formatDuration(timeout)} in total`);
}

/** Concurrent cancellations share their commits on the controller. */
const cancelsMax = 32;

/**
 * Runs `work` for each ID, by default in turn. A failure for one ID does not stop the others.
 * @param options `ignored` is an error code that is not reported as a failure.
 */
export async function forEach<Result>(
  ids: Arguments,
  work: (id: string) => Promise<Result>,
  { ignored, concurrency = 1 }: { ignored?: ErrorCode | undefined; concurrency?: number } = {},
): Promise<{ done: readonly Result[]; failure: MusterError | undefined }> {
  const done: Result[] = [];
  const failures = new Map<string, MusterError>();
  const tryOne = async (id: string): Promise<readonly Result[]> => {
    try {
      return [await work(id)];
    } catch (error) {
      if (!(error instanceof MusterError) || error.code === 'UNAVAILABLE') throw error;
      if (error.code !== ignored) failures.set(id, error);
      return [];
    }
  };
  for (let start = 0; start < ids.length; start += concurrency)
    done.push(...(await Promise.all(ids.slice(start, start + concurrency).map(tryOne))).flat());
  return { done, failure: combineFailures(failures) };
}

/** Returns a single failure unchanged, or combines several into one error that lists each task. */
function combineFailures(failures: ReadonlyMap<string, MusterError>): MusterError | undefined {
  const [first] = failures.values();
  if (first === undefined || failures.size === 1) return first;
  const each = [...failures].map(([id, { message }]) => `${id}: ${message}`);
  return new MusterError(first.code, `the operation failed for ${failures.size} tasks`, {
    details: each.join('; '),
    suggestion: first.suggestion,
  });
}

const prunedView = viewOf<PrunableView>('bytes', {
  files: { title: 'deleted files' },
  bytes: { title: 'freed', as: formatSize },
  as_of_ms: [],
});

export async function prune(
  cli: Cli,
  _: readonly string[],
  { unused, yes = false }: { readonly unused?: number; readonly yes?: boolean },
): Promise<number> {
  const selection = { unused_ms: unused };
  const preview = yes ? undefined : await cli.request('GET /files/prunable', selection);
  if (preview) {
    const { files, bytes } = preview;
    const question = `Delete ${files} files (${formatSize(bytes)}) of finished tasks?`;
    if (files > 0 && !canPrompt(cli)) throw confirmationRequired(question);
    if (files > 0 && !(await confirm(cli, question, false))) return 1;
  }
  const pruned = await cli.request('POST /files/prune', {
    ...selection,
    as_of_ms: preview?.as_of_ms,
  });
  await cli.showChange(
    prunedView,
    pruned,
    `deleted ${counted(pruned.files, 'file')}, which freed ${formatSize(pruned.bytes)}`,
  );
  return 0;
}

function confirmationRequired(question: string): MusterError {
  return new MusterError(
    'INVALID_ARGUMENT',
    'nothing was deleted: cannot prompt without a terminal',
    {
      details: question,
      suggestion: 'pass --yes to skip the confirmation',
    },
  );
}

const callMsMax = 30_000;
/** Maximum number of tasks that are waited for concurrently. */
const waitsMax = 32;

export interface WaitOptions {
  readonly timeout?: number;
}

export async function waitTasks(
  cli: Cli,
  ids: readonly string[],
  options: WaitOptions,
): Promise<number> {
  const client = await cli.client();
  const deadline = options.timeout === undefined ? Infinity : performance.now() + options.timeout;
  const bar = ids.length > 1 ? showProgress(cli, 'waiting', ids.length, String) : undefined;
  const ended: TaskEnd[] = Array.from({ length: ids.length });
  const queue = ids.entries();
  const waiter = async (): Promise<void> => {
    for (const [index, id] of queue) {
      const array = await resolveArrayId(client, id);
      ended[index] =
        array === null
          ? await waitFor(client, id, deadline)
          : await waitForArray(client, array, deadline);
      bar?.add(1);
    }
  };
  try {
    await Promise.all(Array.from({ length: Math.min(waitsMax, ids.length) }, waiter));
  } finally {
    await bar?.end();
  }
  await cli.showList(taskEndView, ended, '');
  return ended.map(taskExitCode).find((code) => code !== 0) ?? 0;
}

/**
 * Waits for a task to end. Rejects with TIMEOUT.
 * @param deadline A `performance.now()` time.
 */
export async function waitFor(
  client: MusterClient,
  id: string,
  deadline: number,
): Promise<TaskView> {
  // Resolve the ID first, because a name may later refer to another task. This request fails
  // immediately if the node is unreachable. Later requests are retried, because the node may be
  // restarting.
  const { id: taskId } = await client.waitTask(id, 0);
  for (;;) {
    const leftMs = Math.max(0, deadline - performance.now());
    const wait = () => client.waitTask(taskId, Math.min(callMsMax, leftMs));
    const task = await retryWhileUnavailable(wait, taskId, leftMs);
    if (isTerminal(task.state)) return task;
    if (performance.now() >= deadline) {
      throw new MusterError('TIMEOUT', 'timed out waiting for the task', {
        details: `${task.id} is ${task.state}`,
        suggestion: `see: muster why ${task.id}`,
      });
    }
  }
}
