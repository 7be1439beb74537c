/**
 * Driver conformance tests for output capture when the attempt or another process interferes with
 * it.
 */

import assert from 'node:assert/strict';
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'node:test';
import type { IsolationLevel } from '../../src/domain/runtimes/isolation.ts';
import { readProcessStat } from '../../src/lib/system/process-table.ts';
import { until } from '../support/until.ts';
import {
  type DriverSubject,
  DriverWorld,
  launchAt,
  makeWorld,
  needsLevel,
  pidsWith,
  sharedWorld,
  uniqueSeconds,
} from './driver-world.ts';

/** Registers the output tests at one isolation level. */
export function outputTests(subject: DriverSubject, level: IsolationLevel): void {
  const atLevel = launchAt(level);
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;

  test(title('opening /dev/stdout or /dev/stderr appends to the output'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = `echo 1; echo 1 >&2; echo 2 >/dev/stdout; echo 2 >/dev/stderr; echo 3
      echo 3 >&2; (echo 4 | tee /dev/stderr); echo 5`;
    const { stdout, stderr } = await world.run(['sh', '-c', script], atLevel);
    assert.deepEqual([stdout, stderr], ['1\n2\n3\n4\n5\n', '1\n2\n3\n4\n']);
  });

  test(
    title('changing the flags or mode of its output does not affect the next attempt'),
    async (t) => {
      const world = await makeWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const script = `import fcntl, os
for fd in 1, 2:
    fcntl.fcntl(fd, fcntl.F_SETFL, os.O_NONBLOCK)
    os.fchmod(fd, 0)`;
      for (let round = 0; round < 2; round++) {
        assert.equal((await world.run(['python3', '-c', script], atLevel)).exit.exitCode, 0);
        const { stdout } = await world.run(['seq', '50000'], atLevel);
        assert.equal(stdout.length, 288_894);
      }
    },
  );

  test(title("a process that escapes cleanup does not delay the attempt's exit"), async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const seconds = uniqueSeconds();
    t.after(async () => {
      for (const pid of await pidsWith(`sleep\0${seconds}`)) process.kill(pid, 'SIGKILL');
    });
    const hidden = `env -i setsid sh -c 'echo hidden; sleep ${seconds}; echo late' & `;
    const hides = `${hidden} until pgrep -f 'sleep ${seconds}$'; do :; done >/dev/null; exit 3`;
    const { exit, stdout } = await world.run(['sh', '-c', hides], atLevel);
    assert.deepEqual([exit.exitCode, stdout], [3, 'hidden\n']);
    assert.equal((await world.run(['echo', 'next'], atLevel)).stdout, 'next\n');
  });

  test(title('the output copier has no privileges'), async (t) => {
    const world = await makeWorld(t, subject);
    const [copier] = await copiersOf(world.root);
    const status = await readFile(`/proc/${copier}/status`, 'latin1');
    assert.match(status, /^Uid:(\t[1-9]\d*){4}$/m);
    assert.match(status, /^Seccomp:\t2$/m);
  });

  test(title('output capture continues after the copier process is killed'), async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = 'seq 1000; until [ -e go ]; do sleep 0.1; done; seq 100000; echo end >&2';
    const attempt = await world.launch(['sh', '-c', script], atLevel);
    await until('the first lines are printed', async () =>
      (await attempt.stdout()).endsWith('\n1000\n'),
    );
    for (const pid of await copiersOf(world.root)) process.kill(pid, 'SIGKILL');
    // Running another attempt ensures that a replacement copier has started.
    assert.equal((await world.run(['echo', 'next'], atLevel)).stdout, 'next\n');
    await writeFile(join(attempt.directory, 'work', 'go'), '');
    assert.equal((await attempt.exited).exitCode, 0);
    const stdout = await attempt.stdout();
    const stderr = await attempt.stderr();
    assert.deepEqual([stdout.length, stderr], [3893 + 588_895, 'end\n']);
  });

  for (const when of ['before', 'after']) {
    test(title(`output capture continues if the copier is killed ${when} adoption`), async (t) => {
      const world = await makeWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      // Like a server, the command survives failed writes.
      const script = "trap '' PIPE; until [ -e go ]; do echo on; sleep 0.05; done; echo end";
      const { key, directory, stdout } = await world.launch(['sh', '-c', script], atLevel);
      await until('the command prints', async () => (await stdout()) !== '');
      const copiers = await copiersOf(world.root);
      const killCopiers = async () => {
        for (const pid of copiers) process.kill(pid, 'SIGKILL');
        await until('the copier has exited', () =>
          copiers.every((pid) => readProcessStat(pid)?.isZombie ?? true),
        );
      };
      await world.driver.stop();
      if (when === 'before') await killCopiers();
      const next = new DriverWorld(world.root, subject.create(world.root));
      t.after(() => next.end());
      await next.start();
      await next.driver.adopt(key, directory);
      if (when === 'after') await killCopiers();
      const { length } = await stdout();
      await until('output resumes', async () => (await stdout()).length > length);
      await writeFile(join(directory, 'work', 'go'), '');
      assert.equal((await next.attempt(key, directory).exited).exitCode, 0);
      assert.match(await stdout(), /end\n$/);
    });
  }

  test(title('an attempt is interrupted if no copier can take over its output'), async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const attempt = await world.launch(['sh', '-c', 'echo begun; sleep 600'], atLevel);
    await until('the command has started', async () => (await attempt.stdout()) === 'begun\n');
    await rm(join(attempt.directory, 'stderr'));
    await mkdir(join(attempt.directory, 'stderr'));
    for (const pid of await copiersOf(world.root)) process.kill(pid, 'SIGKILL');
    const { interrupted, reason } = await attempt.exited;
    assert.deepEqual([interrupted, reason], [true, 'its output could no longer be captured']);
  });

  test(title('the runner and the output copier resume after SIGSTOP'), async (t) => {
    const world = await makeWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = 'echo begun; until [ -e go ]; do sleep 0.1; done; echo end';
    const attempt = await world.launch(['sh', '-c', script], atLevel);
    await until('the command has started', async () => (await attempt.stdout()) === 'begun\n');
    const helpers = await copiersOf(world.root);
    assert.equal(helpers.length, 1);
    for (const pid of [await subject.runnerPid(attempt.directory), ...helpers])
      process.kill(pid, 'SIGSTOP');
    await writeFile(join(attempt.directory, 'work', 'go'), '');
    assert.equal((await attempt.exited).exitCode, 0);
    assert.equal(await attempt.stdout(), 'begun\nend\n');
  });
}

async function copiersOf(root: string): Promise<readonly number[]> {
  const names = await readdir(join(root, '.exec'));
  return names.flatMap((name) => /^pipes-(\d+)-/.exec(name)?.slice(1).map(Number) ?? []);
}
