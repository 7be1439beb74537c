/** Runs many attempts, concurrently and in sequence, and checks that the process leaks nothing. */
import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import test from 'node:test';
import { until } from '../support/until.ts';
import { execDriver } from './driver-exec.ts';
import { launchAt, makeWorld, needsLevel } from './driver-world.ts';

// `limits` also covers any leak of `none`. An unprivileged run only needs to cover its sandbox.
for (const level of process.getuid?.() === 0
  ? (['limits', 'sandbox'] as const)
  : (['sandbox'] as const)) {
  const title = (text: string) => `level ${level}: ${text}`;
  const atLevel = launchAt(level);

  // Only the sandbox as root runs the full load. The other configurations use a smaller one.
  const isThorough = level === 'sandbox' && process.getuid?.() === 0;
  const count = isThorough ? 200 : 40;
  // A single attempt reveals a systematic leak, but rare leaks need many.
  test(
    title(`${count} concurrent attempts leak no descriptors, processes or timers`),
    async (t) => {
      const world = await makeWorld(t, execDriver);
      if (!needsLevel(t, world, level)) return;
      const batch = (size: number, limited: boolean) =>
        Promise.all(
          Array.from({ length: size }, () =>
            world.run(['true'], {
              ...atLevel,
              ...(limited ? { memoryBytes: 32 << 20, pids: 50 } : {}),
            }),
          ),
        );
      await batch(8, true);
      const before = await census();
      const attempts = await Promise.all(
        Array.from({ length: count }, (_, index) =>
          world.launch(['sh', '-c', `read x; echo $x; exit ${index % 100}`], {
            ...atLevel,
            stdin: true,
          }),
        ),
      );
      await Promise.all(attempts.map(({ started }) => started));
      for (const [index, { key }] of attempts.entries()) {
        (await world.driver.stdin(key)).end(`number ${index}\n`);
      }
      for (const [index, attempt] of attempts.entries()) {
        assert.equal((await attempt.exited).exitCode, index % 100);
        assert.equal(await attempt.stdout(), `number ${index}\n`);
      }
      // Sequential batches reuse the same runners.
      for (let round = 0; round < 4; round++) await batch(8, round === 0);
      const seen: unknown[] = [];
      await until('descriptor and child counts return to the baseline', async () => {
        const now = await census();
        seen.splice(0, seen.length, before, now);
        return now.descriptors <= before.descriptors && now.children <= before.children;
      }).catch((error: unknown) => assert.fail(`${error}: ${JSON.stringify(seen)}`));
      await world.driver.stop();
      await until('all child processes have exited', async () => (await census()).children === 0);
      assert.deepEqual(timers(), []);
    },
  );
}

async function census() {
  const descriptors = (await readdir('/proc/self/fd')).length;
  const threads = await readdir('/proc/self/task');
  const lists = await Promise.all(
    threads.map((thread) => readFile(`/proc/self/task/${thread}/children`, 'utf8').catch(() => '')),
  );
  const children = lists.join(' ').split(' ').filter(Boolean).length;
  return { descriptors, children };
}

function timers(): string[] {
  return process.getActiveResourcesInfo().filter((name) => name === 'Timeout');
}
