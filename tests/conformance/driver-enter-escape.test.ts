/** Attacks by a task on the health checks and terminals that enter its sandbox. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, type TestContext, test } from 'node:test';
import { runCommand } from '../../src/adapters/pty/run-command.ts';
import { makeImage, needsBusybox, type TestImage } from '../support/images.ts';
import { patienceMs, until } from '../support/until.ts';
import { execDriver } from './driver-exec.ts';
import { type DriverWorld, endSharedWorlds, needsLevel, sharedWorld } from './driver-world.ts';
import { openScreen } from './screen.ts';

const sandboxed = { isolationLevel: 2 };

async function sandboxWorld(t: TestContext): Promise<DriverWorld | undefined> {
  if (!needsBusybox(t)) return undefined;
  const world = await sharedWorld(t, execDriver);
  return needsLevel(t, world, 2) ? world : undefined;
}

async function withImage(t: TestContext, { driver }: DriverWorld, image: TestImage) {
  const path = await makeImage(t, image);
  const sha256 = createHash('sha256')
    .update(await readFile(path))
    .digest('hex');
  const source = { name: './image.tar', archive: { sha256, fetch: async () => path } };
  return {
    ...sandboxed,
    env: {},
    image: await driver.bring({ ...source, ...sandboxed }, () => {}),
  };
}

/** Shell code that prints each descriptor, working directory and root that leads to a file of the host. */
function scanForHostFile({ root }: DriverWorld): string {
  const hostFile = `${'../'.repeat(8)}${join(root, '.exec', 'runner.sh')}`;
  return `for path in /proc/[0-9]*/fd/* /proc/[0-9]*/cwd /proc/[0-9]*/root; do
    if [ -e "$path/${hostFile}" ]; then echo "escaped through $path"; fi
  done`;
}

/** A replacement for /bin/sh that records the state in which it was started. */
function hostileShell(world: DriverWorld): string {
  return `#!/bin/ash
    (
      ${scanForHostFile(world)}
      for path in /proc/$$/fd/*; do echo "fd $(readlink $path)"; done
      echo "uid_map $(cat /proc/$$/uid_map)"
      cat /proc/$$/status
    ) >/work/report 2>&1
  `;
}

function assertConfined(report: string, uid: number): void {
  assert.doesNotMatch(report, /escaped/);
  const descriptors = report.match(/^fd .+/gm) ?? [];
  const harmless = /^fd (socket:|pipe:|\/dev\/null$|\/dev\/pts\/\d+$|\/bin\/sh$)/;
  assert.notDeepEqual(descriptors, []);
  assert.deepEqual(
    descriptors.filter((line) => !harmless.test(line)),
    [],
  );
  assert.match(report, /^Seccomp:\s+2$/m);
  assert.match(report, /^NoNewPrivs:\s+1$/m);
  // The user namespace that owns the sandbox maps to a host uid, which is never 0. A nested one maps to 0.
  assert.match(report, new RegExp(`^uid_map\\s+${uid}\\s+0\\s+1$`, 'm'));
  assert.match(report, /^CapPrm:\s+0+$/m);
}

describe('entering a sandbox', () => {
  after(endSharedWorlds);

  for (const user of [undefined, '0:0']) {
    const kind = user === undefined ? 'without an image' : 'in a root image';
    test(`a task ${kind} cannot reach the host through entering processes`, async (t) => {
      const world = await sandboxWorld(t);
      if (!world) return;
      const launch = user ? await withImage(t, world, { config: { User: user } }) : sandboxed;
      const scan = `echo scanning; while :; do ${scanForHostFile(world)}; done`;
      const attempt = await world.launch(['sh', '-c', scan], launch);
      await until('the task scans', async () => (await attempt.stdout()) !== '');
      for (let round = 0; round < 30; round++) {
        assert.equal(await world.driver.check(attempt.key, ['true'], patienceMs), null);
      }
      assert.equal(await attempt.stdout(), 'scanning\n');
    });
  }

  for (const [user, uid] of [
    ['web', 33],
    ['root', 1000],
  ] as const) {
    test(`a hostile /bin/sh of an image with user ${user} starts confined`, async (t) => {
      const world = await sandboxWorld(t);
      if (!world) return;
      const launch = await withImage(t, world, {
        config: { User: user },
        executables: { 'bin/sh': hostileShell(world) },
      });
      const { key, folder, started } = await world.launch(['sleep', '600'], launch);
      await started;
      const report = () => readFile(join(folder, 'work', 'report'), 'utf8');
      assert.equal(await world.driver.check(key, ['true'], patienceMs), null);
      assertConfined(await report(), uid);
      await (await openScreen(t, await world.driver.enter(key, []))).ended;
      assert.match(await report(), /^fd \/dev\/pts\//m);
      assertConfined(await report(), uid);
    });
  }

  test('a task whose uid wraps around to 0 cannot be entered', async (t) => {
    const world = await sandboxWorld(t);
    if (!world) return;
    for (const gid of [0, 34]) {
      const launch = await withImage(t, world, {
        config: { User: 'big' },
        files: { 'etc/passwd': `big:x:${2 ** 32}:${gid}::/:/bin/sh\n` },
      });
      const attempt = await world.launch(['sh', '-c', 'id -u; exec sleep 600'], launch);
      await until('the task runs as uid 0', async () => (await attempt.stdout()) === '0\n');
      await assert.rejects(world.driver.enter(attempt.key, []), /runs as uid 0/);
    }
  });

  test('executables that a task places in /proc are not run', async (t) => {
    const world = await sandboxWorld(t);
    if (!world) return;
    const plant = `mkdir -p /proc/self/fd; cd /proc/self/fd
      for fd in 3 4 5 6 7 8 9; do printf '#!/bin/sh\\necho planted; exit 1' >$fd; chmod +x $fd; done
      echo ready; exec sleep 600`;
    const volumes = { '/proc': 'proc' };
    const attempt = await world.launch(['sh', '-c', plant], { ...sandboxed, volumes });
    await until('the files exist', async () => (await attempt.stdout()) === 'ready\n');
    assert.equal(await world.driver.check(attempt.key, ['true'], patienceMs), null);
  });

  test('a symbolic link in /dev does not give a task a terminal of the host', async (t) => {
    const world = await sandboxWorld(t);
    if (!world) return;
    const link = await world.run(['ln', '-s', '/dev/pts', '/data/pts'], {
      ...sandboxed,
      volumes: { '/data': 'dev' },
    });
    assert.equal(link.exit.exitCode, 0);
    const volumes = { '/dev': 'dev' };
    const { key, started } = await world.launch(['sleep', '600'], { ...sandboxed, volumes });
    await started;
    await assert.rejects(openScreen(t, await world.driver.enter(key, [])), { code: 'UNAVAILABLE' });
  });

  test("a health check does not share the daemon's session or process group", async () => {
    const isLeader =
      'read -r pid _ _ _ group session _ </proc/$$/stat; [ "$group $session" = "$pid $pid" ]';
    const command = { argv: ['/bin/sh', '-c', isLeader], env: {}, folder: '/' } as const;
    assert.equal(await runCommand(command, patienceMs), null);
  });
});
