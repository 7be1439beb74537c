/** Tests for `runner.sh` in each supported shell, and for parsing its output. */
import assert from 'node:assert/strict';
import { type ChildProcessByStdio, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import type { TestContext } from 'node:test';
import test from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { type TestShell, testShells } from '../testing/shells.ts';
import {
  parseRunnerClaim,
  parseRunnerReport,
  Runner,
  readRunnerFile,
  runnerDirectory,
} from './runner.ts';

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

  /** Creates an attempt directory with this start script. */
  async prepare(name: string, start: string): Promise<string> {
    const directory = join(this.root, name);
    await mkdir(join(directory, 'runner'), { recursive: true });
    await writeFile(join(directory, 'start'), start);
    return directory;
  }

  async report(): Promise<string> {
    const lines = [await this.line(), await this.line(), await this.line()];
    return lines.map((line) => `${line}\n`).join('');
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

  test(`in ${name}, the runner executes attempts in turn and reports to stdout and a file`, {
    skip,
  }, async (t) => {
    const runner = await makeRunner(t, shell);
    for (const status of [0, 7, 255]) {
      const directory = await runner.prepare(`a${status}`, `exec sh -c 'exit ${status}'\n`);
      runner.child.stdin.write(`a${status} - mark\n`);
      const reported = parseRunnerReport(await runner.report());
      assert.equal(reported?.status, status);
      const stored = parseRunnerReport(await readFile(join(directory, 'runner', 'status'), 'utf8'));
      // CPU time is measured separately for the two reports, so it may differ.
      assert.deepEqual(stored && { ...stored, childrenCpuMs: reported?.childrenCpuMs }, reported);
      const claim = parseRunnerClaim(await readFile(join(directory, 'runner', 'claim'), 'utf8'));
      assert.equal(claim?.identity.pid, runner.child.pid);
    }
  });

  test(`in ${name}, status file space is reserved before the command runs`, { skip }, async (t) => {
    const runner = await makeRunner(t, shell);
    const directory = await runner.prepare('a', 'exec cp a/runner/status a/room\n');
    runner.child.stdin.write('a - mark\n');
    await runner.report();
    const reserved = await stat(join(directory, 'room'));
    assert.ok(reserved.size > 100);
    assert.equal((await stat(join(directory, 'runner', 'status'))).size, reserved.size);
  });

  test(`in ${name}, the runner refuses a claimed attempt and continues`, { skip }, async (t) => {
    const runner = await makeRunner(t, shell);
    const directory = await runner.prepare('a', 'echo ran >ran\n');
    await writeFile(join(directory, 'runner', 'claim'), 'revoked\n');
    runner.child.stdin.write('a - mark\nmissing - mark\n');
    assert.equal(await runner.line(), 'refused');
    assert.equal(await runner.line(), 'refused');
    await assert.rejects(readFile(join(runner.root, 'ran')));
    await runner.prepare('b', 'exit 3\n');
    runner.child.stdin.write('b - mark\n');
    assert.equal(parseRunnerReport(await runner.report())?.status, 3);
  });

  test(`in ${name}, the runner finishes its attempt after the daemon is gone`, {
    skip,
  }, async (t) => {
    const runner = await makeRunner(t, shell);
    const directory = await runner.prepare('a', 'until [ -e a/go ]; do sleep 0.01; done; exit 4\n');
    runner.child.stdin.write('a - mark\n');
    while (!(await readFile(join(directory, 'runner', 'claim'), 'utf8').catch(() => ''))) continue;
    const gone = once(runner.child, 'exit');
    runner.child.stdin.destroy();
    runner.child.stdout.destroy();
    await writeFile(join(directory, 'go'), '');
    await gone;
    assert.equal(
      parseRunnerReport(await readFile(join(directory, 'runner', 'status'), 'utf8'))?.status,
      4,
    );
  });

  test(`in ${name}, signals neither kill the runner nor change the status`, { skip }, async (t) => {
    const runner = await makeRunner(t, shell);
    await runner.prepare('a', 'echo at work; until [ -e a/go ]; do sleep 0.01; done; exit 143\n');
    runner.child.stdin.write('a - mark\n');
    assert.equal(await runner.line(), 'at work');
    for (const signal of ['SIGTERM', 'SIGHUP', 'SIGINT', 'SIGUSR1'] as const)
      runner.child.kill(signal);
    await writeFile(join(runner.root, 'a', 'go'), '');
    assert.equal(parseRunnerReport(await runner.report())?.status, 143);
  });

  test(`in ${name}, the runner exits if it does not have the expected uid`, { skip }, async () => {
    const child = spawn(program, [...options, script, '2000000000'], { stdio: 'ignore' });
    assert.deepEqual(await once(child, 'exit'), [1, null]);
  });
}

test('forged runner output can neither exhaust memory nor report a second start', async () => {
  const forgery = 'echo started 1; echo started 2; exec seq 2000000';
  const child = spawn('sh', ['-c', forgery], { stdio: ['pipe', 'pipe', 'ignore'] });
  const runner = new Runner(child, { slot: 0, network: 'host' }, () => {});
  const started: number[] = [];
  const other = () => {};
  runner.execute('a', '-', 'mark', {
    started: (pid) => started.push(pid),
    ended: other,
    refused: other,
    died: other,
  });
  await runner.gone;
  assert.deepEqual([child.signalCode, started], ['SIGKILL', [1]]);
});

const times = '0m0.010000s 0m0.020000s\n1m1.500000s 0m0.25s\n';

test('a report contains the status, flags and CPU time of children', () => {
  assert.deepEqual(parseRunnerReport(`${times}exit 137 failed lease terminated\n`), {
    status: 137,
    failed: true,
    leaseEnded: true,
    terminated: true,
    childrenCpuMs: 61_750,
  });
  const plain = parseRunnerReport(`${times}exit 0\n`);
  const { status, failed, leaseEnded, terminated } = plain ?? {};
  assert.deepEqual([status, failed, leaseEnded, terminated], [0, false, false, false]);
});

test('a truncated report or claim is rejected', () => {
  const report = `${times}exit 13\n`;
  const claim = `12 34567 abc-def\n${times}`;
  assert.equal(parseRunnerClaim(claim)?.identity.startTicks, 34_567);
  for (let length = 0; length < report.length; length++) {
    assert.equal(parseRunnerReport(report.slice(0, length)), undefined);
  }
  for (let length = 0; length < claim.length; length++) {
    assert.equal(parseRunnerClaim(claim.slice(0, length)), undefined);
  }
});

test('arbitrary text is rejected without throwing', () => {
  fc.assert(
    fc.property(fc.string({ unit: 'binary', maxLength: 200 }), (text) => {
      assert.equal(parseRunnerReport(text), undefined);
      assert.equal(parseRunnerClaim(text), undefined);
    }),
  );
});

test('only a small regular file is read', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-files-'));
  t.after(() => rm(directory, { recursive: true }));
  const path = join(directory, runnerDirectory, 'status');
  await mkdir(join(directory, runnerDirectory));
  await writeFile(path, 'text');
  assert.equal((await readRunnerFile(directory, 'status'))?.text, 'text');
  const others: Record<string, () => unknown> = {
    large: () => writeFile(path, 'x'.repeat(10_000)),
    link: () => symlink('/etc/hostname', path),
    fifo: () => execFileSync('mkfifo', [path]),
    missing: () => undefined,
    directory: () => mkdir(path),
  };
  for (const [kind, make] of Object.entries(others)) {
    await rm(path, { recursive: true, force: true });
    await make();
    assert.equal(await readRunnerFile(directory, 'status'), undefined, kind);
  }
});
