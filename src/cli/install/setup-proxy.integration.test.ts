/** Tests that the shell's proxy is saved for later starts of the node. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'node:test';
import * as saved from '../../platform/config/saved-proxy.ts';
import type { Cli } from '../cli.ts';
import { proxyChanges } from './setup-proxy.ts';

test('the proxy is saved once and privately, and applies to a start without one', async (t) => {
  const home = await mkdtemp(join(tmpdir(), 'muster-proxy-'));
  t.after(() => rm(home, { recursive: true }));
  // The step uses only these fields.
  const plan = (env: object) =>
    proxyChanges({ home, env, daemonCode: { commands: async () => saved } } as unknown as Cli);
  const shell = { HTTPS_PROXY: 'http://me:se=cret@proxy:3128' };
  const [change] = await plan(shell);
  assert.match(change?.description ?? '', /proxy http:\/\/proxy:3128 .*with-password/);
  await change?.apply();
  assert.equal((await stat(join(home, 'proxy.env'))).mode & 0o077, 0);
  assert.deepEqual([await plan(shell), await plan({})], [[], []]);
  const starts: NodeJS.ProcessEnv[] = [{}, { https_proxy: 'other' }];
  for (const env of starts) await saved.applySavedProxy(home, env);
  assert.deepEqual(
    starts.map((env) => env['https_proxy']),
    [shell.HTTPS_PROXY, 'other'],
  );
});
