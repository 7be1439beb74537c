/** Interactive prompts, and reading of passwords, secrets and files. */

import { createReadStream } from 'node:fs';
import type { Readable } from 'node:stream';
import { serviceLimits } from '../apps/services/limits.ts';
import { withoutLineEnd } from '../domain/tasks/secret-value.ts';
import { errorText, MusterError, toMusterError } from '../lib/errors.ts';
import { limits } from '../lib/limits.ts';
import { printable } from '../lib/printable.ts';
import { fileTooLarge } from '../lib/size.ts';
import type { Cli } from './cli.ts';

/** Whether the command is interactive, so that it can prompt the user. */
export function canPrompt(cli: Cli): boolean {
  return cli.remoteCaller === null && process.stdin.isTTY && cli.err.isTty;
}

/** Prompts on stderr. Returns an empty string on Ctrl-C, end of input or abort. */
export async function promptLine(question: string, signal?: AbortSignal): Promise<string> {
  // Loaded lazily because most invocations never prompt.
  const { createInterface } = await import('node:readline/promises');
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  const closed = new Promise<string>((resolve) => terminal.once('close', () => resolve('')));
  signal?.addEventListener('abort', () => terminal.close(), { once: true });
  const answer = await Promise.race([terminal.question(question), closed]);
  terminal.close();
  return answer.trim();
}

/**
 * Prompts for confirmation. Returns `unattended` if the command is not interactive.
 * @param question The prompt, without `[y/N]`.
 */
export async function confirm(cli: Cli, question: string, unattended: boolean): Promise<boolean> {
  if (!canPrompt(cli)) return unattended;
  if (/^(y|yes)$/i.test(await promptLine(`${question} [y/N] `))) return true;
  await cli.note('cancelled; no changes were made');
  return false;
}

/**
 * Prompts the user to confirm an action that the command has already described. Rejects with
 * INVALID_ARGUMENT if the command is not interactive.
 */
export async function requireConfirmation(cli: Cli, why: string): Promise<boolean> {
  if (!canPrompt(cli)) {
    throw new MusterError('INVALID_ARGUMENT', why, {
      details: 'cannot prompt for confirmation without a terminal',
      suggestion: 'pass --yes to skip the confirmation',
    });
  }
  return await confirm(cli, 'Continue?', false);
}

/**
 * Sends a request. If the controller reports a loss, prints it, and repeats the request once it is confirmed.
 * @returns Null if the user declines.
 */
export async function confirmingLosses<Result>(
  cli: Cli,
  { yes }: { readonly yes?: boolean },
  send: (consent: { readonly accept_loss?: true }) => Promise<Result>,
): Promise<Result | null> {
  try {
    return await send({});
  } catch (error) {
    if (toMusterError(error).reason?.code !== 'unconfirmed_loss') throw error;
    await cli.err.write(`muster: ${printable(errorText(error))}\n`);
    if (!yes && !(await requireConfirmation(cli, 'this change needs confirmation'))) return null;
    return await send({ accept_loss: true });
  }
}

/**
 * Reads a file named on the command line. Rejects with INVALID_ARGUMENT if it is unreadable or too large.
 * @param what How the error refers to the file.
 */
export async function readFileArgument(
  path: string,
  what = path,
  sizeMax: number = limits.textFileBytesMax,
): Promise<Buffer> {
  const bytes = await readAtMost(createReadStream(path), sizeMax).catch((error: unknown) => {
    throw new MusterError('INVALID_ARGUMENT', `cannot read ${what}`, {
      details: toMusterError(error).details ?? path,
    });
  });
  if (bytes === undefined) throw fileTooLarge(path, sizeMax);
  return bytes;
}

/**
 * Reads all of stdin. Leaves file descriptor 0 open: otherwise the next file to be opened would get
 * that number, and could later be closed as if it were stdin. Rejects like `readFileArgument`.
 */
export async function readStdin(sizeMax: number = limits.textFileBytesMax): Promise<Buffer> {
  const bytes = await readAtMost(createReadStream('', { fd: 0, autoClose: false }), sizeMax);
  if (bytes === undefined) throw fileTooLarge('standard input', sizeMax);
  return bytes;
}

/** Like `readFileArgument`, for a text file. `-` is stdin. Also rejects invalid text. */
export async function readTextArgument(
  path: string,
  what = path,
  sizeMax?: number,
): Promise<string> {
  const bytes = await (path === '-' ? readStdin(sizeMax) : readFileArgument(path, what, sizeMax));
  // Loaded lazily, because most invocations read no file.
  const { decodeText } = await import('../lib/text.ts');
  return decodeText(bytes, path === '-' ? 'standard input' : path);
}

