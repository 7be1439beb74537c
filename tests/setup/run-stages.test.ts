/** Tests stage scheduling and the rerunning of failed files. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { runConcurrently, runStages } from './run-stages.js';

const root = mkdtempSync(join(tmpdir(), 'muster-stages-'));
after(() => rmSync(root, { recursive: true }));

const context = {
  root,
  runtime: process.execPath,
  jobsAtOnce: 2,
  reasons: new Map([['far', 'needs root']]),
  log: () => undefined,
};

test('a failed file is rerun in isolation and reported as flaky, except in a portable stage', async () => {
  mkdirSync(join(root, 'near'));
  const write = (name: string, code: string) =>
    writeFileSync(
      join(root, 'near', `${name}.test.ts`),
      `import { test } from 'node:test'; import { existsSync, writeFileSync } from 'node:fs'; test('it', () => { ${code} });`,
    );
  const marker = JSON.stringify(join(root, 'mark'));
  write('good', '');
  write('bad', "throw new Error('always')");
  write(
    'intermittent',
    `if (!existsSync(${marker})) { writeFileSync(${marker}, ''); throw new Error('once'); }`,
  );
  mkdirSync(join(root, 'far'));
  writeFileSync(join(root, 'far', 'a.test.ts'), '');
  const near = { name: 'near', about: '', tests: ['near'] };
  const far = { name: 'far', about: '', tests: ['far'] };
  const { outcomes, flaky } = await runStages([near, far], context);
  assert.deepEqual(
    flaky.map(({ name, failure }) => [name, failure]),
    [['near/intermittent.test.ts', 'it: once']],
  );
  const counts = outcomes.map(({ name, passed, failed, notRun = '' }) => [
    name,
    passed,
    failed,
    notRun,
  ]);
  assert.deepEqual(counts.sort(), [
    ['far/a.test.ts', 0, 0, 'needs root'],
    ['near/bad.test.ts', 0, 1, ''],
    ['near/good.test.ts', 1, 0, ''],
    ['near/intermittent.test.ts', 1, 0, ''],
  ]);

  rmSync(join(root, 'mark'));
  const portable = await runStages([{ ...near, isPortable: true }], context);
  assert.deepEqual(portable.flaky, []);
  assert.equal(portable.outcomes.filter(({ failed }) => failed > 0).length, 2);
});

test('files whose shared runner crashed are rerun together', async () => {
  mkdirSync(join(root, 'shared'));
  const marker = JSON.stringify(join(root, 'dead'));
  const die = `if (!existsSync(${marker})) { writeFileSync(${marker}, ''); process.exit(3); }`;
  for (const [name, code] of Object.entries({ a: '', b: die })) {
    writeFileSync(
      join(root, 'shared', `${name}.test.ts`),
      `import { test } from 'node:test'; import { existsSync, writeFileSync } from 'node:fs'; test('it', () => { ${code} });`,
    );
  }
  const shared = { name: 'shared', about: '', tests: ['shared'], filesPerJob: 2 };
  const { outcomes, flaky } = await runStages([shared], context);
  assert.deepEqual(
    flaky.map(({ name }) => name),
    ['shared/a.test.ts and 1 more'],
  );
  assert.deepEqual(outcomes.map(({ name, passed, failed }) => [name, passed, failed]).sort(), [
    ['shared/a.test.ts', 1, 0],
    ['shared/b.test.ts', 1, 0],
  ]);
});

test('exclusive files start after all other jobs have finished', async () => {
  const marker = JSON.stringify(join(root, 'ended'));
  const codes = {
    early: `if (!existsSync(${marker})) throw new Error('too early');`,
    late: `writeFileSync(${marker}, '');`,
  };
  for (const [directory, code] of Object.entries(codes)) {
    mkdirSync(join(root, directory));
    writeFileSync(
      join(root, directory, 'a.test.ts'),
      `import { test } from 'node:test'; import { existsSync, writeFileSync } from 'node:fs'; test('it', () => { ${code} });`,
    );
  }
  for (const path of ['early', 'early/a.test.ts']) {
    rmSync(join(root, 'ended'), { force: true });
    const stage = { name: 'both', about: '', tests: ['early', 'late'], alone: [path] };
    const { outcomes, flaky } = await runStages([stage], { ...context, jobsAtOnce: 1 });
    assert.deepEqual([outcomes.map(({ passed }) => passed), flaky], [[1, 1], []], path);
  }
});

test('additional jobs start only while the machine has spare CPU time, and up to a maximum', async () => {
  async function peakConcurrency(hasSpareCpu: boolean): Promise<number> {
    let running = 0;
    let peak = 0;
    const run = async () => {
      peak = Math.max(peak, ++running);
      for (let turn = 0; turn < 20; turn++) await nextTurn();
      running -= 1;
    };
    const extraJobs = { max: 3, mayStart: () => nextTurn(hasSpareCpu) };
    await runConcurrently(Array.from({ length: 10 }), run, { jobsAtOnce: 2, extraJobs });
    assert.equal(running, 0);
    return peak;
  }
  assert.deepEqual([await peakConcurrency(false), await peakConcurrency(true)], [2, 5]);
});
