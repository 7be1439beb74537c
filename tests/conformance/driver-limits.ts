/** Driver conformance tests for memory, process, disk, output and CPU limits. */

import assert from 'node:assert/strict';
import { stat } from 'node:fs/promises';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import test from 'node:test';
import { type IsolationLevel, isSandboxed } from '../../src/domain/runtimes/isolation.ts';
import { defaultProcessLimit } from '../../src/execution/exec-driver/host/process-limit.ts';
import { until } from '../support/until.ts';
import {
  type DriverSubject,
  launchAt,
  makeWorld,
  needsLevel,
  sharedWorld,
} from './driver-world.ts';

/**
 * Exhausts memory by buffering an endless line. Growing a shell string takes ten times as much
 * work.
 */
export const memoryEater = 'tail /dev/zero';
/** Tries to fork 100 processes, prints how many started, and fails unless all did. */
const processEater =
  'import os,sys,time\nn=0\nfor i in range(100):\n try: p=os.fork()\n except OSError: break\n if p==0: time.sleep(60); os._exit(0)\n n+=1\nprint(n)\nsys.exit(0 if n==100 else 1)';
/** Prints the soft and hard process limits, and fails if it can raise them. */
const limitRaiser =
  'import resource as r,sys\ns,h=r.getrlimit(r.RLIMIT_NPROC)\nprint(s,h)\ntry: r.setrlimit(r.RLIMIT_NPROC,(h+1,h+1))\nexcept (ValueError,OSError): sys.exit(0)\nsys.exit(1)';

