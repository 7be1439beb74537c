/**
 * Upgrades a two-node cluster to a later version that has a migration, lacks a setting and rejects today's
 * workers, and then downgrades the controller as the guide describes. The tests build on each other.
 */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import {
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { hashOf, signExecutable } from '../../src/cluster/install/signed-file.ts';
import { version } from '../../src/lib/version.ts';
import { builtExecutable } from '../support/muster-program.ts';
import { until } from '../support/until.ts';
import { installation } from './installation.ts';

const root = join(import.meta.dirname, '..', '..');
const directory = mkdtempSync(join(tmpdir(), 'muster-upgrade-'));
// The service users run the executables.
chmodSync(directory, 0o755);
const execute = promisify(execFile);
const current = join(directory, 'current');
const next = join(directory, 'next');

const nas = installation(directory, 'nas', '127.0.79.1');
const pi = installation(directory, 'pi', '127.0.79.2');
const laptop = installation(directory, 'laptop', '127.0.79.3');

/** The migration of the later version fails while a secret with this name exists. */
const blockingSecret = 'blocks-the-migration';

async function buildLaterVersion(): Promise<void> {
  const clone = join(directory, 'clone');
  for (const name of ['src', 'clients/python', 'package.json'])
    cpSync(join(root, name), join(clone, name), { recursive: true });
  for (const name of ['node_modules', 'dist']) symlinkSync(join(root, name), join(clone, name));
  const edit = (path: string, pattern: RegExp, replacement: string) => {
    const text = readFileSync(join(clone, path), 'utf8');
    assert.match(text, pattern);
    writeFileSync(join(clone, path), text.replace(pattern, replacement));
  };
  const migration = `create table added (id check (id not like '%${blockingSecret}')); insert into added select id from documents`;
  edit('package.json', /"version": "[^"]+"/, '"version": "99.0.0"');
  edit('src/platform/store/sqlite/migrate.ts', /baseline,\n/, `$&'9000-next': "${migration}",`);
  edit('src/platform/link/model/messages.ts', /(linkVersion(Min)? = )\d+/g, '$1 999');
  // The retired and the unknown setting stay in the table, because other code reads them.
  edit(
    'src/platform/config/model/settings.ts',
    /retiredSettings: .* = new Map\(\[/,
    "$&['otlp.traces', 'remove it'],",
  );
  edit(
    'src/platform/config/model/config.ts',
    /!retiredSettings\.has\(key\) &&/,
    "key === 'otlp.ca_file' || $&",
  );
  await execute(process.execPath, [join(clone, 'src/main.ts'), '__program', 'linux-x64', next]);
}

const untilOnline = (name: string) =>
  until(`${name} is online`, async () =>
    (await nas.run('muster nodes list --state online -q')).includes(name),
  );

describe('an upgrade to a later version', () => {
  before(async () => {
    copyFileSync(builtExecutable ?? assert.fail('run this file with npm run test:system'), current);
    await buildLaterVersion();
    const key = generateKeyPairSync('ed25519').privateKey;
    await signExecutable(current, { platform: 'linux-x64', version }, key);
    await signExecutable(next, { platform: 'linux-x64', version: '99.0.0' }, key);
    for (const { path } of [nas, pi, laptop]) {
      mkdirSync(dirname(path), { recursive: true });
      copyFileSync(current, path);
    }
    await nas.run('muster up --detach');
    const { code } = JSON.parse(await nas.run('muster nodes invite --format json 2>/dev/null'));
    await pi.run(`muster join ${code} --detach`);
    await nas.run(
      `muster deploy db --on nas --volume db:/data -- sh -c 'test -e /data/row || echo first >/data/row; sleep 9999'`,
    );
  });
  after(async () => {
    await Promise.allSettled([pi, nas].map(({ run }) => run('muster down --kill-tasks')));
    rmSync(directory, { recursive: true, force: true });
  });

  async function assertRefused(reason: RegExp): Promise<void> {
    assert.match(await nas.fail(`muster upgrade ${next}`), reason);
    assert.equal(await hashOf(nas.path), await hashOf(current));
    assert.deepEqual(readdirSync(dirname(nas.path)), ['muster']);
    await nas.run('muster run --on nas -- true');
  }

  test('replaces nothing if the new version rejects a setting', async () => {
    writeFileSync(join(nas.home, 'muster.toml'), 'otlp.ca_file = "/etc/ca.pem"\n');
    await assertRefused(/nothing was replaced.*unknown setting otlp\.ca_file/s);
    writeFileSync(join(nas.home, 'muster.toml'), 'otlp.traces = "off"\n');
  });

  test('checks the file of --config, whose relative path survives a restart', async () => {
    writeFileSync(join(directory, 'other.toml'), '');
    await pi.run('muster down; muster up --detach --config other.toml');
    await pi.run('muster system restart');
    writeFileSync(join(directory, 'other.toml'), 'otlp.ca_file = "/etc/ca.pem"\n');
    assert.match(await pi.fail(`muster upgrade ${next}`), /unknown setting otlp\.ca_file/);
    writeFileSync(join(directory, 'other.toml'), '');
  });

  test('replaces nothing if a migration fails on the stored data', async () => {
    await nas.run(`echo value | muster secrets set ${blockingSecret}`);
    await assertRefused(/a migration fails on a copy of the store.*CHECK constraint/s);
    await nas.run(`muster secrets rm ${blockingSecret}`);
  });

  test('keeps the previous executable, and starts with a retired setting', async () => {
    await nas.run(`muster upgrade ${next}; muster down; muster up --detach`);
    assert.equal(await hashOf(`${nas.path}.previous`), await hashOf(current));
    assert.match(await nas.run('muster status'), /99\.0\.0/);
    assert.match(
      await nas.run('muster doctor || true'),
      /warning +the retired setting otlp\.traces/,
    );
  });

  test('names a worker with an incompatible version everywhere, with the repair', async () => {
    const repair = /is too old for the controller.*sudo muster upgrade/s;
    await until('nodes names the cause', async () => repair.test(await nas.run('muster nodes')));
    const id = (await nas.run('muster run --detach --on pi -- true 2>/dev/null')).trim();
    await until('why names the cause', async () => repair.test(await nas.run(`muster why ${id}`)));
    assert.match(await pi.fail('muster doctor'), repair);
    assert.match(await nas.fail('muster upgrade --all --format csv'), /^pi,skipped,.*too old/m);

    await pi.run('muster upgrade; muster down; muster up --detach');
    await untilOnline('pi');
    await nas.run(`muster tasks wait ${id}`);
    assert.doesNotMatch(await nas.run('muster nodes'), /too old/);
    assert.doesNotMatch(await pi.run('muster doctor || true'), /too old/);
    assert.match(await nas.run('muster upgrade --all --format csv'), /^pi,up to date,99/m);
  });

  test('names the nodes that are off, without failing', async () => {
    await pi.run('muster down');
    assert.match(await nas.run('muster upgrade --all --format csv'), /^pi,off,/m);
  });

  test('works on a client without a node', async () => {
    const key = (
      await nas.run('muster keys create --name cli --role viewer -q 2>/dev/null')
    ).trim();
    const ca = join(directory, 'ca.pem');
    await nas.run(`muster ca show --pem >${ca}`);
    const login = `MUSTER_SERVER=https://127.0.79.1:7443 MUSTER_API_KEY=${key} MUSTER_CA_FILE=${ca}`;
    assert.doesNotMatch(await laptop.run(`${login} muster upgrade`), /running node/);
    assert.equal(await laptop.run('muster --version'), 'muster 99.0.0\n');
  });

  test('is undone by the steps in the guide, which keep the volumes and the newer store', async () => {
    await nas.run(`echo value | muster secrets set later
      muster exec db -- sh -c 'echo second >>/data/row'
      muster run --on nas --volume later:/data -- sh -c 'echo third >/data/row'`);
    const refusal = await nas.fail(`muster upgrade --older ${nas.path}.previous`);
    assert.match(refusal, /from a newer Muster.*Downgrade.*revocations/s);

    const guide = readFileSync(join(root, 'docs/guides/upgrade.md'), 'utf8');
    const blocks = guide.slice(guide.indexOf('## Downgrade')).matchAll(/^ *```sh\n(.*?)^ *```/gms);
    const script = [...blocks].map(([, block]) => block).join('');
    await nas.run(
      script
        .replaceAll('sudo ', '')
        .replaceAll('/usr/local/bin/muster', nas.path)
        .replaceAll('/var/lib/muster', nas.home),
    );
    await untilOnline('nas');
    assert.equal(await nas.run('muster --version'), `muster ${version}\n`);
    const rows = () => nas.run('muster exec db -- cat /data/row || true');
    await until('the service has its data', async () => (await rows()) === 'first\nsecond\n');
    assert.doesNotMatch(await nas.run('muster secrets list'), /later/);
    assert.equal(
      await nas.run('muster run -q --on nas --volume later:/data -- cat /data/row'),
      'third\n',
    );
    assert.ok(existsSync(join(nas.home, 'store.sqlite.newer')));
  });
});
