/** Handlers for `muster logs` and `muster tasks logs`: task output and daemon logs. */

import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import type { NodeLogQuery } from '../../client/follow.ts';
import { findLocalNode } from '../../client/local-node.ts';
import { firstTailBytes, nextTailBytes } from '../../client/log-history.ts';
import type { LogQuery } from '../../client/muster-client.ts';
import type { OutputStreamName } from '../../core/tasks/api/logs.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import {
  type LogLevel,
  type LogLineView,
  logFieldsText,
  matchesLogQuery,
  parseLogLine,
} from '../../lib/log-line.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import type { RequestEntryView } from '../../observability/requests/api.ts';
import { resolveArrayId } from '../arrays/find-array.ts';
import { type Cli, commandName } from '../cli.ts';
import type { Paint, Tone } from '../output.ts';
import { viewOf } from '../render/column.ts';
import { renderJsonLine } from '../render/json.ts';
import { copyLocalLog, readLocalTail, replicasWithoutController } from './local-logs.ts';
import { boundedLinesOf, type LineCount, linesOf } from './log-flags.ts';
import { type LogOptions, LogPrinter, streamsOf } from './log-history.ts';
import { disconnectReporter } from './notices.ts';

const lineFeed = 10;

function singleTaskError(id: string): MusterError {
  const all = `${commandName()} tasks logs ${id}`;
  return new MusterError(
    'INVALID_ARGUMENT',
    '--since, --timestamps, --lines, --attempt, --stdout and --stderr require a single task',
    {
      details: `${id} is a job array`,
      suggestion: `name one task as ${id}.INDEX; for the last lines: ${all} | tail; for stdout only: ${all} 2>/dev/null`,
    },
  );
}

/** Copies a task's stdout to stdout and its stderr to stderr. */
export async function showLogs(
  cli: Cli,
  [id = '']: readonly string[],
  options: LogOptions,
): Promise<void> {
  const { follow = false, attempt } = options;
  const lines = linesOf(options);
  const local = await replicasWithoutController(
    cli,
    (replica) =>
      (replica.service === id || replica.task_id.startsWith(id)) &&
      (attempt ?? replica.attempt) === replica.attempt,
  );
  if (local.length > 0) return await showLocalLogs(cli, local, options);
  const array = await resolveArrayId(await cli.client(), id);
  if (array !== null) {
    const singleTaskFlags = [
      lines,
      attempt,
      options.stdout,
      options.stderr,
      options.since,
      options.timestamps,
    ];
    if (singleTaskFlags.some((one) => one !== undefined)) throw singleTaskError(array);
    return (await import('../arrays/actions.ts')).arrayLogs(cli, array, options);
  }
  if (options.tag)
    throw new MusterError('INVALID_ARGUMENT', `--tag requires a job array, and ${id} is not one`);
  if (options.since !== undefined || options.timestamps) {
    const task = await cli.request('GET /tasks/:id', { id });
    return await new LogPrinter(cli, await cli.client(), options).print([
      [{ id: task.id, label: '' }],
    ]);
  }
  const attemptQuery = attempt === undefined ? {} : { attempt };
  const streams = streamsOf(options);
  if (lines !== undefined) {
    const each = (stream: OutputStreamName) =>
      copyTail(cli, id, { stream, ...attemptQuery }, { lines, follow });
    if (follow) await Promise.all(streams.map(each));
    else for (const stream of streams) await each(stream);
  } else if (follow) {
    const stream = streams.length === 2 ? 'both' : (streams[0] ?? 'both');
    await followLogs(cli, id, { stream, ...attemptQuery });
  } else {
    for (const stream of streams) await copy(cli, id, { stream, ...attemptQuery });
  }
  if (attempt === undefined) await explainNoOutput(cli, id);
}

/** Prints the output of replicas on the local node, without a controller. */
export async function showLocalLogs(
  cli: Cli,
  replicas: readonly { readonly task_id: string }[],
  options: LogOptions,
): Promise<void> {
  const { follow = false } = options;
  const lines = linesOf(options);
  if (options.since !== undefined || options.timestamps) {
    throw new MusterError('UNAVAILABLE', '--since and --timestamps need a controller', {
      suggestion: 'use --lines instead',
    });
  }
  const show = async (query: { readonly id: string; readonly stream: OutputStreamName }) => {
    if (lines === undefined) return await copyLocalLog(cli, query, { follow });
    const { bytes, end } = await readTail(
      cli,
      (tailBytes) => readLocalTail(cli, query, tailBytes),
      lines,
    );
    await (query.stream === 'stderr' ? cli.err : cli.out).writeTaskOutput(bytes);
    if (follow) await copyLocalLog(cli, query, { follow, offset: end });
  };
  const queries = replicas.flatMap(({ task_id: id }) =>
    streamsOf(options).map((stream) => ({ id, stream })),
  );
  if (follow) await Promise.all(queries.map(show));
  else for (const query of queries) await show(query);
}

