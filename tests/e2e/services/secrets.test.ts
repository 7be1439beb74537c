/** End-to-end tests of secrets: delivery to tasks, confidentiality, permissions and backup. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readdir, readFile, rename } from 'node:fs/promises';
import { describe, test } from 'node:test';
import { promisify } from 'node:util';
import type { SecretView } from '../../../src/apps/secrets/api.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const run = promisify(execFile);
// Built from parts, so that searching for the value does not match this file.
const value = ['correct', 'horse', 'battery'].join('-');
const command = (script: string) => ['--', 'sh', '-c', script];

describe('secrets', () => {
  let bed: TestBed;
  let controller: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller] = await bed.cluster(['controller', 'other']);
  });

  const set = async (name: string, text: string) => {
    const { exitCode, stderr } = await controller.muster(['secrets', 'set', name], { stdin: text });
    assert.equal(exitCode, 0, stderr);
  };

  test('a task on another node receives secrets as an environment variable and as a file', async () => {
    await set('DB_PASSWORD', `${value}\n`);
    await set('tls.key', 'line 1\nline 2\n');
    const script = 'printf %s "$DB_PASSWORD" | md5sum; wc -l </run/secrets/key; ls -l /run/secrets';
    const flags = ['--secret', 'DB_PASSWORD', '--secret', 'tls.key=/run/secrets/key'];
    const { stdout, stderr } = await controller.muster([
      ...['run', '--on', 'other', ...flags, ...command(script)],
    ]);
    const { stdout: sum } = await run('sh', ['-c', `printf %s '${value}' | md5sum`]);
    assert.ok(stdout.startsWith(`${sum}2\n`), stdout + stderr);
    assert.match(stdout, /^-r-------- .* key$/m);
  });

  test('binary data on stdin is refused', async () => {
    const { stderr } = await controller.muster(['secrets', 'set', 'binary'], { stdin: 'a\0b' });
    assert.match(stderr, /not UTF-8 text/);
  });

  test('a secret in use appears in no file, log, API response or command line', async () => {
    const flags = ['--replicas', '2', '--secret', 'DB_PASSWORD'];
    await controller.expect('deploy', 'db', ...flags, ...command('sleep 1000'));
    // grep exits with 1 when nothing matches.
    await assert.rejects(run('grep', ['-rlaF', value, bed.directory]), { code: 1, stdout: '' });
    const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name));
    const lines = await Promise.all(
      pids.map((pid) => readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')),
    );
    assert.deepEqual(
      lines.filter((line) => line.includes(value)),
      [],
    );
    for (const line of ['secrets list', 'services show db', 'audit', 'events']) {
      const { stdout } = await controller.muster([...line.split(' '), '--format', 'json']);
      assert.ok(stdout.length > 2 && !stdout.includes(value), line);
    }
  });

  test('a secret in use cannot be removed, and a new value applies at the next start', async () => {
    const rejected = await controller.muster(['secrets', 'remove', 'DB_PASSWORD']);
    assert.match(rejected.stderr, /the secret DB_PASSWORD is in use\n.*\n.*by db$/m);
    await controller.expect('services', 'remove', 'db', '--yes');
    await set('DB_PASSWORD', 'new');
    const { stdout } = await controller.muster([
      ...['run', '--secret', 'DB_PASSWORD=PASSWORD', ...command('echo "$PASSWORD"')],
    ]);
    assert.equal(stdout, 'new\n');
    const [secret] = await controller.json<SecretView[]>('secrets', 'list');
    assert.deepEqual([secret?.name, secret?.used_by], ['DB_PASSWORD', []]);
  });

  test('only the owner and admins may use a secret', async () => {
    const createKey = ['keys', 'create', '--name', 'guest', '--role', 'submitter', '--quiet'];
    const { stdout: key } = await controller.muster(createKey);
    const server = `https://${bed.lan.addressOf(controller.machine)}:7443`;
    const env = { MUSTER_API_KEY: key.trim(), MUSTER_SERVER: server };
    const flags = ['run', '--secret', 'DB_PASSWORD', ...command('env')];
    const rejected = await controller.muster(flags, { env });
    assert.match(rejected.stderr, /admin/);
    assert.notEqual(rejected.exitCode, 0);
    const overwritten = await controller.muster(['secrets', 'set', 'DB_PASSWORD'], {
      env,
      stdin: 'mine',
    });
    assert.match(overwritten.stderr, /admin/);
  });

  test('a grantee’s service receives a secret, and stops when the grant is revoked', async () => {
    const createKey = ['keys', 'create', '--name', 'friend', '--role', 'submitter', '--quiet'];
    const { stdout: key } = await controller.muster(createKey);
    const server = `https://${bed.lan.addressOf(controller.machine)}:7443`;
    const env = { MUSTER_API_KEY: key.trim(), MUSTER_SERVER: server };
    await set('SHARED', 'abc');
    await controller.expect('secrets', 'grant', 'SHARED', 'key:friend');
    const script = command('test "$SHARED" = abc && exec sleep 1000');
    const deployed = await controller.muster(
      ['deploy', 'borrower', '--secret', 'SHARED', ...script],
      { env },
    );
    assert.equal(deployed.exitCode, 0, deployed.stderr);
    const client = await controller.client();
    const show = () => client.request('GET /services/:id', { id: 'borrower' });
    await until('the replica is ready', async () => (await show()).ready === 1);
    await controller.expect('secrets', 'grant', 'SHARED', 'key:friend', '--revoke');
    await until('the replica has ended', async () => (await show()).tasks?.length === 0);
    const started = await controller.muster(['services', 'start', 'borrower'], { env });
    assert.match(started.stderr, /key:friend no longer has read access to the secret SHARED/);
  });

  test('secrets are restored from a backup', async () => {
    const directory = `${bed.directory}/backup`;
    await set('DB_PASSWORD', value);
    await controller.expect('admin', 'backup', directory);
    await controller.stop();
    await rename(controller.home, `${controller.home}.lost`);
    await controller.expect('admin', 'restore', directory);
    await controller.up();
    // The controller restarts once if the returning worker has a newer state of the services.
    await untilOnline(controller, 2);
    const flags = ['--on', 'controller', '--secret', 'DB_PASSWORD'];
    const { stdout, stderr } = await controller.muster([
      ...['run', ...flags, ...command('printf %s "$DB_PASSWORD" | wc -c')],
    ]);
    assert.equal(stdout.trim(), String(value.length), stderr);
  });
});
