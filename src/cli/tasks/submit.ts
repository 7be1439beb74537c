/**
 * Parses and submits task files in JSON, JSON Lines, YAML and TOML.
 */

import type { Command } from 'commander';
import { parse as parseToml, TomlError } from 'smol-toml';
import {
  topologicalOrder,
  withDependencyIds,
  withImpliedDependencies,
} from '../../core/scheduler/dependencies.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { RequestedSpec, type TaskSpec } from '../../domain/tasks/spec.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError, reworded, toMusterError } from '../../lib/errors.ts';
import { isTooDeep } from '../../lib/json-depth.ts';
import { jsonErrorLine } from '../../lib/json-syntax.ts';
import { printable } from '../../lib/printable.ts';
import { suggestionFor } from '../../lib/suggestions.ts';
import type { Cli } from '../cli.ts';
import { MusterCommand } from '../command.ts';
import { showProgress } from '../progress.ts';
import { printPolicyWarnings } from './notices.ts';
import { withPassedOutputs } from './pipelines.ts';
import { prepareSpec } from './prepare-spec.ts';
import {
  defineInputs,
  defineOutcome,
  definePlacementFlags,
  defineResources,
} from './run-commands.ts';
import { localFlags, type RunOptions } from './spec.ts';

/** Request size limit, minus an allowance for the batch envelope. */
const batchBytesMax = taskLimits.requestBytesMax - 1024;

/** Submits the tasks from a file or stdin in batches, and prints their IDs in file order. */
export async function submitTasks(
  cli: Cli,
  file: string,
  text: string,
  {
    idempotencyKey: key,
    ...flags
  }: Pick<RunOptions, 'idempotencyKey' | 'receipt' | 'reuse' | 'verify'> & {
    readonly dryRun?: boolean;
  },
): Promise<void> {
  const { receipt, reuse, verify } = flags;
  const defaults = {
    ...(receipt && { receipt }),
    ...(reuse && { reuse }),
    ...(verify && { verify }),
  };
  const specs: TaskSpec[] = [];
  const jobs = await readJobs(file, text);
  const siblings = new Map(
    jobs.map(({ spec, options }) => [
      spec.name ?? options.name,
      spec.outputs ?? localFlags(options.output),
    ]),
  );
  for (const { spec, command, options } of jobs) {
    const own = {
      ...(await prepareSpec(cli, command, { ...defaults, ...options }, false, siblings)),
      ...spec,
    };
    const takesOutputs = spec.task_inputs === undefined && own.lifetime !== 'service';
    specs.push(
      withImpliedDependencies(takesOutputs ? await withPassedOutputs(cli, own, siblings) : own),
    );
  }
  // Submit dependencies before their dependents, because the two may be in different batches.
  const order = topologicalOrder(specs);
  if (flags.dryRun) {
    const tasks = specs.map(({ name = null, command }) => ({ name, command }));
    if (cli.format === 'json') return await cli.writeJson(tasks);
    const lines = tasks.map(
      ({ name, command }, at) => `create task ${name ?? at + 1}: ${shellWords(command)}`,
    );
    return await cli.out.write(lines.map((line) => `${printable(line)}\n`).join(''));
  }
  const client = await cli.client();
  const bar = showProgress(cli, 'submitting', specs.length, String);
  const ids: string[] = [];
  const idOf = new Map<string, string>();
  const warnings = new Set<string>();
  try {
    for (const batch of batches(order.map((at) => specs[at] ?? { command: [] }))) {
      // An idempotency key identifies one request, so each batch needs its own.
      const options = key === undefined ? {} : { idempotencyKey: `${key}/${ids.length}` };
      const submitted = await client.submitTasks(
        batch.map((spec) => withDependencyIds(spec, (name) => idOf.get(name))),
        { ...options, onPolicyWarning: (warning) => void warnings.add(warning) },
      );
      ids.push(...submitted);
      for (const [at, { name }] of batch.entries()) if (name) idOf.set(name, submitted[at] ?? name);
      bar.add(batch.length);
    }
  } catch (error) {
    throw ids.length === 0 ? error : partlySubmitted(error, ids.length, specs.length);
  } finally {
    await bar.end();
    await printPolicyWarnings(cli, { policy_warnings: [...warnings] });
    const placed = ids.map((id, at) => ({ id, place: order[at] ?? 0 }));
    const inFile = placed.toSorted((a, b) => a.place - b.place);
    await printIds(
      cli,
      inFile.map(({ id }) => id),
    );
  }
}