/** Explains the empty output of a task whose command could not be started. */
async function explainNoOutput(cli: Cli, id: string): Promise<void> {
  const { reason, reason_code: code } = await cli.request('GET /tasks/:id', { id });
  if (code === 'not_started' && reason !== null) await cli.note(`muster: ${printable(reason)}`);
}

interface StreamQuery extends LogQuery {
  readonly stream: OutputStreamName;
}

/** Writes the last lines of a stream and, with `follow`, the output that comes after them. */
async function copyTail(
  cli: Cli,
  id: string,
  query: StreamQuery,
  { lines, follow }: { readonly lines: number; readonly follow: boolean },
): Promise<void> {
  const client = await cli.client();
  const { bytes, isComplete } = await readTail(
    cli,
    async (tailBytes) => ({
      bytes: await buffer(await client.readLog(id, { ...query, tailBytes })),
    }),
    lines,
  );
  // The controller's own part of a long log looks like a whole log of that size.
  if (!follow && isComplete && bytes.length === taskLimits.outputTailBytesMax)
    await client.readLog(id, query).then(
      (whole) => whole.destroy(),
      (error: unknown) => cli.note(`muster: lines are missing: ${toMusterError(error).message}`),
    );
  if (!follow) return await (query.stream === 'stderr' ? cli.err : cli.out).writeTaskOutput(bytes);
  if (isComplete) return await followLogs(cli, id, query);
  // Request the tail plus the newline before it, and skip to the first newline. If the task has
  // written more in the meantime, the requested bytes start in the middle of a line.
  await followLogs(cli, id, { ...query, tailBytes: bytes.length + 1 }, { fromLine: true });
}

/** A tail is held in memory, and a task chooses the length of its lines. */
const tailBytesMaxFor = (lines: number) => (8 << 20) + lines * (16 << 10);

/** Reads ever longer tails until one has `lines` lines, and returns it without the earlier bytes. */
async function readTail<Tail extends { readonly bytes: Buffer }>(
  cli: Cli,
  read: (tailBytes: number) => Promise<Tail>,
  lines: number,
): Promise<Tail & { readonly isComplete: boolean }> {
  const bytesMax = tailBytesMaxFor(lines);
  for (let tailBytes = firstTailBytes; ;) {
    const tail = await read(tailBytes);
    const { start, found } = findLastLines(tail.bytes, lines);
    if (found === lines)
      return { ...tail, bytes: tail.bytes.subarray(start), isComplete: tail.bytes.length === 0 };
    if (tail.bytes.length < tailBytes) return { ...tail, isComplete: true };
    if (tailBytes >= bytesMax) {
      await cli.err.write(
        `muster: the lines are very long, so only the last ${formatSize(bytesMax)} are shown; omit --tail for the whole log\n`,
      );
      return { ...tail, isComplete: false };
    }
    tailBytes = Math.min(bytesMax, nextTailBytes(tailBytes, found, lines));
  }
}

/**
 * Counts the last lines that follow a newline, up to `lines`, and returns the offset of the first of
 * them.
 */
function findLastLines(bytes: Buffer, lines: number): { start: number; found: number } {
  let start = bytes.length;
  let found = 0;
  for (; found < lines && start >= 2; found++) {
    // The byte before `start` ends the line that is being counted.
    const at = bytes.lastIndexOf(lineFeed, start - 2);
    if (at < 0) break;
    start = at + 1;
  }
  return { start, found };
}

async function copy(cli: Cli, id: string, query: LogQuery): Promise<void> {
  const output = query.stream === 'stderr' ? cli.err : cli.out;
  const body = await (await cli.client()).readLog(id, query);
  try {
    // Without an encoding, the body yields buffers.
    for await (const chunk of body) await output.writeTaskOutput(chunk as Buffer);
  } catch (error) {
    if (!(error instanceof Error) || !('code' in error)) throw error;
    throw new MusterError('UNAVAILABLE', 'the connection was lost', {
      details: error.message,
      suggestion: 'the output is incomplete; try again',
      cause: error,
    });
  }
}

