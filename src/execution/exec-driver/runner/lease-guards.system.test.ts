/** Tests that both lease guards end a workload that neither their signals nor its engine can reach. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { locateCgroup } from '../../../lib/linux/cgroups.ts';
import engineGuard from '../../runtimes/engine/lease-guard.sh' with { type: 'text' };
import runnerScript from './runner.sh' with { type: 'text' };
import { writeLease, writeLeasedGroup } from './runner.ts';

const unified = locateCgroup(fs.readFileSync('/proc/self/mounts', 'utf8'), '', '')?.mountPoint;
const skip = (unified === undefined || process.getuid?.() !== 0) && 'needs root and cgroup v2';
/** This user may not signal the workload, which runs as root. */
const uid = 12_345;
const guards = {
  'a runner': [runnerScript, 'sh', ''],
  'a container whose engine is down': [engineGuard, 'sh', '.', 'false', 'name'],
};

for (const [name, args] of Object.entries(guards))
  test(`the guard of ${name} enforces the lease through the cgroup`, { skip }, async (t) => {
    const cwd = fs.mkdtempSync(join(tmpdir(), 'lease-'));
    const group = fs.mkdtempSync(join(unified ?? '', 'lease-'));
    const workload = spawn('sleep', ['600']);
    const exited = once(workload, 'exit');
    t.after(async () => {
      workload.kill();
      await exited;
      fs.rmdirSync(group);
      fs.rmSync(cwd, { recursive: true });
    });
    fs.chmodSync(group, 0o755);
    fs.writeFileSync(join(group, 'cgroup.procs'), String(workload.pid));
    // The runner's command lasts until its input is closed.
    fs.writeFileSync(join(cwd, 'start'), 'read -r _');
    await writeLease(cwd, 0);
    await writeLeasedGroup(cwd, group, uid);
    for (const entry of ['', ...fs.readdirSync(cwd)]) fs.chownSync(join(cwd, entry), uid, uid);
    const guard = spawn('setpriv', [`--reuid=${uid}`, 'sh', '-c', ...args], { cwd });
    t.after(() => void guard.stdin.end());
    guard.stdin.on('error', () => {}).write('l . no-such-attempt .\n');
    assert.equal(
      await until('the workload ends', () => workload.signalCode ?? undefined),
      'SIGKILL',
    );
  });
