/** Tests cp, forward, SSH with OpenSSH's clients, merged logs, and the verbs that accept any name. */
import assert from 'node:assert/strict';
import { chown, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import type { ServiceView } from '../../../src/apps/services/api.ts';
import { shellWords } from '../../../src/lib/command-text.ts';
import { missingPackages } from '../../setup/system-packages.js';
import { makeImage } from '../../support/images.ts';
import { musterCommand } from '../../support/muster-program.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { untilOnline, useTestBed } from '../support/test-bed.ts';

const missing = missingPackages([
  'busybox',
  'libnss-wrapper',
  'openssh-client',
  'openssh-sftp-server',
  'rsync',
]);
const skip =
  (missing.length > 0 && `not installed: ${missing.join(', ')}`) || runtimeSkipReason('dockerd');
const nobody = 65_534;

describe('debugging', { skip }, () => {
  let node: MusterNode;
  let env: Record<string, string>;
  let image: string;
  const cleanups: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleanups.map((clean) => clean())));

  useTestBed(async (bed) => {
    node = await bed.node('engine');
    const docker = (await runtimes['dockerd']?.(node.machine)) ?? {};
    await node.up({ env: docker });
    const invite = async () => (await (await node.client()).request('POST /join/codes', {})).code;
    const rootless = await bed.node('rootless');
    const main = await bed.node('main');
    await mkdir(rootless.home);
    await chown(rootless.home, nobody, nobody);
    await rootless.up({ join: await invite(), uid: nobody });
    await main.up({ join: await invite() });
    await until(
      'all nodes are online',
      async () => (await node.nodes()).filter(({ state }) => state === 'online').length === 3,
    );
    image = await makeImage(
      { after: (clean) => cleanups.push(clean) },
      {
        hostPrograms: ['/usr/bin/rsync'],
        links: { 'bin/rsync': '/usr/bin/rsync' },
      },
    );
    const HOME = join(node.machine.directory, 'user');
    await mkdir(HOME);
    env = { ...docker, HOME, MUSTER_HOME: node.home, GIT_SSH_COMMAND: `env ssh -F ${HOME}/config` };
    await writeFile(join(HOME, 'config'), `BatchMode yes${await sh('muster ssh config')}`);
  });

  /** Runs a user's script in a new directory, and returns its output. */
  async function sh(script: string): Promise<string> {
    const prelude = `muster() { ${shellWords(musterCommand)} "$@"; }
      ssh() { $GIT_SSH_COMMAND "$@"; }; cd "$(mktemp -dp ~)"; trap 'echo "failed: $BASH_COMMAND" >&2' ERR`;
    const { exitCode, stdout, stderr } = await node.machine.execute(
      'bash',
      ['-ec', `${prelude}\n${script}`],
      { env },
    );
    assert.equal(exitCode, 0, `${stdout}${stderr}`);
    return stdout;
  }

  const stateOf = async (name: string) =>
    (await node.json<ServiceView>('show', `service/${name}`)).state;
  const tree = `mkdir -p tree/sub tree/empty; echo a >'tree/sub/a b'; chmod 751 'tree/sub/a b'
    head -c 3M /dev/urandom >tree/big; ln tree/big tree/hard; ln -s /etc/passwd tree/link
    touch -d 2020-01-02 tree/big`;

  const places = {
    sandbox: () => ['--on', 'main'],
    process: () => ['--on', 'main', '--isolation', 'limits'],
    rootless: () => ['--on', 'rootless'],
    runc: () => ['--on', 'main', '--image', image],
    docker: () => ['--on', 'engine', '--image', image],
  };
  for (const [name, flags] of Object.entries(places)) {
    test(`${name}: ssh, scp, rsync, cp and forward reach a task that has prepared nothing`, async () => {
      const id = await node.submit(
        [...flags(), '--name', name, '--cpus', '0.5', '--env', 'COLOUR=red'],
        'sleep',
        '600',
      );
      await node.untilTask(id, 'runs', ({ state }) => state === 'running');
      const host = `${name}.muster`;
      assert.equal(
        await sh(`ssh ${host} 'echo $COLOUR; echo e >&2; exit 7' 2>err || echo $?; cat err`),
        'red\n7\ne\n',
      );
      await sh(`${tree}; scp -F ~/config tree/big ${host}:; rsync -e "$GIT_SSH_COMMAND" ${host}:big .; cmp big tree/big
        muster cp tree ${name}:; muster cp ${name}:tree back
        test -z "$(rsync -nrlpHci --delete tree/ back)"; test ! back/big -nt tree/big`);
      const user = flags().includes('--image') ? ['-u', '500:7'] : [];
      const report = ['sh', '-c', 'echo $PWD $COLOUR $A $(id -u):$(id -g)'];
      assert.match(
        await sh(
          `muster exec ${shellWords([...user, '-w', '/dev', '-e', 'A=$b c', name, ...report])}`,
        ),
        user.length > 0 ? /^\/dev red \$b c 500:7\n$/ : /^\/dev red \$b c /,
      );
      // The server must survive the terminal in which it was started.
      assert.match(
        await sh(`ssh -tt ${host} 'tty; trap "" HUP; busybox httpd -p 127.0.0.1:6006'`),
        /\/dev\/pts/,
      );
      await sh(
        `ssh ${host} cat big >big; printf 'GET /big HTTP/1.0\r\n\r\n' | ssh -W localhost:6006 ${host} | tail -c 3M | cmp big`,
      );
      const forward = node.start(['forward', name, '7007:6006'], { isLongRunning: true });
      await until('the port is open', () => forward.stdout !== '');
      assert.equal(await sh('curl -fsS http://127.0.0.1:7007/tree/sub/a%20b'), 'a\n');
      forward.signal('SIGINT');
      await forward.ended;
      // The node's API listens on this port of the host.
      assert.match(await sh(`! ssh -W localhost:7443 ${host} 2>&1`), /open failed/);
      await node.expect('stop', name);
    });
  }

  test('git and a SOCKS proxy work, and a connection wakes a service and keeps it awake', async () => {
    await node.expect('deploy', 'dev', '--on', 'main', '--idle', '5s', '--', 'sleep', '600');
    await until('the service sleeps', async () => (await stateOf('dev')) === 'sleeping');
    await sh(`ssh -D 7180 dev.muster 'git init -q --bare r; busybox httpd -p 127.0.0.1:8123; sleep 8; until [ -e done ]; do sleep 1; done' &
      curl -fsS --noproxy '' --retry 40 --retry-delay 1 --retry-all-errors --socks5 127.0.0.1:7180 http://127.0.0.1:8123/r/HEAD
      git init -q; git -c user.name=t -c user.email=t@example.org commit -qm t --allow-empty
      git push dev.muster:r HEAD; muster ssh dev 'touch done'; wait $!`);
    await node.expect('services', 'update', 'dev', '--no-idle');
  });

  test('the agent is forwarded only on request', async () => {
    await sh(`eval "$(ssh-agent)"; trap 'ssh-agent -k' EXIT; ssh-keygen -qt ed25519 -N '' -f key; ssh-add key
      test "$(muster ssh -A dev ssh-add -l)" = "$(ssh-add -l)"; ! ssh dev.muster ssh-add -l`);
  });

  test('an aborted download closes its connection in the task', async () => {
    await sh(`muster exec dev -- truncate -s 1G endless; muster forward dev 8123 >out &
      until [ -s out ]; do sleep 0.1; done; curl -s http://127.0.0.1:8123/endless | head -c 1M >/dev/null
      muster exec dev -- sh -c 'while ls -l /proc/*/fd | grep -q endless; do sleep 0.2; done; rm endless'
      pkill -P $!`);
  });

  test('a command never takes the death of ssh for the end of its input', async () => {
    await sh(`mkfifo in; exec 3<>in; echo part >&3
      $GIT_SSH_COMMAND dev.muster 'echo $$ >pid; cat >got; touch complete' <in &
      muster exec dev -- sh -c 'until [ -s got ]; do sleep 0.1; done'; kill -9 $!
      muster exec dev -- sh -c 'while kill -0 $(cat pid); do sleep 0.1; done; test ! -e complete'`);
  });

  test('another user cannot connect, and removing a key ends its connections', async () => {
    const client = await node.client();
    const as = async (name: string, role: 'submitter' | 'admin') => {
      const { key } = await client.request('POST /keys', { name, role });
      return `export MUSTER_SERVER=https://127.0.0.1:7443 MUSTER_API_KEY=${key}`;
    };
    const output = await sh(`${await as('eve', 'submitter')}
      ssh dev.muster echo entered 2>&1 || echo $?; ssh -W localhost:8123 dev.muster 2>&1 || echo $?`);
    assert.match(output, /^muster: .*\n255\n.*open failed.*255\n$/s);
    await sh(`(${await as('ann', 'admin')}; ssh dev.muster 'echo in; sleep 600' >out) &
      until [ -s out ]; do sleep 0.1; done; muster keys remove ann --yes; ! wait $!`);
  });

  test('cp resolves paths as docker cp does', async () => {
    const id = await node.submit([...places.docker(), '--name', 'box'], 'sleep', '600');
    await node.untilTask(id, 'runs', ({ state }) => state === 'running');
    const outcome = (tool: string, box: string) =>
      sh(`${tree}; box=${box}; at=$box:/tmp/${tool}; ${tool} exec $box mkdir -p /tmp/${tool}/dir; mkdir dir
        try() { ${tool} cp "$@" 2>/dev/null >&2 && echo ok || echo failed; }
        try tree $at/new; try tree $at/dir; try tree/sub/. $at/dir; try tree/big $at/file; try tree/big $at/dir
        try 'tree/sub/a b' $at/file; try tree/big $at/none/; try tree $at/file; try tree $at/none/x
        try $at/new new; try $at/new/ dir; try $at/new/sub/. dir; try $at/file file; try $at/file dir
        try $at/file none/; try $at/new file; try $at/none x; try $at all
        find . -type f -printf '%p %m %s\n' -o -printf '%p %y %m\n' | sort`);
    assert.equal(await outcome('muster', 'box'), await outcome('docker', '$(docker ps -lq)'));
    await node.expect('stop', 'box');
  });

  test('cp reads the declared and the undeclared files of a failed task', async () => {
    const script = 'mkdir out; echo 1 >out/a.csv; echo 2 >out/core; exit 1';
    await node.submit(
      ['--on', 'main', '--name', 'train', '--output', 'out/*.csv'],
      'sh',
      '-c',
      script,
    );
    assert.equal((await node.muster(['wait', 'train'])).exitCode, 1);
    assert.equal(
      await sh(
        'muster cp train:/work/out got; muster cp train:out/core .; muster cp train:. all; cat got/* core all/out/*',
      ),
      '1\n2\n2\n1\n2\n',
    );
  });

  for (const name of ['runc', 'docker'] as const)
    test(`${name}: a crash loop shows in why and logs, and a debug shell repairs it`, async () => {
      const web = `web-${name}`;
      const script =
        '[ -e /data/fixed ] || { echo starting; echo broken >&2; exit 3; }; echo serving; exec sleep 600';
      await node.expect(
        'deploy',
        web,
        '-d',
        ...places[name](),
        '--grace',
        '1s',
        '--volume',
        `${web}:/data`,
        '--entrypoint',
        'sh',
        '--',
        '-c',
        script,
      );
      await until('why names the crash', async () =>
        /attempt \d.*exit code 3/.test(await node.expect('why', web)),
      );
      const follower = node.start(['logs', web, '--follow'], { isLongRunning: true });
      await sh(`echo touch /data/fixed | muster exec --debug ${web}`);
      await until('the service has recovered', () => follower.stdout.includes('serving'));
      await node.expect('restart', web);
      await until('the new replica is followed', () =>
        follower.stdout.endsWith('serving\nserving\n'),
      );
      follower.signal('SIGINT');
      assert.equal(follower.stdout, await node.expect('logs', web));
      const log = await sh(`muster logs ${web} --since 1h 2>&1`);
      // The two streams are read separately, so their order is undefined, as in Docker.
      assert.match(
        log,
        /^\S+Z (starting\n\S+Z broken|broken\n\S+Z starting)\n\S+Z muster: attempt 1 .*exit code 3.*serving\n.*serving\n$/s,
      );
      assert.equal(await node.expect('logs', web, '-n', '2'), 'serving\nserving\n');
    });

  for (const name of ['runc', 'docker'] as const)
    test(`${name}: cp works without the image’s programs, and for a stopped service`, async () => {
      const web = `web-${name}`;
      const output = await sh(`muster exec ${web} rm /bin/sh /bin/tar
        echo old >db; muster cp db ${web}:/data; muster cp ${web}:/data live
        muster stop -q ${web} >&2; echo new >db; muster cp db ${web}:/data/db; muster cp ${web}:/data/db saved
        muster cp db ${web}:/etc || cat live/db saved`);
      assert.equal(output, 'old\nnew\n');
    });

  test('a hangup during cp ends the stand-in of a stopped service', async () => {
    await sh(`mkfifo in; exec 3<>in; env --default-signal=HUP ${shellWords(musterCommand)} cp in web-runc:/data/x &
      active() { muster tasks list --state running --format json | grep web-runc-run; }
      until active; do sleep 0.1; done; kill -HUP $!; wait $! || while active; do sleep 0.1; done`);
  });

  for (const name of ['runc', 'docker'] as const)
    test(`${name}: cp reaches files that the container’s user cannot`, async () => {
      const id = await node.submit([...places[name](), '--user', '500'], 'sleep', '600');
      await node.untilTask(id, 'runs', ({ state }) => state === 'running');
      const output =
        await sh(`mkdir -m 700 d; echo a >d/f; muster cp d/f ${id}:/work; muster cp d/f ${id}:/etc
        muster cp d ${id}:/etc; muster cp ${id}:/etc/d back; cat back/f
        muster exec ${id} -- busybox stat -c %u /work/f /etc/f /etc/d`);
      assert.equal(output, 'a\n500\n0\n0\n');
      await node.expect('tasks', 'cancel', id, '--signal', 'SIGKILL');
    });

  test('lines keep their times while a task runs and after it has ended', async () => {
    const id = await node.submit(
      ['--on', 'main'],
      'sh',
      '-c',
      'echo old; sleep 4; echo new; sleep 600',
    );
    await until('both lines exist', async () => (await node.expect('logs', id)).includes('new'));
    const client = await node.client();
    for (const phase of ['running', 'ended']) {
      const [time = ''] = (await node.expect('logs', id, '--timestamps')).split(' ');
      const events = await Array.fromAsync(
        client.followLog(id, { follow: false, since: new Date(Date.parse(time) + 1) }),
      );
      assert.deepEqual(
        events.flatMap((event) => (event.type === 'log' ? String(event.bytes) : [])),
        ['new\n'],
        phase,
      );
      await node.muster(['stop', id]);
      await node.muster(['wait', id]);
    }
  });

  test('an ambiguous name changes nothing, and stop keeps a service stopped', async () => {
    const id = await node.submit(['--name', 'dev'], 'sleep', '600');
    assert.match(
      (await node.muster(['stop', 'dev'])).stderr,
      /ambiguous.*service\/dev and task\/dev/s,
    );
    assert.match((await node.muster(['rm', '-f', 'dev'])).stderr, /ambiguous/);
    await node.expect('scale', 'service/dev=1');
    await node.expect('wait', 'service/dev');
    await node.expect('stop', 'task/dev');
    await node.untilTask(id, 'is cancelled', ({ state }) => state === 'cancelled');
    const again = (await node.expect('start', id)).trim();
    assert.match((await node.muster(['rm', again])).stderr, /first run: muster stop/);
    await node.expect('rm', '-f', again);
    assert.notEqual((await node.muster(['show', again])).exitCode, 0);
    await node.expect('stop', 'dev');
    assert.equal(await stateOf('dev'), 'stopped');
    assert.equal((await node.muster(['wait', 'service/dev'])).exitCode, 1);
  });

  test('MCP runs a command in a task', async () => {
    const id = await node.submit([], 'sleep', '600');
    await node.untilTask(id, 'runs', ({ state }) => state === 'running');
    const params = {
      name: 'exec_command',
      arguments: { name: id, command: ['sh', '-c', 'cat; echo inside; exit 3'] },
    };
    const result = await (await node.client()).mcp.request('tools/call', params, {
      access: 'write',
      signal: new AbortController().signal,
    });
    assert.match(JSON.stringify(result), /exit_code\\":3.*inside/);
    await node.expect('stop', id);
  });

  test('an extended timeout survives a restart of the daemon, and applies to the next attempt', async () => {
    // The first attempt fails on purpose. Each attempt outlasts the original timeout.
    const script =
      'sleep 7; test $MUSTER_ATTEMPT_NUMBER = 2 && exit; until test -e end; do sleep 0.2; done; false';
    const id = await node.submit(
      ['--on', 'engine', '--timeout', '6s', '--retries', '1'],
      'sh',
      '-c',
      script,
    );
    const client = await node.client();
    await until(
      'the task runs',
      async () => (await client.request('GET /tasks/:id', { id })).state === 'running',
    );
    await client.request('POST /tasks/:id/timeout', { id, timeout_ms: 600_000 });
    assert.match(
      (await node.muster(['tasks', 'update', id, '--timeout', '1m'])).stderr,
      /already 10m/,
    );
    await sh('muster system restart');
    await until(
      'the task is reachable',
      async () =>
        (await node.muster(['exec', id, 'sh', '-c', '(sleep 1; touch end) >&- 2>&- &']))
          .exitCode === 0,
    );
    const { attempts = [] } = await (await node.client()).waitTask(id);
    assert.deepEqual(
      attempts.map(({ state }) => state),
      ['failed', 'completed'],
    );
    await untilOnline(node, 3);
  });

  test('a retry of a task or a job array can have other resources', async () => {
    await sh(`id=$(muster run --detach --timeout 100ms -- sleep 1); array=$(muster run --detach --array 1-2 --timeout 100ms -- sleep 1)
      for name in $id $array; do
        if muster wait $name || muster retry $name --memory 900t; then exit 1; fi
        muster wait $(muster retry $name --timeout 5m --memory 100m)
      done`);
  });

  for (const on of ['main', 'engine', 'rootless']) {
    test(`${on}: prune frees unused images and caches, and keeps data and a stopped service's image`, async (t) => {
      const unused = await makeImage(t, { files: { unused: '' } });
      const fill = (path: string) => `head -c 3000000 /dev/urandom >${path}/file`;
      await sh(`muster deploy kept-${on} --on ${on} --image ${image} --grace 1s -- sleep 600; muster stop kept-${on}
        muster run --on ${on} --image ${unused} -- true
        muster run --on ${on} --volume data-${on}:/data --cache pip -- sh -c '${fill('/data')}; ${fill('$XDG_CACHE_HOME/pip')}'`);
      const large = async () => {
        const items = await node.json<{ kind: string; bytes: number }[]>('df', '-v', '--on', on);
        return items
          .flatMap(({ kind, bytes }) =>
            bytes > 500_000 && /^(image|volume|cache)$/.test(kind) ? kind : [],
          )
          .toSorted();
      };
      assert.deepEqual(await large(), ['cache', 'image', 'image', 'volume']);
      assert.equal((await node.muster(['prune'])).exitCode, 2, 'needs a confirmation');
      assert.match(
        await sh(`muster prune --yes --on ${on} 2>&1`),
        new RegExp(`Unused volumes: .*data-${on}`),
      );
      assert.deepEqual(await large(), ['image', 'volume']);
    });
  }

  test('prune keeps the image for a rollback, also after a restart', async (t) => {
    const earlier = await makeImage(t, { files: { earlier: '' } });
    await sh(`for image in ${earlier} ${image}; do muster deploy back --on main --image $image --grace 1s -- sleep 600; done
      muster services restart back; muster stop back; muster prune --yes --on main`);
    const items = await node.json<{ kind: string; bytes: number }[]>('df', '-v', '--on', 'main');
    assert.equal(items.filter(({ kind, bytes }) => kind === 'image' && bytes > 500_000).length, 2);
  });

  test('the verbs accept a project', async () => {
    const service = {
      image: 'tool',
      command: ['sh', '-c', 'hostname; exec sleep 600'],
      stop_grace_period: '1s',
    };
    await sh(`docker tag "$(docker images -q | head -n 1)" tool
      echo '${JSON.stringify({ name: 'shop', services: { app: service, db: service } })}' >compose.yaml
      muster up -d --build --on engine --yes; muster wait shop; muster exec db true; cp compose.yaml ~`);
    assert.match(await node.expect('ps', 'shop'), /shop-app.*shop-db/s);
    assert.match(await node.expect('why', 'shop'), /shop-db is running/);
    await until('the log has a line', async () =>
      (await node.expect('logs', 'shop')).includes('db  | '),
    );
    assert.match(
      (await node.muster(['exec', 'shop', 'true'])).stderr,
      /name one of them: shop-app, shop-db/,
    );
    assert.match(await sh('cd; muster ps; muster logs; muster down'), /shop-app.*db {2}\| /s);
    assert.equal(await stateOf('shop-db'), 'stopped');
    assert.match(
      await sh('cd; muster rm -v 2>&1 || muster down -v 2>&1 || muster rm'),
      /also deletes the named volumes.*deployed from another directory/s,
    );
    assert.notEqual((await node.muster(['show', 'project/shop'])).exitCode, 0);
  });
});
