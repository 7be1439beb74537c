/** Tests job splitting and execution with real `bun test` processes. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, beforeEach, describe, test } from 'node:test';
import { jobsOf, runJob } from './jobs.js';

const root = mkdtempSync(join(tmpdir(), 'muster-jobs-'));
const directory = join(root, 'tests');
const context = { root, runtime: process.execPath };
const head = "import { test } from 'node:test';\n";
const stage = { name: 'x', about: '', tests: ['tests'] };

beforeEach(() => {
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory);
});
after(() => rmSync(root, { recursive: true }));

const runTests = async (...codes: readonly string[]) => {
  for (const [index, code] of codes.entries()) {
    writeFileSync(join(directory, `${index}.test.ts`), head + code);
  }
  const [job, ...others] = jobsOf({ ...stage, filesPerJob: 10 }, root);
  assert.ok(job && others.length === 0);
  return runJob(job, context);
};
const runCheck = async (script: string, minutesMax = 1) => {
  const command = [process.execPath, '-e', script];
  const check = { name: 'x', about: '', command, minutesMax };
  const { outcomes, output } = await runJob({ stage: check, files: [] }, context);
  return { ...outcomes[0], output };
};

describe('tests', () => {
  test('are counted per file, with skip reasons', async () => {
    const { outcomes } = await runTests(
      `test('a', () => {});
       test('b', { skip: 'no bubblewrap' }, () => {});
       test('c', { todo: true }, () => {});
       test('d', (t) => t.skip('needs root'));`,
      "test('d', () => {});",
    );
    const counts = outcomes.map(({ name, passed, failed }) => [name, passed, failed]);
    assert.deepEqual(counts, [
      ['tests/0.test.ts', 1, 0],
      ['tests/1.test.ts', 1, 0],
    ]);
    assert.deepEqual(outcomes[0]?.skips, [
      'b: no bubblewrap',
      'c: no reason given',
      'd: needs root',
    ]);
  });

  test('are selected by a part of their name, and the others do not count as skipped', async () => {
    writeFileSync(
      join(directory, '0.test.ts'),
      `${head}test('a (b)', () => {}); test('a b', () => { throw 1; });`,
    );
    const job = { stage: { ...stage, isPortable: true }, files: ['tests/0.test.ts'] };
    for (const [testName, passed] of [
      ['(b)', 1],
      ['other', 0],
    ] as const) {
      const { outcomes, output } = await runJob(job, { ...context, testName });
      assert.deepEqual(
        outcomes.map((it) => [it.passed, it.failed]),
        [[passed, 0]],
        output,
      );
    }
  });

  test('fail when they are skipped in a portable stage', async () => {
    writeFileSync(join(directory, '0.test.ts'), `${head}test('a', (t) => t.skip('needs root'));`);
    const job = { stage: { ...stage, isPortable: true }, files: ['tests/0.test.ts'] };
    const [outcome] = (await runJob(job, context)).outcomes;
    assert.equal(outcome?.failed, 1);
    assert.match(outcome.failure, /a: needs root/);
  });

  test('record which lines ran', async () => {
    mkdirSync(join(root, 'src'));
    writeFileSync(
      join(root, 'src', 'a.ts'),
      'export function a(n) {\nif (n)\nreturn 1;\nreturn 2;\n}',
    );
    writeFileSync(
      join(directory, '0.test.ts'),
      `${head}import { a } from '../src/a.ts'; test('a', () => void a(0));`,
    );
    const coverage = new Map<string, Map<number, number>>();
    await runJob({ stage, files: ['tests/0.test.ts'] }, { ...context, coverage });
    assert.deepEqual(
      [3, 4].map((line) => Number(coverage.get('src/a.ts')?.get(line)) > 0),
      [false, true],
    );
  });

  test('in a skipped suite are reported, and a file without tests fails', async () => {
    const { outcomes, output } = await runTests(
      `import { describe } from 'node:test';
       describe('all of it', { skip: 'no serf' }, () => test('a', () => {}));`,
      '',
    );
    assert.deepEqual(outcomes[0]?.skips, ['all of it: no serf']);
    assert.match(output, /tests\/1\.test\.ts (contains no tests|produced no result)/);
  });

  test('finish even if a leftover process holds their output open', async () => {
    const { output } = await runTests(
      `import { spawn } from 'node:child_process';
       test('a', () => {
         spawn('sleep', ['60'], { detached: true, stdio: 'inherit', env: { PATH: '/bin' } }).unref();
       });`,
    );
    assert.match(output, /left running: an unknown process that holds the output pipes open/);
  });

  test('report the reason for a failure or a load error', async () => {
    const { outcomes, output } = await runTests(
      "test('a', () => { throw new Error('the reason\\nand more'); });",
      "import './nowhere.ts';",
    );
    assert.deepEqual(
      outcomes.map(({ failed, files, failure }) => [failed, files, failure]),
      [
        [1, ['tests/0.test.ts'], 'a: the reason'],
        [
          1,
          ['tests/1.test.ts'],
          `(unhandled error): Cannot find module './nowhere.ts' from '${directory}/1.test.ts'`,
        ],
      ],
    );
    assert.match(output, /the reason/);
    assert.match(output, /nowhere\.ts/);
  });

  test('in a sequence are skipped after a failure, and cleanup hooks still run', async () => {
    const code = `
      import { after } from 'node:test';
      after(() => console.log('cleaned up'));
      test('a', async () => { await null; throw new Error('the reason'); });
      test('b', () => { throw new Error('must not run'); });`;
    writeFileSync(join(directory, '0.test.ts'), head + code);
    const [job] = jobsOf({ ...stage, isSequence: true }, root);
    assert.ok(job);
    const { outcomes, output } = await runJob(job, context);
    assert.deepEqual(
      outcomes.map(({ failed, failure, skips }) => [failed, failure, skips]),
      [[1, 'a: the reason', ['b: an earlier test failed']]],
    );
    assert.match(output, /cleaned up/);
  });

  test('fail when they set the exit code, even if other tests fail too', async () => {
    const { outcomes } = await runTests(
      "test('a', () => { throw new Error('the reason'); });",
      "test('b', () => { process.exitCode = 3; });",
    );
    assert.deepEqual(
      outcomes.map(({ failure }) => failure),
      ['a: the reason', 'b: the exit code was set to 3'],
    );
  });

  test('fail when their process dies', async () => {
    const { outcomes } = await runTests(
      "test('a', () => {}); test('b', () => { process.exit(3); });",
    );
    assert.deepEqual(
      outcomes.map(({ name, failed, failure }) => [name, failed, failure]),
      [['tests/0.test.ts', 1, 'tests/0.test.ts produced no result']],
    );
  });

  test('fail when they leave a process running, which is then stopped', async () => {
    const { outcomes } = await runTests(`
      import { spawn } from 'node:child_process';
      test('a', () => {
        const script = "console.log('still here'); setInterval(() => {}, 1000)";
        spawn(process.execPath, ['-e', script], { detached: true, stdio: 'ignore' }).unref();
      });
    `);
    assert.equal(outcomes.length, 1);
    assert.equal(outcomes[0]?.failed, 1);
    assert.match(outcomes[0]?.failure ?? '', /left running: .*still here/);
  });

  test('fail when the stage matches no files', async () => {
    const [job] = jobsOf(stage, root);
    assert.ok(job);
    assert.equal((await runJob(job, context)).outcomes[0]?.failed, 1);
  });

  test('are distributed across jobs, excluding filtered files', () => {
    mkdirSync(join(directory, 'other'));
    for (const name of ['a', 'b', 'c', 'other/d'])
      writeFileSync(join(directory, `${name}.test.ts`), '');
    const files = jobsOf(
      { ...stage, filter: (file) => !file.startsWith('tests/other/'), filesPerJob: 2 },
      root,
    ).map((job) => job.files);
    assert.deepEqual(files, [['tests/a.test.ts', 'tests/c.test.ts'], ['tests/b.test.ts']]);
  });

  test('with random inputs are included in the soak run and share one fresh seed', async () => {
    const code = `${head}import {} from '../support/soak.ts';
      const { MUSTER_TEST_SOAK: soak, MUSTER_TEST_SEED: seed } = process.env;
      test('a', () => { throw new Error(soak + seed); });`;
    writeFileSync(join(directory, 'a.test.ts'), `${head}test('a', () => {});`);
    for (const name of ['b', 'c']) writeFileSync(join(directory, `${name}.test.ts`), code);
    mkdirSync(join(root, 'support'), { recursive: true });
    writeFileSync(join(root, 'support', 'soak.ts'), '');
    const jobs = jobsOf({ name: 'x', about: '', soak: ['tests'] }, root);
    const failures = [];
    for (const job of jobs) failures.push((await runJob(job, context)).outcomes[0]?.failure);
    assert.equal(failures.length, 2);
    assert.match(failures[0] ?? '', /^a: yes\d+$/);
    assert.equal(failures[0], failures[1]);
  });
});

describe('a check', () => {
  test('counts as one test', async () => {
    assert.equal((await runCheck('0')).passed, 1);
    const failed = await runCheck("console.error('the reason'); process.exit(3)");
    assert.deepEqual([failed.passed, failed.failed], [0, 1]);
    assert.equal(failed.output, 'the reason\n');
  });

  test('is stopped after its timeout', async () => {
    const result = await runCheck('setInterval(() => {}, 1000)', 0.002);
    assert.equal(result.failed, 1);
    assert.match(result.output, /timed out after/);
  });

  test('with several commands stops at the first failure', async () => {
    const printAndExit = (text: string, status: number) => [
      ...[process.execPath, '-e', `console.log('${text}'); process.exit(${status})`],
    ];
    const commands = {
      command: printAndExit('one', 0),
      moreCommands: [printAndExit('two', 3), printAndExit('three', 0)],
    };
    const check = { name: 'x', about: '', ...commands };
    const { outcomes, output } = await runJob({ stage: check, files: [] }, context);
    assert.deepEqual([outcomes[0]?.passed, outcomes[0]?.failed], [0, 1]);
    assert.match(outcomes[0]?.failure ?? '', /exited with status 3$/);
    assert.equal(output, 'one\ntwo\n');
  });

  test('fails when its program is missing', async () => {
    const check = { name: 'x', about: '', command: ['no-such-program'] };
    const { outcomes, output } = await runJob({ stage: check, files: [] }, context);
    assert.equal(outcomes[0]?.failed, 1);
    assert.match(output, /cannot start no-such-program/);
  });
});
