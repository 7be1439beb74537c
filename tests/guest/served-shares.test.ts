/** Locks, identity, confinement and write errors in served shares. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { markerScript, readMarkers, writeMarkers } from '../support/share-markers.ts';
import { python, type ServedShare, serveShare, untilIn } from './support/served-share.ts';

describe('served shares', () => {
  let lab: ServedShare;
  before(async () => {
    lab = await serveShare({ 'raw-client.py': join(import.meta.dirname, 'support/raw-client.py') });
  });
  after(() => lab.remove());

  const refusal = (script: string, flags: string) =>
    lab.nas.expect(`! ${lab.command('rig', script, flags)}`);
  const serve = (name: string) =>
    lab.nas.expect(`muster shares create /srv/${name} --as ${name} --serve --write`);

  test('another node writes as the owner, and neither machine has an NFS port', async () => {
    assert.equal(await lab.run('rig', 'echo one >a; stat -fc %T .'), 'nfs');
    assert.equal(await lab.nas.expect('cd /srv/lab; cat a; stat -c %U:%G a'), 'one\nuser:user');
    for (const guest of [lab.nas, lab.rig])
      assert.doesNotMatch(await guest.expect('ss -Htuln'), /:(111|2049|2050)\b/);
  });

  test('flock and POSIX locks exclude tasks on the same node and on the serving node', async () => {
    const lock = python(`import fcntl, os, sys, time
for call in "flock", "lockf":
  try: getattr(fcntl, call)(os.open(call, os.O_RDWR | os.O_CREAT), fcntl.LOCK_EX | fcntl.LOCK_NB)
  except BlockingIOError: print("excluded")
if sys.argv[1:]: os.mkdir("held"); time.sleep(9999)`);
    const holder = await lab.start('rig', `${lock} hold`);
    await untilIn(lab.nas, '[ -e /srv/lab/held ]');
    for (const node of ['rig', 'nas'] as const)
      assert.equal(
        await lab.run(node, lock, '--cpus 0.5 --mount lab:/lab:rw'),
        'excluded\nexcluded',
      );

    // Cancelling a task on a working mount must not disturb the others.
    const next = await lab.start('rig', 'touch waiting; flock flock true');
    await untilIn(lab.nas, '[ -e /srv/lab/waiting ]');
    await lab.nas.expect(`muster tasks cancel ${holder}`);
    assert.equal(await lab.attemptsOf(next), 1);
  });

  test("a task has the owner's groups, and copies a setgid directory", async () => {
    await lab.run('rig', 'touch own; test -O own; ln own link; ! chmod g+s own');
    await lab.nas.expect(`cd /srv/lab; chmod g+s .; install -d -o 3000 -g team -m 2775 team
      install -o 3000 -g team -m 664 /dev/null team/table`);
    // As on the host, `cp -a` drops the bit because it cannot keep the owner.
    for (const node of ['rig', 'nas'] as const)
      await lab.run(
        node,
        `echo ${node} >>team/table; cp -a team all; cp -r --preserve=mode team ${node}; ! chmod u+s own`,
      );
    const copy = await lab.nas.expect('cd /srv/lab/nas; stat -c %a .; cat table');
    assert.equal(copy, '2775\nrig\nnas');
    await lab.nas.expect('install -d -o user /srv/plain');
    await serve('plain');
    await lab.run('rig', 'touch a; ! chmod g+s a', '--mount plain:/lab:rw --mount lab:/team:rw');
  });

  test("a Slurm job on another node runs in its submitter's directory, and writes its output there", async () => {
    const output = await lab.nas.expect(`muster slurm install /opt/slurm; cd /srv/lab
      HOME=$PWD /opt/slurm/sbatch --wait -w rig -o job.out --wrap 'pwd; srun flock own stat -fc %T .'
      cat job.out; stat -c %U job.out`);
    assert.match(output, /\n\/srv\/lab\nnfs\nuser$/);
  });

  test('a task mounts a new subdirectory or a single file', async () => {
    await lab.run('rig', 'echo one >file', "--mount 'lab/a b:/lab:rw,create'");
    const mounts = "--mount lab:/lab --mount 'lab/a b/file:/file'";
    assert.equal(await lab.run('rig', 'cat /file; ! touch new', mounts), 'one');
  });

  test('a container reads and writes', async () => {
    await lab.nas.expect(`mkdir -p image/root/bin; cd image; cp /usr/bin/busybox root/bin/sh
      cp --parents $(ldd root/bin/sh | grep -o '/[^ ]*') root; tar -cf layer.tar -C root .
      layer=$(sha256sum layer.tar | cut -c-64)
      printf '{"architecture":"amd64","os":"linux","config":{},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' $layer >config.json
      echo '[{"Config":"config.json","Layers":["layer.tar"]}]' >manifest.json
      tar -cf ../image.tar manifest.json config.json layer.tar`);
    const script = 'read line <"a b/file"; echo $line >container';
    await lab.run('rig', script, '--mount lab:/lab:rw --image ./image.tar');
    const written = await lab.nas.expect('cd /srv/lab; cat container; stat -c %U container');
    assert.equal(written, 'one\nuser');
  });

  test('a raw client reaches the whole share as its owner, and nothing else', async () => {
    await lab.nas.expect(
      'umask 77; echo x >secret; cd /srv/lab; mkdir .ssh; echo x >.ssh/key',
      'user',
    );
    await lab.nas.expect('install -o 3000 -g 3000 -m 660 /etc/hostname /srv/lab/foreign');
    await lab.run('rig', 'true', '--mount lab:/lab');
    assert.equal(await lab.nas.expect('python3 /mnt/raw-client.py'), 'key by name, key by handle');
    const home = await lab.nas.expect('muster shares create /home/user --as home --serve --write');
    assert.match(home, /any managed node can read ~\/.ssh/);
    await lab.nas.expect('muster shares remove /home/user');
  });

  describe('identities', () => {
    const runAs = (name: string, ...args: Parameters<typeof lab.command>) =>
      lab.nas.expect(
        `MUSTER_SERVER=127.0.0.1 MUSTER_API_KEY=$(cat /tmp/${name}.key) ${lab.command(...args)} 2>/tmp/errors || cat /tmp/errors`,
      );

    before(() =>
      lab.nas.expect(`${markerScript('/home/user', 'user')}; ${markerScript('/srv/marked', 'user')}
        chmod g+s .; install -d -o user -g team -m 2775 project
        for name in reader grantee ben; do muster keys create --name $name --role submitter -q >/tmp/$name.key; done
        muster shares create /srv/marked --as marked --serve --write
        muster shares create /home/user --as home --serve --write --user key:ben
        muster shares grant marked key:reader
        muster shares grant marked key:grantee --write; muster shares grant home key:ben --write`),
    );

    test('a grantee writes only while setuid programs in the share have no effect', async () => {
      const mount = '--mount marked:/lab:rw';
      const grant = () => lab.nas.expect('muster shares grant marked key:grantee --write');
      const advice = /`sudo (mount [^`]+)`.*fstab: `([^`]+)`/;
      const [, command = '', fstabLine = ''] =
        advice.exec(await grant()) ?? assert.fail('no advice');
      assert.doesNotMatch(await lab.nas.expect('muster shares grant home key:ben --write'), advice);
      await lab.nas.expect('install -o user -m 4755 /usr/bin/id /srv/marked/planted');
      const gainedUser = () => lab.nas.expect('/srv/marked/planted -un');
      for (const node of ['rig', 'nas'] as const)
        assert.match(await runAs('grantee', node, 'touch early', mount), advice);
      await lab.nas.expect('! test -e /srv/marked/early');
      assert.equal(await gainedUser(), 'user');

      await lab.nas.expect(command);
      assert.doesNotMatch(await grant(), advice);
      assert.equal(await gainedUser(), 'root');
      const writer = runAs('grantee', 'rig', 'while touch busy; do sleep 1; done', mount);
      await untilIn(lab.nas, '[ -e /srv/marked/busy ]');
      await lab.nas.expect('mount -o remount,bind,suid /srv/marked');
      // The running writer loses its mount, and its next attempt is refused.
      assert.match(await writer, /sudo mount -o remount,nosuid \/srv\/marked/);

      await lab.nas.expect(
        `umount --lazy /srv/marked; echo '${fstabLine}' >>/etc/fstab; mount /srv/marked`,
      );
      assert.equal(await gainedUser(), 'root');
      assert.equal(await runAs('grantee', 'rig', 'rm busy planted; echo done', mount), 'done');
    });

    for (const [name, share, readable, writable] of [
      ['reader', 'marked', 'others', undefined],
      ['grantee', 'marked', 'others owner group', 'owner group'],
      ['ben', 'home', 'others owner group team', 'owner group team'],
    ] as const) {
      test(`${name} has the same identity through NFS as on the serving node`, async () => {
        for (const node of ['rig', 'nas'] as const)
          assert.equal(await runAs(name, node, readMarkers, `--mount ${share}:/lab`), readable);
        if (writable)
          assert.equal(
            await runAs(name, 'rig', writeMarkers, `--mount ${share}:/lab:rw`),
            writable,
          );
      });
    }

    test('a grantee cannot make a setgid file', async () => {
      await runAs(
        'grantee',
        'rig',
        'cp /bin/cat project; cp /bin/cat .; chmod 2755 cat project/cat',
        '--mount marked:/lab:rw',
      );
      assert.equal(await lab.nas.expect("stat -c '%a %G' /srv/marked/project/cat"), '755 team');
      assert.equal(await lab.nas.expect('stat -c %a /srv/marked/cat'), '755');
    });

    test("an admin is not root, and her locks exclude a grantee's tasks", async () => {
      const flags = '--cpus 0.5 --mount marked:/lab:rw';
      assert.equal(await lab.run('rig', readMarkers, flags), 'others owner group team');
      const hold = 'exec 3>>owner; flock 3; touch held; sleep 9999';
      const holder = await lab.run('rig', hold, `--quiet --detach ${flags}`);
      await untilIn(lab.nas, '[ -e /srv/marked/held ]');
      const lock = 'exec 3>>owner; flock -n -E 7 3 || echo $?';
      assert.equal(await runAs('grantee', 'rig', lock, flags), '7');
      await lab.nas.expect(`muster tasks cancel ${holder}`);
    });
  });

  test('a symbolic link does not lead out of a served share', async () => {
    await lab.nas.expect('ln -s /home/user /srv/lab/outside');
    await lab.run('rig', 'test -L outside; ! cat outside/secret');
    assert.match(await refusal('cat secret', '--mount lab/outside:/lab'), /not available to tasks/);
  });

  test('other nodes cannot write to a share that root owns', async () => {
    await lab.nas.expect('install -d -o user /srv/root');
    await serve('root');
    await lab.nas.expect('chown root /srv/root');
    assert.match(await refusal('true', '--mount root:/lab:rw'), /belongs to root/);
    assert.match(
      await serve('root'),
      /run only on this node, because the directory belongs to root/,
    );
    await lab.run('nas', 'echo one >a', '--mount root:/lab:rw');
    assert.equal(await lab.run('rig', 'cat a', '--mount root:/lab'), 'one');
  });

  test('a file system that cannot be served is reported when it is shared', async () => {
    await lab.nas.expect('mkdir /srv/ram; mount -t tmpfs -o uid=1000,mode=755 ram /srv/ram');
    assert.match(await serve('ram'), /its file system is tmpfs/);
    assert.match(await refusal('true', '--mount ram:/lab'), /its file system is tmpfs/);
  });

  test('a task that ignores a full disk fails, and the next one succeeds', async () => {
    await lab.nas.expect(`modprobe loop; truncate -s 4M small; mkfs.ext4 -q small; mkdir /srv/small
      mount -o loop small /srv/small; chown user /srv/small`);
    await serve('small');
    const mount = '--mount small:/lab:rw';
    assert.match(await refusal('head -c 8M /dev/zero >big || true', mount), /check the free space/);
    await lab.run('rig', 'rm big', mount);
  });

  test('a served disk is busy until its share is removed', async () => {
    await lab.nas.expect('! umount /srv/small');
    await lab.nas.expect('muster shares remove /srv/small');
    await untilIn(lab.nas, 'umount /srv/small');
  });

  test('a mount ends when the share no longer permits it', async () => {
    await lab.startWriter('revoked');
    await lab.nas.expect('muster shares create /srv/lab --as lab --serve --write --user key:ann');
    await lab.untilReleased();
    // The server has released the client's locks and delegations.
    await lab.nas.expect('! grep ":$(stat -c %i /srv/lab/revoked) " /proc/locks');
    assert.match(await refusal('true', '--mount lab:/lab'), /only key:ann may mount/);
  });
});
