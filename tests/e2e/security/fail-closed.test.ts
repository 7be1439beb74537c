/**
 * Tests the isolation promises on nodes without root, and with each optional program missing. Work on
 * a lent machine must either be isolated or be refused, even if an admin submits it.
 */
import assert from 'node:assert/strict';
import { chown, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { markLent } from '../../../src/lib/system/machine-mode.ts';
import { findProgram } from '../../../src/lib/system/programs.ts';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { serveImage } from '../support/image-registry.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const nobody = 65_534;
const everything = 'task network image service project';

/** The user who starts the node, the missing programs, and the kinds of work that the node still runs. */
const cases: readonly (readonly ['root' | 'user', string, string])[] = [
  ['user', '', 'task network image project'],
  ['user', 'bwrap', ''],
  ['user', 'slirp4netns', 'task image'],
  ['user', 'unshare', 'task image'],
  ['root', 'bwrap', ''],
  ['root', 'slirp4netns', 'task image service'],
  ['root', 'ip', 'task image service'],
  ['root', 'nft', 'task network image service'],
  ['root', 'runc', everything],
  ['root', 'unshare', 'task image'],
  ['root', 'nsenter', 'task image'],
  ['root', 'prlimit taskset script tini-static catatonit docker-init bindfs', everything],
];

describe('nodes that lack root or a program', () => {
  let bed: TestBed;
  let controller: MusterNode;

  useTestBed(async (created) => {
    bed = created;
    [controller] = await bed.cluster(['controller']);
  });

  async function startNode(name: string, isRoot: boolean, missing: string): Promise<MusterNode> {
    const node = await bed.node(name);
    for (const path of missing.split(' ').flatMap((program) => findProgram(program) ?? []))
      await node.machine.expect('mount', '--bind', '/dev/null', path);
    // udev gives every user access to this device on ordinary machines.
    const openTun = 'mount -t tmpfs -o mode=755 tun /dev/net && mknod -m 666 /dev/net/tun c 10 200';
    await node.machine.expect('sh', '-c', openTun);
    await mkdir(node.home);
    if (!isRoot) await chown(node.home, nobody, nobody);
    const { code } = await (await controller.client()).request('POST /join/codes', {});
    await markLent(node.home);
    await node.up({ join: code, ...(!isRoot && { uid: nobody }) });
    await until('the node is online', async () =>
      (await controller.nodes()).some((one) => one.name === name && one.state === 'online'),
    );
    return node;
  }

  /** Returns a script that prints each broken promise, and then `checked`. */
  async function attackOn({ name, home, machine }: MusterNode): Promise<string> {
    const hostFiles = await bed.sharedDirectory(`files-of-${name}`);
    const [net, pid] = (
      await machine.expect('readlink', '/proc/self/ns/net', '/proc/self/ns/pid')
    ).split('\n');
    return `exec 2>/dev/null
      test -e ${hostFiles} && echo sees host files
      test -e ${home}/identity && echo sees the keys
      ls -l /proc/self/ns/ | grep -F -e '${net}' -e '${pid}'
      grep -q '^Seccomp:.2' /proc/self/status || echo has no seccomp filter
      # As under Docker, sudo works in a container, whose root is one of its own range of host ids.
      grep -Eq '^ *0 +[0-9]{6,} +[0-9]{5,6}$' /proc/self/uid_map ||
        grep -q '^NoNewPrivs:.1' /proc/self/status || echo can gain privileges
      grep -q '^ *0 *0 *4294967295' /proc/self/uid_map && echo has the users of the host
      for host in 127.0.0.1 10.0.2.2 192.0.0.130; do curl -sm 2 $host:5000/v2/ && echo reaches loopback; done
      echo checked`;
  }

  for (const [index, [user, missing, expected]] of cases.entries()) {
    test(`work is isolated or refused on a node of ${user} without ${missing || 'root'}`, async (t) => {
      const name = `node${index}`;
      const node = await startNode(name, user === 'root', missing);
      t.after(() => node.powerOff());
      const image = '127.0.0.1:5000/tool';
      await serveImage(node.machine, await makeImage(t));
      const attack = await attackOn(node);
      const accepted: string[] = [];
      /** Resolves with the output, or with null if the work is refused. */
      async function submit(kind: string, verb: string, ...args: readonly string[]) {
        const { exitCode, stdout, stderr } = await controller.muster([verb, '--on', name, ...args]);
        if (exitCode === 0) accepted.push(kind);
        else assert.match(stderr, /UNSATISFIABLE|no node can run/, `${kind}: ${stderr}`);
        return exitCode === 0 ? stdout : null;
      }

      const tasks = { task: [], network: ['--network'], image: ['--image', image] };
      for (const [kind, flags] of Object.entries(tasks)) {
        const output = await submit(kind, 'run', ...flags, '--', 'sh', '-c', attack);
        if (output !== null) assert.equal(output, 'checked\n', kind);
      }

      const server = ['busybox', 'httpd', '-f', '-p', '8081'];
      await submit('service', 'deploy', `app${index}`, '--port', '8081', '--auth', '--', ...server);
      const file = join(bed.directory, `${name}.yaml`);
      const command = [
        'sh',
        '-c',
        `httpd -p 8081; ${attack.replaceAll('$', '$$$$')}; exec sleep 600`,
      ];
      const project = `shop${index}`;
      await writeFile(
        file,
        JSON.stringify({ name: project, services: { app: { image, command } } }),
      );
      if ((await submit('project', 'deploy', '-f', file)) !== null) {
        const logs = () => controller.expect('projects', 'logs', project);
        await until('the attack has ended', async () => (await logs()).includes('checked'));
        assert.equal(await logs(), 'app | checked\n');
      }
      assert.doesNotMatch(await node.machine.expect('ss', '-Hltn'), /:8081 /);
      assert.equal(accepted.join(' '), expected);
    });
  }
});
