/** Tests that projects, imports and backups give a user no access to the work or data of others. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { VolumeView } from '../../../src/apps/volumes/api.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

const api = 'https://localhost:7443/api/v1';
const needsAdmin = /requires the admin role/;
/** No registry listens here, so a service with this image never starts. */
const image = '127.0.0.1:1/absent';

describe('hostile users', () => {
  let node: MusterNode;
  const keys = { admin: '', ann: '', eve: '' };
  type User = keyof typeof keys;

  useTestBed(async (bed) => {
    [node] = await bed.cluster(['controller']);
    for (const name of ['admin', 'ann', 'eve'] as const) {
      const role = name === 'ann' || name === 'eve' ? 'submitter' : name;
      const flags = ['--name', name, '--role', role];
      keys[name] = (await node.json<{ key: string }>('keys', 'create', ...flags)).key;
    }
  });

  const curl = (user: User) => ['curl', '-sk', '-H', `authorization: Bearer ${keys[user]}`];
  const post = (user: User, path: string, body: object = {}) =>
    node.machine.expect(
      'env',
      ...[...curl(user), '-H', 'content-type: application/json'],
      ...['-d', JSON.stringify(body), `${api}/${path}`],
    );
  const accepted = async (...request: Parameters<typeof post>) =>
    assert.match(await post(...request), /^\{"status":"success"/);
  /** The arguments of `sh` that import the output of `script` into a volume. */
  const importing = (user: User, name: string, script = 'head -c 10240 /dev/zero') => [
    ...['-c', `(${script}) | "$@"`, 'sh', ...curl(user)],
    ...['-H', 'content-type: application/octet-stream', '-T', '-'],
    `${api}/volumes/${name}/archive`,
  ];
  const createVolume = async (user: User, name: string) =>
    assert.match(await node.machine.expect('sh', ...importing(user, name)), /succeeded/);
  const projectOf = (name: string, service: string, rest = '') => ({
    name,
    files: { 'compose.yaml': `services: {app: {${service}}}\n${rest}` },
  });
  const volumeNamed = async (name: string) =>
    (await node.json<VolumeView[]>('volumes', 'list')).find((it) => it.name === name);

  test('a submitter cannot start a privileged project or run a backup command in it', async () => {
    await createVolume('admin', 'state');
    const service = `image: "${image}", privileged: true, volumes: ["state:/state"]`;
    const project = projectOf('tool', service, 'volumes: {state: {external: true}}');
    await until('the project is deployed', () =>
      accepted('admin', 'projects', { ...project, allow: ['privileged', 'volume:state'] }).then(
        () => true,
      ),
    );
    await accepted('eve', 'secrets', { name: 'EVE_PASSWORD', value: 'pw' });
    const backup = { to: 'controller', password_secret: 'EVE_PASSWORD', pre_command: 'id' };
    const backedUp = await post('eve', 'applications/state/backup', backup);
    await accepted('admin', 'projects/tool/stop');
    const started = await post('eve', 'projects/tool/start');
    assert.deepEqual([needsAdmin.test(backedUp), needsAdmin.test(started)], [true, true]);
    assert.match(await post('eve', 'projects/tool/restart'), needsAdmin);
    await accepted('admin', 'projects/tool/start');
    await accepted('admin', 'projects/tool/stop');
  });

  test('only admins control the members of a network with a privileged container', async () => {
    const member = (project: string) => ({
      command: ['true'],
      start_at: '2999-01-01T00:00:00Z',
      project_network: { project, names: ['spy'], networks: ['default'] },
    });
    assert.match(await post('eve', 'tasks', member('tool')), /may not join the network/);
    await accepted('admin', 'tasks', member('tool'));
    await accepted('eve', 'tasks', member('trap'));
    const project = projectOf('trap', `image: "${image}", privileged: true`);
    assert.match(
      await post('admin', 'projects', { ...project, allow: ['privileged', 'volume:state'] }),
      /the network is used by key:eve/,
    );
  });

  test("deploying a project with the name of another user's network gives no access to it", async () => {
    const member = (name: string) => ({
      command: ['true'],
      start_at: '2999-01-01T00:00:00Z',
      project_network: { project: 'lab', names: [name], networks: ['default'] },
    });
    await accepted('ann', 'tasks', member('db'));
    await accepted('eve', 'projects', projectOf('lab', 'command: ["true"], network_mode: none'));
    assert.match(await post('eve', 'tasks', member('spy')), /may not join the network/);
  });

  test('an unfinished import reserves the name of its volume until it fails', async () => {
    const release = `${node.home}.release`;
    const script = `head -c 512 /dev/zero; until [ -e ${release} ]; do sleep 0.1; done`;
    const upload = node.machine.start('sh', importing('eve', 'photos', script));
    const work = { command: ['true'], volumes: [{ name: 'photos', target: '/data' }] };
    try {
      await until(
        'the volume is reserved',
        async () => (await volumeNamed('photos')) !== undefined,
      );
      assert.match(await post('ann', 'tasks', work), /PERMISSION_DENIED/);
    } finally {
      await node.machine.expect('touch', release);
      await upload.ended;
    }
    assert.equal(await volumeNamed('photos'), undefined);
    await accepted('ann', 'tasks', work);
  });

  test("slow imports cannot use up a node's volume jobs", async () => {
    const release = `${node.home}.release-slow`;
    const script = `head -c 512 /dev/zero; until [ -e ${release} ]; do sleep 0.1; done`;
    const names = ['slow-1', 'slow-2'];
    const uploads = names.map((name) => node.machine.start('sh', importing('eve', name, script)));
    try {
      for (const name of names) await until(`${name} is reserved`, () => volumeNamed(name));
      const third = await node.machine.expect('sh', ...importing('eve', 'slow-3'));
      assert.match(third, /too many exports and imports/);
      await createVolume('ann', 'quick');
    } finally {
      await node.machine.expect('touch', release);
      await Promise.all(uploads.map(({ ended }) => ended));
    }
  });

  test('a backup is not encrypted with a password that another user has set', async () => {
    await accepted('eve', 'secrets', { name: 'RESTIC_PASSWORD', value: 'known to eve' });
    await createVolume('admin', 'payroll');
    assert.match(
      await post('admin', 'applications/payroll/backup', { to: 'controller' }),
      /the secret RESTIC_PASSWORD belongs to key:eve/,
    );
    await createVolume('eve', 'notes');
    await accepted('admin', 'applications/notes/backup', { to: 'controller' });
  });
});
