import assert from 'node:assert/strict';
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { musterProgram } from '../../../../tests/support/muster-program.ts';
import { cliEnvironment, runCli } from '../../../cli/testing/run-cli.ts';
import { type TestCluster, testCluster } from '../../../daemon/testing/cluster.ts';

const run = promisify(execFile);
const isRoot = process.getuid?.() === 0;
const isMissing = (program: string): string | false =>
  spawnSync(program, ['--help']).error ? `${program} is not installed` : false;
const noCertutil = isMissing('certutil');
const noSystem = isRoot
  ? isMissing('update-ca-certificates')
  : 'only root may change what the system trusts';
let cluster: TestCluster;
let directory: string;
let caFile: string;

before(async () => {
  cluster = await testCluster();
  directory = await mkdtemp(join(tmpdir(), 'cli-ca-'));
  caFile = join(directory, 'ca.pem');
  await writeFile(caFile, cluster.caPem);
});
after(async () => {
  await cluster.stop();
  await rm(directory, { recursive: true });
});

/** The command line for the test's cluster, as a person whose home is `home`. */
const muster = (line: string, home = directory) =>
  runCli(line.split(' '), { home: cluster.home, env: { HOME: home } });

test('the CA is shown with what people compare, and printed as it is', async () => {
  const shown = await muster('ca show');
  assert.equal(shown.code, 0, shown.stderr);
  assert.match(shown.stdout, /Muster CA/);
  assert.match(shown.stdout, /([0-9A-F]{2}:){31}[0-9A-F]{2}/);
  assert.equal((await muster('ca show --pem')).stdout, cluster.caPem.trim().concat('\n'));
  const { fingerprint, pem } = JSON.parse((await muster('ca show --format json')).stdout);
  assert.equal((await muster('ca show --quiet')).stdout.trim(), fingerprint);
  assert.match(pem, /BEGIN CERTIFICATE/);
});

test('only the certificate of a CA is taken', async () => {
  const files = {
    'node.pem': cluster.member.membership.certificate_pem,
    'two.pem': `${cluster.caPem}\n${cluster.caPem}`,
    'none.pem': 'nothing',
  };
  for (const [name, text] of Object.entries(files)) {
    await writeFile(join(directory, name), text);
    const refused = await muster(`ca trust --yes --file ${join(directory, name)}`);
    assert.notEqual(refused.code, 0, name);
    assert.match(refused.stderr, /certificate/);
  }
  const missing = await muster('ca trust --yes --file /no/such/file');
  assert.equal(missing.code, 2);
  assert.match(missing.stderr, /--file: the file cannot be read[\s\S]*ENOENT/);
});

test('nothing is changed where nobody can be asked, unless --yes says so', {
  skip: noCertutil,
}, async () => {
  const home = await mkdtemp(join(directory, 'home-'));
  await newStore(join(home, '.pki/nssdb'));
  const { code, stderr } = await muster('ca trust', home);
  assert.equal(code, 2);
  assert.match(stderr, /--yes/);
  assert.deepEqual(await namesIn(join(home, '.pki/nssdb')), []);
});

test('browsers trust the CA for websites only, and no longer when it is removed', {
  skip: noCertutil,
}, async () => {
  const home = await mkdtemp(join(directory, 'home-'));
  const stores = [
    '.pki/nssdb',
    '.local/share/pki/nssdb',
    '.mozilla/firefox/abc.default',
    '.config/mozilla/firefox/abc.default',
  ].map((path) => join(home, path));
  for (const store of stores) await newStore(store);
  const trust = (...flags: readonly string[]) =>
    inNamespace(home, 'ca', 'trust', '--yes', ...flags);
  const { stderr } = await trust();
  assert.match(stderr, /Chromium trusts it/);
  assert.match(stderr, /Firefox trusts it[\s\S]*started again/);
  for (const store of stores) {
    const [line] = await namesIn(store);
    assert.match(line ?? '', /^muster-[0-9a-f]{16} +C,, *$/);
  }
  await trust();
  const { stdout } = await inNamespace(home, 'ca', 'show', '--format', 'csv');
  assert.match(stdout, /Chromium, Chromium, Firefox, Firefox/);
  await trust('--remove');
  for (const store of stores) assert.deepEqual(await namesIn(store), []);
});

