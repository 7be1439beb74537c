/** Handlers for `muster tasks inputs`, `muster tasks compare`, and the inputs in `muster fetch`. */

import type { TaskView } from '../../client/client.ts';
import { listOfPaths } from '../../client/sync/sync-directory.ts';
import { commandText } from '../../lib/command-text.ts';
import { counted } from '../../lib/counted-names.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { matchesPatterns } from '../../lib/glob.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import { resolveArrayId } from '../arrays/find-array.ts';
import { type Cli, commandName } from '../cli.ts';
import { viewOf } from '../render/column.ts';
import { fetchFiles } from '../tasks/fetch.ts';
import { prepareDirectory } from '../tasks/outputs.ts';
import { inputsOf, type ListedInput, listInputs } from './run-inputs.ts';
import { saveInputs } from './save-inputs.ts';

type Arguments = readonly string[];

/** Resolves with a single task whose inputs the caller may read. */
async function findRun(cli: Cli, name: string): Promise<TaskView> {
  const array = await resolveArrayId(await cli.client(), name);
  if (array !== null)
    throw new MusterError(
      'INVALID_ARGUMENT',
      `${name} is a job array, and each of its items has its own inputs`,
      {
        suggestion: `name one item as ${array}.INDEX; to list them, run: ${commandName()} show ${array} --table`,
      },
    );
  const task = await cli.request('GET /tasks/:id', { id: name });
  // Other callers get a spec without its files, which would pass for a task without inputs.
  if (!task.is_owner) await cli.request('GET /tasks/:id/inputs', { id: task.id });
  return task;
}

const inputView = viewOf<ListedInput>('path', {
  path: {},
  size_bytes: { title: 'size', as: formatSize, align: 'right' },
  sha256: { text: ({ sha256, link }) => sha256?.slice(0, 12) ?? `link to ${link}` },
  link: [],
});

export async function showInputs(cli: Cli, [name = '']: Arguments): Promise<void> {
  const inputs = await listInputs(await cli.client(), await findRun(cli, name));
  await cli.showList(inputView, inputs, 'the task has no input files');
}

interface Difference {
  readonly kind: 'setting' | 'package' | 'input' | 'output';
  readonly name: string;
  readonly first: string | null;
  readonly second: string | null;
}

/** What a comparison covers, by kind and name. */
async function factsOf(
  cli: Cli,
  task: TaskView,
): Promise<Record<Difference['kind'], ReadonlyMap<string, string>>> {
  const { image, env = {}, resources = {} } = task.spec ?? {};
  const { sha256: allPackages, count = 0, versions = [] } = task.installed_packages ?? {};
  const inputs = await listInputs(await cli.client(), task);
  const contentOf = (sha256: string, bytes: number): string =>
    `${formatSize(bytes)}, ${sha256.slice(0, 12)}`;
  const settings: (readonly [string, string | undefined])[] = [
    ['command', commandText(task.command)],
    ['image', image],
    ...Object.entries(resources).map(([name, value]) => [name, String(value)] as const),
    ...Object.entries(env).map(([name, value]) => [`$${name}`, value] as const),
  ];
  const packages = versions.map((it) => {
    const [name = '', version = ''] = it.split(/=+/, 2);
    return [name, version] as const;
  });
  // A long list has only the packages that the task has named.
  if (allPackages && count > versions.length) packages.push(['(all)', allPackages.slice(0, 12)]);
  return {
    setting: new Map(
      settings.flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])),
    ),
    package: new Map(packages),
    input: new Map(
      inputs.map((it) => [
        it.path,
        it.sha256 ? contentOf(it.sha256, it.size_bytes) : `link to ${it.link}`,
      ]),
    ),
    output: new Map(task.outputs.map((it) => [it.path, contentOf(it.sha256, it.size_bytes)])),
  };
}

/** Lists what differs between two runs. */
export async function compareRuns(cli: Cli, [one = '', other = '']: Arguments): Promise<void> {
  const firsts = await factsOf(cli, await findRun(cli, one));
  const seconds = await factsOf(cli, await findRun(cli, other));
  const differences = (['setting', 'package', 'input', 'output'] as const).flatMap((kind) =>
    [...new Set([...firsts[kind].keys(), ...seconds[kind].keys()])]
      .map((name) => ({
        kind,
        name,
        first: firsts[kind].get(name) ?? null,
        second: seconds[kind].get(name) ?? null,
      }))
      .filter(({ first, second }) => first !== second),
  );
  const view = viewOf<Difference>('name', {
    kind: {},
    name: {},
    first: { title: one },
    second: { title: other },
  });
  await cli.showList(view, differences, 'the two runs have the same command, packages and files');
}

type FetchOptions = Parameters<typeof fetchFiles>[2] & { readonly inputs?: boolean };

/** Handles `muster fetch`. A file that is named, but is no output, can be an input. */
export async function fetch(cli: Cli, args: Arguments, options: FetchOptions): Promise<number> {
  const [name = '', ...patterns] = args;
  if (!options.inputs)
    return await fetchFiles(cli, args, options).catch(async (error: unknown) => {
      if (patterns.length !== 1 || toMusterError(error).code !== 'NOT_FOUND') throw error;
      const task = await findRun(cli, name).catch(() => undefined);
      if (task && (await fetchInputs(cli, task, patterns, options.outputDir ?? '.')) > 0) return 0;
      throw error;
    });
  if (options.outputDir === undefined)
    throw new MusterError(
      'INVALID_ARGUMENT',
      '--inputs needs a directory for the files of that run',
      {
        suggestion: 'add --into DIRECTORY',
      },
    );
  const task = await findRun(cli, name);
  const count = await fetchInputs(cli, task, patterns, options.outputDir);
  return await fetchFiles(cli, [task.id, ...patterns], options).catch((error: unknown) => {
    // A run may have printed its only result.
    if (
      count > 0 &&
      toMusterError(error).code === 'NOT_FOUND' &&
      (patterns.length > 0 || task.outputs.length === 0)
    )
      return 0;
    throw error;
  });
}

/** Resolves with the number of matching inputs. Rejects with CONFLICT if one could not be saved. */
async function fetchInputs(
  cli: Cli,
  task: TaskView,
  patterns: Arguments,
  directory: string,
): Promise<number> {
  await prepareDirectory(directory, '--into');
  const client = await cli.client();
  async function* matching(): ReturnType<typeof inputsOf> {
    for await (const input of inputsOf(client, task))
      if (patterns.length === 0 || matchesPatterns(patterns, input.path)) yield input;
  }
  const { saved, skipped } = await saveInputs(matching(), directory);
  if (saved.length > 0)
    await cli.note(`muster: saved ${counted(saved.length, 'input')} in ${printable(directory)}`);
  if (skipped.length === 0) return saved.length;
  throw new MusterError(
    'CONFLICT',
    `${counted(skipped.length, 'input')} would replace other files`,
    {
      details: printable(listOfPaths(skipped)),
      suggestion: 'choose an empty directory with --into',
    },
  );
}
