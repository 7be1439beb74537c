/** Tests images as OCI containers, which the exec driver runs with runc on a node without an engine. */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, type TestContext, test } from 'node:test';
import { limitationText } from '../../src/domain/runtimes/limitation.ts';
import type { Launch } from '../../src/execution/ports.ts';
import { processUid, readProcessStat } from '../../src/lib/system/process-table.ts';
import { makeImage, needsBusybox, type TestImage } from '../support/images.ts';
import { until } from '../support/until.ts';
import { defineContainerTests, loadImage, settingsImage, volumeAt } from './container-settings.ts';
import { execDriverWithoutOci, execDriver as subject } from './driver-exec.ts';
import { isPaused } from './driver-pauses.ts';
import { checkSharedVolumes, checkWritableShare } from './driver-storage.ts';
import {
  DriverWorld,
  endSharedWorlds,
  makeWorld,
  pidsWith,
  sharedWorld,
  uniqueSeconds,
  untilNoneWith,
} from './driver-world.ts';
import { assertPipesWork } from './piped-commands.ts';
import { openScreen } from './screen.ts';

after(endSharedWorlds);

async function worldOf(t: TestContext, createWorld = sharedWorld) {
  if (!needsBusybox(t)) return undefined;
  const world = await createWorld(t, subject);
  if (world.capabilities?.ociFeatures) return world;
  t.skip(world.capabilities?.limitations.map(limitationText).join('; '));
  return undefined;
}

function withImage(
  body: (world: DriverWorld, base: Partial<Launch>, t: TestContext) => Promise<void>,
  createWorld = sharedWorld,
) {
  return async (t: TestContext) => {
    const world = await worldOf(t, createWorld);
    if (world) await body(world, await loadImage(world, await settingsImage(), 'sandbox'), t);
  };
}

const load = async (t: TestContext, world: DriverWorld, image: TestImage) =>
  await loadImage(world, await makeImage(t, image), 'sandbox');

/** Returns the pid of the container's `sleep`, once it runs. */
async function sleeper(seconds: string): Promise<number> {
  const find = async () => (await pidsWith(`sleep\0${seconds}`))[0];
  await until('the container sleeps', async () => (await find()) !== undefined);
  return (await find()) ?? 0;
}

const modes = [{}, { container: { cap_add: ['NET_ADMIN'] } }];