/** Returns undefined as soon as the stream exceeds `sizeMax`. */
async function readAtMost(stream: Readable, sizeMax: number): Promise<Buffer | undefined> {
  const chunks: Buffer[] = [];
  let size = 0;
  // A stream without an encoding yields buffers.
  for await (const chunk of stream as AsyncIterable<Buffer>) {
    size += chunk.length;
    if (size > sizeMax) return undefined;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

const bytesMax = 4096;

/**
 * Reads a new password: typed twice at a terminal, otherwise from the first line of stdin. It is
 * never taken from the command line, which other users can see. Rejects with INVALID_ARGUMENT.
 */
export async function readNewPassword(cli: Cli): Promise<string> {
  if (!canPrompt(cli)) return (await readLines(1))[0];
  const [password = '', again = ''] = await promptHidden(['New password: ', 'Confirm password: ']);
  return requireMatch(password, again);
}

/** Like `readNewPassword`, but first reads the current password (from the first line of stdin). */
export async function readOwnPassword(cli: Cli): Promise<{ current: string; password: string }> {
  if (!canPrompt(cli)) {
    const [current, password = ''] = await readLines(2);
    return { current, password };
  }
  const questions = ['Current password: ', 'New password: ', 'Confirm password: '];
  const [current = '', password = '', again = ''] = await promptHidden(questions);
  return { current, password: requireMatch(password, again) };
}

/**
 * Reads a secret: typed at a terminal, otherwise all of stdin, as in `secretOf`.
 * @param command The command line to show in the error's suggestion.
 */
export async function readSecret(cli: Cli, name: string, command: string): Promise<string> {
  const [value = ''] = canPrompt(cli)
    ? await promptHidden([`${name}: `])
    : [await secretOf(process.stdin)];
  if (value !== '') return value;
  throw new MusterError('INVALID_ARGUMENT', 'no value on stdin', {
    suggestion: `run the command in a terminal, or pass the value on stdin: ${command} < FILE`,
  });
}

/**
 * Reads text without its byte order mark. A single line also loses its line end. Rejects with
 * INVALID_ARGUMENT for binary data, and for more than any secret can hold.
 */
export async function secretOf(stream: AsyncIterable<Buffer>): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of stream) {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes > serviceLimits.secretBytesMax + '\r\n'.length)
      throw new MusterError('INVALID_ARGUMENT', 'the value is too large for a secret', {
        details: `the limit is ${serviceLimits.secretBytesMax} bytes`,
        suggestion: 'keep the file in a volume instead',
      });
  }
  const { decodeExactly } = await import('../lib/text.ts');
  try {
    const text = decodeExactly(Buffer.concat(chunks), 'the value');
    if (!text.includes('\0')) return withoutLineEnd(text);
  } catch {
    // The error below applies.
  }
  throw new MusterError('INVALID_ARGUMENT', 'the value is not UTF-8 text', {
    suggestion: 'save it as UTF-8, or encode it, for example with base64',
  });
}

function requireMatch(password: string, again: string): string {
  if (password === again) return password;
  throw new MusterError('INVALID_ARGUMENT', 'the passwords do not match');
}

async function readLines(count: 1 | 2): Promise<[string, ...string[]]> {
  let read = '';
  process.stdin.setEncoding('utf8');
  for await (const chunk of process.stdin) {
    read += String(chunk);
    if (read.split('\n').length > count || read.length > bytesMax) break;
  }
  const [first = '', ...rest] = read.slice(0, bytesMax).split(/\r?\n/, count);
  if (![first, ...rest].includes('') && rest.length === count - 1) return [first, ...rest];
  const what = count === 1 ? 'expected a password' : 'expected two passwords';
  const lines = count === 1 ? 'the password' : 'the current and new passwords on separate lines';
  throw new MusterError('INVALID_ARGUMENT', `${what} on stdin`, {
    suggestion: `run the command in a terminal, or pass ${lines} on stdin: < FILE`,
  });
}

/** Prompts on stderr and reads the answers without echo. */
async function promptHidden(questions: readonly string[]): Promise<readonly string[]> {
  const { stdin, stderr } = process;
  // Disable echo before the first prompt appears, so that fast typing is not shown.
  stdin.setRawMode(true);
  stdin.setEncoding('utf8');
  try {
    const typed: string[] = [];
    for (const question of questions) {
      stderr.write(question);
      typed.push(await readRawLine(stdin));
      stderr.write('\n');
    }
    return typed;
  } finally {
    stdin.setRawMode(false);
    stdin.pause();
  }
}

/** Reads one line in raw mode. Ctrl-D returns an empty string; Ctrl-C ends the command. */
async function readRawLine(stdin: NodeJS.ReadStream): Promise<string> {
  let typed = '';
  for await (const characters of stdin.iterator({ destroyOnReturn: false })) {
    // Returning the first line of a pasted key would store a part of it.
    if (/[\r\n][^\r\n]|\uFFFD/.test(String(characters)))
      throw new MusterError('INVALID_ARGUMENT', 'the prompt accepts only one line of UTF-8 text', {
        suggestion: 'pass the value on stdin: < FILE',
      });
    for (const character of String(characters)) {
      if (character === '\r' || character === '\n') return typed;
      if (character === '\u0004') return '';
      if (character === '\u0003') {
        stdin.setRawMode(false);
        process.kill(process.pid, 'SIGINT');
      }
      if (character === '\u007f' || character === '\b') typed = typed.replace(/.$/su, '');
      // The controller rejects a value beyond the limit, so nothing is stored in part.
      else if (typed.length <= serviceLimits.secretBytesMax) typed += character;
    }
  }
  return '';
}
