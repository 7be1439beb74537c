/** Prints the output of a job array's items, one item at a time. */
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { isOutage } from '../../client/errors.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { ExpectedResult, ResultBatches } from '../../client/result-batches.ts';
import type { OutputStreamName } from '../../core/tasks/api/logs.ts';
import type { JobArrayResultView } from '../../core/tasks/arrays/api.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import type { Output } from '../output.ts';

type Content = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** What precedes each line: the name of the node, and the tag of `--tag`. */
export interface Labels {
  readonly prefix?: string;
  readonly tag?: string;
}

/** Number of different errors that are remembered. */
const errorsMax = 1000;
/** Each node words an installer's failure differently, so only this many logs are printed. */
const installerLogsMax = 10;

/** Recognises the failed items whose error has been printed for another item. */
export class RepeatedErrors {
  readonly #seen = new Set<string>();
  count = 0;

  has({ task, stderr }: JobArrayResultView, { prefix, tag }: Labels): boolean {
    const isInstaller = task.reason_code === 'packages_failed';
    const isWhole = Buffer.byteLength(stderr.tail_base64, 'base64') === stderr.size_bytes;
    const error = task.reason_code === 'not_started' ? String(task.reason) : stderr.tail_base64;
    // A label makes the lines of each item differ.
    if (!isInstaller && (task.state !== 'failed' || !error || !isWhole || prefix || tag))
      return false;
    const isRepeated =
      this.#seen.has(error) || (isInstaller && this.#seen.size >= installerLogsMax);
    if (isRepeated) this.count += 1;
    else if (this.#seen.size < errorsMax) this.#seen.add(error);
    return isRepeated;
  }
}

/** Returns the stdout of a result if it is stored as a blob. */
export function storedStdoutOf({ task, stdout }: JobArrayResultView): readonly ExpectedResult[] {
  const { sha256, size_bytes } = stdout;
  return sha256 === undefined ? [] : [{ taskId: task.id, sha256, size_bytes }];
}

interface Printing {
  readonly printsErrors: boolean;
  /** Whether to wait for an unreachable node that has a long log. */
  readonly waitsForNode: boolean;
  readonly batches: ResultBatches;
}

/** Resolves with false if the item's stdout cannot be read in full. */
export async function printResult(
  cli: Cli,
  client: MusterClient,
  { task, stdout, stderr }: JobArrayResultView,
  labels: Labels,
  { printsErrors, waitsForNode, batches }: Printing,
): Promise<boolean> {
  // If the command could not start, print the reason, which is more informative than the sandbox's
  // own error output.
  if (task.reason_code === 'not_started' && task.reason !== null) {
    const line = `${labels.prefix ?? ''}${labels.tag ?? ''}${printable(task.reason)}\n`;
    if (printsErrors) await cli.err.write(line);
    return true;
  }
  const streams = [
    ['stdout', stdout, cli.out],
    ['stderr', stderr, cli.err],
  ] as const;
  let isWhole = true;
  for (const [stream, { size_bytes: size, tail_base64: tail }, output] of streams) {
    if (size === 0 || (stream === 'stderr' && !printsErrors)) continue;
    const bytes = Buffer.from(tail, 'base64');
    const whole =
      bytes.length >= size ? bytes : stream === 'stdout' && (await batches.take(task.id));
    // The result includes only the tail of long output, so read the log in that case.
    // A result is reused even if the node with its stderr has been gone for long.
    const waits = waitsForNode && (stream === 'stdout' || task.reused_from === undefined);
    const content = whole ? [whole] : logOf(client, task.id, stream, waits);
    try {
      await printOutput(output, content, labels);
    } catch (error) {
      if (toMusterError(error).code !== 'DATA_LOSS' && (waits || !isOutage(error))) throw error;
      // The end of a diagnostic is useful, whereas that of a result would pass for all of it.
      if (stream === 'stderr') await printOutput(output, [Buffer.from('…'), bytes], labels);
      else isWhole = false;
    }
  }
  return isWhole;
}

export async function printOutput(
  output: Output,
  content: Content,
  { prefix = '', tag = '' }: Labels,
): Promise<void> {
  const chunks = tag === '' ? content : tagged(content, tag);
  if (prefix === '') for await (const chunk of chunks) await output.writeTaskOutput(chunk);
  else
    for await (const line of createInterface({ input: Readable.from(chunks) }))
      await output.writeTaskOutput(Buffer.from(`${prefix}${line}\n`));
}

/** Yields the output of an ended task, across lost connections. Throws DATA_LOSS at a gap. */
async function* logOf(
  client: MusterClient,
  id: string,
  stream: OutputStreamName,
  waitsForNode: boolean,
): AsyncGenerator<Uint8Array> {
  const open = () => client.readLog(id, { stream, confirms: false });
  const body = await (waitsForNode ? client.outlastOutage(open) : open());
  let readBytes = 0;
  try {
    // Without an encoding, the body yields buffers.
    for await (const chunk of body as AsyncIterable<Buffer>) {
      readBytes += chunk.length;
      yield chunk;
    }
  } catch (error) {
    if (body.errored === null) throw error;
    for await (const event of client.followLog(id, {
      stream,
      retryTimeoutMs: Infinity,
      confirms: false,
    })) {
      if (event.type !== 'log') continue;
      if (event.offset > readBytes) throw new MusterError('DATA_LOSS', 'the output has a gap');
      const bytes = event.bytes.subarray(readBytes - event.offset);
      readBytes += bytes.length;
      yield bytes;
    }
  }
}

/** Inserts a tag before each line and after each carriage return, and changes no other byte. */
async function* tagged(content: Content, tag: string): AsyncGenerator<Buffer> {
  const tagBytes = Buffer.from(tag).toString('latin1');
  let isLineStart = true;
  for await (const chunk of content) {
    const text = Buffer.from(chunk).toString('latin1');
    if (text === '') continue;
    const lines = text.replace(/[\n\r](?=.)/gs, (end) => end + tagBytes);
    yield Buffer.from(isLineStart ? tagBytes + lines : lines, 'latin1');
    isLineStart = /[\n\r]/.test(text.slice(-1));
  }
}
