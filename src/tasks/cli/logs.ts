import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { type Cli, commandName } from '../../cli/cli.ts';
import { groupMeant } from '../../cli/find-array.ts';
import type { Paint, Tone } from '../../cli/output.ts';
import { viewOf } from '../../cli/render/column.ts';
import { renderJsonLine } from '../../cli/render/json.ts';
import type { NodeLogQuery } from '../../client/follow.ts';
import type { LogQuery } from '../../client/muster-client.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { printable } from '../../lib/printable.ts';
import {
  isLineWanted,
  type LogLevel,
  type LogLineView,
  logFieldsText,
  parseLogLine,
} from '../../observability/logs/model/log-line.ts';
import type { OutputStreamName } from '../api/logs.ts';
import { notStarted } from '../model/states.ts';
import { showCut } from './notices.ts';

interface LogOptions {
  readonly follow?: boolean;
  readonly stdout?: boolean;
  readonly stderr?: boolean;
  readonly attempt?: number;
  readonly lines?: number;
  /** The same, as others call it. */
  readonly tail?: number;
}

/** What is read first to find the last lines. */
const tailBytesMin = 64 << 10;
const lineFeed = 10;

function onlyOfTask(id: string): MusterError {
  const all = `${commandName()} tasks logs ${id}`;
  return new MusterError('INVALID_ARGUMENT', 'only the output of one task can be taken apart', {
    details: `${id} is a group, whose tasks have written one after the other`,
    suggestion: `its last lines: ${all} | tail; one stream: ${all} 2>/dev/null`,
  });
}

/** Prints a task's stdout to stdout and its stderr to stderr, byte by byte. */
export async function showLogs(
  cli: Cli,
  [id = '']: readonly string[],
  options: LogOptions,
): Promise<void> {
  const { follow = false, attempt, lines = options.tail } = options;
  const group = await groupMeant(await cli.client(), id);
  if (group !== null) {
    const ofOne = [lines, attempt, options.stdout, options.stderr];
    if (ofOne.some((one) => one !== undefined)) throw onlyOfTask(group);
    return (await import('../arrays/cli/actions.ts')).groupLogs(cli, group, follow);
  }
  const ofAttempt = attempt === undefined ? {} : { attempt };
  const streams = streamsOf(options);
  if (lines !== undefined) {
    const show = follow ? followTail : showTail;
    const each = (stream: OutputStreamName) => show(cli, id, { stream, ...ofAttempt }, lines);
    if (follow) await Promise.all(streams.map(each));
    else for (const stream of streams) await each(stream);
  } else if (follow) {
    const stream = streams.length === 2 ? 'both' : (streams[0] ?? 'both');
    await followLogs(cli, id, { stream, ...ofAttempt });
  } else {
    for (const stream of streams) await copy(cli, id, { stream, ...ofAttempt });
  }
  if (attempt === undefined) await sayWhyNothing(cli, id);
}

/** A command that was never started has written nothing: who looks for output is told why there is none. */
async function sayWhyNothing(cli: Cli, id: string): Promise<void> {
  const { reason } = await cli.request('GET /tasks/:id', { id });
  if (reason?.startsWith(notStarted)) await cli.note(`muster: ${printable(reason)}`);
}

function streamsOf({ stdout, stderr }: LogOptions): readonly OutputStreamName[] {
  if (stdout === stderr) return ['stdout', 'stderr'];
  return stdout ? ['stdout'] : ['stderr'];
}

interface StreamQuery extends LogQuery {
  readonly stream: OutputStreamName;
}

async function showTail(cli: Cli, id: string, query: StreamQuery, lines: number): Promise<void> {
  const { bytes } = await readTail(cli, id, query, lines);
  await (query.stream === 'stderr' ? cli.err : cli.out).writeOfTask(bytes);
}

