/** Tests the release configuration. tests/peers/large/release.test.ts tests the artefacts. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import {
  cpSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import manifest from '../../package.json' with { type: 'json' };
import { releaseVersion as version } from '../../src/lib/version.ts';
import { missingPackages, systemPath } from '../../tests/setup/system-packages.js';
import { buildPackages } from '../launch/install.js';
import { artefacts, includedFiles } from './artefacts.ts';
import { goModuleFiles, readRepositoryUrl, setRepositoryUrl } from './repository.ts';
import { root } from './run.ts';
import { generateSbom } from './sbom.ts';
import { bundledPackages, checkBundle } from './shipped-packages.ts';

const manifests = ['clients/rust/Cargo.toml', 'clients/python/pyproject.toml'];
const options = { cwd: root, env: { PATH: systemPath() }, encoding: 'utf8' } as const;
const copy = mkdtempSync(join(tmpdir(), 'muster-repository-'));
after(() => rmSync(copy, { recursive: true, force: true }));

const skip = missingPackages(['actionlint']).length > 0 && 'actionlint is not installed';
test('the GitHub workflows pass actionlint', { skip }, () => {
  const files = readdirSync(join(root, '.github/workflows')).map((it) => `.github/workflows/${it}`);
  const { status, stdout, stderr } = spawnSync('actionlint', files, options);
  assert.equal(status, 0, stdout + stderr);
});

test('the release workflow builds every artefact, and runs no unverified tool next to the key', () => {
  const workflow = readFileSync(join(root, '.github/workflows/release.yml'), 'utf8');
  const built = workflow.match(/(?<=--artefact )\w+/g);
  assert.deepEqual([...new Set(built)].toSorted(), Object.keys(artefacts).toSorted());
  const signing = workflow.split(/^ {2}\w+:$/m).find((job) => job.includes('secrets.')) ?? '';
  assert.match(signing, /npm_config_ignore_scripts: 'true'/);
  assert.doesNotMatch(signing, /actions\/setup|curl|micromamba|--artefact (wheel|chart)/);
});

test('only the wheel and the chart can be included in the signed checksums', async () => {
  const directory = mkdtempSync(join(copy, 'include-'));
  const chart = join(directory, `muster-${version}.tgz`);
  const wheel = join(directory, `muster_client-${version.replace('-', '')}-py3-none-any.whl`);
  for (const path of [chart, wheel]) writeFileSync(path, '');
  assert.deepEqual((await includedFiles(directory)).toSorted(), [chart, wheel]);

  for (const path of [join(directory, 'install.sh'), `${wheel}\n0  muster.deb`]) {
    writeFileSync(path, '');
    await assert.rejects(includedFiles(directory), /accepts only/);
    rmSync(path);
  }
  // A symbolic link could copy the signing key into the release.
  rmSync(chart);
  symlinkSync(wheel, chart);
  await assert.rejects(includedFiles(directory), /accepts only/);
});

test('the client libraries have the version of the program', () => {
  for (const path of manifests)
    assert.ok(readFileSync(join(root, path), 'utf8').includes(`\nversion = "${version}"\n`), path);
});

// `npm sbom` first appeared in npm 10.2, and Debian 12 has npm 9.
const hasSbom = spawnSync('npm', ['sbom', '--help'], options).status === 0;
const needsSbom = { skip: !hasSbom && 'needs npm 10.2 or newer' };
test('the SBOM and the licence notices list exactly the shipped libraries', needsSbom, async () => {
  const sbom = JSON.parse(await generateSbom());
  const components: readonly { name: string; version: string }[] = sbom.components;
  const names = new Set(components.map(({ name }) => name));
  for (const name of ['@oven/bun-windows-x64', 'fastify', 'preact', 'minisearch', 'rapidoc', 'lit'])
    assert.ok(names.has(name), name);
  for (const name of ['typescript', 'vite', 'playwright-core']) assert.ok(!names.has(name), name);
  assert.equal(sbom.metadata.component.name, manifest.name);
  const notices = readFileSync(join(root, 'src/cli/licenses.txt'), 'utf8');
  for (const it of components.filter(({ name }) => !name.startsWith('@oven/')))
    assert.ok(notices.includes(`\n${it.name} ${it.version}`), it.name);
});

test('a bundle with an unlisted package fails the build', () => {
  const modules = { '/a/node_modules/@scope/new/index.js': { renderedLength: 1 } };
  assert.throws(
    () => checkBundle('console').generateBundle({}, { main: { type: 'chunk', modules } }),
    /contains these packages: @scope\/new;/,
  );
});

test('a first start installs the libraries that the console and the site bundle', () => {
  for (const name of Object.values(bundledPackages).flat())
    assert.ok(!(name in manifest.devDependencies) || buildPackages.includes(name), name);
});

test('a new repository address replaces the previous one in every manifest', () => {
  const files = ['package.json', ...manifests, ...goModuleFiles];
  for (const path of files) cpSync(join(root, path), join(copy, path));
  setRepositoryUrl(copy, 'https://example.org/first/muster');
  setRepositoryUrl(copy, 'https://example.org/second/muster');
  assert.equal(readRepositoryUrl(copy), 'https://example.org/second/muster');
  for (const path of files) {
    const text = readFileSync(join(copy, path), 'utf8');
    assert.match(text, /example\.org\/second\/muster/, path);
    assert.doesNotMatch(text, /example\.org\/first/, path);
  }
  assert.throws(() => setRepositoryUrl(copy, 'git@example.org:a/b'), /invalid repository address/);
});

for (const [args, message] of [
  [['--platform', 'vax'], /unknown platform "vax"/],
  [['--artefact', 'rpm'], /unknown artefact "rpm"/],
  [['--artefact', 'deb', '--platform', 'darwin-x64'], /"deb" needs one of these platforms/],
  [[], /MUSTER_SIGNING_KEY_FILE is not set/],
] as const) {
  test(`the release command rejects [${args.join(' ')}] before it builds anything`, () => {
    const { status, stderr } = spawnSync(process.execPath, ['tools/release.ts', ...args], options);
    assert.equal(status, 1);
    assert.match(stderr, message);
  });
}
