/** Tests the import of volumes from Docker and Podman, and containers that restart many times under them. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { createProject, image } from '../../e2e/support/compose-suite.ts';
import { serveImage } from '../../e2e/support/image-registry.ts';
import { runtimes } from '../../e2e/support/runtimes.ts';
import { type TestBed, untilOnline, useTestBed } from '../../e2e/support/test-bed.ts';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';

/** More than the number of commits after which the layers are merged. */
const starts = 19;

describe('projects and container engines', () => {
  let bed: TestBed;
  useTestBed(async (created) => {
    bed = created;
  });

  for (const [runtime, program] of [
    ['dockerd', 'docker'],
    ['podman', 'podman'],
  ] as const) {
    test(`${program} hands over its volumes, and keeps the files of a container`, async (t) => {
      const node = await bed.node(runtime);
      const config = {
        User: 'web',
        WorkingDir: '/app',
        Env: ['PATH=/bin', 'A=image', 'B=image'],
        Volumes: { '/state': {} },
      };
      await serveImage(
        node.machine,
        await makeImage(t, {
          config,
          files: { 'app/deleted': '' },
          attributes: { app: [33, 34, 0o755] },
        }),
      );
      const env = (await runtimes[runtime]?.(node.machine)) ?? {};
      await node.up({ env });
      await untilOnline(node, 1);
      const cwd = await createProject({ node }, 'old');
      async function shell(script: string) {
        const { exitCode, stdout, stderr } = await node.machine.execute(
          'sh',
          ['-ec', script, program],
          { env, cwd },
        );
        assert.equal(exitCode, 0, stderr);
        return stdout;
      }
      // The engine itself copies a volume with options, as it does for a user other than root.
      await shell(`$0 pull ${program === 'podman' ? '--tls-verify=false' : ''} ${image}
        $0 volume create --opt type=none --opt o=bind --opt device=$PWD/disk old_special
        $0 run --name old --network none --user 0 -v old_plain:/plain -v old_special:/special ${image} sh -c '
          for d in /plain /special; do touch $d/file; chown -R 33:71 $d; chmod 750 $d; done'
        $0 rm old`);
      const app = {
        image,
        command: [
          'sh',
          '-c',
          'echo >>log; [ $$(wc -l <log) != 1 ] || rm deleted; echo $$(wc -l <log; ls; id -u; stat -c %g:%a /plain /special /*/file) $$A $$B >/out/seen',
        ],
        environment: { B: 'file' },
        network_mode: 'none',
        volumes: ['plain:/plain', 'special:/special', './out:/out'],
      };
      await writeFile(
        join(cwd, 'compose.yaml'),
        JSON.stringify({ services: { app }, volumes: { plain: {}, special: {} } }),
      );
      assert.match(
        (await node.muster(['deploy'], { cwd, env })).stderr,
        /volume old_plain.*an empty \/state for app/,
      );
      const { exitCode, stderr } = await node.muster(['deploy', '--yes'], { cwd, env });
      assert.equal(exitCode, 0, stderr);
      for (let count = 1; count <= starts; count++) {
        if (count > 1) await node.expect('projects', 'start', 'old');
        await until('the service has completed', async () =>
          (await node.expect('projects', 'list')).includes('completed'),
        );
        assert.equal(
          await shell('cat out/seen'),
          `${count} log 33 71:750 71:750 71:644 71:644 image file\n`,
        );
      }
      await node.muster(['projects', 'remove', 'old', '--yes'], { cwd });
      await until('the container and its images are deleted', async () => {
        assert.doesNotMatch(
          await shell('$0 ps --all; $0 images --all'),
          /-kept-|muster-container|^<none>/m,
        );
        return true;
      });
      if (program === 'podman') {
        await shell(
          '$0 network create --driver macvlan --subnet 192.0.2.0/24 --opt parent=lo muster-test-lan',
        );
        const networks = { default: { name: 'muster-test-lan', external: true } };
        await writeFile(
          join(cwd, 'compose.yaml'),
          JSON.stringify({ services: { app: { image } }, networks }),
        );
        const refused = await node.muster(['deploy'], { cwd, env });
        await shell('$0 network rm muster-test-lan');
        assert.match(refused.stderr, /has the macvlan driver/);
      }
      await node.powerOff();
    });
  }
});
