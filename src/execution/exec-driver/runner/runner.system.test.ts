/** Tests for `runner.sh` in each supported shell. */
import assert from 'node:assert/strict';
import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import test, { type TestContext } from 'node:test';
import { type TestShell, testShells } from '../../testing.ts';
import { parseEntry } from './journal.ts';
import { Runner } from './runner.ts';

const script = join(import.meta.dirname, 'runner.sh');
/** A runner process that the test drives directly, without a daemon. */
class BareRunner {
  readonly root: string;
  readonly child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #lines: AsyncIterator<string>;

  constructor(shell: TestShell, root: string) {
    this.root = root;
    this.child = spawn(shell.program, [...shell.options, script, ''], {
      argv0: shell.argv0,
      cwd: root,
      env: {},
      stdio: ['pipe', 'pipe', 'ignore'],
      detached: true,
    });
    this.#lines = createInterface({ input: this.child.stdout })[Symbol.asyncIterator]();
  }

  async line(): Promise<string> {
    return (await this.#lines.next()).value;
  }

  /** Executes this start script as the attempt `name`. */
  async execute(name: string, start: string): Promise<void> {
    await mkdir(join(this.root, 'home'), { recursive: true });
    await writeFile(join(this.root, 'home', 'start'), start);
    this.child.stdin.write(`- ${name} mark home\n`);
  }

  async statusOf(name: string): Promise<number | undefined> {
    const journal = await readFile(join(this.root, 'home', 'journal'), 'utf8');
    return parseEntry(journal.slice(journal.indexOf(`claim ${name}\n`)), name)?.report?.status;
  }
}

async function makeRunner(t: TestContext, shell: TestShell): Promise<BareRunner> {
  const root = await mkdtemp(join(tmpdir(), 'muster-runner-'));
  const runner = new BareRunner(shell, root);
  t.after(async () => {
    runner.child.kill('SIGKILL');
    await rm(root, { recursive: true, force: true });
  });
  assert.equal(await runner.line(), 'ready');
  return runner;
}

for (const shell of testShells) {
  const { name, skip, program, options } = shell;

  test(`in ${name}, the runner executes attempts in turn and keeps their statuses`, {
    skip,
  }, async (t) => {
    const runner = await makeRunner(t, shell);
    const statuses = [0, 7, 255];
    for (const status of statuses) {
      await runner.execute(`a${status}`, `exec sh -c 'exit ${status}'\n`);
      assert.equal(await runner.line(), 'ended');
    }
    for (const status of statuses) assert.equal(await runner.statusOf(`a${status}`), status);
  });

  test(`in ${name}, the runner starts nothing that it cannot record, and continues`, {
    skip,
  }, async (t) => {
    const runner = await makeRunner(t, shell);
    const journal = join(runner.root, 'home', 'journal');
    await mkdir(journal, { recursive: true });
    await runner.execute('a', 'echo ran\n');
    assert.equal(await runner.line(), 'ended');
    await rm(journal, { recursive: true });
    runner.child.stdin.write('item a\nleave\n');
    await runner.execute('b', 'echo ran; exit 3\n');
    assert.deepEqual([await runner.line(), await runner.line()], ['ran', 'ended']);
    assert.equal(await runner.statusOf('b'), 3);
  });

  test(`in ${name}, the runner finishes its attempt after the daemon is gone`, {
    skip,
  }, async (t) => {
    const runner = await makeRunner(t, shell);
    await runner.execute('a', 'echo at work; until [ -e go ]; do sleep 0.01; done; exit 4\n');
    assert.equal(await runner.line(), 'at work');
    const gone = once(runner.child, 'exit');
    runner.child.stdin.destroy();
    runner.child.stdout.destroy();
    await writeFile(join(runner.root, 'go'), '');
    await gone;
    assert.equal(await runner.statusOf('a'), 4);
  });

  test(`in ${name}, signals neither kill the runner nor change the status`, { skip }, async (t) => {
    const runner = await makeRunner(t, shell);
    await runner.execute('a', 'echo at work; until [ -e go ]; do sleep 0.01; done; exit 143\n');
    assert.equal(await runner.line(), 'at work');
    for (const signal of ['SIGTERM', 'SIGHUP', 'SIGINT', 'SIGUSR1'] as const)
      runner.child.kill(signal);
    await writeFile(join(runner.root, 'go'), '');
    assert.equal(await runner.line(), 'ended');
    assert.equal(await runner.statusOf('a'), 143);
  });

  test(`in ${name}, the runner exits if it does not have the expected uid`, { skip }, async () => {
    const child = spawn(program, [...options, script, '2000000000'], { stdio: 'ignore' });
    assert.deepEqual(await once(child, 'exit'), [1, null]);
  });
}

test('forged runner output can neither exhaust memory nor report a second start', async () => {
  const forgery = 'echo started 1; echo started 2; exec seq 2000000';
  const child = spawn('sh', ['-c', forgery], { stdio: ['pipe', 'pipe', 'ignore'] });
  const runner = new Runner(
    child,
    { slot: 0, uid: undefined, network: 'host', bootId: '-' },
    () => {},
  );
  const started: (number | undefined)[] = [];
  const other = () => {};
  const job = { directory: 'a', home: 'home', marker: 'mark', isLeased: false };
  runner.execute(job, {
    started: (pid) => started.push(pid),
    ended: other,
    died: other,
  });
  await runner.gone;
  assert.deepEqual([child.signalCode, started], ['SIGKILL', [1]]);
});
