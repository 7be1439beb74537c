/** Tests the creation of notification channels from settings. */
import assert from 'node:assert/strict';
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { MusterError } from '../../lib/errors.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { loadConfig } from '../../platform/config/model/config.ts';
import { alertChannels } from './channels.ts';

const clock = createSystemClock();

function configOf(...lines: readonly string[]) {
  const text = ['[alerts]', ...lines].join('\n');
  return loadConfig({ flags: {}, env: {}, file: { path: 'muster.toml', text } });
}

async function targets(...lines: readonly string[]): Promise<readonly string[]> {
  const channels = await alertChannels(configOf(...lines), clock, process.env);
  return channels.map(({ name, target }) => `${name} ${target}`);
}

test('settings create channels whose displayed targets contain no secrets', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'alert-channels-'));
  t.after(() => rm(directory, { recursive: true }));
  const secret = join(directory, 'secret');
  await writeFile(secret, 's3cret\nnot this\n', { mode: 0o600 });
  assert.deepEqual(await targets(), []);
  const all = await targets(
    'webhook = "https://hooks.example.org/services/t0p"',
    `webhook_secret_file = "${secret}"`,
    'email_to = ["ann@example.org", "bob@example.org"]',
    'smtp = "smtps://ann@mail.example.org"',
    `smtp_password_file = "${secret}"`,
    'command = ["/usr/local/bin/tell", "a, b", "--loud"]',
  );
  assert.deepEqual(all, [
    'webhook https://hooks.example.org',
    'email ann@example.org, bob@example.org via mail.example.org',
    'command tell',
  ]);
  await chmod(secret, 0o644);
  await assert.rejects(
    targets('webhook = "https://x.example"', `webhook_secret_file = "${secret}"`),
    (error) => error instanceof MusterError && /chmod 600/.test(error.details ?? ''),
  );
  await writeFile(secret, '\n');
  await chmod(secret, 0o600);
  await assert.rejects(
    targets('webhook = "https://x.example"', `webhook_secret_file = "${secret}"`),
    { code: 'INVALID_CONFIG', message: `the first line of ${secret} is empty` },
  );
});

test('invalid channel settings are rejected at startup without revealing secrets', async () => {
  await assert.rejects(targets('email_to = ["ann@example.org"]'), { code: 'INVALID_CONFIG' });
  const invalid = [
    'webhook = "ftp://x/t0p"',
    'webhook = "t0p"',
    'smtp = "smtp://ann:t0p@mail.example.org"',
    'smtp = "mail.example.org"',
    'email_to = ["ann"]',
    'email_to = ["ann@example.org\\nBcc: eve@example.org"]',
    'command = "rm -rf /"',
    'command = ["tell"]',
    'command = []',
    'command = ["/bin/tell", 3]',
  ];
  for (const line of invalid) {
    assert.throws(
      () => configOf(line),
      (error) => {
        assert.ok(error instanceof MusterError, line);
        assert.equal(error.code, 'INVALID_CONFIG', line);
        assert.ok(!`${error.message} ${error.details}`.includes('t0p'), line);
        return true;
      },
    );
  }
});
