/** Tests `muster daemon install` on a machine that runs systemd. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { BootedMachine } from './booted-machine.ts';

const muster = join(import.meta.dirname, '..', '..', 'muster');
const unit = '/etc/systemd/system/muster.service';

/** Returns a shell command that waits for the node's n-th start. */
function untilUp(start: number): string {
  const count = "journalctl -u muster -o cat | grep -c 'control link opened'";
  return `until [ "$(${count})" = ${start} ]; do sleep 0.2; done`;
}

describe('a node as a systemd service', () => {
  const machine = new BootedMachine();
  before(async () => {
    // Build the console and the compile cache on the host during boot. In the machine it takes a
    // minute.
    await promisify(execFile)(muster, ['daemon', 'install', '--print']);
    await machine.boot();
    await succeed(`export MUSTER_HOME=/srv/muster; muster() { ${muster} "$@"; }`);
  });
  after(() => machine.end());

  async function succeed(script: string): Promise<string> {
    const { status, output } = await machine.run(script);
    assert.equal(status, 0, `${script}\n${output}`);
    return output.trim();
  }

  test('is installed, enabled and started by one command', async () => {
    await succeed('muster daemon install');
    assert.match(await succeed('muster daemon status'), /STATE +active[^]*AT BOOT +enabled/);
    await succeed(untilUp(1));
  });

  test('enforces task memory limits with cgroup v2', async () => {
    const { status, output } = await machine.run('muster run --memory 32m -- tail /dev/zero');
    assert.equal(status, 137, output);
    assert.match(output, /OOM killed: the attempt used more than its 32 MiB of memory/);
  });

  test('restarts without interrupting tasks', async () => {
    const script = 'touch /tmp/begun; until [ -e /tmp/go ]; do sleep 0.1; done; echo whole';
    const task = await succeed(`muster run --detach --isolation limits -- sh -c '${script}'`);
    await succeed('until [ -e /tmp/begun ]; do sleep 0.1; done');
    await succeed(`systemctl restart muster; ${untilUp(2)}`);
    await succeed(`touch /tmp/go; muster tasks wait ${task}`);
    assert.match(await succeed(`muster tasks show ${task}`), /^ATTEMPT +1$[^]*^STDOUT +6 B$/m);
  });

  test('uninstall removes the unit from systemd', async () => {
    await succeed('muster daemon uninstall');
    await succeed(`[ ! -e ${unit} ] && ! systemctl cat muster`);
  });
});