/** Splits the specs, in order, into batches that fit in one request. */
function* batches(specs: readonly TaskSpec[]): Generator<readonly TaskSpec[]> {
  let batch: TaskSpec[] = [];
  let bytes = 0;
  for (const spec of specs) {
    const size = Buffer.byteLength(JSON.stringify(spec)) + 1;
    if (
      batch.length === taskLimits.batchTasksMax ||
      (batch.length > 0 && bytes + size > batchBytesMax)
    ) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(spec);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}

function partlySubmitted(cause: unknown, done: number, total: number): MusterError {
  return reworded(cause, {
    message: `${toMusterError(cause).message}; ${done} of ${total} tasks were submitted`,
    suggestion: 'the printed IDs were submitted; fix the remaining tasks and submit only those',
  });
}

async function printIds(cli: Cli, ids: readonly string[]): Promise<void> {
  if (cli.format === 'table' || cli.quiet)
    return cli.out.write(ids.map((id) => `${id}\n`).join(''));
  const rows = ids.map((id) => ({ id }));
  await cli.showList(
    { id: ({ id }) => id, columns: [{ key: 'id', value: ({ id }) => id }] },
    rows,
    '',
  );
}

/** A task from a file: API fields in `spec`, and `muster run` flags in `options`. */
interface Job {
  readonly spec: Partial<TaskSpec>;
  readonly command: readonly string[];
  readonly options: RunOptions;
}

interface Source {
  readonly path: string;
  readonly text: string;
}

/**
 * Parses a task file, choosing JSON, JSON Lines, YAML or TOML by its extension. The tasks are a
 * list or a table keyed by name. Throws INVALID_ARGUMENT with the line number.
 */
export async function readJobs(path: string, text: string): Promise<readonly Job[]> {
  if (text.startsWith('#!')) {
    const program = path.includes('/') ? path : `./${path}`;
    throw new MusterError('INVALID_ARGUMENT', 'this file is a script, not a task file', {
      details: path,
      suggestion: `to run it: muster run --detach ${shellWords([program])}`,
    });
  }
  const source = { path, text };
  const values = await parse(source);
  const jobs = values.flatMap((value) => tasksIn(source, value));
  if (jobs.length === 0) throw invalid(path, 'the file contains no tasks');
  const flags = flagsOf();
  return jobs.map((job) => readJob(source, job, flags));
}

async function parse({ path, text }: Source): Promise<readonly unknown[]> {
  if (!/\.(ya?ml|toml)$/i.test(path) && isTooDeep(text))
    throw invalid(path, 'the brackets are nested too deeply');
  try {
    if (/\.toml$/i.test(path)) return [parseToml(text)];
    if (/\.(jsonl|ndjson)$/i.test(path)) {
      return text
        .split('\n')
        .flatMap((line, at) => (line.trim() === '' ? [] : [lineOfJson(line, at)]));
    }
    if (/\.ya?ml$/i.test(path)) return [await parseYaml(text)];
    const value: unknown = JSON.parse(text);
    return [value];
  } catch (error) {
    const jsonLine = error instanceof SyntaxError ? jsonErrorLine(text) : null;
    const line = error instanceof TomlError ? error.line : jsonLine;
    const place = line === null ? '' : `line ${line}: `;
    throw invalid(path, `${place}${toMusterError(error).details ?? toMusterError(error).message}`);
  }
}

/** Omits the keys beside `tasks` that only define an anchor. */
async function parseYaml(text: string): Promise<unknown> {
  const { isNode, parseDocument, visit } = await import('yaml');
  const document = parseDocument(text, { merge: true });
  const [problem] = [...document.errors, ...document.warnings];
  if (problem) throw problem;
  const value: unknown = document.toJS();
  if (!isFields(value) || value['tasks'] === undefined) return value;
  const used = new Set<string | undefined>();
  visit(document, { Alias: (_key, { source }) => void used.add(source) });
  const definesAnchor = (key: string) => {
    const node = document.get(key, true);
    let isUsed = false;
    if (isNode(node))
      visit(node, { Value: (_key, { anchor }) => void (isUsed ||= used.has(anchor)) });
    return isUsed;
  };
  return Object.fromEntries(
    Object.entries(value).filter(([key]) => key === 'tasks' || !definesAnchor(key)),
  );
}

function lineOfJson(line: string, at: number): unknown {
  try {
    return JSON.parse(line);
  } catch (error) {
    throw new Error(`line ${at + 1}: ${error instanceof Error ? error.message : ''}`, {
      cause: error,
    });
  }
}

type Fields = Readonly<Record<string, unknown>>;

function isFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** TOML also has dates. */
const isTable = (value: unknown) => isFields(value) && !(value instanceof Date);

/** Accepts one task, a list, or a table keyed by name, optionally under a `tasks` key. */
function tasksIn(source: Source, value: unknown): readonly Fields[] {
  if (value === null) return [];
  if (!isFields(value)) {
    return (Array.isArray(value) ? value : [value]).map((entry: unknown, at) => {
      if (isFields(entry)) return entry;
      const problem = `entry ${at + 1} is not a task: ${JSON.stringify(entry).slice(0, 200)}`;
      throw invalid(source.path, problem, 'give each task a key named command');
    });
  }
  if (value['tasks'] !== undefined) {
    const stray = Object.keys(value).find((key) => !/^(tasks|\$schema|x-.*)$/.test(key));
    if (stray === undefined) return tasksIn(source, value['tasks']);
    const line = lineOf(source, stray, value[stray]);
    throw invalid(
      source.path,
      `line ${line}: the key ${JSON.stringify(stray.slice(0, 64))} stands beside "tasks"`,
      'move it into each task; in YAML, tasks can share an anchor with <<',
    );
  }
  const named = Object.entries(value).flatMap(([name, one]) =>
    isFields(one) ? [{ name, ...one }] : [],
  );
  const isTask = Object.hasOwn(value, 'command') || named.length < Object.keys(value).length;
  return isTask ? [value] : named;
}

/** Returns the `muster run` flags that a task file may use as keys. */
function flagsOf(): ReadonlyMap<string, Command['options'][number]> {
  const command = new MusterCommand();
  for (const define of [definePlacementFlags, defineResources, defineInputs, defineOutcome])
    define(command);
  const commandLineOnly = ['detach', 'output-dir', 'idempotency-key', 'at', 'no-network'];
  const all = command.options.map(
    (option) => [(option.long ?? '').replace('--', ''), option] as const,
  );
  return new Map(all.filter(([name]) => !commandLineOnly.includes(name)));
}

function readJob(source: Source, fields: Fields, flags: ReturnType<typeof flagsOf>): Job {
  const spec: Record<string, unknown> = {};
  const options: Record<string, unknown> = {};
  let command: readonly string[] = [];
  for (const [key, value] of Object.entries(fields)) {
    const flag = flags.get(key.replaceAll('_', '-'));
    if (key === 'command') command = wordsOf(source, value);
    else if (
      isFields(value) ||
      (flag === undefined && Object.hasOwn(RequestedSpec.properties, key))
    ) {
      if (!Object.hasOwn(RequestedSpec.properties, key))
        throw unknownKey(source, key, value, flags);
      spec[key] = value;
    } else if (flag === undefined) throw unknownKey(source, key, value, flags);
    else options[flag.attributeName()] = valueOf(source, key, flag, value);
  }
  // The server validates the API fields, and each flag has parsed its own value.
  return { spec, command, options };
}

/** Converts a task's `command` to arguments. A string runs in a shell. */
function wordsOf(source: Source, value: unknown): readonly string[] {
  if (typeof value === 'string') return ['sh', '-c', value];
  if (Array.isArray(value) && value.every((word) => typeof word === 'string')) return value;
  throw invalid(
    source.path,
    `line ${lineOf(source, 'command', value)}: command must be a string or a list of strings`,
  );
}

/** Parses a value as its flag would. A list is treated as a repeated flag. */
function valueOf(
  source: Source,
  key: string,
  flag: Command['options'][number],
  value: unknown,
): unknown {
  const values: readonly unknown[] = Array.isArray(value) ? value : [value];
  const texts = values.map(String);
  const wrong = (expected: string) =>
    invalid(source.path, `line ${lineOf(source, key, value)}: ${key} must be ${expected}`);
  if (flag.isBoolean()) {
    // YAML 1.1, which many tools follow, also has yes, no, on and off.
    if (/^(true|yes|on|1)$/i.test(texts.join())) return true;
    if (/^(false|no|off|0)$/i.test(texts.join())) return false;
    throw wrong('true or false');
  }
  if (values.some((one) => one === null || Array.isArray(one) || isTable(one)))
    throw wrong('a text, a number or a list of them');
  try {
    return texts.reduce<unknown>(
      // commander passes the parser its own previous result.
      (previous, text) => (flag.parseArg ? flag.parseArg(text, previous as string) : text),
      undefined,
    );
  } catch (error) {
    throw invalid(
      source.path,
      `line ${lineOf(source, key, value)}: ${error instanceof Error ? error.message : key}`,
    );
  }
}

function unknownKey(
  source: Source,
  key: string,
  value: unknown,
  flags: ReadonlyMap<string, unknown>,
): MusterError {
  const known = ['command', ...Object.keys(RequestedSpec.properties), ...flags.keys()];
  return invalid(
    source.path,
    `line ${lineOf(source, key, value)}: unknown key ${JSON.stringify(key.slice(0, 64))}`,
    suggestionFor(key, known, 'the keys are the flags of muster run; see: muster run --help'),
  );
}

/**
 * Finds the line of the first occurrence of this key with this value, because an earlier task may
 * use the same key. Falls back to the first occurrence of the key if the value is written
 * differently.
 */
function lineOf({ text }: Source, key: string, value: unknown): number {
  const escaped = (part: unknown) => {
    if (typeof part === 'object') return '[{]';
    return JSON.stringify(part).replace(/^"|"$/g, '').slice(0, 200).replace(/[^\w]/g, '\\$&');
  };
  const name = `(?<=^|[\\s{,"'.])${escaped(key)}["']?\\s*[:=]`;
  const parts: readonly unknown[] = Array.isArray(value) ? value : [value];
  const values = `[\\s"'[-]*${parts.map(escaped).join(`["'\\s,-]+`)}(?![\\w.])`;
  const at = [name + values, name].map((pattern) => text.search(new RegExp(pattern, 'm')));
  return text.slice(0, Math.max(0, at.find((found) => found >= 0) ?? 0)).split('\n').length;
}

function invalid(path: string, details: string, suggestion?: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'invalid task file', {
    details: `${path}: ${details}`,
    suggestion: suggestion ?? 'see the examples in docs/guides/job-arrays.md',
  });
}