async function followTail(cli: Cli, id: string, query: StreamQuery, lines: number): Promise<void> {
  const { bytes, isWhole } = await readTail(cli, id, query, lines);
  if (isWhole) return await followLogs(cli, id, query);
  // With the byte before them, which ends a line: what was written meanwhile moves the end on, and then the
  // first of the bytes may be in the middle of one.
  await followLogs(cli, id, { ...query, tailBytes: bytes.length + 1 }, true);
}

/** The last lines of a stream, as far as they are within what may be read of its end. */
async function readTail(
  cli: Cli,
  id: string,
  query: StreamQuery,
  lines: number,
): Promise<{ readonly bytes: Buffer; readonly isWhole: boolean }> {
  const client = await cli.client();
  for (let tailBytes = tailBytesMin; ; tailBytes = Math.min(tailBytes * 4, limits.tailBytesMax)) {
    const end = await buffer(await client.readLog(id, { ...query, tailBytes }));
    const start = startOfLines(end, lines);
    const isAll = end.length < tailBytes;
    if (start === undefined && !isAll && tailBytes < limits.tailBytesMax) continue;
    return { bytes: end.subarray(start ?? 0), isWhole: isAll && (start ?? 0) === 0 };
  }
}

/** Where the last lines begin; undefined: there are not as many. */
function startOfLines(bytes: Buffer, lines: number): number | undefined {
  // The one that ends the last line is part of it.
  let at = bytes.at(-1) === lineFeed ? bytes.length - 1 : bytes.length;
  if (lines === 0) return bytes.length;
  for (let left = lines; left > 0; left--) {
    if (at <= 0) return undefined;
    at = bytes.lastIndexOf(lineFeed, at - 1);
    if (at < 0) return undefined;
  }
  return at + 1;
}

async function copy(cli: Cli, id: string, query: LogQuery): Promise<void> {
  const output = query.stream === 'stderr' ? cli.err : cli.out;
  const body = await (await cli.client()).readLog(id, query);
  try {
    // A body without an encoding yields buffers.
    for await (const chunk of body) await output.writeOfTask(chunk as Buffer);
  } catch (error) {
    if (!(error instanceof Error) || !('code' in error)) throw error;
    throw new MusterError('UNAVAILABLE', 'the connection was cut', {
      details: error.message,
      suggestion: 'the output is not complete: try again',
      cause: error,
    });
  }
}

/** @param fromLine leaves out what stands before the first line feed */
async function followLogs(cli: Cli, id: string, query: LogQuery, fromLine = false): Promise<void> {
  let isWaiting = fromLine;
  const client = await cli.client();
  // A name may mean another task when a lost connection is taken up again.
  const task = await client.request('GET /tasks/:id', { id });
  const events = client.followLog(task.id, { ...query, onCut: showCut(cli) });
  for await (const event of events) {
    if (event.type !== 'log') continue;
    const start = isWaiting ? event.bytes.indexOf(lineFeed) + 1 : 0;
    if (isWaiting && start === 0) continue;
    isWaiting = false;
    const bytes = event.bytes.subarray(start);
    await (event.stream === 'stderr' ? cli.err : cli.out).writeOfTask(bytes);
  }
}

/** Flags of `muster logs`; those of tasks are in `./logs.ts`. */
interface NodeLogOptions {
  readonly follow?: boolean;
  readonly node?: string;
  readonly level?: LogLevel;
  readonly since?: number;
  readonly lines?: number;
  readonly tail?: number;
}

const linesDefault = 100;
/** Of a log that is read without its daemon: its end. */
const fileBytesMax = 1 << 20;

/** `muster logs TASK` is `muster tasks logs TASK`; without a task, the log of a daemon. */
export async function showLogsOf(
  cli: Cli,
  args: readonly string[],
  options: NodeLogOptions & Readonly<Record<string, unknown>>,
): Promise<void> {
  const isTask = args.length > 0;
  const others = isTask
    ? (['node', 'level', 'since'] as const)
    : (['stdout', 'stderr', 'attempt'] as const);
  const wrong = others.find((name) => options[name] !== undefined);
  if (wrong !== undefined) throw wrongFlag(wrong, isTask);
  if (isTask) return await showLogs(cli, args, options);
  return await showNodeLog(cli, options);
}

