/** Resolves the `[USER@]NAME` of `ssh` and `cp`, where the name is that of a workload or else of a node. */
import type { MusterClient } from '../../client/muster-client.ts';
import type { ExecSettings } from '../../domain/tasks/exec-settings.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError, succeeds, toMusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { unexpectedOwner } from '../tasks/task-names.ts';

export function splitDestination(text: string): {
  readonly user: string | undefined;
  readonly name: string;
} {
  const [, user, name = text] = /^(\w[\w.-]*)@(.+)$/s.exec(text) ?? [];
  return { user, name };
}

/** Resolves with the id of the task that was found, or with null if only a node has the name. */
export async function taskUnlessNode(
  client: MusterClient,
  name: string,
  found: Promise<string>,
): Promise<string | null> {
  const isNode = () => succeeds(client.request('GET /nodes/:id', { id: name }));
  const task = await found.catch(async (error: unknown) => {
    if (toMusterError(error).code === 'NOT_FOUND' && (await isNode())) return null;
    throw error;
  });
  // Any user could otherwise receive what an admin sends to a node.
  const owner = task !== null && (await isNode()) && (await unexpectedOwner(client, name, task));
  if (!owner) return task;
  throw new MusterError('CONFLICT', `the name ${name} is ambiguous`, {
    details: `it matches a node and a task of ${owner}`,
    suggestion: `run muster shell ${name}, or use the id ${task}`,
  });
}

/** Like the check in `taskUnlessNode`, for a service that has no task. */
export async function assertNotNodeName(
  client: MusterClient,
  name: string,
  service: { readonly name: string; readonly owner: string },
): Promise<void> {
  if (!(await succeeds(client.request('GET /nodes/:id', { id: name })))) return;
  if (service.owner === (await client.request('GET /session')).actor) return;
  throw new MusterError('CONFLICT', `the name ${name} is ambiguous`, {
    details: `it matches a node and a service of ${service.owner}`,
    suggestion: `run muster shell ${name}, or use service/${service.name}`,
  });
}

/** A task without an image has one user, for which the caller's own login name stands. */
export async function settingsFor(
  cli: Cli,
  id: string,
  user: string | undefined,
): Promise<ExecSettings> {
  if (user === undefined) return {};
  const { spec } = await cli.request('GET /tasks/:id', { id });
  return spec?.image === undefined && user === cli.env['USER'] ? {} : { user };
}

/** Returns the command with which a node's shell runs `command` as this user. An empty one is a shell. */
export function asNodeUser(
  user: string | undefined,
  command: readonly string[],
): readonly string[] {
  if (user === undefined) return command;
  return command.length === 0
    ? ['su', '-l', '--', user]
    : ['su', '-l', '-c', shellWords(command), '--', user];
}