test('the CA is replaced only when somebody says yes', async () => {
  const refused = await muster('ca regen');
  assert.equal(refused.code, 2);
  assert.match(refused.stderr, /stays trusted for 30d[\s\S]*--yes/);
  const both = await muster('ca regen --compromised --overlap 7d --yes');
  assert.equal(both.code, 2);
  for (const overlap of ['91d', '59m']) {
    const { stderr } = await muster(`ca regen --overlap ${overlap} --yes`);
    assert.match(stderr, /it takes 1h to 90d/, overlap);
  }
  const nothing = await muster('ca retire --yes');
  assert.match(nothing.stderr, /only one CA is trusted/);
});

test('browsers learn a new CA beside the old one, and forget that when it is retired', {
  skip: noCertutil,
}, async () => {
  const home = await mkdtemp(join(directory, 'home-'));
  const store = join(home, '.pki/nssdb');
  await newStore(store);
  const names = async () => {
    await inNamespace(home, 'ca', 'trust', '--yes');
    return (await namesIn(store)).map((line) => line.split(' ')[0]);
  };
  const [old] = await names();
  assert.equal((await muster('ca regen --yes --overlap 7d')).code, 0);
  const shown = await muster('ca show');
  // Seven days less the moment since.
  assert.match(shown.stdout, /overlap: [0-9a-f]{16}… also trusted until .* \(in (7d|6d 23h)\)/);
  const both = await names();
  assert.equal(both.length, 2);
  assert.ok(both.includes(old));
  assert.equal((await muster('ca retire --yes')).code, 0);
  assert.deepEqual(
    await names(),
    both.filter((name) => name !== old),
  );
});

test('the system trusts the CA, and what it has signed, until it is removed', {
  skip: noSystem,
}, async () => {
  const leaf = join(directory, 'leaf.pem');
  await writeFile(leaf, cluster.member.membership.certificate_pem);
  const cli = musterProgram.join(' ');
  const verify = `openssl verify -CApath /etc/ssl/certs ${leaf} 2>&1`;
  const script = [
    `${verify} && echo BEFORE`,
    `${cli} ca trust --yes --file ${caFile}`,
    `${verify} && echo TRUSTED`,
    `${cli} ca show --format csv --file ${caFile}`,
    `${cli} ca trust --remove --yes --file ${caFile}`,
    `${verify} && echo AFTER`,
  ].join('\n');
  const { stdout, stderr } = await run(
    'unshare',
    ['--mount', 'sh', '-c', `${ownStores()}\n${script}\ntrue`],
    {
      env: cliEnvironment({ home: cluster.home, env: { HOME: directory } }),
    },
  );
  assert.match(stdout, /TRUSTED/);
  assert.match(stdout, /the system/);
  assert.doesNotMatch(stdout, /BEFORE|AFTER/, stderr);
});

/**
 * Whatever changes the system's certificates changes others of its own. They are few: the system's program
 * takes a while for each.
 */
const ownStores = () =>
  [
    'set -e',
    `scratch=$(mktemp -d -p ${directory})`,
    'mkdir "$scratch/certs"',
    'cp /etc/ssl/openssl.cnf "$scratch"',
    'sed -n "/^[^#]/{p;q}" /etc/ca-certificates.conf >"$scratch/few"',
    'mount --bind "$scratch/few" /etc/ca-certificates.conf',
    'mount --bind "$scratch" /etc/ssl',
    'mount -t tmpfs none /usr/local/share/ca-certificates',
    'set +e',
  ].join('\n');

/** As root the command would change the system's certificates: those of a namespace, then. */
async function inNamespace(home: string, ...args: readonly string[]) {
  const env = cliEnvironment({ home: cluster.home, env: { HOME: home } });
  const command = [...musterProgram, ...args];
  if (!isRoot) return await run(command[0] ?? '', command.slice(1), { env });
  const script = `${ownStores()}\nexec "$@"`;
  return await run('unshare', ['--mount', 'sh', '-c', script, 'sh', ...command], { env });
}

/** An empty store, as a browser makes it. */
async function newStore(store: string): Promise<void> {
  await mkdir(store, { recursive: true });
  execFileSync('certutil', ['-N', '--empty-password', '-d', `sql:${store}`]);
}

/** The certificates in a store, with what they are trusted for. */
async function namesIn(store: string): Promise<readonly string[]> {
  const { stdout } = await run('certutil', ['-L', '-d', `sql:${store}`]);
  return stdout.split('\n').filter((line) => line.startsWith('muster-'));
}