/** @param options `fromLine` skips everything up to and including the first newline. */
async function followLogs(
  cli: Cli,
  id: string,
  query: LogQuery,
  { fromLine = false } = {},
): Promise<void> {
  let isSkipping = fromLine;
  const client = await cli.client();
  // Resolve the ID first: after a reconnection, a name could refer to another task.
  const task = await client.request('GET /tasks/:id', { id });
  const events = client.followLog(task.id, { ...query, onDisconnect: disconnectReporter(cli) });
  for await (const event of events) {
    if (event.type !== 'log') continue;
    const start = isSkipping ? event.bytes.indexOf(lineFeed) + 1 : 0;
    if (isSkipping && start === 0) continue;
    isSkipping = false;
    const bytes = event.bytes.subarray(start);
    await (event.stream === 'stderr' ? cli.err : cli.out).writeTaskOutput(bytes);
  }
}

/** Flags of `muster logs` for a daemon log. */
interface NodeLogOptions {
  readonly follow?: boolean;
  readonly node?: string;
  readonly level?: LogLevel;
  readonly since?: Date;
  readonly lines?: LineCount;
  readonly tail?: LineCount;
}

const linesDefault = 100;
/** Number of bytes read from the end of the log file when the daemon is down. */
const fileBytesMax = 1 << 20;

/** Validates the flags of `muster logs`. Prints a daemon's log, or calls `showOutput` if a name is given. */
export async function showLogsOf(
  cli: Cli,
  args: readonly string[],
  options: NodeLogOptions & Readonly<Record<string, unknown>>,
  showOutput: typeof showLogs,
): Promise<void> {
  if (options['request'] !== undefined) return await showRequestLogs(cli, args, options);
  const isTask = args.length > 0;
  const others = isTask ? (['node', 'level'] as const) : (['stdout', 'stderr', 'attempt'] as const);
  const wrong = others.find((name) => options[name] !== undefined);
  if (wrong !== undefined) throw wrongFlag(wrong, isTask);
  if (isTask) return await showOutput(cli, args, options);
  return await showNodeLog(cli, options);
}

const flagsWithoutRequest = [
  'follow',
  'node',
  'level',
  'since',
  'lines',
  'tail',
  'stdout',
  'stderr',
  'attempt',
];

/** Handles `muster logs --request`. */
async function showRequestLogs(
  cli: Cli,
  args: readonly string[],
  options: Readonly<Record<string, unknown>>,
): Promise<void> {
  const flag = flagsWithoutRequest.find((name) => options[name] !== undefined);
  if (args.length > 0 || flag !== undefined) {
    const other = flag === undefined ? 'a task' : `--${flag}`;
    throw new MusterError('INVALID_ARGUMENT', `--request cannot be used with ${other}`, {
      suggestion: 'run: muster logs --request ID',
    });
  }
  const id = String(options['request']);
  const { entries, warnings } = await cli.request('GET /requests/:id/logs', { id });
  for (const warning of warnings) await cli.note(`warning: ${printable(warning)}`);
  if (entries.length === 0) {
    throw new MusterError('NOT_FOUND', `no records of request ${id} were found`, {
      details: 'old records are deleted, and successful reads are logged only at debug level',
      suggestion: 'find request ids with: muster audit, or muster tasks show TASK',
    });
  }
  if (cli.format === 'csv' || cli.format === 'tsv')
    return await cli.showList(requestEntryView, entries, '');
  if (cli.format === 'json')
    return await cli.out.write(entries.map((entry) => renderJsonLine(entry)).join(''));
  const width = entries.reduce((max, entry) => Math.max(max, labelOf(entry).length), 0);
  const lines = entries.map(({ fields: { requestId: _same, ...fields }, ...entry }) => {
    const message = `${labelOf(entry).padEnd(width)}  ${entry.message}`;
    return logLineText({ ...entry, message, fields }, cli.paint);
  });
  await cli.out.write(lines.join(''));
}

function labelOf({ source, node }: Pick<RequestEntryView, 'source' | 'node'>): string {
  return node === null ? source : `${source} ${node}`;
}

const requestEntryView = viewOf<RequestEntryView>('time', {
  time: {},
  level: {},
  source: {},
  node: {},
  message: {},
  fields: { value: logFieldsText },
});

async function showNodeLog(cli: Cli, options: NodeLogOptions): Promise<void> {
  const { follow = false, node, level = 'info', since } = options;
  const lines = boundedLinesOf(options, taskLimits.logLinesShownMax) ?? linesDefault;
  const query: NodeLogQuery = {
    level,
    lines,
    ...(node !== undefined && { node }),
    ...(since !== undefined && { sinceMs: Math.max(0, Date.now() - since.getTime()) }),
  };
  if (follow) return await followNodeLog(cli, query);
  const read = async () => {
    const source = await nodeLogSource(cli, query);
    return await source.client.nodeLog(source.query);
  };
  await showLines(cli, await read().catch((error: unknown) => readLogFile(cli, query, error)));
}

