/** Tests the welcome message of `muster up`, and what `up` and `down` refer to. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from '../../client/connect.ts';
import { sendData, sendError, startTestNode } from '../../client/testing.ts';
import { runCli } from '../testing.ts';
import { gatherWelcome, welcomeText } from './up-down.ts';

/** Returns the welcome message when the requests that match `fails` return this error. */
async function welcome(fails: RegExp, httpStatus: number, code: string): Promise<string> {
  const node = await startTestNode(({ url }, response) => {
    if (fails.test(url.pathname)) return sendError(response, httpStatus, code);
    const expires_at = new Date(600_000).toISOString();
    return sendData(response, {
      name: 'home',
      url: 'https://x/',
      command: 'muster join',
      expires_at,
    });
  });
  const client = await connect({ socketPath: node.socketPath });
  try {
    return welcomeText(await gatherWelcome(client, 'nas', true), 'Ctrl-C', 0);
  } finally {
    await client.close();
    await node.close();
  }
}

test('the welcome message is printed even if the controller is unreachable', async () => {
  const text = await welcome(/./, 503, 'UNAVAILABLE');
  assert.match(text, /^Node nas is up\.\n/);
  assert.match(text, /\n {2}Warning {2}it was refused\n$/);
  assert.doesNotMatch(text, /Console|Join/);
});

test('a failed sign-in link produces a warning, but a forbidden one is omitted silently', async () => {
  const full = await welcome(/signin-links/, 507, 'STORAGE_FULL');
  assert.match(
    full,
    /^Node nas of cluster home is up\.\n\n {2}Join .*\n[^]*Warning {2}it was refused/,
  );
  const denied = await welcome(/signin-links|join/, 403, 'PERMISSION_DENIED');
  assert.match(denied, /^Node nas of cluster home is up\./);
  assert.doesNotMatch(denied, /Warning|Console|Join/);
});

test('below the directory of a project, up means that project', async (t) => {
  const project = mkdtempSync(join(tmpdir(), 'shop-'));
  t.after(() => rmSync(project, { recursive: true }));
  const cwd = join(project, 'data');
  mkdirSync(cwd);
  writeFileSync(join(project, 'compose.yaml'), '');
  const errorOf = async (line: string) => (await runCli(line.split(' '), { cwd })).stderr;
  assert.match(await errorOf('up'), /compose.yaml/);
});
