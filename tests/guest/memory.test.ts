/** A batch that does not fit into memory, on a machine with swap, where the kernel would kill nothing. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { builtExecutable } from '../support/muster-program.ts';
import { Guest } from './support/guest.ts';

/** Fills 200 MB, and then holds them for a while. Three fit into the guest at most. */
const item = 'dd if=/dev/zero ibs=64k obs=200M | { head -c 1 >/dev/null; sleep 10; } # {}';

describe('a machine with cgroup v2 and swap', () => {
  let guest: Guest;
  before(async () => {
    const current = builtExecutable ?? assert.fail('run: npm run test:full -- tests/guest/memory');
    guest = await Guest.boot({ mounts: { current }, memory: '768M' });
    await guest.expect(`install /mnt/current /usr/local/bin/muster; loginctl enable-linger user
      fallocate -l 1G /swap; chmod 600 /swap; mkswap /swap; swapon /swap`);
  });
  after(() => guest.remove());

  for (const account of ['user', 'root'] as const)
    test(`a node of ${account} stops its youngest job, and the batch completes`, async () => {
      const run = (script: string) => guest.expect(script, account);
      await run('MUSTER_WORKER_CPUS=4 muster up --detach');
      const kills = await run('grep oom_kill /proc/vmstat');
      const summary = await run(`muster map '${item}' ::: 1 2 3 4 2>&1`);
      assert.match(summary, /attempts? (was|were) repeated/);
      assert.equal(await run('grep oom_kill /proc/vmstat'), kills);
      await run('muster down --kill-tasks');
    });
});
