/** Moves PostgreSQL, Redis and nginx under s6 from Docker Compose to Muster, and follows their data. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { ProjectView } from '../../../src/apps/compose/api.ts';
import { apply, createProject, createSubject } from '../../e2e/support/compose-suite.ts';
import { serveImage } from '../../e2e/support/image-registry.ts';
import { type TestBed, useTestBed } from '../../e2e/support/test-bed.ts';
import { applicationImage, needsApplications } from '../../support/application-image.ts';
import { until } from '../../support/until.ts';

/** As in linuxserver's images, the container remaps its user, takes over /config and then runs s6. */
const init = `#!/bin/sh -e
sed -i "s/^web:x:[0-9]*:/web:x:$PUID:/" /etc/passwd
sed -i "s#root /srv#root /config/www#" /etc/nginx.conf
chown -R web /config; chmod 2700 /config
rm -rf /run/service; mkdir -p /run/service/nginx
printf '#!/bin/sh\\nexec nginx -c /etc/nginx.conf -e stderr' >/run/service/nginx/run
chmod +x /run/service/nginx/run
exec s6-svscan /run/service
`;

// Redis keeps its data in the image's VOLUME.
const compose = `x-common: &common {image: "127.0.0.1:5000/apps:1", restart: unless-stopped}
services:
  db: {<<: *common, command: postgres, stop_signal: SIGINT, tmpfs: /data, volumes: ["rows:/var/lib/postgresql/data"]}
  cache: {<<: *common, command: redis}
  web: {<<: *common, entrypoint: /init, environment: [PUID=1234], tmpfs: /data, volumes: ["./conf:/config", "pages:/config/www"], ports: ["8080:80"]}
volumes: {rows: , pages: }
`;

/** For each service, a script that appends the word $0 to its data, and one that prints all words. */
const scripts = {
  db: [
    `psql -U postgres -c "create table if not exists log (word text); insert into log values ('$0')"`,
    `psql -AtU postgres -c 'select word from log'`,
  ],
  cache: ['redis-cli rpush log $0; redis-cli save', 'redis-cli lrange log 0 -1'],
  web: [
    'echo $0 >>/config/www/index.html',
    's6-svwait -u -t 9000 /run/service/nginx; wget -qO- 127.0.0.1',
  ],
} as const;

describe('applications that move from Docker', () => {
  let bed: TestBed;
  useTestBed(async (created) => {
    bed = created;
  });

  for (const kind of ['runc', 'dockerd'] as const) {
    test(`keep their data through an update, a reboot and a restore with ${kind}`, async (t) => {
      if (!needsApplications(t)) return;
      const subject = await createSubject(bed, kind === 'runc' ? 'compose' : kind);
      const { node, env } = subject;
      const [docker, muster] = [
        { ...subject, kind: 'compose' },
        { ...subject, kind },
      ] as const;
      const publish = async (version: string) =>
        await serveImage(
          node.machine,
          await applicationImage(t, {
            config: { Volumes: { '/data': {} } },
            files: { version: `${version}\n` },
            executables: { init },
            hostPrograms: ['svscan', 'supervise', 'svwait', 'ftrigrd'].map(
              (it) => `/usr/bin/s6-${it}`,
            ),
          }),
        );
      const inside = (key: string, ...script: string[]) =>
        node.expect('exec', `shop-${key}`, '--', 'sh', '-ec', ...script);
      async function append(word: string) {
        for (const [key, [write]] of Object.entries(scripts)) await inside(key, write, word);
      }
      async function untilData(words: string) {
        for (const [key, [, read]] of Object.entries(scripts))
          await until(`${key} has "${words}"`, async () => {
            assert.equal(
              (await inside(key, `cat /version; ${read}`)).trim().replaceAll('\n', ' '),
              words,
            );
            return true;
          });
      }

      const registry = await publish('v1');
      const cwd = await createProject(subject, 'shop');
      await writeFile(join(cwd, 'compose.yaml'), compose);
      await apply(docker, cwd, 'up');
      for (const [key, [write]] of Object.entries(scripts)) {
        const args = ['exec', `shop-${key}-1`, 'sh', '-ec', write, 'docker'];
        await until(
          `${key} stores a word`,
          async () => (await node.machine.execute('docker', args, { env })).exitCode === 0,
        );
      }
      await apply(docker, cwd, 'stop');
      await apply(muster, cwd, 'up');
      await apply(docker, cwd, 'purge');
      await untilData('v1 docker');

      await append('moved');
      registry.signal('SIGKILL');
      await registry.ended;
      await publish('v2');
      await apply(muster, cwd, 'pull');
      await untilData('v2 docker moved');

      await append('updated');
      await subject.reboot();
      await untilData('v2 docker moved updated');
      assert.equal(
        await until('port 8080 responds', () =>
          node.machine.expect('curl', '-sf', '127.0.0.1:8080'),
        ),
        'docker\nmoved\nupdated\n',
      );

      await (await node.client()).request('POST /secrets', {
        name: 'RESTIC_PASSWORD',
        value: 'pw',
      });
      const { volumes } = await node.json<ProjectView>('projects', 'show', 'shop');
      assert.equal(volumes.length, 3);
      for (const { name } of volumes)
        await node.expect('volumes', 'backup', name, '--to', node.name, '--stop');
      await untilData('v2 docker moved updated');
      await append('mistake');
      for (const { name } of volumes) await node.expect('volumes', 'restore', name);
      await untilData('v2 docker moved updated');
      await node.powerOff();
    });
  }
});
