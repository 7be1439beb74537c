/** Tests `muster ca` against a real node and real trust stores. */
import assert from 'node:assert/strict';
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { musterCommand } from '../../../tests/support/muster-program.ts';
import { type TestCluster, testCluster } from '../../daemon/testing/cluster.ts';
import { cliEnvironment, runCli } from '../testing.ts';

const run = promisify(execFile);
const isRoot = process.getuid?.() === 0;
const isMissing = (program: string): string | false =>
  spawnSync(program, ['--help']).error ? `${program} is not installed` : false;
const noCertutil = isMissing('certutil');
const noSystem = isRoot
  ? isMissing('update-ca-certificates')
  : 'changing the system trust store requires root';
/** Java's hook runs dpkg. Nodes take that for new software, so `--reuse` would fail in concurrent tests. */
const hooks = '/etc/ca-certificates/update.d';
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

/** Runs the CLI against the test cluster with HOME set to `home`. */
const muster = (line: string, home = directory) =>
  runCli(line.split(' '), { home: cluster.home, env: { HOME: home } });

test('ca show prints the subject and fingerprint, or the PEM unchanged', async () => {
  const shown = await muster('ca show');
  assert.equal(shown.code, 0, shown.stderr);
  assert.match(shown.stdout, /Muster CA/);
  assert.match(shown.stdout, /([0-9A-F]{2}:){31}[0-9A-F]{2}/);
  assert.equal((await muster('ca show --pem')).stdout, cluster.caPem.trim().concat('\n'));
  const { fingerprint, pem } = JSON.parse((await muster('ca show --format json')).stdout);
  assert.equal((await muster('ca show --quiet')).stdout.trim(), fingerprint);
  assert.match(pem, /BEGIN CERTIFICATE/);
});

test('ca trust accepts only a single CA certificate', async () => {
  const files = {
    'node.pem': cluster.joined.membership.certificate_pem,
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
  assert.match(missing.stderr, /cannot read the --file argument[\s\S]*ENOENT/);
});

test('without a terminal, ca trust changes nothing unless --yes is given', {
  skip: noCertutil,
}, async () => {
  const home = await mkdtemp(join(directory, 'home-'));
  await newStore(join(home, '.pki/nssdb'));
  const { code, stderr } = await muster('ca trust', home);
  assert.equal(code, 2);
  assert.match(stderr, /--yes/);
  assert.deepEqual(await namesIn(join(home, '.pki/nssdb')), []);
});

test('browsers trust the CA for TLS servers only, until it is removed', {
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
  assert.match(stderr, /Chromium trusts the CA/);
  assert.match(stderr, /Firefox trusts the CA[\s\S]*Restart Firefox/);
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

test('ca regen requires confirmation and a valid overlap', async () => {
  const refused = await muster('ca regen');
  assert.equal(refused.code, 2);
  assert.match(refused.stderr, /stays trusted for 30d[\s\S]*--yes/);
  const both = await muster('ca regen --compromised --overlap 7d --yes');
  assert.equal(both.code, 2);
  for (const overlap of ['91d', '59m']) {
    const { stderr } = await muster(`ca regen --overlap ${overlap} --yes`);
    assert.match(stderr, /expected 1h to 90d/, overlap);
  }
  const nothing = await muster('ca retire --yes');
  assert.match(nothing.stderr, /only one CA is trusted/);
});

test('browsers trust both CAs during a rotation, and drop the old one once it is retired', {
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
  // Slightly less than seven days may remain.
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

test('the system trusts certificates issued by the CA until it is removed', {
  skip: noSystem,
}, async () => {
  const leaf = join(directory, 'leaf.pem');
  await writeFile(leaf, cluster.joined.membership.certificate_pem);
  const cli = musterCommand.join(' ');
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
    ['--mount', 'sh', '-c', `${privateStoreScript()}\n${script}\ntrue`],
    {
      env: cliEnvironment({ home: cluster.home, env: { HOME: directory } }),
    },
  );
  assert.match(stdout, /TRUSTED/);
  assert.match(stdout, /the system/);
  assert.doesNotMatch(stdout, /BEFORE|AFTER/, stderr);
});

test('the private trust store runs none of the host’s hooks', { skip: noSystem }, async () => {
  const script = `${privateStoreScript()}\nls -A ${hooks}`;
  assert.equal((await run('unshare', ['--mount', 'sh', '-c', script])).stdout, '');
});

/**
 * Shell script that mounts a private system trust store, so that the real one is not changed. It
 * keeps only one certificate, because update-ca-certificates is slow per certificate.
 */
const privateStoreScript = () =>
  [
    'set -e',
    `scratch=$(mktemp -d -p ${directory})`,
    'mkdir "$scratch/certs"',
    'cp /etc/ssl/openssl.cnf "$scratch"',
    'sed -n "/^[^#]/{p;q}" /etc/ca-certificates.conf >"$scratch/few"',
    'mount --bind "$scratch/few" /etc/ca-certificates.conf',
    'mount --bind "$scratch" /etc/ssl',
    'mount -t tmpfs none /usr/local/share/ca-certificates',
    `mount -t tmpfs none ${hooks}`,
    'set +e',
  ].join('\n');

/** Runs the CLI, in a mount namespace when root, to protect the real system trust store. */
async function inNamespace(home: string, ...args: readonly string[]) {
  const env = cliEnvironment({ home: cluster.home, env: { HOME: home } });
  const command = [...musterCommand, ...args];
  if (!isRoot) return await run(command[0] ?? '', command.slice(1), { env });
  const script = `${privateStoreScript()}\nexec "$@"`;
  return await run('unshare', ['--mount', 'sh', '-c', script, 'sh', ...command], { env });
}

/** Creates an empty NSS database, as a browser would. */
async function newStore(store: string): Promise<void> {
  await mkdir(store, { recursive: true });
  execFileSync('certutil', ['-N', '--empty-password', '-d', `sql:${store}`]);
}

/** Lists Muster's certificates in an NSS database, with their trust flags. */
async function namesIn(store: string): Promise<readonly string[]> {
  const { stdout } = await run('certutil', ['-L', '-d', `sql:${store}`]);
  return stdout.split('\n').filter((line) => line.startsWith('muster-'));
}
