/** End-to-end tests of shares that one node serves to the others. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import {
  appendFile,
  chown,
  lstat,
  readFile,
  rename,
  stat,
  symlink,
  utimes,
  writeFile,
} from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { tunnelProtocol } from '../../../src/apps/gateway/proxy/tunnels.ts';
import { readHead } from '../../../src/lib/net/read-head.ts';
import { descendants, readProcessTable } from '../../../src/lib/system/process-table.ts';
import { serviceUids } from '../../../src/lib/system/service-users.ts';
import { makeImage } from '../../support/images.ts';
import { timeoutMs, until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { type ServedShare, serveShare, shareOwner, skipReason } from '../support/served-share.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';
import { Tunnel } from '../support/tunnel.ts';

const processesOf = ({ machine }: MusterNode, pattern: RegExp) =>
  machine.processes().filter(({ commandLine }) => pattern.test(commandLine));

/** The host pids of the SFTP servers. Each is the last process in its sandbox. */
async function sftpServersOn(node: MusterNode): Promise<number[]> {
  const table = await readProcessTable();
  return processesOf(node, /sftp-server/)
    .flatMap(({ pid }) => descendants(table, pid))
    .filter((pid) => !table.some(({ parentPid }) => parentPid === pid));
}

describe('served shares', { skip: skipReason }, () => {
  let bed: TestBed;
  let lab: ServedShare;
  useTestBed(async (created) => {
    bed = created;
    lab = await serveShare(bed);
  });

  const onRig = (mount: string, script: string, ...flags: string[]) => [
    'run',
    '--on',
    'rig',
    '--mount',
    mount,
    ...flags,
    '--',
    'sh',
    '-ec',
    script,
  ];
  const run = (...args: Parameters<typeof onRig>) => lab.nas.expect(...onRig(...args));
  const refusal = async (...args: Parameters<typeof onRig>) =>
    (await lab.nas.muster(onRig(...args))).stderr;
  const untilUnmounted = () =>
    until('no helper is left', () =>
      [lab.nas, lab.rig].every((it) => processesOf(it, /sshfs|sftp-server/).length === 0),
    );

  test('another node writes as the owner of the share, and leaves no setuid file', async () => {
    const script = 'echo one >a; cp -a a b; chown "$(id -u):$(id -g)" b; test -O b; ! chmod u+s a';
    await run('lab/out:/home/alice/project:rw,create', script, '--workdir', '/home/alice/project');
    const { uid, gid, mode } = await stat(lab.at('out/a'));
    assert.deepEqual([uid, gid, mode & 0o7777], [shareOwner, shareOwner, 0o644]);
    assert.equal(await run('lab/out/b:/file', 'cat /file'), 'one\n');
    assert.match(await refusal('lab:/lab', 'echo two >/lab/out/a'), /Read-only file system/);
    assert.match(
      await lab.rig.expect('shares', 'list', '--all'),
      /nas\s+\S+\s+write\s+lab\s+write/,
    );
    await untilUnmounted();
  });

  test('a hard link is refused, because cp would take it for another file and empty it', async () => {
    assert.equal(
      await run('lab:/lab:rw', 'cd /lab; echo data >c; ln c e || true; cp c e; cat c'),
      'data\n',
    );
  });

  test('cp -a and tar -x set the time of a symbolic link, and not of its target', async () => {
    const script = `mkdir d /lab/tar; touch -d @1000 d/file; ln -s file d/link; ln -s missing d/dangling
      touch -h -d @2000 d/link; cp -a d /lab/cp; tar -cC d . | tar -xC /lab/tar`;
    await run('lab:/lab:rw', script);
    for (const copy of ['cp', 'tar']) {
      assert.equal((await lstat(lab.at(`${copy}/file`))).mtimeMs, 1_000_000);
      assert.equal((await lstat(lab.at(`${copy}/link`))).mtimeMs, 2_000_000);
    }
  });

  const replace = async (files: Record<string, string>) => {
    for (const [name, content] of Object.entries(files)) {
      await writeFile(lab.at('next'), content, { mode: 0o644 });
      await utimes(lab.at('next'), 1000, 1000);
      await rename(lab.at('next'), lab.at(name));
    }
  };

  test('a file that another node replaces is read in full, and is current when it is opened', async () => {
    await replace({ held: 'x'.repeat(1_000_000), grown: 'a\n', same: 'old\n' });
    const script = `cd /lab; exec <held; cat grown same; touch /rw/opened
      until [ -e replaced ]; do sleep 0.05; done; cat grown same; stat -c %s held; cat | wc -c`;
    const output = run('lab:/lab', script, '--mount', 'lab:/rw:rw');
    await until('the task has opened the files', () => existsSync(lab.at('opened')));
    await replace({ held: 'x', grown: 'longer\n', same: 'new\n', replaced: '' });
    assert.equal(await output, 'a\nold\nlonger\nnew\n1000000\n1000000\n');
  });

  const python = (program: string) => `/usr/bin/python3 -c 'import mmap, os, time\n${program}'`;

  test('a replaced file cannot be opened until its old version is closed', async () => {
    const [before, after] = ['a'.repeat(100_000), `${'a'.repeat(99_998)}bb`];
    await replace({ equal: before, shorter: before });
    const program = `maps = {name: mmap.mmap((f := open(name)).fileno(), 0, prot=1) for name in ["equal", "shorter"]}
f.close(); os.mkdir("mapped")
while not os.path.exists("swapped"): time.sleep(0.05)
for name, old in maps.items():
  try: open(name).read(1)
  except OSError as error: print(error.strerror)
  print(old[:].count(b"a"), flush=True); old.close(); print(open(name).read().count("b"))`;
    const output = run('lab:/lab:rw', `cd /lab; ${python(program)} || echo failed`);
    await until('the task has mapped the files', () => existsSync(lab.at('mapped')));
    await replace({ equal: after, shorter: 'b', swapped: '' });
    const refused = 'Input/output error\n100000';
    assert.equal(await output, `${refused}\n2\n${refused}\n1\n`);
  });

  test('changes to an open file do not reach its replacement', async () => {
    const program = `open("/a/v", "w").write("old"); fd = os.open("/a/v", os.O_RDWR); os.fchmod(fd, 0o640)
open("/b/w", "w").write("newer"); os.utime("/b/w", (1000, 1000)); os.rename("/b/w", "/b/v"); os.ftruncate(fd, 1)
for change in lambda: os.fchmod(fd, 0o600), lambda: os.utime(fd, (5, 5)):
  try: change()
  except OSError as error: print(error.strerror)`;
    const output = await run('lab:/a:rw', `umask 22; ${python(program)}`, '--mount', 'lab:/b:rw');
    assert.equal(output, 'Input/output error\n'.repeat(2));
    const { size, mode, mtimeMs } = await stat(lab.at('v'));
    assert.deepEqual([size, mode & 0o777, mtimeMs], [5, 0o644, 1_000_000]);
  });

  test('a task replaces its own open files', async () => {
    const script = `cd /lab; mkdir own; echo 1 >own/f; exec 3<own/f; echo 22 >own/g; mv own/g own/f
      exec 5<own/f; mv own moved; mkdir own; echo 0 >own/f; exec 6<own/f; echo 333 >own/f; cat - own/f <&3; cat <&5`;
    assert.equal(await run('lab:/lab:rw', script), '1\n333\n22\n');
  });

  /** Runs a script in the share, and repeats a change on the serving node until it has ended. */
  async function runDuring(script: string, change: (round: number) => Promise<void>) {
    const task = { isRunning: true };
    const output = run('lab:/lab:rw', `cd /lab; ${script}`).finally(() => (task.isRunning = false));
    const repeat = async () => {
      for (let round = 0; task.isRunning; round++) await change(round);
    };
    return (await Promise.all([output, repeat()]))[0];
  }

  test('nine processes poll a file that is being replaced', async () => {
    await replace({ status: 'ok\n' });
    const script = `seq 100 | xargs -P 9 -I{} cat status | grep -ac '^o*k$'`;
    const change = (round: number) => replace({ status: `${'o'.repeat(round % 50)}k\n` });
    assert.equal(await runDuring(script, change), '100\n');
  });

  test('concurrent readers of a growing log get no zeros', async () => {
    await replace({ log: '', busy: '' });
    // Opening a replaced file keeps the threads of sshfs busy, and may be refused.
    const script = `exec <log; seq 200 | xargs -P 16 -I{} cat busy log 2>/dev/null | tr -s x`;
    const change = () => appendFile(lab.at('log'), 'x').then(() => replace({ busy: 'x' }));
    assert.equal(await runDuring(script, change), 'x');
  });

  test('a task is stopped if a file shrinks under its concurrent readers', async () => {
    await replace({ shrinking: '' });
    const script =
      'for reader in 1 2 3 4; do while :; do cat shrinking || sleep 1; done | wc -c & done; wait';
    const change = (round: number) =>
      writeFile(lab.at('shrinking'), 'x'.repeat(1 + (round % 20) * 1000));
    await assert.rejects(runDuring(script, change), /replace files by renaming them/);
  });

  test('a large append stays whole, or fails the task if it is too large for one request', async () => {
    const program = `fd = os.open("records", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
for _ in range(20): os.write(fd, b"a" * 250001)
try:
  while True: os.write(fd, b"b" * 1000001)
except OSError: pass`;
    await run('lab:/lab:rw', 'touch /lab/records');
    const change = () => appendFile(lab.at('records'), '\n');
    await assert.rejects(runDuring(python(program), change), /give each task its own file/);
    const runs = (await readFile(lab.at('records'), 'latin1')).match(/a+/g) ?? [];
    assert.deepEqual(new Set(runs.map(({ length }) => length % 250_001)), new Set([0]));
  });

  test('tasks append blocks of 64 KiB and 128 KiB to one file', async () => {
    const script = `for it in /a:64k /b:128k; do dd if=/dev/zero bs=\${it#*:} count=50 >>\${it%:*}/blocks & done; wait`;
    await run('lab:/a:rw', script, '--mount', 'lab:/b:rw');
    assert.equal((await stat(lab.at('blocks'))).size, 50 * 192 * 1024);
  });

  test('a file that was opened for appending can be mapped, truncated and written at an offset', async () => {
    await replace({ patched: 'a'.repeat(10) });
    const program = `import fcntl
f = open("patched", "a+b", 0); m = mmap.mmap(f.fileno(), 0); m[:3] = b"XYZ"; m.flush(); m.close()
f.truncate(5); f.write(b"end"); fcntl.fcntl(f, fcntl.F_SETFL, 0); os.pwrite(f.fileno(), b"-", 3)`;
    await chown(lab.at('patched'), shareOwner, shareOwner);
    await run('lab:/lab:rw', `cd /lab; ${python(program)}`);
    assert.equal(await readFile(lab.at('patched'), 'utf8'), 'XYZ-aend');
  });

  test('an open file shows a second write within one second', async () => {
    const program = `writer, reader = os.open("/a/flag", os.O_WRONLY | os.O_CREAT), os.open("/b/flag", 0)
os.pwrite(writer, b"0", 0); os.pread(reader, 1, 0); os.pwrite(writer, b"1", 0)
time.sleep(1.1); print(os.pread(reader, 1, 0))`;
    assert.equal(await run('lab:/a:rw', python(program), '--mount', 'lab:/b'), "b'1'\n");
  });

  test('a task fails if an append that has returned finds the disk full', async (t) => {
    const path = await bed.sharedDirectory('small');
    await lab.nas.machine.expect(
      'mount',
      '-t',
      'tmpfs',
      '-o',
      `size=4k,mode=700,uid=${shareOwner}`,
      'small',
      path,
    );
    t.after(() => lab.nas.machine.expect('umount', '-l', path));
    await lab.nas.expect(
      'shares',
      'create',
      path,
      '--as',
      'small',
      '--serve',
      '--write',
      '--no-locks',
    );
    const script = 'echo >/s/other; truncate -s 4095 /s/log; echo >>/s/log';
    assert.match(await refusal('small:/s:rw', script), /check the free space/);
  });

  test('a file system without ID-mapped mounts is served as its owner, unless that is root', async () => {
    const path = await bed.sharedDirectory('ram');
    const onNas = (script: string) => lab.nas.machine.expect('sh', '-ec', script, path);
    await onNas('mount -t ramfs -o mode=700 ram "$0"');
    await lab.nas.expect(
      'shares',
      'create',
      path,
      '--as',
      'ram',
      '--serve',
      '--write',
      '--no-locks',
    );
    assert.match(await refusal('ram:/a:rw', 'true'), /give it another owner/);
    await onNas(`chown ${shareOwner}:${shareOwner} "$0"`);
    const script =
      'echo old >/a/f; test -O /a/f; exec </a/f; cat /a/f; echo >/b/g; mv /b/g /b/f; cat';
    assert.equal(await run('ram:/a:rw', script, '--mount', 'ram:/b:rw'), 'old\nold\n');
    const local =
      'echo old >/a/f; exec </a/f; echo >/b/g; mv /b/g /b/f; sleep 1.1; test -e /a/f; cat';
    const mounts = ['--mount', 'ram:/a:rw', '--mount', 'ram:/b:rw'];
    assert.equal(
      await lab.nas.expect('run', '--on', 'nas', ...mounts, '--', 'sh', '-ec', local),
      'old\n',
    );
    assert.equal(await onNas('stat -c %u "$0/f"; umount -l "$0"'), `${shareOwner}\n`);
  });

  test('lines that several tasks append to one file stay whole', async () => {
    const script = (name: string) => `cd /lab; touch ready-${name}
      until [ -e ready-a ] && [ -e ready-b ]; do sleep 0.05; done
      for i in $(seq 300); do printf '${name}%0700d\\n' $i >>results; done &
      for i in $(seq 301 600); do printf '${name}%0700d\\n' $i; done >>results; wait`;
    await Promise.all(['a', 'b'].map((it) => run('lab:/lab:rw', script(it), '--cpus', '0.1')));
    const text = await readFile(lab.at('results'), 'utf8');
    assert.deepEqual(
      [text.length, new Set(text.match(/^[ab]\d{700}$/gm)).size],
      [1200 * 702, 1200],
    );
  });

  test('an open directory can be listed repeatedly', async () => {
    const program = `import os
for name in range(150): os.mkdir(str(name))
for names in "012", "345":
  fd = os.open(".", os.O_RDONLY)
  for name in names: print(len(os.listdir(fd)), end=" "); os.rmdir(name)
  os.close(fd)`;
    const script = `mkdir /lab/list; cd /lab/list; /usr/bin/python3 -c '${program}'; rm -r /lab/list`;
    assert.equal(await run('lab:/lab:rw', script), '150 149 148 147 146 145 ');
  });

  test('a directory does not appear empty if it cannot be searched, or has been renamed', async () => {
    const program = `os.makedirs("closed/entry"); fd = os.open("closed", 0); os.rename("closed", "shut")
print(os.listdir(fd), os.listdir(fd)); os.chmod("shut", 0o644)
try: os.listdir("shut")
except OSError as error: print(error.strerror)
os.chmod("shut", 0o755); os.rmdir("shut/entry"); print(os.listdir("shut"))`;
    assert.equal(
      await run('lab:/lab:rw', `cd /lab; ${python(program)}`),
      "['entry'] ['entry']\nPermission denied\n[]\n",
    );
  });

  test('a symbolic link does not lead out of a served share', async () => {
    const [models, outside] = [
      await bed.sharedDirectory('models'),
      await bed.sharedDirectory('outside'),
    ];
    await writeFile(join(outside, 'secret'), 'secret');
    await symlink(outside, join(models, 'link'));
    await lab.nas.expect('shares', 'create', models, '--as', 'models', '--serve');
    assert.equal(await run('models:/m', 'ls /m; ! cat /m/link/secret'), 'link\n');
    assert.match(await refusal('models/link:/m', 'cat /m/secret'), /not available to tasks/);
  });

  test('the certificate of a trusted node opens no tunnel without a ticket', async () => {
    const address = (await lab.nas.nodes()).find(({ name }) => name === 'nas')?.address ?? '';
    const tunnel = await Tunnel.open(lab.rig.machine, address, 443);
    for (const guess of ['lab', '0'.repeat(32)]) {
      const socket = await tunnel.connect({
        ...lab.rig.tlsCredentials('gateway'),
        ALPNProtocols: [tunnelProtocol],
      });
      assert.equal(socket.alpnProtocol, tunnelProtocol);
      socket.write(`share ${guess}\n`);
      assert.equal(await readHead(socket, '\n', 100, timeoutMs), null);
    }
  });

  test('a Python environment in the share starts', async () => {
    await run('lab:/lab:rw', '/usr/bin/python3 -m venv --without-pip /lab/env');
    assert.equal(
      await run('lab:/lab', '/lab/env/bin/python -c "import sys; print(sys.prefix)"'),
      '/lab/env\n',
    );
  });

  for (const runtime of ['runc', 'dockerd']) {
    test(`a container under ${runtime} reads and writes`, {
      skip: runtimeSkipReason(runtime),
    }, async (t) => {
      const node = runtime === 'runc' ? lab.rig : await bed.node(runtime);
      if (node !== lab.rig) {
        const { code } = await (await lab.nas.client()).request('POST /join/codes');
        await node.up({ join: code, env: (await runtimes[runtime]?.(node.machine)) ?? {} });
        await untilOnline(lab.nas, 3);
        t.after(() => node.stop());
      }
      const flags = ['--on', node.name, '--mount', 'lab:/lab:rw', '--image', await makeImage(t)];
      await lab.nas.expect('run', ...flags, '--', 'sh', '-ec', `cat /lab/out/a >/lab/${runtime}`);
      assert.equal(await readFile(lab.at(runtime), 'utf8'), 'one\n');
      assert.equal((await stat(lab.at(runtime))).uid, shareOwner);
    });
  }

  test('a read continues after an outage and a restart of both daemons', () =>
    lab.readDuring(async () => {
      const [server] = await sftpServersOn(lab.nas);
      const visible = readdirSync(`/proc/${server}/root`).filter((it) => !it.startsWith('lib'));
      assert.deepEqual(visible.toSorted(), ['dev', 'etc', 'fd', 'share', 'usr']);
      // A client can reopen the server's descriptors.
      for (const fd of ['0', '1', '2'])
        assert.match(readlinkSync(`/proc/${server}/fd/${fd}`), /^socket:/);
      for (const helper of [server, ...processesOf(lab.rig, /sshfs/).map(({ pid }) => pid)])
        assert.match(
          readFileSync(`/proc/${helper}/status`, 'utf8'),
          new RegExp(`Uid:\\s+${serviceUids.shares}`),
        );
      await bed.lan.cut(lab.rig.machine);
      for (const node of [lab.nas, lab.rig]) await node.kill();
      await lab.nas.up();
      await bed.lan.heal(lab.rig.machine);
      await lab.rig.up();
    }));

  test('a closed tunnel loses the attempt, whatever its exit status', async () => {
    const script = (status: number) =>
      `[ -e ran-${status} ] && exit 0; touch ran-${status}; while cat out/a >/dev/null; do sleep 0.1; done; exit ${status}`;
    const ids = [await lab.start('ran-0', script(0)), await lab.start('ran-3', script(3))];
    // Without a daemon, nothing kills the commands before they have seen the error.
    await lab.rig.kill();
    for (const pid of await sftpServersOn(lab.nas)) process.kill(pid, 'SIGKILL');
    await until('the commands have exited', () => lab.rig.machine.busyRunners().length === 0);
    await lab.rig.up();
    for (const id of ids) {
      const { state, attempt } = await lab.ended(id);
      assert.deepEqual([state, attempt], ['completed', 2]);
    }
  });

  test('a task that waits for a stalled server can be killed', async () => {
    const id = await lab.start('stalled', 'touch stalled; while :; do cat out/a >/dev/null; done');
    const servers = await sftpServersOn(lab.nas);
    for (const pid of servers) process.kill(pid, 'SIGSTOP');
    await lab.nas.expect('run', '--on', 'rig', '--cpus', '0.1', '--network', '--', 'true');
    await lab.nas.expect('tasks', 'cancel', id);
    assert.equal((await lab.ended(id)).state, 'cancelled');
    for (const pid of servers) process.kill(pid, 'SIGCONT');
    await untilUnmounted();
  });

  test('a tunnel ends when the share no longer permits it', async () => {
    const id = await lab.start('revoked', 'touch revoked; sleep 1000');
    await lab.share();
    await lab.nas.untilTask(id, 'is requeued', ({ state }) => state === 'queued');
    await untilUnmounted();
    assert.match(await refusal('lab:/lab:rw', 'true'), /--no-locks/);
    await lab.share('--user', 'key:ann');
    assert.match(await refusal('lab:/lab', 'true'), /only key:ann may mount/);
    const key = await lab.nas.expect('keys', 'create', '--name', 'ann', '--role', 'operator', '-q');
    const env = { MUSTER_API_KEY: key.trim(), MUSTER_SERVER: '127.0.0.1' };
    const { stdout, stderr } = await lab.nas.muster(onRig('lab:/lab', 'cat /lab/out/a'), { env });
    assert.equal(stdout, 'one\n', stderr);
  });
});
