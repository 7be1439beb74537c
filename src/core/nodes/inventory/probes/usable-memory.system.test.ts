/** Tests that usable memory and CPUs respect cgroup limits. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { availableParallelism, totalmem } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { findCgroups } from '../../../../execution/exec-driver/host/daemon-cgroups.ts';
import { usableCpus, usableMemoryBytes } from '../../../../lib/linux/process-limits.ts';
import { createSystemClock } from '../../../../lib/system/clock.ts';

const run = promisify(execFile);
const limitBytes = 512 << 20;

test('usable memory and CPUs are those of the machine, or the limits of the cgroup', async (t) => {
  assert.equal(usableMemoryBytes(), totalmem());
  assert.equal(usableCpus(), availableParallelism());
  const cgroups = await findCgroups(`muster-test-${process.pid}`, createSystemClock());
  if (!cgroups) return t.skip('cgroups cannot be created here');
  const group = cgroups.create('container', { memoryBytes: limitBytes, cpus: 1 });
  t.after(async () => {
    await group.remove();
    await cgroups.clean();
  });
  const enter = 'for file; do echo 0 >"$file" || exit; done';
  const code = `import(${JSON.stringify(join(import.meta.dirname, '../../../../lib/linux/process-limits.ts'))})
    .then((usable) => console.log(usable.usableMemoryBytes(), usable.usableCpus()))`;
  const script = `${enter}; exec "$NODE" --eval "$ASK"`;
  const env = { ...process.env, NODE: process.execPath, ASK: code };
  const { stdout } = await run('sh', ['-c', script, 'sh', ...group.joinFiles], { env });
  assert.equal(stdout, `${limitBytes} 1\n`);
});