describe('an image in an OCI container', () => {
  // Without a hook, the test after this suite would start while the suite's last tests still run.
  after(() => {});
  defineContainerTests('sandbox', worldOf);

  test(
    'root in a container is never root on the host, and neither is runc',
    withImage(async (world, base) => {
      const owners: number[] = [];
      for (const seconds of [uniqueSeconds(), uniqueSeconds()]) {
        const attempt = await world.launch(['sleep', seconds], { ...base, entrypoint: [] });
        const pid = await sleeper(seconds);
        const uid = processUid(pid) ?? 0;
        assert.ok(uid > 65_535 && !owners.includes(uid), `uid ${uid}`);
        assert.equal(processUid(readProcessStat(pid)?.parentPid ?? 0), uid);
        assert.deepEqual(await world.driver.ownerOf(pid), attempt.key);
        owners.push(uid);
      }
      const forbidden = [
        'unshare -U true',
        'mknod /work/a c 1 3',
        'echo x >/proc/sys/kernel/core_pattern',
        'dmesg',
      ];
      const script = forbidden.map(
        (command) => `(${command}) >/dev/null 2>&1 && echo '${command}'`,
      );
      assert.equal(
        (await world.run(['sh', '-c', `${script.join(';')}; echo end`], base)).stdout,
        'end\n',
      );
    }),
  );

  test(
    'leaves no setuid file or mount that a host user can reach',
    withImage(async (world, _, t) => {
      const base = await load(t, world, { attributes: { 'bin/busybox': [0, 0, 0o4755] } });
      const script =
        'stat -c %a /bin/busybox; cp -p /bin/busybox /work/a; cp -p /bin/busybox /data/a';
      const volumes = volumeAt('/data', 'setuid');
      const { stdout, directory } = await world.run(['sh', '-c', script], { ...base, volumes });
      assert.equal(stdout, '4755\n');
      const modeOf = (...path: string[]) => statSync(join(...path)).mode & 0o7777;
      assert.equal(modeOf(directory, 'work', 'a'), 0o755);
      assert.equal(modeOf(world.root, '.exec', 'images', base.image), 0o700);
      assert.equal(modeOf(world.root, 'volumes', 'setuid') & 0o077, 0);
      assert.ok(!readFileSync('/proc/self/mountinfo', 'utf8').includes('muster-container'));
    }),
  );

  test(
    'links in an image cannot lead a mount out of its container',
    withImage(async (world, _, t) => {
      const host = await mkdtemp(join(tmpdir(), 'muster-host-'));
      t.after(() => rm(host, { recursive: true }));
      await chmod(host, 0o777);
      await writeFile(join(host, 'of-the-host'), '');
      const builtIn = ['proc', 'dev', 'sys', 'work', 'run', 'etc/hosts', 'etc/hostname'];
      const links = Object.fromEntries([...builtIn, 'data', 'state'].map((name) => [name, host]));
      const base = await load(t, world, {
        links: { ...links, up: `../../../../../..${host}` },
        config: { Volumes: { '/state': {}, '/up': {} } },
      });
      const { stdout, exit } = await world.run(
        ['sh', '-c', 'ls /data/ /state/ /up/ /work/; touch /data/a/x'],
        {
          ...base,
          volumes: volumeAt('/data/a', 'linked'),
          container: { read_only: true, tmpfs: { '/up/b': {} } },
        },
      );
      assert.equal(exit.exitCode, 0, exit.reason);
      assert.doesNotMatch(stdout, /of-the-host/);
      assert.deepEqual(readdirSync(host), ['of-the-host']);
    }),
  );

  test(
    "a link in a volume cannot turn an image's volume into a directory of the host",
    withImage(async (world, _, t) => {
      const host = await mkdtemp(join(tmpdir(), 'muster-host-'));
      t.after(() => rm(host, { recursive: true }));
      await chmod(host, 0o777);
      await writeFile(join(host, 'of-the-host'), '');
      const base = await load(t, world, {
        files: { 'data/state/of-the-image': '' },
        config: { Volumes: { '/data/state': {} } },
      });
      const launch = { ...base, volumes: volumeAt('/data', 'planted') };
      await world.run(['sh', '-ec', `rm -r /data/state; ln -s ${host} /data/state`], launch);
      const { stdout, stderr } = await world.run(
        ['sh', '-c', 'ls /data/state/; touch /data/state/x'],
        { ...launch, container: { read_only: true } },
      );
      assert.equal(stdout, 'of-the-image\n', stderr);
      assert.deepEqual(readdirSync(host), ['of-the-host']);
    }),
  );

  test(
    'rejects users that do not exist or are outside its range',
    withImage(async (world, _, t) => {
      const files = { 'etc/passwd': `big:x:${2 ** 32}:1::/:/bin/sh\nhigh:x:70000:1::/:/bin/sh\n` };
      const base = await load(t, world, { files, config: { User: 'big' } });
      await assert.rejects(world.run(['id'], base), /the image has no user "big"/);
      await assert.rejects(world.run(['id'], { ...base, container: { user: 'high' } }), /too high/);
    }),
  );

  test(
    'entering a container runs none of its files with privileges',
    withImage(async (world, _, t) => {
      const report =
        '#!/bin/sh\ncat /proc/self/uid_map /proc/self/status | grep -e 65536 -e ^Seccomp: -e ^NoNew -e CapEff | xargs; ls /proc/$$/fd; true\n';
      const trap = '#!/bin/sh\ntouch /trapped\n';
      const traps = ['nsenter', 'setpriv', 'setsid', 'runc'].map(
        (name) => [`bin/${name}`, trap] as const,
      );
      const base = await load(t, world, {
        executables: { ...Object.fromEntries(traps), 'bin/report': report },
      });
      const attempt = await world.launch(['sleep', '600'], { ...base, container: { user: 'web' } });
      const script = '[ -e /trapped ] || report | xargs; exit 1';
      assert.match(
        (await world.driver.check(attempt.key, ['sh', '-c', script], 60_000)) ?? '',
        /: 0 \d{10} 65536 CapEff: 0{16} NoNewPrivs: 0 Seccomp: 2 0 1 10 2$/,
      );
      const seconds = uniqueSeconds();
      const timedOut = world.driver.check(attempt.key, ['sleep', seconds], 1500);
      assert.match((await timedOut) ?? '', /timed out/);
      await untilNoneWith(seconds);
    }),
  );

  test(
    'has a terminal for shells and for its own command',
    withImage(async (world, base, t) => {
      const script = 'tty; read -r line; echo "got $line"; exit 4';
      const attempt = await world.launch(['sh', '-c', script], {
        ...base,
        terminal: true,
        stdin: true,
      });
      await attempt.started;
      const screen = await openScreen(t, await world.driver.enter(attempt.key, []));
      await screen.waitFor(/\/dev\/pts\/\d/);
      screen.type('hello\r');
      await screen.waitFor(/got hello/);
      assert.equal((await screen.pty.ended).exitCode, 4);
    }),
  );

  test(
    'a command with pipes sends and receives bytes unchanged',
    withImage(async (world, base) => {
      const attempt = await world.launch(['sleep', '600'], base);
      await attempt.started;
      await assertPipesWork(world.driver, attempt.key);
      await world.driver.signal(attempt.key, 'SIGKILL');
      await attempt.exited;
    }),
  );

  test(
    'fills a volume from the image, and preserves the owners of the files',
    withImage(async (world, base) => {
      const launch = { ...base, volumes: volumeAt('/home/web', 'home') };
      const script = "stat -c '%u:%g %a' /home/web /home/web/*; chown 5:6 /home/web/key";
      assert.equal(
        (await world.run(['sh', '-c', script], launch)).stdout,
        '33:34 2750\n33:34 600\n',
      );
      assert.equal((await world.run(['sh', '-c', script], launch)).stdout, '33:34 2750\n5:6 600\n');
      assert.equal(statSync(join(world.root, 'volumes', 'home', 'files', 'key')).uid, 5);
    }),
  );

  test(
    'starts with a memory limit that is smaller than the mappings of runc',
    withImage(async (world, base) => {
      const { stdout, stderr } = await world.run(['echo', 'up'], {
        ...base,
        memoryBytes: 16 << 20,
      });
      assert.equal(stdout, 'up\n', stderr);
    }),
  );

  test(
    'takes over a volume that a sandbox has written',
    withImage(async (world, base) => {
      const volumes = volumeAt('/data', 'earlier');
      await world.run(['sh', '-c', 'umask 77; echo a >/data/a'], {
        isolationLevel: 'sandbox',
        volumes,
      });
      const launch = { ...base, volumes, container: { user: 'web' } };
      const { stdout } = await world.run(['sh', '-c', 'echo b >>/data/a; cat /data/a'], launch);
      assert.equal(stdout, 'a\nb\n');
    }),
  );

  test(
    'has stdin, secrets, limits and a lease, also if it is privileged',
    withImage(async (world, base) => {
      for (const mode of modes) {
        const secrets = { '/run/secrets/a': 'hidden\n' };
        const attempt = await world.launch(['cat', '-', '/run/secrets/a'], {
          ...base,
          ...mode,
          stdin: true,
          secrets,
        });
        (await world.driver.stdin(attempt.key)).end('input\n');
        assert.equal((await attempt.exited).exitCode, 0, await attempt.stderr());
        assert.equal(await attempt.stdout(), 'input\nhidden\n');
        const eater = ['dd', 'if=/dev/zero', 'of=/dev/null', 'ibs=4096', 'obs=128M', 'count=32768'];
        const { exit } = await world.run(eater, { ...base, ...mode, memoryBytes: 16 << 20 });
        assert.equal(exit.signal, 'SIGKILL');
        const seconds = uniqueSeconds();
        const leased = await world.launch(['sleep', seconds], { ...base, ...mode, leased: true });
        const pid = await sleeper(seconds);
        await world.driver.setPaused(leased.key, true);
        await until('the container is paused', () => isPaused(pid, world.capabilities?.hasFreezer));
        await world.driver.renewLease(leased.key, 0);
        assert.match((await leased.exited).reason ?? '', /lease/);
        await untilNoneWith(seconds);
      }
    }),
  );

  test(
    'survives a restart of the daemon',
    withImage(async (world, base, t) => {
      const script = 'trap "echo bye; exit 5" TERM; echo up; while :; do sleep 0.1; done';
      const attempts = await Promise.all(
        modes.map((mode) => world.launch(['sh', '-c', script], { ...base, ...mode })),
      );
      for (const attempt of attempts)
        await until('it runs', async () => (await attempt.stdout()) === 'up\n');
      await world.driver.stop();
      const next = new DriverWorld(world.root, subject.create(world.root));
      t.after(() => next.end());
      await next.start();
      for (const { key, directory } of attempts) {
        const adopted = next.attempt(key, directory);
        assert.equal(await next.driver.adopt(key, directory), 'running');
        assert.equal(await next.driver.check(key, ['true'], 60_000), null);
        await next.driver.signal(key, 'SIGTERM');
        assert.equal((await adopted.exited).exitCode, 5);
        assert.equal(await adopted.stdout(), 'up\nbye\n');
      }
    }, makeWorld),
  );

  test(
    'shares volumes with other containers, and mounts files and seeds',
    withImage((world, base) => checkSharedVolumes(world, base)),
  );

  for (const fileSystem of ['local', 'FUSE'] as const) {
    test(
      `writes to a ${fileSystem} share, and cannot leave setuid files`,
      withImage((world, base, t) =>
        checkWritableShare(t, world, base, { fileSystem, createdUid: 0 }),
      ),
    );
  }

  test(
    'reads only the public files of a read-only share',
    withImage(async (world, base, t) => {
      const share = await mkdtemp(join(tmpdir(), 'muster-share-'));
      t.after(() => rm(share, { recursive: true }));
      await chmod(share, 0o777);
      await writeFile(join(share, 'public'), 'public\n', { mode: 0o644 });
      await writeFile(join(share, 'private'), 'private\n', { mode: 0o600 });
      const script = 'cat /s/public /s/private; touch /s/new || echo read-only';
      const { stdout } = await world.run(['sh', '-c', script], {
        ...base,
        mounts: { '/s': share },
      });
      assert.equal(stdout, 'public\nread-only\n');
    }),
  );

  test(
    'keeps a cache that any user can write, and gets its devices',
    withImage(async (world, base) => {
      const launch = { ...base, caches: { '/work/.cache/pip': 'me.pip' }, devices: ['/dev/kmsg'] };
      const script = 'echo a >>.cache/pip/runs; wc -l <.cache/pip/runs; stat -c %t:%T /dev/kmsg';
      for (const [index, user] of ['0', 'web'].entries()) {
        const { stdout, stderr } = await world.run(['sh', '-c', script], {
          ...launch,
          container: { user },
        });
        assert.equal(stdout, `${index + 1}\n1:b\n`, stderr);
      }
    }),
  );

  test('is not started with settings that a node without an OCI runtime would ignore', async (t) => {
    if (!needsBusybox(t)) return;
    const world = await makeWorld(t, execDriverWithoutOci);
    const base = await loadImage(world, await settingsImage(), 'sandbox');
    assert.equal(world.capabilities?.ociFeatures, undefined);
    await assert.rejects(world.run(['true'], { ...base, container: { read_only: true } }), {
      code: 'UNSATISFIABLE',
      details: /runc/,
    });
  });
});

// This test runs alone, because it would also see the helpers of concurrent tests.
test(
  'the items of a job array get new containers from one mount helper',
  withImage(async (world, base) => {
    // The helper of an earlier launch may still be exiting.
    const earlier = await pidsWith('__mounts');
    const sightings = new Map<number, number>();
    for (const _ of [1, 2, 3]) {
      const script = 'mkdir /new /work/new && echo clean';
      assert.equal(
        (await world.run(['sh', '-c', script], { ...base, series: 'g1' })).stdout,
        'clean\n',
      );
      for (const pid of await pidsWith('__mounts'))
        if (!earlier.includes(pid) && readProcessStat(pid)?.parentPid === process.pid)
          sightings.set(pid, (sightings.get(pid) ?? 0) + 1);
    }
    assert.equal([...sightings.values()].filter((count) => count > 1).length, 1);
  }),
);
