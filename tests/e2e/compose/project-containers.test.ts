/** End-to-end tests of project networks with images: without an engine, with Docker and with Podman. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { ServiceView } from '../../../src/apps/services/api.ts';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const serve = 'exec busybox httpd -f -p 80 -h /work';

describe('project networks with images', () => {
  let bed: TestBed;
  useTestBed((testBed) => {
    bed = testBed;
    return Promise.resolve();
  });

  for (const [runtime, prepare] of Object.entries(runtimes)) {
    const skip = runtimeSkipReason(runtime);
    test(`a container reaches its peers from its first instruction with ${runtime}`, {
      skip,
    }, async (t) => {
      const node = await bed.node(runtime);
      const env = await prepare(node.machine);
      await node.up({ env });
      const client = await node.client();
      await node.expect(
        'deploy',
        'db',
        '--replicas',
        '0',
        '--image',
        await makeImage(t),
        '--',
        'true',
      );
      const { spec: base } = await node.json<ServiceView>('services', 'show', 'db');
      const deploy = (name: string, script: string, more: object) => {
        const project_network = { project: 'shop', names: [name], networks: ['default'] };
        const isolation = runtime === 'runc' ? 'sandbox' : 'container';
        const spec = {
          ...base,
          grace_ms: 0,
          isolation,
          command: ['sh', '-c', script],
          project_network,
          ...more,
        } as const;
        return client.request('POST /services', { name, spec, replicas: 1 });
      };
      const published = (publish: number, number = 80) => ({
        ports: { http: { number, publish } },
      });
      const get = (port: number) =>
        until(
          `port ${port} responds`,
          async () =>
            (await node.machine.execute('curl', ['-sf', `localhost:${port}`])).stdout || undefined,
        );

      // A program can listen on the address of its host name.
      await deploy(
        'db',
        `echo db >/work/index.html; busybox httpd -p $(busybox hostname -i):81 -h /work; ${serve}`,
        published(9000),
      );
      await get(9000);
      const report =
        'busybox wget -qO- db:81; busybox hostname; cat /proc/sys/net/core/somaxconn /etc/hosts /etc/resolv.conf /etc/muster-ca.pem; busybox nslookup -type=a models.local';
      await deploy('web', `{ ${report}; } >/work/index.html 2>&1; ${serve}`, {
        ...published(9001),
        container: {
          dns: ['192.0.2.53'],
          dns_search: ['example.org'],
          extra_hosts: { extra: ['192.0.2.1'] },
          sysctls: { 'net.core.somaxconn': '777' },
        },
      });
      const text = await get(9001);
      for (const expected of [
        /^db\nweb\n777\n/,
        /^10\.\S+\s+web$/m,
        /^192.0.2.1\s+extra$/m,
        /^search example.org$/m,
        /BEGIN CERTIFICATE/,
        /^Name:\s+models.local\nAddress: \d/m,
      ])
        assert.match(text, expected);
      assert.deepEqual(text.match(/^nameserver .*/gm), ['nameserver 127.0.0.11']);
      await deploy(
        'sidecar',
        `busybox wget -qO /work/index.html 127.0.0.1; ${serve.replace('80', '82')}`,
        {
          ...published(9002, 82),
          project_network: { project: 'shop', names: ['sidecar'], networks: [], share: 'db' },
        },
      );
      assert.equal(await get(9002), 'db\n');

      for (const name of ['sidecar', 'web', 'db'])
        await node.expect('services', 'remove', name, '--accept-loss');
      await until('no namespace is left', () =>
        node.machine
          .processes()
          .every(
            ({ commandLine }) => !/muster-network|slirp4netns|containerd-shim/.test(commandLine),
          ),
      );
      await node.powerOff();
    });
  }
});
