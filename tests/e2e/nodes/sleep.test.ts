/** End-to-end test of sleep and Wake-on-LAN. The suspend command only imitates a network card. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { NodeDetailView } from '../../../src/core/nodes/api/nodes.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { untilOnline, useTestBed } from '../support/test-bed.ts';

/** Exits when a magic packet for one of the machine's MAC addresses is broadcast. */
const networkCard = `import re, socket, subprocess
macs = re.findall(r"link/ether (\\S+)", subprocess.check_output(["ip", "link"], text=True))
packets = [b"\\xff" * 6 + bytes.fromhex(mac.replace(":", "")) * 16 for mac in macs]
listener = socket.socket(type=socket.SOCK_DGRAM)
listener.bind(("", 9))
while listener.recv(1024) not in packets: pass`;

describe('sleep and wake', () => {
  let controller: MusterNode;
  let desktop: MusterNode;

  useTestBed(async (bed) => {
    controller = await bed.node('controller');
    await controller.up({ env: { MUSTER_WORKER_SUSPEND_COMMAND: '["/bin/false"]' } });
    desktop = await bed.node('desktop');
    const script = join(desktop.machine.directory, 'network-card.py');
    await writeFile(script, networkCard);
    const { code } = await (await controller.client()).request('POST /join/codes');
    await desktop.up({
      env: { MUSTER_WORKER_SUSPEND_COMMAND: JSON.stringify(['/usr/bin/python3', script]) },
      join: code,
    });
    await untilOnline(controller, 2);
  });

  const isAsleep = async () =>
    /asleep/.test((await controller.json<NodeDetailView>('nodes', 'show', 'desktop')).cause);
  const untilRefused = (node: MusterNode, reason: string) =>
    until(`the log has the reason "${reason}"`, async () =>
      (await readFile(join(node.home, 'logs/muster.log'), 'utf8')).includes(reason),
    );

  test('an idle worker sleeps, and a controller does not', async () => {
    for (const node of [controller, desktop])
      await node.expect('lend', 'set', '--sleep-after', '10s');
    await until('the desktop is asleep', isAsleep);
    await untilRefused(controller, 'the node is a controller');
    assert.match(await controller.expect('nodes', 'list'), /desktop +asleep/);
  });

  test('a waiting task wakes the node, also after a restart of the controller', async () => {
    await controller.expect('system', 'restart');
    await until('the controller knows that the desktop is asleep', isAsleep);
    assert.equal(
      await controller.expect('run', '--on', 'desktop', '--', 'echo', 'awake'),
      'awake\n',
    );
  });

  test('a rotation of the CA wakes the node, so that it gets a new certificate', async () => {
    const renewals = async () =>
      (await readFile(join(desktop.home, 'logs/muster.log'), 'utf8')).split('certificate renewed');
    await until('the desktop is asleep again', isAsleep);
    const before = (await renewals()).length;
    await controller.expect('ca', 'regen', '--yes');
    await until(
      'the desktop has a new certificate',
      async () => (await renewals()).length > before,
    );
    await desktop.expect('lend', 'set', '--sleep-after', 'off');
  });
});
