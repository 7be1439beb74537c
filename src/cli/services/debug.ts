/** Handler for `muster exec --debug`, which runs a command in a copy of a service's replica. */

import { isReadyState } from '../../apps/services/model/pending-state.ts';
import { findWorkload, onlyServiceOf } from '../../client/workloads.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { volumeAccessOf } from '../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { qualifiedName } from '../compose/current-project.ts';
import { takesStdin } from '../tasks/follow-task.ts';
import { readEnvironment } from '../tasks/prepare-spec.ts';
import { runSpec } from '../tasks/run.ts';
import type { RunOptions } from '../tasks/spec.ts';
import { commandOf, exec, type StreamOptions } from '../terminals/actions.ts';

interface ExecFlags
  extends StreamOptions,
    Pick<RunOptions, 'user' | 'workdir' | 'env' | 'envFrom'> {
  readonly debug?: boolean;
}

export async function execOrDebug(
  cli: Cli,
  args: readonly string[],
  options: ExecFlags,
): Promise<number> {
  const [text = '', ...words] = args;
  const name = await qualifiedName(cli, text);
  if (options.debug) return await debugService(cli, name, commandOf(words), options);
  const { user, workdir } = options;
  const env = Object.entries(await readEnvironment(cli, options)).map((entry) => entry.join('='));
  return await exec(cli, [name, ...words], options, {
    ...(user !== undefined && { user }),
    ...(workdir !== undefined && { workdir }),
    ...(env.length > 0 && { env }),
  });
}

async function debugService(
  cli: Cli,
  name: string,
  command: readonly string[],
  { tty: wantsTerminal = true, stdin = true, user, workdir, ...flags }: ExecFlags,
): Promise<number> {
  const client = await cli.client();
  const workload = await findWorkload(client, name, 'active');
  if (workload.kind === 'task') {
    throw new MusterError('NOT_FOUND', `--debug needs a service, and none is named ${name}`, {
      suggestion: `to get the files of a failed task, run: muster cp ${name}:. DIRECTORY`,
    });
  }
  const { name: id, state } = onlyServiceOf(workload);
  // Only this function holds the response, so it is safe to treat as mutable.
  const spec = (await client.request('GET /services/:id/debug', { id })) as TaskSpec;
  if (isReadyState(state) && volumeAccessOf(spec) === 'exclusive') {
    throw new MusterError(
      'CONFLICT',
      `${id} is running, and no other task can write to its volumes`,
      {
        suggestion: `omit --debug, or first run: muster stop ${id}`,
      },
    );
  }
  if (command.length > 0) spec.command = [...command];
  if (user !== undefined) spec.container = { ...spec.container, user };
  if (workdir !== undefined) spec.workdir = workdir;
  if (flags.env ?? flags.envFrom)
    spec.env = { ...spec.env, ...(await readEnvironment(cli, flags)) };
  const tty = wantsTerminal && stdin && process.stdin.isTTY && cli.out.isTty;
  if (tty) spec.terminal = true;
  else if (stdin && (await takesStdin(cli, {}))) spec.stdin = 'stream';
  if (tty) await cli.note(`muster: this is a copy of ${id}; only changes to its mounts are kept`);
  return await runSpec(cli, spec, { tty });
}
