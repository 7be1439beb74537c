/**
 * Runs the `console` blocks of a guide on a test machine, and checks or records their outputs.
 *
 * A line that starts with `$ ` is a command, and a backslash continues it. It must exit with 0, or with the
 * code in a comment such as `# exits with 1`. The following lines are its stdout and stderr.
 * With `MUSTER_TEST_RECORD=yes` (`npm run transcripts`), the real outputs replace those in the guide. An
 * output that was shortened by hand with `…` is only checked, because the rest may be a token.
 */
import assert from 'node:assert/strict';
import { mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Machine } from './machine.ts';
import { createClone, repository, runBlock } from './tutorial.ts';

const isRecording = process.env['MUSTER_TEST_RECORD'] === 'yes';
const consoleBlock = /(?<=^```console\n).*?(?=^```$)/gms;
const commandAndOutput = /^\$ ((?:.*\\\n)*.*\n)((?:(?!\$ ).*\n)*)/gm;
/** The names of the nodes, and notices that only a slow step prints. */
const varying = /\b(?:desktop|laptop|nas)\b|^muster: (?:waiting|\w+ keeps running).*/gm;

interface GuideOptions {
  /** Data directory of the machine's running node. */
  readonly home: string;
  /** Directory with the reader's files. The guide shows it as `~`. */
  readonly cwd: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Called before each command, for a step that the reader does elsewhere, or to wait for a state. */
  readonly before?: (command: string) => Promise<void>;
}

/**
 * Returns true if most words of the recorded output occur in the real one. Ids, times, the chosen nodes and
 * notices about a slow step differ between runs, so a stricter comparison would fail at random.
 */
function resembles(recorded: string, real: string): boolean {
  const wordsOf = (text: string) => new Set(text.replace(varying, '').match(/\b[a-z]{2,}\b/gi));
  const expected = wordsOf(recorded);
  return expected.size === 0 || expected.intersection(wordsOf(real)).size > expected.size / 2;
}

/**
 * Runs all commands of a page in one shell, and rejects at the first that no longer works.
 * @param name The page's path relative to docs/guides, without `.md`.
 */
export async function followGuide(
  machine: Machine,
  name: string,
  { home, cwd, env, before }: GuideOptions,
): Promise<void> {
  const userHome = await mkdtemp(join(machine.directory, 'guide-'));
  const clone = join(userHome, 'clone');
  await createClone(clone);
  const shell = machine.start('bash', ['-o', 'pipefail'], {
    cwd,
    env: {
      // Results do not arrive in the home directory itself.
      HOME: userHome,
      SHELL: '/bin/bash',
      PATH: `${clone}:/usr/bin:/bin:/usr/sbin:/sbin`,
      MUSTER_HOME: home,
      no_proxy: '*',
      ...env,
    },
    stdin: 'exec 2>&1\n',
    keepStdinOpen: true,
    isLongRunning: true,
  });

  /** Returns the output that the guide should show. */
  async function run(command: string, recorded: string): Promise<string> {
    await before?.(command);
    const printed = await runBlock(shell, `${command}printf '\\n%s' $?\n`);
    const [, output = '', exitCode] = /^(.*)\n(\d+)\n$/s.exec(printed) ?? [];
    const real = output.replaceAll(cwd, '~').replace(/ +$/gm, '').trimEnd();
    const report = `${name}.md:\n$ ${command}${real}`;
    const expectedCode = /# exits with (\d+)/.exec(command)?.[1] ?? '0';
    assert.equal(exitCode, expectedCode, `the exit code is ${exitCode} in ${report}`);
    if (!isRecording || recorded.includes('…')) {
      assert.ok(resembles(recorded, real), `the output has changed in ${report}`);
      return recorded;
    }
    return real === '' ? '' : `${real}\n`;
  }

  const path = join(repository, 'docs/guides', `${name}.md`);
  const page = await readFile(path, 'utf8');
  const blocks: string[] = [];
  try {
    for (const block of page.match(consoleBlock) ??
      assert.fail(`${name}.md has no console block`)) {
      let text = '';
      for (const [, command = '', recorded = ''] of block.matchAll(commandAndOutput))
        text += `$ ${command}${await run(command, recorded)}`;
      blocks.push(text);
    }
  } finally {
    shell.signal('SIGKILL');
  }
  if (isRecording)
    await writeFile(
      path,
      page.replace(consoleBlock, (block) => blocks.shift() ?? block),
    );
}
