/** Tests launcher.sh with a script in place of QEMU, which sends what a slow or hostile guest could. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { missingPackages } from '../../../../tests/setup/system-packages.js';
import { shellQuote } from '../../exec-driver/runner/runner.ts';
import launcherScript from './launcher.sh' with { type: 'text' };

const skip = missingPackages(['busybox']).length > 0 && 'busybox is not installed';

/** Runs `guest` with its output on the control port. It must wait for `quit` if it reports an exit. */
async function launch(guest: string) {
  const root = await mkdtemp(join(tmpdir(), 'muster-launcher-'));
  try {
    await mkdir(join(root, 'tmp'));
    const script = `exec >control.out; ${guest}`;
    const settings = `qemu=sh ports=80 boot_seconds=120 hang_seconds=120; set -- -c ${shellQuote(script)}`;
    await writeFile(join(root, 'settings'), settings);
    const moved = launcherScript
      .replaceAll('/tmp/', `${root}/tmp/`)
      .replaceAll('/vm/scripts/', `${root}/`);
    const child = spawn('busybox', ['sh', '-c', moved], { stdio: 'ignore' });
    const [status] = await once(child, 'exit');
    const read = (name: string) => readFile(join(root, 'tmp', name), 'utf8').catch(() => '');
    return { status, result: await read('microvm-result'), monitor: await read('monitor') };
  } finally {
    await rm(root, { recursive: true, force: true });
  }
}

/**
 * Records the monitor's commands. Gives up if the launcher has missed the exit. This does not use `sed`,
 * because BusyBox's version reads a line ahead and would wait after `quit`.
 */
const untilQuit =
  'timeout 60 sh -c \'while read -r line; do echo "$line"; [ "$line" != quit ] || break; done\' ' +
  '<monitor.in >../monitor';

describe('the launcher of a microVM', { skip }, () => {
  test('a message is not lost if reading it takes longer than the polling interval', async () => {
    const guest = `echo started; printf ex; sleep 2; echo 'it 7 0 0'; ${untilQuit}`;
    assert.equal((await launch(guest)).status, 7);
  });

  test('hostile messages run no command, forward no other port and cannot blame QEMU', async () => {
    const messages = [
      ...['started', 'stopped 1', 'stopped', '', ' ', 'x'.repeat(5000)],
      ...['port 22 22', 'port 80 80;quit', 'port * 1', 'port 80 8080'],
      ...['session ../../x 0', 'exit 256 0 0', 'exit $(exit) 0 0', 'exit 3 0 0', 'exit 4 0 0'],
    ];
    const guest = `printf '%s\\n' ${messages.map(shellQuote).join(' ')}; ${untilQuit}`;
    assert.deepEqual(await launch(guest), {
      status: 3,
      result: 'oom-kills 0\nforks-refused 0\n',
      monitor:
        'hostfwd_remove net tcp:127.0.0.1:80\nhostfwd_add net tcp:127.0.0.1:80-:8080\nquit\n',
    });
  });

  test('a failure of QEMU is reported, also in the middle of a message', async () => {
    const { status, result } = await launch('printf ali; echo broken >&2; exit 9');
    assert.deepEqual([status, result], [125, 'failure QEMU exited with status 9: broken\n']);
  });
});
