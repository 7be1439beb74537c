/** Tests the contents of the tiers, and the selection of files from the command line. */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import { featureOrder } from '../tidy/feature-order.ts';
import { root } from '../tidy/source.ts';
import { needsExecutable } from './builds.js';
import { filesOf } from './jobs.js';
import { selectStages } from './select.js';
import { condaPackages } from './system-packages.js';
import { endToEndPaths, leftToFullTier, testFileNamed, tiers } from './tiers.js';

const select = (tier: keyof typeof tiers, ...patterns: readonly string[]) =>
  selectStages(tiers[tier], { root, patterns }).flatMap((stage) => filesOf(stage, root));
const without = (files: readonly string[], others: readonly string[]) =>
  files.filter((file) => !others.includes(file));

test('every test file belongs to a tier', () => {
  const all = globSync('{bench,console,src,tests,tools}/**/*.test.ts', { cwd: root });
  const tiered = (['full', 'machines', 'peers', 'gpu', 'soak'] as const).flatMap((tier) =>
    select(tier),
  );
  assert.ok(all.length > 0);
  assert.deepEqual(without(all, tiered), []);
});

test('the full tier includes the tiers that CI runs, and the files that they omit', () => {
  assert.deepEqual(
    without(
      [...select('check'), ...select('portable'), ...select('system'), ...leftToFullTier],
      select('full'),
    ),
    [],
  );
});

test('the system tier has an end-to-end path for every feature', () => {
  const names = featureOrder.map((feature) => basename(feature));
  // Every path passes through these.
  assert.deepEqual(without(names, Object.keys(endToEndPaths)), ['lib', 'domain', 'daemon', 'cli']);
  assert.deepEqual(
    without(Object.values(endToEndPaths).flat().map(testFileNamed), select('system')),
    [],
  );
});

test('npm test needs no package, and the system tier none from conda-forge', () => {
  const packagesOf = (tier: keyof typeof tiers) =>
    selectStages(tiers[tier], { root }).flatMap(({ wants = [], needs = [] }) => [
      ...wants,
      ...needs,
    ]);
  assert.deepEqual(packagesOf('portable'), []);
  assert.deepEqual(
    packagesOf('system').filter((name) => condaPackages.has(name)),
    [],
  );
});

test('no file of npm test can skip a test; such tests belong in *.system.test.ts', () => {
  const skipping = select('portable')
    .filter((file) => !file.startsWith('tests/setup/'))
    .filter((file) =>
      /[{,]\s+skip\s*[:,}]|\b(?:t|context|test)\.skip\(/.test(
        readFileSync(join(root, file), 'utf8'),
      ),
    );
  assert.deepEqual(skipping, []);
});

test('a feature selects its tests within the tier, including its end-to-end paths', () => {
  const portable = select('portable', 'observability');
  assert.ok(portable.every((file) => file.includes('observability')));
  assert.deepEqual(
    without(
      [...portable, 'tests/e2e/observability/alerts.test.ts'],
      select('full', 'observability'),
    ),
    [],
  );
});

test('a path selects one file once, from any tier', () => {
  for (const file of ['src/lib/size.test.ts', 'tests/e2e/outages/chaos.test.ts'])
    assert.deepEqual(select('portable', file, `./${file}`, join(root, file)), [file]);
});

test('a selection that matches nothing is an error that names the right tier', () => {
  assert.throws(() => select('portable', 'size', 'no-such-test'), /matches "no-such-test"\.$/);
  assert.throws(() => select('portable', 'e2e/outages/chaos'), /Use npm run test:full/);
  assert.throws(
    () => selectStages(tiers.portable, { root, only: ['e2e'] }),
    /Use npm run test:system/,
  );
});

test('a path outside the stages of --only is an error', () => {
  const patterns = ['src/lib/size.test.ts'];
  assert.throws(
    () => selectStages(tiers.portable, { root, only: ['sim'], patterns }),
    /No test file of npm test -- --only sim matches "src\/lib\/size\.test\.ts"\.$/,
  );
});

test('a test name without a pattern selects the files that contain it', (context) => {
  const named = (testName: string) => selectStages(tiers.portable, { root, testName });
  assert.deepEqual(
    named(context.name).map((stage) => filesOf(stage, root)),
    [['tests/setup/select.test.ts']],
  );
  assert.throws(() => named(context.name.toUpperCase()), /also give the test file/);
});

test('npm test builds the executable only for files that use it, and never the site', () => {
  const buildsFor = (file: string) =>
    selectStages(tiers.portable, { root, patterns: [file] }).some((stage) =>
      needsExecutable(stage, [file], root),
    );
  assert.equal(buildsFor('tests/cluster/quick-start.test.ts'), true);
  assert.equal(buildsFor('src/cli/cli.integration.test.ts'), true);
  assert.equal(buildsFor('src/platform/http/local-path.integration.test.ts'), false);
  assert.ok(selectStages(tiers.portable, { root }).every(({ readsSite }) => !readsSite));
});
