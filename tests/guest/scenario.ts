/** The life of a node under systemd, with work that must survive every restart of its daemon. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { matrix } from '../machines/matrix.ts';
import { versions, writeReleases } from '../machines/support/release.ts';
import type { Suite } from './support/disk.ts';
import { Guest } from './support/guest.ts';

const units = {
  system: { account: 'root', bin: '/usr/local/bin', home: '/var/lib/muster' },
  user: { account: 'user', bin: '~/.local/bin', home: '~/.local/share/muster' },
} as const;

/** The node of one systemd instance. Its executable is `/mnt/current`. */
export class UnitNode {
  readonly guest: () => Guest;
  readonly scope: keyof typeof units;

  constructor(guest: () => Guest, scope: keyof typeof units) {
    this.guest = guest;
    this.scope = scope;
  }

  run(script: string): Promise<string> {
    return this.guest().expect(script, units[this.scope].account);
  }

  systemctl(args: string): Promise<string> {
    return this.run(`systemctl --${this.scope} ${args}`);
  }

  /** Resolves with the script's output as soon as it succeeds. */
  until(script: string): Promise<string> {
    return this.guest().until(script, async () => {
      const { status, output } = await this.guest().run(units[this.scope].account, script);
      assert.equal(status, 0, output);
      return output;
    });
  }

  /** Waits until the current daemon has connected its worker. Polling with the CLI would slow it down. */
  async untilUp(): Promise<void> {
    const id = await this.systemctl('show --value -p InvocationID muster');
    const search = `journalctl _SYSTEMD_INVOCATION_ID=${id} | grep 'control link opened'`;
    const guest = this.guest();
    await guest.until('the node is up', async () => (await guest.run('root', search)).status === 0);
  }

  /** Waits for the process with this command line, and returns the directory of its cgroup. */
  groupOf(command: string): Promise<string> {
    return this.until(
      `pid=$(pgrep -fx '${command}'); sed s,^0::,/sys/fs/cgroup, /proc/$pid/cgroup`,
    );
  }
}

/** Installs the node, and tests its limits, a pause, a restart and a crash. */
export function restartTests(node: UnitNode): void {
  const { bin, home } = units[node.scope];
  let taskId = '';
  let taskGroup = '';

  test('the unit starts', async () => {
    await node.run(`install -D /mnt/current ${bin}/muster; muster daemon install`);
    await node.untilUp();
  });

  test('a task is killed at its memory limit', async () => {
    // User-Mode Linux can panic if a process runs out of memory inside read(), so dd copies small blocks.
    const output = await node.run('! muster run --memory 16m -- dd if=/dev/zero ibs=4096 obs=64M');
    assert.match(output, /OOM killed: the attempt used more than its 16 MiB of memory/);
  });

  // Only a node with root limits the sum.
  if (node.scope === 'system')
    test("the owner's caps apply to the sum of all tasks", async () => {
      await node.run('muster lend set --cpus 0.8 --memory 200m');
      // Each of the two tasks stays below both caps.
      const start = `muster run --quiet --detach --cpus 0.4 -- sh -c 'dd if=/dev/zero ibs=64k obs=120M | sleep 999'`;
      const first = await node.run(start);
      const group = await node.groupOf('dd if=/dev/zero ibs=64k obs=120M');
      const [base] = /.*\/muster-workloads.scope\/[^/]+/.exec(group) ?? assert.fail(group);
      const second = await node.run(start);
      assert.equal(await node.run(`cd ${base}; cat cpu.max memory.max`), '80000 100000\n209715200');
      await node.until(`grep '^oom [1-9]' ${base}/memory.events.local`);
      await node.run(
        `muster tasks cancel ${first} ${second}; muster lend set --cpus all --memory all`,
      );
      await node.until(`[ -z "$(find ${base} -name 'attempt-*')" ]`);
    });

  test('a task is paused by freezing its cgroup', async () => {
    taskId = await node.run(`muster run --quiet --detach --network -- sh -c 'mkfifo go; cat go'`);
    taskGroup = await node.groupOf('cat go');
    await node.run('muster lend set --when-closed pause; muster lend off');
    await node.until(`grep 'frozen 1' ${taskGroup}/cgroup.events`);
  });

  test("the daemon leaves no process in its unit's cgroup, and restarts", async () => {
    const group = await node.systemctl('show --value -p ControlGroup muster');
    await node.systemctl('stop muster');
    await node.until(`! grep -rs . --include=cgroup.procs /sys/fs/cgroup${group}`);
    await node.systemctl('start muster');
    await node.untilUp();
    await node.run(`grep 'frozen 1' ${taskGroup}/cgroup.events; muster lend on`);
    await node.until(`grep 'frozen 0' ${taskGroup}/cgroup.events`);
  });

  test('the daemon restarts after a crash, and the task finishes its first attempt', async () => {
    await node.run(`kill -9 ${await node.systemctl('show --value -p MainPID muster')}`);
    await node.until(
      `systemctl --${node.scope} show muster | grep -cxE 'NRestarts=1|SubState=running' | grep 2`,
    );
    await node.untilUp();
    const shown = await node.run(`echo whole >$(find ${home}/attempts -type p -name go)
      muster tasks wait ${taskId}; muster tasks show ${taskId}`);
    assert.match(shown, /^ATTEMPT +1$[^]*^STDOUT +6 B$/m);
  });
}

/** Continues `restartTests` with a service, an upgrade to `/mnt/next`, a reboot and the removal. */
function serviceTests(node: UnitNode): void {
  const saved = `cat $(find ${units[node.scope].home} -name saved)`;

  test('a service keeps running through an upgrade', async () => {
    const script = 'trap "sleep 1; echo saved >>/data/saved; exit" TERM; sleep 9999 & wait';
    await node.run(`muster deploy db --volume db:/data -- sh -c '${script}'`);
    const group = await node.groupOf('sleep 9999');
    await node.run('muster upgrade /mnt/next');
    await node.until(`muster nodes list --format json | grep -F '"${versions.next}"'`);
    assert.equal(await node.groupOf('sleep 9999'), group);
  });

  test('a reboot stops the service gracefully, and starts it again', async () => {
    await node.guest().reboot();
    await node.groupOf('sleep 9999');
    assert.equal(await node.run(saved), 'saved');
  });

  test('the scope of the workloads ends with the node', async () => {
    await node.untilUp();
    await node.run('muster uninstall --data --force --yes');
    await node.until(`! systemctl --${node.scope} status muster-workloads.scope`);
  });
}

/** Registers the whole scenario for both kinds of unit, with the systemd of a Debian release. */
export function testSystemd(suite: Suite): void {
  describe(`the systemd of Debian ${suite}`, () => {
    let releases: string;
    let guest: Guest;
    before(async () => {
      releases = await mkdtemp(join(tmpdir(), 'muster-releases-'));
      await writeReleases(matrix['debian-bare'], releases);
      const mounts = { current: join(releases, 'current'), next: join(releases, 'next') };
      guest = await Guest.boot({ suite, mounts });
      await guest.expect('loginctl enable-linger user');
    });
    after(async () => {
      await rm(releases, { recursive: true });
      await guest.remove();
    });

    for (const scope of ['user', 'system'] as const)
      describe(`a ${scope} unit`, () => {
        const node = new UnitNode(() => guest, scope);
        restartTests(node);
        serviceTests(node);
      });
  });
}
