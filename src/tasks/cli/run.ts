import { existsSync, statSync } from 'node:fs';
import { basename, posix } from 'node:path';
import { type Cli, commandName } from '../../cli/cli.ts';
import { readGiven } from '../../cli/prompt.ts';
import type { SubmitOptions } from '../../client/client.ts';
import { MusterError } from '../../lib/errors.ts';
import { formatSize } from '../../lib/size.ts';
import type { TaskView } from '../api/tasks.ts';
import type { TaskSpec } from '../model/spec.ts';
import { requireTerminal, sitAtTask } from '../terminals/cli/actions.ts';
import { Following, sendStdin, stdinSource, takesStdin } from './follow-task.ts';
import { collectInputs, splitInput, uploadInputs } from './inputs.ts';
import {
  endNotice,
  forgottenFiles,
  shellHint,
  signalExitCode,
  taskExitCode,
  tell,
} from './notices.ts';
import {
  fetchHint,
  fetchOutputs,
  plainGlob,
  prepareDirectory,
  selectOutputs,
  tellRegions,
} from './outputs.ts';
import { localFlags, parseVariables, type RunOptions, taskEnvironment, taskSpec } from './spec.ts';

/** `muster run`: submits one task, and unless detached stays with it until it ends. */
export async function run(
  cli: Cli,
  command: readonly string[],
  options: RunOptions,
): Promise<number> {
  requireCommand(command, options);
  if (options.tty) requireTerminal(options);
  if (options.array || options.each) {
    return await (await import('../arrays/cli/actions.ts')).runMany(cli, command, options);
  }
  if (options.every !== undefined) return await runEvery(cli, command, options);
  const { maxRunning, keepOrder, failFast } = options;
  if (maxRunning !== undefined || keepOrder || failFast) {
    throw new MusterError('INVALID_ARGUMENT', 'there is only one task', {
      details: '--max-running, --keep-order and --fail-fast are about many',
      suggestion: 'say how many: --array 1-1000',
    });
  }
  const globs = localFlags(options.output).map(plainGlob);
  const directory = options.outputDir ?? '.';
  if (globs.length > 0 && !options.detach) await prepareDirectory(directory);
  const stdin = !options.tty && (await takesStdin(cli, options));
  const spec = await prepareSpec(cli, command, options, stdin);
  const client = await cli.client();

  const sit = options.tty ? (id: string, over: AbortSignal) => sitAtTask(cli, id, over) : undefined;
  const following = options.detach ? undefined : new Following(cli, client, sit);
  const task = await client.submitTask(spec, submitOptions(options));
  const transfer = stdin ? sendStdin(client, task.id, process.stdin) : undefined;
  if (!following) {
    await printId(cli, task);
    if (options.tty) tell(cli, `muster: it begins with: ${commandName()} attach ${task.id}`);
    if (globs.length > 0) tell(cli, `muster: its files, once it has ended: ${fetchHint(task.id)}`);
    await transfer?.done;
    return 0;
  }
  const end = await following.untilEnd(task.id, transfer);
  if (end === 'left') {
    if (globs.length > 0) await cli.note(`muster: its files, later: ${fetchHint(task.id)}`);
    return signalExitCode('SIGINT');
  }
  if (end === 'unread') return signalExitCode('SIGPIPE');
  const { files, unmatched } = selectOutputs(end.outputs, globs);
  await fetchOutputs(cli, client, end.id, { files, directory, globs });
  if (spec.memory_outputs) await tellRegions(cli, client, end.id);
  const unreadBytes = end.usage?.stdin_unread_bytes ?? 0;
  // Files give it back: they are read without moving on.
  if (unreadBytes > 0 && stdinSource() === 'pipe') {
    await cli.note(
      `muster: the task read nothing of the ${formatSize(unreadBytes)} of stdin that were taken for it; in a loop over lines use --no-stdin`,
    );
  }
  const notice = endNotice(end);
  for (const glob of unmatched) {
    if (!notice?.includes(glob)) await cli.note(`muster: no output file matches ${glob}`);
  }
  if (notice) await cli.note(notice);
  const hint = end.exit_code === 127 ? shellHint(command) : undefined;
  if (hint) await cli.note(hint);
  // Files of a guest are not those of the machine on which this runs.
  else if (end.state === 'failed' && end.exit_code && cli.guest === null) {
    const sent = spec.inputs?.map(({ path }) => path) ?? [];
    const [file] = forgottenFiles(command, sent, isFile);
    if (file) await cli.note(`muster: ${file} is here, and was not sent along: --input ${file}`);
  }
  return following.interrupted && !end.exit_code && !end.signal
    ? signalExitCode('SIGINT')
    : taskExitCode(end);
}

