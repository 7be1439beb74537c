/** Finds the task and the shell through which `muster cp` reaches the files of a workload. */
import { posix } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { MusterClient } from '../../client/muster-client.ts';
import type { ExecOptions } from '../../client/terminal-client.ts';
import { connectableTasks, findWorkload, onlyServiceOf } from '../../client/workloads.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { isInside } from '../../domain/nodes/shares.ts';
import { mountTargetsOf } from '../../domain/tasks/setup.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { isTerminal } from '../../domain/tasks/states.ts';
import { toolboxShell } from '../../domain/tasks/toolbox.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { qualifiedName } from '../compose/current-project.ts';
import { withInterruptCleanup } from '../environment.ts';
import { asNodeUser, assertNotNodeName, settingsFor, taskUnlessNode } from './destination.ts';

export interface RemotePath {
  readonly name: string;
  readonly user: string | undefined;
  /** Starts with `/` or `./`, so that no program takes it for an option. */
  readonly path: string;
}

export interface CopyTarget {
  /** Absent for a node. */
  readonly task?: TaskView;
  readonly target: ExecOptions['target'];
  /** The same container as its root user. Absent without an image, or if the caller has named a user. */
  readonly asRoot?: ExecOptions['target'] | undefined;
  /** Returns the command that starts a shell with these arguments. */
  shell(this: void, args: readonly string[]): readonly string[];
  /** Aborts on Ctrl-C. */
  readonly signal: AbortSignal;
}

type UseTask = (task: TaskView, shell: readonly string[], signal: AbortSignal) => Promise<void>;

const ownShell = ['sh'];
const probeScript =
  'for name in cat chmod mkdir mv rm tar touch; do command -v $name || exit; done';
const pollMs = 200;
/** Ends the stand-in for a stopped service if this process is killed. */
const standInSeconds = 6 * 3600;

/** Calls `use`. For a stopped service, a task with its image, user and mounts runs during that call. */
export async function withCopyTarget(
  cli: Cli,
  { name, user, path }: RemotePath,
  scope: 'all' | 'active',
  use: (target: CopyTarget) => Promise<void>,
): Promise<void> {
  const client = await cli.client();
  const workload = await findWorkload(client, await qualifiedName(cli, name), scope);
  const useTask: UseTask = async (task, shell, signal) => {
    const target = { task: task.id, settings: await settingsFor(cli, task.id, user) };
    const mayUseRoot = user === undefined && task.spec?.image !== undefined;
    const asRoot = mayUseRoot ? { task: task.id, settings: { user: '0:0' } } : undefined;
    await use({ task, target, asRoot, shell: (args) => [...shell, ...args], signal });
  };
  const service = workload.kind === 'task' ? undefined : onlyServiceOf(workload);
  if (service && ['stopped', 'completed', 'failed'].includes(service.state)) {
    await assertNotNodeName(client, name, service);
    const spec = await standInSpec(client, service, path);
    // A running task prevents a move, but one that has waited for a move would get the abandoned files.
    const assertUnmoved = async () => {
      const { mounts, volumes } = await standInSpec(client, service, path);
      if (isDeepStrictEqual([mounts, volumes], [spec.mounts, spec.volumes])) return;
      throw new MusterError(
        'CONFLICT',
        `the data of ${service.name} has just moved, and nothing was copied`,
        {
          suggestion: 'repeat the command',
        },
      );
    };
    return await withInterruptCleanup(null, (signal) =>
      withStandIn(cli, spec, assertUnmoved, signal, useTask),
    );
  }
  const findFirst = async () => (await connectableTasks(client, workload))[0];
  if ((await taskUnlessNode(client, name, findFirst())) === null) {
    return await withInterruptCleanup(null, (signal) =>
      use({
        target: { node: name },
        shell: (args) => asNodeUser(user, [...ownShell, ...args]),
        signal,
      }),
    );
  }
  const ids = await connectableTasks(client, workload);
  if (ids.length > 1) {
    throw new MusterError(
      'CONFLICT',
      `${name} has ${ids.length} replicas, each with its own files`,
      {
        suggestion: `name one of them: ${ids.join(', ')}`,
      },
    );
  }
  const task = await client.request('GET /tasks/:id', { id: ids[0] });
  const mayLackTools = task.state === 'running' && task.spec?.image !== undefined;
  const shell = mayLackTools && !(await hasTools(client, task, ownShell)) ? toolboxShell : ownShell;
  await withInterruptCleanup(null, (signal) => useTask(task, shell, signal));
}

async function hasTools({ terminals }: MusterClient, { id }: TaskView, shell: readonly string[]) {
  const command = [...shell, '-c', probeScript];
  return (await terminals.exec({ target: { task: id }, command, output() {} })).exit_code === 0;
}

async function standInSpec(
  client: MusterClient,
  { name, replicas }: { readonly name: string; readonly replicas: number },
  path: string,
): Promise<TaskSpec> {
  // Only this function holds the response, so it is safe to treat as mutable.
  const spec = (await client.request('GET /services/:id/debug', { id: name })) as TaskSpec;
  const mounts = mountTargetsOf(spec);
  // Elsewhere, the stand-in has the files of the image instead of the service's, and discards changes.
  if (replicas <= 1 && mounts.some((mount) => isInside(posix.normalize(path), mount))) return spec;
  throw new MusterError('CONFLICT', `cannot reach ${path} while ${name} is not running`, {
    details:
      replicas > 1
        ? 'each of its replicas has its own files'
        : `only absolute paths in its volumes and mounts are available: ${mounts.join(', ') || 'it has none'}`,
    suggestion: `first run: muster start service/${name}`,
  });
}

async function withStandIn(
  cli: Cli,
  spec: TaskSpec,
  assertUnmoved: () => Promise<void>,
  signal: AbortSignal,
  use: UseTask,
): Promise<void> {
  const client = await cli.client();
  let id = '';
  for (const shell of spec.image === undefined ? [ownShell] : [ownShell, toolboxShell]) {
    let task = await client.submitTask({
      ...spec,
      command: [...shell, '-c', `sleep ${standInSeconds}`],
    });
    id = task.id;
    try {
      while (task.state !== 'running' && !isTerminal(task.state)) {
        signal.throwIfAborted();
        if (task.state === 'queued') await assertUnmoved();
        const { reason } = task;
        task = await client.waitTask(id, pollMs);
        if (task.state === 'queued' && task.reason && task.reason !== reason)
          await cli.note(`muster: waiting: ${printable(task.reason)}`);
      }
      await assertUnmoved();
      if (await hasTools(client, task, shell).catch(() => false))
        return await use(task, shell, signal);
    } finally {
      // The service cannot start until the task has released the volumes.
      if (await succeeds(client.request('POST /tasks/:id/cancel', { id, signal: 'SIGKILL' })))
        await client.waitTask(id);
    }
  }
  throw new MusterError('UNAVAILABLE', `cannot start a task with the mounts of ${spec.copy_of}`, {
    suggestion: `see: muster show ${id}`,
  });
}
