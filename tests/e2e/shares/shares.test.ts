/** End-to-end tests of writable shared directories, and of failover on a shared file system. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { chown, mkdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { ServiceView } from '../../../src/apps/services/api.ts';
import { findProgram } from '../../../src/lib/system/programs.ts';
import { makeImage } from '../../support/images.ts';
import { markerIds, markerScript, readMarkers, writeMarkers } from '../../support/share-markers.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const owner = 12_345;

describe('shared directories', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let first: MusterNode;
  let second: MusterNode;
  let photos: string;

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller, first, second] = await bed.cluster(['controller', 'first', 'second']);
    photos = await privateDirectory('photos');
  });

  async function privateDirectory(name: string): Promise<string> {
    const path = join(bed.directory, name);
    await mkdir(path, 0o755);
    await chown(path, owner, owner);
    return path;
  }
  const run = (mount: string, script: string) =>
    controller.muster(['run', '--mount', mount, '--', 'sh', '-ec', script]);
  const untilRuns = (mount: string, script: string) =>
    until('the share is known', async () => (await run(mount, script)).exitCode === 0);

  test('a task writes only to a directory that is shared with --write, as its owner', async () => {
    await first.expect('share', photos);
    const refused = await run(`${photos}:/photos:rw`, 'true');
    assert.ok(refused.stderr.includes(`muster shares create ${photos} --write`), refused.stderr);
    assert.match(
      (await first.muster(['share', photos, '--write'])).stderr,
      /^shared .* with write access$/m,
    );
    await untilRuns(`${photos}:/photos:rw`, 'echo 1 >/photos/a; ! chmod u+s /photos/a');
    const { uid, gid, mode } = await stat(join(photos, 'a'));
    assert.deepEqual([uid, gid, mode & 0o7777], [owner, owner, 0o644]);
    const { stdout, stderr } = await run(`${photos}/a:/file:ro`, 'cat /file; echo 2 >/file');
    assert.equal(stdout, '1\n');
    assert.match(stderr, /Read-only file system/);
    const unknown = await run(`${photos}:/photos:rw,z`, 'true');
    assert.deepEqual(
      [unknown.exitCode, /unknown mount option "z"/.test(unknown.stderr)],
      [2, true],
    );
  });

  test('a descriptor that a running task has kept is useless after its share is removed', async () => {
    const drafts = await privateDirectory('drafts');
    const meeting = await privateDirectory('meeting');
    for (const path of [drafts, meeting]) await first.expect('share', path, '--write');
    await untilRuns(`${meeting}:/m:rw`, 'true');
    const python = (code: string) => [
      'python3',
      '-c',
      `import os, socket as s\nc = s.socket(s.AF_UNIX)\n${code}`,
    ];
    const flags = ['--cpus=0.1', `--mount=${meeting}:/m:rw`];
    const keeper = await controller.submit(
      flags,
      ...python(`c.bind('/m/s'); c.listen()
fds = s.recv_fds(c.accept()[0], 1, 1)[1]
while True: s.send_fds(c.accept()[0], [b'x'], fds)`),
    );
    await until('the keeper listens', () => stat(join(meeting, 's')).catch(() => false));
    const send = python("c.connect('/m/s'); s.send_fds(c, [b'x'], [os.open('/d', os.O_RDONLY)])");
    await controller.expect('run', ...flags, `--mount=${drafts}:/d:rw`, '--', ...send);
    const write = (name: string) =>
      controller.muster([
        'run',
        ...flags,
        '--',
        ...python(`c.connect('/m/s'); os.mkdir('${name}', dir_fd=s.recv_fds(c, 1, 1)[1][0])`),
      ]);
    assert.equal((await write('before')).exitCode, 0);
    await first.expect('shares', 'remove', drafts);
    assert.match((await write('after')).stderr, /Errno.*'after'/);
    await controller.expect('tasks', 'cancel', keeper);
    await first.expect('shares', 'remove', meeting);
  });

  test('sharing a directory again warns of the name that it loses', async () => {
    const music = await privateDirectory('music');
    await first.expect('share', music, '--as', 'music');
    assert.match((await first.muster(['share', music])).stderr, /no longer has --as music/);
  });

  test('a service stays on the node whose directory it has written to', async () => {
    const deploy = (text: string) => {
      const script = `echo ${text} $MUSTER_NODE >>/p/log; exec sleep 1000`;
      return controller.expect(
        'deploy',
        'album',
        '--mount',
        `${photos}:/p:rw`,
        '--',
        'sh',
        '-c',
        script,
      );
    };
    await deploy('one');
    await second.expect('share', photos, '--write');
    await deploy('two');
    const [task] = await (await controller.client()).all('GET /tasks', { state: 'running' });
    assert.ok((await controller.task(task?.id ?? '')).spec?.requirements?.node);
    assert.equal(await readFile(join(photos, 'log'), 'utf8'), 'one first\ntwo first\n');
    await controller.expect('services', 'remove', 'album', '--yes');
  });

  test('two services use one volume at the same time', async () => {
    const deploy = (name: string, other: string) => {
      const script = `umask 077; echo ${name} >/v/${name}; until cat /v/${other}; do sleep 0.1; done; touch /v/${name}.done; exec sleep 1000`;
      return controller.expect('deploy', name, '--volume', 'both:/v', '--', 'sh', '-c', script);
    };
    await deploy('a', 'b');
    await deploy('b', 'a');
    const check = ['run', '--volume', 'both:/v:ro', '--', 'cat', '/v/a.done', '/v/b.done'];
    await until(
      'each has read the other',
      async () => (await controller.muster(check)).exitCode === 0,
    );
    for (const name of ['a', 'b']) await controller.expect('services', 'remove', name, '--yes');
  });

  test('removing a user removes the shares of that home, also from a node that was offline', async () => {
    const client = await controller.client();
    const path = await privateDirectory('home');
    await controller.expect('users', 'invite', 'dora');
    for (const node of [first, second]) {
      // The name that `muster slurm install --share-home` chooses.
      const name = `home-dora-${hash('sha256', `${node.localNode()?.node_id}${path}`).slice(0, 12)}`;
      const flags = [`--node=${node.name}`, `--as=${name}`, '--serve', '--write', '--user=dora'];
      await controller.expect('shares', 'create', path, ...flags);
      await controller.expect('shares', 'grant', name, 'user:dora', '--write');
    }
    await second.kill();
    await controller.expect('users', 'remove', 'dora');
    assert.doesNotMatch(await first.expect('shares', 'list'), /home-dora/);
    await second.up();
    await until('no node shares the home', async () =>
      (await client.request('GET /shares')).every((share) => share.path !== path),
    );
  });

  describe('identities', () => {
    const keys = new Map<string, string>();
    const cleanups: (() => Promise<void>)[] = [];
    let lab: string;
    let home: string;
    let image: string;
    const shell = async (script: string) =>
      (await first.machine.expect('sh', '-ec', script)).trim();

    /** Resolves with the output, or with the error if the command fails. */
    async function as(name: string, ...args: readonly string[]): Promise<string> {
      const key = keys.get(name);
      const env = key ? { MUSTER_SERVER: '127.0.0.1', MUSTER_API_KEY: key } : {};
      const { exitCode, stdout, stderr } = await controller.muster(args, { env });
      return exitCode === 0 ? stdout.trim() : `failed: ${stderr}`;
    }
    const runAs = (name: string, mount: string, script: string, ...flags: readonly string[]) =>
      as(name, 'run', '--mount', mount, ...flags, '--', 'sh', '-ec', `cd /s; ${script}`);
    const share = async (path: string, grantee: string, ...flags: readonly string[]) => {
      await controller.expect('shares', 'create', path, '--node=first', '--write', ...flags);
      return await controller.muster(['shares', 'grant', path, `key:${grantee}`, '--write']);
    };

    before(async () => {
      [lab, home] = [join(bed.directory, 'lab'), join(bed.directory, 'ben')];
      image = `--image=${await makeImage({ after: (clean) => cleanups.push(clean) }, { hostPrograms: ['/usr/bin/setfacl'] })}`;
      await shell(`cd ${first.machine.directory}; cp /etc/passwd /etc/group .
        echo 'ben:*:${owner}:${owner}::${home}:/bin/sh' >>passwd; echo 'team:*:${markerIds.team}:ben' >>group
        mount --bind passwd /etc/passwd; mount --bind group /etc/group
        ${markerScript(lab, owner)}; ${markerScript(home, owner)}`);
      const client = await controller.client();
      for (const name of ['reader', 'grantee', 'ben'])
        keys.set(name, (await client.request('POST /keys', { name, role: 'submitter' })).key);
      await share(lab, 'grantee');
      await controller.expect('shares', 'grant', lab, 'key:reader');
      await share(home, 'ben', '--as=ben', '--serve', '--user=key:ben');
    });
    after(() => Promise.all(cleanups.map((clean) => clean())));

    test('a reader has the permissions of others, even in a writable share', async () => {
      for (const flags of [[image], []])
        assert.equal(await runAs('reader', `${lab}:/s`, readMarkers, ...flags), 'others');
    });

    test('a grantee has only the user and group of the directory', async () => {
      const script = `${readMarkers}; ${writeMarkers}; mktemp -p . >/dev/null`;
      for (const flags of [[], [image], [image, '--user=web']])
        assert.equal(
          await runAs('grantee', `${lab}:/s:rw`, script, ...flags),
          'others owner group\nowner group',
        );
      assert.equal(await shell(`stat -c %u:%g ${lab}/tmp* | uniq`), `${owner}:${owner}`);
      assert.equal(await runAs('grantee', `${lab}:/s`, readMarkers), 'others owner group');
    });

    test("an admin's image has all ids", async () => {
      assert.equal(
        await runAs('admin', `${lab}:/s`, readMarkers, image),
        'others owner group team carl root',
      );
    });

    test('only an admin mounts a path without a share, and can back it up', {
      skip: !findProgram('restic'),
    }, async () => {
      const media = await privateDirectory('media');
      const volume = ['-v', `${media}:/media`];
      await first.expect('run', ...volume, '--', 'sh', '-c', 'echo $MUSTER_NODE >/media/a');
      assert.match(await as('grantee', 'run', ...volume, '--', 'true'), /requires a grant/);
      await first.expect('deploy', 'films', image, ...volume, '--grace=0s', '--', 'sleep', '1000');
      await controller.expect('exec', 'films', '--', 'chown', '911', '/media/a');
      await controller.muster(['secrets', 'set', 'FILMS'], { stdin: 'password' });
      const repository = [`first:${media}-backup`, '--password-secret=FILMS'];
      await controller.expect('backup', 'films', '--to', ...repository);
      await controller.expect('services', 'remove', 'films', '--yes');
      await shell(`rm ${media}/a`);
      await controller.expect(
        'restore',
        'films',
        '--from',
        ...repository,
        '--on=second',
        `--allow=write:${media}`,
        '--yes',
      );
      const script = 'echo $MUSTER_NODE $(cat /media/a; stat -c %u /media/a)';
      assert.equal(
        await as('admin', 'exec', 'films', '--', 'sh', '-c', script),
        'second first 911',
      );
      await controller.expect('services', 'remove', 'films', '--yes');
    });

    test('a mount does not skip the permissions of the directories above it', async () => {
      assert.match(await runAs('reader', `${lab}/closed/open:/s`, 'true'), /permissions deny/);
      const create = `${lab}/closed/open/new:/s:rw,create`;
      assert.match(await runAs('grantee', create, 'true'), /permissions deny/);
      assert.equal(await shell(`ls ${lab}/closed/open`), '');
    });

    test("the user of a home has the account's groups", async () => {
      for (const flags of [[], [image]])
        assert.equal(
          await runAs('ben', `${home}:/s:rw`, writeMarkers, ...flags),
          'owner group team',
        );
      await as('ben', 'deploy', 'notebook', `--mount=${home}:/s`, '--', 'sleep', '1000');
      assert.equal(await as('ben', 'exec', 'notebook', '--', 'cat', '/s/team'), 'team');
      await controller.expect('services', 'remove', 'notebook', '--yes');
    });

    test('the user of a home cannot give a setgid file to another group', async () => {
      await shell(`install -o ${owner} -g ${owner} -m 2644 /bin/cat ${home}/cat`);
      const groups = [owner, markerIds.carl].map((id) => `--group-add=${id}`);
      const output = await runAs(
        'ben',
        `${home}:/s:rw`,
        `chgrp ${markerIds.carl} cat; /usr/bin/setfacl -m u::rx,g::rx,o::rx cat`,
        image,
        ...groups,
      );
      assert.equal(await shell(`stat -c '%a %g' ${home}/cat`), `2644 ${owner}`);
      assert.match(output, /chgrp: /);
    });

    test('bindfs overrides no permissions', { skip: !findProgram('bindfs') }, async () => {
      const path = await privateDirectory('lab-fuse');
      await shell(`cd ${first.machine.directory}; mkdir devices; mount -t tmpfs devices devices
        mknod -m 666 devices/fuse c 10 229; mount --bind devices/fuse /dev/fuse; bindfs ${lab} ${path}`);
      await share(path, 'grantee');
      for (const flags of [[], [image]])
        assert.equal(
          await runAs('grantee', `${path}:/s:rw`, readMarkers, ...flags),
          'others owner group',
        );
    });

    test('a grantee writes to a directory of root only after it has another owner', async () => {
      const path = join(bed.directory, 'results');
      await mkdir(path, 0o755);
      assert.match((await share(path, 'grantee', '--as=results')).stderr, /--chown ACCOUNT/);
      assert.match(await runAs('grantee', `${path}:/s:rw`, 'touch a'), /belongs to root/);
      await controller.expect(
        'shares',
        'grant',
        'results',
        'key:grantee',
        '--write',
        '--chown=ben',
      );
      assert.equal(await runAs('grantee', 'results:/s:rw', 'touch a'), '');
      assert.equal((await stat(join(path, 'a'))).uid, owner);
    });

    test("a grantee's backup and restore have the same identity", {
      skip: !findProgram('restic'),
    }, async () => {
      const data = join(lab, 'data');
      const repository = `first:${lab}/repository`;
      await shell(markerScript(data, owner));
      await as('grantee', 'deploy', 'notes', `--mount=${data}:/s:rw`, '--', 'sleep', '1000');
      const env = { MUSTER_SERVER: '127.0.0.1', MUSTER_API_KEY: keys.get('grantee') ?? '' };
      await controller.muster(['secrets', 'set', 'RESTIC_PASSWORD'], { env, stdin: 'password' });
      const backUp = () => as('grantee', 'backup', 'notes', '--to', repository);
      assert.match(await backUp(), /Permission denied/i);
      await shell(`cd ${data}; rm -r closed team carl root`);
      assert.doesNotMatch(await backUp(), /^failed/);
      await shell(`cd ${data}; rm group owner`);
      assert.doesNotMatch(await as('grantee', 'restore', 'notes', '--yes'), /^failed/);
      assert.equal(
        await shell(`cd ${data}; cat group owner; stat -c %u group`),
        `group\nowner\n${owner}`,
      );
      await controller.expect('services', 'remove', 'notes', '--yes');
    });
  });

  describe('through bindfs', { skip: !findProgram('bindfs') && 'needs bindfs' }, () => {
    const mount = ['--cpus', '0.1', '--mount', 'fuse:/data:rw'];
    const insertRows = (file: string) => `cd /data
      sql() { /usr/bin/python3 -c 'import sqlite3, sys
db = sqlite3.connect("${file}.db", timeout=60, isolation_level=None)
for _ in range(int(sys.argv[1])): rows = db.execute(sys.argv[2]).fetchall()
print(rows)' "$@"; }
      sql 1 'pragma journal_mode=wal'; sql 1 'create table if not exists t(a)'
      for writer in 1 2 3; do sql 150 'insert into t values(1)' & done; wait
      sql 1 'select count(*) from t' >${file} 2>&1`;

    async function shareFuse(name: string, ...flags: string[]) {
      const disk = await privateDirectory(`${name}-disk`);
      const path = await privateDirectory(name);
      await first.machine.expect('bindfs', disk, path);
      const { stderr } = await first.muster(['share', path, '--as', 'fuse', '--write', ...flags]);
      await untilRuns(`${path}:/data:rw`, 'true');
      const read = (file: string) =>
        until(
          `${file} is written`,
          async () => (await readFile(join(disk, file), 'utf8').catch(() => '')) || false,
        );
      return { note: stderr, read };
    }

    test('tasks with several processes keep all their SQLite rows', async () => {
      const { note, read } = await shareFuse('single');
      assert.match(note, /only one at a time/);
      const insert = () =>
        controller.expect('run', ...mount, '--', 'sh', '-c', insertRows('tasks'));
      await Promise.all([insert(), insert(), insert()]);
      assert.equal(await read('tasks'), '[(1350,)]\n');
      await controller.expect('run', ...mount, '--', 'ln', '-s', '.', '/data/link');
      const linked = await controller.muster([
        'run',
        '--mount',
        'fuse/link:/data:rw',
        '--',
        'true',
      ]);
      assert.match(linked.stderr, /symbolic link.*allows one writer/);
    });

    test('overlapping mounts of one task share their locks', async () => {
      const { read } = await shareFuse('overlapping');
      const script = `import fcntl, os
fcntl.lockf(os.open("/data/db/file", os.O_RDWR | os.O_CREAT), fcntl.LOCK_EX)
if os.fork() == 0:
  try: fcntl.lockf(os.open("/db/file", os.O_RDWR), fcntl.LOCK_EX | fcntl.LOCK_NB); result = "not excluded"
  except BlockingIOError: result = "excluded"
  open("/db/result", "w").write(result)
else: os.wait()`;
      await controller.expect('run', ...mount, '--', 'mkdir', '/data/db');
      const inner = ['--mount', 'fuse/db:/db:rw', '--mount', 'fuse/db:/ro'];
      const check = `/usr/bin/python3 -c '${script}'; cat /ro/result; ! touch /ro/other`;
      await controller.expect('run', ...inner, ...mount, '--', 'sh', '-ec', check);
      assert.equal(await read('db/result'), 'excluded');
    });

    test('a file system that is mounted in a share later admits no task and only one service', async (t) => {
      const disk = await privateDirectory('late-disk');
      const share = await privateDirectory('late');
      const below = await privateDirectory('late/nfs');
      await first.expect('share', share, '--write');
      await untilRuns(`${below}:/data:rw`, 'true');
      await first.machine.expect('bindfs', disk, below);
      const { stderr } = await run(`${below}:/data:rw`, 'true');
      assert.ok(stderr.includes(`muster shares create ${share} --write`), stderr);

      const service = ['--cpus', '0.1', '--mount', `${below}:/data:rw`, '--', 'sleep', '1000'];
      await controller.expect('deploy', 'alone', ...service);
      await controller.expect('deploy', 'other', '--detach', ...service);
      t.after(() => controller.expect('services', 'remove', 'other', '--yes'));
      await until('the second service is refused', async () =>
        /writes to \S+, where file locks are unreliable/.test(
          await controller.expect('services', 'show', 'other'),
        ),
      );
      await controller.expect('services', 'remove', 'alone', '--yes');

      assert.match(
        await first.expect('share', share, '--write', '--format', 'csv'),
        /late,single writer/,
      );
      await untilRuns(`${share}/local:/data:rw,create`, 'true');
    });

    test('a service cannot have more replicas than the share has writers', async () => {
      const deploy = ['deploy', 'pair', '--replicas', '2', ...mount, '--', 'sleep', '1000'];
      assert.match((await controller.muster(deploy)).stderr, /only one replica of pair could run/);
    });

    test('sbatch warns that jobs run in turn, and squeue shows why one waits', async () => {
      await shareFuse('slurm');
      const bin = join(bed.directory, 'bin');
      await first.expect('slurm', 'install', bin);
      const script = `exec 2>&1; sbatch --wrap 'sleep 1000'; sbatch --wrap true
        squeue -h -j 2 -o %r; scancel 1 2`;
      const { stdout } = await first.machine.execute('sh', ['-c', script], {
        cwd: join(bed.directory, 'slurm'),
        env: { PATH: `${bin}:/usr/bin:/bin`, USER: 'ann', ...first.env },
      });
      assert.match(stdout, /warning: jobs that write to fuse run one at a time.*^ShareInUse$/ms);
    });

    test('with --no-locks, a service keeps its rows, and locks exclude other tasks', async (t) => {
      const { note, read } = await shareFuse('several', '--no-locks');
      assert.match(note, /through bindfs: SQLite/);
      const script = `${insertRows('service')}; exec sleep 1000`;
      await controller.expect('deploy', 'rows', ...mount, '--', 'sh', '-c', script);
      t.after(() => controller.expect('services', 'remove', 'rows', '--yes'));
      assert.equal(await read('service'), '[(450,)]\n');
      const reread =
        'echo old >/data/f; exec </data/f; cat /data/f; echo >/data/opened; until [ -e /data/changed ]; do sleep 0.1; done; cat';
      const output = controller.expect('run', ...mount, '--', 'sh', '-ec', reread);
      await read('opened');
      const change = 'cd /data; touch -r f time; echo new 1<>f; touch -r time f changed';
      await controller.expect('run', ...mount, '--', 'sh', '-ec', change);
      assert.equal(await output, 'old\nnew\n', 'a task read a cached page');
      for (const call of ['flock', 'lockf']) {
        const lock = (seconds: number) => [
          ...['/usr/bin/python3', '-c'],
          `import fcntl, time; file = open("/data/${call}", "a")
fcntl.${call}(file, fcntl.LOCK_EX | fcntl.LOCK_NB); print("held", file=file, flush=True); time.sleep(${seconds})`,
        ];
        const holder = await controller.submit(mount, ...lock(1000));
        await read(call);
        const other = await controller.muster(['run', ...mount, '--', ...lock(0)]);
        await controller.expect('cancel', holder);
        assert.match(other.stderr, /BlockingIOError/, `${call} did not exclude the second task`);
      }
    });
  });

  test('a service that writes to a shared file system fails over, and never runs twice', async (t) => {
    if (spawnSync('bindfs', ['--version']).error) return t.skip('needs bindfs');
    const server = await privateDirectory('server');
    for (const node of [first, second]) {
      const mountPoint = await privateDirectory(`mount-${node.name}`);
      await node.machine.expect('bindfs', server, mountPoint);
      await node.expect('share', mountPoint, '--as', 'apps', '--write');
    }
    await untilRuns('apps/db:/data:rw,create', 'true');
    const script = 'umask 077; while echo $MUSTER_NODE >>/data/log; do sleep 0.1; done';
    await controller.expect(
      'deploy',
      'db',
      '--mount',
      'apps/db:/data:rw',
      '--',
      'sh',
      '-c',
      script,
    );
    const writers = async () => {
      const lines = (await readFile(join(server, 'db', 'log'), 'utf8').catch(() => '')).split('\n');
      return lines.filter((line, index) => line !== '' && line !== lines[index - 1]);
    };
    const [earliest] = await until(
      'the service writes',
      async () => (await writers()).length > 0 && writers(),
    );
    const [old, other] = earliest === 'first' ? [first, second] : [second, first];
    await bed.lan.cut(old.machine);
    await until('the other node writes', async () => (await writers()).length > 1);
    assert.deepEqual(old.machine.busyRunners(), []);
    await bed.lan.heal(old.machine);
    await until('the service is ready', async () => {
      return (await controller.json<ServiceView>('services', 'show', 'db')).ready === 1;
    });
    assert.deepEqual(await writers(), [old.name, other.name]);
    assert.equal((await stat(join(server, 'db', 'log'))).uid, owner);
  });
});
