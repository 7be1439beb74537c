/** The behaviour that every container has, whether runc or a container engine runs it. */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { createReadStream, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { ContainerOptions } from '../../src/domain/runtimes/container-options.ts';
import type { IsolationLevel } from '../../src/domain/runtimes/isolation.ts';
import type { Launch } from '../../src/execution/ports.ts';
import { hostCapabilities } from '../../src/execution/runtimes/runc/host-files.ts';
import { applicationImage, needsApplications } from '../support/application-image.ts';
import { makeImage, type TestImage } from '../support/images.ts';
import { until } from '../support/until.ts';
import { addSharedCleanup, type DriverWorld } from './driver-world.ts';

/** Loads an image archive, and returns the launch options that use it. */
export async function loadImage(world: DriverWorld, path: string, isolationLevel: IsolationLevel) {
  const sha256 = createHash('sha256').update(readFileSync(path)).digest('hex');
  const archive = { sha256, fetch: async () => createReadStream(path) };
  const source = { name: './image.tar', isolationLevel, archive };
  return { image: await world.driver.pullImage(source, () => undefined), isolationLevel, env: {} };
}

const image: TestImage = {
  config: { Env: ['PATH=/bin', 'node.name=a'], Entrypoint: ['env'], Volumes: { '/state': {} } },
  files: {
    'etc/group': 'root:x:0:\nweb:x:34:\nmedia:x:600:web\nextra:x:700:\n',
    'home/web/key': 'private',
    'state/first': '',
  },
  attributes: { 'home/web': [33, 34, 0o2750], 'home/web/key': [33, 34, 0o600] },
};
let archive: Promise<string> | undefined;

/** Returns the archive of the image that most tests use. */
export function settingsImage(): Promise<string> {
  return (archive ??= makeImage({ after: addSharedCleanup }, image));
}

/** Checks which files reach the work directory from a WORKDIR, which is writable in every runtime. */
export async function assertKeepsWorkdirFiles(
  t: TestContext,
  world: DriverWorld,
  level: IsolationLevel,
) {
  const files = {
    'var/app/code': '',
    'var/app/lib/same': '',
    'var/app/lib/edited': '',
    'var/app/data/seed': '',
  };
  const base = await loadImage(
    world,
    await makeImage(t, { config: { WorkingDir: '/var/app' }, files }),
    level,
  );
  const kept = async (script: string, extra?: Partial<Launch>) => {
    const { directory, stderr, exit } = await world.run(['sh', '-c', script], {
      ...base,
      ...extra,
    });
    assert.deepEqual([stderr, exit.reason], ['', undefined]);
    const work = join(directory, 'work');
    return readdirSync(work, { recursive: true, withFileTypes: true })
      .filter((entry) => !entry.isDirectory())
      .map(({ parentPath, name }) => relative(work, join(parentPath, name)))
      .toSorted();
  };
  const script = 'mkdir out /work/out; echo >out/model; echo >lib/edited; echo >data/new; rm code';
  const volumes = { '/var/app/data': `workdir-${level}` };
  assert.deepEqual(await kept(script, { volumes }), ['lib/edited', 'out/model']);
  assert.equal((await kept('for n in $(busybox seq 20); do echo >$n; done')).length, 20);
  const bait = await mkdtemp(join(tmpdir(), 'bait-'));
  t.after(() => rm(bait, { recursive: true }));
  await writeFile(join(bait, 'secret'), '');
  assert.deepEqual(await kept(`cd ..; rm -r app; busybox ln -s ${bait} app`), []);
  await assert.rejects(kept('true', { hasRelativeCheckpoint: true }), /add --workdir \/work/);
  return kept;
}

/** @param worldOf Returns the driver, or skips the test. */
export function defineContainerTests(
  isolationLevel: IsolationLevel,
  worldOf: (t: TestContext) => Promise<DriverWorld | undefined>,
): void {
  type Shell = (
    script: string,
    container?: ContainerOptions,
    extra?: Partial<Launch>,
  ) => Promise<string[]>;
  const withShell =
    (
      body: (
        shell: Shell,
        world: DriverWorld,
        base: Partial<Launch>,
        t: TestContext,
      ) => Promise<void>,
    ) =>
    async (t: TestContext) => {
      const world = await worldOf(t);
      if (!world) return;
      const base = await loadImage(world, await settingsImage(), isolationLevel);
      const shell: Shell = async (script, container, extra) => {
        const launch = { ...base, ...(container && { container }), ...extra };
        const { exit, stdout, stderr } = await world.run(['sh', '-c', script], launch);
        assert.equal(exit.exitCode, 0, `${exit.reason}: ${stdout}${stderr}`);
        return stdout.trim().split(/\r*\n/);
      };
      await body(shell, world, base, t);
    };

  test(
    'keeps the files that a batch task wrote in its working directory',
    withShell(async (_shell, world, _base, t) => {
      const kept = await assertKeepsWorkdirFiles(t, world, isolationLevel);
      assert.deepEqual(await kept('echo >model; echo >/etc/other', { workdir: '/' }), ['model']);
    }),
  );

  test(
    'runs as PID 1 on a disposable root with the owners of the image',
    withShell(async (shell) => {
      const script = `echo $$; id -u; stat -c '%u:%g %a' /home/web /home/web/key
      [ ! -e /config ] && mkdir /config && echo a >/etc/app.conf && chown 999:998 /config /home/web/key
      start-stop-daemon -S -c web -x /bin/id -n none -- -u; httpd -p 80 && echo listening`;
      const expected = ['1', '0', '33:34 2750', '33:34 600', '33', 'listening'];
      assert.deepEqual(await shell(script), expected);
      assert.deepEqual(await shell(script), expected);
    }),
  );

  test(
    'has variables with dots, and can drop its entrypoint',
    withShell(async (_, world, base) => {
      const launch = { ...base, env: { 'discovery.type': 'single-node' } };
      const { stdout } = await world.run(['env'], { ...launch, entrypoint: [] });
      assert.match(stdout, /^node\.name=a$/m);
      assert.match(stdout, /^discovery\.type=single-node$/m);
      const { exit } = await world.run(['A=b', 'true'], { ...base, entrypoint: [] });
      assert.equal(exit.reason?.includes('the image has no program A=b'), true, exit.reason);
      assert.equal(exit.neverRan, true);
    }),
  );

  test(
    'applies the user, groups, limits and network settings',
    withShell(async (shell) => {
      const script = `id -u; id -g; id -G | tr ' ' '\\n' | sort -n | xargs; cat /home/web/key; echo; hostname
      ulimit -Sn; ulimit -Hn; cat /proc/sys/net/core/somaxconn /proc/sys/kernel/msgmax
      grep -h -e 203.0.113 -e example -e ndots: /etc/resolv.conf /etc/hosts | tr '\\t' ' ' | sort
      grep -c 'node$' /etc/hosts; df -k /dev/shm | awk 'NR == 2 { print $2 }'`;
      const lines = await shell(script, {
        user: 'web',
        group_add: ['extra', '800'],
        hostname: 'app',
        ulimits: { nofile: { soft: 500, hard: 600 }, stack: { soft: 8 << 20, hard: -1 } },
        sysctls: { 'net.core.somaxconn': '777', 'kernel.msgmax': '4321' },
        dns: ['203.0.113.53'],
        dns_search: ['example.org'],
        dns_options: ['ndots:3'],
        extra_hosts: { nas: ['203.0.113.9'], node: ['host-gateway'] },
        shm_bytes: 8 << 20,
      });
      assert.deepEqual(lines, [
        ...['33', '34', '34 600 700 800', 'private', 'app', '500', '600', '777', '4321'],
        ...['203.0.113.9 nas', 'nameserver 203.0.113.53', 'options ndots:3', 'search example.org'],
        ...['1', '8192'],
      ]);
      assert.notDeepEqual(await shell('cat /proc/sys/net/core/somaxconn'), ['777']);
    }),
  );

  test(
    'can be read-only, with a tmpfs, an init, a terminal and no capabilities',
    withShell(async (shell) => {
      const script = `touch /etc/x 2>/dev/null || echo read-only; touch /state/x /cache/x && stat -c %a /cache
      cp /bin/busybox /cache/true 2>/dev/null || echo full; [ $$ != 1 ] && echo init; [ -t 1 ] && echo tty
      awk '/^(CapEff|CapBnd|NoNewPrivs)/ { print $2 }' /proc/self/status`;
      const lines = await shell(script, {
        read_only: true,
        tmpfs: { '/cache': { size_bytes: 4096, mode: 0o750 } },
        init: true,
        tty: true,
        cap_drop: ['ALL'],
        cap_add: ['CAP_CHOWN'],
        no_new_privileges: true,
      });
      const chown = '0000000000000001';
      assert.deepEqual(lines, ['read-only', '750', 'full', 'init', 'tty', chown, chown, '1']);
    }),
  );

  test(
    'can run setuid programs, and reads its own memory limit',
    withShell(async (_, world, base) => {
      const script = `awk '/^NoNewPrivs/ { print $2 }' /proc/self/status; cd /sys/fs/cgroup
      cat memory.max memory/memory.limit_in_bytes; ls -d */*/`;
      const memoryBytes = 256 << 20;
      const { stdout, stderr } = await world.run(['sh', '-c', script], { ...base, memoryBytes });
      assert.equal(stdout, `0\n${memoryBytes}\n`, stderr);
    }),
  );

  test(
    'is stopped with its stop signal, and can be entered',
    withShell(async (_, world, base) => {
      const script = 'trap "exit 3" USR2; touch /up; while :; do sleep 0.1; done';
      const container = { stop_signal: 'usr2' };
      const attempt = await world.launch(['sh', '-c', script], {
        ...base,
        container,
        secrets: { A: 'b' },
      });
      await attempt.started;
      const check = [
        'sh',
        '-c',
        'until [ -e /up ]; do sleep 0.1; done; [ "$A" = b ] && for name in cgroup ipc mnt net pid user uts; do [ $(readlink /proc/self/ns/$name) = $(readlink /proc/1/ns/$name) ] || exit; done',
      ];
      assert.equal(await world.driver.check(attempt.key, check, 60_000), null);
      await world.driver.signal(attempt.key, 'SIGTERM');
      assert.equal((await attempt.exited).exitCode, 3);
    }),
  );

  test(
    'has no power over the host unless it is privileged',
    withShell(async (shell, _world, _base, t) => {
      const directory = await mkdtemp(join(tmpdir(), 'muster-host-path-'));
      t.after(() => rm(directory, { recursive: true }));
      await writeFile(join(directory, 'private'), 'of root\n', { mode: 0o600 });
      const attempts = `ip link set lo mtu 1500 2>/dev/null && echo network
      mount -t tmpfs none /home 2>/dev/null && echo mount; [ -c /dev/kmsg ] && echo devices; echo end`;
      assert.deepEqual(await shell(attempts), ['end']);
      // Docker cannot start a privileged container on a machine that lacks a capability.
      const all = isolationLevel === 'sandbox' || hostCapabilities().includes('SYS_RESOURCE');
      const power = all
        ? { privileged: true }
        : {
            cap_add: ['NET_ADMIN', 'SYS_ADMIN'],
            security_opt: ['apparmor=unconfined'],
            devices: [{ host: '/dev/kmsg', container: '/dev/kmsg' }],
          };
      assert.deepEqual(await shell(attempts, power), ['network', 'mount', 'devices', 'end']);
      const script = `${attempts}; cat /host/private; touch /host/x 2>/dev/null || echo read-only
      head -c 3 /dev/sensor | wc -c; readlink /proc/self/ns/pid; readlink /proc/self/ns/ipc
      awk '/^(NoNewPrivs|Seccomp):/ { print $2 }' /proc/self/status`;
      const lines = await shell(script, {
        cap_add: ['NET_ADMIN'],
        devices: [{ host: '/dev/zero', container: '/dev/sensor' }],
        host_paths: [{ source: directory, target: '/host', read_only: true }],
        host_pid: true,
        host_ipc: true,
        security_opt: ['seccomp:unconfined'],
        no_new_privileges: false,
      });
      const namespaces = ['pid', 'ipc'].map((name) => readlinkSync(`/proc/self/ns/${name}`));
      assert.deepEqual(lines, [
        'network',
        'end',
        'of root',
        'read-only',
        '3',
        ...namespaces,
        '0',
        '0',
      ]);
    }),
  );

  test(
    'rejects settings that would change the host',
    withShell(async (_, world, base) => {
      for (const container of [
        { sysctls: { 'kernel.core_pattern': '|/bin/evil' } },
        { sysctls: { 'net./../kernel/core_pattern': 'x' } },
        { dns: ['1.1.1.1\nnameserver 6.6.6.6'] },
        { tmpfs: { '/a:suid,dev': {} } },
        { user: '--privileged' },
      ])
        await assert.rejects(world.run(['true'], { ...base, container }), {
          code: 'INVALID_ARGUMENT',
        });
    }),
  );

  test('runs PostgreSQL, Redis and nginx through entrypoints that drop root', async (t) => {
    const world = needsApplications(t) && (await worldOf(t));
    if (!world) return;
    const base = await loadImage(world, await applicationImage(t), isolationLevel);
    /** Starts a server, waits until the check passes, and stops the server. */
    const serve = async (program: string, check: string, extra: Partial<Launch> = {}) => {
      const attempt = await world.launch([program], { ...base, ...extra });
      await attempt.started;
      let problem: string | null = null;
      await until(`${program} responds`, async () => {
        problem = await world.driver.check(attempt.key, ['sh', '-c', check], 60_000);
        return problem === null || world.exitsOf(attempt.key) > 0;
      });
      await world.driver.signal(attempt.key, 'SIGTERM');
      const { exitCode } = await attempt.exited;
      assert.deepEqual([problem, exitCode], [null, 0], await attempt.stderr());
      return await attempt.stdout();
    };
    const database = { volumes: volumeAt('/var/lib/postgresql/data', 'database') };
    const sql = (text: string) => `psql -h 127.0.0.1 -U postgres -Atc '${text}'`;
    const cache = { volumes: volumeAt('/data', 'cache'), env: { PUID: '1234' } };
    const [log] = await Promise.all([
      serve('nginx', 'wget -qO- http://127.0.0.1/ | grep welcome'),
      serve('postgres', sql('create table kept as select 42'), database).then(() =>
        serve('postgres', `${sql('table kept')} | grep 42`, database),
      ),
      serve('redis', 'redis-cli set a kept | grep OK', cache).then(() =>
        serve(
          'redis',
          'redis-cli get a | grep kept && stat -c %u /data/dump.rdb | grep 1234',
          cache,
        ),
      ),
    ]);
    assert.match(log, /GET \/ HTTP/);
  });
}

export function volumeAt(target: string, name: string): NonNullable<Launch['volumes']> {
  return { [target]: name };
}
