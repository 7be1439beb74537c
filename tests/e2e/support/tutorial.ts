/**
 * Runs a page of docs/tutorials on a test machine. Every `sh` block runs in one shell, and must succeed.
 * A `text` block lists lines that the preceding `sh` block must print, in order. In it, `…` matches any text.
 */
import assert from 'node:assert/strict';
import { cp, mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { shellWords } from '../../../src/lib/command-text.ts';
import { musterCommand } from '../../support/muster-program.ts';
import { until } from '../../support/until.ts';
import type { Running } from './execute.ts';
import type { Lan } from './lan.ts';
import type { Machine } from './machine.ts';

export const repository = join(import.meta.dirname, '../../..');
const blockEnd = '--- end of block ---';

interface Block {
  readonly language: string;
  readonly code: string;
}

interface TutorialOptions {
  /** Data directory of a running node. Without it, the reader is a user without root and has no node. */
  readonly home?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Performs a step that the reader does outside the shell, such as a notebook cell. */
  readonly runPython?: (code: string) => Promise<void>;
}

/** Returns the fenced code blocks of a Markdown file. `path` is relative to the repository. */
export async function codeBlocks(path: string): Promise<readonly Block[]> {
  const text = await readFile(join(repository, path), 'utf8');
  const matches = [...text.matchAll(/^```(\w*)\n(.*?)^```$/gms)];
  return matches.map(([, language = '', code = '']) => ({ language, code }));
}

/** Resolves host names to the machine's LAN address, in place of an mDNS resolver. */
export async function resolveLocally(
  lan: Lan,
  machine: Machine,
  ...names: readonly string[]
): Promise<void> {
  const hosts = join(machine.directory, 'hosts');
  await writeFile(hosts, `127.0.0.1 localhost\n${lan.addressOf(machine)} ${names.join(' ')}\n`, {
    mode: 0o644,
  });
  await machine.expect('mount', '--bind', hosts, '/etc/hosts');
}

/** Creates the parts of a clone that the tutorials and guides use, including `muster` and `sudo`. */
export async function createClone(directory: string): Promise<void> {
  await mkdir(directory);
  await cp(join(repository, 'examples'), join(directory, 'examples'), { recursive: true });
  const programs = { muster: `exec ${shellWords(musterCommand)} "$@"`, sudo: 'exec "$@"' };
  for (const [name, line] of Object.entries(programs))
    await writeFile(join(directory, name), `#!/bin/sh\n${line}\n`, { mode: 0o755 });
}

function expectedLines(text: string): RegExp {
  const lines = text.trimEnd().split('\n');
  const patterns = lines.map((line) => line.split('…').map(RegExp.escape).join('.+'));
  return new RegExp(patterns.map((pattern) => `^${pattern}$`).join('[^]*'), 'm');
}

export async function followTutorial(
  machine: Machine,
  name: string,
  { home, env: extra, runPython }: TutorialOptions = {},
): Promise<void> {
  const clone = join(machine.directory, name);
  await createClone(clone);
  const system = '/usr/bin:/bin:/usr/sbin:/sbin';
  const env = {
    HOME: clone,
    SHELL: '/bin/bash',
    // Probing container engines is slow, and no tutorial uses an image.
    MUSTER_WORKER_ISOLATION_MAX: 'sandbox',
    no_proxy: '*',
    ...extra,
    ...(home === undefined ? { PATH: system } : { PATH: `${clone}:${system}`, MUSTER_HOME: home }),
  };
  const user = home === undefined ? ['--reuid=65534', '--regid=65534', '--clear-groups'] : [];
  if (home === undefined) await machine.expect('chown', '-R', '65534:65534', clone);
  const options = { cwd: clone, env, stdin: '', keepStdinOpen: true, isLongRunning: true };
  const shell = machine.start('setpriv', [...user, 'bash', '-euo', 'pipefail'], options);
  await followBlocks(shell, await codeBlocks(`docs/tutorials/${name}.md`), runPython);
}

/**
 * Runs code in a shell that reads its standard input, and returns what the shell has printed meanwhile.
 * Rejects if the shell exits.
 */
export async function runBlock(shell: Running, code: string): Promise<string> {
  const start = shell.stdout.length;
  // The redirection stops commands from reading the shell's own input.
  shell.child.stdin?.write(`{\n${code}} </dev/null\nprintf '\\n%s\\n' '${blockEnd}'\n`);
  const hasEnded = () => shell.stdout.includes(blockEnd, start);
  await until(`this block ends:\n${code}`, () => hasEnded() || shell.child.exitCode !== null);
  assert.ok(hasEnded(), `this block failed:\n${code}`);
  return shell.stdout.slice(start, shell.stdout.indexOf(blockEnd, start));
}

/** Runs the blocks in a shell that reads its standard input, and then ends that shell. */
export async function followBlocks(
  shell: Running,
  blocks: readonly Block[],
  runPython?: TutorialOptions['runPython'],
): Promise<void> {
  try {
    let output = '';
    for (const { language, code } of blocks) {
      if (language === 'sh') output = await runBlock(shell, code);
      else if (language === 'text') assert.match(output, expectedLines(code));
      else if (language === 'python' && runPython) await runPython(code);
      else assert.fail(`the test cannot run this ${language} block:\n${code}`);
    }
  } catch (error) {
    console.log(`--- stdout\n${shell.stdout}\n--- stderr\n${shell.stderr}`);
    throw error;
  } finally {
    shell.signal('SIGKILL');
  }
}