async function runEvery(
  cli: Cli,
  command: readonly string[],
  options: RunOptions,
): Promise<number> {
  const spec = await prepareSpec(cli, command, options, false);
  await (await import('../schedules/cli.ts')).createSchedule(cli, spec, options);
  return 0;
}

/** Only an image has a command of its own. */
export function requireCommand(command: readonly string[], { image }: RunOptions): void {
  if (command.length > 0 || image !== undefined) return;
  throw new MusterError('INVALID_ARGUMENT', "missing required argument 'command'", {
    suggestion: 'say what to run, behind --; or name an image that knows it: --image',
  });
}

/** What is asked for, once its inputs are at the controller. */
export async function prepareSpec(
  cli: Cli,
  command: readonly string[],
  options: RunOptions,
  stdin: boolean,
): Promise<TaskSpec> {
  const env = await readEnvironment(cli, options);
  const skipped: string[] = [];
  const image = imageFile(options.image);
  const isOwn = options.image === undefined && cli.guest === null;
  const program = isOwn ? ownProgram(command, options) : undefined;
  if (program !== undefined) tell(cli, `muster: sends ${program} along`);
  const more = [program && `${program}:${program}`, image?.input].filter(
    (one) => one !== undefined,
  );
  const input = [...localFlags(options.input), ...more];
  const inputs = await collectInputs(cli, input, (path) => skipped.push(path));
  if (skipped.length > 0)
    await cli.note(`muster: not sent, for it is no file: ${skipped.join(', ')}`);
  await uploadInputs(cli, await cli.client(), inputs);
  const parts = { env, stdin, inputs: inputs.map(({ file }) => file) };
  const spec = taskSpec(command, { ...options, ...(image && { image: image.name }) }, parts);
  if (options.at === undefined) return spec;
  const { startTime } = await import('../schedules/cli.ts');
  return { ...spec, start_at: startTime(options.at, options.zone) };
}

/** `./s.sh`, when that is a file here: a task begins in an empty folder, so nothing else can be meant. */
function ownProgram(
  [program = '']: readonly string[],
  { input = [] }: RunOptions,
): string | undefined {
  const path = posix.normalize(program);
  if (!program.includes('/') || path.startsWith('/') || path.startsWith('../')) return undefined;
  const isSent = input.some((flag) => {
    const place = posix.normalize(splitInput(flag, existsSync).path);
    return place === '.' || path === place || path.startsWith(`${place.replace(/\/$/, '')}/`);
  });
  if (isSent) return undefined;
  return isFile(program) ? path : undefined;
}

function isFile(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isFile() ?? false;
}

/** An image in a file is sent along: `../images/site.tar` is then the input `./site.tar`. */
function imageFile(image = ''): { readonly name: string; readonly input: string } | undefined {
  if (!/^\.{0,2}\//.test(image)) return undefined;
  const name = basename(image);
  return { name: `./${name}`, input: `${image}:${name}` };
}

function submitOptions({ idempotencyKey }: RunOptions): SubmitOptions {
  return idempotencyKey === undefined ? {} : { idempotencyKey };
}

async function printId(cli: Cli, task: TaskView): Promise<void> {
  if (cli.format === 'table') return cli.out.write(`${task.id}\n`);
  const columns = [{ key: 'id', value: ({ id }: TaskView) => id }];
  await cli.showOne({ id: ({ id }) => id, columns }, task);
}

export async function readEnvironment(
  cli: Cli,
  options: Pick<RunOptions, 'env' | 'envFrom'>,
): Promise<Record<string, string>> {
  const fromFiles: Record<string, string> = {};
  for (const path of options.envFrom ?? []) {
    const bytes = await readGiven(path, '--env-from: the file');
    Object.assign(fromFiles, parseVariables(bytes, path));
  }
  return taskEnvironment(options.env ?? [], fromFiles, cli.env);
}
