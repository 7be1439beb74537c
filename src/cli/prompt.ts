import { createReadStream } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { limits } from '../lib/limits.ts';
import type { Cli } from './cli.ts';

/** Can a person be asked here? */
export function isAttended(cli: Cli): boolean {
  return cli.guest === null && process.stdin.isTTY && cli.err.isTty;
}

/** Asks a person, on stderr. Ctrl-C, the end of the input and `signal` are an empty answer. */
export async function ask(question: string, signal?: AbortSignal): Promise<string> {
  // Most commands that could ask do not.
  const { createInterface } = await import('node:readline/promises');
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  const closed = new Promise<string>((resolve) => terminal.once('close', () => resolve('')));
  signal?.addEventListener('abort', () => terminal.close(), { once: true });
  const answer = await Promise.race([terminal.question(question), closed]);
  terminal.close();
  return answer.trim();
}

/**
 * Asks a person for a yes. Where nobody can be asked, the answer is `unattended`.
 * @param question without the `[y/N]`
 */
export async function confirm(cli: Cli, question: string, unattended: boolean): Promise<boolean> {
  if (!isAttended(cli)) return unattended;
  if (/^(y|yes)$/i.test(await ask(`${question} [y/N] `))) return true;
  await cli.note('nothing was done');
  return false;
}

/** Is what was said just now to be done? Rejects with INVALID_ARGUMENT where nobody can be asked. */
export async function isWanted(cli: Cli, why: string): Promise<boolean> {
  if (!isAttended(cli)) {
    throw new MusterError('INVALID_ARGUMENT', why, {
      details: 'nobody can be asked here',
      suggestion: 'add --yes to do it without asking',
    });
  }
  return await confirm(cli, 'Do that?', false);
}

/**
 * A file that somebody has named.
 * @param what to call it where it cannot be read: then it rejects with INVALID_ARGUMENT
 */
export async function readGiven(path: string, what = path): Promise<Buffer> {
  return await readFile(path).catch((error: unknown) => {
    throw new MusterError('INVALID_ARGUMENT', `${what} cannot be read`, {
      details: toMusterError(error).details ?? path,
    });
  });
}

/** To its end. It stays open: else the next file would have its number, and be closed in its place. */
export async function readStdin(): Promise<Buffer> {
  // A stream without an encoding yields buffers.
  const stdin = createReadStream('', { fd: 0, autoClose: false }) as AsyncIterable<Buffer>;
  return Buffer.concat(await Array.fromAsync(stdin));
}

const bytesMax = 4096;

/**
 * A new password: typed twice where somebody sits at a terminal, else the first line of stdin. Never from the
 * command line, where every user of the machine could read it. Rejects with INVALID_ARGUMENT.
 */
export async function readNewPassword(cli: Cli): Promise<string> {
  if (!isAttended(cli)) return (await readLines(1))[0];
  const [password = '', again = ''] = await typeSecrets(['New password: ', 'The same again: ']);
  return sameTwice(password, again);
}

/** The same for one's own account, with what the password is now: asked for first, or on the first line. */
export async function readOwnPassword(cli: Cli): Promise<{ current: string; password: string }> {
  if (!isAttended(cli)) {
    const [current, password = ''] = await readLines(2);
    return { current, password };
  }
  const questions = ['Current password: ', 'New password: ', 'The same again: '];
  const [current = '', password = '', again = ''] = await typeSecrets(questions);
  return { current, password: sameTwice(password, again) };
}

/**
 * A secret: typed where somebody sits at a terminal, else all of stdin but its last line end.
 * @param command that asks for it
 */
export async function readSecret(cli: Cli, name: string, command: string): Promise<string> {
  const [text = ''] = isAttended(cli) ? await typeSecrets([`${name}: `]) : [await readAll()];
  const value = text.replace(/\r?\n$/, '');
  if (value !== '') return value;
  throw new MusterError('INVALID_ARGUMENT', 'there is no value on stdin', {
    suggestion: `run it at a terminal, or send the value on stdin: ${command} < FILE`,
  });
}

async function readAll(): Promise<string> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  for await (const piece of process.stdin) {
    // A stream without an encoding yields buffers.
    pieces.push(piece as Buffer);
    bytes += pieces.at(-1)?.length ?? 0;
    // The node says that it is too much.
    if (bytes > 2 * limits.secretBytesMax) break;
  }
  return Buffer.concat(pieces).toString();
}

function sameTwice(password: string, again: string): string {
  if (password === again) return password;
  throw new MusterError('INVALID_ARGUMENT', 'the two passwords are not the same');
}

async function readLines(count: 1 | 2): Promise<[string, ...string[]]> {
  let read = '';
  process.stdin.setEncoding('utf8');
  for await (const piece of process.stdin) {
    read += String(piece);
    if (read.split('\n').length > count || read.length > bytesMax) break;
  }
  const [first = '', ...rest] = read.slice(0, bytesMax).split(/\r?\n/, count);
  if (![first, ...rest].includes('') && rest.length === count - 1) return [first, ...rest];
  const what = count === 1 ? 'there is no password' : 'there are not two passwords';
  const lines =
    count === 1 ? 'the password' : 'the current password, and the new one on a line of its own,';
  throw new MusterError('INVALID_ARGUMENT', `${what} on stdin`, {
    suggestion: `run it at a terminal, or send ${lines} on stdin: < FILE`,
  });
}

/** Asks on stderr, and shows nothing of what is typed. */
async function typeSecrets(questions: readonly string[]): Promise<readonly string[]> {
  const { stdin, stderr } = process;
  // Before the first question is seen, so that the terminal shows nothing of a quick answer.
  stdin.setRawMode(true);
  stdin.setEncoding('utf8');
  try {
    const typed: string[] = [];
    for (const question of questions) {
      stderr.write(question);
      typed.push(await typeLine(stdin));
      stderr.write('\n');
    }
    return typed;
  } finally {
    stdin.setRawMode(false);
    stdin.pause();
  }
}

/** The end of the input is an empty answer; Ctrl-C ends the command. */
async function typeLine(stdin: NodeJS.ReadStream): Promise<string> {
  let typed = '';
  for await (const characters of stdin.iterator({ destroyOnReturn: false })) {
    for (const character of String(characters)) {
      if (character === '\r' || character === '\n') return typed;
      if (character === '\u0004') return '';
      if (character === '\u0003') {
        stdin.setRawMode(false);
        process.kill(process.pid, 'SIGINT');
      }
      if (character === '\u007f' || character === '\b') typed = typed.slice(0, -1);
      else if (typed.length < bytesMax) typed += character;
    }
  }
  return '';
}
