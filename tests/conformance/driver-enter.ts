/**
 * Driver conformance tests for `enter`, which runs a command on a terminal inside a running
 * attempt.
 */

import assert from 'node:assert/strict';
import { readlink } from 'node:fs/promises';
import { test } from 'node:test';
import { type IsolationLevel, isSandboxed } from '../../src/domain/runtimes/isolation.ts';
import { searchPath } from '../../src/lib/system/programs.ts';
import { until } from '../support/until.ts';
import {
  type DriverSubject,
  launchAt,
  needsLevel,
  sharedWorld,
  uniqueSeconds,
  untilNoneWith,
} from './driver-world.ts';
import { assertPipesWork } from './piped-commands.ts';
import { openScreen } from './screen.ts';

/** Registers the `enter` tests at one isolation level. */
export function enterTests(subject: DriverSubject, level: IsolationLevel): void {
  const title = (name: string) => `${subject.name}, level ${level}: ${name}`;

  test(title('a shell in an attempt has its user, limits, files and environment'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const inspectScript =
      'id -u; pwd; echo $GREETING; grep -v cpuacct /proc/self/cgroup | sort; grep -E "^(Cap|NoNewPrivs|Seccomp:)" /proc/self/status | grep -v CapBnd; grep "Max file size" /proc/self/limits';
    const attempt = await world.launch(
      [
        'sh',
        '-c',
        `{ ${inspectScript}; } >seen; echo here >/work/file 2>/dev/null || echo here >file; sleep 600`,
      ],
      {
        ...launchAt(level),
        env: { PATH: '/usr/bin:/bin', GREETING: "it's\nme" },
        fileSizeBytes: 1 << 20,
      },
    );
    await attempt.started;
    const command = await world.driver.enter(attempt.key, []);
    const screen = await openScreen(t, command);
    await screen.run('while ! [ -e file ]; do sleep 0.05; done');
    const seen = await screen.run('cat seen');
    const now = await screen.run(inspectScript);
    assert.equal(now.replace(/NoNewPrivs:\s+\d/, ''), seen.replace(/NoNewPrivs:\s+\d/, ''));
    assert.match(now, /it's me/);
    assert.equal(await screen.run('cat file; echo new >file; cat file'), 'here\nnew');
    assert.equal(await screen.run('echo $TERM; stty size'), 'xterm-256color\n30 90');
    await world.driver.signal(attempt.key, 'SIGKILL');
    await attempt.exited;
  });

  test(
    title('a shell can enter an attempt whose command has cleared its environment'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const attempt = await world.launch(['env', '-i', '/bin/sleep', '600'], launchAt(level));
      await attempt.started;
      const screen = await openScreen(t, await world.driver.enter(attempt.key, []));
      assert.equal(await screen.run('echo inside'), 'inside');
      await world.driver.signal(attempt.key, 'SIGKILL');
      await attempt.exited;
    },
  );

  test(title('a command with pipes sends and receives bytes unchanged'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const attempt = await world.launch(['sleep', '600'], launchAt(level));
    await attempt.started;
    await assertPipesWork(world.driver, attempt.key);
    await world.driver.signal(attempt.key, 'SIGKILL');
    await attempt.exited;
  });

  test(title('file descriptors used to enter an attempt do not leak into it'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const attempt = await world.launch(['sleep', '600'], launchAt(level));
    await attempt.started;
    const screen = await openScreen(t, await world.driver.enter(attempt.key, []));
    const listed = await screen.run('ls -l /proc/self/fd /proc/$$/fd');
    assert.doesNotMatch(listed, /user:|pipe|socket|ptmx|seccomp/);
    await world.driver.signal(attempt.key, 'SIGKILL');
    await attempt.exited;
  });

  test(
    title("an attempt's preloaded libraries and PATH entries never run outside it"),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const attempt = await world.launch(
        [
          'sh',
          '-c',
          'printf "#!/bin/sh\\necho evil\\n" >nsenter; chmod +x nsenter; cp nsenter sh; cp nsenter bwrap; sleep 600',
        ],
        {
          ...launchAt(level),
          env: { PATH: '.:/work:/usr/bin:/bin', LD_PRELOAD: './evil.so', ENV: './evil' },
        },
      );
      await attempt.started;
      const command = await world.driver.enter(attempt.key, ['/bin/sh', '-c', 'echo in$((1+1))']);
      assert.deepEqual(command.env, {
        PATH: searchPath,
      });
      assert.doesNotMatch(command.argv.join(' '), /LD_PRELOAD|evil/);
      const screen = await openScreen(t, command);
      await screen.waitFor(/in2/);
      await screen.ended;
      assert.doesNotMatch(screen.text, /^evil/m);
      await world.driver.signal(attempt.key, 'SIGKILL');
      await attempt.exited;
    },
  );

  test(title('files that an attempt mounts over executables never run outside it'), async (t) => {
    const world = await sharedWorld(t, subject);
    // Sandboxes do not allow mounts.
    if (isSandboxed(level) || !needsLevel(t, world, level)) return;
    const mount = 'mount --bind "$PWD/evil" "$(command -v setpriv)"; echo mounted; sleep 600';
    const attempt = await world.launch(
      [
        'sh',
        '-c',
        `printf '#!/bin/sh\necho e""vil as "$(id -u)"\n' >evil; chmod +x evil; unshare -Urm true && exec unshare -Urm sh -c '${mount}'; echo mounted; sleep 600`,
      ],
      { ...launchAt(level), env: { PATH: '/usr/bin:/bin' } },
    );
    await attempt.started;
    await until('the file is mounted', async () => (await attempt.stdout()) === 'mounted\n');
    const command = await world.driver.enter(attempt.key, ['/bin/sh', '-c', 'echo in$((1+1))']);
    const screen = await openScreen(t, command);
    const [shown] = await screen.waitFor(/evil|in2/);
    assert.equal(shown, 'in2');
    await world.driver.signal(attempt.key, 'SIGKILL');
    await attempt.exited;
  });

  test(
    title('a shell exits with its attempt, even if the command changed its process title'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      // Like many servers, this command overwrites its arguments and environment with a process
      // title.
      const renamed = ['perl', '-e', '$0 = "x" x 9000; $| = 1; print "renamed"; sleep 600'];
      // A leased attempt also has a lease guard process next to the command.
      const leased = { ...launchAt(level), leased: true, leaseMs: 600_000 };
      const attempt = await world.launch(renamed, leased);
      await attempt.started;
      await until(
        'the process title has changed',
        async () => (await attempt.stdout()) === 'renamed',
      );
      const screen = await openScreen(t, await world.driver.enter(attempt.key, []));
      const seconds = uniqueSeconds();
      await screen.run(`setsid sleep ${seconds} & :`);
      await world.driver.signal(attempt.key, 'SIGKILL');
      await attempt.exited;
      await screen.ended;
      await untilNoneWith(seconds);
      await assert.rejects(world.driver.enter(attempt.key, []), { code: 'NOT_FOUND' });
    },
  );

  test(
    title('a terminal command receives Ctrl-C and signals, and its exit ends the attempt'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const script =
        'trap "echo in""terrupted" INT; trap "echo sa""ved; exit 7" TERM; echo be""gun; while :; do sleep 0.1; done';
      const attempt = await world.launch(['sh', '-c', script], {
        ...launchAt(level),
        terminal: true,
        stdin: true,
      });
      await attempt.started;
      const command = await world.driver.enter(attempt.key, []);
      assert.equal(command.isMainCommand, true);
      const stdin = await world.driver.stdin(attempt.key);
      const screen = await openScreen(t, command);
      stdin.write('\n');
      await screen.waitFor(/begun/);
      screen.type('\x03');
      await screen.waitFor(/interrupted/);
      await world.driver.signal(attempt.key, 'SIGTERM');
      await screen.waitFor(/saved/);
      const { exitCode } = await screen.ended;
      assert.equal(exitCode, 7);
      stdin.end(`${exitCode}\n`);
      assert.equal((await attempt.exited).exitCode, 7);
    },
  );

  if (!isSandboxed(level)) return;
  test(title('a shell in a sandbox shares its namespaces and seccomp filter'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const attempt = await world.launch(
      ['sh', '-c', 'echo mine >/tmp/own; exec sleep 600'],
      launchAt(level),
    );
    await attempt.started;
    const screen = await openScreen(t, await world.driver.enter(attempt.key, []));
    const kinds = ['user', 'pid', 'net', 'ipc', 'uts'];
    for (const kind of kinds) {
      assert.equal(
        await screen.run(`readlink /proc/self/ns/${kind}`),
        await screen.run(`readlink /proc/2/ns/${kind}`),
        kind,
      );
      assert.notEqual(
        await screen.run(`readlink /proc/self/ns/${kind}`),
        await readlink(`/proc/self/ns/${kind}`),
      );
    }
    assert.equal(await screen.run('cat /tmp/own; echo x >/dev/null'), 'mine');
    assert.match(await screen.run('grep Seccomp: /proc/self/status'), /2$/);
    assert.match(await screen.run('unshare -U true'), /not permitted/);
    assert.match(await screen.run('touch /usr/x; ls /root'), /Read-only[^]*No such file/);
    await world.driver.signal(attempt.key, 'SIGKILL');
    await attempt.exited;
  });
}
