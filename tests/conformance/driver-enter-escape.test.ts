/** Attacks by a task on the health checks and terminals that enter its sandbox. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, type TestContext, test } from 'node:test';
import { runCommand } from '../../src/execution/pty/run-command.ts';
import { makeImage, needsBusybox, type TestImage } from '../support/images.ts';
import { timeoutMs, until } from '../support/until.ts';
import { execDriverWithoutOci } from './driver-exec.ts';
import { type DriverWorld, endSharedWorlds, needsLevel, sharedWorld } from './driver-world.ts';
import { openScreen } from './screen.ts';

const sandboxed = { isolationLevel: 'sandbox' as const };

async function sandboxWorld(t: TestContext): Promise<DriverWorld | undefined> {
  if (!needsBusybox(t)) return undefined;
  const world = await sharedWorld(t, execDriverWithoutOci);
  return needsLevel(t, world, 'sandbox') ? world : undefined;
}

async function withImage(t: TestContext, { driver }: DriverWorld, image: TestImage) {
  const path = await makeImage(t, image);
  const sha256 = createHash('sha256')
    .update(await readFile(path))
    .digest('hex');
  const source = {
    name: './image.tar',
    archive: { sha256, fetch: async () => createReadStream(path) },
  };
  return {
    ...sandboxed,
    env: {},
    image: await driver.pullImage({ ...source, ...sandboxed }, () => {}),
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
        assert.equal(await world.driver.check(attempt.key, ['true'], timeoutMs), null);
      }
      assert.equal(await attempt.stdout(), 'scanning\n');
      await world.driver.signal(attempt.key, 'SIGKILL');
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
      const { key, directory, started } = await world.launch(['sleep', '600'], launch);
      await started;
      const report = () => readFile(join(directory, 'work', 'report'), 'utf8');
      assert.equal(await world.driver.check(key, ['true'], timeoutMs), null);
      assertConfined(await report(), uid);
      await (await openScreen(t, await world.driver.enter(key, []))).ended;
      assert.match(await report(), /^fd \/dev\/pts\//m);
      assertConfined(await report(), uid);
    });
  }

  test("an image's copies of the entry tools and their libraries are never loaded", async (t) => {
    const world = await sandboxWorld(t);
    if (!world) return;
    const tools = ['nsenter', 'bwrap', 'setpriv'].map((name) => `usr/bin/${name}`);
    // The tools need these libraries, and the image's shell does not.
    const libraries = ['libselinux.so.1', 'libcap.so.2', 'libcap-ng.so.0'].map(
      (name) => `lib/${name}`,
    );
    const hostile = '#!/bin/ash\necho "$0" >>/work/ran\n';
    const launch = await withImage(t, world, {
      files: Object.fromEntries([...tools, ...libraries].map((path) => [path, 'not an ELF file'])),
      executables: Object.fromEntries(tools.map((path) => [path, hostile])),
    });
    const { key, started } = await world.launch(['sleep', '600'], launch);
    await started;
    assert.equal(await world.driver.check(key, ['sh', '-c', '! cat /work/ran'], timeoutMs), null);
  });

  test("the loader obeys an image's preload list only after all privileges are dropped", async (t) => {
    const world = await sandboxWorld(t);
    if (!world) return;
    const launch = await withImage(t, world, {
      files: { 'etc/ld.so.preload': '/planted.so\n' },
      // The loader reports the missing library once per program. Only this shell may be one of them.
      executables: { 'bin/sh': '#!/bin/ash\n' },
    });
    const { key, started } = await world.launch(['sleep', '600'], launch);
    await started;
    const command = await world.driver.enter(key, ['true']);
    const count = ['/bin/sh', '-c', '"$@" 2>&1 | grep -c planted.so; exit 1', 'sh'] as const;
    const result = await runCommand({ ...command, argv: [...count, ...command.argv] }, timeoutMs);
    // A statically linked busybox has no loader.
    assert.match(result ?? '', /status 1: [01]$/);
  });

  // bwrap fails if one of the mounts that it binds disappears, as those of other tasks do at any time.
  test("entering does not depend on the host's other mounts", async (t) => {
    const world = await sandboxWorld(t);
    if (!world) return;
    const { key, started } = await world.launch(['sleep', '600'], sandboxed);
    await started;
    const command = await world.driver.enter(key, ['true']);
    const [program, ...words] = command.argv;
    const lastStep = words.findLastIndex((word) => word.endsWith('/nsenter'));
    const probe = ['/bin/sh', '-c', '[ ! -e /mnt ] && [ ! -e /sys ] && [ ! -e /tmp ]'];
    const argv = [program, ...words.slice(0, lastStep), ...probe] as const;
    assert.equal(await runCommand({ ...command, argv }, timeoutMs), null);
    await world.driver.signal(key, 'SIGKILL');
  });

  test('a task cannot mount over /proc from inside', async (t) => {
    const world = await sandboxWorld(t);
    if (!world) return;
    const script = `mount --bind /tmp /proc || unshare -rm mount --bind /tmp /proc || umount -l /proc || echo refused`;
    assert.equal((await world.run(['sh', '-c', script], sandboxed)).stdout, 'refused\n');
  });

  test('an image cannot redirect /proc or a mount point with a symbolic link', async (t) => {
    const world = await sandboxWorld(t);
    if (!world) return;
    const launch = await withImage(t, world, {
      files: { 'usr/site/index': 'from the image' },
      links: { proc: 'work', data: 'proc', 'usr/site/link': '../../proc' },
    });
    const nested = { '/usr/site': 'site', '/usr/site/uploads': 'uploads' };
    const { stdout } = await world.run(['cat', '/usr/site/index', '/proc/self/comm'], {
      ...launch,
      volumes: nested,
    });
    assert.equal(stdout, 'from the imagecat\n');
    // The second volume is filled from the image during this launch, and only then contains the link.
    for (const volumes of [
      { '/data': 'fresh' },
      { '/usr/site': 'fresh', '/usr/site/link': 'inner' },
    ])
      await assert.rejects(world.run(['true'], { ...launch, volumes }), {
        details: /symbolic link/,
      });
  });

  test('an image whose uid wraps around to 0 does not start', async (t) => {
    const world = await sandboxWorld(t);
    if (!world) return;
    const start = async () => {
      const launch = await withImage(t, world, {
        config: { User: 'big' },
        files: { 'etc/passwd': `big:x:${2 ** 32}:34::/:/bin/sh\n` },
      });
      await world.launch(['id', '-u'], launch);
    };
    await assert.rejects(start, { code: 'INVALID_ARGUMENT' });
  });

  for (const path of ['/proc', '/dev']) {
    test(`a task cannot replace ${path} with a volume`, async (t) => {
      const world = await sandboxWorld(t);
      if (!world) return;
      const launch = world.launch(['true'], { ...sandboxed, volumes: { [path]: 'planted' } });
      await assert.rejects(launch, { code: 'INVALID_ARGUMENT', message: 'invalid mount point' });
    });
  }

  test("a health check does not share the daemon's session or process group", async () => {
    const isLeader =
      'read -r pid _ _ _ group session _ </proc/$$/stat; [ "$group $session" = "$pid $pid" ]';
    const command = { argv: ['/bin/sh', '-c', isLeader], env: {}, directory: '/' } as const;
    assert.equal(await runCommand(command, timeoutMs), null);
  });
});
