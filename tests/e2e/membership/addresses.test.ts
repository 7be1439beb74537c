/** End-to-end tests of a network that arrives late, of changing addresses, and of a LAN at 10.0.2.0/24. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { serveOnSlirpRange } from '../support/slirp-range.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const lend = { env: { MUSTER_MEMORY_LEND: '50m' } };

describe('the addresses of nodes', () => {
  let bed: TestBed;
  let home: MusterNode;
  let laptop: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    home = await bed.node('home');
    await home.up(lend);
    laptop = await bed.node('laptop');
    await laptop.up({ join: (await home.expect('nodes', 'invite', '--quiet')).trim() });
    await untilOnline(home, 2);
    const server = ['sh', '-c', 'exec python3 -m http.server "$PORT"'];
    await home.expect('deploy', 'web', '--on', 'home', '--port', 'http', '--', ...server);
  });

  const ip = (node: MusterNode, line: string) => node.machine.expect('ip', ...line.split(' '));
  const untilAddress = (node: MusterNode, address: string) =>
    until(`${node.name} has the address ${address}`, async () =>
      (await home.nodes()).some((it) => it.name === node.name && it.address === address),
    );
  const curlInTask = (url: string) =>
    home.muster(['run', '--on', 'laptop', '--network', '--', 'curl', '-kfsSm', '5', url]);

  test('a controller that starts before its network gets its address, every time', async () => {
    const address = bed.lan.addressOf(home.machine);
    for (let round = 0; round < 2; round++) {
      await home.down();
      await ip(home, 'address flush dev eth0');
      await home.up(lend);
      await untilAddress(home, '127.0.0.1');
      await ip(home, `address add ${address}/24 dev eth0`);
      await untilAddress(home, address);
      await untilOnline(home, 2);
      const region = (await home.expect('mem', 'alloc', '1m', '--on', 'home', '--quiet')).trim();
      await until('another node reads a region', () =>
        laptop.expect('mem', 'read', region, '--length', '1'),
      );
      await until('a task reaches a service by its name', async () => {
        return (await curlInTask('https://web.local')).exitCode === 0;
      });
    }
  });

  test('a task reaches every address of a LAN at 10.0.2.0/24', async () => {
    await using lan = await serveOnSlirpRange(home.machine);
    await ip(laptop, 'address add 10.0.2.16/24 dev eth0');
    const flags = ['--on', 'laptop', '--network'];
    assert.equal(await home.expect('run', ...flags, '--', 'sh', '-c', lan.script), lan.expected);
  });
});