async function showNodeLog(cli: Cli, options: NodeLogOptions): Promise<void> {
  const { follow = false, node, level = 'info', since } = options;
  const lines = options.lines ?? options.tail ?? linesDefault;
  const query: NodeLogQuery = {
    level,
    lines,
    ...(node !== undefined && { node }),
    ...(since !== undefined && { sinceMs: since }),
  };
  if (follow) return await followNodeLog(cli, query);
  const read = async () => (await cli.client()).nodeLog(query);
  await showLines(cli, await read().catch((error: unknown) => ofDeadDaemon(cli, query, error)));
}

async function followNodeLog(cli: Cli, query: NodeLogQuery): Promise<void> {
  if (cli.format === 'csv' || cli.format === 'tsv') {
    throw new MusterError('INVALID_ARGUMENT', `${cli.format} cannot be followed`, {
      suggestion: 'use --format json: one line of the log per line',
    });
  }
  let isCut = false;
  const onCut = () => {
    // Once, however often it is tried.
    if (!isCut) void cli.note('the connection was cut; trying again …').catch(() => {});
    isCut = true;
  };
  for await (const line of (await cli.client()).followNodeLog(query, { onCut })) {
    isCut = false;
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

/** When the daemon here does not run, what it wrote last is all the more wanted. */
async function ofDeadDaemon(
  cli: Cli,
  { node, level = 'info', lines = linesDefault, sinceMs }: NodeLogQuery,
  error: unknown,
): Promise<readonly LogLineView[]> {
  const isHere = node === undefined && (await cli.isLocal());
  if (!isHere || toMusterError(error).code !== 'UNAVAILABLE') throw error;
  const path = join(cli.home, 'logs', 'muster.log');
  const text = await endOf(path).catch(() => {
    // There is no such file, or it is somebody else's: the first failure says more.
    throw error;
  });
  await cli.note(`no node is running here; this is from ${path}`);
  return text
    .split('\n')
    .flatMap((line) => parseLogLine(line) ?? [])
    .filter((line) => isLineWanted(line, { level, sinceMs: sinceMs ?? null }, Date.now()))
    .slice(-Math.max(1, lines));
}

async function endOf(path: string): Promise<string> {
  await using file = await open(path, 'r');
  const { size } = await file.stat();
  const start = Math.max(0, size - fileBytesMax);
  const bytes = Buffer.alloc(size - start);
  const { bytesRead } = await file.read(bytes, 0, bytes.length, start);
  return bytes.subarray(0, bytesRead).toString('utf8');
}

function wrongFlag(name: string, isTask: boolean): MusterError {
  return new MusterError('INVALID_ARGUMENT', `--${name} does not belong here`, {
    details: isTask ? 'it is for the log of a daemon' : 'it is for the output of a task',
    suggestion: isTask ? 'leave the task out' : 'name a task: muster logs TASK',
  });
}

const tones: Readonly<Record<LogLineView['level'], Tone>> = {
  debug: 'off',
  info: 'plain',
  warn: 'warning',
  error: 'danger',
};

/** `2026-11-21T06:05:04.123Z  warn   the key could not be changed  problem="disk full"` */
function logLineText(line: LogLineView, paint: Paint): string {
  const level = paint(tones[line.level], line.level.padEnd('debug'.length));
  const fields = logFieldsText(line);
  const facts = fields === '' ? '' : `  ${paint('off', fields)}`;
  return `${printable(line.time)}  ${level}  ${printable(line.message)}${facts}\n`;
}

/** For CSV and TSV. */
const logLineView = viewOf<LogLineView>('time', {
  time: {},
  level: {},
  message: {},
  fields: { value: logFieldsText },
});
