import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { runStages } from './run-stages.js';

const root = mkdtempSync(join(tmpdir(), 'muster-stages-'));
after(() => rmSync(root, { recursive: true }));

const context = {
  root,
  runtime: process.execPath,
  jobsAtOnce: 2,
  reasons: new Map([['far', 'needs root']]),
  say: () => undefined,
};

test('a file that fails is run again, alone; if it passes then, it is unsteady', async () => {
  mkdirSync(join(root, 'near'));
  const write = (name: string, code: string) =>
    writeFileSync(
      join(root, 'near', `${name}.test.ts`),
      `import { test } from 'node:test'; import { existsSync, writeFileSync } from 'node:fs'; test('it', () => { ${code} });`,
    );
  const mark = JSON.stringify(join(root, 'mark'));
  write('good', '');
  write('bad', "throw new Error('always')");
  write(
    'moody',
    `if (!existsSync(${mark})) { writeFileSync(${mark}, ''); throw new Error('once'); }`,
  );
  const near = { name: 'near', about: '', tests: ['near'] };
  const far = { name: 'far', about: '', tests: ['far'] };
  const { outcomes, unsteady } = await runStages([near, far], context);
  assert.deepEqual(
    unsteady.map(({ name, failure }) => [name, failure]),
    [['near/moody.test.ts', 'it: once']],
  );
  const counts = outcomes.map(({ name, passed, failed, skips }) => [name, passed, failed, skips]);
  assert.deepEqual(counts.sort(), [
    ['far', 0, 0, ['needs root']],
    ['near/bad.test.ts', 0, 1, []],
    ['near/good.test.ts', 1, 0, []],
    ['near/moody.test.ts', 1, 0, []],
  ]);
});

test('when a runner of several files dies, they run again together', async () => {
  mkdirSync(join(root, 'shared'));
  const mark = JSON.stringify(join(root, 'dead'));
  const die = `if (!existsSync(${mark})) { writeFileSync(${mark}, ''); process.exit(3); }`;
  for (const [name, code] of Object.entries({ a: '', b: die })) {
    writeFileSync(
      join(root, 'shared', `${name}.test.ts`),
      `import { test } from 'node:test'; import { existsSync, writeFileSync } from 'node:fs'; test('it', () => { ${code} });`,
    );
  }
  const shared = { name: 'shared', about: '', tests: ['shared'], filesPerJob: 2 };
  const { outcomes, unsteady } = await runStages([shared], context);
  assert.deepEqual(
    unsteady.map(({ name }) => name),
    ['shared/a.test.ts and 1 more'],
  );
  assert.deepEqual(outcomes.map(({ name, passed, failed }) => [name, passed, failed]).sort(), [
    ['shared/a.test.ts', 1, 0],
    ['shared/b.test.ts', 1, 0],
  ]);
});

test('what has to run alone begins when all else has ended', async () => {
  const mark = JSON.stringify(join(root, 'ended'));
  const codes = {
    early: `if (!existsSync(${mark})) throw new Error('too early');`,
    late: `writeFileSync(${mark}, '');`,
  };
  for (const [directory, code] of Object.entries(codes)) {
    mkdirSync(join(root, directory));
    writeFileSync(
      join(root, directory, 'a.test.ts'),
      `import { test } from 'node:test'; import { existsSync, writeFileSync } from 'node:fs'; test('it', () => { ${code} });`,
    );
  }
  const stage = { name: 'both', about: '', tests: ['early', 'late'], alone: 'early' };
  const { outcomes, unsteady } = await runStages([stage], { ...context, jobsAtOnce: 1 });
  assert.deepEqual([outcomes.map(({ passed }) => passed), unsteady], [[1, 1], []]);
});
