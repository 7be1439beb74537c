/** End-to-end tests of Compose projects that share a network, and of their containers' rights. */
import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { makeImage, needsBusybox } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { serveImage } from '../support/image-registry.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const image = '127.0.0.1:5000/peer:1';
const base = { image, command: 'httpd -f -p 0.0.0.0:80 -h /www', stop_signal: 'SIGKILL' };
const proxy = {
  name: 'proxy',
  services: {
    front: {
      ...base,
      ports: ['80:80'],
      volumes: ['./data:/data'],
      networks: { edge: { ipv4_address: '172.29.42.53' } },
    },
  },
  networks: { edge: { name: 'edge', ipam: { config: [{ subnet: '172.29.42.0/24' }] } } },
};
const wiki = {
  name: 'wiki',
  services: { app: { ...base, user: 'web', networks: ['default', 'edge'] }, db: base },
  networks: { edge: { external: true } },
};
const holder = { name: 'holder', services: { web: { ...base, volumes: ['./seed:/seed'] } } };
const joiner = {
  name: 'joiner',
  services: { app: base },
  networks: { default: { name: 'holder_default', external: true } },
};

describe('projects with an external network', () => {
  let bed: TestBed;
  useTestBed(async (created) => {
    bed = created;
  });

  for (const runtime of Object.keys(runtimes)) {
    test(`have Docker's names, addresses and rights with ${runtime}`, {
      skip: runtimeSkipReason(runtime),
    }, async (t) => {
      if (!needsBusybox(t)) return;
      const node = await bed.node(runtime);
      const archive = await makeImage(t, {
        files: { 'www/cgi-bin/peer': '#!/bin/sh\necho; echo $REMOTE_ADDR\n' },
        hostPrograms: ['/usr/bin/id'],
        attributes: { 'www/cgi-bin/peer': [0, 0, 0o755], 'usr/bin/id': [0, 0, 0o4755] },
      });
      await serveImage(node.machine, archive);
      const env = (await runtimes[runtime]?.(node.machine)) ?? {};
      if (runtime === 'podman')
        await node.machine.execute('podman', ['pull', '--tls-verify=false', image], { env });
      await node.up({ env });
      await untilOnline(node, 1);
      const directory = join(bed.directory, `project-${runtime}`);
      await mkdir(directory);
      await node.expect('shares', 'create', directory, '--write');
      const change = async (...args: string[]) => {
        const { exitCode, stderr } = await node.muster([...args, '--yes'], { cwd: directory });
        assert.equal(exitCode, 0, stderr);
      };
      for (const project of [proxy, wiki]) {
        const file = join(directory, 'compose.yaml');
        await writeFile(file, JSON.stringify(project));
        await change(
          'deploy',
          '-f',
          file,
          '--allow',
          project === proxy ? 'port:80' : 'network:edge',
        );
      }
      const inside = async (service: string, script: string) =>
        (await node.expect('attach', service, '--', 'sh', '-ec', script)).trim().split(/\s+/);
      const [uid, source, db] = await inside(
        'wiki-app',
        `/usr/bin/id -u; wget -qO- 172.29.42.53/cgi-bin/peer; wget -O/dev/null db/cgi-bin/peer 2>&1 | grep -oE '10(\\.[0-9]+){3}'`,
      );
      assert.deepEqual([uid, source], ['0', '172.29.42.2']);
      const script = `chmod 2775 /data /www; ping -c1 app >/dev/null; wget -qO- wiki-app-1/cgi-bin/peer; timeout 2 wget -qO- ${db}/cgi-bin/peer || echo closed`;
      assert.deepEqual(await inside('proxy-front', script), ['172.29.42.53', 'closed']);
      const address = bed.lan.addressOf(node.machine);
      const client = await until('port 80 responds', () =>
        node.machine.expect('curl', '-sfm10', `${address}/cgi-bin/peer`),
      );
      assert.equal(client.trim(), address);
      if (runtime === 'runc') {
        await node.machine.expect(
          'sh',
          '-ec',
          'cd $0; mkdir -p seed/db; touch seed/db/row; chown -R 70:71 seed; chmod 2750 seed; chmod 700 seed/db',
          directory,
        );
        for (const project of [holder, joiner]) {
          await writeFile(join(directory, 'compose.yaml'), JSON.stringify(project));
          await change('deploy', '--copy', '--allow', 'network-of:holder');
          if (project === holder)
            await inside('holder-web', 'echo kept >/www/note; chown 5:6 /www/note; rm /bin/yes');
        }
        assert.deepEqual(
          await until('the default network is shared', () =>
            inside('joiner-app', 'wget -qO- web/note'),
          ),
          ['kept'],
        );
        assert.deepEqual(
          await inside(
            'holder-web',
            'test ! -e /bin/yes; stat -c %u:%g:%a /www/note /seed /seed/db /seed/db/row',
          ),
          ['5:6:644', '70:71:2750', '70:71:700', '70:71:644'],
        );
      }
      for (const { name } of [wiki, proxy]) await change('projects', 'remove', name);
      await node.powerOff();
    });
  }
});