/** Without a node, the log is that of this machine. Its owner needs neither a login nor a controller. */
async function nodeLogSource(cli: Cli, query: NodeLogQuery) {
  if (query.node !== undefined) return { client: await cli.client(), query };
  if (await cli.isLocal()) return { client: await cli.localClient(), query };
  const local = cli.remoteCaller === null ? findLocalNode(cli.env, process.getuid?.()) : null;
  const isMember = local && (await cli.request('GET /cluster')).id === local.cluster.id;
  return {
    client: await cli.client(),
    query: isMember ? { ...query, node: local.node_id } : query,
  };
}

async function followNodeLog(cli: Cli, query: NodeLogQuery): Promise<void> {
  if (cli.format === 'csv' || cli.format === 'tsv') {
    throw new MusterError(
      'INVALID_ARGUMENT',
      `--follow does not support the ${cli.format} format`,
      {
        suggestion: 'use --format json, which prints one log entry per line',
      },
    );
  }
  let isDisconnected = false;
  const onDisconnect = () => {
    // Report an outage once, not on every retry.
    if (!isDisconnected) void cli.note('connection lost; reconnecting …').catch(() => {});
    isDisconnected = true;
  };
  const source = await nodeLogSource(cli, query);
  for await (const line of source.client.followNodeLog(source.query, { onDisconnect })) {
    isDisconnected = false;
    await cli.out.write(lineText(cli, line));
  }
}

async function showLines(cli: Cli, lines: readonly LogLineView[]): Promise<void> {
  const isTable = cli.format === 'csv' || cli.format === 'tsv';
  if (isTable) return await cli.showList(logLineView, lines, '');
  await cli.out.write(lines.map((line) => lineText(cli, line)).join(''));
}

function lineText(cli: Cli, line: LogLineView): string {
  return cli.format === 'json' ? renderJsonLine(line) : logLineText(line, cli.paint);
}

/** Falls back to reading the log file if the local daemon is not running. */
async function readLogFile(
  cli: Cli,
  { node, level = 'info', lines = linesDefault, sinceMs }: NodeLogQuery,
  error: unknown,
): Promise<readonly LogLineView[]> {
  const isLocalNode = node === undefined && (await cli.isLocal());
  if (!isLocalNode || toMusterError(error).code !== 'UNAVAILABLE') throw error;
  const path = join(cli.home, 'logs', 'muster.log');
  const text = await readFileTail(path).catch(() => {
    // The file is missing or unreadable, so the original error is more useful.
    throw error;
  });
  await cli.note(`the local node is not running; reading ${path}`);
  return text
    .split('\n')
    .flatMap((line) => parseLogLine(line) ?? [])
    .filter((line) => matchesLogQuery(line, { level, sinceMs: sinceMs ?? null }, Date.now()))
    .slice(-Math.max(1, lines));
}

async function readFileTail(path: string): Promise<string> {
  await using file = await open(path, 'r');
  const { size } = await file.stat();
  const start = Math.max(0, size - fileBytesMax);
  const bytes = Buffer.alloc(size - start);
  const { bytesRead } = await file.read(bytes, 0, bytes.length, start);
  return bytes.subarray(0, bytesRead).toString('utf8');
}

function wrongFlag(name: string, isTask: boolean): MusterError {
  return new MusterError(
    'INVALID_ARGUMENT',
    `--${name} cannot be used ${isTask ? 'with' : 'without'} a task`,
    {
      details: isTask
        ? 'this flag applies only to daemon logs'
        : 'this flag applies only to task output',
      suggestion: isTask ? 'omit the task' : 'specify a task: muster logs TASK',
    },
  );
}

const tones: Readonly<Record<LogLineView['level'], Tone>> = {
  debug: 'off',
  info: 'plain',
  warn: 'warning',
  error: 'danger',
};

/** Formats a line: `2026-11-21T06:05:04.123Z  warn   key rotation failed  problem="disk full"`. */
function logLineText(line: LogLineView, paint: Paint): string {
  const level = paint(tones[line.level], line.level.padEnd('debug'.length));
  const fields = logFieldsText(line);
  const fieldsText = fields === '' ? '' : `  ${paint('off', fields)}`;
  return `${printable(line.time)}  ${level}  ${printable(line.message)}${fieldsText}\n`;
}

/** View for CSV and TSV output. */
const logLineView = viewOf<LogLineView>('time', {
  time: {},
  level: {},
  message: {},
  fields: { value: logFieldsText },
});