/** Registers tests of how limits are enforced and reported at one isolation level. */
export function limitTests(subject: DriverSubject, level: IsolationLevel): void {
  const atLevel = launchAt(level);
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;

  test(title('exceeding the memory limit kills the attempt with an OOM reason'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const { exit } = await world.run(['sh', '-c', memoryEater], {
      ...atLevel,
      memoryBytes: 16 << 20,
    });
    assert.notEqual(exit.exitCode, 0);
    if (world.capabilities?.limits === 'rlimit') return;
    const reason = 'OOM killed: the attempt used more than its 16 MiB of memory';
    assert.deepEqual([exit.exitCode, exit.reason], [null, reason]);
    assert.ok((exit.usage.memory_peak_bytes ?? 0) >= 15 << 20);
    assert.ok((exit.usage.memory_peak_bytes ?? 0) <= 16 << 20);
  });

  test(title('an OOM-killed child is reported and its siblings keep running'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    if (world.capabilities?.limits === 'rlimit') return t.skip('needs cgroups');
    const script = `sh -c '${memoryEater}' | cat; (sleep 0.1; echo on) & wait; exit 0`;
    const { exit, stdout } = await world.run(['sh', '-c', script], {
      ...atLevel,
      memoryBytes: 16 << 20,
    });
    assert.deepEqual([exit.exitCode, exit.usage.oom_kills, stdout], [0, 1, 'on\n']);
    assert.match(exit.reason ?? '', /^OOM killed one of its processes: .* 16 MiB of memory$/);
  });

  test(title('temporary files count against disk, not memory'), async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    // Synchronous writes, because some kernels before 6.13 kill a cgroup that is full of dirty pages.
    const write = 'dd if=/dev/zero of=$(mktemp) bs=4000000 count=25 oflag=dsync status=none';
    const script = `${write} && wc -c $TMPDIR/*`;
    const { exit, stdout } = await world.run(['sh', '-c', script], {
      ...atLevel,
      memoryBytes: 32 << 20,
    });
    assert.deepEqual([exit.exitCode, stdout.split(' ')[0]], [0, '100000000'], exit.reason);
    const limit = { ...atLevel, diskBytes: 4_000_000 };
    const full = await world.run(['sh', '-c', `${script}; exec sleep 600`], limit);
    assert.equal(full.exit.reason, 'disk limit of 4000000 bytes exceeded');
  });

  test(title('a command within its memory limit succeeds'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const { exit, stdout } = await world.run(['seq', '3'], { ...atLevel, memoryBytes: 64 << 20 });
    assert.deepEqual([exit.exitCode, exit.reason, stdout], [0, undefined, '1\n2\n3\n']);
  });

  test(title('the process limit is enforced'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const { exit, stdout } = await world.run(['python3', '-c', processEater], {
      ...atLevel,
      pids: 20,
    });
    assert.equal(exit.exitCode, 1);
    if (world.capabilities?.limits === 'rlimit' && !isSandboxed(level)) {
      // With a shared uid, unrelated processes also count against the limit, so the number varies.
      return assert.ok(Number(stdout) < 80, stdout);
    }
    assert.equal(stdout, '19\n');
    if (world.capabilities?.limits === 'rlimit') return;
    assert.equal(exit.reason, 'process limit of 20 reached');
  });

  test(title('the default process limit applies and cannot be raised'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    if (!isSandboxed(level) && !world.capabilities?.ownUid)
      return t.skip('needs a sandbox or per-attempt uids');
    const { exit, stdout } = await world.run(['python3', '-c', limitRaiser], {
      isolationLevel: level,
    });
    assert.equal(exit.exitCode, 0);
    const [soft, hard] = stdout.split(' ').map(Number);
    assert.equal(soft, hard);
    // The limit includes an allowance for the runner's processes.
    assert.ok(soft && soft >= defaultProcessLimit() && soft < defaultProcessLimit() + 12, stdout);
  });

  // Without a sandbox, /dev/shm belongs to the host.
  if (isSandboxed(level))
    test(title('files in /dev/shm count against the memory limit'), async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const script =
        'head -c 100000000 /dev/zero >/dev/shm/x; wc -c </dev/shm/x; echo >/dev/x && echo open';
      const { stdout } = await world.run(['sh', '-c', script], {
        ...atLevel,
        memoryBytes: 32 << 20,
      });
      assert.ok(Number(stdout) <= 32 << 20, stdout);
    });

  test(title('a file cannot grow past the file size limit'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const limit = { ...atLevel, fileSizeBytes: 1_000_000 };
    const { exit, directory } = await world.run(['sh', '-c', 'exec yes >big'], limit);
    assert.deepEqual([exit.exitCode, exit.signal], [null, 'SIGXFSZ']);
    assert.equal(exit.reason, 'file size limit of 1000000 bytes exceeded');
    const { size } = await stat(join(directory, 'work', 'big'));
    // The limit is set in 512-byte blocks.
    assert.ok(size >= 1_000_000 && size < 1_000_512, `${size} bytes`);
  });

  test(title('exceeding the disk limit across several files kills the attempt'), async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script =
      'for i in 1 2 3 4 5 6 7 8; do head -c 1000000 /dev/zero >$i; done; exec sleep 600';
    const limit = { ...atLevel, diskBytes: 4_000_000 };
    const { exit } = await world.run(['sh', '-c', script], limit);
    assert.deepEqual([exit.exitCode, exit.interrupted], [null, false]);
    assert.equal(exit.reason, 'disk limit of 4000000 bytes exceeded');
  });

  test(
    title('exceeding the output limit kills the attempt and truncates the output'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const limit = { ...atLevel, outputBytes: 50_000 };
      const script = 'seq 100000; seq 20000 >&2; while :; do echo too much; sleep 0.1; done >&2';
      const { exit, stderr } = await world.run(['sh', '-c', script], limit);
      assert.deepEqual([exit.exitCode, exit.interrupted], [null, false]);
      assert.equal(exit.reason, 'output limit of 50000 bytes exceeded');
      assert.ok(stderr.length <= 50_000);
    },
  );

  test(
    title('the output limit applies even if the command exits before the first check'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const { exit, stdout } = await world.run(['seq', '100000'], {
        ...atLevel,
        outputBytes: 1000,
      });
      assert.equal(exit.exitCode, null);
      assert.equal(exit.reason, 'output limit of 1000 bytes exceeded');
      assert.equal(stdout.length, 1000);
      const exact = await world.run(['printf', '12345'], { ...atLevel, outputBytes: 5 });
      assert.deepEqual([exact.exit.exitCode, exact.stdout], [0, '12345']);
    },
  );

  test(title('an attempt that reserves whole CPUs is pinned to them'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    if (availableParallelism() < 2) return t.skip('needs two processors');
    const count = 'import os; print(*os.sched_getaffinity(0), flush=True); input()';
    const launch = { ...atLevel, cpus: 1, stdin: true };
    const two = await Promise.all([1, 2].map(() => world.launch(['python3', '-c', count], launch)));
    for (const { stdout } of two) {
      await until('the affinity is printed', async () => (await stdout()).endsWith('\n'));
    }
    // Each attempt gets a different CPU.
    const seen = await Promise.all(two.map(({ stdout }) => stdout()));
    assert.match(seen.join(''), /^\d+\n\d+\n$/);
    assert.notEqual(seen[0], seen[1]);
    for (const { key, exited } of two) {
      (await world.driver.stdin(key)).end('\n');
      assert.equal((await exited).exitCode, 0);
    }
    const all = await world.run(
      ['python3', '-c', 'import os; print(len(os.sched_getaffinity(0)))'],
      atLevel,
    );
    assert.equal(all.stdout, `${availableParallelism()}\n`);
  });

  test(title('a CPU limit throttles the command'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    if (world.capabilities?.limits === 'rlimit') return t.skip('needs cgroups');
    // Only the loop counts, because a slow machine can need as much CPU time to start Python.
    const script = `from time import *
start, cpu = time(), process_time()
while time() - start < 1: pass
print((process_time() - cpu) / (time() - start))`;
    const { exit, stdout } = await world.run(['python3', '-c', script], { ...atLevel, cpus: 0.2 });
    assert.equal(exit.exitCode, 0);
    assert.ok(Number.parseFloat(stdout) < 0.5, `${stdout} CPUs`);
  });
}
