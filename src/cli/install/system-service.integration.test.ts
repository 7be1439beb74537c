/** Tests the `muster daemon` commands that do not need systemd. */
import assert from 'node:assert/strict';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { musterCommand } from '../../../tests/support/muster-program.ts';
import { runCli } from '../testing.ts';

test('install --print shows the unit without changing anything', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-service-'));
  t.after(() => rm(directory, { recursive: true }));
  const options = { home: join(directory, 'a home'), env: { XDG_CONFIG_HOME: directory } };

  const printed = await runCli(['daemon', 'install', '--user', '--print'], options);
  assert.deepEqual([printed.code, printed.stderr], [0, '']);
  assert.ok(printed.stdout.includes(`\nEnvironment="MUSTER_HOME=${directory}/a home"\n`));
  assert.ok(printed.stdout.includes(`\nExecStart="${musterCommand.join('" "')}" "__daemon"\n`));

  const status = await runCli(['daemon', 'status', '--user', '--format', 'json'], options);
  assert.equal(status.code, 1);
  // The output is a JSON object, whose fields are checked below.
  const shown = JSON.parse(status.stdout) as Record<string, unknown>;
  assert.equal(shown['unit'], join(directory, 'systemd/user/muster.service'));
  assert.equal(shown['state'], 'not installed');

  const uninstalled = await runCli(['daemon', 'uninstall', '--user'], options);
  assert.deepEqual([uninstalled.code, uninstalled.stdout], [0, '']);
  assert.match(uninstalled.stderr, /the service is not installed/);
  assert.deepEqual(await readdir(directory), []);
});

test('--system and --user are mutually exclusive', async () => {
  const { code, stderr } = await runCli(['daemon', 'install', '--user', '--system', '--print']);
  assert.equal(code, 2);
  assert.match(stderr, /--system.*--user/);
});
