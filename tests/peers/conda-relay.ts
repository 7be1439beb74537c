/** Gives the machines of a test LAN, which has no internet access, a mirror of conda-forge. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { Machine } from '../e2e/support/machine.ts';

/** Serves the channels on port 8000 of `mirror` until the returned function is called. */
export async function relayConda(mirror: Machine): Promise<() => void> {
  const settings = execFileSync('micromamba', ['config', 'list', '--all'], { encoding: 'utf8' });
  const upstream = /^channel_alias: *(\S+)/m.exec(settings)?.[1] ?? assert.fail(settings);
  const script = join(import.meta.dirname, 'conda-relay.py');
  const relay = spawn('python3', [script, `/proc/${mirror.firstPid}/ns/net`, upstream], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  await once(relay.stdout, 'data');
  return () => relay.kill();
}
