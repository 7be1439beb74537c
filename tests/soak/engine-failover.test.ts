/** Replicates a busy project that runs under Docker or Podman, moves it, and cuts the power of its node. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { untilRedundant } from '../e2e/support/controllers.ts';
import { serveImage } from '../e2e/support/image-registry.ts';
import { deployShop, untilShop } from '../e2e/support/replicated-shop.ts';
import { runtimeSkipReason, runtimes } from '../e2e/support/runtimes.ts';
import { type TestBed, untilOnline, useTestBed } from '../e2e/support/test-bed.ts';
import { applicationImage } from '../support/application-image.ts';
import { checkRecovery } from '../support/recovery-times.ts';

const virtualIp = '10.77.0.250';

for (const runtime of ['dockerd', 'podman']) {
  describe(`automatic failover under ${runtime}`, { skip: runtimeSkipReason(runtime) }, () => {
    let bed: TestBed;
    useTestBed(async (testBed) => void (bed = testBed));

    test('a drain loses nothing, and a power cut keeps the last copy', async (t) => {
      const archive = await applicationImage(t, { hostPrograms: ['/usr/bin/sqlite3'] });
      const one = await bed.node('one');
      const two = await bed.node('two');
      const three = await bed.node('three');
      for (const node of [one, two, three]) {
        const env = {
          ...(await runtimes[runtime]?.(node.machine)),
          MUSTER_GATEWAY_VIRTUAL_IP: virtualIp,
        };
        const join = node !== one && (await (await one.client()).request('POST /join/codes')).code;
        await serveImage(node.machine, archive);
        await node.up({ env, ...(join && { join }) });
      }
      await untilOnline(one, 3);
      await deployShop(one);
      await one.expect('controllers', 'add', 'two', 'three');
      await untilRedundant(three);
      await one.expect('volumes', 'replicate', 'shop', '--to=two', '--failover=auto');
      const beforeDrain = await untilShop(one, virtualIp);
      await three.expect('nodes', 'drain', 'one');
      const moved = await untilShop(two, virtualIp);
      assert.ok(moved.found >= beforeDrain.acknowledged);
      await two.machine.expect('pgrep', '-x', 'conmon|containerd-shim');

      await three.expect('nodes', 'undrain', 'one');
      const { acknowledged } = await untilShop(two, virtualIp);
      await three.expect('volumes', 'replicate', 'shop');
      const cutMs = performance.now();
      await bed.cutPower(two);
      assert.ok((await untilShop(one, virtualIp)).found >= acknowledged);
      checkRecovery(t, 'volume failover', performance.now() - cutMs);
    });
  });
}
